"""Warn before a run that takes many minutes only because of its messages or rounds."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from math import ceil, inf
from numbers import Real

from bosphorus.simulator.assembly.predictions import closed_forms
from bosphorus.simulator.assembly.skipping import obstacle_to_skipping
from bosphorus.simulator.cluster.health.round_events import AfterRounds
from bosphorus.simulator.collectives.other_job import ring_flows
from bosphorus.simulator.diagnostics.errors import AlgorithmError, as_sentence
from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.keys.schema import Scenario
from bosphorus.simulator.recording.options import MAX_FULL_RUN
from bosphorus.simulator.registry.message_load import MessageLoad
from bosphorus.simulator.scenario.checks.errors.lower_bounds import least_seconds
from bosphorus.simulator.scenario.checks.warnings.traffic import compute_seconds, typical_traffic
from bosphorus.simulator.training import RunInfo

LONG_RUN = 300.0  # CPU seconds
MANY_FLOWS = 500_000  # of another job; they take about 10 CPU seconds
MANY_PER_WORKER = 16  # per round; with fewer, the run is long because of its rounds

# Rough CPU seconds per message, measured on timing-only runs of 128 to 1,024 GPUs.
COLLECTIVE_MESSAGE = 1e-6  # runs no Python
PROGRAM_MESSAGE = 50e-6
WORKER_ROUND = 3e-4  # of one worker's program, apart from its messages
CONCURRENT_FLOW = 15e-9  # in addition, for each flow that fair sharing revisits


def warn_of_many_messages(
    scenario: Scenario, info: RunInfo, predictions: Mapping[str, float]
) -> None:
    """Warn if simulating the messages takes longer than `LONG_RUN`, and name a faster setting."""
    _warn_of_busy_jobs(scenario, info, predictions)
    if rounds := _rounds_until_time_limit(scenario, info):
        info = replace(info, rounds=min(rounds, info.rounds or rounds))
        predictions = closed_forms(scenario, info)
    obstacle = obstacle_to_skipping(scenario, info)
    if not obstacle and (info.rounds or inf) <= MAX_FULL_RUN:
        obstacle = f'it has at most {MAX_FULL_RUN} rounds'
    if not obstacle:
        return
    load = _load(scenario, info, predictions)
    sharing = _sharing_seconds(scenario, load)
    seconds = load.point_to_point * (PROGRAM_MESSAGE + sharing)
    seconds += load.collective * COLLECTIVE_MESSAGE
    if seconds < LONG_RUN or load.messages < MANY_PER_WORKER * info.workers * (info.rounds or 1):
        if scenario.timing_only:
            _warn_of_many_rounds(scenario, info, obstacle)
        return
    remedy = as_sentence(load.remedy)
    if sharing > PROGRAM_MESSAGE:
        alternative = remedy[0].lower() + remedy[1:]
        remedy = f'Set `cluster.sharing_tolerance`, for example to 100 us, or {alternative}'
    reason = f' It cannot skip equal rounds, because {obstacle}.' * scenario.timing_only
    warn(
        f'The run sends up to {load.messages:,.0f} messages, which take roughly '
        f'{_format_duration(seconds)} to simulate. {remedy} That is faster, but changes the '
        f'result.{reason}',
        kind='many_messages',
    )


def _warn_of_many_rounds(scenario: Scenario, info: RunInfo, obstacle: str) -> None:
    """Warn if the rounds of a timing-only run take longer than `LONG_RUN`, and say why."""
    rounds, plan = info.rounds, info.deployment
    if plan and plan.workers == 1 and plan.steady and not plan.faulty:  # it needs no network
        return
    if scenario.stop.time is not None:
        one_round = replace(info, rounds=1)
        communication = _communication_seconds(
            scenario, one_round, closed_forms(scenario, one_round)
        )
        computing = compute_seconds(scenario, info)
        if plan is not None:
            steps = scenario.training.properties.steps_per_round(**scenario.training.options)
            computing = (steps or 1) * plan.nominal_step(0).seconds
        if round_seconds := computing + communication:
            rounds = int(min(rounds or inf, scenario.stop.time / round_seconds))
    if rounds and (seconds := rounds * info.workers * WORKER_ROUND) >= LONG_RUN:
        warn(
            f'The run simulates each of about {rounds:,} rounds, which takes at least '
            f'{_format_duration(seconds)}. It cannot skip equal rounds, because {obstacle}. Lower '
            '`stop`, and use several seeds if the run is random.',
            kind='many_messages',
        )


def _format_duration(seconds: float) -> str:
    return f'{seconds / 60:.0f} minutes' if seconds < 7200 else f'{seconds / 3600:,.0f} hours'


def _rounds_until_time_limit(scenario: Scenario, info: RunInfo) -> int | None:
    """Estimate the training rounds within `stop.time`, if each has many messages."""
    if scenario.stop.time is None or scenario.learning is None or info.workers <= MANY_PER_WORKER:
        return None
    one_round = replace(info, rounds=1)
    predictions = closed_forms(scenario, one_round)
    if _load(scenario, one_round, predictions).messages < MANY_PER_WORKER * info.workers:
        return None
    if not (communication := _communication_seconds(scenario, one_round, predictions)):
        return None
    return ceil(scenario.stop.time / max(communication, compute_seconds(scenario, info)))


def _communication_seconds(
    scenario: Scenario, info: RunInfo, predictions: Mapping[str, float]
) -> float:
    """Estimate the time of a round's transfers, or return 0 if their sizes are unknown."""
    communication = 0.0
    for step in typical_traffic(scenario, info, predictions):
        is_remote = step.source != step.target
        if is_remote.any():
            remote = step._replace(
                source=step.source[is_remote],
                target=step.target[is_remote],
                size=step.size[is_remote],
            )
            latency, sending = remote.travel(info)
            communication += step.repeats * float((latency + sending).max())
    return communication


