"""The mapping of a parallel plan's communication groups onto a network.

Equivalent replicas and flows are detected, so that only one of each has to be simulated.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from functools import cached_property

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.learning.arrays import Floats, Integers
from bosphorus.simulator.training.basics.gpus.costs import Call, Group
from bosphorus.simulator.training.basics.gpus.exchange import Exchanges
from bosphorus.simulator.training.basics.gpus.patterns import Flows, GpuNetwork, Rings
from bosphorus.simulator.training.basics.gpus.plan import Algorithm, ParallelPlan


class Layout:
    """The communication groups of a multi-GPU worker.

    *top_k* is the model's number of experts per token, or 0 for a dense model. Each group is
    routed on first use, because a search rejects most plans by their first stage.

    Attributes
    ----------
    grid : int array, shape (replicas, pipeline, tensor)
        The GPU of each rank.
    """

    def __init__(self, gpus: GpuNetwork, plan: ParallelPlan, first_gpu: int = 0, top_k: int = 0):
        self.gpus, self._plan, self._top_k = gpus, plan, top_k
        self.grid = first_gpu + plan.ranks()
        self._groups: dict[tuple[Group, int], Rings | Exchanges] = {}
        self._idle_seconds: dict[tuple[int, Call, Algorithm], float] = {}

    def group(self, name: Group, stage: int) -> Rings | Exchanges:
        """Return the groups of one dimension in a stage. They must have more than one member."""
        if (name, stage) not in self._groups:
            self._groups[name, stage] = self._build_group(name, self.grid[:, stage])
        return self._groups[name, stage]

    def _build_group(self, name: Group, ranks: Integers) -> Rings | Exchanges:
        plan = self._plan
        if name == 'tensor':
            return Rings(self.gpus, ranks)
        if name == 'data':
            return Rings(self.gpus, ranks.T)
        if name == 'context':
            return Rings(self.gpus, ranks.T.reshape(-1, plan.context))
        members = ranks.reshape(-1, plan.expert_gpus)
        if name == 'expert':
            return Exchanges(self.gpus, members, plan, self._top_k)
        return Rings(self.gpus, members.T)

    @cached_property
    def sends(self) -> dict[tuple[int, int], Flows]:
        """The transfers from one stage to another."""
        plan, grid = self._plan, self.grid
        pairs = {
            ((chunk + back) % plan.pipeline, (chunk + 1 - back) % plan.pipeline)
            for chunk in range(plan.chunks - 1)
            for back in (0, 1)
        }
        return {
            (source, target): Flows.between(self.gpus, grid[:, source], grid[:, target])
            for source, target in sorted(pairs)
            if source != target
        }

    @cached_property
    def _replica_kind(self) -> Integers:
        replicas = len(self.grid)
        kinds = [np.zeros((replicas, 1), np.bool_)]
        for flows in self._replica_flows():
            kinds.append(np.zeros((replicas, flows.kind.max() + 1), np.bool_))
            kinds[-1][flows.group, flows.kind] = True
        return np.unique(np.hstack(kinds), axis=0, return_inverse=True)[1].ravel()

    @property
    def is_uniform(self) -> bool:
        """Whether all data-parallel replicas have equivalent links and link contention."""
        return not self._replica_kind.any()

    def distinct_replicas(self, slowdown: Floats) -> Integers:
        """Return the indices of the replicas to simulate, omitting equivalent replicas.

        *slowdown* has shape (replicas, pipeline). Replicas that differ do not stay in lockstep,
        so if they also share links, all replicas are returned.
        """
        features = np.column_stack([self._replica_kind, slowdown])
        distinct = np.sort(np.unique(features, axis=0, return_index=True)[1])
        return np.arange(len(features)) if len(distinct) > 1 and self._share_links else distinct

    @cached_property
    def _share_links(self) -> bool:
        """Return whether any two replicas share a link for tensor-parallel or pipeline traffic."""
        replicas = len(self.grid)
        uses = [
            (flows.links * replicas + flows.group[:, None])[flows.links >= 0]
            for flows in self._replica_flows()
        ]
        links = np.unique(np.concatenate([[-1], *uses])) // replicas
        return bool((links[1:] == links[:-1]).any())

    def idle_seconds(self, stage: int, calls: Iterable[Call], algorithm: Algorithm) -> float:
        """Return the time of a stage's collective *calls*, one after another on an idle network."""
        seconds = 0.0
        for call in calls:
            key = stage, call, algorithm
            if key not in self._idle_seconds:
                rings = self.group(call.group, stage)
                self._idle_seconds[key] = rings.seconds(rings.volume([call], algorithm))
            seconds += self._idle_seconds[key]
        return seconds

    def links(self) -> Integers:
        """Return the indices of all network links that a training step uses."""
        plan = self._plan
        sizes: dict[Group, int] = {'data': plan.replicas, 'context': plan.context}
        if self._top_k:
            sizes |= {'expert': plan.expert_gpus, 'expert_data': plan.expert_replicas}
        flows = [
            self.group(name, stage).flows
            for name, size in sizes.items()
            for stage in range(plan.pipeline)
            if size > 1
        ]
        flows += self._replica_flows()
        links = np.unique(np.concatenate([[-1], *(flow_set.links.ravel() for flow_set in flows)]))
        return links[1:]

    def _replica_flows(self) -> Iterator[Flows]:
        if self._plan.tensor > 1:
            yield from (self.group('tensor', stage).flows for stage in range(self._plan.pipeline))
        yield from self.sends.values()


def distinct_flows(flows: Flows, among: Integers) -> Integers:
    """Return one representative index for each class of equivalent network flows in *among*."""
    return among[np.sort(np.unique(flows.kind[among], return_index=True)[1])]


def remaining_bandwidth(
    bandwidth: NDArray[np.float64], simulated: Iterable[tuple[Flows, Integers, float]]
) -> NDArray[np.float64]:
    """Return the bandwidth left on each link after accounting for unsimulated flows.

    *simulated* gives, for each set of flows, the indices of those that are simulated and the bytes
    that the set sends per step. Omitted flows run in lockstep with the equivalent simulated flows.
    """
    kept, total = np.zeros((2, len(bandwidth) + 1))  # the last entry absorbs the padding
    for flows, chosen, size in simulated:
        links, link = np.unique(flows.links.ravel(), return_inverse=True)
        link = link.reshape(flows.links.shape)
        weights = np.broadcast_to(size * flows.weight[:, None], link.shape)
        own = np.bincount(link[chosen].ravel(), weights[chosen].ravel(), len(links))
        kept[links] += own
        total[links] += np.bincount(link.ravel(), weights.ravel()) * (own > 0)
    fraction: NDArray[np.float64] = np.divide(kept, total, out=np.ones_like(kept), where=total > 0)
    return bandwidth * fraction[:-1]
