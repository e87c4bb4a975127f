"""A user's metrics equal those of scikit-learn on the whole test set, and serve as targets."""

import json
from copy import deepcopy

import numpy as np
import pytest
from sklearn.metrics import f1_score, log_loss, roc_auc_score

import bosphorus
from bosphorus import Trainable
from bosphorus.simulator.diagnostics.errors import BosphorusError, DataError
from bosphorus.simulator.diagnostics.notices import collect_warnings
from bosphorus.simulator.learning import Samples, Task
from bosphorus.simulator.learning.torch_backend.model import build_plugin_model
from bosphorus.simulator.learning.torch_backend.scoring import metrics as user_metrics

torch = pytest.importorskip('torch', reason='for `make test-torch`')
torchmetrics = pytest.importorskip('torchmetrics', reason='for `make test-torch`')

from tests.simulator.learning.torch_backend.test_plain_loop import (  # noqa: E402 - it needs torch
    evaluation,
    run,  # noqa: F401 - a fixture
    total,
)

# ruff: noqa: F811 - the fixture
pytestmark = pytest.mark.torch
nn, functional = torch.nn, torch.nn.functional
TensorDataset = torch.utils.data.TensorDataset

RNG = np.random.default_rng(0)
INPUTS = RNG.standard_normal((60, 4), np.float32)
LABELS = (INPUTS[:, 0] + 0.5 * RNG.standard_normal(60) > 1.1).astype(np.int64)  # class 1 is rare
SAMPLES = TensorDataset(torch.tensor(INPUTS), torch.tensor(LABELS))
# The weights and biases of two linear models with different scores.
VECTORS = np.array([[0, 0, 0, 0, 2, 0, 0, 0, 0, -2], [0, 0, 0, 0, 1, 1, 0, 0, 0, -1]], np.float32)


def logits(vector):
    return INPUTS @ vector[:8].reshape(2, 4).T + vector[8:]


EXPECTED_F1 = [f1_score(LABELS, logits(vector).argmax(1)) for vector in VECTORS]


def step(module, batch):
    return functional.cross_entropy(module(batch[0]), batch[1])


def predict(module, batch):
    return module(batch[0]), batch[1]


def f1(outputs, targets):
    return f1_score(targets, outputs.argmax(1), zero_division=0)


def f1_of_batch(module, batch):
    return f1(*predict(module, batch))


class F1(torchmetrics.classification.BinaryF1Score):
    def update(self, outputs, targets):
        super().update(outputs.argmax(1), targets)


class Recall(torchmetrics.classification.BinaryRecall):
    def update(self, outputs, targets):
        super().update(outputs.argmax(1), targets)


class PlainF1:
    """A metric object that takes one pair, as in Ignite."""

    def reset(self):
        self.pairs = []

    def update(self, pair):
        self.pairs.append(pair)

    def compute(self):
        return f1(*map(torch.cat, zip(*self.pairs, strict=True)))


class StepF1(PlainF1):
    def update(self, module, batch):
        super().update(predict(module, batch))


def measured(model):
    """Return the metrics of both vectors in batches of 7, and the warnings."""
    with collect_warnings() as messages:
        wrapped = build_plugin_model(
            model if callable(model) else lambda: model, Task((4,), 2, is_native=True)
        )
        wrapped.scorer.eval_batch_size = 7
        wrapped.reset(np.random.default_rng(0))
        samples = Samples(INPUTS, LABELS)
        values = [wrapped.scorer.measure(vector, samples, wrapped.statistics) for vector in VECTORS]
    return {name: [row[name] for row in values] for name in values[0]}, messages


def held(metric, select=lambda metric: metric):
    """Return a model whose step updates a metric of the module, as in Lightning."""

    def updating_step(module, batch):
        module.score.update(*predict(module, batch))
        return step(module, batch)

    module = nn.Linear(4, 2)
    module.score = metric
    return Trainable(module, step=updating_step, metrics={'f1': select(metric)})


def updated_in_closure():
    metric = F1()

    def updating_step(module, batch):
        metric(*predict(module, batch))
        return step(module, batch)

    return Trainable(nn.Linear(4, 2), step=updating_step, metrics={'f1': metric})


def computed_in_function():
    metric = F1()

    def running_f1(outputs, targets):
        metric.update(outputs, targets)
        return metric.compute()

    return Trainable(nn.Linear(4, 2), metrics={'f1': running_f1})


