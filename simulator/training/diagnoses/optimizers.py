"""Warn if an algorithm makes an optimizer act differently than it does in other algorithms."""

from __future__ import annotations

from collections.abc import Iterator

from bosphorus.simulator.diagnostics.messages import Diagnostic
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training.lazy.optimizers import has_state
from bosphorus.simulator.training.measurement.counters import Counters


def unscaled_outer_step(
    inner: Choice | None, outer: Choice | None, counters: Counters
) -> Iterator[str]:
    """Yield a warning if an outer learning rate that suits model changes multiplied gradients."""
    if not counters.replaces_optimizer or inner is None or outer is None:
        return
    if any(choice.is_custom or not choice.expanded.properties.is_sgd for choice in (inner, outer)):
        return
    inner_lr = inner.options['lr']
    outer_lr = outer.options['lr']
    if inner_lr < min(outer_lr, 1):  # a smaller outer learning rate was chosen for gradients
        yield Diagnostic(
            f'Workers send gradients, so the learning rate {outer_lr:g} of `server_optimizer` '
            f'replaces the {inner_lr:g} of `learning.optimizer`. With local steps, and in FedAvg '
            f'and DiLoCo, the two are multiplied. For that step size, set `lr: '
            f'{inner_lr * outer_lr:g}` in `server_optimizer`. To keep this one, set `lr: 1` in '
            '`learning.optimizer`.',
            'ambiguous_key',
        )


def discarded_optimizer_state(optimizer: Choice | None, counters: Counters) -> Iterator[str]:
    """Yield a warning if the optimizer's state never lasted for a second step."""
    if optimizer is None or optimizer.is_custom:  # a custom state may hold only settings
        return
    if counters.resets_after_one_step == {True} and has_state(optimizer()):
        yield Diagnostic(
            'The state of `learning.optimizer`, such as its momentum, was discarded after every '
            'step, because clients take one step per round with a fresh optimizer. Take more '
            'local steps, or use plain `sgd` and set this optimizer as `server_optimizer`.',
            'ambiguous_key',
        )
