"""Textbook formulas that explain a run's predicted metrics.

The predictions themselves come from the `predict` functions. A formula is shown only if it
evaluates to the predicted value, so it never appears next to a number that it does not explain.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from inspect import signature
from math import isclose
from typing import Any, Final

from bosphorus.simulator.registry import CollectiveProperties
from bosphorus.simulator.registry.formula import Formula
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training import RunInfo

BYTES_PER_PARAMETER = 4  # bytes of a parameter on the wire


_PER_PROCESS_NOTE: Final = (
    'Textbooks often give 2 (N / m) (m − 1), the bytes sent per process. In total, the m '
    'processes send 2 (m − 1) N, the same as master-worker, but with the load spread evenly.'
)
_FLOWS_NOTE: Final = (
    'The m processes send 2 (m − 1) N bytes per call in total, whether it uses a ring or a tree. '
    'Each simulated message is a flow that stands for many pipelined transfers.'
)
_GREEK: Final = {'alpha': 'α', 'beta': 'β'}


def formulas(
    training: Choice, info: RunInfo, predicted: Mapping[str, float]
) -> dict[str, dict[str, Any]]:
    """Look up the textbook formula behind each predicted metric, where one exists.

    Parameters
    ----------
    training : Choice
        The training algorithm and its options.
    info : RunInfo
    predicted : mapping of str to float
        The result of the training algorithm's `predict` function.

    Returns
    -------
    dict
        For each metric: `formula` (text), `values` (by symbol, in SI base units) and optionally
        `note`. Symbols: m ranks, n workers, s servers, R rounds, N bytes per vector, α route
        latency, β seconds per byte, M messages.

    Examples
    --------
    >>> from bosphorus.simulator.registry import KINDS
    >>> info = RunInfo(workers=4, servers=1, parameters=10, rounds=3)
    >>> kind = KINDS.choice('parameter_server')
    >>> formulas(kind, info, {'bytes': 960.0})['bytes']
    {'formula': '2 R n N', 'values': {'R': 3, 'n': 4, 'N': 40.0}}
    """
    known = {**_values(training, info), 'M': predicted.get('messages')}
    matches = {}
    for metric, value in predicted.items():
        for formula in _candidates(training, metric):
            values = {name: known.get(name) for name in signature(formula.value).parameters}
            if 'alpha' in values:  # only on demand, because it needs routes to all workers
                values['alpha'] = info.latency
            if None not in values.values() and isclose(formula.value(**values), value):
                symbols = {_GREEK.get(name, name): number for name, number in values.items()}
                matches[metric] = {'formula': formula.text, 'values': symbols}
                break
    if 'bytes' in matches and _collective_properties(training).balanced:
        matches['bytes']['note'] = _PER_PROCESS_NOTE
    elif 'bytes' in matches and _collective_properties(training).simulated_as_flows:
        matches['bytes']['note'] = _FLOWS_NOTE
    return matches


def _values(training: Choice, info: RunInfo) -> dict[str, Any]:
    """Return the values of the formula variables, such as the number of workers, for a run.

    Unknown values are None.
    """
    has_variables = not training.properties.learns  # only a workload's options are variables
    options = {
        name: value
        for name, value in training.options.items()
        if has_variables and isinstance(value, int | float)
    }
    vector = options.get('bytes')
    if vector is None and info.parameters is not None:
        vector = info.parameters * BYTES_PER_PARAMETER * info.scale.bytes
    return {
        'm': info.workers,
        'n': info.workers,
        's': info.servers,
        'R': options.get('repeat', info.rounds),
        'N': vector,
        'beta': 1 / info.bandwidth,
    }


def _collective_properties(training: Choice) -> CollectiveProperties:
    """Return the properties of the run's collective, or the defaults if it has none."""
    algorithm = training.options.get('algorithm')
    if isinstance(algorithm, Choice) and isinstance(algorithm.properties, CollectiveProperties):
        return algorithm.properties
    return CollectiveProperties()


def _candidates(training: Choice, metric: str) -> Iterable[Formula]:
    time_formula = _collective_properties(training).time_formula
    if metric == 'collective_seconds' and time_formula:
        yield time_formula
    if metric == 'bytes':
        yield from training.properties.bytes_formulas(**training.options)
