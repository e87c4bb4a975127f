"""Heat maps, and where rules lead."""

from __future__ import annotations

import numpy as np
import pandas as pd
import pytest

from bosphorus.analysis.figures import heat_map
from bosphorus.analysis.figures.byzantine import directions
from bosphorus.analysis.figures.measured import heat_map_size
from bosphorus.analysis.figures.style import panel
from bosphorus.analysis.groups import group
from bosphorus.analysis.reading.load import read_run


@pytest.fixture
def ax():
    return panel()[1]


def colours(ax):
    """Return the strength of each cell's color, from 0 to 1 as in the legend."""
    first, *_, last = (patch.get_facecolor()[3] for patch in ax.get_legend().get_patches())
    filled = [box.get_facecolor()[3] for box in ax.patches if box.get_fill()]
    return [round((opacity - first) / (last - first), 2) for opacity in filled]


def test_heat_map_is_darker_for_worse_values_and_has_the_worst_case_on_the_right(ax):
    heat_map(ax, [[0.1, 0.9], [0.5, np.nan]], ['mean', 'krum'], ['zero', 'no_news'], worst=True)
    texts = {(t.get_position(), t.get_text()) for t in ax.texts}
    assert texts == {
        ((0, 0), '0.10'), ((1, 0), '0.90'), ((2, 0), '0.10'),
        ((0, 1), '0.50'), ((1, 1), '–'), ((2, 1), '0.50'),
    }  # fmt: skip
    assert colours(ax)[:2] == [1, 0]
    assert [t.get_text() for t in ax.get_xticklabels()] == ['zero', 'no_news', 'worst case']


def test_heat_map_of_costs_is_palest_at_the_minimum_and_shades_by_ratio(ax):
    table = pd.DataFrame([[0.01, 0.1], [1.0, 100.0]], ['a', 'b'], ['x', 'y'])
    heat_map(ax, table, kind='number', best='lowest')
    assert [t.get_text() for t in ax.get_yticklabels()] == ['a', 'b']
    assert colours(ax) == [0, 0.25, 0.5, 1]


def test_heat_map_can_color_each_column_separately(ax):
    heat_map(
        ax, [[1.0, 50.0], [2.0, 70.0]], 'ab', 'xy', kind='seconds', best='lowest', by_column=True
    )
    assert colours(ax) == [0, 0, 1, round(np.log2(1.4), 2)]


def test_almost_equal_values_have_the_same_color(ax):
    values = [[158.1], [158.4], [158.0]]
    heat_map(ax, values, 'abc', 'x', kind='seconds', best='lowest', by_column=True)
    assert colours(ax) == [0, 0, 0]


@pytest.mark.parametrize(
    ('kind', 'best', 'values', 'strengths', 'legend'),
    [
        ('seconds', 'lowest', [10, 20, 80], [0, 0.33, 1], ['2.0×', '4.0×', '8.0×']),
        ('number', 'highest', [1000, 10, 1], [0, 0.67, 1], ['10×', '100×', '1,000×']),
        ('share', 'highest', [0.9, 0.87, 0.84, 0.3], [0, 0.05, 0.1, 1], ['0.20', '0.40', '0.60']),
        ('share', 'highest', [0.97, 0.96], [0, 0.05], ['0.07', '0.13', '0.20']),
        ('number', 'lowest', [0, 15, 60], [0, 0.25, 1], ['20', '40', '60']),
    ],
)
def test_the_legend_gives_the_gap_of_each_cell_to_the_best(
    ax, kind, best, values, strengths, legend
):
    heat_map(ax, pd.DataFrame(values), kind=kind, best=best, by_column=True)
    assert colours(ax) == strengths
    assert [text.get_text() for text in ax.get_legend().get_texts()] == ['best', *legend]


def test_missing_failed_and_losing_cells_look_different(ax):
    heat_map(ax, [[0.9, 0.1, -np.inf, np.nan]], 'a', 'wxyz', instead={(0, 2): 'diverged'})
    assert colours(ax) == [0, 1, 1]
    assert [box.get_linewidth() > 0 for box in ax.patches] == [False, False, True, False]


def test_names_keep_their_underscores_when_wrapped(ax):
    heat_map(ax, [[0.5] * 6], ['top_k + error_feedback'], ['longest_remaining'] * 6)
    assert ax.get_yticklabels()[0].get_text() == 'top_k + error_feedback'
    assert ax.get_xticklabels()[0].get_text() == 'longest_\nremaining'


def test_larger_tables_get_more_room():
    assert heat_map_size(9, 5) > heat_map_size(1, 1)


def test_aggregate_is_plotted_by_its_angle_and_norm_relative_to_the_gradient(ax, make, tmp_path):
    figures = {'angle': 2 * np.pi / 3, 'length': 2.0, 'norm': 4.0}
    run = read_run(make(tmp_path / 'a', summary={'resilience': figures}))
    directions(ax, group([run]))
    [tip] = [line.get_xydata()[1] for line in ax.lines if line.get_marker() != 'None']
    assert tip == pytest.approx([-0.25, 0.25 * np.sqrt(3)])
