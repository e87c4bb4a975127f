"""Snapshots of a model that is large for the default limit, the disk or the default interval.

The thresholds are scaled down to a small model. `tests/benchmarks/test_large_snapshot.py` has the
full size.
"""

import shutil
from types import SimpleNamespace

import pytest

import bosphorus
from bosphorus.simulator.recording import store
from bosphorus.simulator.recording.store import STORE
from bosphorus.simulator.resume import Resumption, limit
from bosphorus.simulator.training.basics.journal.journal import Journal
from tests.simulator.resume.conftest import (
    ALWAYS,
    Killed,
    assert_same_results,
    attempt,
    digits,
    uninterrupted,
)
from tests.simulator.resume.test_plugins import install
from tests.simulator.resume.test_state import PLUGIN

pytestmark = pytest.mark.slow

GROWTH = 100e3
MODEL_BYTES = 4 * ((64 + 1 + 10) * 200 + 10)


def wide(training, rounds=12, workers=7, **sections):
    learning = {'model': {'mlp': {'hidden': [200]}}}
    return digits(training, rounds, workers=workers, learning=learning, **sections)


MEDIAN = wide(
    {'parameter_server': {'aggregation': 'median', 'worker_momentum': 0.9}},
    adversary={'workers': {'count': 2, 'attack': 'alie'}},
)
TOP_K = wide({'all_reduce': {'compression': ['top_k', 'error_feedback']}})


@pytest.fixture(autouse=True)
def clock(monkeypatch):
    """Scale the sizes, and let only rounds and snapshots take time. `saves` has their ends."""
    clock = SimpleNamespace(now=0.0, round_seconds=1.0, save_seconds=0.0, saves=[], hooks={})
    round_done, save = Resumption.round_done, Journal.save

    def timed_round(resumption, progress):
        clock.now += clock.round_seconds
        clock.hooks.get(progress.rounds, lambda: None)()
        round_done(resumption, progress)

    def timed_save(journal, describe):
        save(journal, describe)
        clock.now += clock.save_seconds
        clock.saves.append(clock.now)

    monkeypatch.setattr(Resumption, 'round_done', timed_round)
    monkeypatch.setattr(Journal, 'save', timed_save)
    for name in ('snapshots.monotonic', 'snapshots.process_time', 'resumption.monotonic'):
        monkeypatch.setattr(f'bosphorus.simulator.resume.{name}', lambda: clock.now)
    monkeypatch.setattr(limit, 'DEFAULT_GROWTH', GROWTH)
    monkeypatch.setattr(store, 'LARGE_BYTES', GROWTH / 8)
    monkeypatch.setattr(store, '_PART_BYTES', 50_000)
    return clock


@pytest.fixture
def disk(monkeypatch):
    usage = SimpleNamespace(total=1e12, free=1e12)
    monkeypatch.setattr(shutil, 'disk_usage', lambda _: usage)
    return usage


@pytest.fixture
def plugins(tmp_path):
    with install(tmp_path, PLUGIN) as installed:
        yield installed


def store_bytes(run):
    return (run.folder / STORE).stat().st_size


@pytest.mark.parametrize('scenario', [MEDIAN, TOP_K], ids=['median', 'top_k'])
def test_a_run_killed_within_a_minute_resumes_at_default_settings(scenario, tmp_path):
    cut = attempt(scenario, tmp_path, None, kill=10)
    assert not cut.notices
    assert store_bytes(cut) > 3 * GROWTH
    resumed = attempt(scenario, tmp_path, None)
    assert resumed.notices == ['Resumed after round 6.']  # 5 s after the first
    assert_same_results(resumed.folder, uninterrupted(scenario, tmp_path).folder)
    assert store_bytes(resumed) < GROWTH / 2


@pytest.mark.parametrize('scenario', [MEDIAN, TOP_K], ids=['median', 'top_k'])
def test_later_snapshots_replace_the_first(scenario, tmp_path):
    """The one of round 1 is the smallest, and a resumed run has not loaded all of its state."""
    scenario = {**scenario, 'stop': {'rounds': 30}}
    attempt(scenario, tmp_path, None, ctrl_c=1)
    early = store_bytes(attempt(scenario, tmp_path, ALWAYS, kill=9))
    late = attempt(scenario, tmp_path, ALWAYS, kill=28)
    assert late.notices == ['Resumed after round 9.']
    assert store_bytes(late) < early + MODEL_BYTES
    resumed = attempt(scenario, tmp_path, None)
    assert resumed.resumed_round == 28
    assert_same_results(resumed.folder, uninterrupted(scenario, tmp_path).folder)


def test_state_may_grow_with_the_clients_that_have_trained(tmp_path):
    options = {'clients_per_round': 1, 'local_steps': 1, 'compression': ['top_k', 'error_feedback']}
    cut = attempt(wide({'fedavg': options}, 100, workers=80), tmp_path, ALWAYS, kill=60)
    assert not cut.notices
    assert store_bytes(cut) > 35 * MODEL_BYTES


