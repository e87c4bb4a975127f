"""A sweep's figure marks a crossing where its lines cross."""

import json

import numpy as np
import pytest

from bosphorus.analysis.figures import along
from bosphorus.analysis.figures.marks import metadata, serialize_lines
from bosphorus.analysis.figures.style import panel

pytestmark = pytest.mark.slow

RATE, DELAY = 'cluster.link.bandwidth', 'cluster.link.latency'
LR = 'learning.optimizer.sgd.lr'
NOISE = {'a': [0.9, 0.95, 1, 1.05, 1.1], 'b': [1.02, 1.01, 1, 0.99, 0.98]}


def plot(make_study, by, key, values, **means):
    figures = {
        (name, value): [mean * factor for factor in NOISE[name]]
        for name in means
        for value, mean in zip(values, means[name], strict=True)
    }
    study = make_study(figures, by=by, vary=key)
    return along(panel()[1], study.design, study.criterion)


def marks(ax):
    return [line.get_xdata()[0] for line in ax.lines if 'estimate' in metadata(line).get('tip', '')]


@pytest.mark.parametrize(
    ('by', 'key', 'values', 'a', 'b'),
    [
        ('time_to_target', RATE, ['10 Gb/s', '300 GB/s'], [9.7, 3.6], [17.9, 1.8]),
        ('time_to_target', RATE, ['1 Gb/s', '2 Gb/s', '8 Gb/s'], [5, 4, 3.5], [9, 6, 2]),
        ('time_to_target', DELAY, ['0 ms', '50 ms'], [1, 40], [4, 8]),
        ('time_to_target', DELAY, ['1 ms', '100 ms'], [1, 40], [8, 4]),
        ('final_accuracy', LR, [0.01, 1.0], [0.3, 0.9], [0.8, 0.5]),
        ('final_accuracy', LR, [0.1, 0.5], [0.3, 0.9], [0.8, 0.5]),
    ],
)
def test_the_lines_cross_at_the_mark(make_study, by, key, values, a, b):
    ax = plot(make_study, by, key, values, a=a, b=b)
    [at] = marks(ax)
    x = ax.transData.transform((at, 1))[0]
    lines = [line for line in ax.lines if 'name' in metadata(line)]
    heights = [np.interp(x, *ax.transData.transform(line.get_xydata()).T) for line in lines]
    assert heights[0] == pytest.approx(heights[1], abs=0.5)  # pixels
    for line, means in zip(lines, (a, b), strict=True):
        assert line.get_ydata()[line.get_markevery()] == pytest.approx(means)
    tooltips = json.loads(serialize_lines(ax.figure))['lines']
    assert [len(line['at']) for line in tooltips] == [len(values)] * 2


def test_costs_that_are_a_constant_plus_a_transfer_cross_at_their_closed_form(make_study):
    """3 + 6 / B equals 1 + 26 / B at B = 10 Gb/s."""
    ax = plot(make_study, 'time_to_target', RATE, ['1 Gb/s', '100 Gb/s'], a=[9, 3.06], b=[27, 1.26])
    assert marks(ax) == pytest.approx([10e9 / 8])
