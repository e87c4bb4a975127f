"""Panels share labeled scales, figures draw only what exists, and sweeps show all their curves."""

from __future__ import annotations

import json
from dataclasses import replace

import numpy as np
import pytest
from matplotlib.collections import LineCollection
from matplotlib.colors import to_hex
from matplotlib.figure import Figure

import bosphorus
from bosphorus.analysis.arrangement import grammar
from bosphorus.analysis.figures import learning
from bosphorus.analysis.figures.activity import TRANSFERS
from bosphorus.analysis.figures.style import LOOKS, PAPER, USE_COLOURS, look
from bosphorus.analysis.metrics import activity_seconds, by_link, simulated_seconds
from bosphorus.analysis.metrics.activity import timeline
from bosphorus.analysis.reading.load import Loaded, load
from bosphorus.analysis.report.figures.details import details
from bosphorus.analysis.report.figures.main_figure import answer
from bosphorus.analysis.report.render.page import content, frames
from bosphorus.analysis.report.study import Study
from bosphorus.analysis.report.tables.results import answers, crossings, formulas, frame

NOISE = (-0.01, -0.005, 0.0, 0.005, 0.01)
BYZANTINE = 'adversary.workers.count'
LR = 'learning.optimizer.sgd.lr'


def drawn(panel):
    ax = Figure().add_subplot()
    panel.draw(ax)
    return ax


def detail(study, key):
    [figure] = [f for figures in details(study).values() for f in figures if f.key == key]
    return figure


def around(level):
    return [level + noise for noise in NOISE]


def crosses(ax):
    return [line for line in ax.lines if line.get_marker() == 'x']


@pytest.fixture(scope='module')
def server_and_ring(make_training, tmp_path_factory):
    folder = tmp_path_factory.mktemp('runs')
    for variant in ('parameter server', 'ring all-reduce'):
        make_training(folder / variant, variant, 1, workers=16, rounds=4)
    return Study.of(load(folder))


@pytest.fixture
def make_curves(make, tmp_path):
    """Return a function that writes one run per (variant, learning rate, seed) and accuracy curve.

    An accuracy of None stands for an evaluation of a diverged model.
    """

    def write(curves):
        for order, ((variant, lr, seed), accuracies) in enumerate(curves.items()):
            rows = [
                (step, metric, value)
                for step, accuracy in enumerate(accuracies)
                for metric, value in (
                    ('test_accuracy', accuracy or 0.0),
                    ('test_loss', np.nan if accuracy is None else 1 - accuracy),
                )
            ]
            steps, metrics, values = map(list, zip(*rows, strict=True))
            table = {
                'time_ns': steps, 'step': steps, 'epoch': [0.0] * len(rows),
                'device': [-1] * len(rows), 'metric': metrics, 'value': values,
            }  # fmt: skip
            summary = {'test_accuracy': accuracies[-1] or 0.0}
            if None in accuracies:
                summary['diverged'] = accuracies.index(None)
            else:
                summary['test_loss'] = 1 - accuracies[-1]
            make(
                tmp_path / f'{order:02}',
                scenario=json.dumps({'learning': {'optimizer': {'sgd': {'lr': float(lr)}}}}),
                manifest={
                    'variant': variant, 'vary': {LR: lr, 'seed': seed}, 'seed': seed,
                    'order': order, 'compare': {'by': 'final_accuracy'},
                },
                summary=summary,
                tables={'metrics': table},
            )  # fmt: skip
        return Study.of(load(tmp_path))

    return write


@pytest.mark.slow
def test_link_colors_follow_one_labeled_scale(server_and_ring):
    figure = detail(server_and_ring, 'map')
    darkest = []
    for group, panel in zip(server_and_ring.groups, figure.panels, strict=True):
        links = drawn(panel).findobj(LineCollection)
        color = [to_hex(lines.get_color()[0]) for lines in links if lines.get_segments()][-1]
        darkest.append(USE_COLOURS.index(color))
        low, _, high, _ = figure.legend[darkest[-1]].name.split()
        percent = (
            100 * by_link(group.first)['bytes'].max() / 1.25e8 / simulated_seconds(group.first)
        )
        assert float(low) < percent <= float(high)
        assert panel.title.endswith(f'fullest link {percent:.0f} %')
    assert darkest[0] > darkest[1]


