"""Error messages lead to a valid scenario: they say where a key belongs and never mislead."""

import pytest

from simulator.errors import ScenarioError
from simulator.registry import ATTACKS
from simulator.scenario import load_text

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
        ('byzantine', '{count: 1, attack: alie}', 'adversary.workers'),
    ],
)
def test_a_misplaced_key_is_told_a_place_that_accepts_it(key, value, destination):
    [message] = errors(f'{key}={value}').values()
    assert f'Move it to {destination}.' in message
    assert load_text(BASE, sets=[f'{destination}={value}'], checks=lambda _: ())


def test_a_component_of_another_category_is_told_its_key():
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


def test_a_loss_target_and_a_gpu_name_are_told_what_to_write():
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
    'name', ['fedavgm', 'FedAdam', 'fed_yogi', 'fedadagrad', 'fedper', 'fedbn', 'DP-FedAvg']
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
        ('cluster.link.loss', '[0.1, 0.2]'),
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
    key = 'cluster.link.loss'
    assert 'Valid distributions: choice, ' in errors(f'{key}=high')[key]
    assert 'distribution' not in errors(f'{key}=2')[key]
