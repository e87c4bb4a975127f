"""Use a `torch.optim.Optimizer` through the functional interface, in which the caller holds state.

During a worker's task, the optimizer is the one on that worker's module. A step that all workers
share runs on a separate copy.
"""

from __future__ import annotations

import weakref
from typing import Any

from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.host.process import reproducible_torch
from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.learning.optimizers.optimizer import Optimizer, State, UpdateRule
from bosphorus.simulator.learning.torch_backend.optimizers.session import (
    Make,
    Session,
    Target,
    TorchState,
    Traits,
    configure,
)
from bosphorus.simulator.learning.torch_backend.optimizers.trial import try_optimizer
from bosphorus.simulator.learning.torch_backend.state.schedulers import TorchSchedule


class TorchUpdate:
    """The update function of a PyTorch optimizer. It can be called once it has a *target*.

    Caches keep update functions after their run, so it does not keep its target alive.

    Raises
    ------
    DataError
        If the optimizer cannot train the target.
    """

    needs_module = True

    def __init__(self, make: Make, target: Target | None = None):
        self.make = make
        self._target: Target | None = None if target is None else weakref.proxy(target)
        self.traits = Traits()
        if target is not None:
            with reproducible_torch():
                self.traits = try_optimizer(make, target)
        self.moments = self.traits.moments

    def __deepcopy__(self, _: Any) -> TorchUpdate:
        return self  # like a function, it holds no training state

    @property
    def optimizer(self) -> Optimizer:
        """The optimizer with this update function."""
        return Optimizer(lambda _: TorchState(), self)

    @property
    def rule(self) -> UpdateRule:
        """The formula, for training on the device."""
        return UpdateRule(self, 'torch', {'session': self.session})

    def with_schedule(self, schedule: TorchSchedule) -> Optimizer:
        """Return this optimizer with the scheduler of `learning.lr_schedule`, without a target."""
        return TorchUpdate(lambda module: schedule.attach(self.make(module))).optimizer

    def session(self, state: State) -> Session:
        """Return this thread's optimizer, with *state* loaded."""
        target = self._target
        if target is None:
            raise DataError(
                'A PyTorch optimizer can only train a PyTorch module, as `learning.optimizer` or '
                '`server_optimizer`. Use a built-in optimizer, such as `adamw`.'
            )
        sessions = getattr(target.thread, 'of_worker', {})
        if self not in sessions:
            sessions = vars(target.thread).setdefault('sessions', weakref.WeakKeyDictionary())
        if self not in sessions:
            replica = target.new_replica()
            configuration = configure(self.make, replica.module)
            replica.track()
            sessions[self] = Session(self.make, target, self.traits, replica, configuration)
        session: Session = sessions[self]
        session.load(TorchState(*state))
        return session

    @reproducible_torch()
    def __call__(
        self, gradient: Floats, state: State, parameters: Floats, factor: float | Floats = 1.0
    ) -> tuple[Floats, State]:
        """Return the parameters and the state after one step."""

        def step() -> tuple[Floats, State]:
            session = self.session(state)
            self.for_part(0, parameters.shape[-1])
            device = session.device
            moved = device.floats(parameters)
            session.step(moved, device.floats(gradient), float(factor))
            return device.result(moved, parameters), session.state()

        return step() if self._target is None else self._target.device.retrying(step)

    @reproducible_torch()
    def evaluation_weights(self, parameters: Floats, state: State) -> Floats:
        """Return what the optimizer's `eval` makes of *parameters*.

        *state* may be that of a wrapper, which ends with the parts of the `TorchState`.
        """
        session = self.session(state[-len(TorchState._fields) :])
        weights = session.evaluation_weights(session.device.floats(parameters))
        return session.device.result(weights, parameters)

    def for_part(self, start: int, length: int) -> Optimizer:
        """Raise a `DataError` unless the part is the whole vector."""
        if self._target and (start or length != self._target.optional.places[-1].stop):
            raise DataError(
                'A PyTorch optimizer updates the whole module, but this algorithm updates parts of '
                'it separately. Use a built-in optimizer, such as `adamw`.'
            )
        return self.optimizer
