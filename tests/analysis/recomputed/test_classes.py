"""The table `confusion` and its measures equal scikit-learn's, and work wherever they are named."""

import numpy as np
import pandas as pd
import pytest
from sklearn.metrics import confusion_matrix

import bosphorus
from bosphorus.simulator.results.measures import CLASS_MEASURES
from tests.analysis.recomputed.stored import BASE, Stored, class_scores, logits

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning')]

SERVER = BASE | {'training': 'parameter_server', 'stop': {'rounds': 12}}
SKEWED = {'learning.partition': {'dirichlet': {'alpha': 0.3}}}
EVERY_ROUND = {'evaluate.every': '1 round'}


@pytest.fixture
def simulate(tmp_path):
    return lambda overrides: Stored(tmp_path, SERVER, overrides, set())


@pytest.fixture
def run(tmp_path):
    return lambda scenario: bosphorus.run(SERVER | scenario, out=tmp_path, progress=False, jobs=1)


def check_table(stored, labels, predicted, weights=None):
    expected = confusion_matrix(labels, predicted, sample_weight=weights)
    rows = np.c_[np.argwhere(expected), expected[expected > 0]]
    np.testing.assert_allclose(stored.table('confusion'), rows)
    stored.check(**class_scores(labels, predicted, weights))


def test_the_table_describes_the_kept_model(simulate):
    late_attack = {'count': 2, 'attack': {'sign_flip': {'factor': 9}}, 'from': '8 rounds'}
    validation = {'learning.validation': {'fraction': 0.1, 'keep': 'best'}}
    stored = simulate(EVERY_ROUND | validation | {'adversary.workers': late_attack})
    assert stored.summary['best_round'] == 8
    inputs, labels = stored.learning.data.test
    check_table(stored, labels, logits(stored.model, inputs).argmax(axis=1))


@pytest.mark.parametrize('also', [[], [*CLASS_MEASURES]])
def test_personal_models_weigh_equally(simulate, also):
    personal = {'training': 'local', 'learning.client_test_fraction': 0.2, 'evaluate.also': also}
    stored = simulate(SKEWED | personal)
    models = np.load(stored.folder / 'model.npz')['scored_parameters']
    inputs, labels = zip(*stored.learning.held_out.client_tests, strict=True)
    predicted = np.concatenate([*map(logits, models, inputs)]).argmax(axis=1)
    sizes = np.array([*map(len, labels)])
    weights = np.repeat(sizes.mean() / sizes / len(sizes), sizes)
    check_table(stored, np.concatenate(labels), predicted, weights)
    assert stored.summary['scopes']['macro_f1'] == {'model': 'personal', 'data': 'client_splits'}


@pytest.mark.parametrize('absent', [0, 1, 2])
def test_macro_f1_counts_a_predicted_class_that_the_test_data_lack(simulate, tmp_path, absent):
    labels = np.arange(300) % 3
    inputs = np.eye(3)[labels] + np.random.default_rng(0).normal(0, 0.6, (300, 3))
    rows = pd.DataFrame(inputs, columns=[*'abc']).assign(label=labels)
    files = {'path': str(tmp_path / 'train.csv'), 'test_path': str(tmp_path / 'test.csv')}
    rows[:200].to_csv(files['path'], index=False)
    rows[200:].query(f'label != {absent}').to_csv(files['test_path'], index=False)
    stored = simulate({'learning.data': {'csv': files | {'target': 'label'}}})
    inputs, labels = stored.learning.data.test
    predicted = logits(stored.model, inputs, 3).argmax(axis=1)
    assert absent in predicted
    check_table(stored, labels, predicted)


def test_a_diverged_model_predicts_no_class(simulate):
    stored = simulate({'learning.model': 'mlp', 'learning.optimizer.sgd.lr': 1e30})
    assert set(stored.table('confusion')['predicted']) == {-1}
    stored.check(**dict.fromkeys(CLASS_MEASURES, 0))


