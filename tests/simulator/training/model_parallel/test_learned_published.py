"""The learned placement on graphs of the published sizes, within a stated budget.

On about 350, 3,000 and 5,300 operations and 50 heterogeneous devices (see `test_published`), it
beats hashing, its initial placement, and random search with the same budget, but not HEFT.
"""

from dataclasses import replace
from functools import cache

import numpy as np
import pytest
from placement_reference.worlds import make_world
from threadpoolctl import threadpool_limits

from bosphorus.simulator.registry import OPERATION_GRAPHS, PLACEMENTS
from bosphorus.simulator.training.algorithms.workloads.learned_placement import (
    learned,
    random_search,
)

BUDGET = 300

SHAPES = ['convolutional', 'recurrent', 'encoder_decoder']

pytestmark = pytest.mark.slow
shapes = pytest.mark.parametrize(('shape', 'seeds'), [(shape, 2) for shape in SHAPES])


@cache
@threadpool_limits.wrap(limits=1)  # as in runs
def figures(shape, seeds):
    """Return the seconds of each placement, and of what the learned one tried, by seed."""
    found = {name: [] for name in ('hash', 'heft', 'random', 'learned', 'first', 'last')}
    for seed in range(seeds):
        rng = np.random.default_rng(seed)
        problem, executor = make_world(
            rng, OPERATION_GRAPHS[shape](rng), 50, scheduler='longest_remaining'
        )
        for name in ('hash', 'heft'):
            found[name].append(problem.seconds(PLACEMENTS[name](problem, rng)))
        place = random_search(problem, np.random.default_rng(seed), executions=BUDGET)
        found['random'].append(problem.seconds(place))
        curve, before = [], executor.count
        watched = replace(problem, watch=lambda _, told, curve=curve: curve.append(told))
        place = learned(watched, np.random.default_rng(seed), executions=BUDGET)
        assert executor.count - before == BUDGET
        found['learned'].append(problem.seconds(place))
        tried = [told['trial_seconds'] for told in curve]
        found['first'].append(np.mean(tried[:3]))
        found['last'].append(np.mean(tried[-3:]))
    return {name: np.array(seconds) for name, seconds in found.items()}


@shapes
def test_learned_placement_beats_hash_and_its_random_start(shape, seeds):
    found = figures(shape, seeds)
    assert (found['learned'] < 0.6 * found['hash']).all()
    assert (found['learned'] < 0.8 * found['first']).all()


@shapes
def test_sampled_placements_improve_during_learning(shape, seeds):
    found = figures(shape, seeds)
    assert (found['last'] < 0.95 * found['first']).all()


@shapes
def test_learned_placement_beats_random_search_with_the_same_budget(shape, seeds):
    found = figures(shape, seeds)
    assert np.mean(found['random'] / found['learned']) > 1.02


@shapes
def test_learned_placement_does_not_beat_heft(shape, seeds):
    found = figures(shape, seeds)
    assert (found['learned'] > found['heft']).all()
