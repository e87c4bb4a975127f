"""The color scale of heat maps: how far each value is behind the best one."""

from __future__ import annotations

from typing import Final, NamedTuple

import numpy as np
from numpy.typing import ArrayLike, NDArray

from bosphorus.analysis.text import Kind, quantity, times

# The scale spans at least these gaps, so that a small one does not look like a failure.
_MIN_DIFFERENCE: Final = 0.2  # of fractions, such as accuracies
_MIN_FACTOR: Final = 2.0
_SAMPLES: Final = (0.0, 1 / 3, 2 / 3, 1.0)


class Shades(NamedTuple):
    """The colors of a heat map's cells, and what they mean.

    Attributes
    ----------
    strengths : array of float
        From 0 for the best value to 1. It has no meaning for a value that is not finite.
    legend : dict of float to str
        The gap at a few strengths.
    meaning : str
        What the gaps measure, such as `factor behind the best value in the column`.
    """

    strengths: NDArray[np.float64]
    legend: dict[float, str]
    meaning: str


def shades(values: ArrayLike, kind: Kind, best: str, *, by_column: bool = False) -> Shades:
    """Color a table by each value's gap to the best one, overall or in its column.

    The gap is a factor on a logarithmic scale, except for fractions and for tables with values of 0
    or less, where it is a difference. All columns share the scale.

    Examples
    --------
    >>> scale = shades([[10.0], [20.0], [80.0]], 'seconds', 'lowest')
    >>> scale.strengths.round(2).ravel().tolist(), [*scale.legend.values()]
    ([0.0, 0.33, 1.0], ['best', '2.0×', '4.0×', '8.0×'])
    """
    table = np.array(values, float)
    table[~np.isfinite(table)] = np.nan
    pick = np.fmax if best == 'highest' else np.fmin
    leaders = pick.reduce(table, axis=0 if by_column else None, initial=np.nan)
    leader = 'lowest' if best == 'neither' else 'best'
    if kind != 'share' and not (table <= 0).any():
        gaps = np.nan_to_num(np.abs(np.log(table / leaders)))
        span = gaps.max(initial=np.log(_MIN_FACTOR))
        legend = {part: f'{times(np.exp(part * span))}×' for part in _SAMPLES}
        meaning = (
            'factor above the lowest value' if best == 'neither' else 'factor behind the best value'
        )
    else:
        gaps = np.nan_to_num(np.abs(table - leaders))
        span = gaps.max(initial=_MIN_DIFFERENCE if kind == 'share' else 0.0) or 1.0
        legend = {part: quantity(part * span, kind, 2) for part in _SAMPLES}
        meaning = f'difference from the {leader} value'
    return Shades(gaps / span, legend | {0.0: leader}, meaning + ' in the column' * by_column)
