"""A PyTorch optimizer on the copy of the module that it was created for."""

from __future__ import annotations

import threading
from collections import Counter
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any, NamedTuple
from zlib import crc32

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.diagnostics.errors import BosphorusError, DataError
from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.diagnostics.tracebacks import described_error, place_of
from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.learning.optimizers.optimizer import NEXT_STEP, Position
from bosphorus.simulator.learning.torch_backend.basics.device import Device, Tensor
from bosphorus.simulator.learning.torch_backend.basics.opacus import reject_opacus
from bosphorus.simulator.learning.torch_backend.lightning.trainer import trainer_of
from bosphorus.simulator.learning.torch_backend.optimizers.missing_gradients import (
    OptionalGradients,
)
from bosphorus.simulator.learning.torch_backend.rounds import IN_OPTIMIZER, in_round
from bosphorus.simulator.learning.torch_backend.state.joint import (
    JointOptimizer,
    has_eval,
    parameter_ids,
)
from bosphorus.simulator.learning.torch_backend.state.object_state import ObjectState, Saved
from bosphorus.simulator.learning.torch_backend.state.pickled_values import describe_layout
from bosphorus.simulator.learning.torch_backend.state.placement import computing_on
from bosphorus.simulator.learning.torch_backend.state.replica import Replica
from bosphorus.simulator.learning.torch_backend.state.schedulers import (
    AppliedFactors,
    Configuration,
)
from bosphorus.simulator.learning.torch_backend.state.unstorable import require_storable

Make = Callable[[Any], Any]
"""Creates a PyTorch optimizer for a module, in any form that `Configuration` accepts."""


class TorchState(NamedTuple):
    """A worker's whole PyTorch optimizer and its schedulers. It is empty before the first step.

    Attributes
    ----------
    position : array of int
        The `Position` of the next step, which the caller may replace.
    values, layout, references : array
        The parts of a `Saved`.
    """

    position: NDArray[np.int64] = np.array(Position())
    values: Floats = np.empty(0, np.float32)
    layout: NDArray[np.uint8] = np.empty(0, np.uint8)
    references: NDArray[Any] = np.empty(0)

    def for_transfer(self) -> tuple[Floats]:
        """Return the parts that count when a node sends the state to another."""
        return (self.values,)

    def for_comparison(self) -> tuple[Any, ...]:
        """Return parts that are equal for equal states, which their pickles need not be."""
        return self.position, self.values, describe_layout(self.layout.tobytes())

    def for_snapshot(self) -> TorchState:
        """Raise a `TypeError` if a snapshot of the run cannot store the state."""
        require_storable('PyTorch optimizer or its scheduler', self.layout, self.references)
        return self


@dataclass
class Target:
    """The module that PyTorch optimizers train, and each thread's sessions with it.

    *is_rate_zero* counts the steps with and without a learning rate of 0.
    """

    new_replica: Callable[[], Replica]
    optional: OptionalGradients
    device: Device
    workers: int
    is_rate_zero: Counter[bool] = field(default_factory=Counter)
    thread: threading.local = field(default_factory=threading.local)


class Traits(NamedTuple):
    """What a trial has revealed about an optimizer.

    Attributes
    ----------
    moments : int
        The state values per parameter. The default is that of Adam.
    common : mapping of int to object
        The objects that every construction of the optimizer refers to, by id.
    reads_weights : bool
        Whether its construction depends on the weights, as the slow weights of Lookahead do.
    writes_module, reaches_module : bool
        Whether its construction changes the module, and whether it can read or change anything in
        the module besides the trainable parameters.
    sets_lr : bool
        Whether its `step` assigns the learning rate.
    is_scheduled, has_eval : bool
        Whether it comes with schedulers, and whether it has `train` and `eval` methods.
    unsaved : str
        Describes state that cannot be saved, if there is any.
    factors : AppliedFactors, optional
        The record that all sessions add their steps to, if it has schedulers.
    """

    moments: int = 2
    common: Mapping[int, Any] = {}
    reads_weights: bool = False
    writes_module: bool = False
    reaches_module: bool = False
    sets_lr: bool = False
    is_scheduled: bool = False
    has_eval: bool = False
    unsaved: str = ''
    factors: AppliedFactors | None = None


