"""Format numbers, quantities and lists for display."""

from __future__ import annotations

import math
import re
from collections.abc import Iterable, Mapping, Sequence
from textwrap import wrap
from typing import Any, Final, Literal

from bosphorus.simulator.results.measures import METRICS, standard_name
from bosphorus.simulator.units import (
    Bytes,
    BytesPerSecond,
    FlopsPerSecond,
    Seconds,
    format_quantity,
    parse_quantity,
)

Kind = Literal[
    'seconds', 'bytes', 'bytes_per_second', 'bus_bandwidth', 'flops_per_second', 'share', 'number'
]
"""The kind of a value, which determines its format."""

Unit = tuple[float, str]
"""The size of a display unit in SI base units, and its name."""

UNITS: Final[Mapping[Kind, Any]] = {
    'bytes': Bytes,
    'seconds': Seconds,
    'bytes_per_second': BytesPerSecond,
    'flops_per_second': FlopsPerSecond,
}
"""Kinds that carry a unit."""
_PREFIXES = {
    'n': 1e-9, 'µ': 1e-6, 'm': 1e-3, 'k': 1e3, 'M': 1e6, 'G': 1e9, 'T': 1e12, 'P': 1e15, 'E': 1e18,
}  # fmt: skip
_LONG_DURATIONS: Final = (('days', 86400.0, 360_000), ('h', 3600.0, 7200), ('min', 60.0, 600))
"""Name, size and usage threshold (both in seconds) of each unit longer than a second."""
PLURAL: Final = re.compile('(?<=ch|ss)es$|(?<!s|u)(?<!ia)s$')  # not loss, radius, bias
_AMOUNT = re.compile(r'^[\d.+]+([eE][+-]?\d+)?\s*')
LARGE = 1e15  # reached only by diverged runs; written in scientific notation
# Longer numbers are harder to read than mixed units. A grid is read in two directions, so its
# common unit is worth one more digit.
_MAX_IN_COLUMN: Final = 10_000
_MAX_IN_GRID: Final = 100_000
_SHARES = ('accuracy', 'utilisation', 'share')


def quantity(value: float, kind: Kind, digits: int = 3) -> str:
    """Format *value* with a suitable unit, or as a dash if it is NaN.

    Parameters
    ----------
    value : float
        In SI base units. Bytes per second are written as bits per second, except for a bus
        bandwidth, which is in bytes as in nccl-tests.
    kind : str
        The kind of value.
    digits : int
        Significant digits.

    Examples
    --------
    >>> quantity(0.14137, 'seconds'), quantity(3.121e7, 'bytes_per_second')
    ('141 ms', '250 Mb/s')
    >>> quantity(0.96812, 'share'), quantity(28800, 'number'), quantity(float('nan'), 'bytes')
    ('0.968', '28,800', '–')
    >>> [quantity(seconds, 'seconds') for seconds in (149, 1777, 24898, 1e6)]
    ['149 s', '29.6 min', '6.92 h', '11.6 days']
    """
    if math.isnan(value):
        return '–'
    if kind == 'share':
        return f'{value:.{digits}f}'
    if kind == 'number':
        return number(value, digits)
    if kind == 'bus_bandwidth':
        return f'{quantity(value, "bytes", digits)}/s'
    if kind == 'seconds' and (unit := _long_duration(abs(value))):
        return f'{number(value / unit[0], digits)} {unit[1]}'
    if kind == 'bytes_per_second':
        # round the number of bits, since that is what is written
        value, rounded = float(f'{8 * value:.{digits}g}') / 8, None
    else:
        rounded = digits
    return format_quantity(value, UNITS[kind], rounded).replace(' us', ' µs')


def in_unit(value: float, kind: Kind, unit: Unit | None = None, digits: int = 3) -> str:
    """Format *value* in *unit*, or without one in the unit that suits it."""
    if unit is None or not math.isfinite(value):
        return quantity(value, kind, digits)
    return f'{number(value / unit[0], digits)} {unit[1]}'


