"""A replay must leave every random stream where the recorded run had it."""

import numpy as np
import pytest

from bosphorus.simulator.seeds import Seeds, collect_streams
from bosphorus.simulator.training.basics.journal.journal import STREAMS_DIFFER, checksum_of
from bosphorus.simulator.training.basics.journal.marks import Skippable
from bosphorus.simulator.training.basics.journal.streams import Reading, Streams
from tests.simulator.resume.conftest import (
    ALWAYS,
    assert_resumes,
    assert_same_results,
    attempt,
    digits,
    uninterrupted,
)

BUCKETING = {'bucketing': {'size': 2, 'rule': 'median'}}
RANDOM_STEPS = {
    'recompression': digits(
        {'all_reduce': {'compression': ['qsgd'], 'exchange': 'scatter'}}, servers=0
    ),
    'compression': digits({'fedavg': {'compression': ['qsgd']}}),
    'rule': digits({'parameter_server': {'aggregation': BUCKETING}}),
}


def subclasses(kind):
    for subclass in kind.__subclasses__():
        yield subclass
        yield from subclasses(subclass)


@pytest.mark.slow
@pytest.mark.parametrize('step', RANDOM_STEPS)
def test_skipped_steps_restore_their_generators(step, tmp_path):
    assert_resumes(RANDOM_STEPS[step], tmp_path)


@pytest.mark.slow
@pytest.mark.parametrize('step', RANDOM_STEPS)
@pytest.mark.parametrize('rounds', [2, 5])
def test_a_mark_that_forgets_a_generator_restarts_the_run(step, rounds, tmp_path, monkeypatch):
    scenario = RANDOM_STEPS[step]
    whole = uninterrupted(scenario, tmp_path)
    for mark in subclasses(Skippable):
        monkeypatch.setattr(mark, 'generators', Skippable.generators)
    attempt({**scenario, 'stop': {'rounds': rounds}}, tmp_path / 'cut', ALWAYS)
    extended = attempt(scenario, tmp_path / 'cut', ALWAYS)
    [notice] = extended.notices
    assert notice.startswith(f'Starting from round 1 because {STREAMS_DIFFER}')
    assert_same_results(extended.folder, whole.folder)


@pytest.mark.parametrize('dtype', ['float32', 'float64'])
def test_a_single_draw_is_noticed(dtype):
    with collect_streams() as generators:
        rng = Seeds(1).stream('noise')
    for steps in range(1, 20):
        streams = Streams(generators, Reading())
        streams.read_if_due(steps, 0)
        assert not streams.differ(steps)
        rng.random(dtype=dtype)
        assert streams.differ(steps)


def test_temporary_streams_are_neither_kept_nor_compared():
    with collect_streams() as generators:
        kept = Seeds(1).stream('noise')
        temporary = Seeds(1).stream('noise')
    temporary.random()
    streams = Streams(generators, Reading())
    streams.read_if_due(1, 0)
    del temporary
    assert list(generators) == [kept]
    assert not streams.differ(1)


@pytest.mark.parametrize('place', [0, 123_457, -1, slice(None)])
def test_the_checksum_of_a_large_vector_notices_a_sign(place):
    vector = np.random.default_rng(0).standard_normal(300_001, np.float32)
    changed = vector.copy()
    assert checksum_of(changed) == checksum_of(vector)
    changed[place] *= -1
    assert checksum_of(changed) != checksum_of(vector)
