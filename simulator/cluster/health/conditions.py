"""Compute the speed, bandwidth and loss of each device and link from all its active faults."""

from __future__ import annotations

import math
from bisect import insort
from collections import defaultdict
from collections.abc import Callable, Sequence
from functools import partial

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.cluster.engine.clock import Clock
from bosphorus.simulator.cluster.health.transitions import Transitions


class Condition:
    """One quantity of all links or of all devices, which faults and profiles change.

    Parameters
    ----------
    transitions : Transitions
    nominal : array
        The value of each link or device without faults and profiles.
    combine : callable
        Maps the value without faults and the effects of the active faults to the current value.
    write : callable
        Called with a link or device and its value, when that has changed.
    given : array, optional
        The values that became *nominal* through factors such as `cluster.scale`. The same factors
        apply to profiles.
    """

    def __init__(
        self,
        transitions: Transitions,
        nominal: NDArray[np.float64],
        combine: Callable[[float, Sequence[float]], float],
        write: Callable[[int, float], None],
        given: NDArray[np.float64] | None = None,
    ):
        self._transitions = transitions
        self._nominal = nominal
        self._combine = combine
        self._write = write
        self._given = nominal if given is None else given
        self._profiled = defaultdict[int, dict[object, float]](dict)  # by target and profile
        self._written: dict[int, float] = {}
        self._effects = defaultdict[int, list[float]](list)  # sorted: order affects rounding

    def add(self, target: int, effect: float) -> None:
        """Start a fault on a link or device."""
        insort(self._effects[target], effect)
        self._transitions.defer(partial(self.update, target))

    def remove(self, target: int, effect: float) -> None:
        """End a fault that `add` has started."""
        self._effects[target].remove(effect)
        self._transitions.defer(partial(self.update, target))

    def set_profiled(self, target: int, value: float, profile: object = None) -> None:
        """Set the value that a *profile* gives a link or device. The lowest of several applies."""
        factor = float(self._nominal[target] / self._given[target])
        self._profiled[target][profile] = factor * value
        self._transitions.defer(partial(self.update, target))

    def update(self, target: int) -> None:
        """Pass the current value of a link or device to the fabric."""
        nominal = float(self._nominal[target])
        usual = min(self._profiled[target].values(), default=nominal)
        value = self._combine(usual, self._effects[target])
        if value != self._written.get(target, nominal):
            self._written[target] = value
            self._write(target, value)


class Conditions:
    """The quantities that faults change.

    Attributes
    ----------
    speed, bandwidth : Condition
        An effect is a factor by which the rate is divided. Infinity stops a device.
    loss : Condition
        An effect is a probability of losing a message.
    """

    def __init__(self, clock: Clock, transitions: Transitions):
        fabric, network = clock.fabric, clock.fabric.network
        self.speed = Condition(
            transitions,
            np.ones(network.hosts),
            _slowed_rate,
            lambda device, rate: fabric.set_device_rate(clock.now, device, rate),
        )
        self.bandwidth = Condition(
            transitions,
            network.bandwidth,
            _slowed_rate,
            lambda link, rate: fabric.set_bandwidth(clock.now, link, rate),
            network.given_bandwidth,
        )
        self.loss = Condition(transitions, network.loss, _combined_loss, fabric.set_loss)


def _slowed_rate(rate: float, factors: Sequence[float]) -> float:
    return rate / math.prod(factors)


def _combined_loss(usual: float, probabilities: Sequence[float]) -> float:
    """Return the loss from independent faults, which replace the link's *usual* loss."""
    return 1 - math.prod(1 - loss for loss in probabilities) if probabilities else usual
