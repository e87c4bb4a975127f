"""Test and validation sets come from the whole dataset, and share no token with training."""

import random
from functools import cache
from pydoc_data.topics import topics

import numpy as np
import pytest

from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.learning.data import token_files
from bosphorus.simulator.learning.data.splits import with_validation
from bosphorus.simulator.learning.data.token_arrays import token_dataset
from bosphorus.simulator.learning.data.user_datasets import UserDataset
from bosphorus.simulator.learning.learning import deal
from bosphorus.simulator.registry import PARTITIONS
from bosphorus.simulator.seeds import Seeds

LENGTH = 32


class Numbered:
    """Windows of the tokens 0, 1, ..., so that each token is its own position in the file."""

    def __init__(self, count, stride, first=0):
        self.starts = range(first, first + count * stride, stride)

    def __len__(self):
        return len(self.starts)

    def __getitem__(self, row):
        window = self.starts[row] + np.arange(LENGTH + 1)
        return window[:-1], window[1:]


class Dictionaries(Numbered):
    def __getitem__(self, row):
        return {'mask': np.ones(LENGTH, int), 'input_ids': super().__getitem__(row)[0]}


@pytest.fixture(autouse=True)
def small_limits(monkeypatch):
    monkeypatch.setattr(token_files, 'MAX_SCANNED_TOKENS', 5000 * LENGTH)
    monkeypatch.setattr(token_files, 'HELD_OUT_TOKENS', 200 * LENGTH)
    monkeypatch.setattr('bosphorus.simulator.learning.virtual_arrays.MAX_STORED_INDICES', 5000)


