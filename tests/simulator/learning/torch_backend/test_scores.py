"""Test scores are right, or the run names the reason why they are not."""

import numpy as np
import pytest

from bosphorus import Trainable
from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.diagnostics.notices import collect_warnings
from bosphorus.simulator.learning import Samples, Task
from bosphorus.simulator.learning.data.user_datasets import UserDataset
from bosphorus.simulator.learning.torch_backend.model import build_plugin_model

torch = pytest.importorskip('torch', reason='for `make test-torch`')

from tests.simulator.learning.torch_backend.test_plain_loop import (  # noqa: E402 - it needs torch
    evaluation,
    on,
    points,
)

pytestmark = pytest.mark.torch
nn, functional = torch.nn, torch.nn.functional
SCALARS = Task((4,), 1, labels=False, has_scalar_targets=True)


def measure(trainable, task=SCALARS):
    """Return the metrics of a module's own weights, their directions and the warnings."""
    rng = np.random.default_rng(0)
    inputs = rng.random((20, 4), np.float32)
    samples = Samples(inputs, np.arange(20) % 2 if task.labels else inputs[:, :1] - 0.5)
    with collect_warnings() as messages:
        model = build_plugin_model(lambda: trainable, task)
        directions = model.scorer.metric_directions()
        return (
            model.scorer.measure(model.reset(rng), samples, model.statistics),
            directions,
            messages,
        )


@pytest.mark.parametrize(
    ('metric', 'broadcasts'),
    [
        (lambda o, t: (o - t).square().mean(), True),
        (lambda o, t: np.square(o.numpy() - t.numpy()).mean(), True),
        (lambda o, t: (o.squeeze() - t).square().mean(), False),
        (lambda o, t: o.mean() - t.mean(), False),
        (lambda o, t: ((o > o.flatten()) == (t[:, None] > t)).float().mean(), False),
    ],
)
def test_only_a_metric_that_pairs_different_samples_is_reported(metric, broadcasts):
    torch.manual_seed(0)
    module = nn.Linear(4, 1)
    messages = measure(Trainable(module, metrics={'score': metric}))[2]
    assert ['broadcasts' in message for message in messages] == [True] * broadcasts


@pytest.mark.parametrize('shape', [(-1, 1), (-1,)])
def test_a_metric_of_a_step_is_reported_if_it_broadcasts(shape):
    metrics = {'hits': lambda own, batch: ((own(batch[0]) > 0).view(shape) == batch[1]).sum()}
    model = Trainable(nn.Linear(4, 1), step=lambda own, b: own(b[0]).mean(), metrics=metrics)
    assert len(measure(model, Task((4,), 2))[2]) == len(shape) - 1


def test_a_dictionary_gives_one_metric_per_key():
    metrics = {'count': lambda outputs, _: {'rows': len(outputs), 'all axes': outputs.ndim}}
    model = Trainable(nn.Linear(4, 1), metrics=metrics, lower_is_better=('count_rows',))
    values, directions, _ = measure(model)
    assert values == {'count_rows': 20, 'count_all_axes': 2}
    assert directions == {'count_rows': 'lowest', 'count_all_axes': 'neither'}


def test_a_step_that_calls_train_is_scored_without_dropout():
    module, samples = nn.Sequential(nn.Dropout(), nn.Linear(4, 3)), points()
    model = Trainable(module, step=lambda own, b: functional.cross_entropy(own.train()(b[0]), b[1]))
    scores = evaluation(model, Task((4,), 3), samples, 5)[0]
    assert scores.loss == pytest.approx(on(samples)(module.eval()).item(), rel=1e-5)


def test_a_loss_that_is_a_mean_only_on_small_batches_is_labeled():
    def hardest(outputs, targets):
        losses = functional.cross_entropy(outputs, targets, reduction='none')
        return losses.topk(min(len(losses), 30)).values.mean()

    _, name, [message] = evaluation((nn.Linear(4, 3), hardest), Task((4,), 3), points(80), 10)
    assert name == 'hardest (mean over batches)'
    assert 'mean over batches' in message


@pytest.mark.slow
def test_an_unlabeled_test_split_is_replaced_or_rejected():
    datasets = pytest.importorskip('datasets')
    train, validation, test = (
        datasets.Dataset.from_dict({'x': [0.5] * len(labels), 'label': labels})
        for labels in ([0, 1], [1, 1, 0], [-1] * 4)
    )
    with collect_warnings() as messages:
        splits = datasets.DatasetDict(train=train, validation=validation, test=test)
        assert UserDataset(splits)(None).test.targets.tolist() == [1, 1, 0]
        splits = datasets.DatasetDict(train=test, validation=validation, test=test)
        assert len(UserDataset(splits)(None).test.targets) == 4
        assert not messages
    with pytest.raises(DataError, match='All test labels are -1'):
        UserDataset((train, test))