@in_round(IN_OPTIMIZER)
def configure(make: Make, module: Any) -> Configuration:
    """Create the optimizer and the schedulers of *module*, ready for training.

    Raises
    ------
    DataError
        If they cannot be created, or the optimizer holds parameters of another module.
    """
    try:
        configuration = Configuration(make(module))
        reject_opacus(configuration.optimizer)
        if has_eval(configuration.optimizer):
            configuration.optimizer.train()
    except BosphorusError:
        raise
    except Exception as error:  # third-party code can raise anything
        raise DataError(
            f'{place_of(error)}The PyTorch optimizer cannot be created: '
            f'{described_error(error)} Check its options. A function gets the module, not its '
            'parameters.'
        ) from error
    is_manual = getattr(module, 'automatic_optimization', True) is False
    if is_manual and isinstance(configuration.optimizer, JointOptimizer):
        raise DataError(
            'Expected optimizers that apply the gradient of one loss, found several with manual '
            'optimization. Set `automatic_optimization`, and return the loss from `training_step`.'
        )
    if not parameter_ids(configuration.optimizer) <= {*map(id, module.parameters())}:
        raise DataError(
            'The PyTorch optimizer holds parameters that its argument lacks. Take them from '
            'the module that the function gets, which is a copy of yours.'
        )
    return configuration


def optimizer_state(
    configuration: Configuration, replica: Replica, traits: Traits, device: Device
) -> ObjectState:
    """Return the state of an optimizer, without what belongs to the module or to all workers."""
    foreign = traits.common.keys() | replica.objects.owned
    return ObjectState(
        configuration,
        replica.tensors,
        lambda value: id(value) in foreign,
        device,
        is_repeatable=not traits.reads_weights,
    )


