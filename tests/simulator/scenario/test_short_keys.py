"""A setting reaches every variant, or the run warns. Short keys are compared with full keys."""

import json

import networkx as nx
import numpy as np
import pytest

import bosphorus
from bosphorus.plugin import algorithm
from bosphorus.simulator.diagnostics.errors import ScenarioError
from bosphorus.simulator.diagnostics.messages import kind_of
from bosphorus.simulator.scenario import load_text
from bosphorus.simulator.scenario.reading.trials import trial_settings, with_trial_values
from tests.recorded_warnings import recorded_warnings

BASE = {
    'stop': {'rounds': 3},
    'cluster': {'topology': {'star': {'workers': 8, 'servers': 1}}},
    'learning': {'data': 'digits', 'model': 'linear', 'optimizer': 'sgd'},
    'training': 'fedavg',
}
KRUM = {'gossip': {'aggregation': 'krum'}}
TOP_K = {'all_reduce': {'compression': [{'top_k': {'fraction': 0.5}}, 'error_feedback']}}
ATTACKED = {'adversary': {'workers': {'count': 1, 'attack': 'sign_flip'}}}


def algorithms(*names, **configured):
    trainings = {name: name for name in names} | configured
    return {name: {'training': training} for name, training in trainings.items()}


def load(sets=(), **sections):
    return load_text(json.dumps(BASE | sections), sets=sets, checks=lambda scenario: ())


def resolved(specs):
    return [spec.resolved for spec in specs]


def option(specs, name):
    return [(spec.variant, spec.scenario.training.options.get(name)) for spec in specs]


def missed(specs):
    messages = (message for spec in specs for message in spec.warnings)
    return [*dict.fromkeys(text for text in messages if kind_of(text) == 'missed_option')]


def trials(spec):
    return [with_trial_values(spec, values) for values in trial_settings(spec.search).values()]


KEYS = [
    ({}, 'training.(fedavg.)local_steps', [2, 5]),
    ({}, 'training.(fedavg.)clients_per_round', [2, 4]),
    ({}, 'learning.optimizer.(sgd.)learning_rate', [0.2, 0.3]),
    ({}, 'cluster.topology.(star.)workers', [4, 6]),
    ({'training': KRUM}, 'training.(gossip.)aggregation.(krum.)f', [1, 2]),
    ({'training': 'gossip'}, 'training.(gossip.)overlay', ['ring', 'line']),
    ({'training': 'gossip'}, 'training.(gossip.)protocol.(dpsgd.)overlap', [True, False]),
    ({'training': 'ddp'}, 'training.(ddp.)clip_grad_norm', [1, 2]),
    ({'training': 'all_reduce'}, 'training.(all_reduce.)compression', [['sign'], ['fp16']]),
    ({'training': 'parameter_server'}, 'training.(parameter_server.)sync.ssp.staleness', [1, 2]),
    ({'training': TOP_K}, 'training.(all_reduce.)compression.(top_k.)fraction', [0.1, 0.2]),
    ({'training': TOP_K}, 'training.(all_reduce.)compression.0.(top_k.)fraction', [0.1, 0.2]),
    (ATTACKED, 'adversary.workers.attack.(sign_flip.)factor', [2, 3]),
    (ATTACKED | {'training': KRUM}, 'adversary.workers.count', [0, 2]),
    (
        {'learning': BASE['learning'] | {'simulate_as': 'resnet50'}},
        'learning.simulate_as.(resnet50.)precision',
        ['float16', 'float32'],
    ),
]


@pytest.mark.slow
@pytest.mark.parametrize(('sections', 'pattern', 'values'), KEYS, ids=[key for _, key, _ in KEYS])
def test_vary_set_and_search_give_the_runs_of_the_full_key(sections, pattern, values):
    parts = pattern.replace(')', '(').split('(')
    full, short = ''.join(parts), ''.join(parts[::2])
    expected = resolved(load(**sections, vary={full: values}))
    assert expected[0] != expected[1]
    assert resolved(load(**sections, vary={short: values})) == expected
    override = f'{short}={json.dumps(values[0])}'
    assert resolved(load([override], **sections)) == expected[:1]
    assert resolved(load([f'variants.a.{override}'], variants={'a': sections})) == expected[:1]
    for key in full, short:
        assert resolved(load([override], **sections, vary={key: values})) == expected[:1]
        [spec] = load(**sections, search={'over': {key: values}})
        assert resolved(trials(spec)) in (expected, expected[::-1])


