"""Error messages lead to a valid scenario: they say where a key belongs and never mislead."""

import re

import pytest

from bosphorus.simulator.diagnostics.errors import ScenarioError
from bosphorus.simulator.registry import ATTACKS, CATALOGUES
from bosphorus.simulator.scenario import load_text
from bosphorus.simulator.signatures.synonyms import NAME_SYNONYMS

BASE = """
stop: {rounds: 2}
cluster: {topology: {star: {workers: 4, servers: 1}}}
learning: {data: digits, model: linear, optimizer: sgd}
training: all_reduce
"""


def errors(*sets, more=''):
    with pytest.raises(ScenarioError) as caught:
        load_text(BASE + more, sets=sets, checks=lambda _: ())
    return {problem.path: problem.message for problem in caught.value.problems}


@pytest.mark.slow
@pytest.mark.parametrize(
    ('key', 'value', 'destination'),
    [
        ('compression', '[top_k]', 'training.all_reduce.compression'),
        ('batch', '8', 'learning.batch_size'),
        ('epochs', '2', 'stop.epochs'),
        ('learning.lr', '0.5', 'learning.optimizer.sgd.lr'),
        ('learning.max_grad_norm', '1.0', 'learning.regularization.max_grad_norm'),
        ('learning.optimizer.sgd.max_grad_norm', '1.0', 'learning.regularization.max_grad_norm'),
        ('learning.model.linear.parameters', '1B', 'learning.simulate_as.parameters'),
        ('cluster.bandwidth', '1 Gbps', 'cluster.link.bandwidth'),
        ('training.all_reduce.client_lr', '0.5', 'learning.optimizer.sgd.lr'),
        ('training.all_reduce.server_lr', '0.5', 'learning.optimizer.sgd.lr'),
        ('training.all_reduce.aggregation.median.timeout', '1 s', 'training.all_reduce.timeout'),
        ('training.all_reduce.local_momentum', '0.9', 'training.all_reduce.worker_momentum'),
        ('learning.gradient_clipping', '1.0', 'learning.regularization.max_grad_norm'),
        ('learning.max_steps', '10', 'stop.steps'),
        ('byzantine', '{count: 1, attack: alie}', 'adversary.workers'),
    ],
)
def test_the_hint_for_a_misplaced_key_names_a_section_that_accepts_it(key, value, destination):
    [message] = errors(f'{key}={value}').values()
    assert f'Move it to {destination}.' in message
    assert load_text(BASE, sets=[f'{destination}={value}'], checks=lambda _: ())


def test_the_hint_for_a_component_of_another_category_names_its_key():
    assert 'learning.simulate_as: resnet50' in errors('learning.model=resnet50')['learning.model']
    assert 'It belongs in learning.optimizer.' in errors('training=adamw')['training']


def test_an_option_of_another_component_names_that_component():
    [message] = errors('learning.optimizer.adam.momentum=0.9').values()
    assert 'It is an option of sgd,' in message


@pytest.mark.parametrize(
    ('assignment', 'misleading'),
    [
        ('training=expert_parallel', 'tensor_parallel'),
        ('training=zero_parallel', 'model_parallel'),
        ('learning.regularization.grad_norm=1.0', 'max_norm'),
        ('learning.regularization.max_gradient_norm=1.0', 'max_norm'),
    ],
)
def test_names_that_only_look_alike_are_not_suggested(assignment, misleading):
    [message] = errors(assignment).values()
    assert f'mean {misleading!r}' not in message


def advice(*sets):
    """Return the only error message, without the list of valid keys or names."""
    [message] = errors(*sets).values()
    return message.partition(' Valid ')[0]


ATTACKED = 'adversary.workers={count: 1, attack: zero}'