class Session:
    """A PyTorch optimizer and the copy of the module that it was created for.

    Parameters
    ----------
    make : callable
    target : Target
    traits : Traits
    replica : Replica
    configuration : Configuration
        What `configure` has returned for the replica's module.
    """

    def __init__(
        self,
        make: Make,
        target: Target,
        traits: Traits,
        replica: Replica,
        configuration: Configuration,
    ):
        self.device, self._optional = target.device, target.optional
        self._make, self._traits, self._replica = make, traits, replica
        self._is_rate_zero = target.is_rate_zero
        self._needs_construction = traits.reads_weights or traits.writes_module or traits.unsaved
        is_reusable = self._needs_construction and not traits.unsaved
        self._constructed_for = self._weights_checksum() if is_reusable else None
        self._adopt(configuration)
        self.initial = self.objects.save()
        self._position = Position()
        self._is_fresh = True
        self._is_prepared = False
        # By steps per epoch: the latest new optimizer whose schedulers have caught up with the run.
        self._advanced: dict[int, tuple[Position, Saved]] = {}

    def load(self, state: TorchState) -> None:
        """Replace the whole state of the optimizer."""
        self._position = Position(*state.position.tolist())
        self._is_fresh = not state.layout.size
        self._is_prepared = False
        if not self._is_fresh:
            self.objects.restore(Saved(*state[1:]))

    def state(self) -> TorchState:
        """Return the state after a step."""
        return TorchState(np.array(self._position), *self.objects.save())

    @in_round(IN_OPTIMIZER)
    def prepare(self) -> None:
        """Bring the optimizer and its schedulers to the next step, unless they are there."""
        if self._is_fresh:
            self._start()
        elif self.configuration.schedulers and not self._is_prepared:
            self.configuration.advance(self._position, self._step_scheduler)
        self._position = self._position._replace(steps=NEXT_STEP)
        self._is_prepared = True

    @in_round(IN_OPTIMIZER)
    def step_schedulers(self) -> None:
        """Advance the schedulers right after a step, as Lightning does."""
        self._is_prepared = False
        self.configuration.catch_up(self._position.steps_per_epoch, self._step_scheduler)

    @in_round(IN_OPTIMIZER)
    def step(self, parameters: Tensor, gradient: Tensor, factor: float) -> None:
        """Update flat *parameters* in place, with every group's learning rate times *factor*."""
        replica = self._replica
        replica.vector.copy_(parameters)  # on a worker's own module, they are one tensor
        self.prepare()
        self._is_prepared = False
        replica.set_gradients(gradient, self._optional.missing(gradient))
        if factor == 1:
            self._call('step')
        elif self._traits.sets_lr:  # it would overwrite the factor, so scale its update instead
            before = parameters.clone()
            self._call('step')
            replica.vector.sub_(before).mul_(factor).add_(before)
        else:
            self._step_with_scaled_lr(factor)
        groups = self.configuration.optimizer.param_groups
        self._is_rate_zero[all(group.get('lr') == 0 for group in groups)] += 1
        if self._traits.factors and self.configuration.schedulers:
            self._traits.factors.record(self.configuration, self._position.rounds)
        replica.clear_gradients()
        parameters.copy_(replica.vector)

    def evaluation_weights(self, parameters: Tensor) -> Tensor:
        """Return the weights after the optimizer's `eval`. This invalidates the loaded state."""
        self._replica.vector.copy_(parameters)
        self._call('eval')
        return self._replica.vector.clone()

    def _step_scheduler(self, scheduler: Any) -> None:
        if trainer := trainer_of(self._replica.module):
            steps = self.configuration.counted_steps
            trainer.step_scheduler(scheduler, steps, self._position.steps_per_epoch)
        else:
            scheduler.step()

    def _adopt(self, configuration: Configuration) -> None:
        self.configuration = configuration
        self.objects = optimizer_state(configuration, self._replica, self._traits, self.device)

    def _weights_checksum(self) -> int:
        return crc32(self.device.array(self._replica.vector).data)

    def _start(self) -> None:
        """Make the optimizer a new one for the current weights, at the current position."""
        self._is_fresh, position = False, self._position
        if self._needs_construction and self._constructed_for != self._weights_checksum():
            self._constructed_for = None
            self._adopt(configure(self._make, self._replica.module))
            self.configuration.advance(position, self._step_scheduler)
            return
        earlier, saved = self._advanced.get(position.steps_per_epoch, (None, self.initial))
        is_ahead = earlier and (earlier.steps > position.steps or earlier.rounds > position.rounds)
        self.objects.restore(self.initial if is_ahead else saved)
        self.configuration.advance(position, self._step_scheduler)
        if self.configuration.schedulers and position.steps > 0 and position != earlier:
            saved = self.objects.save()
            if np.array_equal(saved.values, self.initial.values):  # keep only one copy
                saved = saved._replace(values=self.initial.values)
            self._advanced[position.steps_per_epoch] = position, saved

    def _step_with_scaled_lr(self, factor: float) -> None:
        groups = self.configuration.optimizer.param_groups
        rates = [(group, group['lr'], group['lr'] * factor) for group in groups]
        for group, _, scaled in rates:
            group['lr'] = scaled
        self._call('step')
        for group, rate, scaled in rates:
            if group['lr'] == scaled:
                group['lr'] = rate
                continue
            group['lr'] = group['lr'] / factor if factor else rate
            warn(
                'optimizer: The PyTorch optimizer changes its learning rate during a step that '
                '`learning.lr_schedule` or the algorithm scales, so the change is taken as '
                'relative. Return a scheduler with the optimizer instead.',
                kind='assumption_violated',
            )

    def _call(self, method: str) -> None:
        optimizer = self.configuration.optimizer
        try:
            with computing_on(self.device):
                getattr(optimizer, method)()
        except BosphorusError:
            raise
        except Exception as error:  # third-party code can raise anything
            raise DataError(
                f'`{type(optimizer).__name__}.{method}()` fails: {described_error(error)} Use '
                'an optimizer that takes dense gradients and no closure.'
            ) from error
        self._replica.reattach()
