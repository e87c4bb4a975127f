"""A run that meets a limitation says so, and a similar run that does not meet it stays silent."""

import json

import numpy as np
import pytest
import yaml

import bosphorus
from bosphorus.plugin import algorithm
from bosphorus.simulator.diagnostics.notices import collect_warnings
from bosphorus.simulator.scenario.load import load_text
from bosphorus.simulator.training.algorithms import btard

pytestmark = pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning')


def scenario(training='parameter_server', *, cluster=(), rounds=2, **learning):
    return {
        'stop': {'rounds': rounds},
        'cluster': {'topology': {'star': {'workers': 4, 'servers': 1}}, **dict(cluster)},
        'learning': {'data': 'digits', 'model': 'linear', 'optimizer': 'sgd', **learning},
        'training': training,
    }


def server(**options):
    return {'parameter_server': options}


def checked(content):
    """Return the warnings that `check` prints."""
    [spec] = load_text(yaml.safe_dump(content))
    return spec.warnings


def summary_of(content, out):
    bosphorus.run(content, out=out, jobs=1, progress=False)
    [file] = out.rglob('summary.json')
    return json.loads(file.read_text())


def resilience(partition):
    content = scenario({'resilience': {'aggregation': 'median'}}, partition=partition)
    return {**content, 'stop': {}, 'cluster': {'topology': {'star': {'workers': 7}}}}


def epidemic(receivers):
    training = {'gossip': {'protocol': {'epidemic': {'receivers': receivers}}}}
    return scenario(training, cluster={'topology': {'ring': {'workers': 6}}})


def attacked(content, attack):
    return {**content, 'adversary': {'workers': {'nodes': [0], 'attack': attack}}}


def planned(optimizer):
    cluster = {'topology': {'gpu_nodes': {'workers': 1}}, 'device': {'preset': 'A100'}}
    content = scenario('single_worker', cluster=cluster, optimizer=optimizer, simulate_as='gpt2')
    return {**content, 'parallelism': {'global_batch_size': 8}}


SIZE = {'parameters': '25M', 'flops': '4 Gflop'}
NORMALIZED = {'mlp': {'hidden': [8], 'batch_norm': True}}
WIDE = {'mlp': {'hidden': [256, 256]}}
RANK_4 = server(compression=[{'powersgd': {'rank': 4}}])

CASES = {
    'size without flops': (
        scenario(simulate_as={'parameters': '25M'}),
        scenario(simulate_as=SIZE),
        'approximate_costs',
        'has no `flops`',
    ),
    'size without parameters': (
        scenario(simulate_as={'flops': '4 Gflop'}),
        scenario(simulate_as='resnet50'),
        'approximate_costs',
        'has no `parameters`',
    ),
    'memory without activations': (  # 200 MB of weights and gradients
        scenario(simulate_as=SIZE, cluster={'device': {'memory': '500 MB'}}),
        scenario(simulate_as=SIZE, cluster={'device': {'memory': '80 GB'}}),
        'approximate_costs',
        'omits activations',
    ),
    'low rank of a narrow proxy': (  # (4 * (64 + 10) + 10) / 650
        scenario(RANK_4, simulate_as='gpt2'),
        scenario(RANK_4, simulate_as='gpt2', model=WIDE),
        'ineffective_compression',
        'but 47% of those',
    ),
    'full rank': (
        scenario(server(compression=[{'powersgd': {'rank': 32}}])),
        scenario(RANK_4),
        'ineffective_compression',
        'Reduce `rank`',
    ),
    'k above the dimension': (
        scenario(server(compression=[{'top_k': {'k': 5000}}])),
        scenario(server(compression=[{'top_k': {'fraction': 1.0}}])),
        'ineffective_compression',
        'keeps all 650 values',
    ),
    'k slightly above the dimension': (
        scenario(server(compression=[{'top_k': {'k': 650}}])),
        scenario(server(compression=[{'top_k': {'k': 649}}])),
        'ineffective_compression',
        'Reduce `k`',
    ),
    'attack on a model with running statistics': (
        attacked(scenario(model=NORMALIZED), 'sign_flip'),
        attacked(scenario(model=NORMALIZED), 'label_flip'),
        'assumption_violated',
        'does not alter the running statistics',
    ),
    'running statistics without attackers': (
        attacked(scenario(model=NORMALIZED), 'sign_flip'),
        scenario(model=NORMALIZED) | {'adversary': {'workers': {'count': 0, 'attack': 'zero'}}},
        'assumption_violated',
        'does not alter the running statistics',
    ),
    'plan without Adam': (planned('sgd'), planned('adamw'), 'approximate_costs', 'sgd keeps 0'),
    'capped local steps': (  # 2^14 > 10,000 > 2^13
        scenario(server(local_steps=1, local_growth=2), rounds=15),
        scenario(server(local_steps=1, local_growth=2), rounds=14),
        'limit_reached',
        '10,000 local steps',
    ),
    'more receivers than neighbors': (epidemic(3), epidemic(2), 'limit_reached', '6 of 6 peers'),
    'resilience on non-IID data': (
        resilience({'shards': {'per_worker': 2}}),
        resilience('shared'),
        'assumption_violated',
        '`partition: shared`',
    ),
}