class RunningF1:
    """A callable that accumulates, and that cannot be reset."""

    def __init__(self):
        self.pairs = []

    def __call__(self, *pair):
        self.pairs.append(pair)
        return PlainF1.compute(self)


def linear(metric, **options):
    return Trainable(nn.Linear(4, 2), metrics={'f1': metric}, **options)


def collection():
    return torchmetrics.MetricCollection({'a': Recall(), 'f1': F1()})


MODELS = {
    'function': lambda: linear(f1),
    'torchmetrics': lambda: linear(F1()),
    'object that takes a pair': lambda: linear(PlainF1()),
    'callable with state': lambda: linear(RunningF1()),
    'function that computes an object': computed_in_function,
    'step, function': lambda: linear(f1_of_batch, step=step),
    'step, object': lambda: linear(StepF1(), step=step),
    'predict, function': lambda: linear(f1, step=step, predict=predict),
    'predict, torchmetrics': lambda: linear(F1(), step=step, predict=predict),
    'held by the module': lambda: held(F1()),
    'member of a held collection': lambda: held(collection(), lambda metrics: metrics['f1']),
    'updated in a closure': updated_in_closure,
}


@pytest.mark.parametrize('is_factory', [False, True])
@pytest.mark.parametrize('build', MODELS.values(), ids=MODELS)
def test_a_metric_covers_the_whole_test_set_and_only_the_current_model(build, is_factory):
    values, messages = measured(build if is_factory else build())
    assert values['f1'] == pytest.approx(EXPECTED_F1)
    assert not messages


def test_a_collection_reports_each_member():
    members = {'auc': torchmetrics.AUROC('multiclass', num_classes=2), 'f1': F1()}
    metrics = torchmetrics.MetricCollection(members, prefix='val/')
    values, _ = measured(Trainable(nn.Linear(4, 2), metrics=metrics))
    auc = [roc_auc_score(LABELS, np.diff(logits(vector))) for vector in VECTORS]
    assert values == {'val_auc': pytest.approx(auc), 'val_f1': pytest.approx(EXPECTED_F1)}
    assert measured(held(collection()))[0]['f1_f1'] == pytest.approx(EXPECTED_F1)


def test_a_metric_cannot_change_what_the_next_one_gets():
    def spoil_arguments(outputs, targets):
        return outputs.neg_().sum() + targets.zero_().sum()

    class SpoilingF1(F1):
        def update(self, outputs, targets):
            super().update(outputs.neg_(), targets.zero_())

    def spoil_module(module, batch):
        return module.train()[0].weight.zero_().sum() + batch[1].zero_().sum()

    for model in (
        Trainable(nn.Linear(4, 2), metrics={'first': spoil_arguments, 'f1': f1, 'same': F1()}),
        Trainable(nn.Linear(4, 2), metrics={'first': SpoilingF1(), 'f1': f1, 'same': F1()}),
        Trainable(
            nn.Sequential(nn.Linear(4, 2), nn.Dropout(0.9)),
            step=step,
            metrics={'first': spoil_module, 'f1': f1_of_batch, 'same': StepF1()},
        ),
    ):
        values, _ = measured(model)
        assert values['f1'] == pytest.approx(EXPECTED_F1)
        assert values['same'] == pytest.approx(EXPECTED_F1)


def test_a_function_that_remembers_earlier_evaluations_is_reported():
    scores = []

    def running_mean(outputs, targets):
        scores.append(f1(outputs, targets))
        return np.mean(scores)

    _, [message] = measured(linear(running_mean))
    assert 'depends on earlier evaluations' in message