def _long_duration(seconds: float) -> Unit | None:
    """Choose a display unit for a long duration, and return its length in seconds and its name.

    Returns None for durations under 10 minutes.
    """
    units = ((size, name) for name, size, start in _LONG_DURATIONS if start <= seconds < math.inf)
    return next(units, None)


def column_unit(values: Iterable[float], kind: Kind) -> Unit | None:
    """Choose a common unit for a table column of durations.

    Returns the unit's size in seconds and its name. It is the unit of the largest value, or a
    smaller unit if the smallest value would otherwise be below 0.01. The result is None for other
    kinds, and if the largest value would then have five digits or be in nanoseconds.

    Examples
    --------
    >>> column_unit([1777.0, 24898.0], 'seconds'), column_unit([0.002, 3.0], 'seconds')
    ((3600.0, 'h'), (0.001, 'ms'))
    >>> column_unit([4e-9, 0.0014], 'seconds') is None
    True
    """
    return common_unit(values, kind, _MAX_IN_COLUMN) if kind == 'seconds' else None


def common_unit(values: Iterable[float], kind: Kind, limit: int = _MAX_IN_GRID) -> Unit | None:
    """Choose a unit as `column_unit` does, for any kind, in which all values are below *limit*."""
    sizes = [abs(value) for value in values if 0 < abs(value) < math.inf]
    if kind in ('share', 'number') or not sizes:
        return None
    unit = unit_of(kind, max(sizes))
    if unit[0] > 100 * min(sizes):
        unit = unit_of(kind, 100 * min(sizes))
        if unit[1] == 'ns':  # such a time is negligible beside the others
            return None
    return unit if max(sizes) < limit * unit[0] else None


def alike(value: float, kind: Kind, texts: Sequence[str]) -> str:
    """Format *value* in one of the units used by the given example strings.

    Examples
    --------
    >>> alike(4.138e8, 'bytes_per_second', ['100 MB/s', '1 GB/s'])
    '414 MB/s'
    >>> alike(5400, 'seconds', ['0 s', '30 min', '2 h']), alike(12.0, 'number', ['8', '16'])
    ('1.5 h', '12')
    >>> alike(3e8, 'bytes_per_second', ['100Mbps', '10 Gbps'])
    '2.4 Gbps'
    """
    if kind not in UNITS or math.isnan(value):
        return quantity(value, kind)
    names = {_AMOUNT.sub('', text) for text in texts}
    units = sorted((parse_quantity(f'1 {name}', UNITS[kind]), name) for name in names)
    size, name = max((unit for unit in units if unit[0] <= abs(value)), default=units[0])
    return f'{number(value / size)} {name}'


def spread(
    mean: float, deviation: float, kind: Kind, unit: Unit | None = None, digits: int = 3
) -> str:
    """Format a mean and its standard deviation as `mean ± deviation`, in a common unit.

    The unit defaults to the one that suits the mean. The deviation is omitted if showing it would
    take more than one extra digit.

    Examples
    --------
    >>> spread(1.2345, 0.0312, 'seconds'), spread(0.968, 0.0021, 'share')
    ('1.23 ± 0.03 s', '0.968 ± 0.002')
    >>> spread(0.1484, 0.00052, 'seconds'), spread(28800, 0.0, 'number')
    ('148.4 ± 0.5 ms', '28,800 ± 0')
    >>> spread(0.5, float('nan'), 'seconds'), spread(2.2887e27, 2.1237e27, 'number')
    ('500 ms', '2.29e+27 ± 2.12e+27')
    >>> spread(1.02e-6, 4.5e-7, 'number'), spread(4005462871.0, 3597967142.0, 'number')
    ('1.02e-06 ± 4.5e-07', '4.01e+09 ± 3.6e+09')
    >>> spread(0.01319, 0.0000012, 'seconds')
    '13.2 ms'
    """
    mean_text = in_unit(mean, kind, unit, digits)
    if math.isnan(mean) or math.isnan(deviation):
        return mean_text
    if kind == 'number' and (0 < abs(mean) < 1e-4 or deviation >= 1e6):
        return f'{mean:.{digits}g} ± {deviation:.3g}'
    if abs(mean) >= LARGE:
        return f'{quantity(mean, kind)} ± {quantity(deviation, kind)}'
    size, name = unit or unit_of(kind, abs(mean))
    # the digits of the mean, and one more if the deviation needs it
    decimals = digits if kind == 'share' else max(0, digits - 1 - _magnitude(mean / size))
    if deviation > 0:
        decimals += min(1, max(0, -_magnitude(deviation / size) - decimals))
        if not round(deviation / size, decimals):
            return mean_text
    return f'{mean / size:,.{decimals}f} ± {deviation / size:,.{decimals}f} {name}'.rstrip()


