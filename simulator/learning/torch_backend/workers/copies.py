"""The module of each worker, and its state between two tasks."""

from __future__ import annotations

import weakref
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, nullcontext
from threading import Lock
from typing import Any, NamedTuple
from zlib import crc32

import numpy as np

from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.learning.optimizers.optimizer import Position
from bosphorus.simulator.learning.torch_backend.basics.tensors import (
    ROLE,
    flatten,
    parameters_of,
    persistent_buffers,
    stored_values,
)
from bosphorus.simulator.learning.torch_backend.lightning import loop
from bosphorus.simulator.learning.torch_backend.lightning.trainer import trainer_of
from bosphorus.simulator.learning.torch_backend.optimizers.session import (
    Session,
    Target,
    TorchState,
    configure,
)
from bosphorus.simulator.learning.torch_backend.optimizers.update import TorchUpdate
from bosphorus.simulator.learning.torch_backend.preparation.caveats import warn_about_model
from bosphorus.simulator.learning.torch_backend.preparation.copying import (
    gradient_hooks,
    is_stock_layer,
)
from bosphorus.simulator.learning.torch_backend.state.object_state import Saved
from bosphorus.simulator.learning.torch_backend.state.placement import computing_on
from bosphorus.simulator.learning.torch_backend.state.references import reachable
from bosphorus.simulator.learning.torch_backend.state.replica import Replica
from bosphorus.simulator.learning.torch_backend.state.schedulers import Configuration
from bosphorus.simulator.learning.torch_backend.state.unstorable import require_storable

MEMORY_BUDGET = 128 * 2**20
"""The bytes that the copies of all workers may take. Above it, workers take turns on a few."""


class ModuleState(NamedTuple):
    """Everything in a worker's module besides its trainable parameters and running statistics.

    Attributes
    ----------
    saved : dict
        The fields of a `Saved`. The journal's checksums skip a dictionary, as they must, because
        equal objects may pickle differently.
    requires_grad : list of bool
        The flag of each parameter.
    checksums : dict of str to int
        One per frozen parameter or buffer that training has changed.
    planned_steps : int
        The length of the run if the module has read it, so that a longer run does not resume.
    optimizer : TorchState, optional
        The state of the optimizer that applies this worker's gradients, for hooks that read it.
    has_edited_optimizer : bool
        Whether the latest gradient's step has changed that state.
    written : array, optional
        What that step has added to the weights.
    """

    saved: dict[str, Any]
    requires_grad: list[bool]
    checksums: dict[str, int]
    planned_steps: int
    optimizer: TorchState | None = None
    has_edited_optimizer: bool = False
    written: Floats | None = None

    def for_snapshot(self) -> ModuleState:
        """Raise a `TypeError` if a snapshot of the run cannot store the state."""
        require_storable('module', self.saved['layout'], self.saved['references'])
        return self


