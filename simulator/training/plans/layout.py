"""The mapping of a parallel plan's communication groups onto a network.

Equivalent replicas and flows are detected, so that only one of each has to be simulated.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from functools import cached_property

import numpy as np
from numpy.typing import NDArray

from simulator.learning.arrays import Floats, Integers
from simulator.training.plans.costs import Call, Group
from simulator.training.plans.exchange import Exchanges
from simulator.training.plans.patterns import Flows, GpuNetwork, Rings
from simulator.training.plans.plan import Algorithm, ParallelPlan

__all__ = ['Layout', 'distinct_flows', 'remaining_bandwidth']


class Layout:
    """The communication groups of a multi-GPU worker.

    *top_k* is the model's number of experts per token, or 0 for a dense model.

    Attributes
    ----------
    grid : int array, shape (replicas, pipeline, tensor)
        The GPU of each rank.
    tensor, data : list of Rings
        The groups of each stage; empty if that degree is 1.
    groups : dict of str to list
        Those two, and likewise the groups `context`, `expert` and `expert_data`.
    sends : dict of (int, int) to Flows
        The transfers from one stage to another.
    """

    def __init__(self, gpus: GpuNetwork, plan: ParallelPlan, first_gpu: int = 0, top_k: int = 0):
        self.gpus = gpus
        self.grid = grid = first_gpu + plan.ranks()
        stages = range(plan.pipeline)
        self.tensor = [Rings(gpus, grid[:, stage]) for stage in stages if plan.tensor > 1]
        self.data = [Rings(gpus, grid[:, stage].T) for stage in stages if plan.replicas > 1]
        self.groups: dict[Group, Sequence[Rings | Exchanges]] = {
            'tensor': self.tensor,
            'data': self.data,
            'context': [
                Rings(gpus, grid[:, stage].T.reshape(-1, plan.context))
                for stage in stages
                if plan.context > 1
            ],
        }
        sets = [grid[:, stage].reshape(-1, plan.expert_gpus) for stage in stages if top_k]
        self.groups['expert'] = [
            Exchanges(gpus, members, plan, top_k) for members in sets if plan.expert_gpus > 1
        ]
        self.groups['expert_data'] = [
            Rings(gpus, members.T) for members in sets if plan.expert_replicas > 1
        ]
        pairs = {
            ((chunk + back) % plan.pipeline, (chunk + 1 - back) % plan.pipeline)
            for chunk in range(plan.chunks - 1)
            for back in (0, 1)
        }
        self.sends = {
            (source, target): Flows.between(gpus, grid[:, source], grid[:, target])
            for source, target in sorted(pairs)
            if source != target
        }
        kinds = [np.zeros((plan.replicas, 1), np.bool_)]
        for flows in self._replica_flows():
            kinds.append(np.zeros((plan.replicas, flows.kind.max() + 1), np.bool_))
            kinds[-1][flows.group, flows.kind] = True
        self._replica_kind = np.unique(np.hstack(kinds), axis=0, return_inverse=True)[1].ravel()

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
            rings = self.groups[call.group][stage]
            seconds += rings.seconds(rings.volume([call], algorithm))
        return seconds

    def links(self) -> Integers:
        """Return the indices of all network links that a training step uses."""
        flows = [rings.flows for stages in self.groups.values() for rings in stages]
        flows += self.sends.values()
        links = np.unique(np.concatenate([[-1], *(flow_set.links.ravel() for flow_set in flows)]))
        return links[1:]

    def _replica_flows(self) -> Iterator[Flows]:
        yield from (rings.flows for rings in self.tensor)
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
