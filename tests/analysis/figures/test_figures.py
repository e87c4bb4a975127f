"""Every figure draws, on anybody's axes, what its data says, and no more than a page can bear."""

from __future__ import annotations

import re

import numpy as np
import pytest
from matplotlib.figure import Figure

from bosphorus.analysis.arrangement.design import arrange
from bosphorus.analysis.figures import (
    activity_bars,
    along,
    dots,
    gantt,
    learning,
    step_diagram,
    topology,
)
from bosphorus.analysis.figures.activity import LANES, lanes
from bosphorus.analysis.figures.style import look, panel, use_report_style
from bosphorus.analysis.figures.svg import inline
from bosphorus.analysis.groups import group
from bosphorus.analysis.ranking.measures import Criterion
from bosphorus.analysis.reading.load import load, read_run


@pytest.fixture(scope='module')
def groups(healthy):
    return group(load(healthy).runs)


@pytest.fixture
def ax():
    return Figure().add_subplot()


@pytest.mark.slow
@pytest.mark.parametrize('x', ['seconds', 'rounds', 'bytes'])
@pytest.mark.parametrize('y', ['test_accuracy', 'test_loss'])
def test_learning_curves_have_a_line_and_a_band_per_variant(groups, ax, x, y):
    assert learning(ax, groups, x=x, y=y) is ax

    means = [line for line in ax.lines if not line.get_label().startswith('_')]
    assert [line.get_label() for line in means] == [g.label for g in groups]
    assert [line.get_color() for line in means] == [look(g.index).colour for g in groups]
    assert len(ax.collections) == len(groups)
    assert ax.get_xlabel()


def test_the_target_is_a_horizontal_line(groups, ax):
    learning(ax, groups, target=0.9)

    assert any(set(line.get_ydata()) == {0.9} for line in ax.lines)


def test_one_seed_has_no_band(groups, ax):
    learning(ax, group([groups[0].first]))

    assert not ax.collections


def test_dots_mark_the_value_of_each_seed(groups, ax):
    dots(ax, groups, Criterion(groups, 'final_accuracy'))

    accuracies = [run.summary['test_accuracy'] for g in groups for run in g.runs]
    assert [*accuracies] == [line.get_xdata()[0] for line in ax.lines if len(line.get_xdata()) == 1]
    assert [label.get_text() for label in ax.get_yticklabels()] == [g.label for g in groups]


def test_stacked_fractions_fill_the_width(groups, ax):
    activity_bars(ax, groups)

    for row in {round(bar.get_y(), 3) for bar in ax.patches}:
        widths = [bar.get_width() for bar in ax.patches if round(bar.get_y(), 3) == row]
        assert sum(widths) == pytest.approx(1.0)


def test_a_network_without_coordinates_gets_a_layout(groups, make, tmp_path, ax):
    run = groups[0].first
    nodes = dict(run.table('nodes'))
    tables = {'links': dict(run.table('links')), 'nodes': {**nodes, 'x': [np.nan] * 6}}
    topology(ax, group([read_run(make(tmp_path / 'run', tables=tables))])[0])

    places = np.concatenate([c.get_offsets() for c in ax.collections if len(c.get_offsets())])
    assert np.isfinite(places).all()
    assert len(np.unique(places.round(6), axis=0)) > 1


def test_collective_plots_show_sizes_and_steps(sizes, ax):
    found = group(load(sizes).runs)

    along(ax, arrange(found), Criterion(found))
    step_diagram(Figure().add_subplot(), found[0].first)

    assert {ax.get_xscale(), ax.get_yscale()} == {'log'}
    # one upright line where the ring overtakes
    assert sum(len(set(line.get_xdata())) == 1 for line in ax.lines) == 1


def busy(make, folder, devices, spans):
    """A run whose devices do nothing but short computations."""
    n = devices * spans
    starts = np.tile(np.arange(spans) * 1_000_000, devices)
    tables = {
        'nodes': {
            'node': range(devices),
            'kind': ['host'] * devices,
            'role': ['worker'] * devices,
            'x': [0.0] * devices,
            'y': [0.0] * devices,
        },
        'spans': {
            'device': np.repeat(np.arange(devices), spans),
            'activity': ['compute'] * n,
            'operation': [''] * n,
            'step': [0] * n,
            'start_ns': starts,
            'end_ns': starts + 400_000,
        },
    }
    return read_run(make(folder, tables=tables, summary={'simulated_seconds': spans / 1e3}))


def test_a_hundred_thousand_spans_stay_a_small_picture(make, tmp_path):
    run = busy(make, tmp_path / 'run', devices=100, spans=1000)

    with use_report_style():
        canvas, ax = panel()
        gantt(ax, run, until=1.0)
        picture = inline(canvas, 'gantt', 'many')

    assert len(lanes(run)) == LANES
    assert len(picture) < 300_000


def test_svg_is_reproducible_uses_page_colors_and_has_no_urls(groups):
    def draw():
        with use_report_style():
            canvas, ax = panel()
            learning(ax, groups)
            return inline(canvas, 'key', 'a < b & "c"')

    picture = draw()

    assert picture == draw()
    assert picture.startswith('<svg role="img" aria-label="a &lt; b &amp; &#34;c&#34;"')
    assert 'http' not in picture
    assert '#0072b2' not in picture
    assert 'var(--variant-0)' in picture
    ids = re.findall(r' id="([^"]*)"', picture)
    assert len(ids) == len(set(ids))
    assert all(name.startswith('key-') for name in ids)
    assert {*re.findall(r'url\(#([^)]*)\)', picture)} <= set(ids)


def test_names_are_text_never_formulas_or_markup(groups, ax, make, tmp_path):
    run = read_run(make(tmp_path / 'run', manifest={'variant': '$\\frac{<b>&'}))
    with use_report_style():
        canvas, axes = panel()
        axes.set_title(group([run])[0].label)
        picture = inline(canvas, 'k', '')

    assert '$\\frac{&lt;b&gt;&amp;' in picture
