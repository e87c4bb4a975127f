from functools import partial

import numpy as np
import pytest

from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.learning import Learning
from bosphorus.simulator.learning.data.shipped import digits
from bosphorus.simulator.learning.models.cnn import cnn
from bosphorus.simulator.learning.models.linear import linear
from bosphorus.simulator.learning.models.mlp import mlp
from bosphorus.simulator.learning.models.ngram import ngram
from bosphorus.simulator.learning.partitions import iid
from bosphorus.simulator.learning.scores.probe import Probe
from bosphorus.simulator.registry import DATA
from bosphorus.simulator.seeds import Seeds


def draw(model, **options):
    return Learning.draw(digits, iid, model, workers=2, seeds=Seeds(3), **options)


def look(learning, parameters, *measures):
    return dict(Probe(learning, measures, np.random.default_rng(0))(parameters))


def test_units_that_never_fire_are_dead():
    learning = draw(partial(mlp, hidden=[20]))
    parameters = learning.initial.copy()
    assert look(learning, parameters, 'dead_units')['dead_units'] == 0
    bias = learning.model.layers[1].arrays['bias'].place
    parameters[bias.start : bias.start + 5] = -1e3
    found = look(learning, parameters, 'dead_units')
    assert found == {'dead_units/3-relu': 0.25, 'dead_units': 0.25}


def test_a_constant_feature_map_is_dead():
    learning = draw(partial(cnn, channels=[4, 2]))
    parameters = learning.initial.copy()
    bias = learning.model.layers[1].arrays['bias'].place
    parameters[bias.start] = -1e3
    found = look(learning, parameters, 'dead_units')
    assert found['dead_units/3-relu'] == 0.25
    assert found['dead_units'] == pytest.approx(1 / 6)


@pytest.mark.parametrize('model', [linear, partial(mlp, hidden=[8, 8], batch_norm=True), cnn])
@pytest.mark.slow
def test_layer_norms_combine_to_the_gradient_norm(model):
    learning = draw(model)
    found = look(learning, learning.initial, 'gradient_norms')
    whole = found.pop('gradient_norm')
    assert np.hypot.reduce(list(found.values())) == pytest.approx(whole)
    train = learning.data.train
    some = np.unique(np.linspace(0, 1441, 256).astype(int))
    gradients = learning.model.losses_and_gradients(
        learning.initial[None], train.inputs[None, some], train.targets[None, some]
    ).gradients
    assert whole == pytest.approx(np.linalg.norm(gradients), rel=1e-5)


def test_probing_is_repeatable_and_leaves_worker_streams_unchanged():
    learning = draw(partial(mlp, hidden=[8], dropout=0.5))
    probe = Probe(learning, ['gradient_norms'], np.random.default_rng(0))
    assert dict(probe(learning.initial)) == dict(probe(learning.initial))


def test_deep_logistic_gradients_vanish():
    deep = partial(mlp, hidden=[32] * 10, activation='sigmoid')
    found = look(draw(deep), draw(deep).initial, 'gradient_norms')
    norms = list(found.values())[:-1]
    assert norms[0] < 1e-3 * norms[-1]


def test_without_hidden_units_none_can_be_dead():
    with pytest.raises(DataError, match='no hidden units'):
        Probe(draw(linear), ['dead_units'], np.random.default_rng(0))


def test_probe_reports_counted_and_unseen_ngrams():
    data = partial(DATA['text'], samples=60, vocab_size=20)
    learning = Learning.draw(data, iid, partial(ngram, n=2), workers=1, seeds=Seeds(0))
    empty = look(learning, learning.initial, 'grams')
    assert empty == {
        'grams': 0,
        'unseen_grams/1-gram': 1,
        'unseen_grams/2-gram': 1,
        'unseen_grams': 1,
    }
    model, train = learning.model, learning.data.train
    counts = model.counts(train.inputs[None], train.targets[None])[0].astype(np.float32)
    found = look(learning, counts, 'grams')
    assert found['grams'] == (counts > 0).sum()
    assert 0 < found['unseen_grams/1-gram'] + found['unseen_grams'] < 0.5


def test_other_models_have_no_ngram_metrics():
    with pytest.raises(DataError, match='does not count n-grams'):
        Probe(draw(linear), ['grams'], np.random.default_rng(0))