@pytest.mark.slow
@pytest.mark.parametrize(
    'sets',
    [
        # the key exists elsewhere, with another meaning
        ['training.all_reduce.fraction=0.5'],
        ['fraction=0.5'],
        ['learning.fraction=0.5', ATTACKED],
        ['training.all_reduce.local_epochs=2', ATTACKED],
        ['training.all_reduce.temperature=2'],
        ['training.all_reduce.every=2'],
        ['training.all_reduce.pipeline=2'],
        ['training.all_reduce.server_optimizer.adam.weight_decay=0.1'],
        ['learning.validation={fraction: 0.1, batch_size: 8}'],
        ['learning.partition.iid.seed=1'],
        ['learning.lr_schedule={step: {every: 2, epochs: 5}}'],
        ['evaluate.rounds=5'],
        ['learning.epochs=5', 'training=fedavg'],
        ['learning.optimizer.sgd.outer_lr=0.5'],
        ['cluster.timeout=1 s'],
        ['training={fedavg: {clip_norm: 1}}'],
        ['training={fedavg: {clients: 2}}'],
        ['training={diloco: {epochs: 2}}'],
        ['training.all_reduce.topology=ring'],
        ['cluster.device.bandwidth=1 GB/s'],
        ['cluster.faults=[{slow_link: {links: 0-4, factor: 2, bandwidth: 1 Gbps}}]'],
        # a key contains the word, and another word that changes its meaning
        ['cluster.topology={gpu_nodes: {workers: 8, gpus: 2}}'],
        ['training={parameter_server: {backup_workers: 2}}'],
        ['training={parameter_server: {sync_steps: 2}}'],
        ['training.all_reduce.precision=float16'],
        ['training.all_reduce.decay=0.1'],
        ['training.all_reduce.compression={qsgd: {bits: 4}}'],
        ['learning.optimizer.sgd.decay=0.1'],
        ['training={fedavg: {max_clients: 2}}'],
        # a name is spelled like another method or model
        ['learning.simulate_as=resnet18'],
        ['learning.simulate_as=llama_8b'],
        ['learning.optimizer=nadam'],
        ['learning.data=kmnist'],
        ['training.all_reduce.compression=[int4]'],
        ['learning.optimizer=amsgrad'],
        ['learning.model=rcnn'],
        ['training.all_reduce.aggregation=zeno'],
        # a prefix or another initial makes a new term
        ['training=QFedAvg'],
        ['learning.model=xlstm'],
        ['learning.model=dnn'],
        ['learning.optimizer=asgd'],
        ['learning.optimizer.sgd.eta=0.1'],
        ['learning.model={mlp: {activation: gelu}}'],
        ['training={parameter_server: {sync: dssp}}'],
        # one of several words is another word
        ['training={fedavg: {global_epochs: 2}}'],
        ['training.all_reduce.aggregation=trimmed_median'],
        # the word has two meanings here
        ['training={fedavg: {max_grad_norm: 1}}'],
        ['learning.num_workers=2'],
        ['learning.train_batch_size=256'],
        # another category has a component of that name
        ['learning.lr_schedule=linear'],
        ['training.all_reduce.compression=[gaussian]'],
        ['cluster.stragglers=uniform'],
    ],
    ids=lambda sets: sets[0],
)
def test_no_hint_leads_to_a_different_experiment(sets):
    assert not re.search('Move it|Did you mean|belongs in|Set `|Write `|` instead', advice(*sets))


