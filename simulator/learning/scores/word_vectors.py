"""Nearest neighbors and analogies among a model's word embeddings."""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.diagnostics.errors import DataError, did_you_mean
from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.learning.data.corpus import MARKS
from bosphorus.simulator.learning.models import Model

Neighbors = list[tuple[str, float]]


class WordVectors:
    """Word embeddings, compared by cosine similarity.

    Parameters
    ----------
    vocabulary : sequence of str
    vectors : array, shape (V, k)

    Examples
    --------
    >>> vectors = np.array([[0.0, 0], [0, 0], [1, 0], [1, 1], [0, 1]])
    >>> words = WordVectors(['<unknown>', '<mask>', 'man', 'king', 'crown'], vectors)
    >>> [word for word, _ in words.nearest('king', 2)]
    ['man', 'crown']
    """

    def __init__(self, vocabulary: Sequence[str], vectors: Floats):
        lengths = np.linalg.norm(vectors.astype(np.float64), axis=1, keepdims=True)
        self._vectors: NDArray[np.float64] = vectors / np.where(lengths > 0, lengths, 1)
        self._vocabulary = list(vocabulary)
        self._numbers = {word: number for number, word in enumerate(self._vocabulary)}

    @classmethod
    def of(cls, model: Model, parameters: Floats, vocabulary: Sequence[str]) -> WordVectors:
        """Extract the word vectors from a model's embedding layer.

        Raises
        ------
        DataError
            If the model has no embedding layer, or there is no vocabulary.
        """
        embeddings = [layer for layer in model.layers if layer.name.endswith('-embedding')]
        if not embeddings or not vocabulary:
            raise DataError(
                'This model has no word embeddings. Use `lstm`, `transformer` or '
                '`window_mlp` with a text dataset.'
            )
        place, shape = embeddings[0].arrays['vectors']
        return cls(vocabulary, parameters[place].reshape(shape))

    def nearest(self, word: str, count: int = 10) -> Neighbors:
        """Return the words most similar to *word*, with their cosine similarities.

        Raises
        ------
        DataError
            If the word is not in the vocabulary.
        """
        return self._closest(self._vector(word), {word}, count)

    def analogy(self, first: str, second: str, third: str, count: int = 10) -> Neighbors:
        """Return the words nearest to ``second - first + third``.

        References
        ----------
        .. [1] Mikolov, Yih & Zweig, "Linguistic Regularities in Continuous Space Word
           Representations", NAACL 2013.

        Raises
        ------
        DataError
            If a word is not in the vocabulary.
        """
        a, b, c = (self._vector(word) for word in (first, second, third))
        return self._closest(b - a + c, {first, second, third}, count)

    def _vector(self, word: str) -> NDArray[np.float64]:
        if word not in self._numbers:
            raise DataError(
                f'{word!r} is not in the vocabulary of {len(self._vocabulary)} tokens'
                f'{did_you_mean(word, self._vocabulary)}'
            )
        vector: NDArray[np.float64] = self._vectors[self._numbers[word]]
        return vector

    def _closest(self, vector: NDArray[np.float64], excluded: set[str], count: int) -> Neighbors:
        cosines = self._vectors @ vector / max(float(np.linalg.norm(vector)), 1e-12)
        ordered = ((self._vocabulary[n], float(cosines[n])) for n in np.argsort(-cosines))
        rest = [pair for pair in ordered if pair[0] not in excluded and pair[0] not in MARKS]
        return rest[:count]
