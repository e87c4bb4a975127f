"""The main table gives every variant its distance, its pace and the measurement of the subject."""

import numpy as np
import pytest
from scipy import stats

import bosphorus
from bosphorus.analysis.reading.load import load
from bosphorus.analysis.report.remarks import notes
from bosphorus.analysis.report.render.page import brief, content, render
from bosphorus.analysis.report.study import Study
from bosphorus.analysis.report.tables.display import with_measurement_rows
from bosphorus.analysis.report.tables.main import main_table
from bosphorus.analysis.report.tables.results import frame
from bosphorus.analysis.report.terminal import lay_out

pytestmark = pytest.mark.filterwarnings(
    'ignore::bosphorus.simulator.diagnostics.notices.BosphorusWarning'
)

FAST, SLOW = [0.97, 0.99, 1.0, 1.01, 1.02], [2.6, 3.3, 2.9, 3.5, 3.1]
SIMILAR = [1.03, 0.98, 1.005, 0.995, 1.015]
VERSUS = 'versus best (95 % CI)'
WORKERS = 'cluster.topology.star.workers'
CLUSTER = {'topology': {'star': {'workers': 4, 'servers': 1}}, 'link': {'latency': '1 us'}}
TRAINING = {
    'stop': {'rounds': 6},
    'cluster': CLUSTER,
    'learning': {'data': 'iris', 'model': 'linear', 'optimizer': 'sgd', 'batch_size': 4},
    'training': 'parameter_server',
}


@pytest.fixture
def simulate(tmp_path):
    def run(scenario=TRAINING, **changes):
        bosphorus.run(scenario | changes, out=tmp_path, progress=False)
        return Study.of(load(tmp_path))

    return run


def column(table, heading):
    return {row.name: row.cells[table.head.index(heading)].text for row in table.rows}


def folded(table, title):
    [other] = [other for other in table.folded if other.title == title]
    return [[cell.text for cell in row.cells] for row in other.rows]


def test_the_distance_from_the_best_has_the_paired_interval_and_marks_ties(make_study):
    table = main_table(make_study({'slow': SLOW, 'never': [None] * 5, 'b': SIMILAR, 'a': FAST}))
    ratios = np.divide(SLOW, FAST)
    low, high = np.exp(stats.ttest_1samp(np.log(ratios), 0).confidence_interval())
    distances = column(table, VERSUS)
    assert [*distances] == ['a', 'b', 'slow', 'never']
    assert distances['slow'] == f'{stats.gmean(ratios):.1f}× ({low:.1f} to {high:.1f})'
    assert distances['b'].startswith('1.01×, tie (0.9')
    assert distances['never'] == 'target missed'


@pytest.mark.parametrize(
    ('other', 'options', 'expected'),
    [
        ([None] * 5, {'stopped': 0.5}, 'undecided'),
        ([None] * 5, {'by': 'final_loss'}, 'diverged'),
        (FAST, {}, 'same'),
        ([1.94], {}, '2.0×'),
    ],
)
def test_a_distance_without_a_test_has_no_interval(make_study, other, options, expected):
    table = main_table(make_study({'a': FAST, 'b': other}, **options))
    assert column(table, 'versus best') == {'a': '', 'b': expected}


def test_a_baseline_replaces_the_best(make_study):
    compare = {'by': 'time_to_target', 'baseline': 'b'}
    study = make_study({'a': [1.0], 'b': [2.0], 'c': [6.0]}, compare=compare, drawn=False)
    expected = {'a': '0.50×', 'b': 'baseline', 'c': '3.0×'}
    assert column(main_table(study), 'versus baseline') == expected


def test_results_that_are_not_comparable_are_neither_sorted_nor_compared(make_study):
    table = main_table(make_study({'a': SLOW, 'b': FAST}, targets={'b': 0.5}))
    assert [row.name for row in table.rows] == ['a', 'b']
    assert not any('versus' in heading for heading in table.head)


def test_a_sweep_has_a_row_per_value_and_its_csv_file_a_column(make_study):
    table = main_table(make_study({('a', n): [8 / n] for n in (2, 4, 8)}, vary=WORKERS))
    expected = [('2 workers', '4.0×'), ('4 workers', '2.0×'), ('8 workers', '')]
    assert [*column(table, 'versus best').items()] == expected
    headings = [f'time to a test accuracy of 0.9 at {n} workers' for n in (2, 4, 8)]
    assert frame(table)[headings].to_numpy().tolist() == [[4, 2, 1]]


