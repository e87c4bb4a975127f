"""The `per_step` straggler model: a factor and a delay from any distribution."""

from __future__ import annotations

from collections.abc import Callable, Collection
from typing import Annotated, Any, TypeAlias

import numpy as np
from annotated_types import Ge, Gt

from bosphorus.simulator.cluster.devices.stragglers import (
    PerStep,
    Straggler,
    per_device_sampler,
    warn_if_speedup,
)
from bosphorus.simulator.cluster.distributions import (
    Floats,
    TimeOrLaw,
    Value,
    ValueOrLaw,
    sample_values,
)
from bosphorus.simulator.cluster.selectors import Names, resolve_nodes
from bosphorus.simulator.diagnostics.errors import ScenarioError
from bosphorus.simulator.registry import LAWS
from bosphorus.simulator.registry.cluster import StragglerProperties
from bosphorus.simulator.seeds import Seeds
from bosphorus.simulator.signatures import Choice

_BLOCK = 16  # samples per call of a distribution
_TRIAL_SAMPLES = 1000  # they estimate the mean, and reveal invalid values before the run

FactorOrLaw: TypeAlias = Annotated[
    float | Choice,
    ValueOrLaw(
        Annotated[float, Gt(0)],
        LAWS.typed('factor distribution', {Value: Annotated[float, Ge(0)]}),
    ),
]


def _valid(*, factor: object, delay: object, **_: Any) -> None:
    if factor is None and delay is None:
        raise ValueError('Set `factor` or `delay`, as in `per_step: {delay: 5 ms, nodes: [0]}`.')


def _is_constant(**options: Any) -> bool:
    return not any(isinstance(value, Choice) for value in options.values())


@StragglerProperties(
    valid=_valid,
    example={'delay': {'exponential': {'mean': '5 ms'}}},
    is_constant=_is_constant,
    without={
        'probability': (
            'To delay a tenth of the steps, use '
            '`delay: {choice: {values: [0, 5 ms], weights: [9, 1]}}`.'
        )
    },
)
def per_step(
    seeds: Seeds,
    devices: int,
    *,
    factor: FactorOrLaw | None = None,
    delay: TimeOrLaw | None = None,
    nodes: Names | None = None,
) -> Straggler:
    """Scale or delay every step by a constant, or by a sample from any distribution.

    A device samples once per local step, for all its micro-batches and operations.

    Parameters
    ----------
    factor : number or distribution, optional
        Factor on the compute time of a step.
    delay : time or distribution, optional
        Time for which the device is busy at the start of a step, or before a `collective` call.
    nodes : int, str or list, optional
        The affected devices, such as 3, 0..7 or [0, 2]. The default is all.
    """
    if isinstance(factor, float):
        warn_if_speedup('per_step', factor)
    affected = frozenset(resolve_nodes('*' if nodes is None else nodes, devices, 'device'))
    trial = Seeds(0).stream('trial')  # a draw from *seeds* would mark the run as random
    return PerStep(
        factor=_sampler(seeds, 'factor', factor, affected, default=1.0),
        delay=_sampler(seeds, 'delay', delay, affected, default=0.0),
        devices=affected,
        mean_factor=None if factor is None else _mean('factor', factor, trial),
        mean_delay=None if delay is None else _mean('delay', delay, trial),
    )


def _sampler(
    seeds: Seeds, key: str, value: float | Choice | None, devices: Collection[int], default: float
) -> Callable[[int], float]:
    """Return a function that gives a device's next *value*, or *default* outside *devices*."""
    if value is None:
        return lambda _: default
    if not isinstance(value, Choice):
        return lambda device: value if device in devices else default
    sample = per_device_sampler(
        lambda device: seeds.stream('stragglers', device=device, option=key),
        lambda rng: _samples(key, value, rng, _BLOCK),
    )
    return lambda device: sample(device) if device in devices else default


def _mean(key: str, value: float | Choice, rng: np.random.Generator) -> float:
    return float(_samples(key, value, rng, _TRIAL_SAMPLES).mean())


def _samples(key: str, value: float | Choice, rng: np.random.Generator, size: int) -> Floats:
    samples = sample_values(value, rng, size)
    is_factor = key == 'factor'
    is_valid = np.isfinite(samples) & (samples > 0 if is_factor else samples >= 0)
    if not is_valid.all():
        raise ScenarioError(
            f'per_step: `{key}` must be finite and {"positive" if is_factor else "at least 0"}, '
            f'but its distribution returned {samples[~is_valid][0]:g}. Change the distribution.'
        )
    return samples
