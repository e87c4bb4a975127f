"""Warn if the measured peers do not represent all peers."""

from __future__ import annotations

from bosphorus.simulator.diagnostics.notices import warn

MAX_LEAD = 1.25  # ratio of rounds; a smaller lead rarely changes a ranking


def warn_of_dropped_models(limit: int) -> None:
    """Warn that a test lacked models of its round, because only *limit* per peer are kept."""
    warn(
        f'Some peers ran more than {limit:,} rounds ahead of the slowest, and their models did not '
        'all fit in memory. They were scored with their nearest finished round that was kept. '
        'Increase `timeout` if it is set, or use a denser `overlay`.',
        kind='peers_ahead',
    )


def warn_if_ahead(reported: int, typical: int) -> None:
    """Warn if timeouts let most peers reach round *typical* while the result is of *reported*."""
    if typical > MAX_LEAD * reported + 2:  # any peer can be a round or two ahead
        warn(
            f'The result is that of round {reported:,}, the last that the slowest peer had '
            f'finished. Timeouts had let most peers reach round {typical:,}, which it does not '
            'count. To score their current models, use an asynchronous algorithm, such as gossip '
            'with `protocol: pairwise`.',
            kind='peers_ahead',
        )
