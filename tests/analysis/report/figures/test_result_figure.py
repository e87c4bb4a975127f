"""The first figure of a report shows its result."""

import pytest

import bosphorus
from bosphorus.analysis.figures.style import panel
from bosphorus.analysis.report.figures.first_screen import arrange_figures
from bosphorus.analysis.report.render.page import content, main_figure

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings('ignore')]

COUNT = 'adversary.workers.count'
ATTACK = 'adversary.workers.attack'
BACKDOOR = {
    'stop': {'rounds': 6},
    'evaluate': {'every': '3 rounds'},
    'record': {'messages': False, 'spans': False, 'links': False},
    'cluster': {'topology': {'star': {'workers': 5, 'servers': 1}}},
    'learning': {'data': 'digits', 'model': 'linear', 'optimizer': {'sgd': {'lr': 1}}},
    'training': 'parameter_server',
    'adversary': {'workers': {'count': 1, 'attack': 'backdoor'}},
}
RULES = {
    rule: {'training': {'parameter_server': {'aggregation': rule}}} for rule in ('mean', 'median')
}


def simulate(scenario, out):
    return bosphorus.run(scenario, out=out, progress=False, jobs=1)


def drawn(subplot):
    return subplot.draw(panel(*subplot.size)[1])


@pytest.fixture(scope='module')
def sweep(tmp_path_factory):
    return simulate(BACKDOOR | {'vary': {COUNT: [1, 2]}}, tmp_path_factory.mktemp('sweep'))


def test_a_sweep_shows_the_backdoor_beside_the_accuracy(sweep):
    panels = main_figure(sweep._study()).panels
    for subplot, column in zip(panels, ['test_accuracy', 'attack_success_rate'], strict=True):
        assert drawn(subplot).lines[0].get_ydata() == pytest.approx(sweep.totals()[column].tolist())


def test_the_axis_fits_final_scores_but_starts_at_zero_for_costs(sweep):
    accuracies = sweep.totals()['test_accuracy']
    low, high = sweep.plot(x=COUNT, ax=panel(400, 300)[1]).get_ylim()
    assert 0.8 < (accuracies.max() - accuracies.min()) / (high - low) < 1
    assert sweep.plot(x=COUNT, y='time_per_round', ax=panel(400, 300)[1]).get_ylim()[0] == 0


def test_the_updates_used_follow_the_result(tmp_path):
    krum = {'training': {'parameter_server': {'aggregation': {'krum': {'f': 1}}}}}
    sweep = simulate(BACKDOOR | krum | {'vary': {COUNT: [0, 1]}}, tmp_path)
    page = content(sweep._study())
    rows = arrange_figures(page.study, page.figure, page.explanation)
    assert [[figure.key for figure in row] for row in rows] == [['backdoor'], ['updates-used']]


def test_the_labels_of_a_heat_map_are_inside_its_figure(sweep):
    import matplotlib.pyplot as plt

    ax = sweep.heat_map(COUNT, 'seed')
    ax.figure.draw_without_rendering()
    box = ax.get_tightbbox()
    plt.close(ax.figure)
    assert min(box.x0, box.y0) >= 0


def test_variants_get_the_curves_of_both_metrics(tmp_path):
    results = simulate(BACKDOOR | {'variants': RULES}, tmp_path)
    panels = main_figure(results._study()).panels
    ends = [line.get_ydata()[-1] for subplot in panels for line in drawn(subplot).lines]
    totals = results.totals()
    assert ends == pytest.approx([*totals['test_accuracy'], *totals['attack_success_rate']])


@pytest.mark.parametrize('vary', [{}, {COUNT: [1, 2]}])
def test_a_worst_case_shows_the_backdoor_among_its_attacks(tmp_path, vary):
    study = {
        'variants': RULES,
        'vary': {ATTACK: ['backdoor', 'sign_flip'], **vary},
        'compare': {'by': 'worst_accuracy'},
    }
    results = simulate(BACKDOOR | study, tmp_path)
    [success] = [part for part in main_figure(results._study()).panels if part.key == 'backdoor']
    shown = [float(text.get_text()) for text in drawn(success).texts if text.get_text() != '–']
    rates = results.totals()['attack_success_rate'].dropna()
    assert sorted(shown) == pytest.approx(sorted(rates), abs=0.006)


def test_variants_over_two_numbers_get_lines_on_shared_axes(tmp_path):
    scenario = {
        'cluster': {
            'topology': {'star': {'workers': 4}},
            'link': {'bandwidth': '1 MB/s', 'latency': '0 s'},
            'transport': 'ideal',
        },
        'variants': {
            name: {'training': {'collective': {'algorithm': name}}}
            for name in ('ring', 'master_worker')
        },
        'vary': {
            'training.collective.bytes': ['1 MB', '2 MB'],
            'cluster.topology.star.workers': [5, 2, 4],
        },
    }
    figure = main_figure(simulate(scenario, tmp_path)._study())
    axes = [*map(drawn, figure.panels)]
    for megabytes, subplot, ax in zip((1, 2), figure.panels, axes, strict=True):
        assert f'{megabytes} MB' in subplot.title
        workers, seconds = ax.lines[0].get_xydata().T
        assert workers.tolist() == [2, 4, 5]
        assert seconds == pytest.approx(2 * (workers - 1) / workers * megabytes)
    assert axes[0].get_ylim() == axes[1].get_ylim()