@pytest.mark.parametrize(('rule', 'last'), [('undeclared', 1), ('keeping', 30)])
def test_the_default_limit_stops_growth_with_the_rounds(rule, last, plugins, tmp_path):
    """`undeclared` stores its inputs, and `keeping` appends a vector to its state."""
    scenario = wide({'parameter_server': {'aggregation': rule}}, 40, workers=2)
    cut = attempt(scenario, tmp_path, ALWAYS, plugins=plugins, kill=39)
    assert 'resume.db reached its limit' in cut.notices[-1]
    assert f'`{rule}`' in cut.notices[-1]
    again = attempt(scenario, tmp_path, ALWAYS, plugins=plugins, kill=39)
    assert 1 <= again.resumed_round <= last + 2
    raised = attempt(scenario, tmp_path, {'limit': '20 MB'}, plugins=plugins, ctrl_c=39)
    assert raised.notices == [
        f'Resumed after round {again.resumed_round}.'
    ]  # resuming adds no room
    assert attempt(scenario, tmp_path, plugins=plugins).resumed_round == 39


def test_a_chosen_limit_is_the_size_of_the_file(tmp_path):
    one = store_bytes(attempt(MEDIAN, tmp_path / 'one', ctrl_c=10))
    fitting = attempt(MEDIAN, tmp_path / 'fits', {**ALWAYS, 'limit': f'{one + 30_000} B'}, kill=10)
    assert not fitting.notices
    assert store_bytes(fitting) <= one + 30_000

    with pytest.warns(UserWarning, match=r'limit of 200 kB\. One snapshot has .* or remove it'):
        bosphorus.run({**MEDIAN, 'resume': {'limit': '200 kB'}}, out=tmp_path, progress=False)


@pytest.mark.parametrize('save_seconds', [0.1, 5, 12])
def test_snapshots_take_at_most_a_twentieth_of_a_long_run(save_seconds, clock, tmp_path):
    clock.round_seconds = 20
    clock.save_seconds = save_seconds
    attempt(wide('all_reduce', 60, workers=2), tmp_path, None)
    first, *later = clock.saves
    assert first == 40 + save_seconds
    for count, ended in enumerate(later, 2):
        assert count * save_seconds <= 0.05 * ended
    assert len(clock.saves) >= 0.7 * min(clock.now / 60, 0.05 * clock.now / save_seconds)


def test_a_chosen_interval_is_kept_whatever_it_costs(clock, tmp_path):
    clock.round_seconds = 10
    clock.save_seconds = 5
    attempt(MEDIAN, tmp_path, {'every': '30 s'}, kill=10)
    assert clock.saves == [35, 70, 105]


def test_a_last_snapshot_that_would_be_deleted_is_not_written(clock, tmp_path):
    attempt(MEDIAN, tmp_path, None)
    assert clock.saves == [6]
    [notice] = attempt({**MEDIAN, 'stop': {'rounds': 13}}, tmp_path, None).notices
    assert 'keeps its snapshot only up to 10 kB' in notice


def test_a_kill_during_the_first_snapshot_is_not_reported_as_damage(tmp_path, monkeypatch):
    insert = store._insert

    def kill_at_entries(connection, item):
        if item.name.startswith('entries'):
            raise Killed
        insert(connection, item)

    with monkeypatch.context() as patch:
        patch.setattr(store, '_insert', kill_at_entries)
        attempt(MEDIAN, tmp_path, None, kill=10)
    [notice] = attempt(MEDIAN, tmp_path, None).notices
    assert notice.endswith('the earlier attempt ended before its first snapshot.')


@pytest.mark.parametrize('full_from', [1, 2])
def test_snapshots_continue_once_the_disk_has_room(full_from, clock, disk, tmp_path):
    clock.hooks[full_from] = lambda: setattr(disk, 'free', 3 * MODEL_BYTES)
    clock.hooks[8] = lambda: setattr(disk, 'free', 1e9)
    cut = attempt(MEDIAN, tmp_path, ALWAYS, kill=10)
    [notice] = cut.notices
    assert 'of free disk space, but there is 180 kB. Free some space' in notice
    assert len(clock.saves) == full_from - 1 + 3
    assert 'snapshots_stopped' not in cut.manifest
    clock.hooks.clear()
    resumed = attempt(MEDIAN, tmp_path, None)
    assert resumed.resumed_round == 10
    assert_same_results(resumed.folder, uninterrupted(MEDIAN, tmp_path).folder)


def test_a_snapshot_leaves_room_for_the_model_or_warns(disk, tmp_path):
    disk.free = store_bytes(attempt(MEDIAN, tmp_path / 'one', ctrl_c=6)) + MODEL_BYTES / 2
    with pytest.warns(UserWarning, match='No snapshots are saved because resume.db needs'):
        assert not bosphorus.run(MEDIAN, out=tmp_path, progress=False).failed