class ModuleCopy:
    """A copy of the module, with the run's PyTorch optimizers created on it.

    The objects whose ids are in *shared* belong to all workers.

    Attributes
    ----------
    session : Session, optional
        The optimizer that the current task has loaded.
    """

    def __init__(
        self,
        replica: Replica,
        updates: Sequence[TorchUpdate],
        target: Target,
        shared: set[int],
    ):
        self.replica, self.module = replica, replica.module
        self.trainer = trainer = trainer_of(self.module)
        self.session: Session | None = None
        self._total_steps = (trainer.total_steps or 0) if trainer else 0
        configurations = [configure(update.make, self.module) for update in updates]
        if trainer and updates:
            trainer.placeholder = None
            trainer.open_optimizer = lambda: self.open_optimizer()  # noqa: PLW0108 - not its state
        elif trainer:
            trainer.use_placeholder_optimizer()
        replica.track(shared, has_state=True)  # `node.call` can add a hook to any module
        if replica.objects.unsaved and target.workers > 1:
            warn_about_model(
                f'All workers share {replica.objects.unsaved} of the module. Use a counter instead.'
            )
        self.sessions = {
            update: Session(update.make, target, update.traits, replica, configuration)
            for update, configuration in zip(updates, configurations, strict=True)
        }
        self._parameters = [*self.module.parameters()]
        self._shapes = {name: tensor.shape for name, tensor in self._stored_tensors().items()}
        self._trainable = parameters_of(self.module, trainable=True)
        self._unchanged = replica.objects.save()
        self._initial = ModuleState(self._unchanged._asdict(), self._flags(), {}, 0)
        self._held: dict[str, Any] | None = self._initial.saved
        self.offer_optimizer(TorchState(), Position())

    def restore(self, state: ModuleState | None) -> None:
        """Continue from *state*, or from the start. A worker's own copy is usually there."""
        state = state or self._initial
        if state.saved is not self._held:
            saved = Saved(**state.saved)
            self.replica.objects.restore(saved)
            for value in saved.uncopied_objects():
                self._reject_other_copy(value)
        for parameter, flag in zip(self._parameters, state.requires_grad, strict=True):
            parameter.requires_grad = flag
        if self.trainer:  # the state may be that of a shorter run
            self.trainer.total_steps = self._total_steps or None
        self._held = None

    def save(self) -> ModuleState:
        """Return the current state.

        Raises
        ------
        DataError
            If a parameter outside the run's vector has a gradient.
        """
        objects, flags = self.replica.objects, self._flags()
        saved = objects.save()
        if saved is self._unchanged and flags == self._initial.requires_grad:
            self._held = self._initial.saved
            return self._initial
        checksums = {}
        stored, exchanged = self._stored_tensors(), {*map(id, self.replica.exchanged())}
        for name, tensor in stored.items():
            if id(tensor) in exchanged:
                continue
            if tensor.is_leaf and tensor.grad is not None:
                raise DataError(
                    f'torch: Training has unfrozen or added the parameter `{name}`, but the '
                    'parameters that workers exchange are fixed at the start. Pass the module with '
                    'this parameter trainable, and call `requires_grad_(False)` in the step for as '
                    'long as it should stay frozen.'
                )
            if self._shapes.get(name) == tensor.shape and objects.has_changed(tensor):
                checksums[name] = crc32(flatten({name: tensor}).data)
        replaced = {name for name, leaf in self._trainable.items() if stored.get(name) is not leaf}
        if names := stored.keys() - self._shapes.keys() or replaced:
            warn_about_model(
                f'Training adds or replaces `{min(names)}`, but the run exchanges and exports only '
                'the tensors that exist at the start. Create it before the run.'
            )
        self._held = saved._asdict()
        planned_steps = self._total_steps if self.trainer and self.trainer.has_read_length else 0
        return ModuleState(self._held, flags, checksums, planned_steps)

    def move_to(self, position: Position, pass_index: int | None = None) -> None:
        """Bring Lightning's counters and the loaded optimizer to the next step.

        *pass_index* selects one of its passes, by default the last.
        """
        if trainer := self.trainer:
            trainer.global_step = position.steps
            passes = trainer.accumulate_grad_batches
            trainer.num_training_batches = passes * position.steps_per_epoch
            trainer.current_epoch, step = divmod(position.steps, position.steps_per_epoch)
            trainer.batch_idx = passes * step + (passes - 1 if pass_index is None else pass_index)
        if self.session:
            self.session.prepare()

    def end_batch(self) -> None:
        """Run Lightning's hooks that follow an optimizer step."""
        if self.trainer:
            loop.end_batch(self.trainer)
            self.replica.clear_gradients()
            self.replica.reattach()

    def offer_optimizer(self, state: TorchState, position: Position) -> None:
        """Set what `open_optimizer` loads. Loading is costly, and few steps read the optimizer."""
        self.session = None
        self._offered = state
        self._position = position

    def open_optimizer(self) -> Configuration:
        """Return the optimizer of the current task."""
        if self.session is None:
            self.session = [*self.sessions.values()][-1]
            self.session.load(self._offered._replace(position=np.array(self._position)))
            self.session.prepare()
            self._offered = self.session.state()
        return self.session.configuration

    def edited_optimizer(self) -> TorchState | None:
        """Return the state of the offered optimizer, if the user's code has changed it."""
        state = self.session and self.session.state()
        return state if state and not all(map(np.array_equal, state, self._offered)) else None

    def _reject_other_copy(self, value: Any) -> None:
        """Reject a loaded object that holds a parameter of the copy that has created it."""
        own = self.replica.objects.owned | {*map(id, self._parameters)}
        parts = reachable(value() if isinstance(value, weakref.ref) else value, own)
        tensors = (part for part in parts if issubclass(type(part), type(self.replica.vector)))
        if any(ROLE in vars(tensor) and id(tensor) not in own for tensor in tensors):
            raise DataError(
                f'torch: Training stores a `{type(value).__name__}` object that refers to the '
                'module but cannot be pickled, so evaluation or another worker would read the '
                'wrong copy through it. Use a method or a lambda instead.'
            )

    def _flags(self) -> list[bool]:
        return [parameter.requires_grad for parameter in self._parameters]

    def _stored_tensors(self) -> dict[str, Any]:
        return dict(self.module.named_parameters()) | persistent_buffers(self.module)


class Copies:
    """Creates the copies of the module when they are first needed, and lends them to tasks.

    Attributes
    ----------
    mixes_devices : bool
        Whether a task may run code of the user's that was written for another device. Handling
        that costs a Python call per operation.
    """

    def __init__(self, create: Callable[[], ModuleCopy], target: Target, *, mixes_devices: bool):
        self.mixes_devices = mixes_devices
        self._create, self._thread = create, target.thread
        self._device = target.device
        self._idle: dict[object, list[ModuleCopy]] = {}
        self._lock = Lock()

    @contextmanager
    def borrow(self, owner: object) -> Iterator[ModuleCopy]:
        """Lend a copy of *owner*, who gets one per thread, for a `with` block."""
        with self._lock:
            idle = self._idle.setdefault(owner, [])
            copy = idle.pop() if idle else self._create()
        self._thread.of_worker = copy.sessions
        try:
            with computing_on(self._device) if self.mixes_devices else nullcontext():
                yield copy
        finally:
            self._thread.of_worker = {}
            idle.append(copy)

    def clear(self) -> None:
        """Discard the copies. One of them may be the template, so it is reset."""
        for copy in self._idle.get(None, ()):
            copy.restore(None)
        self._idle.clear()
        self._device.frozen.clear()


def fits_budget(module: Any, target: Target) -> bool:
    """Return whether each worker can have a copy, with its gradients and optimizer."""
    tensors = (*parameters_of(module, trainable=True).values(), *module.buffers())
    objects = 2**18 + 2**14 * len([*module.modules()])
    size: int = objects + 16 * sum(map(stored_values, tensors))
    if target.device.is_gpu:  # on the CPU, the copies share their frozen parameters
        size += sum(tensor.nbytes for tensor in parameters_of(module, trainable=False).values())
    return target.workers * size <= MEMORY_BUDGET


def is_stock(module: Any) -> bool:
    """Return whether a module is a tree of `torch.nn` layers that run no code of the user's."""
    has_hooks = any(any(gradient_hooks(parameter)) for parameter in module.parameters())
    return all(map(is_stock_layer, module.modules())) and not has_hooks
