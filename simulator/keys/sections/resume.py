"""The `resume` section of a scenario."""

from __future__ import annotations

from typing import Annotated

from annotated_types import Ge, Gt

from bosphorus.simulator.keys.sections.base import Section
from bosphorus.simulator.units import Bytes, Seconds


class Resume(Section):
    """Snapshots from which an interrupted or extended run continues."""

    every: Annotated[Seconds, Gt(0)] | None = None
    """Wall-clock time between two snapshots, which is the most that a killed run loses.

    By default, the first is taken after 5 s of training. Later ones follow every 60 s, or less
    often if they would take more than 5 % of the time.
    """
    limit: Annotated[Bytes, Ge(1e5)] | None = None
    """Maximum size of a run's `resume.db`. At this size, the run saves no further snapshots.

    By default, only growth with the rounds is limited, to 2 GB beyond the run's models and state.
    """