def test_a_variant_without_the_option_runs_once():
    specs = load(
        variants=algorithms('fedavg', 'gossip'), vary={'training.clients_per_round': [2, 4]}
    )
    assert option(specs, 'clients_per_round') == [('fedavg', 2), ('fedavg', 4), ('gossip', None)]
    assert not missed(specs)


def test_a_default_component_keeps_its_other_options():
    [spec] = load(['training.outer_optimizer.lr=0.5'], training='diloco')
    options = spec.resolved['training']['diloco']['outer_optimizer']['sgd']
    assert (options['lr'], options['momentum'], options['nesterov']) == (0.5, 0.9, True)
    [spec] = load(['training.outer_optimizer.weight_decay=0.1'], training='sparse_loco')
    assert spec.resolved['training']['sparse_loco']['outer_optimizer']['sgd']['lr'] == 1
    placement = {'placement': {'graph': 'layered', 'method': 'single'}}
    [spec] = load(['training.graph.flops.high=200 Gflop'], training=placement, learning=None)
    flops = spec.resolved['training']['placement']['graph']['layered']['flops']
    assert flops == {'uniform': {'low': '1 Gflop', 'high': '200 Gflop'}}


@pytest.mark.parametrize('key', ['compression.k', 'sparse_loco.compression.top_k.k'])
def test_a_default_list_keeps_its_other_items_and_options(key):
    [default] = load(training='sparse_loco')
    [edited] = load([f'training.{key}=32'], training='sparse_loco')
    first, *others = default.resolved['training']['sparse_loco']['compression']
    assert others
    expected = [{'top_k': first['top_k'] | {'k': 32}}, *others]
    assert edited.resolved['training']['sparse_loco']['compression'] == expected


@pytest.mark.parametrize('name', ['nesterov', 'sgd'])
def test_a_search_keeps_the_other_options_of_a_default_component(name):
    key = f'training.diloco.outer_optimizer.{name}.momentum'
    [spec] = load(training='diloco', search={'over': {key: [0.5, 0.6]}})
    tried = [run['training']['diloco']['outer_optimizer']['sgd'] for run in resolved(trials(spec))]
    assert {(sgd['lr'], sgd['momentum']) for sgd in tried} == {(0.7, 0.5), (0.7, 0.6)}


def test_the_name_of_a_component_wins_over_an_option():
    [spec] = load(['learning.optimizer.momentum.lr=0.3'])
    assert spec.resolved['learning']['optimizer']['sgd']['momentum'] == 0.9
    with pytest.raises(ScenarioError, match=r'write `learning\.optimizer\.sgd\.momentum`'):
        load(vary={'learning.optimizer.momentum': [0.5, 0.9]})


@pytest.mark.parametrize('outer', ['training.aggregation', 'training.fedavg.aggregation'])
@pytest.mark.parametrize('inner', ['training.aggregation.f', 'training.fedavg.aggregation.krum.f'])
def test_an_option_follows_its_varied_component(outer, inner):
    specs = load(vary={inner: [1, 2], outer: ['krum', 'mean']})
    rules = [(rule.name, rule.options.get('f')) for _, rule in option(specs, 'aggregation')]
    assert rules == [('krum', 1), ('mean', None), ('krum', 2)]


@pytest.mark.parametrize('override', ['training=fedprox', 'training.fedprox.mu=0.5'])
def test_a_sweep_continues_in_the_component_that_an_override_selects(override):
    specs = load([override], vary={'training.local_steps': [2, 3]})
    assert [spec.resolved['training']['fedprox']['local_steps'] for spec in specs] == [2, 3]


def test_a_short_override_selects_the_component_of_a_swept_option():
    specs = load(['training.aggregation=krum'], vary={'training.aggregation.f': [1, 2]})
    assert [rule.options['f'] for _, rule in option(specs, 'aggregation')] == [1, 2]


