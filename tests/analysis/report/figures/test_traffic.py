"""The figures of traffic and latency show the values that closed forms give."""

import json
from itertools import pairwise

import matplotlib.pyplot as plt
import numpy as np
import pytest
from matplotlib.collections import LineCollection
from matplotlib.colors import to_hex
from matplotlib.figure import Figure

import bosphorus
from bosphorus.analysis.export import write_timeline
from bosphorus.analysis.figures.labels import Labels
from bosphorus.analysis.figures.overlay import ACCURACY_COLORS
from bosphorus.analysis.figures.rates import FAULT_COLOR, OTHER_JOB_COLOR
from bosphorus.analysis.figures.style import ACTIVITY_COLOURS
from bosphorus.analysis.metrics.rates import fullest_link, link_rates
from bosphorus.analysis.reading.load import load
from bosphorus.analysis.report.figures.details import details, requested_figure
from bosphorus.analysis.report.notebook import NAMED_FIGURES
from bosphorus.analysis.report.render.page import content
from bosphorus.analysis.report.study import Study
from bosphorus.simulator.diagnostics.errors import BosphorusError

pytestmark = pytest.mark.slow

# A step computes for 4 ms, and its 1 kB vector takes 1 ms on a link.
CLUSTER = {
    'topology': {'star': {'workers': 4, 'servers': 1}},
    'link': {'bandwidth': '8 Mb/s', 'latency': '0 s'},
    'device': {'speed': '3 Gflop/s'},
    'transport': 'ideal',
}
BASE = {
    'stop': {'rounds': 30},
    'cluster': CLUSTER,
    'learning': {'simulate_as': {'parameters': 250, 'flops': '4 Mflop'}, 'batch_size': 1},
    'training': 'parameter_server',
}
RIVALS = {'server': {}, 'ring': {'training': {'all_reduce': {'algorithm': 'ring'}}}}
ASYNCHRONOUS = {'parameter_server': {'sync': 'asp'}}


def simulate(folder, cluster=None, **changes):
    scenario = BASE | changes | {'cluster': CLUSTER | (cluster or {})}
    return bosphorus.run(scenario, out=folder, progress=False)


def study_of(results):
    return Study.of(load(results.folders))


def plot(results, name):
    return results.plot(figure=name, ax=Figure().add_subplot())


def labels(ax):
    return [label for artist in ax.findobj(Labels) for label in artist.labels]


def texts(ax):
    return [text for _, _, text in labels(ax)]


def extents(ax, color):
    paths = [patch.get_path() for patch in ax.patches if to_hex(patch.get_facecolor()) == color]
    return [path.get_extents() for path in paths]


def keys(study):
    return {figure.key for figures in details(study).values() for figure in figures}


@pytest.fixture(autouse=True)
def close_figures():
    yield
    plt.close('all')


@pytest.fixture(scope='module')
def rivals(tmp_path_factory):
    return simulate(tmp_path_factory.mktemp('rivals'), variants=RIVALS)


@pytest.fixture(scope='module')
def paused(tmp_path_factory):
    """Worker 2 is down for 100 ms while it computes in round 11."""
    fault = {'device_down': {'devices': [2], 'at': '125 ms', 'until': '225 ms'}}
    return simulate(tmp_path_factory.mktemp('paused'), {'faults': [fault]})


def test_bars_give_the_bytes_of_each_node_per_round(rivals):
    ax = plot(rivals, 'node_bytes')
    values = [text for text in texts(ax) if len(text.split()) == 2]
    assert values == ['1 kB'] * 4 + ['4 kB'] + ['1.5 kB'] * 4 + ['0 B']  # a ring sends 2 * 3/4
    assert 'server 4: 4 kB; median 1 kB' in texts(ax)
    server, ring = (extents(ax, color)[0].height for color in ('#0072b2', '#d55e00'))
    assert server / ring == pytest.approx(4 / 1.5)


def test_the_matrix_has_senders_in_rows(rivals):
    _, ring = rivals.plot(figure='matrix').figure.axes
    assert {(y, x) for x, y, text in labels(ring) if text == '1.5'} == {*pairwise([0, 1, 2, 3, 0])}


def test_the_rate_has_both_directions_with_mean_and_peak(rivals):
    shown = texts(plot(rivals, 'link_rate'))
    assert {'server 4 → switch 5', 'switch 5 → server 4', '33 % full, 120 kB'} <= {*shown}
    assert shown.count('mean 2.67 Mb/s, peak 8 Mb/s (3.0×)') == 2  # 4 ms of every 12 ms
    assert 'mean 2.18 Mb/s' in ' '.join(shown)  # 1.5 ms of every 5.5 ms


