"""The cost of recording a run, the cost of resuming it, and the size of its store."""

from time import process_time

import pytest

from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.recording.store import STORE
from bosphorus.simulator.registry import DATA
from bosphorus.simulator.training.basics.journal.journal import Journal
from tests.benchmarks.timing import print_ratio
from tests.simulator.resume.conftest import assert_same_results, attempt

ROUNDS = 100
EVERY = {'every': '20 s'}  # three times as often as by default

FEDAVG = {
    'name': 'fedavg',
    'stop': {'rounds': ROUNDS},
    'cluster': {'topology': {'star': {'clients': 100, 'servers': 1}}},
    'learning': {
        'data': 'fashion_mnist',
        'partition': {'dirichlet': {'alpha': 0.5}},
        'model': 'lenet',
        'optimizer': {'sgd': {'lr': 0.05}},
    },
    'training': {'fedavg': {'clients_per_round': 10, 'local_epochs': 1}},
}
KRUM = {
    **FEDAVG,
    'name': 'krum',
    'cluster': {'topology': {'star': {'workers': 8, 'servers': 1}}},
    'training': {'parameter_server': {'aggregation': {'krum': {'f': 2}}}},
}


@pytest.fixture(autouse=True)
def _loaded(one_thread, tmp_path):
    try:
        DATA['fashion_mnist']()
    except DataError:
        pytest.skip('Fashion-MNIST is not on this machine')
    attempt({**FEDAVG, 'stop': {'rounds': 1}}, tmp_path / 'warm-up', resume=False)


def timed(*arguments, **options):
    began = process_time()
    return attempt(*arguments, **options), process_time() - began


def test_cost_of_resuming_fedavg(tmp_path, monkeypatch):
    whole, plain_seconds = timed(FEDAVG, tmp_path / 'whole', resume=False)
    _, start_up = timed(FEDAVG, tmp_path / 'start', resume=False, ctrl_c=1)
    start_up -= plain_seconds / ROUNDS
    _, spent = timed(FEDAVG, tmp_path / 'cut', EVERY, ctrl_c=ROUNDS * 9 // 10)

    replay_ends = []
    advance = Journal.advance

    def timed_advance(journal):
        was_replaying = journal.is_replaying
        advance(journal)
        if was_replaying and not journal.is_replaying:
            replay_ends.append(process_time())

    monkeypatch.setattr(Journal, 'advance', timed_advance)
    began = process_time()
    resumed, rest = timed(FEDAVG, tmp_path / 'cut', EVERY)
    replay = replay_ends[0] - began
    recording = (spent + rest - replay) / plain_seconds - 1
    size = (resumed.folder / STORE).stat().st_size
    print(
        f'\nplain run {plain_seconds:.1f} s; replay {replay:.2f} s with {start_up:.2f} s of '
        f'start-up; store {size / 1e6:.1f} MB'
    )
    print_ratio('time added by recording, as a fraction', recording, at_most=0.08)
    print_ratio('replay, relative to the training', (replay - start_up) / spent, at_most=0.05)
    assert_same_results(resumed.folder, whole.folder)
    assert size <= 20e6
    assert recording < 0.5  # a difference of two times, which vary by 30 %
    assert replay - start_up < spent / 2, 'The replay repeats the arithmetic.'


@pytest.mark.parametrize('attack', [None, {'alie': {'z': 1.0}}])
def test_krum_keeps_a_small_store(tmp_path, attack):
    adversary = {'adversary': {'workers': {'count': 2, 'attack': attack}}} if attack else {}
    run = attempt(KRUM | adversary, tmp_path, ctrl_c=ROUNDS - 1)
    size = (run.folder / STORE).stat().st_size
    print(f'\nKrum with attack {attack}: store {size / 1e6:.1f} MB')
    assert size <= 20e6