def test_a_short_override_reaches_the_searched_components():
    search = {'over': {'training.aggregation': ['krum', 'mean']}}
    [spec] = load(['training.aggregation.f=2'], training={'fedavg': KRUM['gossip']}, search=search)
    rules = {rule.name: rule.options.get('f') for _, rule in option(trials(spec), 'aggregation')}
    assert rules == {'krum': 2, 'mean': None}


def test_a_full_override_ends_the_sweep_only_for_its_component():
    sections = {
        'variants': algorithms('fedavg', 'fedprox'),
        'vary': {'training.local_steps': [2, 3]},
    }
    specs = load(['training.fedavg.local_steps=7'], **sections)
    assert option(specs, 'local_steps') == [('fedavg', 7), ('fedprox', 2), ('fedprox', 3)]
    assert not specs[0].vary


@pytest.mark.parametrize(
    ('sections', 'message'),
    [
        ({'vary': {'training.overlai': ['ring']}}, "Did you mean 'overlay'"),
        ({'sets': ['training.overlai=ring']}, "Did you mean 'overlay'"),
        ({'search': {'over': {'training.overlai': ['ring', 'line']}}}, "Did you mean 'overlay'"),
        ({'vary': {'training.gosip.overlay': ['ring']}}, "Did you mean 'gossip'"),
        (
            {
                'vary': {'training.fedavg.local_steps': [2]},
                'search': {'over': {'training.local_steps': [2, 3]}},
            },
            'also sets `training.fedavg.local_steps`',
        ),
        (
            {
                'adversary': {'workers': {'count': 1, 'attack': ['sign_flip', 'sign_flip']}},
                'vary': {'adversary.workers.attack.factor': [2]},
            },
            'Several items',
        ),
    ],
)
def test_an_invalid_key_gets_one_error(sections, message):
    with pytest.raises(ScenarioError, match=message) as raised:
        load(variants=algorithms('fedavg', 'gossip'), **sections)
    assert len(raised.value.problems) == 1


def test_searched_values_that_exclude_each_other_are_rejected():
    [spec] = load(
        search={'over': {'training.local_steps': [1, 2], 'training.local_epochs': [1, 2]}}
    )
    with pytest.raises(ScenarioError, match=r'search\.over: The trial with .* mutually exclusive'):
        trials(spec)


@pytest.mark.parametrize(
    'sections',
    [
        {'training': {'fedavg': {'clients_per_round': 2}}},
        {'vary': {'training.fedavg.clients_per_round': [2, 4]}},
        {'vary': {'include': [{'training.fedavg.clients_per_round': 2}]}},
        {'search': {'over': {'training.fedavg.clients_per_round': [2, 4]}}},
        {'sets': ['training.fedavg.clients_per_round=2']},
    ],
)
def test_a_variant_that_keeps_its_default_warns_until_it_writes_the_option(sections):
    specs = load(variants=algorithms('fedavg', 'fedprox'), **sections)
    [message] = missed(specs)
    assert "'fedprox'" in message
    assert '`training.clients_per_round`' in message
    assert specs[-1].resolved == load(training='fedprox')[0].resolved
    for value in 8, None:
        variants = algorithms('fedavg', fedprox={'fedprox': {'clients_per_round': value}})
        assert not missed(load(variants=variants, **sections))


@pytest.mark.parametrize(
    ('sections', 'key'),
    [
        (
            {'training': {'local_steps': 5}, 'variants': algorithms('fedavg')},
            'training.local_steps',
        ),
        (
            {
                'training': {'fedavg': {'local_steps': 5}},
                'vary': {'training': ['fedavg', 'fedprox']},
            },
            'training.local_steps',
        ),
        (
            {
                'variants': {'sgd': {}, 'adam': {'learning': {'optimizer': 'adam'}}},
                'vary': {'learning.optimizer.sgd.lr': [0.1, 0.2]},
            },
            'learning.optimizer.lr',
        ),
        (
            {
                'variants': algorithms(
                    krum=KRUM, buckets={'fedavg': {'aggregation': {'bucketing': {'rule': 'krum'}}}}
                ),
                'vary': {'training.gossip.aggregation.krum.f': [1]},
            },
            'training.fedavg.aggregation.bucketing.rule.krum.f',
        ),
    ],
)
def test_the_key_in_the_warning_reaches_the_variant(sections, key):
    [message] = missed(load(**sections))
    assert f'use `{key}`' in message
    assert not missed(load([f'{key}=2'], **sections))


