"""A prediction either equals what the run measures, or is marked as approximate."""

import json

import pytest
from click.testing import CliRunner

from bosphorus.simulator.assembly.predictions import predict_metrics
from bosphorus.simulator.cli.check import check
from bosphorus.simulator.diagnostics.notices import collect_warnings
from bosphorus.simulator.keys.schema import Scenario
from bosphorus.simulator.registry import COLLECTIVES
from bosphorus.simulator.training.basics.prediction import collective_time
from bosphorus.simulator.training.basics.prediction.approximate import approximate_names
from tests.simulator.training.conftest import NO_TRACES, run

TOPOLOGIES = {
    'star': {'workers': 7},
    'fat_tree': {'workers': 16},
    'torus': {'workers': 9},
    'dumbbell': {'workers': 8},
    'gpu_nodes': {'workers': 12, 'gpus_per_node': 4},
    'tree': {'workers': 16, 'arity': 4, 'oversubscription': 4},
}
LINK = {'bandwidth': '10 Gb/s', 'latency': '20 us'}
VARIATIONS = {
    'fair': {},
    'fifo': {'sharing': 'fifo'},
    'none': {'sharing': 'none'},
    'reduce': {'device': {'reduce': '1 GB/s'}},
    'latencies': {'link': {**LINK, 'latency': {'uniform': {'low': '1 us', 'high': '1 ms'}}}},
    'bandwidths': {'link': {**LINK, 'bandwidth': {'uniform': {'low': '1 Gb/s', 'high': '9 Gb/s'}}}},
}


def scenario(topology, algorithm, work='0 flop', **cluster):
    return Scenario.model_validate(
        {
            'name': 'prediction',
            'cluster': {'topology': {topology: TOPOLOGIES[topology]}, 'link': LINK, **cluster},
            'training': {'collective': {'algorithm': algorithm, 'bytes': '3 MB', 'work': work}},
            'record': NO_TRACES,
        }
    )


def cases():
    for topology in TOPOLOGIES:
        for name in VARIATIONS:
            quick = (topology, name) in {('star', 'fair'), ('gpu_nodes', 'fair')}
            yield pytest.param(topology, name, marks=[] if quick else [pytest.mark.slow])


@pytest.mark.slow
@pytest.mark.parametrize(('topology', 'variation'), list(cases()))
def test_a_time_that_is_not_marked_is_exact(tmp_path, topology, variation):
    wrong = {}
    for algorithm in COLLECTIVES:
        made = scenario(topology, algorithm, **VARIATIONS[variation])
        summary = run(made, tmp_path / algorithm)
        times = summary['predicted']['collective_seconds'], summary['collective']['seconds']
        if not summary['approximate'] and times[0] != pytest.approx(times[1], rel=1e-6):
            wrong[algorithm] = times
    assert not wrong


@pytest.mark.parametrize(
    ('topology', 'algorithm'),
    [('star', 'master_worker'), ('star', 'double_binary_tree'), ('dumbbell', 'ring')],
)
def test_exact_predictions_are_not_marked(topology, algorithm):
    assert approximate_names(predict_metrics(scenario(topology, algorithm))) == []


@pytest.mark.parametrize(
    ('cluster', 'names'),
    [
        ({'link': {'jitter': {'exponential': {'mean': '1 ms'}}}}, []),
        ({'stragglers': {'lognormal': {'sigma': 0.3}}}, []),
        ({'overrides': {'devices': {'0': {'speed': '1 Gflop/s'}}}}, []),
        ({'sharing_tolerance': '1 us'}, []),
        ({'link': {'message_loss': 0.1}}, ['bytes']),
        ({'faults': [{'device_down': {'devices': 0, 'at': '0 s', 'until': '1 s'}}]}, ['bytes']),
    ],
)
def test_settings_that_closed_forms_leave_out_mark_the_prediction(cluster, names):
    predictions = predict_metrics(scenario('star', 'ring', work='1 Mflop', **cluster))
    assert approximate_names(predictions) == [*names, 'collective_seconds']


def checked(tmp_path, text, *arguments):
    (tmp_path / 'case.yaml').write_text(text)
    return CliRunner().invoke(check, [str(tmp_path / 'case.yaml'), *arguments])


@pytest.mark.slow
def test_check_marks_the_double_binary_tree_between_gpu_nodes(tmp_path):
    text = """
cluster:
  topology: {gpu_nodes: {workers: 128, nic: per_box, intra_node_bandwidth: 300 GB/s}}
  link: {bandwidth: 200 Gb/s, latency: 5 us}
training: {collective: {algorithm: double_binary_tree, bytes: 1 GB}}
"""
    output = checked(tmp_path, text).output
    assert '~168.837 ms' in output
    assert '~ marks an approximate' in output
    assert '~254 GB' not in output
    (run_,) = json.loads(checked(tmp_path, text, '--json').output)['scenarios'][0]['runs']
    assert run_['approximate'] == ['collective_seconds']


LLAMA = """
stop: {rounds: 1}
cluster:
  topology: {gpu_nodes: {workers: 4}}
  device: {speed: 400 Tflop/s, memory: 30 GB}
learning:
  data: digits
  model: {mlp: {hidden: [16]}}
  optimizer: adam
  batch_size: 1
  simulate_as: llama_7b
training: {model_parallel: {placement: heft}}
"""


def test_check_rejects_a_placement_that_does_not_fit(tmp_path):
    message = str(checked(tmp_path, LLAMA).exception)
    assert "Operation 'block 32/forward' does not fit" in message
    assert 'requires 3.558 GB' in message
    assert 'share requires 29.12 GB' in message


def test_check_shows_the_least_memory_of_a_placement_that_fits(tmp_path):
    output = checked(tmp_path, LLAMA, '--set', 'cluster.device.memory=40 GB').output
    assert '~29.12 GB' in output
    assert 'the placement may need more' in output


@pytest.mark.parametrize('method', ['heft', 'hash', 'simulated_annealing'])
def test_check_rejects_an_operation_graph_that_does_not_fit(tmp_path, method):
    text = f"""
cluster: {{topology: {{star: {{workers: 2}}}}, device: {{memory: 200 MB}}}}
training: {{placement: {{graph: {{layered: {{levels: 4, width: 4}}}}, method: {method}}}}}
"""
    assert 'another placement method or increase the device memory' in str(
        checked(tmp_path, text).exception
    )
    assert checked(tmp_path, text, '--set', 'cluster.device.memory=10 GB').exit_code == 0


def test_no_time_is_predicted_where_routes_take_too_long_to_find(monkeypatch):
    monkeypatch.setattr(collective_time, 'MAX_SEARCHED', 10)
    with collect_warnings() as warnings:
        predictions = predict_metrics(scenario('torus', 'double_binary_tree'))
    assert predictions == {'bytes': 2 * 8 * 3e6}
    assert warnings == []


def test_a_fat_tree_uses_all_its_paths_by_default(tmp_path):
    default, ecmp, shortest = (
        run(scenario('fat_tree', 'butterfly', **cluster), tmp_path / str(k))['simulated_seconds']
        for k, cluster in enumerate([{}, {'routing': 'ecmp'}, {'routing': 'shortest'}])
    )
    assert default == ecmp < 0.95 * shortest
