"""Compute gradients and local steps at once, without a run, as the reference of a test."""

from dataclasses import replace

from bosphorus.simulator.learning.gradients.requests import GRADIENT


def steps_request(
    pool, worker, parameters, batches, optimizer, state=None, factors=None, noise=None
):
    """Return a pair for `GradientPool.compute`, with one step per row of *batches*."""
    state = optimizer.init(parameters) if state is None else state
    request = pool.request(worker, parameters, batches, noise)
    return worker, replace(request, optimizer=optimizer, state=state, factors=factors)


def steps_on(pool, *arguments, **options):
    """Return the `Result` of a `steps_request`."""
    return pool.compute([steps_request(pool, *arguments, **options)])[0]


def gradient_on(pool, worker, parameters, batch, noise=None):
    """Return the `Result` for the gradient on one *batch*."""
    draws = None if noise is None else noise[None]
    return steps_on(pool, worker, parameters, batch[None], GRADIENT, noise=draws)


def next_request(learning, worker, parameters, steps, optimizer, state=None):
    """Return a `steps_request` on the worker's next mini-batches."""
    batches, noise = learning.next_batches(worker, steps)
    return steps_request(learning.pool, worker, parameters, batches, optimizer, state, noise=noise)


def next_steps(learning, *arguments):
    """Return the `Result` of a `next_request`."""
    return learning.pool.compute([next_request(learning, *arguments)])[0]


def next_gradient(learning, worker, parameters):
    """Return the worker's gradient on its next mini-batch."""
    return learning.gradients([worker], parameters)[0]