@pytest.mark.parametrize(
    'sections',
    [
        {'training': {'fedavg': {'aggregation': 'mean'}}, 'variants': algorithms('gossip')},
        {'training': {'fedavg': {'local_epochs': 1}}, 'variants': algorithms('fedprox')},
        {
            'training': {'fedavg': {'local_epochs': 2}},
            'variants': algorithms(steps={'fedprox': {'local_steps': 5}}),
        },
        {'training': {'fedavg': {'local_steps': 2}}, 'sets': ['training=fedprox']},
        {
            'training': {'diloco': {'outer_optimizer': {'nesterov': {'lr': 0.3}}}},
            'variants': algorithms(default={'streaming_diloco': {'outer_optimizer': None}}),
        },
        {'variants': {'ring': {'cluster': {'topology': {'ring': {'workers': 8}}}}}},
        {
            'variants': algorithms('fedavg', 'fedprox'),
            'search': {'over': {'training.local_steps': [1, 2]}},
            'training': {'fedavg': {'local_steps': 2}},
        },
    ],
)
def test_an_option_that_makes_no_unintended_difference_does_not_warn(sections):
    assert not missed(load(**sections))


@algorithm
def own_gossip(node):
    for _ in node.rounds():
        node.model = yield node.train(node.model)
        node.send(node.neighbors, model=node.model)
        messages = yield node.collect('model', senders=node.in_neighbors)
        node.model = yield node.mix(messages)


@pytest.fixture
def run(tmp_path):
    def run(overrides=None, **sections):
        with recorded_warnings():
            return bosphorus.run(BASE | sections, overrides=overrides, out=tmp_path, progress=False)

    return run


@pytest.mark.slow
def test_a_swept_graph_reaches_a_plugin_and_is_a_condition(run):
    variants = algorithms('gossip', 'all_reduce', own=own_gossip)
    results = run(variants=variants, vary={'training.overlay': ['ring', nx.path_graph(8)]})
    totals = results.totals()
    assert [column for column in totals if '.' in column] == ['training.overlay']
    for name in 'gossip', 'own':  # a message per round, edge and direction
        assert [*totals[totals.variant == name].messages] == [3 * 8 * 2, 3 * 7 * 2]
    design = results._study().design
    assert (len(design.variants), len(design.conditions), len(design.cells)) == (3, 2, 6)


@pytest.mark.slow
@pytest.mark.parametrize(
    'sections',
    [
        {
            'training': 'gossip',
            'vary': {
                'training.aggregation': ['mean', 'median'],
                'training.overlay': ['ring', 'complete'],
            },
        },
        {
            'variants': algorithms('gossip', own=own_gossip),
            'vary': {
                f'training.{name}.overlay': ['ring', 'complete']
                for name in ('gossip', 'own_gossip')
            },
        },
    ],
)
def test_a_graph_is_a_condition_however_it_is_swept(run, sections):
    results = run(**sections)
    design = results._study().design
    assert len(design.variants) == 2
    assert [condition.label for condition in design.conditions] == ['ring', 'complete']
    assert 'ring' in repr(results)


@pytest.mark.slow
def test_an_override_of_a_later_command_is_one_column(run, tmp_path):
    variants = algorithms('gossip', 'all_reduce')
    run(variants=variants)
    run({'training.local_steps': 3}, variants=variants)
    totals = bosphorus.load(tmp_path).totals()
    assert [column for column in totals if '.' in column] == ['training.local_steps']
    assert [*totals.samples] == [*totals['training.local_steps'] * 3 * 8 * 32]