@pytest.mark.torch
@pytest.mark.parametrize('outputs', [1, 3])
def test_a_module_with_batch_normalization_has_the_table(tmp_path, outputs):
    import torch
    from torch import nn

    module = nn.Sequential(nn.Linear(4, 8), nn.BatchNorm1d(8), nn.Linear(8, outputs))
    inputs = np.random.default_rng(0).normal(size=(300, 4)).astype(np.float32)
    labels = inputs[:, : max(2, outputs)].argmax(axis=1)
    tensors = torch.tensor(inputs), torch.tensor(labels)
    data = tuple(
        torch.utils.data.TensorDataset(*(tensor[rows] for tensor in tensors))
        for rows in (slice(200), slice(200, None))
    )
    scenario = SERVER | {'learning': BASE['learning'] | {'model': module, 'data': data}}
    stored = Stored(tmp_path, scenario, {}, set())
    stored_model = np.load(stored.folder / 'model.npz')
    nn.utils.vector_to_parameters(torch.tensor(stored_model['parameters']), module.parameters())
    module[1].running_mean, module[1].running_var = torch.tensor(stored_model['statistics']).chunk(
        2
    )
    scores = module.eval()(torch.from_numpy(inputs[200:])).detach().numpy()
    check_table(stored, labels[200:], scores.argmax(axis=1) if outputs > 1 else scores[:, 0] >= 0)


def test_a_listed_measure_has_a_curve_and_a_target(simulate):
    stored = simulate(
        EVERY_ROUND | {'evaluate.also': ['macro_f1'], 'stop.metric': {'macro_f1': 0.5}}
    )
    *_, missed, reached = stored.rows('macro_f1')['value']
    assert missed < 0.5 <= reached == stored.summary['macro_f1']
    shorter = simulate({'stop.rounds': stored.summary['rounds_to_target'] - 1})
    shorter.check(macro_f1=missed)


@pytest.mark.parametrize('is_listed', [False, True])
def test_a_search_maximizes_the_measure_on_validation_data(run, simulate, tmp_path, is_listed):
    name, key = 'worst_class_accuracy', 'learning.optimizer.sgd.lr'
    search = {'by': name, 'over': {key: [0.001, 1.5]}, 'seeds': 1, 'seed': 7}
    results = run({'search': search, 'evaluate': {'also': [name] * is_listed}})
    assert results.runs[0].scenario['learning']['optimizer']['sgd']['lr'] == 1.5
    trials = pd.read_csv(tmp_path / 'recomputed' / 'search.csv')
    trial = simulate(
        {key: 1.5, 'seed': 7, 'learning.validation': {'fraction': 0.2, 'keep': 'last'}}
    )
    inputs, labels = trial.learning.data.validation
    expected = class_scores(labels, logits(trial.model, inputs).argmax(axis=1))
    assert trials[name].max() == pytest.approx(expected[name])


def test_a_comparison_ranks_the_highest_first(run):
    variants = {'slow': {'learning': {'optimizer': {'sgd': {'lr': 0.01}}}}, 'fast': {}}
    results = run({'variants': variants, 'compare': {'by': 'macro_f1'}})
    assert results.compare('macro_f1').table()['variant'].tolist() == ['fast', 'slow']
    assert 'macro F1' in repr(results)


@pytest.mark.parametrize('by', ['time_to_target', 'final_accuracy'])
def test_a_target_is_named_in_the_result_and_beside_it(run, by):
    evaluate = {'also': ['macro_f1'], 'target': {'macro_f1': 0.3}}
    results = run({'evaluate': evaluate, 'compare': {'by': by}})
    assert 'time to a macro F1 score of 0.3' in results._repr_html_()


def macro_f1(view):
    """Take the name of a built-in measure."""
    return 7.0


def test_a_custom_metric_keeps_its_name_and_is_not_ranked_against_the_builtin(run):
    results = run({'variants': {'custom': {'evaluate': {'also': [macro_f1]}}, 'plain': {}}})
    means = results.compare('macro_f1', best='highest').table().set_index('variant')['mean']
    assert means.dropna().to_dict() == {'custom': 7}


@pytest.mark.parametrize(
    ('data', 'section', 'message'),
    [
        ('diabetes', {'compare': {'by': 'macro_f1'}}, 'requires class labels'),
        ('diabetes', {'evaluate': {'also': ['macro_f1']}}, 'requires class labels'),
        ('digits', {'evaluate': {'target': {'macro_f1': 0.9}}}, 'Add it to `evaluate.also`'),
        ('digits', {'evaluate': {'target': {'macro_f1': 90}, 'also': ['macro_f1']}}, 'at most 1'),
    ],
)
def test_a_measure_that_cannot_work_is_rejected(run, data, section, message):
    with pytest.raises(bosphorus.BosphorusError, match=message):
        run(section | {'learning': BASE['learning'] | {'data': data}})
