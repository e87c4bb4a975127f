"""Values of runs that reports no longer use."""

from __future__ import annotations

from collections.abc import Mapping

import numpy as np
import pandas as pd
import pyarrow.compute as pc

from analysis.metrics.spread import by_device
from analysis.ranking.statistics import Floats, paired_values
from analysis.reading.load import Run


def spans_until(run: Run, seconds: float) -> pd.DataFrame:
    """Return the device activity spans that start before the given time, in seconds."""
    columns = ['device', 'activity', 'start_ns', 'end_ns']
    spans = run.table('spans', columns, where=pc.field('start_ns') < round(seconds * 1e9))
    spans['start'] = spans.pop('start_ns') / 1e9
    spans['end'] = spans.pop('end_ns') / 1e9
    return spans.astype({'activity': str})


def nodes_range(run: Run, metric: str = 'test_accuracy') -> tuple[float, float]:
    """Return the minimum and maximum of a metric's final value across devices.

    Both are NaN if no device recorded the metric.
    """
    table = by_device(run, metric)
    if table.empty:
        return np.nan, np.nan
    last = table.ffill().iloc[-1]
    return float(last.min()), float(last.max())


def pair_by_seed(
    first: Mapping[int, float], second: Mapping[int, float], *, relative: bool = False
) -> tuple[Floats, Floats]:
    """Align two variants' values by seed, and return them as two arrays.

    Only seeds that both variants have are included. If *relative* is true, the arrays contain the
    logarithms of the values.
    """
    a, b = paired_values(first, second, relative=relative)
    return np.array(a, float), np.array(b, float)
