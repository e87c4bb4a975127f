"""The second figure explains the result, and captions and notes agree with what was run."""

from __future__ import annotations

import json
from itertools import product

import numpy as np
import pytest
from matplotlib.figure import Figure

import bosphorus
from bosphorus.analysis.causes.split import split_rounds
from bosphorus.analysis.figures import learning
from bosphorus.analysis.figures.style import use_report_style
from bosphorus.analysis.reading.load import load
from bosphorus.analysis.report.figures.curves import curve_caption
from bosphorus.analysis.report.figures.details import details
from bosphorus.analysis.report.remarks import notes
from bosphorus.analysis.report.render.files import standalone
from bosphorus.analysis.report.render.page import content
from bosphorus.analysis.report.study import Study

LR = 'learning.optimizer.sgd.lr'
TRAINING = {
    'stop': {'rounds': 2},
    'cluster': {
        'topology': {'star': {'workers': 4, 'servers': 1}},
        'link': {'bandwidth': '1 Gb/s', 'latency': '1 ms'},
        'transport': 'ideal',
    },
    'learning': {'data': {'blobs': {'samples': 240}}, 'model': 'linear', 'optimizer': 'sgd'},
    'training': 'parameter_server',
}


def drawn(figure):
    ax = Figure().add_subplot()
    figure.panels[0].draw(ax)
    return ax


def critical_path_figure(study):
    return next(figure for figure in details(study)['Time'] if figure.key == 'path')


@pytest.fixture
def simulate(tmp_path):
    """Return a function that runs a scenario and returns its study."""

    def run(scenario):
        bosphorus.run(scenario, out=tmp_path, progress=False)
        return Study.of(load(tmp_path))

    return run


@pytest.fixture
def write_curve(make, tmp_path):
    """Return a function that adds a run with one evaluation per epoch, and returns the study."""

    def write(variant, values, *, metric='test_loss', rounds=1, seconds=1, lr=0.1, **more):
        count, order = len(values), len([*tmp_path.iterdir()])
        table = {
            'time_ns': [k * seconds * 10**9 for k in range(count)],
            'step': [k * rounds for k in range(count)], 'epoch': [*map(float, range(count))],
            'device': [-1] * count, 'metric': [metric] * count, 'value': values,
        }  # fmt: skip
        manifest = {'variant': variant, 'vary': {LR: lr}, 'order': order}
        make(
            tmp_path / f'{order:02}',
            scenario=json.dumps({'learning': {'optimizer': {'sgd': {'lr': lr}}}}),
            manifest=manifest | {'compare': {'by': 'final_loss'}} | more.get('manifest', {}),
            summary={metric: values[-1], **more.get('summary', {})},
            tables={'metrics': table},
        )
        return Study.of(load(tmp_path))

    return write


def test_a_sweep_of_losses_is_explained_by_the_curves_that_differ_most(write_curve):
    for lr, loss in {0.1: 2.1, 0.2: 2.2, 0.5: 2.6}.items():
        write_curve('local steps', [3.0, 2.8, loss], lr=lr)
        study = write_curve('large batch', [3.0, 2.5, 2.0], lr=lr, rounds=6)
    report = content(study)
    ax = drawn(report.explanation)
    assert ax.get_xlabel() == 'epochs'  # by round, one curve would be six times as long
    assert [line.get_xydata()[-1].tolist() for line in ax.lines] == [[2, 2.6], [2, 2.0]]
    assert 'learning rate of 0.5' in report.explanation.caption
    assert drawn(report.figure).get_ylim()[0] > 1.5


def test_a_target_missed_under_attack_is_explained_by_the_curves(write_curve):
    manifest = {'compare': {'by': 'time_to_target'}, 'byzantine': {'workers': {'nodes': [0]}}}
    times = {'a': (1, None, None), 'b': (9, 1, None), 'c': (1, 9, 1)}
    for (variant, row), (place, lr) in product(times.items(), enumerate((0.1, 0.2, 0.5))):
        seconds = row[place]
        accuracies = [0.1, 0.9 if seconds else 0.2]
        summary = {'target': 0.9, 'time_to_target': seconds, 'test_loss': 1.0}
        study = write_curve(
            variant, accuracies, metric='test_accuracy', lr=lr, manifest=manifest, summary=summary
        )
    ax = drawn(content(study).explanation)
    assert [line.get_ydata()[-1] for line in ax.lines] == [0.2, 0.2, 0.9]


def test_a_target_is_explained_under_a_condition_in_which_it_was_reached(write_curve):
    manifest = {'compare': {'by': 'time_to_target'}}
    for variant, lr in product('ab', (0.1, 0.2, 0.5)):
        summary = {'target': 0.9, 'time_to_target': 1 if lr == 0.5 else None, 'test_loss': 1.0}
        accuracies = [0.1, 0.9 if lr == 0.5 else 0.2]
        study = write_curve(
            variant, accuracies, metric='test_accuracy', lr=lr, manifest=manifest, summary=summary
        )
    assert [line.get_ydata()[-1] for line in drawn(content(study).explanation).lines] == [0.9, 0.9]