def test_peaks_are_compared_in_the_wider_bins(rivals):
    traffic = rivals.table('traffic')
    assert (traffic.end_ns - traffic.start_ns).groupby(traffic.variant).max().nunique() == 2
    ax = plot(rivals, 'link_rate')
    ring = next(patch for patch in ax.patches if to_hex(patch.get_facecolor()) == '#d55e00')
    bins = np.unique(ring.get_path().vertices[:, 0])[:-1] / 1.024e-3
    assert bins == pytest.approx(bins.round())


def test_a_slowed_link_is_the_fullest_in_the_rate_and_the_map(tmp_path):
    results = simulate(
        tmp_path, {'faults': [{'slow_link': {'links': ['1-5'], 'factor': 10, 'at': '0 s'}}]}
    )
    assert 'worker 1 → switch 5' in texts(plot(results, 'link_rate'))
    assert plot(results, 'map').get_title().endswith('fullest link 42 %')  # 10 ms of every 24 ms


def test_an_outage_is_shaded_in_the_rate_and_seen_in_the_longest_round(paused):
    [shade] = extents(plot(paused, 'link_rate'), FAULT_COLOR)
    [down] = extents(plot(paused, 'longest_round'), ACTIVITY_COLOURS['down'])
    assert [*shade.intervalx, *down.intervalx] == pytest.approx([0.125, 0.225] * 2)
    assert {'longest-round', 'round-times', 'round-tail'} <= keys(study_of(paused))


def test_the_timeline_of_many_nodes_includes_the_one_that_is_down(tmp_path):
    fault = {'device_down': {'devices': [2], 'at': '1 ms', 'until': '900 ms'}}
    cluster = {'topology': {'star': {'workers': 200, 'servers': 1}}, 'faults': [fault]}
    ax = plot(simulate(tmp_path, cluster, stop={'rounds': 2}), 'longest_round')
    assert extents(ax, ACTIVITY_COLOURS['down'])


def test_another_job_is_stacked_on_the_rate_and_left_out_of_the_bytes(tmp_path):
    job = {'other_job': {'nodes': [3, 4], 'bytes': '1 kB', 'at': '100 ms', 'until': '200 ms'}}
    ax = plot(simulate(tmp_path, {'faults': [job]}), 'link_rate')
    assert len(extents(ax, OTHER_JOB_COLOR)) == 2
    assert not extents(ax, FAULT_COLOR)
    assert 'full with the other job, 120 kB' in ' '.join(texts(ax))


def test_sums_in_switches_are_not_drawn_as_messages_between_hosts(tmp_path):
    training = {'all_reduce': {'algorithm': 'auto'}}
    study = study_of(simulate(tmp_path, {'in_network_reduction': True}, training=training))
    assert 'matrix' not in keys(study)
    assert requested_figure(study, 'gantt').panels[0].title.endswith('no messages drawn')


def test_each_round_has_its_time(paused):
    line, longest = plot(paused, 'round_times').lines
    # the others' gradients have arrived by then, so the last one has the link to itself
    assert line.get_ydata() == pytest.approx([0.012] * 10 + [0.109] + [0.012] * 19, rel=0.01)
    assert longest.get_xdata() == [11]


def test_a_stall_that_never_ends_is_the_longest_round(tmp_path):
    fault = {'device_down': {'devices': [2], 'at': '125 ms', 'until': '9 s'}}
    results = simulate(tmp_path, {'faults': [fault]}, stop={'time': '1 s'})
    [name] = plot(results, 'round_times').get_legend().get_texts()
    assert name.get_text().endswith('round 11 unfinished after 880 ms')


@pytest.mark.parametrize(
    ('name', 'measure'),
    [('round_tail', 'p99_time_per_round'), ('message_latency', 'p99_message_latency')],
)
def test_a_tail_passes_through_the_value_in_the_table(tmp_path, name, measure):
    cluster = {
        'stragglers': {'pareto': {'shape': 2}},
        'link': CLUSTER['link'] | {'message_loss': 0.02},
    }
    results = simulate(tmp_path, cluster, stop={'rounds': 100}, vary={'seed': [1, 2]})
    [line] = plot(results, name).lines
    # the histograms of latency have bins of about 1 %
    assert dict(line.get_xydata())[0.01] == pytest.approx(
        results.totals()[measure].mean(), rel=0.02
    )


def test_a_slow_worker_misses_the_updates_of_the_others(tmp_path):
    cluster = {
        'stragglers': {'slow_nodes': {'nodes': [1], 'factor': 5}},
        'link': {'bandwidth': '100 Gb/s', 'latency': '0 s'},
    }
    [means] = plot(simulate(tmp_path, cluster, training=ASYNCHRONOUS), 'staleness').lines
    assert means.get_ydata() == pytest.approx([2.2, 15, 2.2, 2.2], rel=0.05)


