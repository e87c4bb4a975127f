"""Students that learn from a teacher, and models that begin with others' layers."""

import numpy as np
import pytest

from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.learning import Learning, Task
from bosphorus.simulator.learning.data.shipped import digits
from bosphorus.simulator.learning.layout import check_vocabulary, layout
from bosphorus.simulator.learning.models.linear import linear
from bosphorus.simulator.learning.models.losses import CROSS_ENTROPY
from bosphorus.simulator.learning.models.mlp import mlp
from bosphorus.simulator.learning.models.ngram import ngram
from bosphorus.simulator.learning.models.transformer import transformer
from bosphorus.simulator.learning.partitions import iid
from bosphorus.simulator.learning.samples.distillation import (
    distillation_loss,
    prepare_distillation,
)
from bosphorus.simulator.registry import DATA
from bosphorus.simulator.seeds import Seeds

DIGITS = Task((8, 8), 10)


def softmax(outputs):
    shares = np.exp(outputs - outputs.max(axis=-1, keepdims=True))
    return shares / shares.sum(axis=-1, keepdims=True)


def test_training_targets_come_from_the_teacher_and_test_labels_are_kept(rng):
    data, teacher = digits(), mlp(DIGITS)
    parameters = teacher.init(rng)
    told, _ = prepare_distillation(data, linear(DIGITS), teacher, parameters, temperature=3.0)
    expected = softmax(teacher.outputs(parameters[None], data.train.inputs[None])[0] / 3)
    assert told.train.targets == pytest.approx(expected, abs=1e-6)
    assert (told.test.targets == data.test.targets).all()


def test_a_student_that_matches_its_teacher_has_zero_gradient(rng):
    data, model = digits(), linear(DIGITS)
    parameters = model.init(rng)
    told, student = prepare_distillation(data, model, model, parameters, temperature=2.0)
    inputs, targets = told.train.inputs[None, :50], told.train.targets[None, :50]
    found = student.losses_and_gradients(parameters[None].astype(float), inputs, targets)
    assert np.abs(found.gradients).max() < 1e-6
    plain = model.losses_and_gradients(parameters[None].astype(float), inputs, targets)
    assert np.abs(plain.gradients).max() > 1e-3  # the temperature is the student's, too


@pytest.mark.parametrize('temperature', [0.5, 1.0, 4.0])
def test_tempered_loss_has_the_expected_gradient(temperature, rng):
    loss = distillation_loss(temperature)
    outputs, wanted = rng.standard_normal((1, 2, 5)), softmax(rng.standard_normal((1, 2, 5)))
    way = rng.standard_normal(outputs.shape)
    ahead, behind = (loss.values(outputs + sign * 1e-6 * way, wanted) for sign in (1, -1))
    slopes = loss.slopes(outputs, wanted)[1]
    assert (ahead - behind) / 2e-6 == pytest.approx((slopes * way).sum(axis=-1), rel=1e-6)


def test_high_temperature_gradient_matches_squared_error(rng):
    outputs, wanted = rng.standard_normal((2, 1, 1, 6))
    wanted -= wanted.mean()
    outputs -= outputs.mean()
    slopes = distillation_loss(1e4).slopes(outputs, softmax(wanted / 1e4))[1]
    assert slopes == pytest.approx((outputs - wanted) / 6, abs=1e-3)


def test_steps_without_a_target_get_no_teacher_target(tmp_path, rng):
    (tmp_path / 'short.txt').write_text('the last window has less than 50 letters. ' * 20)
    data = DATA['text'](rng, path=str(tmp_path / 'short.txt'), length=50)
    model = transformer(data.task, hidden_size=8)
    told, student = prepare_distillation(data, model, model, model.init(rng))
    missing = data.train.targets < 0
    assert missing.any()
    assert np.isnan(told.train.targets[missing]).all()
    found = student.losses_and_gradients(
        model.init(rng)[None], told.train.inputs[None], told.train.targets[None]
    )
    assert np.isfinite(found.losses).all()
    assert np.isfinite(found.gradients).all()


def test_ngram_models_cannot_be_distilled(rng):
    data = DATA['text'](rng, samples=50, vocab_size=20)
    model = ngram(data.task, n=1)
    with pytest.raises(DataError, match='requires a built-in neural network'):
        prepare_distillation(data, model, model, model.init(rng))


def kept(model, parameters):
    return {'parameters': parameters, 'layout': layout(model)}


def learning_of(model):
    return Learning.draw(digits, iid, model, workers=1, seeds=Seeds(0))


def test_matching_layers_are_loaded_and_the_others_initialized(rng):
    old = mlp(DIGITS, hidden=[20, 7])
    held = kept(old, rng.standard_normal(old.dimension).astype(np.float32))
    learning = learning_of(lambda task: mlp(task, hidden=[20, 9]))
    drawn = learning.initial
    learning.start_from(held, fitting=True)
    assert learning.taken == ['2-dense']
    place = learning.model.layers[1].place
    assert (learning.initial[place] == held['parameters'][place]).all()
    # the last layer's bias would fit, but not its weights
    assert (learning.initial[place.stop :] == drawn[place.stop :]).all()


def test_equal_parameter_counts_do_not_make_models_compatible():
    old = mlp(Task((9,), 10), hidden=[20])
    same_size = mlp(DIGITS, hidden=[20])
    held = kept(old, np.zeros(same_size.dimension, np.float32))
    with pytest.raises(DataError, match=r'different model: .*, found 2-dense/weights 9x20'):
        learning_of(lambda task: mlp(task, hidden=[20])).start_from(held)


def test_a_model_without_a_common_layer_is_rejected(rng):
    old = mlp(Task((9,), 3), hidden=[4])
    held = kept(old, old.init(rng))
    with pytest.raises(DataError, match='no layer in common'):
        learning_of(linear).start_from(held, fitting=True)


def test_a_different_vocabulary_is_rejected():
    check_vocabulary(('a', 'b'), {'vocabulary': np.array(['a', 'b'])})
    check_vocabulary(('a', 'b'), {})
    with pytest.raises(DataError, match='different vocabulary'):
        check_vocabulary(('a', 'b'), {'vocabulary': np.array(['b', 'a'])})


def test_cross_entropy_accepts_hard_and_soft_labels(rng):
    outputs, labels = rng.standard_normal((1, 4, 3)), np.array([[0, 2, 1, 1]])
    assert CROSS_ENTROPY.values(outputs, np.eye(3)[labels]) == pytest.approx(
        CROSS_ENTROPY.values(outputs, labels)
    )