def test_a_heat_map_explains_its_colors_and_empty_cells(make_study):
    results = {('a', 'iid'): [1.0], ('a', 'shards'): [None], ('b', 'iid'): [3.0]}
    figure = content(make_study(results, vary='learning.partition')).figure
    assert figure.caption == 'Outlined: target missed in at least one seed. Dash: no value.'
    with use_report_style():  # as in PDF reports
        [ax] = standalone(figure, figure.panels[0]).axes
        legend = ax.get_legend()
        box = legend.get_window_extent()
        assert 0 <= box.y0 < box.y1 <= ax.bbox.y0 + 1  # the column names are above the table
    assert legend.get_title().get_text() == 'factor behind the best value'


def test_makespans_that_vary_by_seed_are_explained_by_their_ratios(make, tmp_path):
    makespans = {'optimum': [1, 2, 4, 8, 16], 'greedy': [1, 3, 5, 16, 16]}
    for order, (variant, values) in enumerate(makespans.items()):
        for seed, makespan in enumerate(values):
            manifest = {
                'variant': variant, 'vary': {'seed': seed}, 'seed': seed, 'order': order,
                'drawn': True, 'compare': {'by': 'makespan', 'baseline': 'optimum'},
            }  # fmt: skip
            make(
                tmp_path / f'{variant}-{seed}',
                scenario=json.dumps({'seed': seed, 'training': {'placement': {'method': variant}}}),
                manifest=manifest,
                summary={'placement': {'makespan': makespan}},
            )
    ax = drawn(content(Study.of(load(tmp_path))).explanation)
    markers = [line.get_xdata()[0] for line in ax.lines if len(line.get_xdata()) == 1]
    assert markers == [1, 1.5, 1.25, 2, 1]
    assert [text.get_text() for text in ax.texts] == ['median 1.25']


def regression(*rates):
    learning = {'data': 'diabetes', 'model': 'linear', 'optimizer': 'sgd'}
    variants = {f'lr {lr}': {'learning': {'optimizer': {'sgd': {'lr': lr}}}} for lr in rates}
    changes = {'stop': {'rounds': 12}, 'evaluate': {'every': '1 round'}, 'variants': variants}
    return TRAINING | changes | {'learning': learning}


def test_a_diverged_run_does_not_flatten_the_other_curves(simulate):
    figure = content(simulate(regression(0.1, 5000))).figure
    ax = drawn(figure)
    low, high = ax.get_ylim()
    assert np.ptp(ax.lines[0].get_ydata()) > (high - low) / 2
    [cross] = [line for line in ax.lines if line.get_marker() == 'x']
    assert cross.get_transform().transform(cross.get_xydata())[0, 1] == pytest.approx(ax.bbox.y1)
    assert 'above the axis' in figure.caption


def test_no_cost_explains_that_all_variants_diverged(simulate):
    report = content(simulate(regression(5000, 50000)))
    assert report.explanation is None
    ax = drawn(report.figure)
    assert ax.get_ylim()[1] > 1e20
    assert ax.yaxis.get_major_formatter()(1e5) == '1e+05'


@pytest.mark.slow
def test_identical_variants_get_no_figures_that_are_the_same_for_both(simulate):
    variants = {'a': {}, 'b': {}}
    changes = {'variants': variants, 'evaluate': {'every': '1 round'}, 'vary': {'seed': [1, 2]}}
    report = content(simulate(TRAINING | changes))
    assert report.explanation is None
    keys = {figure.key for section in report.sections for figure in section.figures}
    assert not keys & {'test-loss', 'activity', 'path'}


@pytest.mark.slow
def test_rounds_of_nothing_but_communication_are_split_further(simulate):
    variants = {'server': {}, 'ring': {'training': 'all_reduce'}}
    report = content(
        simulate(TRAINING | {'variants': variants, 'compare': {'by': 'time_per_round'}})
    )
    parts = [split_rounds(group).fractions for group in report.study.groups]
    assert all(part['latency'] + part['bandwidth'] > 0.99 for part in parts)
    assert report.figure.legend[0].name == 'latency'


def test_a_caption_names_a_curve_that_a_logarithmic_axis_cannot_show(write_curve):
    write_curve('median', [1.0, 100.0], metric='aggregate_distance')
    study = write_curve('validator', [0.0, 0.0], metric='aggregate_distance')
    caption = curve_caption(study.compared, 'aggregate_distance')
    assert caption == 'Always 0, and so below the logarithmic axis: validator.'


def test_rounding_errors_do_not_make_an_axis_logarithmic(write_curve):
    study = write_curve('', [0.1, 1e-8, 0.2], metric='aggregate_distance')
    ax = learning(Figure().add_subplot(), study.groups, y='aggregate_distance')
    assert ax.get_yscale() == 'linear'


def test_a_single_evaluation_has_no_negative_times(write_curve):
    ax = learning(Figure().add_subplot(), write_curve('', [2.0]).groups, y='test_loss')
    assert ax.get_xlim()[0] == 0


