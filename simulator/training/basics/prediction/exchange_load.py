"""Estimate the messages and transfers of collectives and of exchanged slices, before a run."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import numpy as np

from bosphorus.simulator.registry import ALL_REDUCES
from bosphorus.simulator.registry.message_load import MessageLoad
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training.basics.options import rule_of
from bosphorus.simulator.training.basics.prediction.collective_plan import Collective
from bosphorus.simulator.training.basics.prediction.tcp_time import Traffic
from bosphorus.simulator.training.basics.run_info import RunInfo

MAX_SAMPLED_PARTNERS = 32  # of a worker that sends to all others


def all_reduce_load(info: RunInfo, predicted: float, **options: Any) -> MessageLoad:
    """Return the load of one all-reduce per round over all workers."""
    messages = predicted or (info.rounds or 0) * messages_per_call(info, info.workers, options)
    return collective_load(messages, options)


def collective_load(messages: float, options: Mapping[str, Any]) -> MessageLoad:
    """Return the load of *messages*, and suggest `auto` if it would replace them by few flows."""
    algorithm = options['algorithm']
    if (
        algorithm.name in ALL_REDUCES
        and not algorithm.properties.simulated_as_flows
        and not options.get('compression')
        and rule_of(options.get('aggregation')).properties.is_mean
    ):
        return MessageLoad(collective=messages, remedy='Set `algorithm: auto`')
    return MessageLoad(collective=messages)


def messages_per_call(
    info: RunInfo, ranks: int, options: Mapping[str, Any], size: float = 0.0
) -> int:
    """Return the messages of one collective of the first *ranks* workers, or 0 for few flows."""
    algorithm = options['algorithm']
    if scatters_packets(options):
        return 2 * ranks * (ranks - 1)
    if ranks < 2 or algorithm.properties.simulated_as_flows:
        return 0
    if ranks == info.workers:
        return Collective.of(info, algorithm, size).streamed.rows
    return Collective(info, algorithm, info.hosts[:ranks], size).streamed.rows


def scatters_packets(options: Mapping[str, Any]) -> bool:
    """Return whether all workers exchange compressed slices directly, whatever the `algorithm`."""
    algorithm = options.get('algorithm')
    has_levels = isinstance(algorithm, Choice) and algorithm.properties.levels
    return options.get('exchange') == 'scatter' and not has_levels


def scatter_traffic(info: RunInfo, size: float) -> Traffic:
    """Return the step in which each worker sends a slice of *size* bytes to every other worker."""
    workers = np.array(info.hosts)
    others = len(workers) - 1
    distances = np.linspace(1, others, min(others, MAX_SAMPLED_PARTNERS)).round().astype(int)
    source = np.tile(workers, len(distances))
    target = np.concatenate([np.roll(workers, -distance) for distance in distances])
    return Traffic(1, source, target, np.full(len(source), size), others / len(distances))