def _warn_of_busy_jobs(scenario: Scenario, info: RunInfo, predictions: Mapping[str, float]) -> None:
    """Warn of each other job whose iterations are so short that it sends `MANY_FLOWS`."""
    jobs = [fault for fault in scenario.cluster.faults if fault.properties.sends_traffic]
    if not jobs or info.network is None:
        return
    round_seconds = _communication_seconds(scenario, info, predictions) + compute_seconds(
        scenario, info
    )
    end = max((info.rounds or 1) * round_seconds, least_seconds(scenario, info, predictions))
    if scenario.stop.time is not None:
        end = min(end, scenario.stop.time) if info.rounds else scenario.stop.time

    def to_seconds(time: float | AfterRounds) -> float:
        return min(end, time.count * round_seconds if isinstance(time, AfterRounds) else time)

    for job in jobs:
        options = job.options
        sources, targets, sizes = ring_flows(info.network, options['nodes'], options['bytes'])
        latency, sending = info.travel(sources, targets, sizes)
        period = float((latency + sending).max()) + options['pause']
        active = to_seconds(options.get('until') or end) - to_seconds(options.get('at') or 0.0)
        if (flows := len(sizes) * active / period) >= MANY_FLOWS:
            warn(
                f'`{job.name}` sends roughly {flows:,.0f} messages, which slows the simulation '
                'down. Multiply its `bytes` and `pause` by the same large factor.',
                kind='many_messages',
            )


def _load(scenario: Scenario, info: RunInfo, predictions: Mapping[str, float]) -> MessageLoad:
    """Return the algorithm's declared load, or else its predicted messages at the higher cost."""
    training = scenario.training
    predicted = predictions.get('messages', 0.0)
    if training.properties.message_load is None:
        return MessageLoad(point_to_point=predicted)
    load = training.properties.message_load(info, predicted, **training.options)
    if not _is_valid(load):
        raise AlgorithmError(
            '`message_load` must return a `MessageLoad` with non-negative numbers and a remedy, '
            f'found {load!r:.160}.'
        )
    return load


def _is_valid(load: object) -> bool:
    if not (isinstance(load, MessageLoad) and isinstance(load.remedy, str) and load.remedy):
        return False
    counts: list[object] = [load.point_to_point, load.collective, load.concurrent_flows]
    return all(isinstance(count, Real) and float(count) >= 0 for count in counts)


def _sharing_seconds(scenario: Scenario, load: MessageLoad) -> float:
    """Return the CPU seconds that exact fair sharing adds to each point-to-point message."""
    is_exact = scenario.cluster.sharing == 'fair' and not scenario.cluster.sharing_tolerance
    return CONCURRENT_FLOW * load.concurrent_flows if is_exact else 0.0
