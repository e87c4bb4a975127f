"""Warnings about synchronous federated rounds that lack updates."""

from __future__ import annotations

from collections.abc import Hashable, Mapping
from enum import auto
from typing import Any

from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.registry import RULES
from bosphorus.simulator.training.basics.run_info import ELEMENT, RunInfo
from bosphorus.simulator.training.diagnoses.finished_run import FinishedRun
from bosphorus.simulator.training.diagnoses.losses import RESEND_ADVICE
from bosphorus.simulator.training.measurement.cluster.losses import Losses
from bosphorus.simulator.training.measurement.tallies import Tally, reads

MAX_SMALL_ROUNDS = 0.2  # fraction of the rounds that may be small without a warning


class Rounds(Tally):
    """The tallies of all servers' rounds."""

    COMPLETED = auto()
    FAILED = auto()  # with too few updates to aggregate
    FAILED_AT_EDGES = auto()
    FAILED_AT_CLOUD = auto()
    FAILED_AT_DEADLINE = auto()
    FAILED_WITH_MINIMUM = auto()  # while `min_clients` was set
    USED_LATE = auto()  # updates that a program took from earlier rounds
    BELOW_THRESHOLD = auto()  # failed, because the secure sum could not be unmasked
    SMALL = auto()
    SMALL_PRIVATE = auto()  # under `privacy`, which rejects `min_clients`
    SMALL_UPDATES = auto()  # received in small rounds
    SMALL_REQUESTS = auto()  # requested in small rounds
    MISSING_UPDATES = auto()  # requested but not received, in all rounds
    WITH_CHURN = auto()  # in which clients could be offline
    ENDED_BY_DEADLINE = auto()
    UNWEIGHTED = auto()  # paired with the name of a rule that ignored the sampling weights


def warn_of_short_deadline(info: RunInfo, options: Mapping[str, Any]) -> None:
    """Warn if no client can receive the whole model and return an update before the deadline."""
    deadline = options.get('deadline')
    if deadline is None or not info.parameters or info.network is None:
        return
    plain_transfers = sum(not options.get(name) for name in ('compression', 'compression_down'))
    size = ELEMENT * info.parameters * info.scale.bytes
    transfer = size / info.network.bandwidth.max()
    seconds = plain_transfers * transfer + 2 * info.network.latency.min()
    if deadline < seconds:
        warn(
            f'No update can meet the `deadline` of {deadline:.3g} s, because sending the model and '
            f'the update takes at least {seconds:.3g} s. Increase `deadline`.',
            kind='cannot_finish',
        )


@reads(Rounds)
def diagnose_rounds(run: FinishedRun) -> None:
    """Warn about rounds that failed, were small, or lacked the weights of sampling by size."""
    _warn_of_failed_rounds(run.tallies)
    _warn_of_small_rounds(run.tallies)
    rule = next((name for name in RULES if run.tallies[Rounds.UNWEIGHTED, name]), None)
    if rule is not None and not run.timing_only:
        warn(
            'The largest clients need extra weight, because they cannot be selected more than once '
            f'per round. {rule} does not support weights, so the model underweights their '
            'data. Reduce `clients_per_round`, or use a rule that supports weights, such as '
            '`geometric_median`.',
            kind='biased_objective',
        )


def _are_mostly_lost(tallies: Mapping[Hashable, float]) -> bool:
    """Return whether the network has lost most of the updates that the rounds lacked."""
    return 2 * tallies[Losses.TASKS] > max(0, tallies[Rounds.MISSING_UPDATES])


def _warn_of_failed_rounds(tallies: Mapping[Hashable, float]) -> None:
    """Warn about rounds that had too few updates to aggregate."""
    if tallies[Rounds.USED_LATE] and tallies[Rounds.FAILED_AT_DEADLINE] == tallies[Rounds.FAILED]:
        return  # the updates of such rounds count in later ones
    if _are_mostly_lost(tallies):
        remedy = f'The network lost models or updates. {RESEND_ADVICE}'
    elif tallies[Rounds.BELOW_THRESHOLD]:
        remedy = (
            'Too many clients dropped out of `secure_aggregation` to unmask the sum. Reduce its '
            '`threshold`, or increase '
            + (
                '`deadline`.'
                if tallies[Rounds.FAILED_AT_DEADLINE]
                else '`shares` or `clients_per_round`.'
            )
        )
    elif tallies[Rounds.FAILED_AT_DEADLINE]:
        remedy = 'Increase `deadline`.'
    elif not tallies[Rounds.WITH_CHURN]:
        limit = (
            '`min_clients` or `f`' if tallies[Rounds.FAILED_WITH_MINIMUM] else '`f` if it is set'
        )
        remedy = f'Clients were busy or unreachable. Select more, or reduce {limit}.'
    elif tallies[Rounds.FAILED_WITH_MINIMUM]:
        remedy = 'Clients went offline. Reduce `min_clients`.'
    else:
        remedy = 'Clients went offline or were busy. Select more, or reduce `f` if it is set.'
    if tallies[Rounds.FAILED_AT_EDGES]:
        warn(
            'In some edge rounds, an edge server received too few updates to aggregate (see '
            f'`failed_rounds`), so its clients were left out. {remedy}',
            kind='empty_rounds',
        )
    if tallies[Rounds.FAILED] or tallies[Rounds.FAILED_AT_CLOUD]:
        is_at_cloud = not tallies[Rounds.FAILED] and not tallies[Rounds.FAILED_AT_EDGES]
        if is_at_cloud and not _are_mostly_lost(tallies):
            remedy = 'Edge servers went offline. Add edge servers.'
        warn(
            'Some rounds received too few updates to aggregate, so no client update was applied '
            f'(see `failed_rounds`). {remedy}',
            kind='empty_rounds',
        )


def _warn_of_small_rounds(tallies: Mapping[Hashable, float]) -> None:
    """Warn if many rounds had far fewer updates than planned."""
    small = tallies[Rounds.SMALL]
    requested = tallies[Rounds.SMALL_REQUESTS]
    if small > MAX_SMALL_ROUNDS * tallies[Rounds.COMPLETED]:
        can_wait = not tallies[Rounds.SMALL_PRIVATE]
        absent = 'offline' if tallies[Rounds.WITH_CHURN] else 'unreachable'
        if _are_mostly_lost(tallies):
            cause = f'the network lost models or updates. {RESEND_ADVICE}'
        elif tallies[Rounds.ENDED_BY_DEADLINE]:
            alternative = ', or set `min_clients`' if can_wait else ''
            cause = f'clients were late or {absent}. Increase `deadline`{alternative}.'
        elif can_wait:
            cause = (
                f'clients were {absent}. Set `min_clients` to wait for more, or reduce '
                '`clients_per_round`.'
            )
        else:
            cause = f'clients were {absent}.'
        warn(
            f'{small:,} of {tallies[Rounds.COMPLETED]:,} rounds had on average only '
            f'{tallies[Rounds.SMALL_UPDATES] / small:.3g} of the '
            f'{requested / small:,.0f} requested updates, because {cause}',
            kind='small_rounds',
        )
