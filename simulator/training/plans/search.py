"""Search for the fastest parallel plans that fit in memory.

Every candidate gets a lower bound on its step time. Candidates are simulated in ascending order of
their bounds, until all remaining bounds exceed the step time of the last plan in the ranking. The
ranking is therefore exact.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from heapq import heapify, heappop, heappush
from itertools import product
from math import inf
from typing import Any, NamedTuple

from simulator.training.plans.costs import update_cost
from simulator.training.plans.deployment import Deployment
from simulator.training.plans.graph import stage_costs
from simulator.training.plans.layout import Layout
from simulator.training.plans.memory import peak_memory
from simulator.training.plans.patterns import GpuNetwork
from simulator.training.plans.plan import ParallelPlan
from simulator.training.plans.step import StepResult, simulate_layout
from simulator.training.plans.validity import divisors, plan_errors

__all__ = ['Ranked', 'SearchResult', 'candidates', 'lower_bound', 'search']

MAX_VIRTUAL_STAGES = 8
MAX_MICRO_BATCH = 64


class Ranked(NamedTuple):
    """A parallel plan and the result of simulating one step with it."""

    plan: ParallelPlan
    step: StepResult


@dataclass
class SearchResult:
    """The fastest plans found by a search, and statistics about the other candidates.

    Attributes
    ----------
    possible, fitting, simulated : int
        Numbers of plans that are valid, that also fit in memory, and that were simulated.
    smallest : (float, ParallelPlan), optional
        The valid plan with the lowest memory usage, as (bytes per GPU, plan).
    rejection : str
        The reason why the first invalid candidate was rejected.
    """

    ranking: list[Ranked] = field(default_factory=list)
    possible: int = 0
    fitting: int = 0
    simulated: int = 0
    smallest: tuple[float, ParallelPlan] | None = None
    rejection: str = ''


def candidates(num_layers: int, gpus: int, given: Mapping[str, Any]) -> Iterator[ParallelPlan]:
    """Yield candidate parallel plans for *gpus* GPUs, keeping user-specified settings fixed.

    Settings that never help are not tried: GPipe, unfused attention, and tensor parallelism without
    sequence parallelism. Some of the plans may be invalid for the model.
    """

    def values(key: str, *options: Any) -> tuple[Any, ...]:
        return (given[key],) if key in given else options

    batch = given['global_batch_size']
    for tensor, pipeline in product(divisors(gpus), repeat=2):
        data, rest = divmod(gpus, tensor * pipeline)
        degrees = {'tensor': tensor, 'pipeline': pipeline, 'data': data}
        if rest or any(given.get(key, degree) != degree for key, degree in degrees.items()):
            continue
        sizes = [size for size in divisors(max(batch // data, 1)) if size <= MAX_MICRO_BATCH]
        most = min(MAX_VIRTUAL_STAGES, num_layers // pipeline) if pipeline > 1 else 1
        orders = ['tp-dp-pp', 'tp-pp-dp'] if min(pipeline, data) > 1 else ['tp-dp-pp']
        options = {
            'order': values('order', *orders),
            'virtual_stages': values('virtual_stages', *range(1, max(most, 1) + 1)),
            'micro_batch_size': values('micro_batch_size', *sizes),
            'zero': values('zero', *range(4 if data > 1 else 1)),
            'recompute': values('recompute', 'none', 'selective', 'full'),
            'sequence_parallel': values('sequence_parallel', tensor > 1),
        }
        for chosen in product(*options.values()):
            yield ParallelPlan(**{**given, **degrees, **dict(zip(options, chosen, strict=True))})


def lower_bound(
    deployment: Deployment, plan: ParallelPlan, layout: Layout, stages: int | None = None
) -> float:
    """Return a lower bound on the simulated step time.

    A stage runs all its passes, and waits for one micro-batch to reach it and to return to the
    first stage. The bound ignores contention and treats sends as free. Considering only the first
    *stages* is faster but gives a weaker bound.
    """
    model, profile = deployment.model, deployment.profile
    slowdown = deployment.slowdown[layout.grid].max(axis=2).min(axis=0).tolist()
    bound = fill = 0.0
    for stage in range(stages or plan.pipeline):
        seconds = []
        for cost in stage_costs(model, plan, profile, layout, stage):
            busy = slowdown[stage] * cost.seconds
            if cost.tensor and layout.is_uniform:
                rings = layout.tensor[stage]
                busy += rings.seconds(rings.volume(cost.tensor, plan.algorithm))
            if cost.data:
                rings = layout.data[stage]
                traffic = rings.seconds(rings.volume(cost.data, plan.algorithm))
                busy = max(busy + profile.sharded_exposed * traffic, traffic)
            seconds.append(busy)
        if stage == 0:
            update = update_cost(model, plan, profile, stage)
            ending = slowdown[stage] * update.seconds
            if layout.data:
                rings = layout.data[stage]
                gradients = rings.seconds(rings.volume(update.gradients, plan.algorithm))
                ending += profile.gradient_exposed * gradients
                ending += rings.seconds(rings.volume(update.parameters, plan.algorithm))
        bound = max(bound, fill + plan.micro_batches * sum(seconds))
        fill += seconds[0] + seconds[1]
    return float(bound + ending)


def search(deployment: Deployment, gpus: int, given: Mapping[str, Any], top: int) -> SearchResult:
    """Find the fastest parallel plans that fit in memory.

    The search uses the first *gpus* GPUs of the deployment, and returns up to *top* plans. The
    settings in *given* are fixed. ``deployment.plan`` is ignored.
    """
    model, profile = deployment.model, deployment.profile
    capacity = float(deployment.devices.memory[:gpus].min())
    network = GpuNetwork(deployment.network, profile, deployment.settings, streams=gpus)
    layouts: dict[tuple[Any, ...], Layout] = {}
    result, bounded = SearchResult(), []
    for plan in candidates(model.num_layers, gpus, given):
        if error := next(plan_errors(model, plan), None):
            result.rejection = result.rejection or f'{error[0]}: {error[1]}'
            continue
        if _is_redundant(plan, given):
            continue
        result.possible += 1
        needed = peak_memory(model, plan, profile).total
        if result.smallest is None or needed < result.smallest[0]:
            result.smallest = needed, plan
        if needed <= capacity:
            key = plan.tensor, plan.pipeline, plan.order, plan.virtual_stages > 1
            if key not in layouts:
                layouts[key] = Layout(network, plan)
            bound = lower_bound(deployment, plan, layouts[key], stages=1)
            bounded.append((bound, result.possible, False, plan, layouts[key]))
    result.fitting = len(bounded)
    slowest = inf
    heapify(bounded)
    while bounded and bounded[0][0] <= slowest:
        _, number, is_refined, plan, layout = heappop(bounded)
        if not is_refined:
            heappush(bounded, (lower_bound(deployment, plan, layout), number, True, plan, layout))
            continue
        step = simulate_layout(model, plan, profile, layout, slowdown=deployment.slowdown)
        result.simulated += 1
        ranking = sorted([*result.ranking, Ranked(plan, step)], key=_rank)
        result.ranking = ranking[:top]
        if len(ranking) >= top:
            slowest = result.ranking[-1].step.seconds
    return result


def _is_redundant(plan: ParallelPlan, given: Mapping[str, Any]) -> bool:
    """Return whether a plan uses activation recomputation that has no benefit.

    Selective recomputation has no benefit with FlashAttention, so the search skips it unless the
    user has set `recompute`.
    """
    return 'recompute' not in given and plan.flash_attention and plan.recompute == 'selective'


def _rank(ranked: Ranked) -> tuple[float, float]:
    """Return the sort key: step time, with ties broken by memory."""
    return float(f'{ranked.step.seconds:.9g}'), ranked.step.memory.total