def test_a_grid_has_one_value_per_cell_and_folds_its_distances(make_study):
    times = {(name, n): t for name, t in (('a', FAST), ('b', SLOW)) for n in (1, 2, 3, 4)}
    study = make_study(times, vary=WORKERS)
    table = main_table(study)
    assert not any(cell.below or cell.detail for row in table.rows for cell in row.cells)
    assert folded(table, VERSUS) == [['best'] * 4, ['3.1× (2.7 to 3.5)'] * 4]
    assert '3.1×' not in brief(study).text()
    assert f'The report also has: {VERSUS}' in ' '.join(brief(study).text().split())


def test_a_tie_whose_interval_excludes_no_difference_is_explained(make_study):
    close = np.multiply(FAST, [1.01, 1.02, 1.03, 1.05, 1.07])
    assert 0.025 < stats.ttest_rel(np.log(close), np.log(FAST)).pvalue < 0.05
    times = {('a', 1): FAST, ('a', 2): FAST, ('b', 1): [*close], ('b', 2): SIMILAR}
    distances = main_table(make_study(times, vary=WORKERS)).folded[0]
    assert ', tie (1.0' in distances.rows[1].cells[0].text
    assert 'not corrected, so that of a tie can exclude 1.' in distances.caption


def test_the_bytes_to_the_target_accompany_the_time(make_study):
    study = make_study({'a': [1.0], 'b': [None]}, beside={'bytes_to_target': 2e6, 'bytes': 9e6})
    study.runs[1].summary['bytes_to_target'] = None
    assert column(main_table(study), 'bytes to target') == {'a': '2 MB', 'b': '–'}


@pytest.mark.slow
@pytest.mark.parametrize('counts', [[1], [1, 2]])
@pytest.mark.parametrize('attacks', [['backdoor'], ['backdoor', 'gaussian']])
def test_the_success_of_a_backdoor_follows_the_accuracy(simulate, counts, attacks):
    study = simulate(
        learning=TRAINING['learning'] | {'data': 'digits'},
        adversary={'workers': {'count': 1, 'attack': 'backdoor'}},
        variants={'small': {}, 'large': {'learning': {'batch_size': 16}}},
        vary={'adversary.workers.count': counts, 'adversary.workers.attack': attacks},
    )
    table = with_measurement_rows(brief(study).table)
    index = [row.name for row in table.rows].index('small')
    if counts[1:]:
        label, cell = table.rows[index + 1].name, table.rows[index + 1].cells[0]
    else:
        label, cell = table.head[1], table.rows[index].cells[1]
    assert label.endswith('success rate')
    assert cell.text == f'{study.runs[0].summary["attack_success_rate"]:.3f}'


def test_a_narrow_terminal_keeps_the_values_of_a_grid():
    rows = [['variant', 'x', 'y'], ['a', '1 s', '2 s'], ['  limited by', 'latency', 'bandwidth']]
    wide, narrow = (lay_out([{'rows': rows, 'note': '', 'is_sweep': True}], n) for n in (40, 20))
    assert '\n  limited by  latency  bandwidth' in wide
    assert '1 s  2 s\n\nThe report has more' in narrow


def test_rounds_count_until_the_target(make_study):
    beside = {'rounds_to_target': 10, 'rounds': 40, 'simulated_seconds': 100.0}
    table = main_table(make_study({'a': [1.0], 'b': [None]}, beside=beside))
    assert column(table, 'rounds') == {'a': '10', 'b': '40'}
    assert column(table, 'time per round') == {'a': '100 ms', 'b': '2.5 s'}


def test_a_subject_is_shown_only_if_it_differs(make_study):
    study = make_study({'a': [1.0], 'b': [2.0]}, beside={'mean_staleness': 3.0})
    assert 'mean staleness' not in main_table(study).head
    study.runs[1].summary['mean_staleness'] = 7.0
    assert column(main_table(study), 'mean staleness') == {'a': '3', 'b': '7'}


def test_detail_figures_show_the_attack_that_decided_the_ranking(make_study):
    results = {(rule, attack): [0.9] for rule in 'ab' for attack in ('flip', 'alie', 'ipm')}
    options = {'vary': 'adversary.workers.attack', 'compare': {'by': 'worst_accuracy'}}
    study = make_study(results | {('b', 'ipm'): [0.4]}, by='final_accuracy', **options)
    assert 'ipm' in study.under_which


