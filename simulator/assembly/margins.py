"""How far the step time and the memory of a run without `parallelism` can be trusted."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from math import isfinite
from typing import Any

from bosphorus.simulator.assembly.predictions import memory_requirements
from bosphorus.simulator.assembly.speeds import (
    predicted_presets,
    presets_of_decoder,
    simulates_decoder,
)
from bosphorus.simulator.assembly.step_range import (
    MEASURED_STEP,
    PRESET_STEP,
    ROUGH_ESTIMATE,
    Factors,
    range_notes,
    split_step,
    step_range,
)
from bosphorus.simulator.cluster.devices.presets import DEFAULT_STACK, stack_profile
from bosphorus.simulator.keys.schema import Scenario
from bosphorus.simulator.results.expected_errors import PRESET_ERROR
from bosphorus.simulator.training import Experiment, RunInfo
from bosphorus.simulator.training.basics.options import shared_option
from bosphorus.simulator.training.plans.margins import (
    calibration_notes,
    memory_notes,
    memory_verdict,
)

FORMULA_ERROR = (
    f"Expected error of the GPU preset's step time: {PRESET_ERROR} of the runs that it was fitted "
    'on; expect more on other software.'
)
FLAT_RATE_ERROR = (
    "The GPU preset's speed is not specific to this model, so step times can be wrong by a factor "
    f'of {ROUGH_ESTIMATE.slow:g} or more.'
)
PROFILE_RATE_ERROR = (
    'Without `parallelism`, the profile has one speed for all models and batch sizes. For others '
    f'than those measured, step times can be wrong by a factor of {ROUGH_ESTIMATE.slow:g} or more.'
)
MEASURE_STEP = 'A measured step is better: set `cluster.device.samples_per_second`.'
COMPRESSION_ERROR = (
    f'The time of compression can be wrong by a factor of {ROUGH_ESTIMATE.slow:g}; `encode_time` '
    'and `decode_time` state measured times.'
)
COMPRESSION_WITHOUT_PRESET = (
    'Without a GPU preset, the time of compression can be far too short; `encode_time` and '
    '`decode_time` state measured times.'
)


def margin_summary(
    scenario: Scenario, experiment: Experiment, results: Mapping[str, Any]
) -> dict[str, Any]:
    """Return the `margins`, `step_range` and memory verdict that apply to a run's *results*."""
    summary: dict[str, Any] = {}
    factors, margins = _step_error(scenario)
    compression = [*_compression_notes(scenario)]
    margins += compression
    is_known = len(experiment.workers) == 1 and not experiment.machines and not margins
    seconds = _round_seconds(experiment, results)
    if seconds and not is_known and _is_data_parallel_on_gpus(scenario):
        step = split_step(scenario, experiment, seconds, estimates_compression=bool(compression))
        summary['step_range'] = step_range(step, factors)
        margins += range_notes(scenario, step)
    if fullest := _fullest_device(scenario, experiment.info):
        needed, capacity = fullest
        verdict = memory_verdict(needed, capacity)
        summary |= {'peak_memory_bytes': needed, 'memory_verdict': verdict}
        margins += memory_notes(verdict, needed, capacity, 'job')
    return summary | {'margins': margins} if margins else summary


def _is_data_parallel_on_gpus(scenario: Scenario) -> bool:
    """Return whether every round is a step of all GPUs, as in the runs behind the range."""
    cluster, training = scenario.cluster, scenario.training.properties
    has_gpus = bool(cluster.topology.properties.has_nvlink or cluster.device.preset)
    return has_gpus and not (training.federated or training.splits_model or training.timeless)


def _round_seconds(experiment: Experiment, results: Mapping[str, Any]) -> float:
    """Return the mean time of a round, in the steady state if there is one; 0 without rounds."""
    if isinstance(span := results.get('steady_state'), dict):
        return float(span['seconds'] / span['rounds'])
    board = experiment.scoreboard
    return board.last_round_at / board.rounds if board.rounds else 0.0


def _step_error(scenario: Scenario) -> tuple[Factors, list[str]]:
    """Return how far the step of one GPU can be off, as factors and as sentences."""
    device = scenario.cluster.device
    if presets := presets_of_decoder(scenario):
        profiles = [stack_profile(preset, device.stack or DEFAULT_STACK) for preset in presets]
        notes = [note for profile in profiles for note in calibration_notes(profile)]
        return PRESET_STEP, [*dict.fromkeys(notes), MEASURE_STEP]
    if predicted_presets(scenario):
        return PRESET_STEP, [FORMULA_ERROR, MEASURE_STEP]
    if (
        device.is_measured
        or not (device.preset or device.profile)
        or not device.is_supplied('speed')
    ):
        return MEASURED_STEP, []
    if device.preset:
        return ROUGH_ESTIMATE, [FLAT_RATE_ERROR, MEASURE_STEP]
    # `calibrate` fits the speed to decoders only.
    factors = PRESET_STEP if simulates_decoder(scenario) else ROUGH_ESTIMATE
    return factors, [PROFILE_RATE_ERROR, MEASURE_STEP]


def _compression_notes(scenario: Scenario) -> Iterator[str]:
    options = scenario.training.options
    compresses = options.get('compression') or options.get('compression_down')
    if not compresses or shared_option(scenario.training, 'encode_time') is not None:
        return
    device = scenario.cluster.device
    if device.preset or device.profile:
        yield COMPRESSION_ERROR
    elif device.is_measured:
        yield COMPRESSION_WITHOUT_PRESET


def _fullest_device(scenario: Scenario, info: RunInfo) -> tuple[float, float] | None:
    """Return the needed and the available bytes of the device that uses most of its capacity."""
    if info.devices is None or not isfinite(info.devices.memory.min()):
        return None
    uses = [
        (holding.total, float(info.devices.memory[list(holding.devices)].min()))
        for holding in memory_requirements(scenario, info)
        if len(holding.devices) and not holding.least
    ]
    return max(uses, key=lambda use: use[0] / use[1], default=None)
