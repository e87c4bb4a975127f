"""The label mix scores clients only if they differ in their labels alone."""

import numpy as np
import pytest

import bosphorus
from bosphorus.plugin import PartitionProperties

pytestmark = [
    pytest.mark.slow,
    pytest.mark.usefixtures('no_figures'),
    pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning'),
]
ADVICE = '`client_test_fraction: 0.2`'
ROTATED = {'feature_skew': {'rotation': 180}}


@pytest.fixture
def run(tmp_path):
    def run(training, partition, **learning):
        defaults = {'data': 'digits', 'model': 'mlp', 'optimizer': {'sgd': {'lr': 0.3}}}
        scenario = {
            'stop': {'rounds': 4},
            'cluster': {'topology': {'star': {'clients': 2, 'servers': 1}}},
            'learning': defaults | {'partition': partition} | learning,
            'training': training,
        }
        return bosphorus.run(scenario, out=tmp_path, progress=False).runs[0].summary

    return run


def halves(rng, labels, workers):
    return np.array_split(np.arange(len(labels)), workers)


@PartitionProperties(skews_features=False)
def by_parity(rng, labels, workers):
    return [np.flatnonzero(labels % workers == worker) for worker in range(workers)]


@pytest.mark.parametrize('partition', [ROTATED, 'consecutive', halves])
@pytest.mark.parametrize('training', ['local', 'ditto', {'fedavg': {'local_layers': ['head']}}])
def test_personal_models_need_test_splits_if_the_inputs_may_differ(run, training, partition):
    with pytest.raises(bosphorus.ScenarioError, match=ADVICE):
        run(training, partition)


def test_with_test_splits_a_rotation_does_not_change_the_score_of_training_alone(run):
    alone = {'local': {'local_steps': 20}}
    upright, rotated = (
        run(alone, partition, client_test_fraction=0.2, model='linear')['client_accuracy']
        for partition in ('iid', ROTATED)
    )
    assert upright > 0.8
    assert rotated == pytest.approx(upright, abs=0.05)


def test_sites_of_a_regression_need_test_splits_too(run, tmp_path):
    rows = [f'{n % 2},{n / 7},{n / 3}\n' for n in range(40)]
    (tmp_path / 'train.csv').write_text(''.join(['site,x,y\n', *rows]))
    (tmp_path / 'test.csv').write_text('x,y\n0.5,0.5\n1.5,2.5\n')
    paths = {'path': str(tmp_path / 'train.csv'), 'test_path': str(tmp_path / 'test.csv')}
    data = {'csv': {**paths, 'target': 'y', 'drop': ['site']}}
    with pytest.raises(bosphorus.ScenarioError, match=ADVICE):
        run('local', {'column': {'name': 'site'}}, data=data)


def test_an_archive_can_name_the_sites_of_its_test_samples(run, tmp_path):
    site, test_site = np.arange(40) % 2, np.array([1, 1, 0])
    arrays = {'site': site, 'inputs': np.ones((40, 1)), 'targets': site, 'test_site': test_site}
    np.savez(tmp_path / 'a.npz', test_inputs=np.ones((3, 1)), test_targets=test_site, **arrays)
    data = {'npz': {'path': str(tmp_path / 'a.npz')}}
    summary = run('local', {'column': {'name': 'site'}}, data=data, model='linear')
    assert (summary['test_accuracy'], summary['client_accuracy_source']) == (1, 'client_tests')
    assert 'skipped_input' not in summary.get('warning_kinds', [])


def test_a_program_that_declares_no_personal_models_is_stopped(run):
    @bosphorus.plugin.algorithm
    def alone(node):
        for _ in node.rounds():
            node.model = node.personal_model = yield node.train(node.model)

    with pytest.raises(bosphorus.BosphorusError, match=ADVICE):
        run(alone, ROTATED)


@pytest.mark.parametrize('partition', ['iid', {'dirichlet': {'alpha': 1}}, 'shards', by_parity])
def test_the_label_mix_serves_partitions_by_label(run, partition):
    assert run('local', partition)['client_accuracy_source'] == 'label_mix'


def test_a_global_model_has_no_score_per_client_if_the_inputs_may_differ(run):
    summary = run('fedavg', ROTATED)
    assert 'test_accuracy' in summary
    assert 'client_accuracy' not in summary
