"""Convert samples to the batches that a module or a user's `step` expects, and call it on them."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager, nullcontext, suppress
from contextvars import ContextVar
from copy import copy, deepcopy
from dataclasses import dataclass, replace
from importlib import import_module
from math import prod
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.host.torch_internals import tree_leaves, tree_map
from bosphorus.simulator.learning.data.dataset import Dataset, Samples
from bosphorus.simulator.learning.data.library_types import (
    is_graph,
    is_huggingface_dataset,
    wrapped_datasets,
)
from bosphorus.simulator.learning.data.sample_forms import PairForm, holds_only_numbers
from bosphorus.simulator.learning.task import NONE, Task
from bosphorus.simulator.learning.torch_backend.basics.device import Tensor
from bosphorus.simulator.learning.torch_backend.lightning.trainer import trainer_of
from bosphorus.simulator.learning.torch_backend.preparation.text_inputs import (
    TextFormat,
    masking_padding,
    restore_columns,
    trim_padding,
)
from bosphorus.simulator.learning.torch_backend.rounds import Plan, current_round, in_round

STEP_TRIAL_SIZE = 8
"""The number of samples on which a step is tried first."""

SKIPPED_TRIALS = 16
"""The number of rounds in which a trial pass tries a step that returns None."""


class TrainingData(NamedTuple):
    """The dataset that a module will train on, if it is known, and the size of its batches.

    A module that *is_builtin* keeps no state outside its trainable parameters and statistics.
    *backend* is the scenario's `learning.backend`. *mean_batch_size* is that of all workers.
    """

    dataset: Dataset | None = None
    batch_size: int = 32
    plan: Plan = Plan()
    is_builtin: bool = False
    backend: str = 'numpy'
    mean_batch_size: int = 32


_TRAINING_DATA: ContextVar[TrainingData | None] = ContextVar('training data', default=None)


@contextmanager
def training_on(data: TrainingData) -> Iterator[None]:
    """Let the modules that a `with` block builds see *data*. A model factory gets only the task."""
    token = _TRAINING_DATA.set(data)
    try:
        yield
    finally:
        _TRAINING_DATA.reset(token)


def training_data() -> TrainingData:
    """Return the data of the enclosing `training_on` block."""
    return _TRAINING_DATA.get() or TrainingData()


class Step(NamedTuple):
    """A user's ``step(module, batch)``, its collate function, and whether it calls autograd."""

    function: Callable[[Any, Any], Tensor]
    collate: Callable[[list[Any]], Any] | None
    needs_autograd: bool = False