@pytest.mark.slow
@pytest.mark.parametrize(
    ('assignment', 'expected'),
    [
        ('training={fedavg: {fraction: 0.5}}', "Did you mean 'clients_per_round'?"),
        ('training={fedavg: {fraction_fit: 1}}', 'write 100%, because 1 is one client.'),
        ('training={fedavg: {E: 5}}', "Did you mean 'local_epochs'?"),
        ('training={fedbuff: {K: 2}}', "Did you mean 'buffer_size'?"),
        ('learning.model={mlp: {width: [8]}}', "Did you mean 'hidden'?"),
        ('training={fedavg: {epochs: 5}}', "Did you mean 'local_epochs'?"),
        ('training={hierarchical_fedavg: {rounds: 5}}', 'in stop.rounds, which is already set.'),
        ('training={fedavg: {momentum: 0.9}}', 'Move it to learning.optimizer.sgd.momentum. For'),
        ('training={fedavg: {lr: 1, server_optimizer: adam}}', 'to learning.optimizer.sgd.lr. For'),
        ('training={noloco: {outer_lr: 0.5}}', 'Move it to training.noloco.lr.'),
        (
            'training={diloco: {outer_lr: 0.5, outer_optimizer: adam}}',
            'Move it to training.diloco.outer_optimizer.adam.lr.',
        ),
        ('training.all_reduce={aggregation: krum, f: 1}', 'all_reduce.aggregation.krum.f.'),
        ('cluster.link.speed=1 Gbps', "Did you mean 'bandwidth'?"),
        ('adversary.workers={count: 1, attack: label_flipping}', "Did you mean 'label_flip'?"),
        ('adversary.workers={count: 1, attack: sign_flipping}', "Did you mean 'sign_flip'?"),
        ('cluster.topology=regions', 'or `wide_area` for real cities.'),
        ('cluster.topology={wide_area: {workers: 2, regions: [Paris]}}', "Did you mean 'cities'?"),
        ('training={fedavg: {num_rounds: 5}}', 'It belongs in stop.rounds,'),
        ('training=async', 'It belongs in training.parameter_server.sync.'),
        ('training={parameter_server: {sync: sync}}', "Did you mean 'bsp'?"),
        ('learning.partition=shard', "Did you mean 'shards'?"),
        ('learning.partition=sharded', "Did you mean 'shards'?"),
        ('learning.partition=shars', "Did you mean 'shards'?"),
        ('learning.partition=niid', 'Use `dirichlet`, `shards` or'),
        ('training={fedavg: {aggregation: fedavg}}', "Did you mean 'mean'?"),
        ('training={fedavg: {local_momentum: 0.9}}', 'to learning.optimizer.sgd.momentum.'),
        ('training={gossip: {local_momentum: 0.9}}', 'to learning.optimizer.sgd.momentum.'),
        ('num_server_rounds=3', 'Move it to stop.rounds.'),
        ('training={fedavg: {round-timeout: 5 s}}', "Did you mean 'deadline'?"),
        ('learning.model={transformer: {d_model: 8}}', "Did you mean 'hidden_size'?"),
        ('training.all_reduce.aggregation=TrMean', "Did you mean 'trimmed_mean'?"),
        ('training.all_reduce.aggregation={krum: {nb_byz: 1}}', "Did you mean 'f'?"),
        ('training.all_reduce.aggregation=rkum', "Did you mean 'krum'?"),
        ('training={fedavg: {lcoal_epocs: 1}}', "Did you mean 'local_epochs'?"),
        ('training=edavg', "Did you mean 'fedavg'?"),
        ('regions=3', '`sites` of multi_site'),
        ('cluster.regions=3', '`sites` of multi_site, or `cities` of wide_area.'),
    ],
)
def test_a_hint_names_the_key_with_the_same_meaning(assignment, expected):
    assert expected in advice(assignment)


@pytest.mark.parametrize(
    ('algorithm', 'option', 'expected'),
    [
        ('diloco', 'outer_lr', {'lr': 0.5, 'momentum': 0.9, 'nesterov': True}),
        ('diloco', 'outer_momentum', {'lr': 0.7, 'momentum': 0.5, 'nesterov': True}),
        ('fedavg', 'server_momentum', {'lr': 1.0, 'momentum': 0.5, 'nesterov': False}),
    ],
)
def test_the_hint_for_an_outer_option_keeps_the_other_defaults(algorithm, option, expected):
    setting = advice(f'training={{{algorithm}: {{{option}: 0.5}}}}').split('`')[1]
    sets = [f'training={{{algorithm}: {{{setting}}}}}']
    [run] = load_text(BASE, sets=sets, checks=lambda _: ())
    optimizer = run.resolved['training'][algorithm][setting.partition(':')[0]]
    assert optimizer == {'sgd': {**expected, 'weight_decay': 0.0}}


def test_the_noise_multiplier_of_an_algorithm_belongs_in_its_privacy_section():
    found = errors('training={fedavg: {noise_multiplier: 1}}')
    destination = 'training.fedavg.privacy.noise_multiplier'
    assert f'Move it to {destination}.' in found['training.fedavg.noise_multiplier']


