"""From the cluster section to graph, links and devices."""

import numpy as np
import pytest

from bosphorus.simulator.assembly.cluster import build_devices, build_graph, build_network
from bosphorus.simulator.cluster.selectors import nodes_named
from bosphorus.simulator.diagnostics.errors import ScenarioError
from bosphorus.simulator.seeds import Seeds


@pytest.fixture
def world(runs):
    """Build the world of the small scenario with its cluster changed."""

    def build(text='', seed=7):
        [spec] = runs(sets=[f'cluster={{{text}}}'], seed=seed)
        cluster, seeds = spec.scenario.cluster, Seeds(seed)
        graph = build_graph(cluster, seeds)
        network = build_network(cluster, graph, seeds)
        return graph, network, build_devices(cluster, graph, seeds)

    return build


def test_constant_values_apply_to_all_links_and_devices(world):
    graph, network, devices = world(
        'link: {bandwidth: 8 Mb/s, message_loss: 0.1}, device: {speed: 5 flop/s}'
    )
    assert set(network.bandwidth) == {1e6}
    assert set(network.loss) == {0.1}
    assert devices.speed.tolist() == [5.0] * 5
    assert np.isinf(devices.reduce).all()
    assert graph.number_of_nodes() == 6


def test_distributions_are_sampled_once_per_link_for_both_directions(world):
    text = 'link: {bandwidth: {uniform: {low: 1 Mb/s, high: 9 Mb/s}}}'
    _, network, _ = world(text)
    assert (network.bandwidth[::2] == network.bandwidth[1::2]).all()
    assert len(set(network.bandwidth)) == 5
    assert (network.bandwidth == world(text)[1].bandwidth).all()
    assert (network.bandwidth != world(text, seed=8)[1].bandwidth).all()


def test_upload_applies_only_to_hosts_and_overrides_the_topology(world):
    _, network, _ = world(
        'topology: {wide_area: {workers: 4, servers: 1, cities: [Paris, Tokyo]}},'
        ' link: {upload: 8 Mb/s}, overrides: {links: {4-5: {bandwidth: 8 b/s}}}'
    )
    links = zip(network.source.tolist(), network.target.tolist(), strict=True)
    rates = dict(zip(links, network.bandwidth.tolist(), strict=True))
    assert rates[0, 5] == rates[1, 5] == rates[2, 6] == rates[3, 6] == 1e6
    assert rates[5, 0] == rates[6, 3] == rates[5, 6] == rates[6, 5] == 1.25e9
    assert rates[4, 5] == rates[5, 4] == 1.0


def test_overrides_change_the_selected_links_and_devices(world):
    _, network, devices = world(
        'overrides: {links: {0-5: {bandwidth: 8 b/s}, 1>5: {latency: 1 s},'
        ' 2..3-5: {message_loss: 0.5}},'
        ' devices: {1..2: {speed: 7 flop/s}, 2: {speed: 9 flop/s, reduce: 8 b/s}}}'
    )
    links = {(s, t): k for k, (s, t) in enumerate(zip(network.source, network.target, strict=True))}
    assert network.bandwidth[links[0, 5]] == network.bandwidth[links[5, 0]] == 1.0
    assert network.latency[links[1, 5]] == 1.0
    assert network.latency[links[5, 1]] == pytest.approx(5e-5)
    assert network.loss[links[2, 5]] == network.loss[links[5, 3]] == 0.5
    assert devices.speed.tolist() == [1e12, 7.0, 9.0, 1e12, 1e12]
    assert devices.reduce[2] == 1.0


def test_device_kinds_come_from_values_distributions_and_overrides(world):
    assert world()[2].kinds == ()
    assert world('device: {kind: gpu}')[2].kinds == ('gpu',) * 5
    text = 'device: {kind: {choice: {values: [cpu, gpu], weights: [0.6, 0.4]}}}'
    drawn = [world(text, seed=seed)[2].kinds for seed in range(40)]
    assert drawn[7] == world(text, seed=7)[2].kinds
    share = np.mean([kind == 'cpu' for kinds in drawn for kind in kinds])
    assert share == pytest.approx(0.6, abs=0.1)
    some = 'overrides: {devices: {1..2: {kind: tpu}, 2: {kind: gpu}}}'
    assert world(some)[2].kinds == ('', 'tpu', 'gpu', '', '')


@pytest.mark.parametrize(
    ('name', 'message'),
    [
        ('', 'not a valid node selector'),
        ('x', 'not a valid node selector'),
        ('-1', 'not a valid node selector'),
        ('5', "Unknown node '5'"),
        ('2..1', r'is empty\. Use 1\.\.2 instead'),
        ('0..5', r'out of bounds\. Valid node numbers are 0\.\.4'),
    ],
)
def test_invalid_node_selectors_are_rejected(name, message):
    with pytest.raises(ScenarioError, match=message):
        nodes_named(name, 5)


def test_overrides_take_precedence_over_host_speeds_from_a_file(world, tmp_path):
    text = '{"nodes": [{"id": "pi", "speed": "1 Gflop/s"}, {"id": "b"}, {"id": "c", "speed": 5}],'
    (tmp_path / 'n.json').write_text(
        f'{text} "links": [{{"source": "pi", "target": "b"}}, {{"source": "b", "target": "c"}}]}}'
    )
    topology = f'topology: {{file: {{path: {tmp_path / "n.json"}, servers: 1}}}}'
    devices = world(f'{topology}, device: {{speed: 1 Tflop/s}}')[2]
    assert devices.speed.tolist() == [1e9, 1e12, 5.0]
    assert world(f'{topology}, overrides: {{devices: {{0: {{speed: 7 flop/s}}}}}}')[2].speed[0] == 7
