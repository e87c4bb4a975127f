"""Textbook formulas that explain a run's predicted metrics.

The predictions themselves come from the `predict` functions. A formula is shown only if it
evaluates to the predicted value, so it never appears next to a number that it does not explain.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from inspect import signature
from math import ceil, isclose, log2
from typing import Any, Final, NamedTuple

from simulator.catalogue import Choice
from simulator.training import RunInfo

__all__ = ['formulas']

BYTES_PER_PARAMETER = 4  # bytes of a parameter on the wire


class Formula(NamedTuple):
    """A textbook formula, with its display text and a function that evaluates it."""

    text: str
    value: Callable[..., float]


_PER_PROCESS_NOTE: Final = (
    'Textbooks often give 2 (N / m) (m − 1), the bytes sent per process. In total, the m '
    'processes send 2 (m − 1) N, the same as master-worker, but with the load spread evenly.'
)
_GREEK: Final = {'alpha': 'α', 'beta': 'β'}
_BALANCED_ALGORITHMS: Final = ('ring', 'direct', 'halving_doubling', 'torus_2d')
"""Collective algorithms in which all ranks send the same number of bytes."""

_TOTALS: Final = (
    Formula('2 (m − 1) N', lambda m, N: 2 * (m - 1) * N),
    Formula('m (m − 1) N', lambda m, N: m * (m - 1) * N),
    Formula('(m − 1) N', lambda m, N: (m - 1) * N),
    Formula('m log₂(m) N', lambda m, N: m * log2(m) * N),
)
"""Total bytes sent by all ranks of a collective."""

_TOTAL_BY_ALGORITHM: Final = {
    'all_to_all': 'm (m − 1) N', 'round_robin': 'm (m − 1) N', 'butterfly': 'm log₂(m) N',
}  # fmt: skip
"""The formula to use per algorithm. With two or three ranks, several formulas would match."""

_TIMES: Final[Mapping[str, Formula]] = {
    'all_to_all': Formula('α + (m − 1) N β', lambda alpha, m, N, beta: alpha + (m - 1) * N * beta),
    'master_worker': Formula(
        '2 α + 2 (m − 1) N β', lambda alpha, m, N, beta: 2 * alpha + 2 * (m - 1) * N * beta
    ),
    'round_robin': Formula(
        '(m − 1) (α + N β)', lambda m, alpha, N, beta: (m - 1) * (alpha + N * beta)
    ),
    'ring': Formula(
        '2 (m − 1) (α + N β / m)', lambda m, alpha, N, beta: 2 * (m - 1) * (alpha + N * beta / m)
    ),
    'direct': Formula(
        '2 α + 2 (m − 1) N β / m',
        lambda alpha, m, N, beta: 2 * alpha + 2 * (m - 1) * N * beta / m,
    ),
    'butterfly': Formula(
        'log₂(m) (α + N β)', lambda m, alpha, N, beta: log2(m) * (alpha + N * beta)
    ),
    'tree': Formula(
        '2 ⌈log₂(m)⌉ (α + N β)', lambda m, alpha, N, beta: 2 * ceil(log2(m)) * (alpha + N * beta)
    ),
    'halving_doubling': Formula(
        '2 log₂(m) α + 2 (m − 1) N β / m',
        lambda m, alpha, N, beta: 2 * log2(m) * alpha + 2 * (m - 1) * N * beta / m,
    ),
}
"""Duration of one collective if the ranks' network ports are the only bottleneck."""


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
        latency, β seconds per byte, p stages, b micro-batches, M messages.

    Examples
    --------
    >>> from simulator.registry import KINDS
    >>> info = RunInfo(workers=4, servers=1, parameters=10, rounds=3)
    >>> kind = KINDS.choice('parameter_server')
    >>> formulas(kind, info, {'bytes': 960.0})['bytes']
    {'formula': '2 R n N', 'values': {'R': 3, 'n': 4, 'N': 40.0}}
    """
    algorithm = training.options.get('algorithm')
    name = algorithm.name if isinstance(algorithm, Choice) else ''
    known = {**_values(training, info), 'M': predicted.get('messages')}
    matches = {}
    for metric, value in predicted.items():
        for formula in _candidates(training.name, name, metric, known['R'] == 1):
            values = {name: known.get(name) for name in signature(formula.value).parameters}
            if None not in values.values() and isclose(formula.value(**values), value):
                symbols = {_GREEK.get(name, name): number for name, number in values.items()}
                matches[metric] = {'formula': formula.text, 'values': symbols}
                break
    if 'bytes' in matches and name in _BALANCED_ALGORITHMS:
        matches['bytes']['note'] = _PER_PROCESS_NOTE
    return matches


def _values(training: Choice, info: RunInfo) -> dict[str, Any]:
    """Return the values of the formula variables, such as the number of workers, for a run.

    Unknown values are None.
    """
    options = training.options
    vector = options.get('bytes')
    if vector is None and info.parameters is not None:
        vector = info.parameters * BYTES_PER_PARAMETER * info.scale.bytes
    return {
        'm': info.workers,
        'n': info.workers,
        's': info.servers,
        'R': options.get('repeat', info.rounds),
        'N': vector,
        'alpha': info.latency,
        'beta': 1 / info.bandwidth,
        'p': options.get('stages'),
        'b': options.get('micro_batches'),
    }


def _candidates(kind: str, algorithm: str, metric: str, once: bool) -> Iterable[Formula]:
    if metric == 'collective_seconds' and algorithm in _TIMES:
        yield _TIMES[algorithm]
    if metric == 'bubble_share':
        yield Formula('(p − 1) / (b + p − 1)', lambda p, b: (p - 1) / (b + p - 1))
    if metric != 'bytes':
        return
    if kind in ('collective', 'all_reduce'):
        totals = [
            total
            for total in _TOTALS
            if total.text == _TOTAL_BY_ALGORITHM.get(algorithm, total.text)
        ]
        yield from totals if kind == 'collective' and once else map(_each_round, totals)
    if kind == 'parameter_server':
        yield Formula('2 R n N', lambda R, n, N: 2 * R * n * N)
    if kind == 'gossip':
        yield Formula('M N', lambda M, N: M * N)
    if kind == 'guanyu':
        text = 'R (2 n s + s (s − 1)) N'
        yield Formula(text, lambda R, n, s, N: R * (2 * n * s + s * (s - 1)) * N)


def _each_round(formula: Formula) -> Formula:
    text = formula.text.replace('2 ', '2 R ', 1) if formula.text[0] == '2' else f'R {formula.text}'
    return Formula(text, lambda R, m, N: R * formula.value(m=m, N=N))
