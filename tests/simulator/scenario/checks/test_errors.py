"""What the sections must be together."""

import pytest

from bosphorus.simulator.assembly.predictions import predict_metrics
from bosphorus.simulator.assembly.setup import build_run_info
from bosphorus.simulator.scenario import load_text

STUDY = """\
name: study
cluster:
  topology: {star: {workers: 8}}
  link: {bandwidth: 10 Gb/s, latency: 50 us}
training: {collective: {algorithm: ring, bytes: 100 MB}}
"""


def test_a_valid_scenario_passes(runs):
    assert len(runs()) == 1


@pytest.mark.slow
@pytest.mark.parametrize(
    ('old', 'new', 'message'),
    [
        ('stop: {rounds: 3}\n', '', 'x.yaml:2:1: error: stop: Missing required key. Set'),
        ('stop: {rounds: 3}', 'stop: {}', 'x.yaml:4:1: error: stop: Missing required key. Set'),
        (
            'servers: 1',
            'servers: 0',
            'x.yaml:11:12: error: training.parameter_server: This algorithm requires a server',
        ),
        (
            '{aggregation: mean}',
            '{shards: 651}',
            (
                'x.yaml:11:12: error: training.parameter_server: `shards` must be at most the '
                'number of model parameters (650), found 651'
            ),
        ),
        (
            'workers: 4',
            'workers: 0',
            'x.yaml:6:30: error: cluster.topology.star.workers: Expected a value of at least 1',
        ),
        (
            'workers: 4',
            'workers: 9000000',
            'cluster.topology.star.workers: Expected a value of at most',
        ),
        (
            'star: {workers: 4, servers: 1}',
            'fat_tree: {workers: 4, servers: 1, ports: 3}',
            'x.yaml:6:14: error: cluster.topology.fat_tree: ',
        ),
        (
            'workers: 4, servers: 1}}\nlearning:\n',
            'workers: 12, servers: 1}}\nlearning:\n  partition: {dirichlet: {alpha: 0.0001}}\n',
            'x.yaml:8:15: error: learning.partition.dirichlet: `alpha: 0.0001` leaves',
        ),
        ('workers: 4', 'workers: 2000', 'x.yaml:7:1: error: learning.partition.iid: '),
        (
            'star: {workers: 4, servers: 1}}\n',
            'mesh: {workers: 4, servers: 1}}\n  link: {upload: 1 Mb/s}\n',
            (
                'x.yaml:7:10: error: cluster.link.upload: `upload` sets the bandwidth from hosts '
                'to switches, but this topology has no switch. Use `cluster'
            ),
        ),
        (
            'learning:\n',
            '  stragglers: {slow_nodes: {factor: 2.0, count: 6}}\nlearning:\n',
            (
                'x.yaml:7:16: error: cluster.stragglers.slow_nodes: `count` must be at most the '
                'number of devices (5), found 6.'
            ),
        ),
        (
            'learning:\n',
            '  stragglers: {slow_nodes: {factor: 2.0}}\nlearning:\n',
            (
                'x.yaml:7:16: error: cluster.stragglers.slow_nodes: Exactly one of `nodes` and '
                '`count` must be set.'
            ),
        ),
    ],
)
def test_inconsistent_settings_are_rejected(small, wrong, old, new, message):
    assert any(message in line for line in wrong(small.replace(old, new)))


def test_every_invalid_override_is_reported(small, wrong):
    overrides = '{links: {0-1: {}, 4-*: {}, x: {}}, devices: {7: {}, 3..2: {}, "*": {}}}'
    found = wrong(small.replace('learning:\n', f'  overrides: {overrides}\nlearning:\n'))
    assert [
        line.partition(' error: cluster.overrides.')[2].partition(':')[0] for line in found
    ] == [
        'links.0-1',
        'links.x',
        'devices.7',
        'devices.3..2',
    ]


def test_batch_norm_rejects_a_batch_of_one(small, wrong):
    text = small.replace('model: linear', 'model: {mlp: {batch_norm: true}}\n  batch: {2: 1}')
    [line] = wrong(text)
    assert line.startswith(
        'x.yaml:10:3: error: learning.batch_size: The batch size must be at least 2, because '
        'batch normalization of a single sample always returns 0.'
    )
    load_text(text.replace('mlp', 'cnn'))  # a map has many places


def test_a_training_algorithm_requires_a_learning_section(small, wrong):
    text = small[: small.index('learning:')] + 'training: parameter_server\n'
    [line] = wrong(text)
    assert line.startswith(
        'x.yaml:2:1: error: learning: Missing required key. parameter_server trains'
    )


def test_a_workload_without_a_model_rejects_unused_sections(wrong):
    text = STUDY + 'stop: {rounds: 3, time: 1 s}\nevaluate: {every: 1 epoch}\n'
    assert wrong(text) == [
        (
            'x.yaml:6:8: error: stop.rounds: collective does not support this stop condition. '
            'Use `stop.time`.'
        ),
        (
            'x.yaml:7:1: error: evaluate: collective trains no model, so it does not use '
            'this section. Remove it.'
        ),
    ]


def test_a_resolved_workload_scenario_loads_unchanged():
    from bosphorus.simulator.scenario import load_text

    [spec] = load_text(STUDY)
    assert load_text(spec.yaml)[0].resolved == spec.resolved


def test_ring_prediction_matches_its_closed_form():
    """info.md: m = 8, 100 MB, 10 Gb/s, 50 us a link."""
    from bosphorus.simulator.scenario import load_text

    [spec] = load_text(STUDY, sets=['cluster.transport=ideal'])
    figures = predict_metrics(spec.scenario)
    assert figures['collective_seconds'] == pytest.approx(0.1414, rel=1e-9)
    assert figures['bytes'] == pytest.approx(1.4e9)


@pytest.mark.parametrize(
    ('attack', 'counts'),
    [('sign_flip', True), ('rush', True), ('flood', False), ('withhold', False)],
)
def test_traffic_is_not_predicted_with_flooding_or_silent_workers(runs, attack, counts):
    [spec] = runs(f'adversary: {{workers: {{count: 1, attack: {attack}}}}}')
    assert ('bytes' in predict_metrics(spec.scenario)) is counts


def test_the_longest_route_may_be_between_any_two_workers():
    from bosphorus.simulator.scenario import load_text

    text = (
        'cluster: {topology: {star: {workers: 4}}, link: {latency: 1 ms}, '
        'overrides: {links: {1..2-4: {latency: 10 ms}}}}\n'
        'training: {collective: {algorithm: all_to_all, bytes: 1 B}}'
    )
    assert build_run_info(load_text(text)[0].scenario).latency == pytest.approx(0.02)


def test_run_info_describes_the_cluster_and_the_model(runs):
    more = 'vary: {learning.simulate_as: [{parameters: 65k, flops: 1 Mflop}]}'
    info = build_run_info(runs(more)[0].scenario)
    assert (info.workers, info.servers, info.parameters, info.rounds) == (4, 1, 650, 3)
    assert info.latency == pytest.approx(1e-4)
    assert info.scale.bytes == 100
    assert info.scale.flops > 1


def test_an_epoch_limit_determines_the_round_count(runs):
    """1442 samples in batches of 4 x 32."""
    epochs = ['stop={epochs: 2}', 'stop.rounds=']
    assert build_run_info(runs(sets=epochs)[0].scenario).rounds == 23
    four = [*epochs, 'training.parameter_server.local_steps=4']
    assert build_run_info(runs(sets=four)[0].scenario).rounds == 6
    assert build_run_info(runs(sets=[*epochs, 'stop.loss=0.5'])[0].scenario).rounds is None
