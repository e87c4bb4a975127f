"""First screens and figures of ordinary studies say nothing false, and each thing once."""

import re

import numpy as np
import pandas as pd
import pytest
from matplotlib.figure import Figure

import bosphorus
from bosphorus.analysis.figures.nodes import node_lane_heights
from bosphorus.analysis.ranking.verdict import pairs
from bosphorus.analysis.report.figures.details import details, requested_figure
from bosphorus.analysis.report.figures.main_figure import answer
from bosphorus.analysis.report.remarks import notes
from bosphorus.analysis.report.render.page import brief, content, render
from bosphorus.analysis.report.terminal import lay_out

pytestmark = [
    pytest.mark.slow,
    pytest.mark.filterwarnings('ignore::bosphorus.simulator.diagnostics.notices.BosphorusWarning'),
]

MODEL_BYTES = 4 * 650
CLUSTER = {
    'topology': {'star': {'workers': 5, 'servers': 1}},
    'link': {'bandwidth': '20 Mb/s', 'latency': '50 us'},
    'device': {'speed': '100 Mflop/s'},
}
RING = {'training': 'all_reduce'}
BANDWIDTHS = {'cluster.link.bandwidth': ['20 Mb/s', '100 Mb/s']}


def server(**options):
    return {'training': {'parameter_server': options}}


STUDY = {
    'stop': {'rounds': 15},
    'cluster': CLUSTER,
    'learning': {'data': 'digits', 'model': 'linear', 'optimizer': {'sgd': {'lr': 1}}},
    'variants': {'ring': RING, 'server': server()},
}


@pytest.fixture
def run(tmp_path):
    def simulate(scenario=STUDY, **changes):
        return bosphorus.run(scenario | changes, out=tmp_path / 'runs', progress=False, jobs=1)

    return simulate


def screen(results):
    return ' '.join(repr(results).split())


def axes():
    return Figure().add_subplot()


def test_a_model_that_an_attack_destroyed_does_not_win_on_throughput(run):
    results = run(
        adversary={'workers': {'count': 1, 'attack': 'gaussian'}},
        variants={'ring': RING, 'median': server(aggregation='median')},
        vary=BANDWIDTHS,
        compare={'by': 'throughput'},
    )
    assert results.headline.startswith('Ring ended at chance')


@pytest.mark.parametrize('by', ['time_per_round', 'node_bytes_per_round', 'bytes_sent'])
def test_a_grid_of_costs_shows_different_accuracies_even_in_a_narrow_terminal(run, by):
    idle = RING | {'learning': {'optimizer': {'sgd': {'lr': 1e-4}}}}
    results = run(variants={'idle': idle, 'server': server()}, vary=BANDWIDTHS, compare={'by': by})
    top = brief(results._study())
    table = lay_out([block for block in top.blocks() if isinstance(block, dict)], 44)
    assert all(f'{accuracy:.3f}' in table for accuracy in results.totals().test_accuracy)
    assert 'Idle</b> ended at an accuracy' in top.caveat


def crashed(**options):
    return CLUSTER | {
        'topology': {'star': {'workers': 4, 'servers': 1}},
        'stragglers': {'slow_nodes': {'nodes': [0], 'factor': 5}},
        'faults': [{'crash': {'devices': [2], 'at': '20 ms', **options}}],
    }


@pytest.mark.parametrize('training', ['all_reduce', 'gossip'])
def test_retransmissions_to_a_dead_worker_do_not_hide_a_stall(run, training):
    variants = {'waiting': {'training': training}, 'server': server(sync='asp')}
    results = run(stop={'time': '200 ms'}, cluster=crashed(), variants=variants)
    assert results.headline.startswith('Waiting stalled')


@pytest.mark.parametrize(('fault', 'options'), [({'until': '1 s'}, {}), ({}, {'timeout': '1 s'})])
def test_a_wait_that_ends_after_the_time_limit_is_not_a_stall(run, fault, options):
    variants = {'ring': {'training': {'all_reduce': options}}}
    results = run(stop={'time': '200 ms'}, cluster=crashed(**fault), variants=variants)
    assert results.totals().simulated_seconds.tolist() == [0.2]


