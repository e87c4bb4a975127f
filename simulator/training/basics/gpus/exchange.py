"""The all-to-all that carries tokens to their experts, and back.

As in DeepEP, a token crosses the network once per target node, to the sender's counterpart there.
The links within that node then carry one copy per expert.
"""

from __future__ import annotations

from collections.abc import Iterable

import numpy as np

from bosphorus.simulator.collectives.tuning import Numbers, Volume, hop_seconds
from bosphorus.simulator.learning.arrays import Floats, Integers
from bosphorus.simulator.training.basics.gpus.costs import Call
from bosphorus.simulator.training.basics.gpus.patterns import Flows, GpuNetwork
from bosphorus.simulator.training.basics.gpus.plan import Algorithm, ParallelPlan


def copies_to_node(plan: ParallelPlan, top_k: int, node_gpus: Numbers) -> Numbers:
    """Return the probability that a token needs a node with *node_gpus* GPUs of the group.

    Its *top_k* experts are taken to be independent and uniformly distributed.
    """
    fraction = np.maximum(node_gpus, plan.expert_tensor) / plan.expert_gpus
    return 1 - (1 - fraction) ** top_k


def copies_within_node(plan: ParallelPlan, top_k: int, node_gpus: Numbers) -> Numbers:
    """Return the copies per token that each GPU sends to the other GPUs of its node."""
    return top_k * plan.expert_tensor * (1 - 1 / node_gpus)


class Exchanges:
    """Expert-parallel groups that run the same all-to-all concurrently.

    *groups* has shape (groups, members). The interface is that of `Rings`.
    """

    def __init__(self, gpus: GpuNetwork, groups: Integers, plan: ParallelPlan, top_k: int):
        self._profile = gpus.profile
        parts = [_group_flows(members, gpus.node[members], plan, top_k) for members in groups]
        source, target, weight = map(np.concatenate, zip(*parts, strict=True))
        group = np.repeat(np.arange(len(groups)), [len(part[0]) for part in parts])
        self.flows = flows = Flows(gpus, source, target, group, weight)
        self._latency = float(hop_seconds(flows.latency, flows.crosses, gpus.profile).max())

    def volume(self, calls: Iterable[Call], algorithm: Algorithm = 'auto') -> Volume:
        """Sum the bytes per unit of flow weight, and the latencies, of the all-to-all *calls*."""
        calls = list(calls)
        size = sum(call.repeats * call.size for call in calls)
        count = sum(call.repeats for call in calls)
        return Volume(size, size, count * (self._profile.call_seconds + self._latency))

    sent = volume

    def seconds(self, volume: Volume) -> float:
        """Return the time to transfer the given traffic on an idle network."""
        return float(volume.inside * self.flows.byte_seconds.max() + volume.latency)


def _group_flows(
    members: Integers, node: Integers, plan: ParallelPlan, top_k: int
) -> tuple[Integers, Integers, Floats]:
    """Return the source, the target and the copies per token of each flow of one group.

    A switch joins the GPUs of a node, so one flow to a neighbor stands for those to all of them.
    """
    first = np.flatnonzero(np.append(True, node[1:] != node[:-1]))
    lengths = np.diff(first, append=len(members))
    run = np.repeat(np.arange(len(first)), lengths)
    place = np.arange(len(members)) - first[run]
    inside = np.flatnonzero(lengths[run] > 1)
    neighbor = (first[run] + (place + 1) % lengths[run])[inside]
    sender, other = np.nonzero(run[:, None] != np.arange(len(first)))
    counterpart = first[other] + place[sender] % lengths[other]
    weight = np.append(
        copies_within_node(plan, top_k, lengths[run[inside]]),
        copies_to_node(plan, top_k, lengths[other]),
    )
    return members[np.append(inside, sender)], members[np.append(neighbor, counterpart)], weight
