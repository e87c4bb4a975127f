"""Threads that call `bosphorus.run` get the results of calls in a row."""

from concurrent.futures import ThreadPoolExecutor
from threading import Barrier

import pytest

import bosphorus

pytestmark = pytest.mark.slow


def loss(out, divisor, barrier=None):
    def scaled_mean(vectors):  # the threads' functions have the same name, but differ
        return vectors.mean(axis=0) / divisor

    scenario = {
        'stop': {'rounds': 20},
        'cluster': {'topology': {'star': {'workers': 2, 'servers': 1}}},
        'learning': {'data': 'iris', 'model': 'linear', 'optimizer': {'sgd': {'lr': 0.1}}},
        'training': {'parameter_server': {'aggregation': scaled_mean}},
    }
    if barrier:
        barrier.wait()
    results = bosphorus.run(scenario, out=out, progress=False)
    return results.runs[0].summary['test_loss']


def test_two_threads_with_functions_as_components_get_their_own_results(tmp_path):
    expected = [loss(tmp_path / 'alone', divisor) for divisor in (1, 2)]
    assert expected[0] != expected[1]
    barrier = Barrier(2)
    with ThreadPoolExecutor(2) as pool:
        results = pool.map(lambda divisor: loss(tmp_path / 'together', divisor, barrier), (1, 2))
    assert [*results] == expected


def test_a_failed_call_does_not_block_other_threads(tmp_path):
    with pytest.raises(bosphorus.ScenarioError):
        bosphorus.run({'training': 'unknown'}, out=tmp_path)
    with ThreadPoolExecutor(1) as pool:
        assert pool.submit(loss, tmp_path, 1).result() > 0