def _magnitude(value: float) -> int:
    return math.floor(math.log10(abs(value))) if value else 0


def unit_of(kind: Kind, most: float) -> tuple[float, str]:
    """Choose a display unit for a given maximum value, and return its scale factor and name.

    Examples
    --------
    >>> unit_of('seconds', 0.12), unit_of('bytes_per_second', 1.25e9), unit_of('share', 0.5)
    ((0.001, 'ms'), (125000000.0, 'Gb/s'), (1.0, ''))
    """
    names = {'seconds': 's', 'bytes': 'B', 'bytes_per_second': 'b/s', 'flops_per_second': 'flop/s'}
    base = 'B/s' if kind == 'bus_bandwidth' else names.get(kind, '')
    if not base or most <= 0 or not math.isfinite(most):
        return 1.0, base
    if kind == 'seconds' and (unit := _long_duration(most)):
        return unit
    name = quantity(most, kind).split()[1]
    size = _PREFIXES.get(name.removesuffix(base), 1.0)
    return (size / 8 if kind == 'bytes_per_second' else size), name


def unit_name(name: str) -> str:
    """Return the unit of a column: `s`, `byte`, `byte/s`, `1/s`, or `1` if unitless.

    Examples
    --------
    >>> [unit_name(name) for name in ('wall_seconds', 'bytes_to_target', 'rounds', 'x_per_second')]
    ['s', 'byte', '1', '1/s']
    """
    if name.endswith('_per_second') and not name.endswith('bytes_per_second'):
        return '1/s'
    units = {
        'seconds': 's',
        'bytes': 'byte',
        'bytes_per_second': 'byte/s',
        'bus_bandwidth': 'byte/s',
    }
    return units.get(kind_of(name), '1')


def number(value: float, digits: int = 3) -> str:
    """Format a number with thousands separators, and without decimals if it is an integer.

    Examples
    --------
    >>> number(1234567.0), number(2.34567), number(0.0001234), number(15.5), number(7.5948e27)
    ('1,234,567', '2.35', '0.000123', '15.5', '7.59e+27')
    >>> number(999.7), number(24799.96, digits=6)
    ('1,000', '24,800')
    """
    if math.isnan(value):
        return '–'
    if abs(value) >= LARGE:
        return f'{value:.{digits}g}'
    if value == int(value):
        return f'{int(value):,}'
    if round(abs(value)) >= 10**digits:
        return f'{value:,.0f}'
    return f'{value:,.{digits}g}'


def share(value: float) -> str:
    """Format a fraction as a percentage.

    Examples
    --------
    >>> share(0.431), share(0.0123), share(0.0), share(0.00001), share(1.0)
    ('43 %', '1.2 %', '0 %', '< 0.1 %', '100 %')
    """
    percent = 100 * value
    if math.isnan(value):
        return '–'
    if 0 < percent < 0.1:
        return '< 0.1 %'
    return f'{percent:.0f} %' if percent >= 9.95 or percent == 0 else f'{percent:.1f} %'


