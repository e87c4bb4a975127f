"""Reject the objects of Opacus, whose privacy a run would not provide."""

from __future__ import annotations

import sys
from typing import Any

from bosphorus.simulator.diagnostics.errors import DataError


def reject_opacus(*values: Any) -> None:
    """Raise a `DataError` for a module that Opacus has prepared, its optimizer, or their classes.

    The layers of `opacus.layers` are ordinary modules, and pass.
    """
    if (opacus := sys.modules.get('opacus')) is None:
        return
    kinds = opacus.grad_sample.AbstractGradSampleModule, opacus.optimizers.DPOptimizer
    for value in values:
        kind = value if isinstance(value, type) else type(value)
        if issubclass(kind, kinds) or hasattr(value, 'autograd_grad_sample_hooks'):
            raise DataError(
                f'torch: Opacus cannot train in a run, but `{kind.__name__}` depends on it. Pass '
                'the plain module and optimizer, and use `training: dp_sgd`, which clips and adds '
                'noise in the same way. `bosphorus scenarios copy methods/dp_sgd` writes that '
                'plug-in.'
            )