def check_splits(data, windows_of):
    data = with_validation(data, 0.2, np.random.default_rng(0))
    parts = [windows_of(samples) for samples in (data.train, data.validation, data.test)]
    tokens = [np.unique(part) for part in parts]
    assert len(np.unique(np.concatenate(tokens))) == sum(map(len, tokens))
    end = max(part.max() for part in parts) + 1
    for part in parts:  # as if five corpora had been concatenated
        assert np.bincount(part[:, 0] * 5 // end, minlength=5).min() > 0.1 * len(part)


def pairs_as_windows(samples):
    return np.column_stack([samples.inputs[:], samples.targets[:][:, -1]])


@pytest.mark.parametrize('count', [4900, 9000])
@pytest.mark.parametrize('stride', [1, 7, LENGTH - 1, LENGTH])
def test_splits_cover_the_dataset_and_share_no_token(count, stride):
    data = UserDataset(Numbered(count, stride))(None)
    assert len(data.train.inputs) == count * 4 // 5
    check_splits(data, pairs_as_windows)


@pytest.mark.parametrize('count', [4900, 9000])
def test_samples_for_a_step_are_split_likewise(count):
    data = UserDataset(Dictionaries(count, 4))(None)
    check_splits(data, lambda samples: 4 * samples.inputs[:] + np.arange(LENGTH))


def test_arrays_are_split_likewise():
    windows = np.lib.stride_tricks.sliding_window_view(np.arange(5000), LENGTH + 1)
    data = token_dataset('a', [windows[:, :-1], windows[:, 1:]], '', {}, test_split=True)
    check_splits(data, pairs_as_windows)


def test_each_client_gives_test_windows():
    data = UserDataset([Numbered(4000, 1), Numbered(4000, 1, first=4100)])(None)
    assert (data.test_columns['client'] == (data.test.inputs[:, 0] >= 4100)).all()
    check_splits(data, pairs_as_windows)


def test_windows_that_all_overlap_are_rejected():
    with pytest.raises(DataError, match=r'any of 30 windows .* pass `\(train, test\)`'):
        UserDataset(Numbered(30, 1))


class Windows:
    """Windows of *tokens* at the positions that *start* gives for the rows."""

    def __init__(self, tokens, count, start, length=LENGTH):
        self.tokens, self.count, self.start, self.length = tokens, count, start, length

    def __len__(self):
        return self.count

    def __getitem__(self, row):
        window = self.tokens[self.start(row) :][: self.length + 1]
        return window[:-1], window[1:]


def shuffled(tokens, stride, length=LENGTH, count=None):
    starts = np.random.default_rng(0).permutation(range(0, len(tokens) - length, stride))[:count]
    return Windows(tokens, len(starts), starts.__getitem__, length)


def at_random(tokens, count):
    return Windows(tokens, count, lambda _: random.randrange(len(tokens) - LENGTH))


@cache
def characters():
    """Return English text, which repeats many phrases but no paragraph."""
    paragraphs = dict.fromkeys('\n\n'.join(topics.values()).split('\n\n'))
    return np.frombuffer('\n\n'.join(paragraphs).encode(), np.uint8).astype(int)


def uniform(size, count):
    return np.random.default_rng(0).integers(size, size=count)


LEAKING = {
    'few': lambda: shuffled(np.arange(300), 1),
    'half windows': lambda: shuffled(np.arange(50_000), LENGTH // 2),
    'unread': lambda: shuffled(np.arange(400_000), 1),
    'random starts that cover a part': lambda: shuffled(np.arange(100_000), 1, count=2000),
    'characters': lambda: shuffled(characters(), 1, 64),
    'half windows of characters': lambda: shuffled(characters(), 32, 64),
    'random, in a short epoch': lambda: at_random(np.arange(1_000_000), 50),
    'short': lambda: shuffled(uniform(50, 700), 1, 8),
    'short, of two tokens': lambda: shuffled(uniform(2, 700), 1, 8),
    'short and sparse': lambda: shuffled((uniform(400, 9000) == 0).astype(int), 1, 200),
    'shuffled blocks': lambda: Windows(
        np.arange(3000), 2000, lambda row: row // 20 * 37 % 100 * 20 + row % 20
    ),
    'half in order': lambda: Windows(
        np.arange(3000), 2000, lambda row: row if row < 1200 else row * 37 % 2000
    ),
    'random offsets': lambda: Windows(
        np.arange(70_000), 2000, lambda row: row * LENGTH + random.randrange(LENGTH)
    ),
    'random, unread': lambda: at_random(np.arange(100_000), 9000),
}


@pytest.mark.slow
@pytest.mark.parametrize('name', LEAKING)
def test_overlapping_windows_without_an_order_are_not_split(name):
    train, remedy = LEAKING[name](), 'shuffled or random.* windows in order'
    with pytest.raises(DataError, match=remedy):
        UserDataset(train)
    data = UserDataset((train, Windows(train.tokens, 5, int, train.length)))(None)
    assert len(data.train.inputs) == len(train)
    with pytest.raises(DataError, match=remedy):
        with_validation(data, 0.2, np.random.default_rng(0))


def test_shuffled_arrays_are_not_split():
    windows = np.lib.stride_tricks.sliding_window_view(np.arange(2000), LENGTH + 1)
    windows = np.random.default_rng(0).permutation(windows)
    with pytest.raises(DataError, match='shuffled or random'):
        token_dataset('a', [windows[:, :-1], windows[:, 1:]], '', {}, test_split=True)


def test_samples_without_an_order_are_split_if_their_dataset_declares_them_disjoint():
    windows = shuffled(np.arange(5000), 9, 8)
    with pytest.raises(DataError, match='`disjoint = True`'):
        UserDataset(windows)
    windows.disjoint = True
    data = UserDataset(windows)(None)
    assert (len(data.train.inputs), len(data.test.inputs)) == (444, 111)
    assert len(with_validation(data, 0.25, np.random.default_rng(0)).validation.inputs) == 111


@pytest.mark.parametrize('stride', [1, 8])
@pytest.mark.parametrize(
    'tokens',
    [lambda: uniform(2, 4000), lambda: np.arange(4000) % 10, lambda: characters()[:4000]],
    ids=['binary', 'periodic', 'text'],
)
def test_short_windows_in_order_are_split(tokens, stride):
    windows = Windows(tokens(), 400, lambda row: row * stride, 8)
    assert UserDataset(windows)(None).overlap == 8 // stride


def test_inputs_of_only_zeros_and_ones_are_not_taken_for_a_mask():
    windows = Windows(uniform(4, 4000), 3000, lambda row: row, 2)
    assert UserDataset(windows)(None).overlap == 2


@pytest.mark.parametrize('by_client', [False, True])
def test_the_test_splits_of_clients_share_no_token_with_training(by_client):
    value = [Numbered(2000, 1), Numbered(2000, 1, first=2100)] if by_client else Numbered(4000, 1)
    partition = PARTITIONS.read({'column': {'name': 'client'}} if by_client else 'iid')
    data, shards = deal(
        UserDataset(value)(None), partition, workers=2, seeds=Seeds(0), client_test_fraction=0.2
    )
    trained = pairs_as_windows(data.train)[np.concatenate(shards)]
    for test in data.held_out.client_tests:
        assert len(test.inputs) > 100
        assert not np.isin(pairs_as_windows(test), trained).any()
