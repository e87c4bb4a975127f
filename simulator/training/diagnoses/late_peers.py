"""Warn if gossip peers often continue without the models of the same senders."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from itertools import compress
from typing import Any

import numpy as np

from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.training.diagnoses.finished_run import FinishedRun
from bosphorus.simulator.training.diagnoses.losses import RESEND_ADVICE
from bosphorus.simulator.training.measurement.cluster.losses import Losses
from bosphorus.simulator.training.measurement.tallies import reads
from bosphorus.simulator.training.measurement.updates.absences import Models

MIN_ON_TIME = 0.75  # fraction of a peer's models that is mixed, relative to the mean over peers
RESEND_IN_TIME = f'{RESEND_ADVICE} The `timeout` must leave time for them.'


def models_by_sender(run: FinishedRun) -> tuple[Counter[int], Counter[int]]:
    """Count the models that honest peers mixed, and those that they missed from online senders."""
    mixed, late = (
        Counter({peer: int(run.tallies[outcome, peer]) for peer in run.info.hosts})
        for outcome in (Models.MIXED, Models.LATE)
    )
    return mixed, late


def are_mostly_lost(run: FinishedRun, senders: Iterable[int]) -> bool:
    """Return whether the network has lost most of the models of *senders* that were not mixed."""
    lost = missed = 0.0
    for sender in senders:
        lost += run.tallies[Losses.SENT, sender]
        missed += run.tallies[Models.LATE, sender]
    return 2 * lost > missed


@reads(Models)
def warn_of_late_peers(run: FinishedRun, /, **_: Any) -> None:
    """Warn if gossip left out the models of some non-IID peers unusually often."""
    mixed, late = models_by_sender(run)
    if not late.total():
        return
    expected = mixed + late
    byzantine = {run.info.hosts[number] for number in run.info.byzantine_at}
    honest = [peer for peer in expected if peer not in byzantine]
    if not honest:
        return
    counts = np.array([expected[peer] for peer in honest])
    on_time = np.array([mixed[peer] for peer in honest]) / counts
    is_late = on_time + 1 / np.sqrt(counts) < MIN_ON_TIME * on_time.mean()  # beyond chance
    if is_late.any() and run.is_non_iid:
        fate = 'came too late to be mixed'
        remedy = (
            'Increase `timeout` if it is set, and use an `aggregation` that waits for all '
            'neighbors.'
        )
        if are_mostly_lost(run, compress(honest, is_late)):
            fate = 'were lost or late'
            remedy = RESEND_IN_TIME
        warn(
            f'The models of {is_late.sum():,} of {run.info.workers:,} peers {fate} '
            f'in {1 - on_time[is_late].mean():.0%} of the exchanges. The peers '
            f'hold non-IID data, so training underweights theirs. {remedy}',
            kind='biased_objective',
        )