@pytest.mark.slow
@pytest.mark.parametrize(('limited', 'unaffected', 'kind', 'phrase'), CASES.values(), ids=CASES)
def test_check_warns_only_where_the_limitation_applies(limited, unaffected, kind, phrase):
    [warning] = checked(limited)
    assert warning.kind == kind
    assert phrase in warning
    assert not checked(unaffected)


@pytest.mark.slow
def test_run_stores_the_warning_of_check_once(tmp_path):
    limited = CASES['size without flops'][0]
    assert summary_of(limited, tmp_path)['warnings'] == list(checked(limited))


@algorithm
def train_head(node):
    """Train only the last layer."""
    for _ in node.rounds():
        trained = yield node.train(node.model, 1, layers=list(node.layers)[-1:])
        node.apply((yield node.all_reduce(trained - node.model)))


def outage(topology, fault, **selection):
    faults = [{fault: {**selection, 'at': '0 s', 'until': '1 s'}}]
    return {
        'cluster': {'topology': {topology: {'workers': 5}}, 'faults': faults},
        'training': {'collective': {'algorithm': 'master_worker', 'bytes': '1 kB'}},
    }


def gauntlet(rule, **options):
    return scenario({'gauntlet': {'inner_steps': 1, 'aggregation': rule, **options}})


def random_out(degree):
    overlay = {'random_out': {'degree': degree}}
    return scenario({'gossip': {'protocol': 'push_sum', 'overlay': overlay}})


def returning(attack):
    faults = [{'churn': {'devices': 1, 'at': '0 s', 'until': '1 s'}}]
    cluster = {'topology': {'star': {'workers': 2}}, 'faults': faults}
    return attacked(scenario('all_reduce', cluster=cluster), attack)


def partly_silent(timeout):
    content = gauntlet({'trimmed_mean': {'f': 1}}, timeout=timeout, guarded=False)
    content['cluster']['overrides'] = {'devices': {'0..1': {'speed': '10 kflop/s'}}}
    return content


def slowed(factor, name, **selection):
    content = outage('star', name, factor=factor, **selection)
    if name == 'slow_nodes':
        content['cluster'] |= {'faults': [], 'stragglers': {name: {'factor': factor, **selection}}}
    content['training']['collective']['work'] = '1 Mflop'
    return content


SLOWDOWNS = {
    'slow_link': {'links': '0-5'},
    'slow_device': {'devices': 0},
    'slow_nodes': {'count': 1},
}
RUN_CASES = {  # each of the four workers has about 360 samples
    **{
        f'{name} that speeds up': (
            slowed(0.5, name, **selection),
            slowed(2, name, **selection),
            'ambiguous_key',
        )
        for name, selection in SLOWDOWNS.items()
    },
    'batch above the shard': (
        scenario(batch_size=512),
        scenario(batch_size=360),
        'oversized_batch',
    ),
    'batch above the shard, by epochs': (
        scenario({'fedavg': {'local_steps': 1}}, batch_size=512),
        scenario({'fedavg': {'local_epochs': 1}}, batch_size=512),
        'oversized_batch',
    ),
    'frozen layers of a proxy': (
        scenario(train_head, model='mlp', simulate_as=SIZE),
        scenario(train_head, model='mlp'),
        'approximate_costs',
    ),
    'norms that gauntlet equalizes': (
        gauntlet({'cge': {'f': 0}}),
        gauntlet('median'),
        'rule_bypassed',
    ),
    'too few contributions': (partly_silent('1 s'), partly_silent('1 h'), 'empty_rounds'),
    'more out-neighbors than peers': (random_out(4), random_out(3), 'limit_reached'),
    'state from an attacker': (
        returning('sign_flip'),
        returning('label_flip'),
        'assumption_violated',
    ),
}