def test_one_long_seed_does_not_squeeze_the_others_into_a_corner(write_curve):
    write_curve('', [2.0, 1.0], manifest={'seed': 1})
    study = write_curve('', [2.0, 1.0], seconds=50, manifest={'seed': 2})
    assert learning(Figure().add_subplot(), study.groups, y='test_loss').get_xscale() == 'log'
    caption = curve_caption(study.groups, 'test_loss', axes=['rounds', 'seconds'])
    assert caption.endswith('Thin lines, when plotted by simulated time: seeds that ran longer.')


def test_equally_long_rounds_are_explained_by_their_number(simulate):
    changes = {
        'stop': {'rounds': 12},
        'learning': TRAINING['learning'] | {'data': 'digits'},
        'evaluate': {'every': '1 round', 'target': 0.3},
        'variants': {str(lr): {'learning': {'optimizer': {'sgd': {'lr': lr}}}} for lr in (0.3, 1)},
        'vary': {'seed': [1, 2]},
    }
    study = simulate(TRAINING | changes)
    rounds = [[run.summary['rounds_to_target'] for run in g.runs] for g in study.groups]
    lines = drawn(content(study).explanation).lines
    markers = [line.get_xdata()[0] for line in lines if len(line.get_xdata()) == 1]
    assert markers == [*rounds[0], *rounds[1]]
    assert abs(rounds[0][0] - rounds[0][1]) >= 2
    label = drawn(critical_path_figure(study)).get_yticklabels()[0].get_text()
    assert f'\n{sum(rounds[0]) / 2:g} rounds of ' in label


@pytest.mark.slow
def test_the_critical_path_includes_a_rare_stall(simulate):
    fault = {'churn': {'devices': [0], 'at': '13 ms', 'until': '113 ms'}}
    cluster = TRAINING['cluster'] | {'faults': [fault]}
    study = simulate(TRAINING | {'stop': {'rounds': 51}, 'cluster': cluster})
    fractions = split_rounds(study.groups[0]).fractions
    # 50 rounds of four hops take 200 ms, and the stall 100 ms
    assert fractions['latency'] + fractions['bandwidth'] == pytest.approx(2 / 3, abs=0.02)
    length = sum(bar.get_width() for bar in drawn(critical_path_figure(study)).patches)
    assert length == pytest.approx(0.006, rel=0.05)


def test_a_delay_is_called_waiting(simulate):
    adversary = {'workers': {'count': 1, 'attack': {'delay': {'by': '60 ms'}}}}
    figure = critical_path_figure(simulate(TRAINING | {'adversary': adversary}))
    assert figure.legend[-1].name == 'waiting'
    assert 'a timeout or a delay' in figure.caption


def test_a_collective_that_leaves_its_links_idle_is_explained_by_latency(simulate):
    cluster = TRAINING['cluster'] | {'topology': {'star': {'workers': 4}}}
    training = {'collective': {'algorithm': 'ring', 'bytes': '100 kB'}}
    figure = content(simulate({'cluster': cluster, 'training': training})).figure
    # 6 steps, each with 25 kB at 1 Gb/s and two links of 1 ms
    assert [bar.get_width() for bar in drawn(figure).patches] == pytest.approx([0.0012, 0.012])


@pytest.mark.slow
@pytest.mark.parametrize(
    ('training', 'attack', 'is_noted'),
    [
        ('parameter_server', {'delay': {'by': '1 ms'}}, False),
        ('parameter_server', [{'delay': {'by': '1 ms'}}, 'sign_flip'], True),
        ('parameter_server', 'label_flip', True),
        ({'gauntlet': {'inner_steps': 1, 'samples': 4, 'compression': []}}, 'sign_flip', False),
    ],
)
def test_tolerance_is_noted_only_if_the_rule_alone_faces_corrupt_values(
    simulate, training, attack, is_noted
):
    adversary = {'workers': {'count': 1, 'attack': attack}}
    study = simulate(TRAINING | {'training': training, 'adversary': adversary})
    assert any('tolerates no Byzantine nodes' in note for note in notes(study)) == is_noted


@pytest.mark.slow
@pytest.mark.parametrize(
    ('link', 'key'), [({'latency': '1 ms'}, 'call'), ({'bandwidth': '500 Mb/s'}, 'links')]
)
def test_link_loads_explain_a_slower_collective_only_if_they_differ(simulate, link, key):
    # a step takes 4 ms; the latency adds 2 ms, and half the bandwidth 4 ms
    cluster = {
        'topology': {'star': {'workers': 4}},
        'link': {'bandwidth': '1 Gb/s', 'latency': '1 us'},
    }
    training = {'collective': {'algorithm': 'ring', 'bytes': '2 MB'}}
    variants = {'fast': {}, 'slow': {'cluster': {'link': link}}}
    study = simulate({'cluster': cluster, 'training': training, 'variants': variants})
    assert content(study).figure.key == key
