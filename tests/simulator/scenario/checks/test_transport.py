"""The transport, loss and latency of a scenario, from its keys to its results and warnings."""

import re

import pytest

import bosphorus
from bosphorus.simulator.assembly.predictions import predict_metrics
from bosphorus.simulator.assembly.setup import build_setup
from bosphorus.simulator.diagnostics.errors import ScenarioError, StalledError
from bosphorus.simulator.registry.plugins import use_plugins
from bosphorus.simulator.scenario.load import load_text
from bosphorus.simulator.scenario.tools.readings import cluster_reading
from tests.simulator.training.conftest import run

PAIR = 'topology: {star: {workers: 2}}, link: {bandwidth: 10 Gb/s, latency: 25 ms}'
FLAT = '{broadcast: {shape: flat, segments: 1}}'
PLAN = """
stop: {steps: 2}
cluster:
  topology: {multi_site: {sites: 2, gpus_per_site: 8, wan_bandwidth: 1 Tb/s, wan_latency: 50 ms}}
  link: {bandwidth: 400 Gb/s, latency: 2 us}
  device: {preset: H100, stack: megatron}
learning: {simulate_as: gpt3_1b}
parallelism: {tensor: 8, global_batch_size: 16}
"""


def text_of(cluster, size='1 GB', algorithm=FLAT, repeat=1):
    options = f'algorithm: {algorithm}, bytes: {size}, repeat: {repeat}'
    return f'cluster: {{{cluster}}}\ntraining: {{collective: {{{options}}}}}'


def spec_of(*arguments, **options):
    [spec] = load_text(text_of(*arguments, **options))
    return spec


def kinds(spec):
    return [warning.kind for warning in spec.warnings]


def test_the_default_transport_of_a_long_link_is_limited_by_the_window(tmp_path):
    """One window of 3 MB per 100 ms and slow start take 34 s; the link rate takes 0.85 s."""
    summary = run(spec_of(PAIR).scenario, tmp_path)
    assert summary['simulated_seconds'] == pytest.approx(34.0, rel=0.02)


@pytest.mark.slow
@pytest.mark.parametrize(
    'cluster',
    [
        f'{PAIR}, transport: ideal',
        PAIR,
        PAIR.replace('25 ms', '1 ms'),
        PAIR.replace('10 Gb/s', '100 Mb/s'),
    ],
)
def test_there_is_no_warning_under_either_transport(tmp_path, cluster):
    spec = spec_of(cluster)
    assert not spec.warnings
    assert 'warnings' not in run(spec.scenario, tmp_path)


TRAINING = """
stop: {rounds: 2}
cluster:
  topology: {star: {workers: 4, servers: 1}}
  link: {bandwidth: 10 Gb/s, latency: 25 ms}
  device: {speed: 100 Tflop/s}
learning: {data: iris, model: mlp, optimizer: sgd, batch_size: 8, simulate_as: gpt2}
"""
NO_SERVER = 'cluster.topology.star.servers=0'


PLUGIN = """
from bosphorus.plugin import algorithm

@algorithm(PROPERTIES)
def pass_on(node):
    for _ in node.rounds():
        node.send(node.workers[(node.number + 1) % 4], model=node.model)
        yield node.receive('model')
        node.apply(node.model * 0.0)

BOSPHORUS = {'training': {'pass_on': pass_on}}
"""


def load_with_plugin(tmp_path, properties):
    """Load a plug-in's run beside another job, whose flows are counted from the round time."""
    file = tmp_path / 'pass_on.py'
    file.write_text(PLUGIN.replace('PROPERTIES', properties))
    job = 'cluster.faults=[{other_job: {nodes: 0..1, bytes: 1 MB}}]'
    with use_plugins([file]):
        return load_text(TRAINING, sets=['training=pass_on', NO_SERVER, job])


@pytest.mark.slow
@pytest.mark.parametrize(
    'step', ['(1, 0, 9, 1)', '(1, [0, 1], [1, 2, 3], 1)', '(1, 0, 1, -1)', '7']
)
def test_invalid_traffic_of_a_plugin_is_rejected(tmp_path, step):
    with pytest.raises(ScenarioError, match='`traffic` must yield'):
        load_with_plugin(tmp_path, f'traffic=lambda *_, **__: [{step}]')