@pytest.mark.slow
def test_timelines_share_their_axis_and_show_the_messages_of_a_ring(server_and_ring):
    figure = detail(server_and_ring, 'gantt')
    server, ring = map(drawn, figure.panels)
    assert server.get_xlim() == ring.get_xlim()
    [messages] = [patch for patch in ring.patches if not patch.get_fill()]
    assert len(messages.get_path().vertices) == 2 * TRANSFERS
    sent = server_and_ring.groups[1].first.table('messages')['sent_ns']
    count = (sent < round(1e9 * ring.get_xlim()[1])).sum()
    assert count > 1440  # 3 rounds of 2 * (16 - 1) steps, in each of which 16 workers send
    assert figure.panels[1].title == f'ring all-reduce: {TRANSFERS} of {count:,} messages drawn'


def test_the_timeline_classifies_time_like_the_breakdown(server_and_ring):
    for run in server_and_ring.runs:
        spans = timeline(run, 1e3)
        seconds = (spans['end'] - spans['start']).groupby(spans['activity']).sum()
        for activity in ('compute', 'transfer', 'wait'):
            assert seconds[activity] == pytest.approx(activity_seconds(run)[activity].sum())


def test_a_count_has_no_fractional_crossing(make_study):
    figures = {('mean', 0): around(0.8), ('mean', 1): around(0.1)}
    figures |= {('krum', 0): around(0.7), ('krum', 1): around(0.6)}
    study = make_study(figures, by='final_accuracy', vary=BYZANTINE)
    [table] = crossings(study)
    assert [cell.text for cell in table.rows[0].cells[1:]] == ['between 0 and 1', '–']
    ax = drawn(answer(study).panels[0])
    assert {x for line in ax.lines for x in line.get_xdata()} == {0, 1}
    [shading] = ax.patches
    assert (shading.get_x(), shading.get_width()) == (0, 1)


def test_a_real_valued_option_written_as_integers_is_not_a_count(make_curves):
    assert not make_curves({('', lr, 1): [0.1, 0.5] for lr in (1, 2)}).design.discrete


def test_a_crossing_is_not_interpolated_towards_a_diverged_run(make_study):
    figures = {('sgd', 0.1): around(0.8), ('sgd', 0.2): [None] * 5}
    figures |= {('adam', 0.1): around(0.7), ('adam', 0.2): around(0.6)}
    [table] = crossings(make_study(figures, by='final_accuracy', vary=LR))
    assert table.rows[0].cells[1].text == 'between 0.1 and 0.2'


@pytest.mark.parametrize('attacked', [[None] * 5, [0.7, None, 0.8, 0.7, 0.7]])
def test_a_sweep_marks_diverged_runs_and_does_not_plot_them_as_zero(make_study, attacked):
    figures = {('mean', 0): around(0.8), ('mean', 1): attacked}
    figure = answer(make_study(figures, by='final_accuracy', vary=BYZANTINE))
    ax = drawn(figure.panels[0])
    [cross] = crosses(ax)
    assert cross.get_xdata() == [1]
    assert ax.get_xlim()[1] >= 1
    assert ax.get_ylim()[0] > 0.6
    assert np.nanmin([y for line in {*ax.lines} - {cross} for y in line.get_ydata()]) >= 0.7
    assert 'Crosses: diverged' in figure.caption


def test_a_learning_curve_ends_where_its_run_diverged(make_curves):
    study = make_curves({('', 1, 1): [0.1, 0.4, None, None], ('', 1, 2): [0.1, 0.6, 0.7, 0.8]})
    ax = learning(Figure().add_subplot(), study.groups, x='rounds')
    [cross] = crosses(ax)
    assert cross.get_xydata().tolist() == [[1, 0.4]]
    assert ax.lines[0].get_ydata().tolist() == [0.1, 0.6, 0.7, 0.8]
    assert all(tick.is_integer() for tick in ax.get_xticks())
    assert 'before a run diverged' in answer(study).caption


def test_no_two_variants_share_color_and_marker():
    assert len({(style.colour, style.marker) for style in map(look, range(LOOKS))}) == LOOKS == 49


def test_a_sweep_of_one_variant_overlays_its_curves_beside_the_main_figure(make_curves):
    ends = {0.01: 0.2, 0.1: 0.6, 1: 0.9}
    report = content(make_curves({('', lr, 1): [0.1, end] for lr, end in ends.items()}))
    [panel] = report.explanation.panels
    assert {line.get_label(): line.get_ydata()[-1] for line in drawn(panel).lines} == {
        f'learning rate {lr}': end for lr, end in ends.items()
    }
    assert len(report.explanation.legend) == 3
    assert set(frames(report)['curves'][LR]) == set(ends)


