"""The figures of paths, use, trade-offs and lines: axes in, axes out."""

from __future__ import annotations

import numpy as np
import pytest

from bosphorus.analysis.figures import front
from bosphorus.analysis.figures.marks import metadata
from bosphorus.analysis.figures.staleness import staleness_shares
from bosphorus.analysis.figures.style import panel
from bosphorus.analysis.groups import group
from bosphorus.analysis.metrics import costs
from bosphorus.analysis.reading.load import load


@pytest.fixture(scope='module')
def groups(healthy):
    return group(load(healthy).runs)


def axes():
    return panel()[1]


def test_pareto_optimal_markers_are_filled(groups):
    found = costs(groups)
    ax = front(axes(), found, x='bytes')

    for cost, dot in zip(found.values(), ax.lines, strict=True):
        assert dot.get_xdata() == pytest.approx([cost.bytes])
        assert (dot.get_markerfacecolor() == dot.get_color()) is cost.efficient
        assert ('Pareto-optimal' in metadata(dot)['tip']) is cost.efficient


def test_staleness_cdf_rises_to_one(make, tmp_path):
    rows = {
        'time_ns': [1, 2, 3], 'step': [1] * 3, 'epoch': [0.0] * 3, 'device': [0, 1, 0],
        'metric': ['staleness'] * 3, 'value': [0.0, 2.0, 2.0],
    }  # fmt: skip
    groups = group(load(make(tmp_path / 'run', tables={'metrics': rows})).runs)

    [line] = staleness_shares(axes(), groups).lines

    np.testing.assert_allclose(line.get_ydata(), [0, 1 / 3, 1])
    np.testing.assert_allclose(line.get_xdata(), [-0.5, 0, 2])