@pytest.mark.slow
@pytest.mark.parametrize('algorithm', ['ring', 'auto', 'butterfly', FLAT])
def test_predictions_follow_tcp(tmp_path, algorithm):
    cluster = PAIR.replace('workers: 2', 'workers: 4') + ', transport: {tcp: {streams: 2}}'
    cluster += ', messaging: lockstep'
    scenario = spec_of(cluster, '200 MB', algorithm).scenario
    seconds = run(scenario, tmp_path)['simulated_seconds']
    assert seconds > 200 / 6 * 0.1
    assert predict_metrics(scenario)['collective_seconds'] == pytest.approx(seconds, rel=0.05)


@pytest.mark.parametrize(
    ('host', 'override', 'window'),
    [(0, 'streams: 4', 8e6), (1, 'streams: 4', 4e6), (1, 'window: 1 MB', 2e6)],
)
def test_overrides_change_only_the_given_settings_of_a_host(tmp_path, host, override, window):
    overrides = f'{{devices: {{{host}: {{transport: {{tcp: {{{override}}}}}}}}}}}'
    cluster = f'{PAIR}, transport: {{tcp: {{window: 2 MB, streams: 2}}}}, overrides: {overrides}'
    summary = run(spec_of(cluster, '100 GB').scenario, tmp_path)
    assert summary['simulated_seconds'] == pytest.approx(1e11 / window * 0.1, rel=0.01)


@pytest.mark.slow
@pytest.mark.parametrize(
    'setting',
    [
        'congestion: bbr',
        'sample_losses: true',
        'overhead: 1 s',
        'overhead_per_byte: 1 ns',
        'restart_after_idle: false',
    ],
)
def test_an_override_of_all_hosts_equals_the_general_setting(setting):
    cluster = PAIR.replace('25 ms', '25 ms, packet_loss: 1%')
    override = f'tcp, overrides: {{devices: {{"*": {{transport: {{tcp: {{{setting}}}}}}}}}}}'
    plain, general, overridden = (
        build_setup(
            spec_of(f'{cluster}, transport: {transport}').scenario
        ).info.network.tcp.hosts.tolist()
        for transport in ('tcp', f'{{tcp: {{{setting}}}}}', override)
    )
    assert plain != general == overridden


@pytest.mark.parametrize(
    'setting',
    [
        'link: {packet_loss: 1%}',
        'transport: ideal, overrides: {links: {0-2: {packet_loss: 1%}}}',
        'overrides: {devices: {0: {transport: {tcp: {streams: 2}}}}}',
    ],
)
def test_settings_of_tcp_are_rejected_without_it(setting):
    with pytest.raises(ScenarioError, match=r'`cluster\.transport: tcp`'):
        spec_of(f'topology: {{star: {{workers: 2}}}}, transport: ideal, {setting}')


@pytest.mark.parametrize(
    ('setting', 'expected'),
    [
        (
            'link: {mesage_loss: 1%}',
            "Did you mean 'message_loss'? See `bosphorus list cluster.link`.",
        ),
        ('link: {los: 1%}', 'Unknown key. Valid keys: bandwidth, jitter, latency, message_loss'),
        ('message_loss: 1%', 'Move it to cluster.link.message_loss.'),
        ('link: {message_loss: 2}', 'cluster.link.message_loss: Expected'),
        ('overrides: {links: {0-2: {message_loss: 2}}}', '0-2.message_loss: Expected'),
        ('link: {loss: 1%}', 'cluster.link.loss: Unknown key. Related: `message_loss`'),
        ('overrides: {links: {0-2: {loss: 1%}}}', '0-2.loss: Unknown key.'),
    ],
)
def test_errors_offer_the_name_message_loss(setting, expected):
    with pytest.raises(ScenarioError, match=re.escape(expected)):
        spec_of(f'topology: {{star: {{workers: 2}}}}, {setting}')