@pytest.mark.slow
@pytest.mark.parametrize(
    'sections',
    [
        {'vary': {'training.overlay': ['ring', 'line']}},
        {'vary': {'training.overlay': ['ring']}},
        {'overrides': {'training.overlay': {'erdos_renyi': {'probability': 0.9}}}},
    ],
)
def test_the_table_names_the_variants_that_lack_an_option(run, sections):
    results = run(variants=algorithms('gossip', 'ddp', own=own_gossip), **sections)
    text = ' '.join(repr(results).split())
    assert 'The key training.overlay does not apply to ddp.' in text
    assert text.count('The key') == 1


@pytest.mark.slow
@pytest.mark.parametrize(
    ('training', 'key', 'is_varied'),
    [
        (TOP_K, 'training.compression.fraction', True),
        (TOP_K, 'training.compression[0].fraction', True),
        ('fedavg', 'learning.optimizer.learning_rate', False),
        ('fedavg', 'learning.optimizer.sgd.learning_rate', True),
    ],
)
def test_an_earlier_run_has_its_value_of_a_later_key(run, tmp_path, training, key, is_varied):
    learning = BASE['learning'] | {'optimizer': {'sgd': {'lr': 0.5}}}
    shared = {'training': training, 'learning': learning}
    run(**shared)
    run(**shared, **({'vary': {key: [0.25]}} if is_varied else {'overrides': {key: 0.25}}))
    totals = bosphorus.load(tmp_path).totals()
    assert [*totals[key]] == [0.5, 0.25]


@pytest.mark.slow
@pytest.mark.parametrize('key', ['learning.optimizer.lr', 'learning.optimizer.learning_rate'])
def test_an_earlier_run_of_another_component_has_its_value_of_a_later_key(run, tmp_path, key):
    run(training='fedavg', learning=BASE['learning'] | {'optimizer': {'adam': {'lr': 0.5}}})
    run(training='fedavg', learning=BASE['learning'] | {'optimizer': 'sgd'}, vary={key: [0.25]})
    assert [*bosphorus.load(tmp_path).totals()[key]] == [0.5, 0.25]


@pytest.mark.slow
@pytest.mark.parametrize(
    ('earlier', 'key', 'value'), [('top_k', 'ratio', 0.5), ('random_k', 'top_k.fraction', 'none')]
)
def test_a_later_key_reaches_only_the_components_that_it_leaves_out(
    run, tmp_path, earlier, key, value
):
    key = f'training.compression.{key}'
    run(training={'fedavg': {'compression': {earlier: {'fraction': 0.5}}}})
    run(training={'all_reduce': {'compression': 'top_k'}}, vary={key: [0.25]})
    assert [*bosphorus.load(tmp_path).totals()[key]] == [value, 0.25]


@pytest.mark.slow
@pytest.mark.parametrize('key', ['compression.fraction', 'compression[0].fraction'])
def test_a_later_value_of_an_option_in_a_list_extends_the_study(run, tmp_path, key):
    run(training=TOP_K)
    run(training=TOP_K, vary={f'training.{key}': [0.25]})
    results = bosphorus.load(tmp_path)
    assert [column for column in results.totals() if '.' in column] == [f'training.{key}']
    assert 'top_k' not in repr(results)


@pytest.mark.slow
def test_a_sweep_inside_a_list_does_not_hide_another_change_of_that_list(run, tmp_path):
    run(training=TOP_K)
    without_feedback = {'all_reduce': {'compression': ['top_k']}}
    run(training=without_feedback, vary={'training.compression.fraction': [0.1, 0.25]})
    results = bosphorus.load(tmp_path)
    compressions = results.totals()['training.all_reduce.compression']
    assert ['error_feedback' in text for text in compressions].count(True) == 1
    rows = [line.split('  ')[0] for line in repr(results).splitlines() if line.startswith('top_k')]
    assert sorted(rows) == ['top_k', 'top_k + error_feedback']


@pytest.mark.slow
def test_the_table_names_an_inner_option_only_while_an_override_sets_it(run):
    krum = {'gossip': {'aggregation': {'krum': {'f': 1}}}}
    variants = algorithms('gossip', krum=krum)
    overridden = run({'training.aggregation.f': 1}, variants=variants)
    sentence = 'The key training.aggregation.f does not apply to gossip.'
    assert sentence in ' '.join(repr(overridden).split())
    reused = run(variants=variants)
    assert reused.folders == overridden.folders
    assert 'The key' not in repr(reused)


