"""Estimate the transfers of one round before a run, for the warnings that need their time."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from typing import Any

import numpy as np

from bosphorus.simulator.diagnostics.errors import AlgorithmError
from bosphorus.simulator.keys.schema import Scenario
from bosphorus.simulator.learning.arrays import Integers
from bosphorus.simulator.learning.torch_backend.detection import is_torch_model
from bosphorus.simulator.registry import CollectiveProperties
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training import RunInfo
from bosphorus.simulator.training.basics.footprint.scale import ELEMENT
from bosphorus.simulator.training.basics.gpus.grouping import gpus_by_node
from bosphorus.simulator.training.basics.prediction.collective_plan import Collective
from bosphorus.simulator.training.basics.prediction.exchange_load import (
    scatter_traffic,
    scatters_packets,
)
from bosphorus.simulator.training.basics.prediction.sizes import sizes_of
from bosphorus.simulator.training.basics.prediction.tcp_time import Traffic
from bosphorus.simulator.training.basics.run_info import nodes_with

MAX_SAMPLED_PAIRS = 256  # of neighboring workers
LATE_STEP = 10**6  # after the warmup of any compressor


def typical_traffic(
    scenario: Scenario, info: RunInfo, figures: Mapping[str, float]
) -> list[Traffic]:
    """Return the transfers of one round, or an empty list if their sizes are unknown.

    *figures* are the run's closed-form predictions.
    """
    training = scenario.training
    if training.properties.traffic is not None:
        steps = training.properties.traffic(info, **training.options)
        return [_checked_step(step, info) for step in steps]
    options = {} if training.is_custom else training.options
    sizes = sizes_of(training)
    size = sizes.vector_bytes or _vector_bytes(info, options, 'compression', sizes.pieces)
    algorithm: Any = options.get('algorithm')
    is_collective = isinstance(algorithm, Choice) and isinstance(
        algorithm.properties, CollectiveProperties
    )
    if isinstance(size, float) and is_collective and info.workers > 1:
        if scatters_packets(options):  # the slices, and then their sums
            return [scatter_traffic(info, size / info.workers)] * 2
        if options.get('compression') and options.get('exchange') == 'gather':
            size *= info.workers  # every chunk is one worker's whole packet
        return Collective.of(info, algorithm, size).traffic(size, sizes.calls or 1)
    download = _vector_bytes(info, options, 'compression_down', sizes.pieces)
    if figures.get('messages') and figures.get('bytes'):
        size = download = figures['bytes'] / figures['messages']
    if not isinstance(size, float) or info.graph is None:
        return []
    workers = np.array(info.hosts)
    if servers := nodes_with(info.graph, 'server'):
        cohort = min(training.properties.aggregated(info, **training.options), len(workers))
        workers = workers[np.linspace(0, len(workers) - 1, cohort).astype(int)]
        partners = np.resize(servers, cohort)
        directions = [(partners, workers, download), (workers, partners, size)]
    elif len(workers) > 1:
        fan_out = round(figures.get('messages', 0) / (info.rounds or np.inf) / len(workers))
        directions = [(*_neighbors(info, workers, fan_out), size)]
    else:
        return []
    return [
        Traffic(1, source, target, np.full(len(source), bytes_))
        for source, target, bytes_ in directions
        if bytes_ is not None
    ]


def _checked_step(step: Any, info: RunInfo) -> Traffic:
    """Convert a step that an algorithm's `traffic` property has yielded."""
    if isinstance(step, Traffic):  # from a built-in algorithm
        return step
    hosts = info.routes.network.hosts
    with suppress(TypeError, ValueError):
        repeats, *columns = step
        source, target, size = np.broadcast_arrays(*map(np.atleast_1d, columns))
        are_devices = np.isin([source, target], np.arange(hosts)).all() and (source != target).all()
        are_amounts = 0 < repeats < np.inf and (np.isfinite(size) & (size >= 0)).all()
        if source.ndim == 1 and source.size and are_devices and are_amounts:
            return Traffic(repeats, source.astype(np.int64), target.astype(np.int64), 1.0 * size)
    raise AlgorithmError(
        '`traffic` must yield (repeats, sources, targets, bytes) for transfers between different '
        f'devices from 0 to {hosts - 1}, found {step!r:.80}.'
    )


def compute_seconds(scenario: Scenario, info: RunInfo) -> float:
    """Estimate how long a typical worker computes between two rounds, with idle connections."""
    training = scenario.training
    if info.model is None or info.devices is None:
        return 0.0
    steps = training.properties.steps_per_round(**training.options) or 1
    samples = (info.batch or 1) * info.passes_per_step * steps
    flops = 3 * info.model.forward_flops * info.scale.flops * samples
    if is_torch_model(info.model) and info.scale.large is None:
        flops += info.model.fixed_flops.gradient * info.passes_per_step * steps
    if training.properties.splits_model:
        flops *= training.properties.shards(info.workers, **training.options) / info.workers
    if scenario.cluster.worker_per_node and info.graph is not None:  # it has the pooled speed
        flops *= len(gpus_by_node(info.graph)[0])
    return float(flops / np.median(info.devices.speed[info.hosts]))


def _neighbors(info: RunInfo, workers: Integers, fan_out: int) -> tuple[Integers, Integers]:
    """Return some pairs of workers that share a link.

    If none do, each worker is paired with the next *fan_out* workers, and with at least one.
    """
    network = info.routes.network
    is_direct = np.isin(network.source, workers) & np.isin(network.target, workers)
    if is_direct.any():
        source, target = network.source[is_direct], network.target[is_direct]
        stride = -(-len(source) // MAX_SAMPLED_PAIRS)
        return source[::stride], target[::stride]
    distances = np.arange(1, np.clip(fan_out, 1, len(workers) - 1) + 1)
    stride = -(-len(workers) * len(distances) // MAX_SAMPLED_PAIRS)
    senders = np.arange(0, len(workers), stride)
    receivers = (senders[:, None] + distances).ravel() % len(workers)
    return workers[senders.repeat(len(distances))], workers[receivers]


def _vector_bytes(info: RunInfo, options: Mapping[str, Any], key: str, pieces: int) -> float | None:
    """Return the size of one of a vector's *pieces* after the compression in the option *key*.

    The result is None if the size is unknown, as it is for a compressor with a threshold.
    """
    if info.parameters is None or 'compression' not in options:
        return None
    if not options.get(key):
        return float(info.parameters * ELEMENT * info.scale.bytes / pieces)
    if info.model is None:
        return None
    compressor = info.scale.compressor(options[key], info.model, info.workers)
    if (size := compressor.size(info.parameters, LATE_STEP)) is None:
        return None
    kept = compressor.kept(info.parameters, LATE_STEP)
    return float(info.scale.packet(compressor, info.parameters, size, kept, LATE_STEP) / pieces)