@pytest.mark.slow
@pytest.mark.parametrize(
    'layout', [['training=all_reduce'], ['parallelism.data=2', 'parallelism.global_batch_size=16']]
)
def test_every_gpu_of_a_plan_has_its_own_streams_between_sites(tmp_path, layout):
    """Each of eight GPUs sends its shard of the gradient, at 3 MB per 100 ms and stream."""

    def seconds(streams):
        sets = [*layout, f'cluster.transport={{tcp: {{streams: {streams}}}}}']
        [spec] = load_text(PLAN, sets=sets)
        return run(spec.scenario, tmp_path / str(streams))['simulated_seconds'] / 2

    one_stream = 2 * 1.315e9 / 8 / 3e7
    assert seconds(1) - seconds(2) == pytest.approx(one_stream / 2, rel=0.15)


@pytest.mark.usefixtures('no_figures')
def test_the_report_names_the_limit_and_each_transport(tmp_path):
    file = tmp_path / 'far.yaml'
    variants = '\nvariants: {plain: {cluster: {transport: ideal}}, real: {}}'
    file.write_text(text_of(PAIR) + variants)
    results = bosphorus.run(file, out=tmp_path / 'runs', progress=False)
    page = results.report(tmp_path / 'report.md')
    assert 'limited by the TCP window' in page.read_text()
    assert 'cluster.transport' in page.read_text()


def test_a_stall_names_the_dropped_message(tmp_path):
    faults = 'faults: [{link_down: {links: 1-2, at: 0.1 s, until: 0.2 s}}]'
    cluster = f'{PAIR}, {faults}, transport: ideal, retransmit: {{attempts: 1}}'
    scenario = spec_of(cluster).scenario
    with pytest.raises(StalledError, match=r'from device 0 to device 1 was dropped at 0\.1 s'):
        run(scenario, tmp_path)


@pytest.mark.parametrize('latency', ['0 s', '1 us', '2 us'])
@pytest.mark.parametrize(
    'topology', ['gpu_nodes: {workers: 16, nic: per_gpu}', 'multi_site: {sites: 2}']
)
def test_traffic_within_a_gpu_node_stays_there(topology, latency):
    info = build_setup(
        spec_of(f'topology: {{{topology}}}, link: {{latency: {latency}}}').scenario
    ).info
    inside, across = (info.routes.links_of(info.routes.of(9, other)) for other in (12, 3))
    assert info.network.bandwidth[inside].tolist() == [300e9, 300e9]
    assert info.network.target[inside].tolist() == [17, 12]
    assert info.network.bandwidth[across].max() < 300e9


@pytest.mark.parametrize(
    ('link', 'one_way'),
    [('', 0.04), (', link: {bandwidth: 1 Gb/s}', 0.04), (', link: {latency: 1 ms}', 0.002)],
)
def test_phones_are_tens_of_milliseconds_from_their_server(link, one_way):
    info = build_setup(spec_of(f'topology: {{phones: {{clients: 2}}}}{link}', '1 B').scenario).info
    route = info.routes.of(0, 2)
    assert info.routes.routes['latency'][route] == pytest.approx(one_way)


def test_wide_area_loses_messages_and_packets_only_between_cities():
    link = 'link: {message_loss: 10%, packet_loss: 1%}, transport: tcp'
    info = build_setup(spec_of(f'topology: {{wide_area: {{workers: 2}}}}, {link}').scenario).info
    links = info.routes.links_of(info.routes.of(0, 1))
    assert info.network.loss[links].tolist() == [0, 0.1, 0]
    assert info.network.tcp.packet_loss[links].tolist() == [0, 0.01, 0]


def test_check_says_which_links_of_several_sites_the_link_section_sets():
    scenario = spec_of('topology: {multi_site: {sites: 3}}, link: {latency: 80 ms}').scenario
    [note] = cluster_reading(scenario.cluster, build_setup(scenario).hardware)['notes']
    assert 'inside each site' in note
    assert 'joined by 10 Gb/s and 20 ms' in note
