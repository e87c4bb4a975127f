"""Search for the fastest parallel plans that fit in memory.

Every candidate gets a lower bound on its step time. Candidates are simulated in ascending order of
their bounds, until all remaining bounds exceed the step time of the last plan in the ranking. The
ranking is therefore exact.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from functools import partial
from heapq import heapify, heappop, heappush
from itertools import chain, product
from math import gcd, inf
from typing import Any, NamedTuple, get_args

import numpy as np

from bosphorus.simulator.learning.profiles.architecture import Architecture
from bosphorus.simulator.training.basics.gpus.chunks import model_chunks
from bosphorus.simulator.training.basics.gpus.costs import Call, PassCost, update_cost
from bosphorus.simulator.training.basics.gpus.data_overlap import (
    busy_seconds,
    gradient_exposed,
    sharded_exposed,
)
from bosphorus.simulator.training.basics.gpus.deployment import Deployment
from bosphorus.simulator.training.basics.gpus.gpu_memory import peak_memory
from bosphorus.simulator.training.basics.gpus.graph import stage_costs
from bosphorus.simulator.training.basics.gpus.kernels import Kernels
from bosphorus.simulator.training.basics.gpus.layout import Layout
from bosphorus.simulator.training.basics.gpus.passes import schedule_of
from bosphorus.simulator.training.basics.gpus.patterns import GpuNetwork
from bosphorus.simulator.training.basics.gpus.plan import ParallelPlan, RankOrder, Recompute
from bosphorus.simulator.training.basics.gpus.step import StepResult, simulate_layout
from bosphorus.simulator.training.plans.margins import (
    MemoryVerdict,
    margin_notes,
    outside_fit,
    plan_verdict,
)
from bosphorus.simulator.training.plans.validity import divisors, plan_errors, precision_errors

MAX_VIRTUAL_STAGES = 8
MAX_MICRO_BATCH = 64
MIN_CONTEXT_TOKENS = 4096  # per sequence and GPU


class Ranked(NamedTuple):
    """A parallel plan and the result of simulating one step with it."""

    plan: ParallelPlan
    step: StepResult


@dataclass
class SearchResult:
    """The fastest plans found by a search, and statistics about the other candidates.

    Attributes
    ----------
    safe : Ranked, optional
        The fastest plan whose memory is not marginal.
    outside_fit, margins : list of str
        The unfitted settings and the expected error of the fastest plan.
    capacity : float
        The memory of the smallest GPU in bytes.
    algorithm_state : float
        The bytes per GPU that the training algorithm adds to any plan, such as an outer optimizer.
    verdicts : dict
        The memory verdict of each simulated plan.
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
    safe: Ranked | None = None
    outside_fit: list[str] = field(default_factory=list)
    margins: list[str] = field(default_factory=list)
    capacity: float = inf
    algorithm_state: float = 0.0
    verdicts: dict[ParallelPlan, MemoryVerdict] = field(default_factory=dict)


