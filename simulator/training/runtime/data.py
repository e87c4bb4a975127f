"""Access to the local training and test data of each node."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from math import ceil
from typing import Any, TypeAlias

import numpy as np

from bosphorus.simulator.diagnostics.errors import AlgorithmError
from bosphorus.simulator.learning import Learning, Samples
from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.learning.samples.batches import Batches, Indices
from bosphorus.simulator.seeds import Seeds
from bosphorus.simulator.signatures.calls import described_value
from bosphorus.simulator.training.nodes.state import NodeState

Segment: TypeAlias = tuple[Indices, Floats | None]
"""Consecutive batches of equal size, shape (steps, B), and their random numbers."""


@dataclass(frozen=True, eq=False)
class Batch:
    """A mini-batch of a node's data, with the random numbers for its dropout and transforms.

    ``len(batch)`` is the number of samples.
    """

    indices: Indices
    noise: Floats | None = None

    def __len__(self) -> int:
        return len(self.indices)


class LocalData:
    """Samples mini-batches from a worker's data shard or from the server's dataset.

    Attributes
    ----------
    is_pooled : bool
        Whether the server trains on the samples of all workers.
    """

    def __init__(self, learning: Learning, seeds: Seeds):
        self._learning = learning
        self._seeds = seeds
        self._server_batches: dict[int, Batches] = {}
        self._server_shard = learning.held_out.server
        self._server_batch_size = learning.server_batch_size
        self.is_pooled = False
        self._epoch_workers: dict[int, NodeState] = {}  # those that converted epochs to steps
        self._has_taken_batches = self._has_taken_passes = False

    def pool(self, workers: Iterable[NodeState], round_: int, max_batch_size: int) -> None:
        """Replace the server's dataset with the samples that *workers* would use in *round_*."""
        learning = self._learning
        shards = []
        for worker in workers:
            learning.use_poisoned_samples(worker.number, on=bool(worker.attacks('data', round_)))
            shards.append(learning.as_used(worker.number, self.shard(worker)))
        self._server_shard = np.unique(np.concatenate(shards))
        self._server_batch_size = min(learning.pooled_batch_size, max_batch_size)
        self.is_pooled = True

    def shard(self, node: NodeState) -> Indices:
        """Return the indices of the node's training samples."""
        if node.host == 'worker':
            return self._learning.shards[node.number]
        return self._server_shard

    def required_shard(self, node: NodeState, method: str) -> Indices:
        """Return the indices of the node's training samples, raising an error if it has none."""
        shard = self.shard(node)
        if not len(shard):
            raise AlgorithmError(
                f'node.{method}: Servers hold no data by default. Set `learning.server_samples`, '
                "which takes samples from the workers' data, or run this computation on a worker. "
                'To train on received values alone, compute the gradient with `node.call`.'
            )
        return shard

    def batch_size(self, node: NodeState) -> int:
        """Return the node's batch size.

        Servers use the batch size of the first worker.
        """
        if node.host == 'worker':
            return self._learning.batch(node.number)
        return self._server_batch_size

    def steps_per_epoch(self, node: NodeState) -> int:
        """Return the number of batches in one pass over the node's data."""
        return ceil(len(self.shard(node)) / max(1, self.batch_size(node)))

    def steps_in(self, node: NodeState, epochs: float) -> int:
        """Return the number of batches in *epochs* passes over the node's data (at least 1)."""
        if node.host == 'worker':
            self._epoch_workers[node.id] = node
        return max(1, ceil(round(epochs * self.steps_per_epoch(node), 9)))

    def work_in(self, node: NodeState, steps: int, epochs: float | None) -> tuple[int, int]:
        """Return the steps and samples of *epochs* passes, or else those of *steps* batches."""
        size = self.batch_size(node)
        if epochs is None:
            return steps, steps * size
        steps = self.steps_in(node, epochs)
        passes, batches = divmod(steps, self.steps_per_epoch(node))
        return steps, passes * len(self.shard(node)) + batches * size

    def next_batches(self, node: NodeState, steps: int, method: str) -> Segment:
        """Sample the node's next batches."""
        if node.host == 'worker':
            if node.byzantine is not None:
                self._update_poisoning(node)
            self._has_taken_batches = True
            return self._learning.next_batches(node.number, steps)
        if node.id not in self._server_batches:
            shard = self.required_shard(node, method)
            rng = self._seeds.stream('batches', server=node.number)
            self._server_batches[node.id] = Batches(shard, self.batch_size(node), rng)
        return self._segment(node, self._server_batches[node.id].take(steps))

    def next_batch(self, node: NodeState) -> Batch:
        """Sample the node's next batch."""
        batches, noise = self.next_batches(node, 1, 'next_batch')
        return Batch(batches[0], noise)

    def epochs(self, node: NodeState, epochs: float) -> list[Segment]:
        """Return the batches for *epochs* shuffled passes over the node's data.

        The last batch of a pass may be smaller than the others.
        """
        shard = self.required_shard(node, 'train')
        self._has_taken_passes |= node.host == 'worker'
        size = self.batch_size(node)
        remaining = self.steps_in(node, epochs)
        segments: list[Indices] = []
        while remaining > 0:
            order = self.stream(node, 'epochs').permutation(shard)
            full = min(remaining, len(order) // size)
            if full:
                segments.append(order[: full * size].reshape(full, size))
            remaining -= full
            if remaining and len(order) % size:
                segments.append(order[None, full * size :])
                remaining -= 1
        return [self._segment(node, batches) for batches in segments]

    def epoch_surplus(self) -> float:
        """Return the fraction of extra samples in epochs that workers took as whole batches.

        A pass ends with a short batch, but `next_batches` fills that from the next pass.
        """
        if self._has_taken_passes or not self._has_taken_batches or not self._epoch_workers:
            return 0.0
        workers = self._epoch_workers.values()
        taken = sum(self.steps_per_epoch(node) * self.batch_size(node) for node in workers)
        return taken / sum(len(self.shard(node)) for node in workers) - 1

    def as_segment(self, node: NodeState, batch: Any, method: str) -> Segment:
        """Convert a `Batch` or an array of sample indices to an ``(indices, noise)`` pair."""
        if isinstance(batch, Batch):
            return batch.indices[None], batch.noise
        return self._segment(node, self.indices(batch, method)[None])

    def indices(self, samples: Any, method: str) -> Indices:
        """Return the sample indices of a `Batch`, or validate an array of indices and return it."""
        if isinstance(samples, Batch):
            return samples.indices
        indices = np.array(samples)
        if indices.ndim != 1 or not indices.size or indices.dtype.kind not in 'iub':
            raise AlgorithmError(
                f'node.{method}: Expected a batch from `node.next_batch()` or an array of '
                f'sample indices, found {described_value(samples)}.'
            )
        if indices.dtype.kind == 'b':
            return np.flatnonzero(indices)
        count = self._learning.samples_per_epoch
        with_poisoned = len(self._learning.pool.samples.targets)  # the copies follow the originals
        if not -count <= indices.min() <= indices.max() < with_poisoned:
            raise AlgorithmError(
                f'node.{method}: Expected sample indices from 0 to {count - 1}, found values '
                f'from {indices.min()} to {indices.max()}.'
            )
        return np.where(indices < 0, indices + count, indices)

    def samples(self, indices: Indices) -> Samples:
        """Return the inputs and targets of the samples at *indices*."""
        inputs, targets = self._learning.pool.samples
        return Samples(inputs[indices], targets[indices])

    def test_split(self, node: NodeState) -> Samples:
        """Return a worker's local test samples."""
        splits = self._learning.held_out.client_tests
        if node.host != 'worker':
            raise AlgorithmError(
                'node.evaluate: Only workers have a test split. On a server, use `node.loss`.'
            )
        if not splits:
            raise AlgorithmError(
                'node.evaluate: Workers have no test split by default. Set '
                '`learning.client_test_fraction`, for example to 0.2.'
            )
        if not len(splits[node.number].inputs):
            raise AlgorithmError(
                f'node.evaluate: The dataset has no test samples for worker {node.number}. Set '
                '`learning.client_test_fraction`, for example to 0.2.'
            )
        return splits[node.number]

    def as_used(self, node: NodeState, indices: Indices) -> Indices:
        """Return *indices*, or those of their poisoned copies while the node poisons its data."""
        if node.host != 'worker' or node.byzantine is None:
            return indices
        self._update_poisoning(node)
        return self._learning.as_used(node.number, indices)

    def _segment(self, node: NodeState, batches: Indices) -> Segment:
        learning = self._learning
        batches = self.as_used(node, batches)
        if not learning.noise:
            return batches, None
        shape = (*batches.shape, learning.noise)
        return batches, self.stream(node, 'noise').random(shape, np.float32)

    def _update_poisoning(self, node: NodeState) -> None:
        self._learning.use_poisoned_samples(node.number, on=bool(node.attacks('data')))

    def stream(self, node: NodeState, purpose: str) -> np.random.Generator:
        """Return the node's random generator for one *purpose*, which programs cannot reach."""
        key = ('data', purpose)
        if key not in node.streams:
            node.streams[key] = self._seeds.stream(f'local {purpose}', node=node.id)
        return node.streams[key]