def test_a_sweep_of_several_variants_has_one_panel_per_value_on_shared_axes(make_curves):
    curves = {(name, lr, 1): [0.1, lr] for name in 'ab' for lr in (0.2, 0.5, 0.9)}
    figure = detail(make_curves(curves), 'test-accuracy')
    axes = [drawn(panel) for panel in figure.panels]
    assert [panel.title.split()[-1] for panel in figure.panels] == ['0.2', '0.5', '0.9']
    assert [[line.get_ydata()[-1] for line in ax.lines] for ax in axes] == [
        [lr, lr] for lr in (0.2, 0.5, 0.9)
    ]
    assert len({(ax.get_xlim(), ax.get_ylim()) for ax in axes}) == 1


def test_a_column_names_what_its_number_counts_and_in_csv_its_metric(make_study):
    figures = {('mean', count): around(0.8) for count in (0, 1)}
    table = answers(make_study(figures, by='final_accuracy', vary=BYZANTINE))
    assert table.head == ['0 Byzantine nodes', '1 Byzantine node']
    assert 'final test accuracy at 1 Byzantine node, deviation' in frame(table)


def test_simulated_values_are_not_called_measured(server_and_ring):
    [table] = formulas(server_and_ring)
    assert table.head[-2:] == ['simulated', 'simulated vs. predicted']


@pytest.mark.slow
def test_a_study_of_time_shows_the_critical_path_once_on_its_first_screen(sizes, tmp_path):
    from bosphorus.analysis.report import write

    page = write([*sizes.glob('*/*6')], tmp_path / 'report.html').read_text()
    assert page.count('id="figure-path"') == 1
    assert page.index('id="figure-path"') < page.index('<details')


def test_seeds_that_ran_longer_continue_after_the_mean(make_curves):
    study = make_curves({('', 1, 1): [0.1, 0.9], ('', 1, 2): [0.1, 0.3, 0.5, 0.9]})
    ax = learning(Figure().add_subplot(), study.groups, x='rounds')
    mean, longer = ax.lines
    assert mean.get_ydata() == pytest.approx([0.1, 0.6])
    assert longer.get_xydata().tolist() == [[1, 0.3], [2, 0.5], [3, 0.9]]
    assert ax.get_xlim()[1] >= 3
    assert 'Thin lines' in answer(study).caption


def test_a_run_that_diverged_at_once_has_no_value_in_the_plot(make_curves):
    study = make_curves({('a', 1, 1): [0.1, 0.9], ('b', 1, 1): [None, None]})
    ax = learning(Figure().add_subplot(), study.groups, x='rounds')
    [cross] = crosses(ax)
    _, height = cross.get_transform().transform(cross.get_xydata()[0])
    assert height < ax.get_window_extent().y0
    assert [text.get_text() for text in ax.texts] == ['diverged']


def test_the_time_to_target_is_marked_on_the_target_line(make, tmp_path):
    for seed, seconds in enumerate((2, 4, 9), 1):
        table = {
            'time_ns': [0, seconds * 10**9], 'step': [0, 5], 'epoch': [0.0, 1.0],
            'device': [-1, -1], 'metric': ['test_accuracy'] * 2, 'value': [0.1, 0.9],
        }  # fmt: skip
        make(
            tmp_path / str(seed),
            manifest={'seed': seed, 'compare': {'by': 'time_to_target'}},
            summary={'target': 0.9, 'time_to_target': seconds, 'test_accuracy': 0.9},
            tables={'metrics': table},
        )
    ax = drawn(answer(Study.of(load(tmp_path))).panels[0])
    [marker] = [line for line in ax.lines if line.get_markerfacecolor() == PAPER]
    assert marker.get_xydata().tolist() == [[5, 0.9]]


@pytest.mark.parametrize(('end', 'axis'), [(0.5, 'rounds'), (0.9, 'seconds')])
def test_final_values_are_compared_by_round_unless_they_are_equal(make_curves, end, axis):
    study = make_curves({('a', 1, 1): [0.1, 0.9], ('b', 1, 1): [0.1, end]})
    assert answer(study).panels[0].axis == axis


def test_a_critical_path_is_as_long_as_a_round(server_and_ring):
    ax = drawn(detail(server_and_ring, 'path').panels[0])
    for row, run in enumerate(server_and_ring.runs):
        bars = [bar for bar in ax.patches if round(bar.get_y() + bar.get_height() / 2) == row]
        assert sum(bar.get_width() for bar in bars) == pytest.approx(
            run.summary['simulated_seconds'] / run.summary['rounds']
        )