@pytest.mark.slow
def test_beyond_the_memory_limit_a_function_is_labeled_a_mean_over_batches(run, monkeypatch):
    from bosphorus.analysis.values.run_values import declared

    monkeypatch.setattr(user_metrics, 'WHOLE_SET_BYTES', 500)
    metrics = {'f1': f1_of_batch, 'exact': StepF1()}
    model = Trainable(nn.Linear(4, 2), step=step, metrics=metrics)
    values, [message] = measured(model)
    predicted = logits(VECTORS[0]).argmax(1)
    batches = np.split(np.arange(60), range(7, 60, 7))
    scores = [f1_score(LABELS[rows], predicted[rows], zero_division=0) for rows in batches]
    assert values['f1'][0] == pytest.approx(np.average(scores, weights=[*map(len, batches)]))
    assert values['exact'] == pytest.approx(EXPECTED_F1)
    assert '`f1` is a mean over batches' in message
    with pytest.warns(match='mean over batches'):
        results = run(model, SAMPLES, eval_batch_size=7)
    titles = [measure.title for measure in declared(results.compare().groups).values()]
    assert sorted(titles) == ['exact', 'f1 (mean over batches)']
    summary = summary_of(run(model, SAMPLES, eval_batch_size=60))
    assert 'combined' not in summary['scopes']['f1']
    assert summary['f1'] == summary['exact']


def test_a_loss_that_is_constant_on_the_probe_is_not_taken_for_a_mean():
    def rare_class_loss(outputs, targets):
        return functional.cross_entropy(outputs, targets) + targets.max() * outputs.new_ones(())

    labels = torch.zeros(40, dtype=torch.int64)
    labels[1] = 1
    samples = TensorDataset(torch.tensor(INPUTS[:40]), labels)
    _, _, messages = evaluation((nn.Linear(4, 2), rare_class_loss), Task((4,), 2), samples, 10)
    assert 'mean over batches' in messages[-1]


def test_an_unusable_metric_is_explained():
    with pytest.raises(DataError, match='predict=lambda'):
        measured(linear(F1(), step=step))
    with pytest.raises(DataError, match=r'one number, found shape \(2,\)'):
        measured(linear(torchmetrics.F1Score('multiclass', num_classes=2, average=None)))
    with pytest.raises(DataError, match='an instance with `reset`'):
        linear(F1)
    with pytest.raises(DataError, match=r'return \(outputs, targets\)'):
        measured(linear(f1, step=step, predict=step))


def summary_of(results):
    return json.loads((results.folders[0] / 'summary.json').read_text())


class CrossEntropy(torchmetrics.MeanMetric):
    higher_is_better = False

    def update(self, outputs, targets):
        super().update(functional.cross_entropy(outputs, targets, reduction='none'))


def first_round_with(module, is_met):
    """Return the first step of a plain loop after which the probabilities meet a target."""
    optimizer = torch.optim.SGD(module.parameters(), 0.1)
    for round_ in range(1, 61):
        optimizer.zero_grad()
        step(module, SAMPLES.tensors).backward()
        optimizer.step()
        if is_met(module(SAMPLES.tensors[0]).softmax(1)[:, 1].detach().numpy()):
            return round_
    return None


@pytest.mark.slow
@pytest.mark.parametrize(
    ('target', 'is_met'),
    [
        ({'f1': 0.5}, lambda p: f1_score(LABELS, p > 0.5) >= 0.5),
        ({'entropy': 0.4}, lambda p: log_loss(LABELS, p) <= 0.4),
    ],
)
def test_a_metric_is_a_target_and_a_stop_condition(run, tmp_path, target, is_met):
    module = nn.Linear(4, 2)
    metrics = {'f1': F1(), 'entropy': CrossEntropy()}
    model = Trainable(module, step=step, predict=predict, metrics=metrics)
    expected = first_round_with(deepcopy(module), is_met)
    assert 1 < expected < 30

    stopped = run(model, SAMPLES, more={'stop': {'rounds': 40, 'metric': target}})
    assert total(stopped, 'rounds') == total(stopped, 'rounds_to_target') == expected

    more = {'stop': {'rounds': 30}, 'evaluate': {'target': target, 'every': '100 rounds'}}
    results = run(model, SAMPLES, more=more | {'vary': {'learning.optimizer.sgd.lr': [0.1, 0.01]}})
    seconds = total(stopped, 'simulated_seconds')
    assert summary_of(results)['target_metric'] == target
    assert summary_of(results)['time_to_target'] == pytest.approx(seconds)
    comparison = results.compare()
    [(name, value)] = target.items()
    assert (comparison.target.metric, comparison.target.value) == (name, value)
    costs = [comparison.figures['seconds_to_target'](group.first) for group in comparison.groups]
    assert np.nanmin(costs) == pytest.approx(round(seconds, 9))  # curves have whole nanoseconds
    report = results.report(tmp_path / 'report.html').read_text()
    assert f'{name} = {value}' in report