def test_an_attackers_neighbors_have_the_strongest_color(tmp_path):
    results = simulate(
        tmp_path,
        {'topology': {'ring': {'workers': 8}}},
        training='gossip',
        learning={'data': 'digits', 'model': 'linear', 'optimizer': {'sgd': {'lr': 0.3}}},
        adversary={'peers': {'nodes': [3], 'attack': 'sign_flip'}},
    )
    assert content(study_of(results)).explanation.key == 'peer-accuracy'
    assert 'updates-used' in keys(study_of(results))
    ax = plot(results, 'overlay')
    levels = [ACCURACY_COLORS.index(to_hex(fill)) for fill in ax.collections[1].get_facecolors()]
    assert max(levels[2:4]) < min(levels[:2] + levels[4:])
    assert min(texts(ax)) == f'{results.runs[0].summary["lowest_accuracy"]:.2f}'


@pytest.mark.parametrize(
    ('by', 'title'),
    [
        ('median_time_per_round', 'Tail of the time per round'),
        ('p99_time_per_round', 'Tail of the time per round'),
        ('longest_stall', 'Time of each round'),
        ('p99_message_latency', 'Message latency'),
        ('node_bytes_per_round', 'Bytes per round by node'),
        ('link_utilization', 'Rate of the fullest link'),
        ('max_staleness', 'Staleness by worker'),
    ],
)
def test_a_measure_brings_its_figure_to_the_first_screen(tmp_path_factory, by, title):
    folder = tmp_path_factory.getbasetemp() / 'first_screen'  # the cases reuse the runs
    changes = {'training': ASYNCHRONOUS, 'stop': {'rounds': 100}, 'compare': {'by': by}}
    report = content(study_of(simulate(folder, **changes)))
    assert report.figure.title == title
    assert title not in [figure.title for part in report.sections for figure in part.figures]
    sweep = simulate(folder, **changes, vary={'cluster.link.bandwidth': ['8 Mb/s', '80 Mb/s']})
    assert content(study_of(sweep)).explanation.title == title


def test_flat_figures_and_equal_memory_are_left_out(tmp_path):
    variants = {
        name: {'training': {'all_reduce': {'algorithm': name}}} for name in ('ring', 'direct')
    }
    study = study_of(simulate(tmp_path, variants=variants))
    assert not keys(study) & {
        'node-bytes',
        'round-tail',
        'round-times',
        'longest-round',
        'worker-staleness',
    }
    report = content(study)
    assert report.figure is None
    assert 'memory' not in ' '.join(report.table.head)
    assert 'memory' in ' '.join(report.table.flat.head)


def test_one_server_stands_out_among_many_workers(tmp_path):
    results = simulate(
        tmp_path, {'topology': {'star': {'workers': 200, 'servers': 1}}}, stop={'rounds': 2}
    )
    shown = texts(plot(results, 'node_bytes'))
    assert 'server 200: 200 kB; median 1 kB' in shown
    assert len(shown) < 15
    assert {text.get_text() for text in plot(results, 'map').texts} == {'200', '201'}


@pytest.mark.parametrize('topology', ['dumbbell', 'torus', 'hypercube', 'gpu_nodes', 'tree'])
def test_a_map_has_no_node_on_a_foreign_link_and_numbers_all(tmp_path, topology):
    results = simulate(
        tmp_path, {'topology': {topology: {'workers': 16}}}, stop={'rounds': 1},
        training={'all_reduce': {'algorithm': 'direct'}},
    )  # fmt: skip
    ax, nodes = plot(results, 'map'), results.table('nodes')
    assert sorted(int(text.get_text()) for text in ax.texts) == nodes.node.tolist()
    places = nodes[['x', 'y']].to_numpy()
    for line in (line for lines in ax.findobj(LineCollection) for line in lines.get_segments()):
        points = np.linspace(line[:-1], line[1:], 200).reshape(-1, 1, 2)
        distances = np.linalg.norm((points - places) / np.ptp(places, axis=0), axis=2).min(axis=0)
        assert (distances < 0.02).sum() == 2
        assert topology != 'dumbbell' or len(line) == 2  # the player draws only straight links


def exported_rates(run, path):
    write_timeline(run, path)
    events = json.loads(path.read_text())['traceEvents']
    return [event for event in events if 'bit/s' in event.get('args', ())]


