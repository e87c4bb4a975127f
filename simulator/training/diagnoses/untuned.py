"""Warn if peers mixed compressed models with a small default consensus step size."""

from __future__ import annotations

from enum import auto
from typing import Any

from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.training.diagnoses.finished_run import FinishedRun
from bosphorus.simulator.training.measurement.tallies import Tally, reads
from bosphorus.simulator.training.runtime import Node

MIN_UNTUNED_STEP = 0.5


class Untuned(Tally):
    """The tallies of peers that use the default step size."""

    PEERS = auto()
    STEP_SIZES = auto()


def record_default_step(node: Node) -> None:
    """Record that a peer mixes with the default step size, which is 1 without compression."""
    node.tally(Untuned.PEERS)
    node.tally(Untuned.STEP_SIZES, node.consensus_step)


@reads(Untuned)
def warn_of_untuned_step(run: FinishedRun, /, **_: Any) -> None:
    """Warn if non-IID peers mixed with a small default step size."""
    if not run.tallies[Untuned.PEERS]:
        return
    step = run.tallies[Untuned.STEP_SIZES] / run.tallies[Untuned.PEERS]
    _warn_if_small(run, step, 'Set `consensus_step` in the protocol `choco`')


def warn_of_untuned_program(run: FinishedRun, step: float) -> None:
    """Warn of the default *step* of a user's program, unless it has run a built-in protocol."""
    if not run.tallies[Untuned.PEERS]:
        _warn_if_small(run, step, 'Call `node.mix` with `step`')


def _warn_if_small(run: FinishedRun, step: float, remedy: str) -> None:
    if step < MIN_UNTUNED_STEP and run.is_non_iid:
        warn(
            f'Compressed gossip used a cautious default consensus step size of {step:.2g}, whereas '
            'papers tune it. The peers hold non-IID data, so slow mixing can cost several points '
            f'of accuracy. {remedy}, and compare values from {step:.2g} to {2 * step:.2g}, or '
            'compress less.',
            kind='assumption_violated',
        )
