"""Whole runs whose vectors are long enough to be processed in blocks and threads."""

from concurrent.futures import ThreadPoolExecutor
from itertools import count

import numpy as np
import pytest

import bosphorus
from bosphorus.simulator.compression.selection import top_k
from bosphorus.simulator.host import threads
from bosphorus.simulator.robust.blocks import are_long
from bosphorus.simulator.training.basics.journal import journal

pytestmark = pytest.mark.slow

WORKERS, ATTACKERS, ROUNDS = 9, 2, 3
HIDDEN = 8200
LENGTH = 75 * HIDDEN + 10
kept = []  # arrays that a plug-in has kept, each with a copy


@pytest.fixture
def train(tmp_path):
    kept.clear()
    folders = count()

    def train(training, attack=None):
        scenario = {
            'stop': {'rounds': ROUNDS},
            'evaluate': {'every': f'{ROUNDS} rounds'},
            'cluster': {'topology': {'star': {'workers': WORKERS, 'servers': 1}}},
            'learning': {
                'data': 'digits',
                'model': {'mlp': {'hidden': [HIDDEN]}},
                'batch_size': 2,
                'optimizer': {'sgd': {'lr': 0.01}},
            },
            'training': training,
        }
        if attack:
            scenario['adversary'] = {'workers': {'count': ATTACKERS, 'attack': attack}}
        out = tmp_path / str(next(folders))
        [folder] = bosphorus.run(scenario, out=out, progress=False).folders
        with np.load(folder / 'model.npz') as stored:
            return stored['parameters']

    yield train
    kept.clear()


def server(rule):
    return {'parameter_server': {'aggregation': rule, 'worker_momentum': 0.9}}


def keep(array):
    assert type(array) is np.ndarray
    kept.append((array, array.copy()))
    return array


def keeping_median(vectors):
    assert vectors.shape == (WORKERS, LENGTH)
    return np.median(keep(vectors), axis=0)


def keeping_alie(view):
    assert view.honest.shape == (WORKERS - ATTACKERS, LENGTH)
    assert are_long(view.honest)
    assert keep(view.own).any()
    return keep(view.honest).mean(axis=0) + view.honest.std(axis=0)


def overwriting_top_k():
    compressor = top_k(fraction=0.01)

    def apply(vector, state, rng):
        result = compressor.apply(vector, state, rng)
        vector[:] = 0
        keep(vector)
        return result

    return compressor._replace(apply=apply, stack=None)


def assert_kept_arrays_are_unchanged(minimum):
    assert len(kept) >= minimum
    assert all(np.array_equal(array, copy) for array, copy in kept)


@pytest.mark.parametrize(
    ('training', 'attack'),
    [
        (server({'nnm': {'rule': 'trimmed_mean'}}), 'alie'),
        (server('mean'), None),
        (
            {'all_reduce': {'compression': [{'random_k': {'scaled': False}}, 'error_feedback']}},
            None,
        ),
    ],
    ids=['nnm', 'mean', 'compression'],
)
def test_the_model_does_not_depend_on_the_number_of_threads(train, monkeypatch, training, attack):
    monkeypatch.setattr(threads, 'thread_pool', lambda: None)
    expected = train(training, attack)
    with ThreadPoolExecutor(3) as pool:
        monkeypatch.setattr(threads, 'thread_pool', lambda: pool)
        monkeypatch.setattr(threads, 'thread_count', lambda: 3)
        assert train(training, attack).tobytes() == expected.tobytes()
        assert pool._threads


def test_plugins_get_whole_stacks_that_they_may_keep_and_agree_with_the_blocks(train):
    expected = train(server(keeping_median), keeping_alie)
    assert_kept_arrays_are_unchanged(minimum=3 * ROUNDS)
    assert np.abs(train(server('median'), {'alie': {'z': 1}}) - expected).max() < 1e-7


def test_an_attack_after_alie_gets_a_separate_row_per_attacker(train):
    def scale_rows(view):
        assert not np.shares_memory(*keep(view.own))
        return view.own * [[1.0], [2.0]]

    train(server('median'), ['alie', scale_rows])
    assert_kept_arrays_are_unchanged(minimum=ROUNDS)


def test_a_plugin_compressor_gets_a_copy_that_it_may_overwrite_and_keep(train):
    def compressing(compressor):
        return {'all_reduce': {'compression': compressor, 'worker_momentum': 0.9}}

    assert np.array_equal(train(compressing(overwriting_top_k)), train(compressing('top_k')))
    assert_kept_arrays_are_unchanged(minimum=WORKERS * ROUNDS)


def test_the_checksum_of_a_long_vector_does_not_depend_on_the_number_of_cores(monkeypatch):
    vector = np.random.default_rng(0).random(4_500_001, np.float32)
    monkeypatch.setattr(journal, 'core_count', lambda: 1)
    expected = journal.checksum_of(vector)
    monkeypatch.setattr(journal, 'core_count', lambda: 7)
    assert journal.checksum_of(vector) == expected
    vector[4_400_000] += 1
    assert journal.checksum_of(vector) != expected