def times(ratio: float) -> str:
    """Format a ratio such as a speedup, using fewer decimal places for larger values.

    Examples
    --------
    >>> times(3.42), times(1.084), times(47.3), times(4749289.3)
    ('3.4', '1.08', '47', '4,700,000')
    >>> times(0.0000101)
    '1e-05'
    """
    if 0 < ratio < 0.01:
        return number(ratio, 2)
    if ratio < 1.995:
        return f'{ratio:.2f}'
    return f'{ratio:.1f}' if ratio < 9.95 else number(float(f'{ratio:.2g}'))


def wrap_label(label: str, width: int = 20, lines: int = 2, *, widest: int = 0) -> str:
    r"""Wrap a label into at most *lines* lines, eliding its middle if it does not fit.

    Lines have *width* characters, or up to *widest* if the label needs more.

    Examples
    --------
    >>> wrap_label('median, with a rather long name indeed')
    'median, with a\n... long name indeed'
    >>> wrap_label('median, with a rather long name indeed', widest=30)
    'median, with a rather\nlong name indeed'
    """
    characters = width
    while len(wrapped := wrap(label, characters)) > lines and characters < widest:
        characters += 1
    if len(wrapped) <= lines:
        return '\n'.join(wrapped)
    end = label[3 - characters :].split(' ', 1)[-1]
    return '\n'.join([*wrapped[: lines - 1], f'... {end}'])


def count(number: str, things: str) -> str:
    """Format a count with its noun, converting the noun to the singular if the count is 1.

    Examples
    --------
    >>> count('1', 'micro batches'), count('2', 'Byzantine nodes')
    ('1 micro batch', '2 Byzantine nodes')
    """
    return f'{number} {PLURAL.sub("", re.sub("ies$", "ys", things)) if number == "1" else things}'


def join_items(items: Sequence[str], word: str = 'and') -> str:
    """Join *items* with commas, using the conjunction *word* before the last item.

    Examples
    --------
    >>> join_items(['a']), join_items(['a', 'b']), join_items(['a', 'b', 'c'])
    ('a', 'a and b', 'a, b and c')
    """
    if len(items) < 2:
        return ''.join(items)
    return f'{", ".join(items[:-1])} {word} {items[-1]}'


def format_range(low: str | int, high: str | int) -> str:
    """Format the ends of a range, or one value if they are equal.

    Examples
    --------
    >>> format_range(3, 5), format_range('0.9', '0.9')
    ('3 to 5', '0.9')
    """
    return str(low) if low == high else f'{low} to {high}'


def at_delta(deltas: Sequence[float]) -> str:
    """Format differential privacy deltas as a suffix such as ' at δ = 1e-05'.

    Returns '' if *deltas* is empty.

    Examples
    --------
    >>> at_delta([1e-5]), at_delta([1e-5, 1e-3])
    (' at δ = 1e-05', ' at δ = 1e-05 or 0.001')
    """
    return f' at δ = {join_items([f"{delta:g}" for delta in deltas], "or")}' if deltas else ''


def kind_of(name: str) -> Kind:
    """Return the dimension of a metric, such as time or data size.

    Predictions and the values that plug-ins report have no definition, so their names decide.

    Examples
    --------
    >>> kind_of('simulated_seconds'), kind_of('bytes_per_round'), kind_of('test_accuracy')
    ('seconds', 'bytes', 'share')
    >>> kind_of('messages'), kind_of('bus_bytes_per_second'), kind_of('time_to_target')
    ('number', 'bytes_per_second', 'seconds')
    """
    if measure := METRICS.get(standard_name(name)):
        return measure.kind
    if name.endswith(('bytes_per_second', 'bandwidth')):
        return 'bytes_per_second'
    words = name.split('_')
    if name.endswith('_per_second'):
        return 'number'
    if 'seconds' in words or 'time' in words:
        return 'seconds'
    if 'bytes' in words:
        return 'bytes'
    return 'share' if any(word in words for word in _SHARES) else 'number'
