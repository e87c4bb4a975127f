"""The default f, added Byzantine workers, and variants for the rules of plug-ins."""

import numpy as np
import pytest
from scipy.stats import hypergeom

from bosphorus.simulator.assembly.adversary import adversary_of
from bosphorus.simulator.assembly.setup import build_setup
from bosphorus.simulator.diagnostics.errors import ScenarioError
from bosphorus.simulator.registry.plugins import use_plugins
from bosphorus.simulator.scenario import load_text
from bosphorus.simulator.scenario.tools.editors import scenario_schema
from bosphorus.simulator.seeds import Seeds

BASE = """\
stop: {rounds: 2}
cluster: {topology: {star: {workers: 13, servers: 1}}}
learning: {data: digits, model: linear, optimizer: {sgd: {lr: 0.1}}}
training: {parameter_server: {aggregation: trimmed_mean}}
adversary: {workers: {count: 3, attack: sign_flip}}
"""
RULE = 'training.parameter_server.aggregation'
PLUGIN = """
def needs_f(vectors, *, f: int):
    return vectors[f:].mean(axis=0)

def has_default(vectors, *, f: int = 1):
    return vectors[f:].mean(axis=0)

BOSPHORUS = {'aggregation': {'needs_f': needs_f, 'has_default': has_default}}
"""


def load(*sets, text=BASE):
    [spec] = load_text(text, sets=sets)
    return spec


def rule_of(spec):
    [options] = spec.resolved['training'].values()
    return options['aggregation']


@pytest.fixture
def plugin(tmp_path):
    (tmp_path / 'rules.py').write_text(PLUGIN)
    with use_plugins([tmp_path / 'rules.py']):
        yield


@pytest.mark.slow
@pytest.mark.parametrize(
    ('written', 'resolved'),
    [
        ('krum', {'krum': {'f': 3}}),
        ('{krum: {f: 1}}', {'krum': {'f': 1}}),
        ('{multi_krum: {keep: 2}}', {'multi_krum': {'f': 3, 'keep': 2}}),
        (
            '{nnm: {f: 2, rule: trimmed_mean}}',
            {'nearest_neighbor_mixing': {'f': 2, 'rule': {'trimmed_mean': {'f': 2}}}},
        ),
        ('needs_f', {'needs_f': {'f': 3}}),
        ('has_default', {'has_default': {'f': 1}}),
    ],
)
@pytest.mark.usefixtures('plugin')
def test_f_defaults_to_the_number_of_byzantine_workers(written, resolved):
    assert rule_of(load(f'{RULE}={written}')) == resolved


@pytest.mark.parametrize(
    ('nodes', 'f'), [('fraction: 0.2', 2), ('nodes: 0..3', 4), ('count: 0', 0)]
)
def test_default_f_is_the_byzantine_count_however_it_is_specified(nodes, f):
    assert rule_of(load(text=BASE.replace('count: 3', nodes))) == {'trimmed_mean': {'f': f}}


def test_without_attackers_f_is_zero():
    spec = load('adversary.workers.count=0')
    assert rule_of(spec) == {'trimmed_mean': {'f': 0}}
    assert not spec.warnings


def test_a_default_f_that_the_rule_cannot_take_is_an_error():
    with pytest.raises(ScenarioError, match='n=13 and f=7'):
        load('adversary.workers.count=7')


def test_a_searched_rule_gets_the_default_f():
    spec = load().with_values({tuple(RULE.split('.')): 'krum'})
    assert rule_of(spec) == {'krum': {'f': 3}}


@pytest.mark.slow
def test_editors_do_not_require_f():
    rules = scenario_schema()['$defs']['aggregation_rule']['anyOf']
    assert 'krum' in [choice.get('const') for choice in rules]
    assert 'clipping' not in [choice.get('const') for choice in rules]  # its radius is required


GOSSIP = """\
stop: {rounds: 2}
cluster: {topology: {torus: {workers: 16}}}
learning: {data: digits, model: linear, optimizer: {sgd: {lr: 0.1}}}
training: {gossip: {aggregation: trimmed_mean}}
adversary: {peers: {attack: sign_flip}}
"""


@pytest.mark.parametrize(('nodes', 'f'), [('[0, 10]', 1), ('[0, 2, 3]', 2), ('[1, 4, 6, 9]', 2)])
def test_in_gossip_f_is_per_neighborhood(nodes, f):
    spec = load(f'adversary.peers.nodes={nodes}', text=GOSSIP)
    assert rule_of(spec) == {'trimmed_mean': {'f': f}}
    surrounded = nodes == '[1, 4, 6, 9]'  # the neighbors of peer 5
    assert (
        any('up to 4 of its inputs are Byzantine' in text for text in spec.warnings) == surrounded
    )