@dataclass(frozen=True)
class InputFormat:
    """The conversion from a dataset's samples to a module's inputs.

    Attributes
    ----------
    task : Task
    channels_first : bool
        Whether images are passed as (batch, channels, height, width).
    padding : int
        The token id that the module gets where a sequence has ended.
    masks_padding : bool
        Whether the module also gets an `attention_mask`.
    step : Step, optional
        Gets the whole batch and returns the loss, which then stands for the module's outputs.
    data : TrainingData
    size : int
        The number of samples in a trial pass.
    is_real : bool
        Whether trial passes use samples of the dataset, and not random ones.
    stacks_lists : bool
        Whether a step gets each list of numbers as one tensor, as a module without a step does.
        `default_collate` returns a list with one tensor per position.
    text : TextFormat
        What else a module that `masks_padding` gets.
    simulated_length : int, optional
        Set if the module computes only up to the longest row of a batch: the mean length of that
        row in training. Random trial samples have this length, so it determines the FLOP count.
    """

    task: Task
    channels_first: bool = False
    padding: int = NONE
    masks_padding: bool = False
    step: Step | None = None
    data: TrainingData = TrainingData()  # noqa: RUF009 - immutable
    size: int = 2
    is_real: bool = False
    stacks_lists: bool = False
    text: TextFormat = TextFormat()  # noqa: RUF009 - immutable
    simulated_length: int | None = None

    @property
    def shape(self) -> tuple[int, ...]:
        """The shape in which the module gets a sample."""
        shape = self.task.inputs
        return (prod(shape[2:]), *shape[:2]) if self.channels_first else shape

    @property
    def forms(self) -> PairForm | None:
        """How a user's dataset returns its pairs of arrays."""
        return None if self.data.dataset is None else self.data.dataset.forms

    @property
    def has_scalars(self) -> bool:
        """Whether the module gets one number per sample. They are stored with the shape (1,)."""
        return bool(self.forms and not self.forms.inputs.shape and not self.data.is_builtin)

    def has_lists(self) -> bool:
        """Return whether a sample holds a list of numbers."""
        dataset = self.data.dataset
        if dataset is None or dataset.raw is None:
            return bool(self.forms and self.forms.has_lists)
        [sample] = dataset.raw.read(*(part[:1] for part in dataset.train))
        parts = sample.values() if isinstance(sample, Mapping) else [sample]
        return any(isinstance(part, list) and holds_only_numbers(part) for part in parts)

    def convert(self, samples: NDArray[Any]) -> NDArray[Any]:
        """Convert samples with any number of leading axes. The result may be a view."""
        if self.has_scalars:
            samples = samples[..., 0]
        if samples.dtype.kind == 'f':
            samples = samples.astype(np.float32, copy=False)
        elif not self.task.dtype:  # token ids
            samples = samples.astype(np.int64, copy=False)
            if self.padding != NONE and not self.masks_padding:
                samples = np.where(samples == NONE, self.padding, samples)
        if not self.channels_first:
            return samples
        is_gray = len(self.task.inputs) == 2
        return samples[..., None, :, :] if is_gray else np.moveaxis(samples, -1, -3)

    def batch(
        self, samples: Samples, upload: Callable[[NDArray[Any]], Tensor] | None = None
    ) -> Any:
        """Return the argument of `forward`. *upload* converts an array to a tensor."""
        upload = upload or to_tensor
        if self.step is None:
            return upload(self.convert(samples.inputs))
        dataset, collate, forms = self.data.dataset, self.step.collate, self.forms
        if dataset is not None and dataset.raw is not None:
            return self._batch_of_rows(dataset.raw.read(*samples), upload)
        if collate is None and (forms is None or not forms.has_lists or self.stacks_lists):
            return self.pair(samples, upload)
        if forms is None:
            return _collated([*zip(*self.pair(samples, to_tensor), strict=True)], collate, upload)
        arrays = self.convert(samples.inputs), self.dataset_targets(samples.targets)
        return _collated(forms.samples(*arrays), collate, upload)

    def repeated_batch(self, samples: Samples, times: int) -> Any:
        """Return a batch with *times* equal copies of each sample, even if reading is random."""
        dataset = self.data.dataset
        if self.step is None or dataset is None or dataset.raw is None:
            return self.batch(Samples(*(np.concatenate([part] * times) for part in samples)))
        rows = dataset.raw.read(*samples)
        return self._batch_of_rows([deepcopy(row) for row in rows * times], to_tensor)

    def _batch_of_rows(self, rows: list[Any], upload: Callable[[NDArray[Any]], Tensor]) -> Any:
        rows = [*map(_with_tensors, rows)] if self.stacks_lists else rows
        return _collated(rows, self.step and self.step.collate, upload)

    def pair(self, samples: Samples, upload: Callable[[NDArray[Any]], Tensor]) -> Any:
        """Return the batch of `default_collate` for pairs of arrays, without restacking them."""
        inputs = upload(self.convert(samples.inputs))
        targets = upload(self.dataset_targets(samples.targets))
        return self.forms.batch(inputs, targets) if self.forms else [inputs, targets]

    def batches(self, samples: Samples, size: int) -> list[Samples]:
        """Split samples into batches of *size*, and drop those without targets."""
        inputs, targets = samples
        starts = range(0, len(inputs), size)
        parts = (Samples(inputs[k : k + size], targets[k : k + size]) for k in starts)
        return [*filter(self.count_targets, parts)]

    def sized_batches(
        self, samples: Samples, size: int, upload: Callable[..., Tensor]
    ) -> Iterator[tuple[Any, int]]:
        """Yield the argument of `forward` for each batch, with its number of samples."""
        for part in self.batches(samples, size):
            yield self.batch(part, upload), len(part.inputs)

    def count_targets(self, samples: Samples) -> int:
        """Return the number of labels, of which time steps may lack some, or else of samples."""
        targets = samples.targets
        return int((targets >= 0).sum()) if self.task.labels else len(targets)

    def dataset_targets(self, targets: NDArray[Any]) -> NDArray[Any]:
        """Return stored targets with the type, shape and ignored label that the dataset uses."""
        if self.task.ignore_index != NONE:
            targets = np.where(targets == NONE, self.task.ignore_index, targets)
        if self.forms is None:
            return convert_targets(targets)
        form = self.forms.targets
        return targets.astype(form.dtype, copy=False).reshape(len(targets), *form.shape)

    def forward(self, module: Any, batch: Any) -> Any:
        """Return the outputs of *module* for a batch, or the loss that the step returns."""
        if self.step is not None:
            import torch

            if trainer := trainer_of(module):
                batch = trainer.prepare_pass(batch)
            with torch.enable_grad() if self.step.needs_autograd else nullcontext():
                return self.step.function(module, batch)
        if not self.masks_padding:
            return module(batch)
        tokens = trim_padding(batch) if self.simulated_length else batch
        arguments = self.text.arguments(tokens, self.padding)
        outputs = module(arguments.pop('input_ids'), **arguments)
        return restore_columns(outputs, batch.shape[-1] - tokens.shape[-1])

    def with_masks(self, function: Callable[..., Any]) -> Callable[..., Any]:
        """Let an algorithm's function call its modules with padded tokens alone, like `forward`."""
        if not self.masks_padding:
            return function

        def masked(module: Any, batch: Any, **given: Any) -> Any:
            others = [leaf for leaf in tree_leaves(given) if isinstance(leaf, type(module))]
            with ExitStack() as stack:
                for called in (module, *others):
                    stack.enter_context(masking_padding(called, self.text, self.padding))
                return function(module, batch, **given)

        return masked

    def trim(self, samples: Samples) -> Samples:
        """Drop the steps after the longest row of a language model's batch, if it may skip them.

        The module skips them anyway, but it would return zeros as their logits, for a loss that
        ignores them.
        """
        if self.step is not None or not (self.simulated_length and self.task.steps):
            return samples
        steps = int((samples.inputs != NONE).any(axis=0).cumsum().argmax()) + 1
        return Samples(samples.inputs[:, :steps], samples.targets[:, :steps])

    def outputs_and_targets(
        self, module: Any, samples: Samples, upload: Callable[..., Tensor]
    ) -> tuple[Any, Tensor]:
        """Call a module that has no step, in evaluation mode."""
        if trainer := trainer_of(module):
            batch = trainer.prepare_pass(self.pair(samples, upload))
            return self.forward(module.eval(), batch[0]), self._as_stored(batch[1], samples)
        outputs = self.forward(module.eval(), self.batch(samples, upload))
        return outputs, upload(convert_targets(samples.targets))

    def _as_stored(self, targets: Tensor, samples: Samples) -> Tensor:
        """Undo `dataset_targets` for the *targets* of *samples*, which a hook may have changed."""
        if targets.numel() != samples.targets.size:
            return targets
        targets = targets.reshape(samples.targets.shape)
        if not self.task.labels:
            return targets
        return targets.long().masked_fill(targets.long() == self.task.ignore_index, NONE)

    def run(
        self, module: Any, samples: Samples, upload: Callable[..., Tensor] | None = None
    ) -> Any:
        """Call `forward` on *samples*, by default on the CPU."""
        return self.run_on(module, lambda: self.batch(samples, upload))

    def run_on(self, module: Any, new_batch: Callable[[], Any]) -> Any:
        """Call `forward` until it skips no step, on new batches, since a step may modify one."""
        for offset in range(SKIPPED_TRIALS):
            with in_round(current_round() + offset):
                if (outputs := self.forward(module, new_batch())) is not None:
                    return outputs
        return None

    def trial(self, extra: int = 0) -> Samples:
        """Return the samples of a trial pass, and *extra* more that need no more padding."""
        count, task = self.size + extra, self.task
        if self.is_real and self.data.dataset is not None:
            inputs, targets = self.data.dataset.train
            rows = np.resize(np.linspace(0, len(inputs) - 1, self.size).astype(int), count)
            return Samples(inputs[rows], targets[rows])
        shape = (count, *(task.target_shape or ((task.steps,) if task.steps else ())))
        if not task.labels:
            shape = shape if task.target_shape else (*shape, task.outputs)
            return Samples(self._random_inputs(count), np.zeros(shape, np.float32))
        labels = np.arange(np.prod(shape)).reshape(shape) % (task.outputs if self.is_real else 1)
        return Samples(self._random_inputs(count), labels)

    def real_trial(self, size: int) -> Samples:
        """Return at least *size* samples from all over the training set, if that is known."""
        return replace(self, size=max(size, self.size), is_real=True).trial()

    def _random_inputs(self, count: int) -> NDArray[Any]:
        import torch

        task = self.task
        shape = (count, *task.inputs)
        is_integer = task.tokens or task.dtype
        samples = torch.randint(task.tokens or 2, shape) if is_integer else torch.rand(shape)
        if self.simulated_length:
            samples[:, self.simulated_length :] = NONE
        return np.asarray(samples.numpy(), task.dtype or None)


