"""The sizes that a built-in algorithm derives from its own options, for the checks before a run."""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.signatures.properties import Entry


class Sizes(NamedTuple):
    """How a run differs from one that exchanges the whole model once per round.

    Attributes
    ----------
    vector_bytes : float
        Size of the exchanged vector, or 0 if it follows from the model.
    pieces : int
        Number of parts of the model that are exchanged one at a time.
    calls : int, optional
        Number of executions of a workload, which has no rounds.
    flops_per_call : float
        Computation of each worker before a call.
    may_stream : bool
        Whether a large schedule of a collective is generated step by step.
    """

    vector_bytes: float = 0.0
    pieces: int = 1
    calls: int | None = None
    flops_per_call: float = 0.0
    may_stream: bool = False


def declares_sizes(sizes: Callable[..., Sizes]) -> Callable[[Entry], Entry]:
    """Return a decorator that attaches ``sizes(**options)`` to a built-in algorithm."""

    def decorate(algorithm: Entry) -> Entry:
        setattr(algorithm, '_sizes', sizes)  # noqa: B010 - functions declare no attributes
        return algorithm

    return decorate


def sizes_of(training: Choice) -> Sizes:
    """Return the sizes that an algorithm declares, or the defaults.

    A plug-in that wraps a built-in algorithm gets the defaults, because it may change the options.
    """
    sizes: Callable[..., Sizes] | None = getattr(training.function, '_sizes', None)
    return Sizes() if sizes is None or training.is_custom else sizes(**training.options)