@pytest.mark.slow
def test_the_load_of_the_busiest_link_explains_a_collective(tmp_path):
    scenario = {
        'cluster': {'topology': {'star': {'workers': 4}}, 'link': {'bandwidth': '1 Gb/s'}},
        'training': {'collective': {'algorithm': 'ring', 'bytes': '1 MB'}},
        'vary': {'training.collective.algorithm': ['ring', 'master_worker']},
    }
    bosphorus.run(scenario, out=tmp_path, progress=False)
    figure = content(Study.of(load(tmp_path))).figure
    # a ring sends 2 * 3/4 MB over each link, and a master 3 MB
    peaks = [line.get_ydata()[0] for line in drawn(figure.panels[0]).lines]
    assert peaks == pytest.approx([0.012, 0.024])


@pytest.mark.slow
@pytest.mark.parametrize('lead', [1, 0])
def test_a_rate_is_explained_by_the_round_time(server_and_ring, lead):
    runs = [
        replace(
            run,
            manifest={**run.manifest, 'compare': {'by': 'tokens_per_second'}},
            summary={**run.summary, 'tokens_per_second': 1.0 + lead * number},
            memory={},
        )
        for number, run in enumerate(server_and_ring.runs)
    ]
    assert content(Study.of(Loaded(tuple(runs), ()))).figure.key == 'path'


def test_a_single_variant_over_two_numbers_gets_a_line_per_value(make, tmp_path):
    accuracies = {(0.1, 2): 0.2, (0.1, 4): 0.4, (0.5, 2): 0.9, (0.5, 4): 0.6}
    for order, ((alpha, workers), accuracy) in enumerate(accuracies.items()):
        vary = {
            'learning.partition.dirichlet.alpha': alpha,
            'cluster.topology.star.workers': workers,
        }
        settings = {
            'cluster': {'topology': {'star': {'workers': workers}}},
            'learning': {'partition': {'dirichlet': {'alpha': alpha}}},
        }
        make(
            tmp_path / str(order),
            scenario=json.dumps(settings),
            manifest={'variant': '', 'vary': vary, 'order': order},
            summary={'test_accuracy': accuracy, 'test_loss': 1.0},
        )
    ax = drawn(answer(Study.of(load(tmp_path))).panels[0])
    assert {
        line.get_label(): line.get_xydata().tolist()
        for line in ax.lines
        if line.get_label()[0] != '_'
    } == {
        '2 workers': [[0.1, 0.2], [0.5, 0.9]],
        '4 workers': [[0.1, 0.4], [0.5, 0.6]],
    }


def test_a_panel_with_eight_variants_tells_all_of_them_apart(make_curves):
    study = make_curves({(name, 1, 1): [0.1, k / 10] for k, name in enumerate('abcdefgh', 2)})
    lines = drawn(detail(study, 'test-loss').panels[0]).lines
    assert len({(line.get_color(), line.get_marker()) for line in lines}) == 8


@pytest.mark.slow
def test_distributions_have_the_markers_of_their_legend(server_and_ring):
    lines = drawn(detail(server_and_ring, 'latency').panels[0]).lines
    assert [line.get_marker() for line in lines] == [look(0).marker, look(1).marker]


@pytest.mark.parametrize('telling', [0.1, 0.2])
def test_details_show_the_one_of_two_conditions_in_which_variants_differ(make_curves, telling):
    curves = {(name, lr, 1): [0.1, 0.8] for name in 'ab' for lr in (0.1, 0.2)}
    study = make_curves(curves | {('b', telling, 1): [0.1, 0.3]})
    assert study.under_which == f'At a learning rate of {telling}.'


def test_a_label_beside_the_largest_seed_says_that_it_is_the_mean(make_study):
    study = make_study({'a': (1.0, 3.0), 'b': (4.0, 4.0)}, by='makespan')
    labels = [text.get_text() for text in drawn(answer(study).panels[0]).texts]
    assert labels == ['mean 2 s', '4 s']


def test_a_breakdown_counts_the_devices_if_the_variants_use_different_numbers(server_and_ring):
    ax = drawn(detail(server_and_ring, 'activity').panels[0])
    counts = [label.get_text().split('\n')[-1] for label in ax.get_yticklabels()]
    assert counts == ['1 server', '16 workers', '16 workers']