def sampled(clients_per_round, byzantine):
    return load(
        'cluster.topology.star.workers=100',
        f'training={{fedavg: {{clients_per_round: {clients_per_round}, aggregation: krum}}}}',
        f'adversary.workers.count={byzantine}',
    )


def test_under_client_sampling_f_bounds_one_round():
    spec = sampled(20, 10)
    assert rule_of(spec)['krum']['f'] == hypergeom(100, 10, 20).ppf(0.99) == 5
    assert '0.99 quantile' in spec.default_f['meaning']
    assert rule_of(sampled(100, 10))['krum']['f'] == 10


def test_a_bound_beyond_the_rules_tolerance_is_lowered_with_a_warning():
    spec = sampled(10, 20)
    assert rule_of(spec)['krum']['f'] == 3
    assert 'the maximum that the rule allows' in spec.default_f['meaning']
    assert f'up to {hypergeom(100, 20, 10).ppf(0.99):.0f} of its inputs' in spec.warnings[0]


def shards_by_role(spec):
    built = build_setup(spec.scenario)
    world, setup = built.cluster, built.learning
    adversary = adversary_of(spec.scenario, world.graph, Seeds(spec.seed))
    attackers = adversary.among(range(world.workers))
    honest = [shard for worker, shard in enumerate(setup.shards) if worker not in attackers]
    return honest, [setup.shards[worker] for worker in attackers], setup.data


def test_added_workers_leave_the_honest_workers_and_their_data_unchanged():
    skew = 'learning.partition={gamma_similarity: {gamma: 0.0}}'
    expected, _, data = shards_by_role(load(skew, 'adversary.workers.count=0'))
    for count in (1, 4):
        spec = load(skew, 'adversary.workers.added=true', f'adversary.workers.count={count}')
        honest, byzantine, _ = shards_by_role(spec)
        assert [shard.tolist() for shard in honest] == [shard.tolist() for shard in expected]
        assert [len(np.unique(data.train.targets[shard])) for shard in byzantine] == [10] * count
        assert rule_of(spec) == {'trimmed_mean': {'f': count}}
        assert load(text=spec.yaml).resolved == spec.resolved


@pytest.mark.parametrize(
    ('text', 'message'),
    [
        (BASE.replace('count: 3', 'fraction: 0.2, added: true'), 'Use `count` instead'),
        (BASE.replace('count: 3', 'count: 13, holds_data: false'), 'none would hold'),
    ],
)
def test_added_and_holds_data_are_rejected_where_they_cannot_work(text, message):
    with pytest.raises(ScenarioError, match=message):
        load(text=text)


def test_workers_cannot_be_added_to_a_topology_from_a_file(tmp_path):
    (tmp_path / 'ring.csv').write_text('source,target\n0,1\n1,2\n2,3\n3,0\n')
    text = GOSSIP.replace('torus: {workers: 16}', f'file: {{path: {tmp_path / "ring.csv"}}}')
    with pytest.raises(ScenarioError, match='`workers` option, which file does not have'):
        load('adversary.peers={count: 1, added: true}', text=text)


TEMPLATE = """\
variants:
  has_default: {}
  $plugin_rule: {training: {parameter_server: {aggregation: $plugin_rule}}}
  $plugin_rule, f 2: {training: {parameter_server: {aggregation: {$plugin_rule: {f: 2}}}}}
"""


@pytest.mark.usefixtures('plugin')
def test_a_template_variant_is_repeated_for_each_plugin_rule():
    assert {spec.variant: rule_of(spec) for spec in load_text(BASE + TEMPLATE)} == {
        'has_default': {'trimmed_mean': {'f': 3}},
        'needs_f': {'needs_f': {'f': 3}},
        'has_default (plug-in)': {'has_default': {'f': 1}},
        'needs_f, f 2': {'needs_f': {'f': 2}},
        'has_default, f 2': {'has_default': {'f': 2}},
    }


def test_a_template_variant_is_dropped_without_plugins():
    assert load(text=BASE + TEMPLATE).variant == 'has_default'
    with pytest.raises(ScenarioError, match='no plug-in defines a rule'):
        load(text=BASE + TEMPLATE.replace('  has_default: {}\n', ''))
