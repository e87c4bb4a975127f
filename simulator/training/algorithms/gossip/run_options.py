"""The two options of a gossip protocol that hold for the whole run: `weights` and `timeout`."""

from __future__ import annotations

from typing import Any

import numpy as np

from bosphorus.simulator.diagnostics.messages import USER_CODE, no_effect
from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.training.basics.overlays.weights import Weighting
from bosphorus.simulator.training.runtime.node import Node, settings_of


def check_run_options(
    node: Node, *, weights: Weighting = 'metropolis', timeout: float | None = None
) -> None:
    """Warn if a protocol was called with a value that is neither its default nor the run's.

    The spectral gap, attacks and crash recovery need these options before any peer starts. So
    `gossip` takes them from the scenario, and makes them the defaults of `node.mix` and
    `node.collect`. A plug-in that calls a built-in protocol cannot change them.
    """
    settings = settings_of(node)
    if not (_equal(weights, settings.traits.weights) or _equal(weights, 'metropolis')):
        _warn_of_argument('weights')
    if timeout not in (None, settings.timeout):
        _warn_of_argument('timeout')


def _equal(first: Any, second: Any) -> bool:
    # The test of identity spares each peer a pass over a matrix.
    return first is second or np.array_equal(first, second)


def _warn_of_argument(name: str) -> None:
    message = (
        f'The argument `{name}` of a built-in gossip protocol had no effect, because a run takes '
        'it from the scenario. Give your protocol the options of the built-in one with '
        f'`functools.wraps`, pass them on, and set `{name}` in the scenario.'
    )
    warn(no_effect(message, USER_CODE))
