"""The registry of pipeline schedules."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from bosphorus.simulator.aliases import Alias
from bosphorus.simulator.signatures import Catalogue, Properties


@dataclass(frozen=True, kw_only=True)
class PipelineScheduleProperties(Properties):
    """Properties that a pipeline schedule can declare.

    Attributes
    ----------
    interleaves : bool
        Whether it supports several stages per device.
    is_periodic : bool
        Whether it moves micro-batches in groups of about one per device, and reaches its peak
        memory within four groups. Interleaving then requires equal groups.
    bubble : callable, optional
        ``devices -> int``: a device's idle time per step with equal stages on free links, in
        forward passes of one stage. By default, it is computed from the passes.
    """

    interleaves: bool = True
    is_periodic: bool = False
    bubble: Callable[[int], int] | None = None


PIPELINE_SCHEDULES = Catalogue(
    'pipeline schedule',
    {
        'gpipe': ('bosphorus.simulator.training.basics.gpus.schedules:gpipe', Alias('fill_drain')),
        '1f1b': (
            'bosphorus.simulator.training.basics.gpus.schedules:one_f_one_b',
            Alias('one_forward_one_backward'),
        ),
    },
    PipelineScheduleProperties,
)
"""``(stages, micro_batches, devices, **options) -> the passes of each device, in order``."""
