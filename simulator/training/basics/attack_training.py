"""The data, losses and gradients with which an attack can train. See `View`."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import cached_property, partial
from typing import Any

import numpy as np

from bosphorus.simulator.diagnostics.errors import PluginError
from bosphorus.simulator.learning import Learning
from bosphorus.simulator.learning.arrays import Floats, freeze_array
from bosphorus.simulator.learning.data import Dataset, Samples
from bosphorus.simulator.learning.data.token_files import is_unread
from bosphorus.simulator.learning.gradients.engine import compute_batch
from bosphorus.simulator.learning.gradients.requests import GRADIENT, GradientRequest, Turn
from bosphorus.simulator.learning.models.losses import are_labels
from bosphorus.simulator.learning.task import NONE
from bosphorus.simulator.robust.attacks import Shard

NO_OWNER = 2**31  # a worker number that borrows no node's copy of a PyTorch module
CLEAN_SAMPLES = 256  # they form one batch, so whole shards could exhaust the memory


def as_shard(data: Dataset, samples: Samples, attacker: int = 0, attackers: int = 1) -> Shard:
    """Return *samples* of *data* as the input of an attack."""
    white = tuple(data.pixel_scale.normalize(1).tolist())
    classes = data.task.outputs
    return Shard(samples.inputs, samples.targets, classes, attacker, attackers, white=white)


class AttackTraining:
    """Computes on the attackers' data, outside the workers' batches, streams and statistics.

    *workers* maps the device of each Byzantine worker to its number. Create it after poisoning.
    """

    def __init__(self, learning: Learning, workers: dict[int, int]):
        self._learning = learning
        self._rows = {
            device: learning.as_used(number, learning.shards[number])
            for device, number in workers.items()
        }
        self._shards: dict[int, Shard] = {}

    def view_fields(
        self, devices: Sequence[int], rng: np.random.Generator, step: int
    ) -> dict[str, Any]:
        """Return the fields of a `View` whose own vectors come from *devices*."""
        return {
            'samples': _LazyShards(self._shard, devices),
            'loss': self._loss,
            'gradient': partial(self._gradient, rng, step + 1),
        }

    def clean_gradient(self, rng: np.random.Generator, round_: int, model: Floats) -> Floats | None:
        """Return the gradient on a batch of all attackers' samples as they were before poisoning.

        The result is None if *model* is only a slice, or no worker is Byzantine.
        """
        if self._model_problem(model) or not self._rows:
            return None
        rows = self._learning.assigned(np.concatenate([*self._rows.values()]))
        rows = rng.permutation(rows)[:CLEAN_SAMPLES]
        data = self._learning.data
        batch = Samples(data.train.inputs[rows], data.train.targets[rows])
        return self._gradient(rng, round_, model, as_shard(data, batch))

    def _shard(self, device: int) -> Shard:
        if device not in self._rows:
            raise PluginError(
                'view.samples: Byzantine servers have no training data. Use this attack for '
                '`workers`.'
            )
        if device not in self._shards:
            rows = self._rows[device]
            inputs, targets = (freeze_array(array[rows]) for array in self._learning.pool.samples)
            index = [*self._rows].index(device)
            self._shards[device] = as_shard(
                self._learning.data, Samples(inputs, targets), index, len(self._rows)
            )
        return self._shards[device]

    def _loss(self, model: Floats, samples: Shard) -> float:
        parameters, batch = self._checked('loss', model, samples)
        return float(self._learning.evaluate_on(batch, parameters).loss)

    def _gradient(
        self, rng: np.random.Generator, round_: int, model: Floats, samples: Shard
    ) -> Floats:
        parameters, batch = self._checked('gradient', model, samples)
        network = self._learning.model
        count = len(batch.targets)
        request = GradientRequest(
            parameters,
            batches=np.arange(count)[None],
            noise=rng.random((1, count, network.noise), np.float32) if network.noise else None,
            optimizer=GRADIENT,
            state=(),
            factors=None,
            statistics=self._learning.statistics(),
            round=round_,
            turn=Turn(NO_OWNER),
        )
        [(gradient, *_)] = compute_batch(network, batch, [request])
        return np.array(gradient)

    def _checked(self, method: str, model: Any, samples: Any) -> tuple[Floats, Samples]:
        """Validate and convert the arguments, because compiled models do not check bounds."""
        if problem := self._model_problem(model) or self._samples_problem(samples):
            raise PluginError(f'view.{method}: {problem}')
        stored = self._learning.pool.samples
        batch = Samples(
            np.ascontiguousarray(samples.inputs, stored.inputs.dtype),
            np.ascontiguousarray(samples.targets, stored.targets.dtype),
        )
        return freeze_array(np.array(model, np.float32)), batch

    def _model_problem(self, model: Any) -> str:
        if model is None:
            return 'Expected a model, found None. To read `view.model`, declare `needs_model=True`.'
        if np.shape(model) != (shape := self._learning.initial.shape):
            return (
                f'Expected one whole model of shape {shape}, found {np.shape(model)}. If '
                '`view.model` is a slice, use an algorithm that sends whole updates to one server.'
            )
        return ''

    def _samples_problem(self, samples: Any) -> str:
        remedy = 'Pass an item of `view.samples`, or a copy from `dataclasses.replace`.'
        if not isinstance(samples, Shard):
            return f'Expected one `Shard` as the samples. {remedy}'
        stored = self._learning.pool.samples
        targets = np.asarray(samples.targets)
        found = [np.shape(samples.inputs), targets.shape]
        count = max(1, len(np.atleast_1d(targets)))
        expected = [(count, *array.shape[1:]) for array in stored]
        if found != expected:
            return f'Expected inputs and targets of shapes {expected}, found {found}. {remedy}'
        if are_labels(stored.targets):
            last = self._learning.data.task.outputs - 1
            if not (self._lowest_label <= targets.min() and targets.max() <= last):
                return (
                    f'Expected labels from 0 to {last}, found {targets.min()} to {targets.max()}. '
                    'Use labels below `samples.classes`.'
                )
        return ''

    @cached_property
    def _lowest_label(self) -> int:
        """Zero, or the negative label with which the dataset marks padding."""
        samples = self._learning.pool.samples
        return NONE if is_unread(samples) else int(samples.targets.min(initial=0))


class _LazyShards(Sequence[Shard]):
    """The data of some attackers, which is loaded only if an attack reads it."""

    def __init__(self, load: Callable[[int], Shard], devices: Sequence[int]):
        self._load = load
        self._devices = devices

    def __len__(self) -> int:
        return len(self._devices)

    def __getitem__(self, index: Any) -> Any:
        if isinstance(index, slice):
            return [*map(self._load, self._devices[index])]
        return self._load(self._devices[index])