def candidates(
    num_layers: int, gpus: int, given: Mapping[str, Any], model: Architecture | None = None
) -> Iterator[ParallelPlan]:
    """Yield candidate parallel plans for *gpus* GPUs, keeping user-specified settings fixed.

    Settings that never help are not tried: GPipe, unfused attention, tensor parallelism without
    sequence parallelism, and selective recomputation with FlashAttention. Context and expert
    parallelism are tried only if *model* is given. Some of the plans may be invalid for the model.
    """

    def values(key: str, *options: Any) -> tuple[Any, ...]:
        return (given[key],) if key in given else options

    batch, experts = given['global_batch_size'], model.experts if model else 0
    longest = max(model.seq_length // MIN_CONTEXT_TOKENS, 1) if model else 1
    contexts = values('context', *(degree for degree in divisors(gpus) if degree <= longest))
    recomputes = ['none', 'full'] if given.get('flash_attention', True) else get_args(Recompute)
    for tensor, pipeline, context in product(divisors(gpus), divisors(gpus), contexts):
        data, rest = divmod(gpus, tensor * pipeline * context)
        degrees = {'tensor': tensor, 'pipeline': pipeline, 'data': data, 'context': context}
        if rest or any(given.get(key, degree) != degree for key, degree in degrees.items()):
            continue
        sizes = [size for size in divisors(max(batch // data, 1)) if size <= MAX_MICRO_BATCH]
        most = min(MAX_VIRTUAL_STAGES, num_layers // pipeline) if pipeline > 1 else 1
        zeros = (1, 3) if experts else range(4)
        options = {
            'order': _orders(pipeline, data, given),
            'virtual_stages': values('virtual_stages', *range(1, max(most, 1) + 1)),
            'micro_batch_size': values('micro_batch_size', *sizes),
            'zero': values('zero', *(zeros if data * context > 1 else [0])),
            'recompute': values('recompute', *recomputes),
            'sequence_parallel': values('sequence_parallel', tensor > 1),
            'expert': values('expert', *divisors(gcd(experts or 1, gpus // pipeline))),
        }
        for chosen in product(*options.values()):
            yield ParallelPlan(**{**given, **degrees, **dict(zip(options, chosen, strict=True))})


def _orders(pipeline: int, data: int, given: Mapping[str, Any]) -> tuple[RankOrder, ...]:
    """Return the rank orders to try."""
    if 'order' in given:
        return (given['order'],)
    return ('tp-dp-pp', 'tp-pp-dp') if min(pipeline, data) > 1 else ('tp-dp-pp',)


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
    contents = model_chunks(model, plan)
    bound = fill = 0.0
    for stage in range(stages or plan.pipeline):
        traffic = partial(layout.idle_seconds, stage, algorithm=plan.algorithm)
        costs = stage_costs(model, plan, profile, layout, stage)
        chunks = [chunk for chunk in range(stage, plan.chunks, plan.pipeline) for _ in 'FB']
        keys = [(contents[chunk], cost) for chunk, cost in zip(chunks, costs, strict=True)]
        distinct = {
            key: _pass_bound(deployment, plan, layout, chunk, key[1], slowdown[stage], traffic)
            for key, chunk in dict(zip(keys, chunks, strict=True)).items()
        }
        seconds = [distinct[key] for key in keys]
        if stage == 0:
            update = update_cost(model, plan, profile, stage)
            ending = slowdown[stage] * update.seconds + traffic(update.parameters)
            backward = busy_seconds(costs[1], plan, profile, deployment.slowdown.max(), traffic)
            gradients = traffic(update.gradients)
            ending += gradients * gradient_exposed(model, plan, profile, 0, backward, gradients)
        bound = max(bound, fill + plan.micro_batches * sum(seconds))
        fill += _fills(plan) * (seconds[0] + seconds[1])
    return float(bound + _fills(plan) * ending)


def _fills(plan: ParallelPlan) -> bool:
    """Return whether the stages are known to idle while the pipeline fills and drains."""
    return not schedule_of(plan).is_custom


def _pass_bound(
    deployment: Deployment,
    plan: ParallelPlan,
    layout: Layout,
    chunk: int,
    cost: PassCost,
    slowdown: float,
    traffic: Callable[[Iterable[Call]], float],
) -> float:
    """Return a lower bound on the time of one pass, given the idle-network time of collectives."""
    model, profile = deployment.model, deployment.profile
    certain = cost._replace(tensor=()) if cost.tensor and not layout.is_uniform else cost
    busy = busy_seconds(certain, plan, profile, slowdown, traffic)
    if not cost.data:
        return busy
    longest = busy_seconds(cost, plan, profile, deployment.slowdown.max(), traffic)
    sharded = traffic(cost.data)
    exposed: float = sharded_exposed(model, plan, profile, chunk, longest, sharded)
    return max(busy + exposed * sharded, sharded)


def _compute_bound(deployment: Deployment, plan: ParallelPlan) -> float:
    """Return a weaker bound that needs no layout, because it ignores all communication."""
    model, profile = deployment.model, deployment.profile
    kernels, chunks = Kernels(model, plan, profile), model_chunks(model, plan)
    passes = 3 + (plan.recompute == 'full') - plan.lora
    common = kernels.projections() + kernels.attention() + kernels.elementwise()
    dense, sparse = passes * (common + kernels.feed_forward()), 0.0
    if model.experts:
        routing = kernels.permutation() + profile.routing_seconds
        sparse = passes * (common + kernels.experts() + routing)
    seconds = [chunk.dense_layers * dense + chunk.expert_layers * sparse for chunk in chunks]
    seconds[-1] += (3 - plan.lora) * kernels.logits()
    busiest = max(
        _fills(plan) * sum(seconds[:stage])
        + plan.micro_batches * sum(seconds[stage :: plan.pipeline])
        for stage in {0, max(plan.pipeline - 2, 0), plan.pipeline - 1}
    )
    return float(busiest * deployment.slowdown.min())


def search(
    deployment: Deployment,
    gpus: int,
    given: Mapping[str, Any],
    top: int,
    algorithm_state: float = 0.0,
) -> SearchResult:
    """Find the fastest parallel plans that fit in memory.

    The search uses the first *gpus* GPUs of the deployment, and returns up to *top* plans. The
    settings in *given* are fixed. ``deployment.plan`` is ignored. Each GPU also holds the bytes
    of *algorithm_state*.
    """
    model, profile = deployment.model, deployment.profile
    network = GpuNetwork(deployment.network, profile, deployment.settings, streams=gpus)
    layouts: dict[tuple[Any, ...], Layout] = {}
    memory = np.delete(deployment.devices.memory, deployment.servers)
    result = SearchResult(capacity=float(memory.min()), algorithm_state=algorithm_state)
    bounded, verdicts = [], []
    for number, (plan, verdict) in enumerate(_fitting_plans(deployment, gpus, given, result)):
        verdicts.append(verdict)
        bound = _compute_bound(deployment, plan)
        orders = _orders(plan.pipeline, plan.data, given)
        bounded += [(bound, number, order, 0, plan) for order in orders]
    result.fitting = len(bounded)
    slowest = fastest_safe = inf
    heapify(bounded)
    while bounded and bounded[0][0] <= max(slowest, fastest_safe):
        bound, number, order, refinements, plan = heappop(bounded)
        if bound > slowest and verdicts[number] != 'fits':
            continue
        plan = replace(plan, order=order)
        degrees = plan.tensor, plan.pipeline, plan.context, plan.expert
        key = *degrees, order, plan.virtual_stages > 1
        if key not in layouts:
            layouts[key] = Layout(network, plan, top_k=model.top_k)
        layout = layouts[key]
        if refinements < 2:  # with the first stage, then with all stages
            refined = lower_bound(deployment, plan, layout, None if refinements else 1)
            heappush(bounded, (max(bound, refined), number, order, refinements + 1, plan))
            continue
        step = simulate_layout(model, plan, profile, layout, slowdown=deployment.slowdown)
        result.simulated += 1
        ranked = Ranked(plan, step)
        result.verdicts[plan] = verdicts[number]
        if verdicts[number] == 'fits':
            result.safe = min(result.safe or ranked, ranked, key=_rank)
            fastest_safe = result.safe.step.seconds
        ranking = sorted([*result.ranking, ranked], key=_rank)
        result.ranking = ranking[:top]
        if len(ranking) >= top:
            slowest = result.ranking[-1].step.seconds
    for best, step in result.ranking[:1]:
        result.outside_fit = outside_fit(deployment, best)
        needed = step.memory.total + algorithm_state
        result.margins = margin_notes(deployment, best, needed, result.capacity)
    return result


def _fitting_plans(
    deployment: Deployment, gpus: int, given: Mapping[str, Any], result: SearchResult
) -> Iterator[tuple[ParallelPlan, MemoryVerdict]]:
    """Yield each valid plan that fits with its verdict, and record the others in *result*.

    The rank order affects neither, so each plan stands for all its orders. Plans that fit only
    with the savings of an FP8 or FP4 recipe are yielded only if no other plan fits.
    """
    model, profile = deployment.model, deployment.profile
    too_large, any_fits = [], False
    for plan in candidates(model.num_layers, gpus, {'order': 'tp-dp-pp', **given}, model):
        if error := next(
            chain(plan_errors(model, plan), precision_errors(model, plan, profile)), None
        ):
            result.rejection = result.rejection or f'{error[0]}: {error[1]}'
            continue
        result.possible += len(_orders(plan.pipeline, plan.data, given))
        needed = peak_memory(model, plan, profile).total + result.algorithm_state
        if result.smallest is None or needed < result.smallest[0]:
            result.smallest = needed, plan
        if needed <= result.capacity or not deployment.checks_memory:
            any_fits = True
            yield plan, plan_verdict(model, plan, profile, needed, result.capacity)
        else:
            too_large.append((plan, needed))
    if not any_fits:
        for plan, needed in too_large:
            if plan_verdict(model, plan, profile, needed, result.capacity) == 'marginal':
                yield plan, 'marginal'


def _rank(ranked: Ranked) -> tuple[float, float]:
    """Return the sort key: step time, with ties broken by memory."""
    return float(f'{ranked.step.seconds:.9g}'), ranked.step.memory.total
