"""A component owns its options, tallies and warnings, also if it comes from a plug-in."""

import inspect
import sys
from functools import wraps

import networkx as nx
import pytest
import yaml

from bosphorus.plugin import (
    Formula,
    Properties,
    RoundOptions,
    Server,
    TrainingProperties,
    algorithm,
    federated,
    sgd,
    warn,
)
from bosphorus.simulator.diagnostics.errors import PluginError, ScenarioError
from bosphorus.simulator.registry import KINDS, PROTOCOLS
from bosphorus.simulator.registry.interactive import Component
from bosphorus.simulator.registry.plugins import use_plugins
from bosphorus.simulator.scenario import load_text
from bosphorus.simulator.training.basics.options import RESERVED
from tests.simulator.training.conftest import model, run

LEARNING = {'data': {'blobs': {'samples': 200}}, 'model': 'linear', 'optimizer': 'sgd'}

PACKAGE = """
from bosphorus.plugin import algorithm, warn


def before(info, *, pause, **_):
    warn(f'{info.workers} workers will pause for {pause:g} s.', kind='will_pause')


def after(run, **_):
    warn(f'Paused for {run.tallies["paused"]:g} s in {run.rounds} rounds.', kind='has_paused')


@algorithm(uses=('contribution', 'all_reduce', 'apply'), warnings=before, diagnose=after)
def pausing(node, *, pause: float = 1.0):
    for _ in node.rounds():
        yield node.sleep(pause)
        node.tally('paused', pause)
        gradient = yield node.contribution(node.model)
        node.apply((yield node.all_reduce(gradient)))


BOSPHORUS = {'training': {'pausing': pausing}}
"""


def load(training, **sections):
    content = {
        'stop': {'rounds': 3},
        'cluster': {'topology': {'star': {'workers': 4, 'servers': 1}}, 'transport': 'ideal'},
        'learning': LEARNING,
        'training': training,
    }
    [spec] = load_text(yaml.safe_dump(content | sections))
    return spec


@pytest.fixture
def installed_package(tmp_path, monkeypatch):
    metadata = tmp_path / 'site' / 'pausing_sgd-1.0.dist-info'
    metadata.mkdir(parents=True)
    (metadata / 'METADATA').write_text('Name: pausing-sgd\nVersion: 1.0\n')
    (metadata / 'entry_points.txt').write_text('[bosphorus]\npausing = pausing_sgd\n')
    (metadata.parent / 'pausing_sgd.py').write_text(PACKAGE)
    monkeypatch.syspath_prepend(metadata.parent)
    with use_plugins([]):
        yield
    del sys.modules['pausing_sgd']


@pytest.mark.usefixtures('installed_package')
@pytest.mark.parametrize('stop', [{'rounds': 3}, {'time': '35 s'}])
def test_an_installed_algorithm_stores_both_warnings(stop, tmp_path):
    spec = load({'pausing': {'pause': 10}}, stop=stop)
    assert '4 workers will pause for 10 s.' in spec.warnings
    run(spec.scenario, tmp_path / 'run')
    summary = yaml.safe_load((tmp_path / 'run' / 'summary.json').read_text())
    stored = dict(zip(summary['warning_kinds'], summary['warnings'], strict=True))
    assert stored['will_pause'] == '4 workers will pause for 10 s.'
    assert stored['has_paused'] == 'Paused for 120 s in 3 rounds.'
    assert 'paused' not in summary


def optimizer_with(**hooks):
    @Properties(**hooks)
    def mine(*, lr: float = 0.1):
        return sgd(lr=lr)

    return use_plugins([], [Component('optimizers', 'mine', mine)])


@pytest.mark.parametrize(
    ('partition', 'is_non_iid'), [('iid', False), ({'dirichlet': {'alpha': 0.3}}, True)]
)
def test_each_selected_component_is_diagnosed_once(partition, is_non_iid, tmp_path):
    calls = []

    def diagnose(run, *, lr):
        calls.append((lr, run.is_non_iid, run.tallies['never'], run.info.workers))
        yield f'The learning rate was {lr}.'

    with optimizer_with(diagnose=diagnose):
        learning = LEARNING | {'optimizer': 'mine', 'partition': partition}
        spec = load({'fedavg': {'server_optimizer': {'mine': {'lr': 0.5}}}}, learning=learning)
        summary = run(spec.scenario, tmp_path / 'run')
    assert calls == [(0.1, is_non_iid, 0, 4), (0.5, is_non_iid, 0, 4)]
    assert 'The learning rate was 0.5.' in summary['warnings']


