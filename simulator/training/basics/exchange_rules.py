"""Resolve and validate the `exchange` option, which selects the compressed all-reduce method."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import Any

import numpy as np

from bosphorus.simulator.collectives import Ranks, Schedule
from bosphorus.simulator.collectives.scattered import all_gather
from bosphorus.simulator.compression import (
    Factors,
    Floats,
    Sparse,
    all_send_their_own,
    compose_stages,
    default_exchange,
)
from bosphorus.simulator.compression.coded import Code
from bosphorus.simulator.compression.masks import SharedMask
from bosphorus.simulator.compression.shaped import ShapedCode
from bosphorus.simulator.robust.aggregation.application import is_mean
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training.basics.gpus.grouping import gpus_by_node
from bosphorus.simulator.training.basics.options import Settings
from bosphorus.simulator.training.basics.run_info import RunInfo


def resolve_exchange(
    *,
    exchange: str,
    compression: Sequence[Choice] = (),
    aggregation: Choice | None = None,
    **_: Any,
) -> dict[str, str]:
    """Resolve ``exchange: auto`` to a method that suits the compressor and aggregation rule.

    Returns the options to override, which is an empty dictionary if `exchange` is not `auto`.
    """
    if exchange != 'auto':
        return {}
    needs_whole_vectors = aggregation is not None and not is_mean(aggregation)
    return {'exchange': 'gather' if needs_whole_vectors else default_exchange(compression)}


def fits_exchange(
    *, exchange: str, compression: Sequence[Choice], aggregation: Choice, **_: Any
) -> None:
    """Raise ValueError if `exchange` is incompatible with the compression or aggregation rule."""
    if exchange in ('auto', 'gather'):
        return
    compressor = compose_stages(compression, shapes=[(1, 1)])
    names = ', '.join(stage.name for stage in compression)
    form = compressor.form
    numbers = form.numbers if isinstance(form, Sparse | Factors) else form
    if not compression:
        problem = 'applies only to compressed vectors. Set `compression`, or remove `exchange`.'
    elif not is_mean(aggregation):
        problem = (
            f'sums vectors in transit, but {aggregation.name} requires the individual '
            'vectors. Set `exchange: gather`.'
        )
    elif compressor.promises.incremental:
        problem = (
            f'sums packets in transit, but with {names} a receiver keeps one estimate per sender. '
            'Set `exchange: gather`.'
        )
    elif exchange == 'merge' and not isinstance(numbers, Floats):
        problem = (
            f'sums floating-point values in transit, but {names} sends quantized codes. Set '
            '`exchange: gather`.'
        )
    elif exchange == 'scatter' and isinstance(form, Factors):
        problem = (
            f'sends slices of the vector, but {names} requires whole layers. Set `exchange: merge`.'
        )
    elif exchange == 'scatter' and isinstance(form, SharedMask):
        problem = (
            'compresses each sum again with another mask, which would drop most of the shared '
            'entries. Set `exchange: auto`.'
        )
    elif exchange == 'scatter' and compressor.size(4096) is None:
        problem = (
            f'requires a fixed packet size, but the packet size of {names} varies. Set '
            '`exchange: gather`.'
        )
        if isinstance(numbers, Code | ShapedCode) and numbers.size(4096, 4096) is None:
            problem += ' If it is fixed, declare it with `coded(..., size=lambda d: ...)`.'
    else:
        return
    raise ValueError(f'`exchange: {exchange}` {problem}')


def gathering(schedule: Schedule, ranks: Ranks, algorithm: Choice) -> tuple[Schedule, bool]:
    """Return the all-gather that runs in place of an all-reduce *algorithm* with *schedule*.

    If every rank sends its vector directly to all other ranks, *schedule* is reused. Otherwise it
    is the all-gather that the algorithm declares, or a ring. The second return value is True in the
    first case.
    """
    if all_send_their_own(schedule):
        return replace(schedule, reduce=np.zeros(len(schedule), np.bool_)), True
    if declared := algorithm.properties.all_gather:
        return all_gather(ranks, algorithm=declared, **algorithm.options), False
    return all_gather(ranks), False


def compresses_between_groups(info: RunInfo, settings: Settings) -> bool:
    """Return whether an all-reduce sums raw vectors within groups, and compresses only the sums.

    Without GPU nodes, packets that can be merged stay compressed on every link.
    """
    is_summed = bool(settings.compression) and is_mean(settings.aggregation)
    if not is_summed or settings.algorithm.properties.levels is None:
        return False
    return settings.exchange != 'merge' or bool(info.graph and gpus_by_node(info.graph))


def substitute_algorithm(algorithm: Choice, settings: Settings, ranks: Ranks) -> str:
    """Return the all-reduce whose pattern runs if the exchange cannot follow *algorithm*, or ''."""
    properties = algorithm.properties
    if is_mean(settings.aggregation):
        if not settings.compression or settings.exchange == 'merge' or properties.levels:
            return ''
        if settings.exchange == 'scatter':
            return '' if properties.sums_slices else 'direct'
    return '' if properties.all_gather or all_send_their_own(algorithm(ranks)) else 'ring'