def candidate_formats(task: Task, step: Step | None = None) -> list[InputFormat]:
    """Return the formats in which a module may expect the samples of *task*, in the order to try.

    A module that flattens its input accepts every layout, so the first must be the right one: that
    of torchvision for images whose layout is known, and otherwise the stored one.

    Examples
    --------
    >>> [format.channels_first for format in candidate_formats(Task((32, 32, 3), 10))]
    [False, True]
    >>> len(candidate_formats(Task((3, 32, 32), 10, is_native=True)))
    1
    """
    data = training_data()
    layouts = [False]
    if len(task.inputs) in (2, 3) and not (task.tokens or task.is_native or data.is_builtin):
        is_known = data.dataset is not None and data.dataset.has_known_layout
        layouts = [True, False] if is_known else [False, True]
    if step is None:
        return [InputFormat(task, layout, data=data) for layout in layouts]
    largest = max(2, data.batch_size)
    raw = None if data.dataset is None else data.dataset.raw
    has_columns = raw is not None and all(map(_has_columns, raw.source.datasets))
    base = InputFormat(task, data=data, is_real=True)
    return [
        replace(base, channels_first=layout, step=variant, size=size, stacks_lists=stacks_lists)
        for size in sorted({min(STEP_TRIAL_SIZE, largest), largest})
        for variant in (step, step._replace(needs_autograd=True))
        for layout in layouts
        for stacks_lists in ([False, True] if has_columns and not step.collate else [False])
    ]