@pytest.mark.parametrize(
    'hook', [lambda info, **_: 1 / 0, lambda info: None, lambda info, lr: [lr]]
)
def test_a_broken_hook_is_named(hook):
    expected = r'test_hooks.py:\d+: .*`warnings` of mine \(optimizer\)'
    with optimizer_with(warnings=hook), pytest.raises(PluginError, match=expected):
        load('fedavg', learning=LEARNING | {'optimizer': 'mine'})


def test_a_federated_diagnosis_adds_to_that_of_the_rounds(tmp_path):
    @federated(RoundOptions, diagnose=lambda run, **_: warn('Mine.', kind='mine'))
    def mine(node, options):
        server = Server(node, options)
        for _ in node.rounds():
            yield server.collect(model=node.model)

    with use_plugins([], [Component('training', 'mine', mine)]):
        summary = run(load({'mine': {'deadline': '1 us'}}).scenario, tmp_path / 'run')
    assert {'mine', 'empty_rounds'} <= set(summary['warning_kinds'])


def calls_choco(node):
    yield from PROTOCOLS['choco'](node)


def calls_push():
    return PROTOCOLS['push'](period=1e-3)


def warnings_of(training, folder, speed):
    spec = load(
        training,
        stop={'rounds': 20},
        cluster={
            'topology': {'star': {'workers': 6, 'servers': 1}},
            'device': {'speed': speed},
            'link': {'latency': '2 ms'},
        },
        learning=LEARNING | {'partition': {'dirichlet': {'alpha': 0.3}}},
    )
    return run(spec.scenario, folder)['warnings']


@pytest.mark.parametrize(
    ('protocol', 'compression', 'text'),
    [
        (calls_choco, [{'top_k': {'fraction': 0.1}}], 'cautious default consensus step'),
        (calls_push, [], 'still in transit'),
    ],
)
def test_a_protocol_keeps_the_diagnosis_of_one_that_it_calls(protocol, compression, text, tmp_path):
    with use_plugins([], [Component('protocols', 'mine', protocol)]):
        training = {'gossip': {'protocol': 'mine', 'compression': compression}}
        messages = warnings_of(training, tmp_path / 'run', '1 Mflop/s')
    assert sum(text in message for message in messages) == 1


@pytest.mark.parametrize(
    ('name', 'options', 'text'),
    [
        ('fedavg', {'deadline': '1 us'}, 'too few updates to aggregate'),
    ],
)
def test_an_algorithm_keeps_the_diagnosis_of_one_that_it_calls(name, options, text, tmp_path):
    builtin = load({name: options}).scenario.training

    def mine(experiment):
        return builtin(experiment)

    with use_plugins([], [Component('training', 'mine', mine)]):
        messages = warnings_of('mine', tmp_path / 'run', '1 Tflop/s')
    assert sum(text in message for message in messages) == 1


@pytest.mark.parametrize(
    ('name', 'option', 'value'),
    [
        (name, option, value)
        for name in PROTOCOLS
        for option, value in (('weights', 0.1), ('timeout', 1e-9))
        if option in inspect.signature(PROTOCOLS[name]).parameters
    ],
)
def test_an_argument_of_a_called_protocol_acts_or_warns(name, option, value, tmp_path):
    def fixed(node):
        yield from PROTOCOLS[name](node, **{option: value})

    @wraps(PROTOCOLS[name])
    def advised(node, **options):
        yield from PROTOCOLS[name](node, **options)

    def simulate(protocol, options):
        training = {'gossip': {'protocol': {protocol: options}, 'overlay': 'ring'}}
        summary = run(load(training).scenario, tmp_path / protocol)
        warns = any(f'The argument `{option}`' in text for text in summary.get('warnings', []))
        return warns, summary['consensus']

    plugins = [Component('protocols', 'fixed', fixed), Component('protocols', 'advised', advised)]
    options = {option: f'{value} s' if option == 'timeout' else value}
    with use_plugins([], plugins):
        warns, consensus = simulate(name, options)
        assert not warns
        assert simulate('advised', options) == (False, consensus)
        warns, other_consensus = simulate('fixed', {})
    assert warns
    assert other_consensus != consensus


