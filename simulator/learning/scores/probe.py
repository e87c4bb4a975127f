"""Model diagnostics: dead units, gradient norms, n-gram coverage and the training set loss."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Literal

import numpy as np

from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.learning.arrays import DIVERGENCE, Floats
from bosphorus.simulator.learning.data import Dataset, Samples
from bosphorus.simulator.learning.data.on_demand import lazy_inputs
from bosphorus.simulator.learning.data.token_files import HELD_OUT_TOKENS, is_unread
from bosphorus.simulator.learning.learning import Learning
from bosphorus.simulator.learning.models import Model
from bosphorus.simulator.learning.models.ngram import Ngram

Measure = Literal['dead_units', 'gradient_norms', 'grams', 'train_set_loss']

SAMPLES = 256
"""Number of training samples that a probe uses."""

TRAINING_LOSS_FLOPS = 5e9  # for one `train_set_loss`: a fraction of a second
LOADED_SAMPLES = 2000  # limit for a dataset that is loaded on demand


def sample_training_set(learning: Learning) -> Samples:
    """Return the samples for `train_set_loss`: the training set, or a fixed random part of it.

    The part is at least as large as the test set, unless it is read from a token file.
    """
    inputs, targets = learning.data.train
    affordable = TRAINING_LOSS_FLOPS / max(learning.model.forward_flops, 1.0)
    if lazy_inputs(inputs) is not None:
        affordable = min(affordable, LOADED_SAMPLES)
    count = max(int(affordable), len(learning.data.test.targets))
    if is_unread(learning.data.train):
        count = min(count, LOADED_SAMPLES, -(-HELD_OUT_TOKENS // inputs.shape[1]))
    if count >= len(targets):
        return Samples(inputs[:], targets[:])
    rows = np.sort(np.random.default_rng(0).choice(len(targets), count, replace=False))
    return Samples(inputs[rows], targets[rows])


class Probe:
    """Model diagnostics, computed on a fixed subset of the training samples.

    ``dead_units`` is the fraction of hidden units (or convolution channels) whose output is
    constant, such as a ReLU that never fires, overall and per layer (``dead_units/3-relu``).
    ``gradient_norms`` gives the L2 norm of the gradient without regularization, overall
    (``gradient_norm``) and per layer (``gradient_norm/2-dense``). For an n-gram model, ``grams``
    gives the number of distinct n-grams counted, and the fraction of test n-grams never seen, for
    the highest order (``unseen_grams``) and per order (``unseen_grams/2-gram``).
    ``train_set_loss`` is the loss on the larger subset of `sample_training_set`.

    Parameters
    ----------
    learning : Learning
    measures : sequence of str
    rng : Generator
        For the model's training noise, which is the same at every call.

    Raises
    ------
    DataError
        If the model has no hidden units, or is not an n-gram model.

    Examples
    --------
    >>> from bosphorus.simulator.learning.data.shipped import digits
    >>> from bosphorus.simulator.learning.partitions import iid
    >>> from bosphorus.simulator.learning.models.mlp import mlp
    >>> from bosphorus.simulator.seeds import Seeds
    >>> learning = Learning.draw(digits, iid, mlp, workers=1, seeds=Seeds(7))
    >>> probe = Probe(learning, ['dead_units'], np.random.default_rng(0))
    >>> [name for name, _ in probe(learning.initial)]
    ['dead_units/3-relu', 'dead_units']
    """

    def __init__(self, learning: Learning, measures: Sequence[Measure], rng: np.random.Generator):
        self._learning = learning
        self._measures = measures
        train = learning.data.train
        indices = np.unique(np.linspace(0, len(train.inputs) - 1, SAMPLES).astype(int))
        self._inputs, self._targets = train.inputs[indices], train.targets[indices]
        model = learning.model
        self._noise = (
            rng.random((1, len(indices), model.noise), np.float32) if model.noise else None
        )
        if 'train_set_loss' in measures:
            self._training_set = sample_training_set(learning)
        if 'dead_units' in measures:
            check_hidden(model, learning.data)
        if 'grams' in measures:
            check_grams(model)

    def __call__(self, parameters: Floats) -> Iterator[tuple[str, float]]:
        """Yield the name and value of each requested diagnostic for *parameters*."""
        if 'dead_units' in self._measures:
            yield from self._dead(parameters)
        if 'gradient_norms' in self._measures:
            yield from self._norms(parameters)
        if 'grams' in self._measures:
            yield from self._grams(parameters)
        if 'train_set_loss' in self._measures:
            evaluation = self._learning.evaluate_on(self._training_set, parameters)
            yield 'train_set_loss', float(evaluation.loss)

    def _dead(self, parameters: Floats) -> Iterator[tuple[str, float]]:
        units = dead = 0
        running = self._learning.statistics()
        for name, signal in self._learning.model.signals(parameters, self._inputs, running):
            rows = signal.reshape(-1, signal.shape[-1])
            constant = rows.max(axis=0) == rows.min(axis=0)
            yield f'dead_units/{name}', float(constant.mean())
            units, dead = units + constant.size, dead + int(constant.sum())
        yield 'dead_units', dead / units

    def _grams(self, parameters: Floats) -> Iterator[tuple[str, float]]:
        model = check_grams(self._learning.model)
        yield 'grams', float((parameters > 0).sum())
        fractions = model.unseen(parameters, *self._learning.data.test)
        for layer, fraction in zip(model.layers, fractions, strict=True):
            yield f'unseen_grams/{layer.name}', fraction
        yield 'unseen_grams', fractions[-1]

    @DIVERGENCE
    def _norms(self, parameters: Floats) -> Iterator[tuple[str, float]]:
        model = self._learning.model
        result = model.losses_and_gradients(
            parameters[None], self._inputs[None], self._targets[None], self._noise
        )
        gradient = result.gradients[0].astype(np.float64)
        for layer in model.layers:
            if layer.arrays:
                yield f'gradient_norm/{layer.name}', float(np.linalg.norm(gradient[layer.place]))
        yield 'gradient_norm', float(np.linalg.norm(gradient))


def check_grams(model: Model) -> Ngram:
    """Check that *model* is an n-gram model, and return it."""
    if not isinstance(model, Ngram):
        raise DataError('grams: This model does not count n-grams. Use the `ngram` model.')
    return model


def check_hidden(model: Model, data: Dataset) -> None:
    """Raise a `DataError` if the model has no hidden units."""
    start = np.zeros(model.dimension, np.float32)
    if not any(model.signals(start, data.train.inputs[:1])):
        raise DataError('dead_units: This model has no hidden units. Use `mlp` or `cnn`.')
