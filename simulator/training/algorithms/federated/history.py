"""What a server knows about each of its clients, for its client sampler."""

from __future__ import annotations

from collections.abc import Sequence
from functools import cached_property
from itertools import chain
from typing import Any

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.learning.arrays import Floats, Integers, freeze_array
from bosphorus.simulator.training.algorithms.federated.options import ClientOptions
from bosphorus.simulator.training.lazy.vectors import Contribution, pending_results
from bosphorus.simulator.training.runtime import Message, Node, Vector
from bosphorus.simulator.training.runtime.costs.costs import fixed_flops
from bosphorus.simulator.training.runtime.node import experiment_of


class ClientHistory:
    """The selections, replies and losses of a server's clients, indexed from 0.

    The attributes are described in `Clients`. Losses and estimates are computed only if a sampler
    reads them, because the loss of a late update requires training that nothing else uses.
    """

    def __init__(self, node: Node, options: ClientOptions, part: slice | Integers):
        self._node = node
        self._options = options
        self._part = part
        self.sizes = freeze_array(node.shard_sizes[part])
        count = len(self.sizes)
        self.times_selected = np.zeros(count, np.int64)
        self.last_selected = np.zeros(count, np.int64)
        self.response_times = np.full(count, np.nan)
        self.outcomes: NDArray[np.str_] = np.full(count, '', 'U4')
        self.state: dict[Any, Any] = {}
        self._losses = np.full(count, np.nan)
        self._unread: dict[int, Sequence[Contribution]] = {}

    def record_selection(self, numbers: Sequence[int]) -> None:
        """Record the clients that the sampler has selected."""
        self.times_selected[numbers] += 1
        self.last_selected[numbers] = self._node.round

    def record_update(self, number: int, update: Message, seconds: float) -> None:
        """Record an update that has arrived *seconds* after its task was sent."""
        self.response_times[number] = seconds
        if contributions := contributions_of(update):  # a rushing attacker does not train
            self._unread[number] = contributions

    @property
    def now(self) -> float:
        """The simulated time in seconds."""
        return self._node.now

    def stay_online(self, numbers: Integers, start: float, end: float) -> NDArray[np.bool_]:
        """Return whether these clients have no scheduled absence from *start* to *end*."""
        experiment = experiment_of(self._node)
        devices = np.array(experiment.workers)[self._part].tolist()
        overlap = experiment.cluster.absences.overlap
        return np.array([not overlap(devices[number], start, end) for number in numbers], bool)

    def losses(self) -> Floats:
        """Return the mean training loss per sample in each client's latest update."""
        self._node.model.graph.may_discard = False  # the attackers' losses are read too
        pending = [*pending_results(chain(*self._unread.values()))]
        if pending:
            pending[0].graph.settle(pending)
        for number, contributions in self._unread.items():
            losses = [contribution.loss for contribution in contributions]
            samples = [contribution.batches.size for contribution in contributions]
            self._losses[number] = np.average(losses, weights=samples)
        self._unread.clear()
        return self._losses

    @cached_property
    def is_byzantine(self) -> NDArray[np.bool_]:
        """Whether the adversary controls each client, even if its attack is `none`."""
        info = self._node.info
        return np.isin(np.arange(info.workers)[self._part], info.adversary_at)

    @cached_property
    def task_samples(self) -> Integers:
        """The number of samples that each client processes in a task."""
        epochs = self._options.local_epochs
        if epochs is None:
            return self._node.steps * self._node.batch_sizes[self._part]
        passes = epochs if isinstance(epochs, float | int) else 1.0
        return np.ceil(passes * self.sizes).astype(np.int64)

    @cached_property
    def estimated_times(self) -> Floats:
        """The duration of each client's task on an otherwise idle network."""
        node = self._node
        experiment = experiment_of(node)
        devices = np.array(experiment.workers)[self._part]
        batch_sizes = np.maximum(1, node.batch_sizes)
        fixed = [fixed_flops(experiment, device).gradient for device in experiment.workers]
        flops_per_sample = (np.add(experiment.gradient_flops, fixed) / batch_sizes)[self._part]
        seconds = self.task_samples * flops_per_sample / experiment.cluster.devices.speed[devices]
        size = experiment.wire_bytes(experiment.parameters)
        server = np.full_like(devices, node.device)
        for sources, targets in ((server, devices), (devices, server)):
            seconds += experiment.info.lone_transfer_seconds(sources, targets, size)
        return np.asarray(seconds)


def contributions_of(update: Message) -> Sequence[Contribution]:
    """Return the computations behind an update, without those for a client's personal model."""
    change = getattr(update, 'change', None)
    return (isinstance(change, Vector) and change.contributions) or update.contributions