def test_every_name_synonym_leads_to_a_component_or_a_loss():
    names = {name for catalogue in CATALOGUES.values() for name in catalogue}
    targets = {name for targets in NAME_SYNONYMS.values() for name in targets}
    assert targets - names == {'squared_error', 'cross_entropy'}


def test_all_valid_names_are_listed():
    [message] = errors('adversary.workers={count: 1, attack: something}').values()
    assert f'Valid names: {", ".join(sorted(ATTACKS))}.' in message


def test_errors_below_a_misspelled_or_misplaced_key_are_reported_with_it():
    found = errors(
        'training.all_reduce.aggregation={krun: {f: -1}}',
        'cluster.links={bandwith: 1 s}',
        more='byzantine: {count: -1, attack: zero}',
    )
    assert found.keys() == {
        'training.all_reduce.aggregation.krun',
        'training.all_reduce.aggregation.krum.f',
        'cluster.links',
        'cluster.link.bandwith',
        'cluster.link.bandwidth',
        'byzantine',
        'adversary.workers.count',
    }


def test_a_misspelled_key_is_not_also_reported_as_missing():
    assert errors('cluster.topology={ring: {wokers: 4}}').keys() == {'cluster.topology.ring.wokers'}


def test_datasets_that_are_not_bundled_say_how_to_load_them():
    assert '{leaf: {path: FILE}}' in errors('learning.data=FEMNIST')['learning.data']


def test_hints_for_a_loss_target_and_a_gpu_name_give_the_valid_form():
    found = errors('evaluate.target={loss: 1.5}', 'cluster.device.gpu=H100')
    assert 'set `target_loss: 1.5`' in found['evaluate.target']
    assert 'as in `device: A100`' in found['cluster.device.gpu']


@pytest.mark.parametrize('name', ['accuracy', 'loss'])
def test_a_bare_metric_name_suggests_the_final_test_value(name):
    assert errors(f'compare.by={name}')['compare.by'].endswith(f"Did you mean 'final_{name}'?")


@pytest.mark.parametrize('name', ['tiny_shakespeare', 'wikitext'])
def test_other_corpora_point_to_the_named_dataset(name):
    assert '`shakespeare`' in errors(f'learning.data={name}')['learning.data']


@pytest.mark.parametrize(
    'name',
    [
        *('fedavgm', 'FedAdam', 'fed_yogi', 'fedadagrad', 'fedper', 'fedbn', 'DP-FedAvg'),
        *('FedMedian', 'FedTrimmedAvg'),
    ],
)
def test_a_variant_of_fedavg_gets_a_valid_replacement(name):
    replacement = errors(f'training={name}')['training'].split('`')[1]
    assert replacement.startswith('training: {fedavg: {')
    assert load_text(BASE.replace('training: all_reduce', replacement), checks=lambda _: ())


@pytest.mark.parametrize(
    ('setting', 'name'),
    [
        ('training={fedavg: {sampling: random}}', 'uniform'),
        ('learning.partition=random', 'iid'),
        ('cluster.stragglers=random', 'lognormal'),
    ],
)
def test_random_leads_to_a_component_of_the_same_category(setting, name):
    [message] = errors(setting).values()
    assert f'Use `{name}`' in message
    assert 'adversary' not in message


@pytest.mark.parametrize(
    ('key', 'values'),
    [
        ('training.fedavg.local_epochs', '[1, 5]'),
        ('cluster.link.latency', '[1 ms, 5 ms]'),
        ('cluster.link.message_loss', '[0.1, 0.2]'),
        ('cluster.device.kind', '[cpu, gpu]'),
    ],
)
def test_a_list_in_place_of_a_distribution_gets_a_valid_replacement(key, values):
    message = errors('training=fedavg', f'{key}={values}')[key]
    assert ' or a distribution, found ' in message
    replacement = message.split('`')[1]
    assert replacement == f'{{choice: {{values: {values}}}}}'
    assert load_text(BASE, sets=['training=fedavg', f'{key}={replacement}'], checks=lambda _: ())


def test_only_a_value_of_the_wrong_type_mentions_distributions():
    key = 'cluster.link.message_loss'
    assert 'Valid distributions: choice, ' in errors(f'{key}=high')[key]
    assert 'distribution' not in errors(f'{key}=2')[key]
