"""The `checkpoint` section of a scenario."""

from __future__ import annotations

from typing import Annotated, Literal

from annotated_types import Ge, Gt, Le

from bosphorus.simulator.cluster.health.checkpointing import Checkpointing
from bosphorus.simulator.diagnostics.errors import QuantityError
from bosphorus.simulator.diagnostics.messages import mismatch
from bosphorus.simulator.keys.sections.base import Section
from bosphorus.simulator.keys.sections.interval import format_interval, parse_interval
from bosphorus.simulator.signatures import PlainText
from bosphorus.simulator.training import Every
from bosphorus.simulator.units import Seconds


def _parse(text: object) -> Every | Literal['auto']:
    if text == 'auto':
        return 'auto'
    try:
        every = parse_interval(text)
    except QuantityError:
        every = None
    if every is None or every.unit == 'epochs':
        raise QuantityError(
            mismatch("`auto` or an interval such as '30 min' or '100 steps'", f'{text!r:.40}.')
        )
    return every


def _format(every: Every | Literal['auto']) -> str:
    return every if isinstance(every, str) else format_interval(every)


class Checkpoint(Section):
    """Periodic checkpoints, and how training resumes after a crash."""

    every: Annotated[
        Every | Literal['auto'], PlainText(_parse, _format, 'auto', '30 min', '100 steps')
    ] = 'auto'
    """Training time or steps between checkpoints. `auto` is sqrt(2 x save x cluster MTBF)."""
    save: Annotated[Seconds, Gt(0)]
    """Time for which saving a checkpoint blocks training."""
    restart: Annotated[Seconds, Ge(0)] = 0.0
    """Time from the return or replacement of a crashed device until it resumes training."""
    spare_nodes: Annotated[int, Ge(0), Le(1_000_000)] = 0
    """Additional nodes that replace those lost to `node_failures`. Repaired nodes become spares."""

    def settings(self) -> Checkpointing:
        """Convert this section to the `Checkpointing` settings that the cluster uses."""
        settings = Checkpointing(self.save, self.restart, self.spare_nodes)
        if isinstance(self.every, str):
            return settings
        if self.every.unit == 'seconds':
            return settings._replace(seconds=self.every.count)
        return settings._replace(steps=int(self.every.count))
