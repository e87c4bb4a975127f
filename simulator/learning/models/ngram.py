"""N-gram language models with smoothing."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Annotated, Any, Literal

import numpy as np
from annotated_types import Gt, Le, Lt
from numpy.typing import NDArray

from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.learning.arrays import DIVERGENCE, Floats, chunks
from bosphorus.simulator.learning.models.evaluation import evaluate
from bosphorus.simulator.learning.models.losses import CROSS_ENTROPY
from bosphorus.simulator.learning.models.model import Array, Evaluation, Gradients, Part
from bosphorus.simulator.learning.models.network import MAX_PARAMETERS
from bosphorus.simulator.learning.task import Task

Smoothing = Literal['witten_bell', 'interpolated', 'additive']
Tokens = NDArray[np.integer[Any]]

DEFAULT_AMOUNTS: dict[Smoothing, float | None] = {
    'witten_bell': None,
    'interpolated': 0.3,
    'additive': 0.1,
}
TOKENS = 4096
"""Tokens per evaluation batch."""


def ngram(
    task: Task,
    *,
    n: Annotated[int, Gt(0), Le(8)] = 3,
    smoothing: Smoothing = 'witten_bell',
    amount: Annotated[float, Gt(0), Lt(1000)] | None = None,
) -> Ngram:
    """N-gram language model, which counts tokens instead of learning by gradient descent.

    Its parameters are the counts of all k-grams, k = 1..n, in dense tables of vocabulary^k entries.
    A worker's "gradient" is the negated counts of its batch, so plain SGD accumulates them.
    Aggregation takes the mean over workers, so ``sgd: {lr: W}`` with W workers gives true counts,
    and after one epoch those of the training set. A smaller learning rate gives the same
    frequencies with stronger smoothing.

    Parameters
    ----------
    task : Task
    n : int
        The order of the model: the length of its longest n-grams.
    smoothing : str
        Smoothing method. ``witten_bell``: p_k = (count + types p_{k-1}) / (total + types), where
        types is the number of distinct tokens seen after the context; ``interpolated`` (Jelinek &
        Mercer): p_k = (1 - amount) count / total + amount p_{k-1}; ``additive`` (Laplace): (count +
        amount) / (total + amount V). p_0 is 1/V. Unseen and incomplete contexts back off to a lower
        order.
    amount : float
        Smoothing strength: by default 0.3 for ``interpolated`` and 0.1 for ``additive``.

    Returns
    -------
    Ngram

    Raises
    ------
    DataError
        If the task is not next-token prediction, or n is too large for the data or the limit.

    References
    ----------
    .. [1] Shannon, "A Mathematical Theory of Communication", Bell System Technical Journal 27,
       1948.
    .. [2] Jelinek & Mercer, "Interpolated estimation of Markov source parameters from sparse
       data", Pattern Recognition in Practice, 1980.
    .. [3] Witten & Bell, "The zero-frequency problem", IEEE Transactions on Information Theory
       37, 1991.

    Examples
    --------
    >>> model = ngram(Task((8,), 3, tokens=3, steps=8, causal=True), n=2)
    >>> model.dimension, [layer.name for layer in model.layers]
    (12, ['1-gram', '2-gram'])
    """
    if not (task.tokens and task.causal and task.steps == task.inputs[0]):
        raise DataError(
            'ngram: This model requires a next-token prediction task. Use a dataset such as '
            '`text` with `ask: next`.'
        )
    if n > task.steps + 1:
        raise DataError(
            f'ngram: `n` must be at most {task.steps + 1} for windows of {task.steps} tokens, '
            f'found {n}. Reduce `n` or use longer windows.'
        )
    if amount is not None and DEFAULT_AMOUNTS[smoothing] is None:
        raise DataError(
            f'ngram: `amount` does not apply to {smoothing} smoothing. Remove `amount`.'
        )
    if smoothing == 'interpolated' and amount is not None and amount >= 1:
        raise DataError(
            f'ngram: `amount` must be less than 1 for interpolated smoothing, found {amount:g}.'
        )
    return Ngram(
        task, n, smoothing, amount if amount is not None else DEFAULT_AMOUNTS[smoothing] or 0.0
    )


class Ngram:
    """An n-gram model that implements `Model`."""

    loss_name = 'cross_entropy'

    def __init__(self, task: Task, n: int, smoothing: Smoothing, amount: float):
        self.n, self.tokens = n, task.tokens
        self._smoothing, self._amount = smoothing, amount
        self.dimension = sum(task.tokens**k for k in range(1, n + 1))
        if self.dimension > MAX_PARAMETERS:
            raise DataError(
                f'ngram: With `n: {n}` and a vocabulary of {task.tokens} tokens, the count '
                f'tables would have {self.dimension:,} entries, which exceeds the limit of '
                f'{MAX_PARAMETERS:,}. Reduce `n` or the vocabulary size.'
            )
        self._steps = task.steps
        self.layers = tuple(self._describe_layers(task.steps))
        self.bytes = 4 * self.dimension
        self.forward_flops = sum(layer.flops for layer in self.layers)
        self.noise = 0
        self.statistics = np.empty(0, np.float32)

    def init(self, rng: np.random.Generator) -> Floats:
        """Return the initial parameters, which are all-zero counts."""
        return np.zeros(self.dimension, np.float32)

    @DIVERGENCE
    def outputs(
        self, parameters: Floats, inputs: Tokens, statistics: Floats | None = None
    ) -> Floats:
        """Return the next-token log-probabilities at each time step.

        The result has shape (workers, batch, steps, vocabulary size).
        """
        probabilities = np.full((*inputs.shape, self.tokens), 1 / self.tokens, parameters.dtype)
        for order in range(1, self.n + 1):
            contexts, complete = encode_contexts(inputs, order, self.tokens)
            counts = self._lookup_counts(parameters, contexts, order)
            totals = counts.sum(axis=-1, keepdims=True)
            # written so that nan counts propagate to the output
            observed = ~(totals <= 0) & complete[..., None]
            probabilities = np.where(
                observed, self._smoothed(counts, totals, probabilities), probabilities
            )
        logs: Floats = np.log(probabilities)
        return logs

    def signals(
        self, parameters: Floats, inputs: Tokens, statistics: Floats | None = None
    ) -> Iterator[tuple[str, Floats]]:
        """Yield nothing, because the model has no activations."""
        yield from ()

    @DIVERGENCE
    def losses_and_gradients(
        self,
        parameters: Floats,
        inputs: Tokens,
        targets: Tokens,
        noise: Floats | None = None,
    ) -> Gradients:
        """Return each worker's cross-entropy and pseudo-gradient (its negated n-gram counts)."""
        if noise is not None and noise.shape[-1]:
            raise ValueError('noise: The n-gram model is deterministic and does not accept noise.')
        losses = np.empty(len(parameters), parameters.dtype)
        for chunk in chunks(len(parameters), self._output_bytes(inputs[0].size)):
            outputs = self.outputs(parameters[chunk], inputs[chunk])
            sums, _, counts = evaluate(CROSS_ENTROPY, outputs, targets[chunk])
            losses[chunk] = sums / np.maximum(1, counts)
        gradients = -self.counts(inputs, targets).astype(parameters.dtype)
        return Gradients(losses, gradients, np.empty((len(parameters), 0), parameters.dtype))

    def counts(self, inputs: Tokens, targets: Tokens) -> Floats:
        """Count the n-grams in each worker's samples.

        The result has one row per worker, laid out like the parameter vector.
        """
        table = np.zeros((len(inputs), self.dimension))
        starts = self.dimension * np.arange(len(inputs))[:, None, None]
        for order in range(1, self.n + 1):
            contexts, whole = encode_contexts(inputs, order, self.tokens)
            places = starts + self._start(order) + contexts * self.tokens + targets
            np.add.at(table.reshape(-1), places[whole & (targets >= 0)], 1.0)
        return table

    @DIVERGENCE
    def evaluate(
        self,
        parameters: Floats,
        inputs: Tokens,
        targets: Tokens,
        statistics: Floats | None = None,
    ) -> Evaluation:
        """Return the loss, accuracy and perplexity of one or more parameter vectors."""
        stack, totals = parameters.reshape(-1, self.dimension), []
        size = max(1, TOKENS // inputs.shape[1])
        for row in stack:
            total = np.zeros(3)
            for start in range(0, len(inputs), size):
                batch = slice(start, start + size)
                outputs = self.outputs(row[None], inputs[None, batch])
                total += np.ravel(evaluate(CROSS_ENTROPY, outputs, targets[None, batch]))
            totals.append(total)
        losses, right, counts = np.array(totals).T.reshape(3, *parameters.shape[:-1])
        loss = losses / counts
        return Evaluation(loss, right / counts, np.exp(loss))

    def unseen(self, parameters: Floats, inputs: Tokens, targets: Tokens) -> list[float]:
        """Return the fraction of n-grams that were not seen in training, for each n-gram order."""
        fractions = []
        for order in range(1, self.n + 1):
            contexts, complete = encode_contexts(inputs, order, self.tokens)
            valid = complete & (targets >= 0)
            indices = self._start(order) + (contexts * self.tokens + targets)[valid]
            fractions.append(float((parameters[indices] <= 0).mean()))
        return fractions

    def footprint(self, batch: int) -> float:
        """Estimate the bytes that one worker needs to compute a gradient on *batch* samples."""
        counts: float = 16.0 * self.dimension
        return counts + self._output_bytes(batch * self._steps)

    def _output_bytes(self, tokens: int) -> float:
        return 16.0 * tokens * self.tokens

    def _start(self, order: int) -> int:
        start: int = self.layers[order - 1].place.start
        return start

    def _lookup_counts(self, parameters: Floats, contexts: Tokens, order: int) -> Floats:
        """Look up the next-token counts for each context, clipped at zero."""
        place, _ = self.layers[order - 1].arrays['counts']
        tables = parameters[:, place].reshape(len(parameters), -1, self.tokens)
        workers = np.arange(len(parameters))[:, None, None]
        counts: Floats = np.maximum(tables[workers, contexts], 0)
        return counts

    def _smoothed(self, counts: Floats, totals: Floats, shorter: Floats) -> Floats:
        if self._smoothing == 'additive':
            return (counts + self._amount) / (totals + self._amount * self.tokens)
        if self._smoothing == 'interpolated':
            mixed: Floats = (1 - self._amount) * counts / totals + self._amount * shorter
            return mixed
        types = (counts > 0).sum(axis=-1, keepdims=True).astype(counts.dtype)
        probabilities: Floats = (counts + types * shorter) / (totals + types)
        return probabilities

    def _describe_layers(self, steps: int) -> Iterator[Part]:
        start = 0
        for order in range(1, self.n + 1):
            stop = start + self.tokens**order
            place = slice(start, stop)
            arrays = {'counts': Array(place, (self.tokens,) * order)}
            # summing and normalizing one row of counts
            yield Part(f'{order}-gram', place, arrays, 2.0 * steps * self.tokens)
            start = stop


def encode_contexts(
    inputs: Tokens, order: int, tokens: int
) -> tuple[NDArray[np.int64], NDArray[np.bool_]]:
    """Encode the n-gram context at each position as one integer.

    The context consists of the ``order - 1`` tokens that end at that position.

    Parameters
    ----------
    inputs : array of int, shape (..., T)
    order : int
        The length of the n-grams.
    tokens : int
        Size of the vocabulary.

    Returns
    -------
    array of int, array of bool
        With the shape of the inputs: the context as a number in base *tokens*, and whether it is
        complete.

    Examples
    --------
    >>> encode_contexts(np.array([2, 1, 0]), 3, 10)
    (array([ 0, 21, 10]), array([False,  True,  True]))
    """
    whole, number = inputs >= 0, np.zeros(inputs.shape, np.int64)
    length = inputs.shape[-1]
    for back in range(order - 1):
        if back:
            whole = whole & (np.arange(length) >= back)
        earlier = np.zeros(inputs.shape, np.int64)
        earlier[..., back:] = np.maximum(inputs[..., : length - back], 0)
        number += earlier * tokens**back
    return np.where(whole, number, 0), whole