def test_a_plugin_sees_none_of_the_builtin_tallies(tmp_path):
    seen = {}

    @Properties(diagnose=lambda run: seen.update(run.tallies))
    def mine(node):
        node.tally('peers')
        yield from calls_choco(node)

    with use_plugins([], [Component('protocols', 'mine', mine)]):
        run(load({'gossip': {'protocol': 'mine'}}).scenario, tmp_path / 'run')
    assert seen == {'peers': 4}


def test_an_overlay_may_have_its_own_one_peer_option(tmp_path):
    def mine(peers, _rng, _epoch, *, one_peer: int = 2):
        return nx.star_graph([one_peer, *(peer for peer in range(peers) if peer != one_peer)])

    with use_plugins([], [Component('overlays', 'mine', mine)]):
        summary = run(load({'gossip': {'overlay': 'mine'}}).scenario, tmp_path / 'run')
    assert summary['messages'] == 3 * 2 * 3  # rounds, directions and edges


def algorithm_with(options, **properties):
    def mine(node, **_options):
        for _ in node.rounds():
            gradient = yield node.contribution(node.model)
            node.apply((yield node.all_reduce(gradient)))

    parameters = [
        inspect.Parameter(
            name, inspect.Parameter.KEYWORD_ONLY, default=value, annotation=type(value)
        )
        for name, value in options.items()
    ]
    mine.__signature__ = inspect.Signature(
        [inspect.signature(mine).parameters['node'], *parameters]
    )
    return use_plugins([], [Component('training', 'mine', algorithm(**properties)(mine))])


def test_a_misplaced_option_of_a_plugin_is_found():
    with algorithm_with({'sync_every': 1}), pytest.raises(ScenarioError, match=r'training\.mine'):
        load('mine', learning=LEARNING | {'sync_every': 2})


@pytest.mark.slow
@pytest.mark.parametrize('is_federated', [False, True])
@pytest.mark.parametrize('value', [7, 'senders', ['normalization']])
def test_a_plugin_may_reuse_every_unreserved_option_name(value, is_federated, tmp_path):
    names = {
        name
        for registry in (KINDS, PROTOCOLS)
        for component in registry
        for name in registry.entry(component).parameters
    }
    assert {'local_layers', 'edge_rounds', 'receivers', 'encode_time'} <= names - RESERVED

    def outcome(options, folder):
        with algorithm_with(
            options,
            federated=is_federated,
            predict=lambda info, **_: {'bytes': info.rounds * 4.0 * info.parameters},
            bytes_formulas=lambda **_: [Formula('R N', lambda R, N: R * N)],
        ):
            spec = load(
                {'mine': {'aggregation': 'trimmed_mean', 'compression': ['float16']}},
                cluster={'topology': {'ring': {'workers': 5, 'servers': 3}}, 'device': 'A100'},
                learning=LEARNING | {'model': {'mlp': {'hidden': [4], 'batch_norm': True}}},
                adversary={'workers': {'count': 1, 'attack': 'sign_flip'}},
            )
            summary = run(spec.scenario, folder)
        results = {key: result for key, result in summary.items() if 'wall' not in key}
        return results | {'checked': spec.warnings, 'model': model(folder).tolist()}

    reused = outcome(dict.fromkeys(sorted(names - RESERVED), value), tmp_path / 'reused')
    assert reused == outcome({}, tmp_path / 'plain')


def test_a_sharded_plugin_without_a_shards_option_uses_all_servers():
    @TrainingProperties(sharded=True)
    def mine(_experiment):
        return {}

    plugins = use_plugins([], [Component('training', 'mine', mine)])
    with plugins, pytest.raises(ScenarioError, match=r'into 2 shards\. Use one server'):
        load(
            'mine',
            cluster={'topology': {'star': {'workers': 4, 'servers': 2}}},
            learning=LEARNING | {'regularization': {'max_norm': 1.0}},
        )
