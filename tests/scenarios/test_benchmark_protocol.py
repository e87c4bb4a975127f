"""Checkpoint selection, tuning over seeds, captions and dropped variants."""

import pytest

import bosphorus
from bosphorus.analysis.groups import setting
from bosphorus.analysis.reading.load import load
from bosphorus.analysis.report.render.page import content
from bosphorus.analysis.report.study import Study
from bosphorus.analysis.report.summary.protocol import describe_protocol
from bosphorus.simulator.diagnostics.errors import ScenarioError
from bosphorus.simulator.registry import ATTACKS
from bosphorus.simulator.registry.plugins import use_plugins
from bosphorus.simulator.robust.attacks.search import highest
from bosphorus.simulator.scenario import load as load_scenario
from bosphorus.simulator.scenario import load_text
from bosphorus.simulator.shipped import home

INFLATED_LOSS = """\
seed: 1
stop: {rounds: 120}
evaluate: {every: 60 rounds}
cluster: {topology: {star: {workers: 10, servers: 1}}}
learning:
  data: digits
  partition: {gamma_similarity: {gamma: 0.0}}
  validation: {fraction: 0.2, keep: best}
  model: {mlp: {hidden: [32]}}
  batch_size: 25
  optimizer: {sgd: {lr: 0.3}}
training:
  parameter_server:
    worker_momentum: 0.9
    aggregation: {clipping: {radius: 2.0, rule: {nnm: {rule: trimmed_mean}}}}
adversary: {workers: {count: 3, added: true, attack: {ipm: {epsilon: 1.0}}}}
"""
UNSTABLE_RATE = """\
stop: {rounds: 60}
evaluate: {every: 30 rounds}
record:
  {messages: false, spans: false, quorums: false, critical: false, links: false, routes: false}
cluster: {topology: {star: {workers: 10, servers: 1}}}
learning:
  data: digits
  partition: {gamma_similarity: {gamma: 0.33}}
  model: {mlp: {hidden: [32]}}
  batch_size: 25
  optimizer: {sgd: {lr: 0.3}}
training: {parameter_server: {worker_momentum: 0.9, aggregation: {nnm: {rule: trimmed_mean}}}}
adversary: {workers: {count: 3, added: true, attack: alie}}
search: {by: worst_accuracy, over: {learning.optimizer.sgd.lr: [0.3, 1.0]}, rungs: 1}
vary: {adversary.workers.attack: [{alie: {z: 1.5}}, {ipm: {epsilon: 2}}], seed: [1, 2, 3, 4, 5]}
"""
SMALL = """\
stop: {rounds: 2}
cluster: {topology: {star: {workers: 7, servers: 1}}}
learning: {data: digits, model: {mlp: {hidden: [4]}}, optimizer: {sgd: {lr: 0.3}}}
training: parameter_server
adversary: {workers: {count: 2, added: true, attack: sign_flip}}
"""
VARIANTS = """\
variants:
  mean:
  median: {training: {parameter_server: {aggregation: median}}}
"""
TABLE = """\
variants: {Krum: {training: {parameter_server: {aggregation: krum}}}}
search: {by: worst_accuracy, over: {learning.optimizer.sgd.lr: [0.1, 0.3]}, seeds: 2}
vary:
  adversary.workers.count: [0, 2]
  adversary.workers.attack: [{alie: {z: 1.5}}, ipm]
  seed: [4]
"""


@pytest.fixture
def run(tmp_path):
    def run(text, *sets):
        (tmp_path / 'case.yaml').write_text(text)
        out = tmp_path / 'runs'
        return bosphorus.run(tmp_path / 'case.yaml', out=out, sets=sets, jobs=1, progress=False)

    return run


def test_the_initial_model_can_be_the_best(run):
    assert run(INFLATED_LOSS).totals()['best_round'].item() == 0


def test_the_checkpoint_can_be_selected_by_accuracy(run):
    results = run(INFLATED_LOSS, 'learning.validation.by=accuracy')
    curve, totals = results.curves().dropna(subset='val_accuracy'), results.totals()
    best = curve.loc[curve['val_accuracy'].idxmax()]
    assert totals['best_round'].item() == best['rounds'] > 0
    assert totals['test_accuracy'].item() == best['test_accuracy']


@pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning')
def test_the_success_rate_is_that_of_the_kept_model(run):
    attack = 'adversary.workers.attack=[backdoor, {sign_flip: {factor: 100}}]'
    results = run(
        SMALL, attack, 'learning.validation={fraction: 0.2, keep: best}', 'evaluate.every=1 rounds'
    )
    rates, totals = results.curves()['attack_success_rate'].dropna(), results.totals()
    assert totals['best_round'].item() == 0
    assert totals['attack_success_rate'].item() == rates.iloc[0] != rates.iloc[-1]