def _has_columns(dataset: Any) -> bool:
    """Return whether all samples of *dataset* come from Hugging Face datasets."""
    parts = wrapped_datasets(dataset)
    return all(map(_has_columns, parts)) if parts else is_huggingface_dataset(dataset)


def convert_targets(targets: NDArray[Any]) -> NDArray[Any]:
    """Convert regression targets to float32 and class labels to int64."""
    return targets.astype(np.float32 if targets.dtype.kind == 'f' else np.int64, copy=False)


def to_tensor(array: NDArray[Any]) -> Tensor:
    """Copy an array to a contiguous tensor on the CPU."""
    import torch

    return torch.tensor(np.array(array, order='C'))


def _with_tensors(sample: Any) -> Any:
    """Convert the lists of numbers in a dictionary to tensors."""
    import torch

    if not isinstance(sample, Mapping):
        return sample
    converted = dict(sample)
    for key, value in sample.items():
        if isinstance(value, list):
            with suppress(TypeError, ValueError, RuntimeError):  # such as a list of strings
                converted[key] = torch.tensor(value)
    return converted


def _default_collate(samples: list[Any]) -> Any:
    """Collate samples like the `DataLoader` of PyTorch or, if they hold graphs, that of PyG."""
    import torch

    try:
        if any(map(is_graph, tree_leaves(samples[0]))):
            return import_module('torch_geometric.loader.dataloader').Collater(samples)(samples)
        return torch.utils.data.default_collate(samples)
    except (TypeError, RuntimeError, KeyError) as error:
        raise DataError(
            f'torch: The samples cannot be stacked into a batch ({error}). Convert them to tensors '
            'of one shape in a transform, or pass a `collate` function to `Trainable`.'
        ) from error


def _collated(
    samples: list[Any], collate: Callable[..., Any] | None, upload: Callable[..., Tensor]
) -> Any:
    """Collate samples, and give the tensors the module's precision and device."""
    import torch

    place = upload(np.empty(0, np.float32)).device

    def moved(value: Any) -> Any:
        if is_graph(value):
            return copy(value).apply(moved)
        if isinstance(value, torch.Tensor) and value.is_floating_point():
            return value.to(place, torch.float32)
        return value.to(place) if hasattr(value, 'to') and place.type != 'cpu' else value

    return tree_map(moved, (collate or _default_collate)(samples))