def test_a_stalled_ssp_is_advised_modes_that_finish(run):
    with pytest.raises(bosphorus.BosphorusError, match=r'`sync: asp`, or `backup`') as error:
        run(cluster=crashed(), variants={'ssp': server(sync={'ssp': {'staleness': 2}})})
    assert 'bsp' not in str(error.value)
    advised = {'asp': server(sync='asp'), 'backup': server(sync={'backup': {'wait_for': 3}})}
    assert run(cluster=crashed(), variants=advised).totals().rounds.tolist() == [15, 15]


def test_more_samples_in_equal_time_need_no_caveat(run):
    results = run(stop={'time': '60 ms'})
    assert results.totals().samples.max() >= 2 * results.totals().samples.min()
    assert 'samples' not in ' '.join([brief(results._study()).caveat, *notes(results._study())])


def test_a_run_that_missed_the_target_stopped_after_its_last_round(run):
    results = run(stop={'rounds': 5, 'accuracy': 0.9}, compare={'by': 'rounds_to_target'})
    rows = brief(results._study()).table.rows
    assert {row.cells[0].detail for row in rows} == {'stopped after 5 rounds'}


def test_seeds_that_never_reached_the_target_did_not_fall_back(run):
    krum = {'aggregation': 'krum'}
    results = run(
        stop={'rounds': 7, 'accuracy': 0.7},
        adversary={'workers': {'count': 1, 'attack': 'label_flip'}},
        variants={'ring': {'training': {'all_reduce': krum}}, 'server': server(**krum)},
        vary={'seed': [1, 2]},
    )
    accuracies = results.totals().test_accuracy
    assert accuracies.mean() < 0.63 < 0.7 <= accuracies.max()
    assert 'fell back' not in screen(results)


def test_congestion_shows_in_the_tail_latency_although_the_close_up_misses_it(run):
    fault = {'slow_link': {'links': '8-9', 'factor': 5, 'at': '10 s', 'until': '20 s'}}
    results = run(
        server(),
        stop={'time': '32 s'},
        cluster={
            'topology': {'star': {'workers': 8, 'servers': 1}},
            'device': 'V100',
            'link': {'bandwidth': '100 Gb/s'},
            'stragglers': {'lognormal': {'sigma': 0.1}},
            'transport': 'ideal',
        },
        learning={'simulate_as': 'resnet50'},
        variants={'quiet': {}, 'congested': {'cluster': {'faults': [fault]}}},
        compare={'by': 'p99_message_latency'},
    )
    assert re.search(r'65\.\d ms.*327 ms', results.headline)  # 8 × 102 MB over the link's rate
    assert content(results._study()).explanation.key == 'link-rate'
    assert 'same as' not in requested_figure(results._study(), 'close-up').caption


def test_a_shared_model_is_its_own_average_and_its_own_worst_node(run):
    results = run(variants={'gossip': {'training': 'gossip'}, 'ring': RING})

    def curves(metric):
        lines = results.plot(y=metric, ax=axes()).lines
        return {line.get_label(): [*line.get_ydata()] for line in lines}

    for metric in ('average_model_accuracy', 'lowest_accuracy'):
        assert curves(metric)['ring'] == curves('test_accuracy')['ring']
        assert curves(metric)['gossip'] != curves('test_accuracy')['gossip']
    assert curves('average_model_loss')['ring'] == curves('test_loss')['ring']
    assert 'ring (not recorded)' in curves('consensus')