@pytest.mark.slow
@pytest.mark.parametrize(('seeds', 'lr'), [(3, 0.3), (1, 1.0)])
def test_several_seeds_avoid_an_unstable_learning_rate(run, tmp_path, seeds, lr):
    run(UNSTABLE_RATE, *(['search.seeds=1'] if seeds == 1 else []))
    report = content(Study.of(load(tmp_path / 'runs')))
    assert {tuple(run.manifest['tuned']['values'].values()) for run in report.study.runs} == {(lr,)}
    assert any('is unstable' in note for note in report.notes) == (lr == 1.0)
    assert not any('`' in note for note in report.notes)


@pytest.mark.slow
@pytest.mark.usefixtures('no_figures')
def test_the_caption_states_the_protocol(run, tmp_path):
    results = run(SMALL + TABLE)
    report = content(Study.of(load(tmp_path / 'runs')))
    assert report.table.protocol == (
        'Dataset: digits. Partition: IID. Model: MLP (hidden units 4). Training: parameter server. '
        'Workers: n = 7 with f = 0 Byzantine or n = 9 '
        'with f = 2 Byzantine. Rounds: 2. Seeds: 4. Attacks: ALIE (z 1.5) and IPM (epsilon 0.1). '
        'Definitions: ALIE adds its shift, as in ByzFL. '
        'Tuned: learning rate, for worst-case accuracy, from 2 settings with 2 separate '
        'seeds. Checkpoint: last round.'
    )
    assert report.table.rows[0].cells[0].detail == 'no attack'
    # Notes name these cells, each of which covers all attacks.
    labels = [group.label for group in report.study.worst_case.groups]
    assert labels == ['0 Byzantine nodes', '2 Byzantine nodes']
    results.report(tmp_path / 'report.md')
    [table] = tmp_path.rglob('table.tex')
    [caption] = [line for line in table.read_text().splitlines() if line.startswith(r'\caption')]
    assert 'Dataset: digits.' in caption
    assert r'\_' not in caption


def test_the_caption_spells_ddp_as_its_paper_does(run, tmp_path):
    run(SMALL, 'training=ddp', 'cluster.topology.star.servers=0')
    assert 'Training: DDP' in describe_protocol(Study.of(load(tmp_path / 'runs')).runs)


def test_the_caption_states_what_strengthens_an_attack(run, tmp_path):
    training = 'training={fedavg: {local_steps: 2, aggregation: median}}'
    run(SMALL, training, 'adversary.workers.lr=0.7')
    caption = describe_protocol(Study.of(load(tmp_path / 'runs')).runs)
    assert 'local steps 2' in caption
    assert 'median' not in caption
    assert 'sign flip (factor 1.0, every step false) with learning rate 0.7.' in caption


@pytest.mark.slow
@pytest.mark.parametrize(
    ('attack', 'counts', 'expected'),
    [
        # Phi^-1(4/7) = 0.180 for n = 9 and f = 2, and Phi^-1(5/7) = 0.566 for n = 11 and f = 4
        ('alie', [2, 4], 'z of ALIE = 0.18 to 0.566.'),
        ('model_replacement', [1], 'patch of model replacement = 2 and scale of'),
        ('{model_replacement: {patch: 3}}', [1], 'scale of model replacement = 8.'),
    ],
)
def test_the_caption_states_computed_strengths(run, tmp_path, attack, counts, expected):
    run(SMALL, f'adversary.workers.attack={attack}', f'vary.adversary.workers.count={counts}')
    caption = describe_protocol(Study.of(load(tmp_path / 'runs')).runs)
    assert f'Computed strengths: {expected}' in caption


def test_a_needlessly_weak_attack_is_reported(run):
    sets = 'cluster.topology.star.workers=10', 'adversary.workers.count=1'
    with pytest.warns(bosphorus.BosphorusWarning, match='powers of 2'):
        run(SMALL, *sets, 'adversary.workers.attack={ipm_optimized: {evaluations: 9}}')


def test_the_caption_does_not_count_servers_as_workers(run, tmp_path):
    servers = 'cluster.topology.star.servers=6', 'adversary.servers={count: 1, attack: sign_flip}'
    run(SMALL, 'training=guanyu', *servers)
    caption = describe_protocol(Study.of(load(tmp_path / 'runs')).runs)
    assert 'n = 9 with f = 2 Byzantine. Byzantine servers: 1.' in caption


