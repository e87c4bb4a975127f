"""A run holds at most six copies of the parameters per worker, for any number of workers."""

import tracemalloc
from functools import partial

import pytest

from bosphorus.simulator.learning.models.mlp import mlp

pytestmark = pytest.mark.usefixtures('no_timed_flush')

LARGE = partial(mlp, hidden=[2000])


def peak(make_experiment, train, kind, workers, rounds=2, **options):
    """Return the most that was held at any time of a run, and the bytes of one model."""
    experiment = make_experiment(
        workers=workers,
        servers=1 if kind == 'parameter_server' else 0,
        sigma=0.5,
        stop={'rounds': rounds},
        model=LARGE,
    )
    tracemalloc.start()
    train(experiment, kind, **options)
    most = tracemalloc.get_traced_memory()[1]
    tracemalloc.stop()
    return most, experiment.learning.initial.nbytes


@pytest.mark.slow
@pytest.mark.parametrize(
    ('kind', 'options'),
    [
        ('parameter_server', {'sync': 'bsp'}),
        ('parameter_server', {'sync': 'asp'}),
        ('parameter_server', {'local_steps': 2}),
        ('all_reduce', {}),
        ('gossip', {'protocol': 'dpsgd', 'overlay': 'ring'}),
        ('gossip', {'protocol': 'pairwise'}),
        ('gossip', {'protocol': 'push'}),
    ],
)
def test_memory_grows_by_less_than_six_model_copies_per_worker(
    make_experiment, train, kind, options
):
    peak(make_experiment, train, kind, 30, **options)  # keeps one-time allocations out
    few, model = peak(make_experiment, train, kind, 10, **options)
    many, _ = peak(make_experiment, train, kind, 30, **options)
    assert (many - few) / (20 * model) < 6


@pytest.mark.slow
def test_a_run_that_cannot_crash_keeps_no_state_of_earlier_rounds(make_experiment, train):
    measure = partial(peak, make_experiment, train, 'all_reduce', worker_momentum=0.9)
    measure(10)  # what is made once
    short, model = measure(10, rounds=2)
    long, _ = measure(10, rounds=7)
    assert (long - short) / (10 * model) < 0.5