@pytest.mark.usefixtures('no_figures')
def test_equal_costs_are_shown_once_and_stay_in_the_data_files(run, tmp_path):
    rules = {rule: server(aggregation=rule) for rule in ('mean', 'median', 'krum', 'trimmed_mean')}
    results = run(
        cluster={'topology': CLUSTER['topology']},
        adversary={'workers': {'count': 1, 'attack': 'label_flip'}},
        variants=rules,
    )
    table, line = repr(results).split('In all rows')
    assert 'bytes' not in table
    assert 'rounds: 15' in ' '.join(line.split())
    figures = {f.key: f for section in details(results._study()).values() for f in section}
    assert 'front' not in figures
    assert len(figures['gantt'].panels) == len(figures['map'].panels) == 1
    results.report(tmp_path / 'report.html')
    assert 'mean stands for all' in (tmp_path / 'report.html').read_text('utf-8')
    assert 'bytes sent' in pd.read_csv(tmp_path / 'report-data/variants.csv')
    assert '& rounds &' in (tmp_path / 'report-data/table.tex').read_text('utf-8')


def test_a_grid_folds_its_measurements_and_has_each_note_once(run, tmp_path):
    variants = {'ring': RING, 'bsp': server(), 'asp': server(sync='asp')}
    study = run(variants=variants, vary=BANDWIDTHS)._study()
    page = render(
        content(study), 'html', tmp_path / 'r', picture=lambda *_: '', state='', played=''
    )
    assert 'mean staleness' not in page.partition('<table')[2].partition('</table>')[0]
    assert '<h3>mean staleness</h3>' in page
    assert page.count('times the step size') == 1
    assert '--tune' in brief(study).hint


@pytest.mark.parametrize(
    'goal', [{'stop': {'rounds': 15, 'accuracy': 0.7}}, {'evaluate': {'target': 0.7}}]
)
def test_compression_shows_in_the_upload_and_not_in_the_download(run, goal):
    variants = {'half': server(compression=['float16']), 'none': server()}
    results = run(variants=variants, compare={'by': 'bytes_to_target'}, **goal)
    table = brief(results._study()).table
    cells = dict(zip(table.head, table.rows[0].cells, strict=True))
    full = 5 * MODEL_BYTES * cells['rounds'].value.mean
    assert cells['upload to target'].value.mean == full / 2
    assert cells['download to target'].value.mean == full
    assert '↑: sent' in requested_figure(results._study(), 'node-bytes').caption


@pytest.mark.parametrize('workers', [[4, 8, 32], [4, 8, 64]])
def test_linear_growth_is_a_straight_line_over_proportional_bars(run, workers):
    results = run(
        stop={'rounds': 2},
        learning={'simulate_as': 'resnet50'},
        vary={'cluster.topology.star.workers': workers},
        compare={'by': 'node_bytes_per_round'},
    )
    ax = results.plot(ax=axes())
    [line] = [line for line in ax.lines if line.get_label() == 'server']
    x, y = np.diff(ax.transData.transform(line.get_xydata()), axis=0).T
    assert y[0] / x[0] == pytest.approx(y[1] / x[1])
    small, medium, large = node_lane_heights([g for _, g in results._study().design.along(1)], True)
    assert (large - small) / (medium - small) == pytest.approx((workers[-1] - 4) / 4)


def test_a_heat_map_paints_worse_values_stronger_across_its_columns(make_study):
    values = {('a', 'x'): [0.1], ('a', 'y'): [0.98], ('b', 'x'): [0.57], ('b', 'y'): [0.93]}
    ax = answer(make_study(values, by='final_accuracy', vary='attack')).panels[0].draw(axes())
    cells = sorted(zip(ax.texts, ax.patches, strict=True), key=lambda cell: cell[0].get_text())
    assert len(cells) == 4
    assert (np.diff([box.get_facecolor()[3] for _, box in cells]) < 0).all()