def test_close_final_values_are_shown_per_seed_beside_the_curves(make_curves):
    ends = {('a', 1): 0.981, ('a', 2): 0.985, ('b', 1): 0.993, ('b', 2): 0.999}
    curves = {(name, 1, seed): [0.1, end] for (name, seed), end in ends.items()}
    ax = drawn(content(make_curves(curves)).explanation.panels[0])
    markers = [line.get_xdata()[0] for line in ax.lines if len(line.get_xdata()) == 1]
    assert markers == list(ends.values())
    assert 0.97 < ax.get_xlim()[0] < 0.981
    assert max(ax.get_xticks()) <= 1 + 1e-9


def test_only_a_change_of_the_best_variant_is_shaded(make_study):
    levels = {'best': (0.9, 0.9), 'krum': (0.7, 0.4), 'median': (0.5, 0.6)}
    figures = {(name, f): around(ends[f]) for name, ends in levels.items() for f in (0, 1)}
    figure = answer(make_study(figures, by='final_accuracy', vary=BYZANTINE))
    assert not drawn(figure.panels[0]).patches
    assert 'lead changes' not in figure.caption


def test_an_exploded_loss_does_not_flatten_the_other_lines(make_study):
    levels = {'guarded': (9.0, 9.5), 'exploited': (9.1, 1e200)}
    figures = {(name, f): around(ends[f]) for name, ends in levels.items() for f in (0, 1)}
    figure = answer(make_study(figures, by='final_perplexity', vary=BYZANTINE))
    ax = drawn(figure.panels[0])
    assert 8 < ax.get_ylim()[0] < 9 < 9.5 < ax.get_ylim()[1] < 11
    assert [text.get_text() for text in ax.texts] == ['↑ 1e+200']
    assert 'Arrows' in figure.caption


def test_a_small_change_of_a_loss_does_not_fill_the_plot(make_study):
    study = make_study({('', 0.1): [61.5], ('', 0.2): [60.1]}, by='final_perplexity', vary=LR)
    low, high = drawn(answer(study).panels[0]).get_ylim()
    assert 50 < low < 56 < 66 < high < 70


def test_a_cross_at_the_start_is_clear_of_the_tick_labels(make_curves):
    study = make_curves({('a', 1, 1): [0.1, 0.9], ('b', 1, 1): [0.1, None]})
    ax = learning(Figure().add_subplot(), study.groups, x='rounds')
    [cross] = crosses(ax)
    assert cross.get_window_extent().x0 >= ax.get_window_extent().x0


def test_a_heat_map_of_close_accuracies_has_a_third_decimal(make_study):
    figures = {('a', 'iid'): [0.96], ('a', 'shards'): [0.959], ('b', 'iid'): [0.964]}
    study = make_study(figures, by='final_accuracy', vary='learning.partition')
    texts = {text.get_text() for text in drawn(answer(study).panels[0]).texts}
    assert {'0.960', '0.959', '0.964'} <= texts


def test_an_axis_of_percentages_is_a_fraction(make_study):
    figures = {('', '5%'): [1.0], ('', '50%'): [2.0]}
    study = make_study(figures, vary='training.fedavg.clients_per_round')
    assert drawn(answer(study).panels[0]).get_xlabel() == 'fraction of clients per round'
    assert grammar.at(study.design, 0) == '5% of clients per round'


def test_accuracy_has_a_linear_axis_and_a_range_is_shaded_once(make_study):
    levels = {'mean': (0.9, 0.05), 'krum': (0.7, 0.4), 'median': (0.5, 0.6)}
    figures = {(name, f): around(ends[f]) for name, ends in levels.items() for f in (0, 1)}
    ax = drawn(answer(make_study(figures, by='final_accuracy', vary=BYZANTINE)).panels[0])
    assert ax.get_yscale() == 'linear'
    assert len(ax.patches) == 1


def test_a_curve_that_grows_from_zero_by_decades_has_a_log_axis(make_curves):
    study = make_curves({('', 1, 1): [1.0, 0.9999, 0.99, 0.1]})  # the loss is 1 - accuracy
    ax = learning(Figure().add_subplot(), study.groups, x='rounds', y='test_loss')
    assert ax.get_yscale() == 'log'


def test_the_worst_case_column_takes_the_worst_attack_of_each_seed(make_study):
    results = {('krum', 'alie'): (0.2, 0.8), ('krum', 'ipm'): (0.8, 0.4)}
    results |= {('median', attack): (0.7, 0.7) for attack in ('alie', 'ipm')}
    options = {'vary': 'adversary.workers.attack', 'compare': {'by': 'worst_accuracy'}}
    ax = drawn(answer(make_study(results, by='final_accuracy', **options)).panels[0])
    assert [text.get_text() for text in ax.texts[:3]] == ['0.50', '0.60', '0.30']
