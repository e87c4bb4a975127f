"""Distinguish model changes from pseudo-gradients, which already point like gradients."""

from __future__ import annotations

from collections.abc import Hashable

from bosphorus.simulator.training.lazy.kinds import ROUNDING
from bosphorus.simulator.training.lazy.vectors import Vector


class Directions:
    """Records whether the changes under a name are ``trained - model`` or ``model - trained``.

    The first change that holds training steps decides. Later ones can hold none, as an attacker's
    may, or be increments whose steps have either sign.
    """

    def __init__(self) -> None:
        self.descends: dict[Hashable, bool] = {}

    def record(self, name: Hashable, vector: Vector) -> None:
        """Record the direction of a vector, if it is the first known one under *name*."""
        if name not in self.descends and vector.kind == 'change' and abs(vector.steps) > ROUNDING:
            self.descends[name] = vector.steps > 0

    def negates(self, name: Hashable, vector: Vector) -> bool:
        """Return whether a vector must be negated to point like a gradient."""
        return vector.kind == 'change' and self.descends.get(name, True)
