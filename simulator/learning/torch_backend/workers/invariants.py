"""Check during a run that the user's code keeps its state in the workers' own modules."""

from __future__ import annotations

from collections import Counter
from contextlib import suppress
from typing import Any

import numpy as np

from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.host.process import reproducible_torch
from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.learning.torch_backend.basics.tensors import flatten
from bosphorus.simulator.learning.torch_backend.preparation.caveats import warn_about_model
from bosphorus.simulator.learning.torch_backend.preparation.template import Template

FIRST_CHECKS = 12
"""The number of steps that are all checked. The distance between later checks grows."""


class Invariants:
    """Watches the variables that all workers share, and the user's *original* module."""

    def __init__(self, template: Template, original: Any):
        self._template = template
        self._original = None if original is template.module else original
        self._fingerprints = _fingerprints(self._original)
        self._initial = template.shared_variables()
        self._is_watching = template.inputs.data.plan.workers > 1
        self._steps = 0
        self._next_check = 1

    def before_step(self) -> None:
        """Check the shared variables at growing intervals. No other thread may be training."""
        if self._steps >= self._next_check:
            self._next_check += 1 if self._steps < FIRST_CHECKS else self._steps // 2
            self._check_shared_variables()
        self._steps += 1

    def finish(self, is_rate_zero: Counter[bool], has_gradient: Counter[bool]) -> None:
        """Report what has gone wrong in the whole run, given two counts of its steps."""
        self._check_shared_variables()
        current = _fingerprints(self._original)
        if names := [name for name in current if current[name] != self._fingerprints.get(name)]:
            raise DataError(
                f'torch: Your code has reached `{names[0]}` of the original module through a '
                'closure or a global variable, but the run trains copies. Use the `module` '
                'argument or `self`.'
            )
        if has_gradient[False] and not has_gradient[True]:
            warn_about_model(
                'No step has computed a gradient, so the module was not trained. Return a loss '
                'that depends on its parameters.'
            )
        if is_rate_zero[True] > is_rate_zero[False]:
            warn(
                'optimizer: The learning rate was 0 in most steps. A scheduler follows the whole '
                'run, also on federated clients, so size it for the steps of all rounds.',
                kind='assumption_violated',
            )

    def _check_shared_variables(self) -> None:
        """Warn if training has changed shared variables in a way that affects a pass."""
        if not self._is_watching:
            return
        names = self._initial.advanced_counters()
        if not names and (names := [*dict.fromkeys(self._initial.changes())]):
            current, now = self._template.shared_variables(), self._trial_pass()
            self._initial.restore()
            at_start = self._trial_pass()
            current.restore()
            if np.array_equal(now, at_start, equal_nan=True):  # they only log
                return
        if names:
            self._is_watching = False
            warn_about_model(
                f'Training changes {", ".join(f"`{name}`" for name in names[:3])}, which affects '
                'the loss. It is state that all workers share, so it advances with the steps of '
                'every worker. Keep it in an attribute of the module, or derive it from '
                '`bosphorus.current_round()`.'
            )

    def _trial_pass(self) -> Floats:
        """Return the loss and the gradients of a throwaway module, or nothing if it fails."""
        import torch

        template, results = self._template, {}
        with suppress(Exception), template.scratch() as module, torch.enable_grad():
            results[''] = template.objective().of(module, template.inputs.real_trial(2))
            results[''].backward()
            for name, leaf in module.named_parameters():
                if leaf.grad is not None:
                    results[name] = leaf.grad.to_dense()
        return flatten(results)


@reproducible_torch()  # the last bits of a sum depend on the number of threads
def _fingerprints(module: Any) -> dict[str, str]:
    """Return a text per tensor that changes with its values, its gradient or its flag."""
    from torch.nn.parameter import is_lazy

    tensors = () if module is None else (*module.named_parameters(), *module.named_buffers())
    return {
        name: repr((tensor.detach().sum().item(), tensor.requires_grad, id(tensor.grad)))
        for name, tensor in tensors
        if not is_lazy(tensor) and tensor.is_leaf
    }