# Ring takes 30 α + 1.875 N / B on 16 nodes, and butterfly 4 α + 4 N / B, with α = 100 µs.
@pytest.mark.parametrize('by', ['time_per_call', 'bus_bandwidth'])
@pytest.mark.parametrize(
    ('key', 'values', 'expected'),
    [
        ('training.collective.bytes', ['1 MB', '10 MB'], 26e-4 * 1.25e9 / 2.125),
        ('cluster.link.bandwidth', ['1 Gb/s', '100 Gb/s'], 2.125e6 / 26e-4),
        ('cluster.link.latency', ['1 us', '1 ms'], 2.125e6 / 1.25e9 / 52),
    ],
)
def test_the_crossing_of_two_collectives_has_its_closed_form(run, by, key, values, expected):
    link = {'bandwidth': '10 Gb/s', 'latency': '50 us'}
    study = run(
        {'training': {'collective': {'algorithm': 'ring', 'bytes': '1 MB'}}},
        cluster={'topology': {'star': {'workers': 16}}, 'link': link, 'transport': 'ideal'},
        vary={'training.collective.algorithm': ['ring', 'butterfly'], key: values},
        compare={'by': by},
    )._study()
    [crossing] = pairs(study.criterion, study.design)[0, 1]
    assert crossing.at == pytest.approx(expected, rel=0.01)


def test_time_under_the_tcp_window_is_drawn_as_the_window_because_bandwidth_does_not_help(run):
    sites = {'sites': 2, 'gpus_per_site': 4, 'gpus_per_node': 1, 'wan_latency': '20 ms'}
    study = run(
        RING,
        stop={'rounds': 6},
        cluster={'topology': {'multi_site': sites}, 'device': 'V100'},
        learning={'simulate_as': 'resnet50'},
        vary={'cluster.topology.multi_site.wan_bandwidth': ['1 Gb/s', '2 Gb/s']},
    )._study()
    [figure] = [figure for figure in details(study)['Time'] if figure.key == 'path']
    slow, fast = figure.panels[0].draw.keywords['splits']
    assert fast.seconds > 0.9 * slow.seconds
    assert slow.fractions['bandwidth'] < 0.1 < 0.5 < slow.fractions['window']


def test_seeds_that_agree_on_a_latency_give_a_narrow_interval(run):
    study = run(
        server(),
        stop={'rounds': 10},
        cluster=CLUSTER | {'stragglers': {'lognormal': {'sigma': 0.1}}},
        learning=STUDY['learning'],
        vary=BANDWIDTHS | {'seed': [1, 2, 3, 4, 5]},
        compare={'by': 'p99_message_latency'},
    )._study()
    ratio = study.criterion.contrast(*study.groups)
    expected = (5 * MODEL_BYTES / 2.5e6 + 1e-4) / (5 * MODEL_BYTES / 12.5e6 + 1e-4)
    assert [ratio.low, ratio.high] == pytest.approx([expected] * 2, rel=0.02)


def test_a_ranking_of_links_gives_the_traffic_across_racks(run):
    racks = {'workers': 8, 'hosts_per_leaf': 4, 'spines': 1, 'oversubscription': 4}
    variants = {
        name: {'training': {'all_reduce': {'algorithm': name}}} for name in ('ring', 'butterfly')
    }
    results = run(
        stop={'rounds': 2},
        cluster={'topology': {'leaf_spine': racks}},
        variants=variants,
        compare={'by': 'busiest_link'},
    )
    table = brief(results._study()).table
    column = table.head.index('bytes between switches')
    models = {row.name: row.cells[column].value.mean / 2 / MODEL_BYTES for row in table.rows}
    # Two edges of the ring cross racks, and so does one step of every rank in the butterfly.
    assert models == pytest.approx({'ring': 2 * 2 * 7 / 8, 'butterfly': 8}, rel=0.01)
    assert 'fullest link' in table.head


def test_computing_that_latency_barely_hides_is_a_limit_too(run):
    # A step takes 1.25 ms, and overlaps an exchange of 1.42 ms.
    gossip = {'overlay': 'ring', 'protocol': {'dpsgd': {'overlap': True}}}
    results = run(
        cluster=CLUSTER
        | {'link': {'bandwidth': '100 Mb/s', 'latency': '0.5 ms'}, 'transport': 'ideal'},
        variants={'gossip': {'training': {'gossip': gossip}}},
        compare={'by': 'time_per_round'},
    )
    assert 'because of latency and computing' in screen(results)
