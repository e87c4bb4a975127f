"""A user's component wins over a built-in one of its name, and never replaces a default."""

import pytest

import bosphorus
from bosphorus.simulator.assembly.trained import scenario_of
from bosphorus.simulator.keys.sections.one_or_more import NONE
from bosphorus.simulator.registry import CATALOGUES
from bosphorus.simulator.registry.interactive import Component

pytestmark = pytest.mark.slow

SCENARIO = {
    'stop': {'rounds': 2},
    'cluster': {'topology': {'builtin:star': {'workers': 6, 'servers': 1}}},
    'learning': {
        'data': 'builtin:iris',
        'model': 'builtin:linear',
        'optimizer': 'builtin:momentum',
        'batch_size': 8,
    },
    'training': 'builtin:parameter_server',
}
PEERS = {'cluster': {'topology': {'builtin:star': {'workers': 6}}}}


def namesake(*_):
    raise AssertionError('A plug-in replaced a built-in component.')


def namesakes():
    """Return a plug-in component for every built-in name."""
    return [
        Component(kind, name, namesake)
        for kind, registry in CATALOGUES.items()
        for name in {*registry, NONE}
        if kind != 'training'  # an algorithm is always selected by the user
    ]


@pytest.mark.parametrize(
    'changes',
    [
        {},
        {'adversary': {'workers': {'count': 1, 'attack': 'builtin:sign_flip'}}},
        {
            'training': {'parameter_server': {'aggregation': 'builtin:krum'}},
            'adversary': {'workers': {'count': 1, 'attack': {'builtin:alie': {'z': 1.0}}}},
        },
        {'training': 'fedavg'},
        {
            'training': 'guanyu',
            'cluster': {'topology': {'builtin:star': {'workers': 6, 'servers': 6}}},
        },
        {'training': 'all_reduce', **PEERS},
        {'training': {'all_reduce': {'algorithm': 'builtin:hierarchical'}}, **PEERS},
        {'training': 'all_reduce', 'learning': {'simulate_as': 'builtin:resnet50'}, **PEERS},
        {'training': 'diloco', **PEERS},
        {'training': 'sparse_loco', **PEERS},
        {'training': 'gossip', **PEERS},
        {'training': {'gossip': {'aggregation': 'builtin:median'}}, **PEERS},
        {'training': {'gossip': {'overlay': 'builtin:ring'}}, **PEERS},
    ],
    ids=str,
)
def test_defaults_and_internal_uses_stay_built_in(changes, tmp_path):
    def outcome(folder, plugins):
        results = bosphorus.run(
            SCENARIO | changes, plugins=plugins, out=tmp_path / folder, progress=False
        )
        return [
            [run.summary.get(key) for key in ('test_loss', 'simulated_seconds', 'bytes')]
            for run in results.runs
        ]

    # The namesakes come first, because some modules look components up when they are imported.
    assert outcome('namesakes', namesakes()) == outcome('alone', [])


def mean(vectors):
    return 0 * vectors[0]


def test_a_plugin_wins_only_where_the_scenario_writes_its_name(tmp_path):
    variants = {'default': {}} | {
        variant: {'training': {'parameter_server': {'aggregation': rule}}}
        for variant, rule in (('ours', 'builtin:mean'), ('mine', 'mean'))
    }
    scenario = SCENARIO | {'training': 'parameter_server', 'variants': variants}
    results = bosphorus.run(scenario, plugins=[mean], out=tmp_path, progress=False)
    losses = results.totals().set_index('variant')['test_loss']
    [alone] = bosphorus.run(SCENARIO, out=tmp_path / 'alone', progress=False).totals()['test_loss']
    assert losses['default'] == losses['ours'] == alone < losses['mine']
    assert results.report(tmp_path / 'report.md').exists()


def test_our_function_and_its_namesake_can_be_compared(tmp_path):
    def sgd(*, lr: float = 0.1):
        return bosphorus.plugin.sgd(lr=lr / 100)

    scenario = SCENARIO | {'vary': {'learning.optimizer': [bosphorus.plugin.sgd, sgd]}}
    totals = bosphorus.run(scenario, out=tmp_path, progress=False).totals()
    assert totals['learning.optimizer'].tolist() == ['builtin:sgd', 'sgd']
    assert totals['test_loss'][0] < totals['test_loss'][1]


def test_a_rerun_without_the_plugin_does_not_fall_back_to_its_namesake(tmp_path):
    scenario = SCENARIO | {'training': {'parameter_server': {'aggregation': mean}}}
    first = bosphorus.run(scenario, out=tmp_path, progress=False)
    stored = first.folders[0] / 'scenario.yaml'
    with pytest.raises(bosphorus.PluginError, match="used the aggregation rule 'mean' from"):
        bosphorus.run(stored, out=tmp_path / 'again', progress=False)
    with pytest.raises(bosphorus.PluginError, match="used the aggregation rule 'mean' from"):
        scenario_of(stored)  # as a teacher or an export reads it
    again = bosphorus.run(stored, plugins=[mean], out=tmp_path / 'again', progress=False)
    assert again.totals()['test_loss'][0] == first.totals()['test_loss'][0]
    overrides = {'training.parameter_server.aggregation': 'builtin:mean'}
    ours = bosphorus.run(stored, overrides=overrides, out=tmp_path / 'ours', progress=False)
    assert ours.totals()['test_loss'][0] < first.totals()['test_loss'][0]