def first_row(rows):
    return rows[0]


def keep_own(own, received, weights):
    return own


@pytest.mark.slow
@pytest.mark.parametrize(('name', 'rule'), [('fedavg', first_row), ('gossip', keep_own)])
def test_a_short_key_takes_a_function(run, name, rule):
    full = run({f'training.{name}.aggregation': rule}, training=name)
    assert run({'training.aggregation': rule}, training=name).folders == full.folders


@pytest.mark.slow
def test_a_search_over_local_steps_runs_with_the_chosen_number(run):
    [tuned] = run(search={'over': {'training.fedavg.local_steps': [1, 5]}, 'seeds': 1}).runs
    assert tuned.summary['samples'] == 3 * 8 * 32 * 5


@pytest.mark.slow
def test_a_stored_run_has_the_warning_until_the_variant_writes_the_option(run):
    base = {'fedavg': {'clients_per_round': 2}}
    [warned] = run(training=base, variants=algorithms('fedprox')).runs
    assert 'missed_option' in warned.summary['warning_kinds']
    variants = algorithms(fedprox={'fedprox': {'clients_per_round': None}})
    [reused] = run(training=base, variants=variants).runs
    assert reused.id == warned.id
    assert 'missed_option' not in reused.summary.get('warning_kinds', ())


def attacked_server(aggregation):
    return ATTACKED | {'training': {'parameter_server': {'aggregation': aggregation}}}


def tolerated(spec):
    """Return the `f` of each rule of a run, from the outermost to the innermost."""
    rule, values = spec.scenario.training.options['aggregation'], []
    while rule is not None:
        values += [rule.options['f']] if 'f' in rule.options else []
        rule = rule.options.get('rule')
    return values


NNM = {'nnm': {'rule': 'trimmed_mean'}}
F = 'training.aggregation.f'


@pytest.mark.parametrize(
    ('sections', 'rules'),
    [
        (attacked_server(NNM), 2),
        (attacked_server({'bucketing': {'rule': 'krum'}}), 1),
        (attacked_server({'adaptive_clipping': {'rule': {'bucketing': {'rule': NNM}}}}), 3),
        (attacked_server({'clipping': {'radius': 1, 'rule': NNM}}), 2),
        (attacked_server({'nnm': {'f': 1, 'rule': {'multi_krum': {'f': 1}}}}), 2),
        (attacked_server({'nnm': {'rule': 'median'}}), 1),
        ({'training': {'gossip': {'aggregation': NNM}}}, 2),
    ],
)
def test_f_reaches_every_rule_at_any_depth(sections, rules):
    varied = load(**sections, vary={F: [0, 2]})
    [searched] = load(**sections, search={'over': {F: [0, 2]}})
    assigned = [load([f'{F}={f}'], **sections)[0] for f in (0, 2)]
    in_variant = [load([f'variants.a.{F}={f}'], **sections, variants={'a': {}})[0] for f in (0, 2)]
    replaced = [searched.with_values({tuple(F.split('.')): f}) for f in (0, 2)]
    for specs in varied, trials(searched), assigned, in_variant, replaced:
        assert [*map(tolerated, specs)] == [[0] * rules, [2] * rules]
        assert not missed(specs)


@pytest.mark.parametrize('outer', ['nnm', 'bucketing'])
@pytest.mark.parametrize('order', [1, -1])
def test_f_reaches_an_inner_rule_that_another_key_selects(outer, order):
    sections = attacked_server({outer: {'rule': 'median'}})
    own = [3] if outer == 'nnm' else []
    axes = [(F, [3]), ('training.aggregation.rule', ['krum', {'trimmed_mean': {'f': 1}}])]
    varied = load(**sections, vary=dict(axes[::order]))
    assert [*map(tolerated, varied)] == [[*own, 3]] * 2
    assert [spec.vary['training.aggregation.rule'] for spec in varied] == ['krum', 'trimmed_mean']
    [mixed] = load(['training.aggregation.rule=krum'], **sections, vary={F: [3]})
    sets = ['training.aggregation.rule=krum', f'{F}=3']
    [assigned] = load(sets[::order] if own else sets, **sections)  # `f` needs a rule that has it
    assert tolerated(mixed) == tolerated(assigned) == [*own, 3]


