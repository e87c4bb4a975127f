"""Word vectors compared, and greedy decoding."""

import numpy as np
import pytest

from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.learning import Task
from bosphorus.simulator.learning.models.linear import linear
from bosphorus.simulator.learning.models.ngram import ngram
from bosphorus.simulator.learning.models.recurrent_networks import gru, lstm
from bosphorus.simulator.learning.models.transformer import transformer
from bosphorus.simulator.learning.scores.decoding import continue_prompt
from bosphorus.simulator.learning.scores.word_vectors import WordVectors

NAMES = ['<unknown>', '<mask>', 'king', 'queen', 'man', 'woman', 'bread']
ROYAL, FEMALE, FOOD = np.eye(3)
VECTORS = np.array(
    [ROYAL * 0, FOOD, ROYAL, ROYAL + FEMALE, 0.1 * ROYAL, FEMALE + 0.1 * ROYAL, FOOD]
)
NEXT = Task((6,), 7, tokens=7, steps=6, causal=True)


def test_nearest_words_use_cosine_similarity():
    words = WordVectors(NAMES, VECTORS)
    assert words.nearest('king', 1) == [('man', pytest.approx(1.0))]
    longer = WordVectors(NAMES, VECTORS * np.arange(1, 8)[:, None])
    assert [w for w, _ in longer.nearest('king')] == [w for w, _ in words.nearest('king')]


def test_special_tokens_and_query_words_are_excluded():
    words = WordVectors(NAMES, VECTORS)
    assert {w for w, _ in words.nearest('bread')} == set(NAMES) - {'<unknown>', '<mask>', 'bread'}


def test_analogy_finds_queen_from_king_man_and_woman():
    assert WordVectors(NAMES, VECTORS).analogy('king', 'queen', 'man', 1)[0][0] == 'woman'


def test_a_word_outside_the_vocabulary_is_reported():
    with pytest.raises(DataError, match=r"'kinng' is not in the vocabulary of 7 tokens.*king"):
        WordVectors(NAMES, VECTORS).nearest('kinng')


def test_word_vectors_come_from_the_model_embedding():
    model = lstm(NEXT, embedding=3)
    parameters = model.init(np.random.default_rng(0))
    parameters[model.layers[0].place] = VECTORS.ravel()
    assert WordVectors.of(model, parameters, NAMES).nearest('king', 1)[0][0] == 'man'
    with pytest.raises(DataError, match=r'no word embeddings\.'):
        WordVectors.of(linear(Task((8, 8), 10)), np.zeros(650), NAMES)


@pytest.mark.parametrize('make', [lstm, gru, transformer])
@pytest.mark.slow
def test_greedy_decoding_picks_the_likeliest_next_token(make):
    rng = np.random.default_rng(1)
    model = make(NEXT)
    parameters = model.init(rng)
    found = continue_prompt(model, parameters, NEXT, np.array([3, 1]), 7)
    assert found[:2].tolist() == [3, 1]
    for end in range(2, 9):
        seen = found[max(0, end - 6) : end]
        outputs = model.outputs(parameters[None], seen[None, None])[0, 0]
        assert found[end] == outputs[-1].argmax()


def test_models_that_cannot_decode_are_rejected():
    model = ngram(NEXT)
    with pytest.raises(DataError, match='The prompt is empty'):
        continue_prompt(model, model.init(None), NEXT, np.array([], int), 3)
    with pytest.raises(DataError, match='does not predict next tokens'):
        continue_prompt(model, model.init(None), Task((8, 8), 10), np.zeros(1, int), 3)
