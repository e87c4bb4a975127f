"""A float type that marks a predicted value as approximate.

A prediction is exact under these conditions:

- The time of a collective, if the closed form applies (a star of equal links under `fair`), if all
  transfers of each step start and end together, or if it is a ring whose transfers share no link.
- The step time of `tensor_parallel`, if its collectives are exact, and devices and chunks are
  equal.
- Any time, and a pipeline's bubble, only without TCP, jitter, loss, faults, stragglers, a sharing
  tolerance or a sharing spread.
- Bytes and messages, without loss and faults.

Memory is always an estimate. An approximate time can be too short: by 19 % for `double_binary_tree`
on 128 GPUs with one network card per node, because the ranks do not stay in lockstep.
"""

from __future__ import annotations

from collections.abc import Mapping


class Approximate(float):
    """A predicted value that may differ from the result of the simulation.

    A `predict` function returns it in place of a float. `check` and the run's summary then mark
    the value. Arithmetic on it gives a plain float.
    """

    __slots__ = ()


def approximate_names(predictions: Mapping[str, float]) -> list[str]:
    """Return the names of the predictions that are marked as approximate.

    Examples
    --------
    >>> approximate_names({'bytes': 8.0, 'collective_seconds': Approximate(0.2)})
    ['collective_seconds']
    """
    return [name for name, value in predictions.items() if isinstance(value, Approximate)]