@pytest.mark.parametrize(
    'inner',
    [
        'training.aggregation.rule.f',
        'training.parameter_server.aggregation.nnm.rule.trimmed_mean.f',
    ],
)
def test_the_key_of_an_inner_rule_takes_precedence(inner):
    sections = attacked_server(NNM)
    [searched] = load(**sections, vary={inner: [2]}, search={'over': {F: [3, 4]}})
    specs = [
        *load(**sections, vary={inner: [2], F: [3]}),
        *load(**sections, vary={F: [3], inner: [2]}),
        *load([f'{F}=3'], **sections, vary={inner: [2]}),
        *load([f'{inner}=2'], **sections, vary={F: [3]}),
        trials(searched)[0],
    ]
    assert [*map(tolerated, specs)] == [[3, 2]] * 5
    assert specs[2].vary == {inner: 2}


def test_a_key_that_names_the_outer_rule_reaches_an_inner_one_without_f():
    [spec] = load(['training.aggregation.nnm.f=3'], **attacked_server(NNM))
    assert tolerated(spec) == [3, 3]


def test_overwriting_the_inner_f_of_a_variant_warns():
    variants = {'a': attacked_server({'nnm': {'rule': {'krum': {'f': 1}}}})}
    [spec] = load(variants=variants, vary={F: [2]})
    assert any('`vary` overwrites' in message for message in spec.warnings)


@pytest.mark.parametrize('name', ['momentum', 'nesterov'])
def test_weight_decay_reaches_the_shorthands_of_sgd(name):
    variants = {'sgd': {}, name: {'learning': {'optimizer': name}}}
    specs = load(variants=variants, vary={'learning.optimizer.weight_decay': [0.05]})
    optimizers = [spec.scenario.learning.optimizer for spec in specs]
    assert [optimizer.options['weight_decay'] for optimizer in optimizers] == [0.05, 0.05]
    init, update = optimizers[1]()
    weights = np.ones(1)
    step = 0.1 * 0.05 * (1.9 if name == 'nesterov' else 1)
    assert update(np.zeros(1), init(weights), weights)[0] == pytest.approx(1 - step)


ALTERNATIVES = [
    ('learning.lr_schedule.step', {'every': 6, 'milestones': [7, 10]}),
    ('training.fedavg.compression.top_k', {'fraction': 0.5, 'k': 3}),
    ('cluster.stragglers.slow_nodes', {'nodes': [1], 'count': 2}),
    ('cluster.device', {'step_time': '1 s', 'samples_per_second': 9}),
]


@pytest.mark.parametrize(('place', 'options'), ALTERNATIVES)
@pytest.mark.parametrize('order', [1, -1])
def test_an_option_overrides_its_alternative(place, options, order):
    required = {'factor': 2} if 'slow_nodes' in place else {}

    def section(key, base=()):
        first, *rest = place.split('.')
        value = required | {key: options[key]}
        for part in reversed(rest):
            value = {part: [value] if part == 'compression' else value}
        is_merged = base and isinstance(BASE[first], dict)
        return {first: BASE[first] | value if is_merged else value}

    old, new = list(options)[::order]
    written, key = section(old, base=True), f'{place}.{new}'
    assign, remove = f'{key}={json.dumps(options[new])}', f'{place}.{old}=null'
    specs = [
        *load(**written, variants={'base': section(new)}),
        *load(**written, vary={key: [options[new]]}),
        *load([assign], **written),
        *load([assign, remove], **written),
    ]
    assert resolved(specs) == resolved(load(**section(new, base=True))) * 4


def test_overwriting_the_alternative_of_a_variant_warns():
    variants = {'a': {'learning': {'lr_schedule': {'step': {'milestones': [2]}}}}}
    [spec] = load(variants=variants, vary={'learning.lr_schedule.every': [2]})
    assert any('`vary` overwrites' in message for message in spec.warnings)