@pytest.mark.slow
def test_a_target_must_name_a_metric_of_the_model(run):
    with pytest.raises(BosphorusError, match=r'evaluate\.target.*no metric `f2`.*f1'):
        run(linear(f1), SAMPLES, more={'evaluate': {'target': {'f2': 0.5}}})
    with pytest.raises(BosphorusError, match=r'stop\.metric.*no metric `f1`'):
        run('linear', SAMPLES, more={'stop': {'rounds': 2, 'metric': {'f1': 0.5}}})
    with pytest.raises(bosphorus.ScenarioError, match='at most 1 item'):
        run(linear(f1), SAMPLES, more={'evaluate': {'target': {'f1': 0.5, 'f2': 1}}})


@pytest.mark.slow
@pytest.mark.parametrize('build', [updated_in_closure, lambda: held(F1())])
def test_a_step_that_updates_a_metric_trains_quietly_and_is_reused(run, build):
    model = build()
    first, second = (run(model, SAMPLES, clients=2, eval_batch_size=7) for _ in range(2))
    assert first.folders == second.folders
    assert not summary_of(first).get('warnings')


SHARED_NAMES = (
    *('rmse', 'target_metric'),
    *('tested_on', 'margins', 'memory_verdict', 'uncounted_costs', 'all_reduce_algorithm'),
    *('tcp_node_limit', 'step_range', 'steady_state'),
)


@pytest.mark.parametrize('name', ['test_loss', 'robust_accuracy', 'tokens', 'variant'])
def test_a_metric_cannot_have_the_name_of_a_column(name):
    with pytest.raises(bosphorus.BosphorusError, match='Rename it'):
        Trainable(nn.Linear(4, 2), metrics={name: functional.cross_entropy})


@pytest.mark.slow
def test_a_metric_may_have_the_name_of_a_score_or_of_a_summary_entry(run, tmp_path):
    def entropy(outputs, targets):
        return functional.cross_entropy(outputs, targets)

    model = Trainable(nn.Linear(4, 2), metrics=dict.fromkeys(SHARED_NAMES, entropy))
    cluster = {
        'topology': {'gpu_nodes': {'workers': 2, 'servers': 1, 'gpus_per_node': 1}},
        'device': {'preset': 'A100'},
    }
    more = {
        'cluster': cluster,
        'evaluate': {'target': 0.1},
        'compare': {'by': SHARED_NAMES[0], 'best': 'lowest'},
    }
    results = run(model, SAMPLES, 'fedavg', clients=2, more=more, client_test_fraction=0.2)
    curve = results.curves('test_loss')
    for name in SHARED_NAMES:
        assert total(results, name) == pytest.approx(total(results, 'test_loss'), rel=1e-5), name
        np.testing.assert_allclose(curve[name], curve['test_loss'], rtol=1e-5)
    report = results.report(tmp_path / 'report.md').read_text()
    assert 'rmse' in report.lower()


@pytest.mark.slow
@pytest.mark.parametrize(
    ('training', 'model'),
    [({'fedavg': {'local_layers': ['head']}}, 'personal'), ('gossip', 'node_mean')],
)
def test_a_metric_scores_the_models_and_data_of_the_accuracy(training, model, tmp_path):
    def top1(outputs, labels):
        return (outputs.argmax(1) == labels).float().mean()

    layers = nn.Sequential(nn.Flatten(), nn.Linear(64, 16), nn.ReLU(), nn.Linear(16, 10))
    star = {'star': {'workers': 5, 'servers': 1}}
    scenario = {
        'stop': {'rounds': 3},
        'cluster': {'topology': {'ring': {'workers': 5}} if training == 'gossip' else star},
        'learning': {
            'data': 'digits',
            'model': Trainable(layers, functional.cross_entropy, metrics={'top1': top1}),
            'optimizer': {'sgd': {'lr': 0.3}},
            'partition': {'dirichlet': {'alpha': 0.3}},
            **({'client_test_fraction': 0.2} if model == 'personal' else {}),
        },
        'training': training,
    }
    summary = summary_of(bosphorus.run(scenario, out=tmp_path, progress=False))
    assert summary['top1'] == pytest.approx(summary['test_accuracy'], rel=1e-6)
    assert summary['scopes']['top1'].items() >= summary['scopes']['test_accuracy'].items()
    assert summary['scopes']['top1']['model'] == model
