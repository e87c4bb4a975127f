"""The form in which an optimizer passes its step to a kernel."""

from __future__ import annotations

from typing import NamedTuple

from bosphorus.simulator.learning.arrays import Floats


class FusedStep(NamedTuple):
    """The terms of one SGD or AdamW step, which a kernel applies while it computes the gradient.

    Attributes
    ----------
    moments : tuple of array
        The momentum buffer, or Adam's two moments. The kernel updates them in place.
    adam : tuple of float
        The two betas, their bias corrections 1 - beta^t, and epsilon. All are 0 for SGD.
    """

    lr: float
    weight_decay: float
    momentum: float = 0.0
    nesterov: bool = False
    moments: tuple[Floats, ...] = ()
    adam: tuple[float, float, float, float, float] = (0.0, 0.0, 0.0, 0.0, 0.0)
