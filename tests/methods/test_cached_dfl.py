"""Cached-DFL against a float64 loop, and its paper's claim."""

from itertools import combinations
from random import Random

import numpy as np
import pytest

import bosphorus
from tests.methods.loops import ROUNDS, WORKERS, Batches, simulate
from tests.papers.harness import assert_close
from tests.papers.optimizers import PLAIN

pytestmark = pytest.mark.slow
PERIOD = 120


@pytest.mark.parametrize(('size', 'max_age', 'relay'), [(10, 5, True), (2, 3, True), (3, 1, False)])
def test_cached_dfl_matches_its_loop(tmp_path, size, max_age, relay):
    rng, pairs = Random(0), [*combinations(range(WORKERS), 2)]
    encounters = [rng.sample(pairs, 4) for _ in range(ROUNDS)]
    rows = [
        f'{a},{b},{PERIOD * number + 10 * k + 5},{PERIOD * number + 10 * k + 9}\n'
        for number, met in enumerate(encounters)
        for k, (a, b) in enumerate(met)
    ]
    (tmp_path / 'cars.csv').write_text('from,to,start (s),end (s)\n' + ''.join(rows))
    cluster = {'topology': {'file': {'path': str(tmp_path / 'cars.csv')}}}
    options = {'cache_size': size, 'max_age': max_age, 'relay': relay, 'local_steps': 1}
    run = simulate(tmp_path, 'cached_dfl', {'cached_dfl': options}, cluster=cluster)

    batches, models = Batches(), run.starts
    caches = [{} for _ in range(WORKERS)]  # by owner: the round and the model
    for number, met in enumerate(encounters, 1):
        models = models - PLAIN.lr() * batches.gradients(models)
        caches = [{k: v for k, v in cache.items() if number - v[0] < max_age} for cache in caches]
        for a, b in met:
            offers = {i: (caches[i] if relay else {}) | {i: (number, models[i])} for i in (a, b)}
            for i, other in (a, b), (b, a):
                known = [*caches[i].items(), *offers[other].items()]
                newest = dict(sorted(known, key=lambda item: item[1][0]))
                newest.pop(i, None)
                caches[i] = dict(sorted(newest.items(), key=lambda x: (-x[1][0], x[0]))[:size])
        models = np.array([
            np.mean([own, *(model for _, model in cache.values())], axis=0)
            for own, cache in zip(models, caches, strict=True)
        ])  # fmt: skip

    assert_close(run.model, models.mean(axis=0))


def test_a_cache_makes_cars_more_accurate(tmp_path):
    results = bosphorus.run(
        'methods/cached_dfl', sets=['vary.seed=[1]'], out=tmp_path, progress=False
    )
    accuracy = {run.variant: run.summary['test_accuracy'] for run in results.runs}
    assert accuracy['Cached-DFL'] > accuracy['no cache'] + 0.05
    assert not any(run.summary.get('warnings') for run in results.runs)
