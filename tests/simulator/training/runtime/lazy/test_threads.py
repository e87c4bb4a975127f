"""Clients of different sizes train in parallel threads, with the results of a single thread."""

from concurrent.futures import ThreadPoolExecutor
from threading import Barrier, current_thread, main_thread

import pytest

import bosphorus
from bosphorus.simulator.learning.gradients import layers
from bosphorus.simulator.learning.gradients import threads as gradient_threads


def scenario(**learning):
    return {
        'stop': {'rounds': 2},
        'cluster': {'topology': {'star': {'clients': 4, 'servers': 1}}},
        'learning': {
            'data': 'digits',
            'model': {'mlp': {'hidden': [8], 'batch_norm': True, 'dropout': 0.2}},
            'batch_size': [16, 20, 24, 28],
            'partition': {'dirichlet': {'alpha': 1}},
            'optimizer': {'sgd': {'lr': 0.05, 'momentum': 0.5}},
            **learning,
        },
        'training': {'fedavg': {'local_steps': 3}},
    }


def stored_model(scenario, out):
    [folder] = bosphorus.run(scenario, out=out, progress=False).folders
    return (folder / 'model.npz').read_bytes()


@pytest.mark.slow
@pytest.mark.parametrize(
    'learning',
    [{}, {'augmentation': {'flip': True}}, {'model': {'mlp': {'hidden': [100]}}}],
    ids=['plain', 'flip', 'kernel'],
)
def test_unequal_clients_overlap_and_keep_their_results(tmp_path, monkeypatch, learning):
    monkeypatch.setattr(gradient_threads, 'THREAD_FLOPS', 0)
    monkeypatch.setattr(gradient_threads, '_threads', lambda: None)
    expected = stored_model(scenario(**learning), tmp_path / 'one')
    compute_chunk, pairs, calls = layers.LayerEngine._compute, Barrier(2), []

    def in_pairs(*arguments):
        assert current_thread() is not main_thread()
        calls.append(pairs.wait(timeout=120))  # passes only if two clients are in progress
        return compute_chunk(*arguments)

    with ThreadPoolExecutor(2) as threads:
        monkeypatch.setattr(gradient_threads, '_threads', lambda: threads)
        monkeypatch.setattr(layers.LayerEngine, '_compute', in_pairs)
        assert stored_model(scenario(**learning), tmp_path / 'two') == expected
    assert len(calls) == 2 * 4


def test_small_steps_stay_in_the_calling_thread(tmp_path, monkeypatch):
    monkeypatch.setattr(
        gradient_threads, '_threads', lambda: pytest.fail('Threads are slower here.')
    )
    assert stored_model(scenario(), tmp_path)
