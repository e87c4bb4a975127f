"""The direction of a user's metric: the metric declares it, or the scenario states it as `best`."""

from __future__ import annotations

from bosphorus.simulator.results.schema.entries import Best, Direction


def direction_problem(name: str, known: Direction, stated: Best | None, line: str) -> str:
    """Return why a metric cannot serve as a target, for a ranking or for a search, or ''.

    Parameters
    ----------
    name : str
        The metric.
    known : {'lowest', 'highest', 'neither'}
        Its direction without the *stated* one.
    stated : {'lowest', 'highest'}, optional
        The value of `best` beside this use of the metric.
    line : str
        That use with `best` set to `highest`, as the user would write it.
    """
    if known == 'neither' and stated is None:
        return (
            f'The metric `{name}` does not declare whether higher or lower values are better. '
            f'Write `{line}`, or `lowest` if lower values are better.'
        )
    if stated is not None and known not in ('neither', stated):
        return f'Expected `{known}`, the direction of `{name}`, found `{stated}`. Remove `best`.'
    return ''
