"""The released name of `simulator.cli.tables` that `simulator.sweep.fit` has replaced."""

from __future__ import annotations

from collections.abc import Sequence

import click

from simulator.host.memory import total_memory
from simulator.units import format_bytes

__all__ = ['show_memory']

MIN_REPORTED_MEMORY = 1e8  # bytes


def show_memory(needed: Sequence[float]) -> None:
    """Print the largest memory that the runs' messages need, in bytes, unless it is negligible."""
    if (largest := max(needed, default=0.0)) >= MIN_REPORTED_MEMORY:
        sizes = format_bytes(largest), format_bytes(total_memory())
        click.echo('simulated messages use up to {} of memory; this machine has {}'.format(*sizes))