@pytest.mark.slow
def test_each_variant_is_limited_by_its_own_bottleneck_in_every_format(simulate, tmp_path):
    slow = {'slow_nodes': {'nodes': [2], 'factor': 10}}
    variants = {
        'narrow': {'cluster': {'link': {'bandwidth': '1 kb/s'}}},
        'far': {'cluster': {'link': {'latency': '1 s'}}},
        'uneven': {'cluster': {'device': {'speed': '1 kflop/s'}, 'stragglers': slow}},
        'crash': {
            'cluster': {'faults': [{'churn': {'devices': [3], 'at': '1 us'}}]},
            'training': {'parameter_server': {'sync': {'bsp': {'timeout': '1 s'}}}},
        },
    }
    report = content(simulate(variants=variants, compare={'by': 'time_per_round'}))
    limits = ["the server's link", 'latency', 'slow worker 2', 'outages']
    assert column(report.table, 'limited by') == dict(zip(variants, limits, strict=True))
    lost = column(report.table, 'time in faults and timeouts')
    assert lost == dict.fromkeys(variants, '0 %') | {'crash': '100 %'}
    report = report._replace(cause='a cause', caveat='a doubt')
    for form in ('html', 'md', 'tex'):
        text = render(report, form, tmp_path / 'r', picture=lambda *_: '', state='', played=False)
        parts = 'shortest rounds', 'Why: a cause', 'Caveat: a doubt', 'limited by', 'slow worker 2'
        assert [*map(text.index, parts)] == sorted(map(text.index, parts))


@pytest.mark.slow
def test_graphs_are_shown_with_their_spectral_gaps(simulate):
    study = simulate(training='gossip', vary={'training.gossip.overlay': ['ring', 'complete']})
    # On a ring of four with weights of 1/3, the second eigenvalue is 1/3.
    assert column(main_table(study), 'spectral gap') == {'ring': '0.667', 'complete': '1'}


@pytest.mark.slow
def test_an_overrun_rule_has_its_angle_and_one_note(simulate):
    study = simulate(
        training={'parameter_server': {'aggregation': 'median'}},
        adversary={'workers': {'count': 3, 'attack': 'ipm'}},
        vary={WORKERS: [4, 5]},
    )
    # A majority sends a negative multiple of the honest mean.
    assert set(column(main_table(study), 'angle to honest mean').values()) == {'180°'}
    [note] = [note for note in notes(study) if 'tolerates' in note]
    assert 'up to 3 of 4' in note


@pytest.mark.slow
def test_a_grid_of_plans_has_its_scaling_efficiency_and_a_short_caption(simulate):
    scenario = {
        'stop': {'steps': 1},
        'cluster': {
            'topology': {'gpu_nodes': {'workers': 8, 'nic': 'per_gpu'}},
            'transport': 'ideal',
            'device': 'h100',
        },
        'learning': {'simulate_as': 'gpt3_1b'},
        'parallelism': {'global_batch_size': 16},
        'vary': {
            'cluster.topology.gpu_nodes.workers': [8, 16],
            'cluster.link.bandwidth': ['10 Gbps', '400 Gbps'],
        },
    }
    summary = brief(simulate(scenario))
    _, efficiencies = folded(summary.table, 'scaling efficiency')
    for few, many, text in zip(
        *(row.cells for row in summary.table.rows), efficiencies, strict=True
    ):
        assert text == f'{100 * many.value.mean / few.value.mean / 2:.0f} %'
    assert len(f'{summary.table.note} {summary.notice}'.split()) <= 50


@pytest.mark.slow
def test_two_causes_that_each_take_half_of_a_call_are_both_named(simulate):
    # A step sends 2.1 MB at 1 GB/s over two links of 1 ms.
    cluster = CLUSTER | {'link': {'bandwidth': '1 GB/s', 'latency': '1 ms'}, 'transport': 'ideal'}
    training = {'collective': {'algorithm': 'ring', 'bytes': '8.4 MB'}}
    table = main_table(simulate({'cluster': cluster, 'training': training}))
    assert [*column(table, 'limited by').values()] == ['bandwidth and latency']


@pytest.mark.slow
@pytest.mark.parametrize('count', [24, 25])
def test_a_table_that_omits_the_bottlenecks_says_so(simulate, count):
    vary = {'cluster.link.latency': [f'{latency} ms' for latency in range(1, count + 1)]}
    training = {'collective': {'algorithm': 'ring', 'bytes': '1 kB'}}
    table = main_table(simulate({'cluster': CLUSTER, 'training': training, 'vary': vary}))
    is_omitted = 'limited by' not in table.head
    assert is_omitted == (count > 24)
    assert ('omitted for more than 24 results' in table.caption) == is_omitted


@pytest.mark.parametrize(('rival', 'has_winner'), [(SLOW, True), (SIMILAR, False)])
def test_the_caption_explains_bold_cells_only_if_there_are_any(make_study, rival, has_winner):
    caption = main_table(make_study({'a': FAST, 'b': rival})).caption
    assert caption.endswith(' Bold: the winner.') == has_winner