@pytest.mark.slow
@pytest.mark.parametrize(
    ('keep', 'expected'), [('best', 'Checkpoint: best validation loss.'), ('last', '')]
)
def test_every_table_states_a_selected_checkpoint(run, tmp_path, keep, expected):
    run(SMALL, 'adversary=null', f'learning.validation={{fraction: 0.2, keep: {keep}}}')
    assert content(Study.of(load(tmp_path / 'runs'))).table.protocol == expected


@pytest.mark.slow
@pytest.mark.parametrize(
    ('rule', 'attack', 'phrases'),
    [
        ('rfa', 'min_sum', ['exact minimizer', 'largest honest sum']),
        ('mean', '{min_sum: {bound: smallest}}', ['smallest honest sum']),
        (
            '{bucketing: {rule: {rfa: {iterations: 8}}}}',
            '{alie: {sign: -1}}',
            ['8 Weiszfeld iterations from zero, with smoothing 0.1', 'subtracts its shift'],
        ),
    ],
)
def test_every_table_states_the_definitions_that_ran(run, tmp_path, rule, attack, phrases):
    training = f'training.parameter_server.aggregation={rule}'
    run(SMALL, training, f'adversary.workers.attack={attack}')
    protocol = content(Study.of(load(tmp_path / 'runs'))).table.protocol
    assert all(phrase in protocol for phrase in phrases)


def test_columns_name_the_true_and_the_assumed_f():
    key = 'adversary.workers.assumed_count'
    assert [setting(key, value) for value in (None, 2)] == ['true f', 'assumed f 2']


@pytest.mark.slow
def test_the_shipped_adaptive_attack_tries_more_than_powers_of_two():
    specs = load_scenario('byzantine/benchmark', sets=['search=null'], seed=1, checks=lambda _: ())
    attacks = [spec.scenario.adversary.workers.attacks[0] for spec in specs]
    [budget] = {
        attack.options['evaluations'] for attack in attacks if attack.name == 'alie_optimized'
    }
    # Multi-Krum accepts a shift up to some limit, and nothing beyond it.
    assert highest(lambda z: z if z < 1.6 else 0.0, budget) >= 1.25


@pytest.mark.parametrize('override', ['variants.median=null', 'variants={median: null}'])
def test_an_override_drops_a_variant(override):
    assert [spec.variant for spec in load_text(SMALL + VARIANTS, sets=[override])] == ['mean']


@pytest.mark.parametrize(
    ('sets', 'message'),
    [
        (['variants.medain=null'], 'Valid variants: mean, median'),
        (['variants.mean=null', 'variants.median=null'], 'the last variant'),
    ],
)
def test_only_a_spare_variant_can_be_dropped(sets, message):
    with pytest.raises(ScenarioError, match=message):
        load_text(SMALL + VARIANTS, sets=sets)


def test_regression_has_no_accuracy_to_select_by():
    sets = ['learning.data=diabetes', 'learning.validation={fraction: 0.2, by: accuracy}']
    with pytest.raises(ScenarioError, match='has no accuracy'):
        load_text(SMALL, sets=sets)


NAMESAKES = """\
from bosphorus.simulator.registry import ATTACKS

def attack(view):
    return view.own

def rule(vectors):
    return vectors[0]

def builtin_names(catalogue):
    names = catalogue._names
    aliases = [alias for given in names.builtins.values() for alias in given.alias.names]
    return {*names.builtins, *aliases}

BOSPHORUS = {
    'attacks': dict.fromkeys(sorted(builtin_names(ATTACKS)), attack),
    'aggregation': dict.fromkeys(['nnm', 'cs_plus'], rule),
}
"""


def names_of(selection):
    if isinstance(selection, list):
        return set().union(*map(names_of, selection))
    return {selection} if isinstance(selection, str) else set(selection)


@pytest.mark.slow
@pytest.mark.parametrize('name', ['benchmark', 'stress_test', 'gossip_stress_test'])
def test_a_plugin_with_the_names_of_built_ins_takes_over_no_cell(name, tmp_path):
    file = home() / 'byzantine' / f'{name}.yaml'
    (tmp_path / 'namesakes.py').write_text(NAMESAKES)
    alone = load_scenario(file, seed=1, checks=lambda _: ())
    assert not [spec.vary for spec in alone if 'builtin:' in str(spec.vary)]
    variants = {spec.variant for spec in alone}
    with use_plugins([tmp_path / 'namesakes.py']):
        specs = load_scenario(file, seed=1, checks=lambda _: ())
        shipped = [spec for spec in specs if spec.variant in variants]
        assert len(shipped) == len(alone)
        for spec in shipped:
            attack = spec.resolved['adversary']['workers']['attack']
            [training] = spec.resolved['training'].values()
            assert not names_of(attack) & ATTACKS.plugin_sources.keys()
            assert not names_of(training['aggregation']) & {'nnm', 'cs_plus'}