@pytest.mark.slow
@pytest.mark.parametrize(('limited', 'unaffected', 'kind'), RUN_CASES.values(), ids=RUN_CASES)
def test_run_warns_only_where_the_limitation_applies(limited, unaffected, kind, tmp_path):
    assert kind in summary_of(limited, tmp_path / 'limited')['warning_kinds']
    assert 'warnings' not in summary_of(unaffected, tmp_path / 'unaffected')


@pytest.mark.torch
@pytest.mark.parametrize(
    ('training', 'learning'),
    [('all_reduce', {'simulate_as': SIZE}), ('all_reduce', {})],
)
def test_frozen_parameters_charged_as_trained_get_a_warning(training, learning, tmp_path):
    nn = pytest.importorskip('torch').nn

    def frozen_base(task):
        """Build two layers, of which only the second is trained."""
        base = nn.Linear(64, 8).requires_grad_(False)
        return nn.Sequential(nn.Flatten(), base, nn.Linear(8, 8), nn.Linear(8, 10))

    cluster = {'topology': {'star': {'workers': 2}}}
    summary = summary_of(
        scenario(training, cluster=cluster, model=frozen_base, **learning), tmp_path
    )
    warns = bool(learning)
    assert ['frozen parameters' in text for text in summary.get('warnings', [])] == [True] * warns


def test_centered_clipping_warns_if_it_does_not_converge(monkeypatch):
    parts = np.float32([[0.0], [0.2], [0.1], [50.0]])
    with collect_warnings() as messages:
        btard.centered_clip(1.0, *parts)
        assert not messages
        monkeypatch.setattr(btard, 'MAX_ITERATIONS', 1)
        btard.centered_clip(1.0, *parts)
    assert [message.kind for message in messages] == ['limit_reached']


def test_custom_algorithm_with_running_statistics_and_little_memory_warns(tmp_path):
    @algorithm
    def undeclared(node):
        """Apply the aggregate of all gradients."""
        for _ in node.rounds():
            node.apply((yield node.all_reduce((yield node.gradient(node.model)))))

    content = scenario(undeclared, model=NORMALIZED, cluster={'device': {'memory': '50 kB'}})
    content['training'] = {undeclared: {'aggregation': 'sign_majority'}}
    assert summary_of(content, tmp_path)['warning_kinds'] == ['approximate_costs', 'rule_bypassed']


@pytest.mark.slow
@pytest.mark.parametrize(
    ('devices', 'listed', 'kinds'),
    [
        ([1, 2, 3, 4], 'sessions', ['skipped_input']),
        ([0, 1, 2, 3], 'sessions', None),
        ([1], 'absences', None),
    ],
)
def test_churn_trace_that_does_not_match_the_workers_warns(devices, listed, kinds, tmp_path):
    trace = tmp_path / 'trace.csv'
    trace.write_text('device,from,to\n' + ''.join(f'{device},0,50\n' for device in devices))
    faults = [{'churn': {'trace': str(trace), 'listed': listed}}]
    content = scenario('fedavg', cluster={'faults': faults})
    assert summary_of(content, tmp_path / 'runs').get('warning_kinds') == kinds


@pytest.mark.slow
@pytest.mark.parametrize(
    ('distance', 'rule', 'kinds'),
    [(2, 'weighted', ['skipped_mixing']), (1, 'weighted', None), (2, 'median', None)],
)
def test_mixing_with_nodes_that_are_not_neighbors_warns(distance, rule, kinds, tmp_path):
    @algorithm
    def shifted(node):
        """Mix with the two peers at a fixed distance on the ring."""
        peers = [(node.id + distance) % 6, (node.id - distance) % 6]
        for _ in node.rounds():
            trained = yield node.train(node.model)
            node.send(peers, model=trained)
            node.model = yield node.mix((yield node.collect('model', senders=peers)), own=trained)

    content = scenario(cluster={'topology': {'ring': {'workers': 6}}})
    content['training'] = {shifted: {'aggregation': rule}}
    assert summary_of(content, tmp_path).get('warning_kinds') == kinds


@pytest.mark.slow
@pytest.mark.parametrize(('median', 'kinds'), [(1000, ['limit_reached']), (2, None)])
def test_sampled_epochs_above_the_limit_warn(median, kinds, tmp_path):
    epochs = {'lognormal': {'median': median, 'sigma': 0.5}}
    content = scenario({'fedavg': {'local_epochs': epochs}}, data='iris', rounds=1)
    assert summary_of(content, tmp_path).get('warning_kinds') == kinds