def test_exported_rates_stay_within_the_bandwidth_and_sum_to_the_bytes(tmp_path):
    [run] = simulate(tmp_path, {'stragglers': {'lognormal': {'sigma': 0.2}}}).runs
    events = exported_rates(run, tmp_path / 'trace.json')
    assert max(event['args']['bit/s'] for event in events) == pytest.approx(8e6, rel=1e-5)
    times, rates = np.array(
        [(e['ts'], e['args']['bit/s']) for e in events if e['name'] == 'rate 5>4']
    ).T
    assert np.diff(times) @ rates[:-1] / 8e6 == pytest.approx(30 * 4000)


def test_link_rates_need_no_messages(tmp_path):
    [run] = simulate(tmp_path, record={'messages': False}).runs
    links = run.table('links').set_index('link')
    used = links[links['bytes'] > 0]
    assert [link_rates(run, link).bytes for link in used.index] == pytest.approx([*used['bytes']])
    assert len(used) == 10  # both directions of five hosts


def test_runs_without_the_meter_have_every_figure_but_the_rates(healthy, tmp_path):
    study = Study.of(load(healthy))
    assert {'node-bytes', 'matrix', 'map', 'latency', 'round-tail', 'round-times'} <= keys(study)
    assert requested_figure(study, 'link-rate') is None
    assert not exported_rates(study.runs[0], tmp_path / 'trace.json')


NEED_OTHER_RUNS = {'staleness', 'overlay', 'updates_used', 'class_samples', 'class_accuracy'}


@pytest.mark.parametrize('name', sorted(NAMED_FIGURES.keys() - NEED_OTHER_RUNS))
def test_a_named_figure_fits_its_canvas(rivals, name):
    canvas = rivals.plot(figure=name).figure
    canvas.draw_without_rendering()
    assert canvas.bbox_inches.padded(0.02).count_contains(canvas.get_tightbbox().corners()) == 4


@pytest.mark.parametrize(
    ('options', 'message'),
    [
        ({'figure': 'link_rates'}, 'link_rate\\b'),
        ({'figure': 'overlay'}, 'requires gossip'),
        ({'figure': 'map', 'log_y': False}, 'Omit `x`, `y` and `log_y`'),
        ({'figure': 'map'}, 'has 2 panels'),
    ],
)
def test_a_figure_that_cannot_be_drawn_is_an_error(rivals, options, message):
    with pytest.raises(BosphorusError, match=message):
        rivals.plot(**options, ax=Figure().add_subplot())


@pytest.mark.parametrize(
    ('bits', 'stop'),
    [(8e6, {'time': '0.2560000008 s'}), (0.007, {'rounds': 20})],
    ids=['last bin is 1 ns longer', 'floats are coarser than 1 ns'],
)
def test_rounded_bin_edges_do_not_raise_the_peak_rate(tmp_path, bits, stop):
    link = {'bandwidth': f'{bits} b/s', 'latency': '0 s'}
    [run] = simulate(tmp_path, {'link': link}, stop=stop).runs
    events = exported_rates(run, tmp_path / 'trace.json')
    assert max(event['args']['bit/s'] for event in events) == pytest.approx(bits, rel=1e-5)


def test_a_ranking_by_the_busiest_node_needs_no_table_of_nodes(tmp_path):
    changes = {'record': {'nodes': False}, 'compare': {'by': 'node_bytes_per_round'}}
    report = content(study_of(simulate(tmp_path, variants=RIVALS, **changes)))
    assert '4 kB (server 4)' in report.headline[0]


@pytest.mark.parametrize('has_rounds', [True, False])
def test_a_fault_is_shaded_only_if_its_end_is_known(tmp_path, has_rounds):
    fault = {'slow_link': {'links': '1-5', 'factor': 2, 'at': '10 ms', 'until': '5 rounds'}}
    results = simulate(tmp_path, {'faults': [fault]}, record={'metrics': has_rounds})
    ends = [shade.x1 for shade in extents(plot(results, 'link_rate'), FAULT_COLOR)]
    assert ends == pytest.approx([5 * 0.012] if has_rounds else [], rel=0.01)


def test_the_export_numbers_the_links_if_their_table_is_missing(tmp_path):
    [run] = simulate(tmp_path, record={'links': False}, stop={'rounds': 2}).runs
    assert not exported_rates(run, tmp_path / 'trace.json')
    assert '"link 0"' in (tmp_path / 'trace.json').read_text()


@pytest.mark.parametrize('ends', [('1', '5'), ('5', '1')])
def test_the_fullest_link_is_shown_with_its_opposite_direction(tmp_path, ends):
    slow = {'slow_link': {'links': '>'.join(ends), 'factor': 20, 'at': '0 s'}}
    [run] = simulate(tmp_path, {'faults': [slow]}).runs
    links = run.table('links').set_index('link')[['source', 'target']].astype(str)
    assert [tuple(links.loc[link.id]) for link in fullest_link(run)] == [ends, ends[::-1]]
