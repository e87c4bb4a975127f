"""Language models that count, and one that looks through a window."""

from collections import Counter

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.learning.models import Task
from bosphorus.simulator.learning.models.ngram import ngram
from bosphorus.simulator.learning.models.window import window_mlp
from bosphorus.simulator.learning.optimizers.counting import check_counting
from bosphorus.simulator.registry import OPTIMIZERS

TASK = Task((7,), 4, tokens=4, steps=7, causal=True)
SMOOTHINGS = ['witten_bell', 'interpolated', 'additive']


def windows(rng, *shape):
    whole = rng.integers(0, 4, (*shape, 8))
    return whole[..., :-1], whole[..., 1:]


def counted(model, inputs, targets):
    found = model.losses_and_gradients(np.zeros((1, model.dimension)), inputs[None], targets[None])
    return -found.gradients


def test_the_negative_gradient_counts_ngrams(rng):
    inputs, targets = windows(rng, 5)
    inputs[0, 5:], targets[0, 4:] = -1, -1
    model = ngram(TASK, n=3)
    counts = counted(model, inputs, targets)[0]
    for part in model.layers:
        order, (place, shape) = len(part.arrays['counts'].shape), part.arrays['counts']
        expected = Counter()
        for row, wanted in zip(inputs, targets, strict=True):
            for step in range(order - 2 if order > 1 else 0, 7):
                if wanted[step] >= 0:
                    expected[
                        (*row[max(0, step - order + 2) : step + 1][: order - 1], wanted[step])
                    ] += 1
        table = counts[place].reshape(shape)
        assert {i: table[i] for i in np.ndindex(*shape) if table[i]} == expected


def test_worker_counts_sum_to_the_global_counts(rng):
    inputs, targets = windows(rng, 4, 6)
    model = ngram(TASK)
    parts = model.losses_and_gradients(np.zeros((4, model.dimension)), inputs, targets).gradients
    whole = counted(model, inputs.reshape(24, 7), targets.reshape(24, 7))[0]
    assert (-parts.sum(axis=0) == whole).all()


@settings(max_examples=20, deadline=None)
@given(seed=st.integers(0, 99), n=st.integers(1, 4), smoothing=st.sampled_from(SMOOTHINGS))
def test_probabilities_sum_to_one_for_any_counts(seed, n, smoothing):
    rng = np.random.default_rng(seed)
    model = ngram(TASK, n=n, smoothing=smoothing)
    counts = rng.integers(-1, 3, (1, model.dimension)).astype(float)
    shares = np.exp(model.outputs(counts, rng.integers(0, 4, (1, 3, 7))))
    assert shares.sum(axis=-1) == pytest.approx(1)
    assert (shares > 0).all() or smoothing == 'interpolated'


def test_zero_counts_give_a_uniform_distribution(rng):
    model = ngram(TASK)
    found = model.evaluate(model.init(rng), *windows(rng, 3))
    assert found.perplexity == pytest.approx(4)


@pytest.mark.parametrize(
    ('smoothing', 'expected'),
    [
        # after 0 came 1 twice and 2 once; a gram of one token alone: 1 twice, 2 and 0 once each
        ('additive', (2 + 0.1) / (3 + 0.4)),
        ('interpolated', 0.7 * 2 / 3 + 0.3 * (0.7 * 2 / 4 + 0.3 / 4)),
        ('witten_bell', (2 + 2 * (2 + 3 / 4) / (4 + 3)) / (3 + 2)),
    ],
)
def test_smoothing_matches_a_hand_calculation(smoothing, expected):
    model = ngram(Task((1,), 4, tokens=4, steps=1, causal=True), n=2, smoothing=smoothing)
    counts = counted(model, np.array([[0], [0], [0], [3]]), np.array([[1], [1], [2], [0]]))
    assert np.exp(model.outputs(counts, np.array([[[0]]]))[0, 0, 0, 1]) == pytest.approx(expected)


def test_fraction_of_unseen_ngrams_is_reported():
    model = ngram(TASK, n=2)
    seen = np.array([[0, 1, 0, 1, 0, 1, 0]]), np.array([[1, 0, 1, 0, 1, 0, 1]])
    other = np.array([[0, 1, 0, 1, 1, 2, 0]]), np.array([[1, 0, 1, 1, 2, 0, 1]])
    counts = counted(model, *seen)[0]
    assert model.unseen(counts, *seen) == [0, 0]
    assert model.unseen(counts, *other) == pytest.approx([1 / 7, 3 / 7])


@pytest.mark.parametrize(
    ('task', 'options', 'message'),
    [
        (Task((7,), 4, tokens=4), {}, 'next-token prediction'),
        (Task((7,), 500, tokens=500, steps=7, causal=True), {}, 'exceeds the limit'),
        (TASK, {'amount': 1.0}, 'does not apply to witten_bell'),
        (TASK, {'smoothing': 'interpolated', 'amount': 1.5}, '`amount` must be less than 1'),
        (Task((2,), 4, tokens=4, steps=2, causal=True), {'n': 4}, '`n` must be at most 3'),
    ],
)
def test_unsuitable_ngram_tasks_are_rejected(task, options, message):
    with pytest.raises(DataError, match=message):
        ngram(task, **options)


def test_the_longest_ngram_is_the_window_plus_the_next_token():
    model = ngram(Task((2,), 4, tokens=4, steps=2, causal=True), n=3)
    counts = counted(model, np.array([[1, 2]]), np.array([[2, 3]]))[0]
    place, shape = model.layers[2].arrays['counts']
    assert np.argwhere(counts[place].reshape(shape)).tolist() == [[1, 2, 3]]


def test_counts_require_an_optimizer_that_preserves_their_proportions():
    takes = {}
    for name, entry in OPTIMIZERS.items():
        try:
            check_counting(entry())
            takes[name] = True
        except DataError:
            takes[name] = False
    assert {name for name, fits in takes.items() if fits} == {'sgd', 'momentum', 'nesterov'}


def test_a_window_sees_the_last_tokens_and_no_others(rng):
    model = window_mlp(TASK, window=3)
    parameters = model.init(rng)[None]
    tokens = rng.integers(0, 4, (1, 1, 7))
    before = model.outputs(parameters, tokens)
    for place in range(7):
        changed = tokens.copy()
        changed[..., place] = (changed[..., place] + 1) % 4
        differs = (model.outputs(parameters, changed) != before).any(axis=-1)[0, 0]
        assert differs.tolist() == [place <= step < place + 3 for step in range(7)]


def test_a_window_model_requires_a_next_token_task():
    with pytest.raises(DataError, match='a next-step prediction'):
        window_mlp(Task((8, 8), 10))
    with pytest.raises(DataError, match=r'next-step prediction task\. Use `lstm` or `transformer`'):
        window_mlp(Task((8,), 10, tokens=5))
