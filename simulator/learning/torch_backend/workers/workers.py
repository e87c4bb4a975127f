"""Run the tasks of each worker on its own module, in the order that their states prescribe."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, nullcontext, suppress
from dataclasses import replace
from functools import cached_property, partial, wraps
from typing import TYPE_CHECKING, Any, TypeVar, cast

import numpy as np

from bosphorus.simulator.device_arrays import DeviceArray
from bosphorus.simulator.diagnostics.notices import collect_warnings
from bosphorus.simulator.host.process import reproducible_torch
from bosphorus.simulator.host.seeding import GeneratorWatch, seed_of, seeded
from bosphorus.simulator.host.torch_internals import global_hooks
from bosphorus.simulator.learning.arrays import DIVERGENCE, Floats, freeze_array
from bosphorus.simulator.learning.data.dataset import Samples
from bosphorus.simulator.learning.gradients.arguments import (
    ModelSlot,
    TensorSlot,
    UserFunction,
    download,
    map_leaves,
)
from bosphorus.simulator.learning.gradients.requests import (
    GRADIENT,
    GradientRequest,
    LoadBatches,
    ResultTuple,
    Turn,
)
from bosphorus.simulator.learning.optimizers.optimizer import Position, State, Update, module_update
from bosphorus.simulator.learning.torch_backend.basics.device import Tensor
from bosphorus.simulator.learning.torch_backend.basics.tensors import flatten
from bosphorus.simulator.learning.torch_backend.lightning.trainer import (
    END_HOOKS,
    STEP_HOOKS,
    trainer_of,
)
from bosphorus.simulator.learning.torch_backend.optimizers.session import Target, TorchState
from bosphorus.simulator.learning.torch_backend.optimizers.update import TorchUpdate
from bosphorus.simulator.learning.torch_backend.preparation.copying import (
    copy_module,
    gradient_hooks,
)
from bosphorus.simulator.learning.torch_backend.preparation.flops.meter import Meter
from bosphorus.simulator.learning.torch_backend.preparation.inputs import InputFormat, Step
from bosphorus.simulator.learning.torch_backend.preparation.inspection import Behavior
from bosphorus.simulator.learning.torch_backend.preparation.template import Template
from bosphorus.simulator.learning.torch_backend.rounds import in_round
from bosphorus.simulator.learning.torch_backend.state.modes import start_training
from bosphorus.simulator.learning.torch_backend.state.placement import computing_on, move_module
from bosphorus.simulator.learning.torch_backend.state.references import shared_state
from bosphorus.simulator.learning.torch_backend.state.replica import Replica
from bosphorus.simulator.learning.torch_backend.workers import channels_last, standard_step
from bosphorus.simulator.learning.torch_backend.workers.copies import (
    Copies,
    ModuleCopy,
    ModuleState,
    fits_budget,
    is_stock,
)
from bosphorus.simulator.learning.torch_backend.workers.gpu_tasks import GpuTasks
from bosphorus.simulator.learning.torch_backend.workers.invariants import Invariants
from bosphorus.simulator.learning.torch_backend.workers.passes import (
    PassRequest,
    rejecting_lost_statistics,
    run_pass,
)
from bosphorus.simulator.learning.torch_backend.workers.training import TrainingLoop

if TYPE_CHECKING:
    from bosphorus.simulator.learning.gradients.regularization import Regularization

Method = TypeVar('Method', bound=Callable[..., Any])


def _gpu_task(method: Method) -> Method:
    """Decorate a method that trains, and that changes nothing if it fails."""

    @wraps(method)
    def run(self: Workers, /, *arguments: Any, **options: Any) -> Any:
        return self.gpu_tasks.run('training', partial(method, self, *arguments, **options))

    return cast('Method', run)


class Workers:
    """The modules of all workers, and the one for evaluation.

    Attributes
    ----------
    template : Template
    objective : Objective
    behavior : Behavior
    device : Device
    statistics : array
        The initial running statistics.
    completed_rounds : int
        The rounds that the run has completed, which an evaluation reads through `current_round`.
    scored_state : callable
        Returns the `ModuleState` that is evaluated and exported, or None for the initial one.
    is_proven : bool
        Whether every pass runs the same operations, so that nothing needs to watch the module.
    has_state : bool
        False if no code of the user's can reach the module, so that workers need no `ModuleState`.
    concurrent : bool
        Whether workers may train in parallel threads.
    gpu_tasks : GpuTasks
    step_hooks : list of str
        The Lightning hooks that must run where a gradient is applied.
    is_copyable, rounds_up : bool
        See `Template` and `FlopCounter`.
    """

    def __init__(self, template: Template, behavior: Behavior, target: Target, *, is_proven: bool):
        self.behavior, self.device, self.is_proven = behavior, target.device, is_proven
        self._target = target
        self.completed_rounds = 0
        self.scored_state: Callable[[], ModuleState | None] = lambda: None
        self.connect(template)
        self.read_statistics()

    def connect(self, template: Template) -> None:
        """Create the training loop of *template*, and forget the copies of an earlier one."""
        self.template = template
        behavior, device, target = self.behavior, self.device, self._target
        inputs, module = template.inputs, template.module
        self.objective = template.objective()
        if self.is_proven:  # nothing will repeat an operation that mixes devices
            self.objective.follow_devices()
        self._loop = TrainingLoop(device, inputs, self.objective, behavior, target.optional)
        mixes_devices = not (inputs.data.is_builtin or self.is_proven)
        self.copies = Copies(self._new_copy, target, mixes_devices=mixes_devices)
        is_stock_module = inputs.step is None and template.is_copyable and is_stock(module)
        is_plain = self.is_proven or is_stock_module
        self.has_state = self._always_has_state = not (is_plain or inputs.data.is_builtin)
        self._is_custom = self.has_state or (self.is_proven and not is_stock(module))
        self.is_copyable = template.is_copyable
        self.rounds_up = standard_step.rounds_up(behavior)
        self.concurrent = template.is_copyable and not (behavior.has_hidden_state or device.is_gpu)
        shared_variables = template.shared_variables if behavior.has_hidden_state else None
        is_recurrent = any(isinstance(part, device.torch.nn.RNNBase) for part in module.modules())
        self._has_cudnn_rnn = device.is_gpu and is_recurrent
        self.gpu_tasks = GpuTasks(device, shared_variables, is_recurrent=is_recurrent)
        self._trainer = trainer_of(module)
        hooks = self._trainer.hooks if self._trainer else set()
        self.step_hooks = sorted(hooks.intersection(STEP_HOOKS))
        has_hooks = bool(hooks - {'training_step', 'validation_step', *END_HOOKS})
        self._loop.seeds_steps = has_hooks or not (self.concurrent or self.is_proven)
        self._has_own_copies = template.is_copyable and fits_budget(module, target)
        self._updates: Sequence[TorchUpdate] = ()
        self._start: tuple[Floats, Floats] | None = None
        self._invariants: Invariants | None = None
        self._latest_step: tuple[Sequence[Any], Sequence[Any]] = (), ()
        self._latest_result: Sequence[Any] = ()
        self._generators: tuple[int | None, GeneratorWatch] | None = None

    def read_statistics(self) -> None:
        """Take the initial running statistics from the template."""
        buffers = dict(self.module.named_buffers())
        self.statistics = flatten({name: buffers[name] for name in self.behavior.statistics})

    @contextmanager
    def trial(self) -> Iterator[None]:
        """Undo what the steps in a `with` block change, and discard their warnings."""
        seen = {*self._target.optional.seen}
        try:
            with self.template.scratch(), collect_warnings(propagate=False):
                yield
        finally:
            self._target.optional.seen.intersection_update(seen)
            self.copies.clear()

    @property
    def module(self) -> Any:
        """The template's module, which holds the frozen parameters."""
        return self.template.module

    @property
    def runs_user_code(self) -> bool:
        """Whether a standard step runs code of the user's whose cost may change."""
        return self._is_custom and self.has_state

    @property
    def counters(self) -> tuple[Counter[bool], Counter[bool]]:
        """The counts of the run's steps from which `finish` warns."""
        return self._target.is_rate_zero, self._loop.has_gradient

    def start(self, updates: Sequence[Update], model: tuple[Floats, Floats], original: Any) -> None:
        """Begin a run with these optimizers, from the parameters and statistics in *model*."""
        self.copies.clear()
        self._updates, self._start = [*filter(None, map(module_update, updates))], model
        is_builtin = self.template.inputs.data.is_builtin
        self._always_has_state |= any(map(_reaches_module, updates)) and not is_builtin
        if self._updates and not (self._always_has_state or is_builtin):
            self._always_has_state = self._optimizers_change_gradients()
        self.has_state = self._always_has_state
        self.copies.mixes_devices |= bool(self._updates) or any(global_hooks())
        self._invariants = Invariants(self.template, None if is_builtin else original)
        self._generators = None
        for counter in self.counters:
            counter.clear()
        is_checked_in_steps = not self.concurrent and (self.has_state or not self.is_proven)
        self._loop.before_step = self._invariants.before_step if is_checked_in_steps else None

    def _optimizers_change_gradients(self) -> bool:
        """Return whether creating them sets a mode, a hook or a flag that only this loop sees."""
        replica = self._new_copy().replica
        if any(not leaf.requires_grad or any(gradient_hooks(leaf)) for leaf in replica.leaves):
            return True
        modes = [part.training for part in replica.module.modules()]
        start_training(replica.module)
        return modes != [part.training for part in replica.module.modules()]

    def keep_state(self) -> None:
        """Give each worker a `ModuleState` from now on, because a program's step may change it."""
        if not self.has_state:
            self.copies.clear()
            self.has_state = True
            self.copies.mixes_devices = True

    @reproducible_torch()
    def count_standard_step(self) -> standard_step.StandardStep:
        """Count the FLOPs of a step with the scenario's loss."""
        return standard_step.count_standard_step(self.template, self.behavior)

    @reproducible_torch()
    def count_initial_step(self, passes: Sequence[Samples]) -> int | None:
        """Return the FLOPs of the initial module's *passes*, or None if they fail."""
        count: Callable[[Samples], int] = self._count_on_gpu
        if not (self.device.is_gpu and self.is_copyable):
            count = partial(standard_step.count_initial_step, self.template, self.behavior)
        with suppress(Exception), collect_warnings(propagate=False):  # the user's code can raise
            return sum(map(count, passes))
        return None

    @_gpu_task
    def _count_on_gpu(self, samples: Samples) -> int:
        """Count a step where the run's steps are counted. One CPU thread could take minutes."""
        assert self._start is not None  # noqa: S101 - steps are counted only after `start`
        with ExitStack() as stack:
            stack.callback(self.template.shared_variables().restore)
            # If the workers take turns on a few copies, another one may not fit.
            owner = 'scratch' if self._has_own_copies else None
            copy = stack.enter_context(self.copies.borrow(owner))
            copy.restore(None)
            copy.replica.load(*self._start)
            module = copy.module
            with seeded(0), in_round(1):
                return standard_step.count_step(
                    self.template, self.behavior, module, samples, self.device.tensor
                )

    @reproducible_torch()
    @_gpu_task
    def has_other_cost(self, state: ModuleState | None, round_: int) -> bool:
        """Return whether a step from *state* in a round has other FLOPs than the initial one."""
        template = self.template
        with seeded(0):
            samples = template.inputs.trial()
        initial = self.count_initial_step([samples])
        if not (initial and self.is_copyable):
            return False
        shared = template.shared_variables()
        with self.copies.borrow('scratch') as copy, seeded(0), in_round(round_):
            copy.restore(state)
            flops = 0
            with suppress(Exception), collect_warnings(propagate=False):
                flops = standard_step.count_step(
                    template, self.behavior, copy.module, samples, self.device.tensor
                )
        shared.restore()
        return flops not in (0, initial)

    @reproducible_torch()
    def finish(self, rounds: int) -> None:
        """Check the invariants of the whole run."""
        self.gpu_tasks.warn_if_varying()
        if self._invariants:
            with in_round(max(1, rounds)):
                self._invariants.finish(*self.counters)

    @_gpu_task
    def train(
        self,
        request: GradientRequest,
        statistics: Floats,
        load: LoadBatches,
        rules: Regularization | None,
    ) -> ResultTuple:
        """Compute a gradient or local steps, and advance the request's `turn`."""
        turn = request.turn or Turn()
        with ExitStack() as stack:
            if request.meter:
                stack.enter_context(request.meter.attempt())
            loop = self._loop
            is_watched = self.has_state and not (loop.seeds_steps or self.behavior.is_random)
            if (function := request.function) is not None:
                masked = loop.inputs.with_masks(function.function)
                step = partial(masked, **self._arguments(stack, function, turn.state))
                is_pair = loop.inputs.step is None  # else it may have a collate function
                loop = replace(loop, inputs=self._inputs_of(step), uploads_pairs=is_pair)
                stack.enter_context(seeded(function.seed + turn.position.steps))
                is_watched = False
            copy = stack.enter_context(self._own_copy(turn, request.parameters, statistics))
            generators = self._generators_in(request.round) if is_watched else None
            is_gradient = request.optimizer is GRADIENT
            if is_gradient and any(update.traits.writes_module for update in self._updates):
                copy.open_optimizer()  # the module may hold it
            result = loop.run(copy, request, turn, statistics, load, rules)
            if not (generators and (self._loop.seeds_steps or generators.has_changed())):
                if self.has_state:
                    turn.state = (
                        self._before_exchange(copy, request, turn) if is_gradient else copy.save()
                    )
                turn.position = turn.position_after(len(request.batches))
                return result
        self._loop.seeds_steps = True  # the module has begun to sample, so repeat it with a seed
        return self.train(request, statistics, load, rules)

    @DIVERGENCE
    @reproducible_torch()
    @_gpu_task
    def call(
        self,
        function: UserFunction,
        model: tuple[Floats, Floats | None],
        state: ModuleState | None,
        samples: Samples | None,
        noise: Floats | None,
        round_: int,
        meter: Meter | None,
    ) -> tuple[Any, list[Floats]]:
        """Run a function on a scratch copy of *model*, and return its result as `download` does."""
        with ExitStack() as stack, in_round(round_), self.device.torch.enable_grad():
            stack.enter_context(computing_on(self.device))  # also for a built-in model
            if meter:
                stack.enter_context(meter.attempt())
            if self._has_cudnn_rnn:  # it has no backward pass in evaluation mode
                cudnn = self.device.torch.backends.cudnn
                stack.callback(setattr, cudnn, 'enabled', cudnn.enabled)
                cudnn.enabled = False
            arguments = self._arguments(stack, function, state)
            replica = self._scratch(stack, state, *model)
            stack.enter_context(seeded(function.seed if noise is None else seed_of(noise)))
            batch = None
            if samples is not None:
                batch = self._inputs_of(function.function).batch(samples, self.device.tensor)
            masked = self.template.inputs.with_masks(function.function)
            name = getattr(function.function, '__name__', 'the function')
            with rejecting_lost_statistics(replica, name), meter.call() if meter else nullcontext():
                result = masked(replica.module, batch, **arguments)
            return download(result, name)

    @DIVERGENCE
    @reproducible_torch()
    @_gpu_task
    def run_pass(self, request: PassRequest, round_: int, meter: Meter) -> tuple[Any, ...]:
        """Run one pass of a submodule, as `passes.run_pass` describes."""
        objective = self._loop.objective
        with in_round(round_), self.copies.borrow(('passes', request.name)) as copy:
            return run_pass(copy, self.device, objective, request, meter, has_state=self.has_state)

    @property
    def inputs(self) -> InputFormat:
        """How the module takes a batch."""
        return self.template.inputs

    def _inputs_of(self, step: Any) -> InputFormat:
        inputs = self.template.inputs
        if inputs.step is None:  # *step* passes the inputs on to the module
            return replace(inputs, step=Step(step, None), stacks_lists=True)
        return replace(inputs, step=Step(step, inputs.step.collate))

    def _arguments(
        self, stack: ExitStack, function: UserFunction, state: ModuleState | None
    ) -> dict[str, Any]:
        """Return a function's keyword arguments. Their modules are lent until *stack* closes."""
        arrays = function.arrays

        def convert(value: Any) -> Any:
            if isinstance(value, ModelSlot):
                model = arrays[value.position : value.position + 2]
                return self._scratch(stack, state, *model).module.requires_grad_(False)
            if isinstance(value, TensorSlot):
                value = arrays[value.position].reshape(value.shape)
            if not isinstance(value, np.ndarray | DeviceArray) or value.dtype.kind not in 'biuf':
                return value
            return (self.device.floats if value.dtype.kind == 'f' else self.device.tensor)(value)

        return {name: map_leaves(convert, value) for name, value in function.given.items()}

    def _scratch(
        self, stack: ExitStack, state: ModuleState | None, parameters: Floats, statistics: Any
    ) -> Replica:
        """Lend a module in evaluation mode until *stack* closes. Its changes are discarded."""
        assert self._start is not None  # noqa: S101 - functions run only after `start`
        copy = stack.enter_context(self.copies.borrow('scratch'))
        copy.restore(state)
        copy.replica.clear_gradients()
        copy.replica.load(parameters, self._start[1] if statistics is None else statistics)
        copy.module.eval()
        return copy.replica

    def _generators_in(self, round_: int | None) -> GeneratorWatch:
        """Return a watch on the global generators from the start of a round. A new one is slow."""
        if not round_ or self._generators is None or self._generators[0] != round_:
            self._generators = round_, GeneratorWatch()
        return self._generators[1]

    def _before_exchange(
        self, copy: ModuleCopy, request: GradientRequest, turn: Turn
    ) -> ModuleState:
        """Return the state after a gradient, with the changes that `apply` must continue from."""
        edited = copy.edited_optimizer()
        state = copy.save()
        optimizer = edited or (turn.state and turn.state.optimizer)
        written = self._written(copy.replica.vector, request.parameters)
        if optimizer is None and written is None:
            return state
        return state._replace(
            optimizer=optimizer, has_edited_optimizer=edited is not None, written=written
        )

    def _written(self, vector: Tensor, parameters: Floats) -> Floats | None:
        """Return a step's in-place change to *parameters*, which were loaded into *vector*."""
        kept = self.device.kept_model(parameters)
        if kept is not None and vector.equal(kept):  # comparing on the GPU saves a download
            return None
        weights = self.device.result(vector.detach(), parameters)  # it only lives until the return
        is_written = (weights != parameters).any() and np.isfinite(weights).all()
        return weights - parameters if is_written else None

    def steps_on_own_module(self, update: Update, *, is_gradient: bool) -> bool:
        """Return whether each node must `apply` a vector. Otherwise, replicas share one step."""
        continues_step = is_gradient and bool(self._trainer or self.behavior.writes_weights)
        return self.has_state and (continues_step or _reaches_module(update))

    @reproducible_torch()
    @_gpu_task
    def apply(
        self,
        turn: Turn,
        update: Update,
        state: State,
        model: tuple[Floats, Floats],
        gradient: Floats,
        factor: float,
        *,
        is_gradient: bool,
    ) -> tuple[Floats, State, Floats]:
        """Step on a node's module, and return its parameters, optimizer state and statistics."""
        parameters, statistics = model
        if turn.state and turn.state.written is not None:
            parameters = parameters + turn.state.written
        if isinstance(state, TorchState):
            if turn.state and turn.state.has_edited_optimizer:
                state = _optimizer_in(turn.state)
            state = TorchState(np.array(turn.position), *state[1:])
        seed = seed_of(np.append(np.asarray(gradient[-8:]), turn.position.steps))
        with (
            self._own_copy(turn, parameters, statistics) as copy,
            in_round(turn.position.rounds + 1),
            seeded(seed),  # equal on replicas
        ):
            if is_gradient:
                parts = self._step(copy, turn, update, state, parameters, gradient, factor)
            else:
                optimizer = self._loop.load(copy, update, state)
                optimizer.step(copy.replica.vector, self.device.tensor(gradient), factor)
                parts = optimizer.state()
            is_torch = isinstance(state, TorchState)
            copy.offer_optimizer(TorchState(*parts) if is_torch else TorchState(), turn.position)
            copy.end_batch()
            parts = (is_torch and copy.edited_optimizer()) or parts
            moved, *parts = self._deduplicated(
                self.device.copied_result(copy.replica.vector, parameters), *parts
            )
            turn.state = copy.save()._replace(optimizer=TorchState(*parts) if is_torch else None)
            return moved, type(state)(*parts), copy.replica.statistics()

    def _step(
        self,
        copy: ModuleCopy,
        turn: Turn,
        update: Update,
        state: State,
        parameters: Floats,
        gradient: Floats,
        factor: float,
    ) -> Sequence[Any]:
        """Apply a gradient and return the optimizer's state, or reuse another replica's step."""
        optional, replica = self._target.optional, copy.replica
        inputs = update, factor, gradient, parameters, *state
        known, results = self._latest_step
        is_pure = not (self.step_hooks or _reaches_module(update))
        if is_pure and known and all(map(_is_same, inputs, known)):
            if self._trainer and 'on_train_batch_end' in self._trainer.hooks:
                replica.set_gradients(self.device.tensor(gradient), optional.missing(gradient))
            self.device.upload(results[0], replica.vector)
            return results[1:]
        optimizer = self._loop.load(copy, update, state)
        copy.move_to(turn.position)
        absent = optional.missing(gradient)
        with optional.local_steps() as missing:
            missing.update(absent)
            self._loop.optimize(copy, optimizer, self.device.tensor(gradient), factor, missing)
        parts = optimizer.state()
        if is_pure:
            moved = self.device.copied_result(replica.vector, parameters)
            self._latest_step = inputs, (moved, *parts)
        return parts

    def _deduplicated(self, *arrays: Any) -> Sequence[Any]:
        """Return the arrays of the previous node where they are equal, to store them once."""
        previous = self._latest_result if len(self._latest_result) == len(arrays) else arrays
        pairs = zip(previous, arrays, strict=True)
        self._latest_result = [
            freeze_array(old if _is_same(old, new) else new) for old, new in pairs
        ]
        return self._latest_result

    @contextmanager
    def for_evaluation(self, state: ModuleState | None) -> Iterator[Replica]:
        """Lend a copy that has this *state*, in evaluation mode."""
        # If the workers take turns on a few copies, evaluation takes a turn too.
        with self.copies.borrow('evaluation' if self._has_own_copies else None) as copy:
            if self.has_state:
                copy.restore(state)
                copy.offer_optimizer(_optimizer_in(state), Position(steps=0))
            copy.module.eval()
            if copy.trainer:  # until the next task restores the copy
                copy.trainer.validating = True
            try:
                yield copy.replica
            finally:
                if not (self.has_state or self._has_own_copies):  # no task will restore its mode
                    start_training(copy.module)

    @contextmanager
    def _own_copy(self, turn: Turn, parameters: Floats, statistics: Floats) -> Iterator[ModuleCopy]:
        owner = turn.worker if self.has_state and self._has_own_copies else None
        with self.copies.borrow(owner) as copy, self.device.torch.enable_grad():
            copy.session = None
            if self.has_state or not self.template.is_copyable:
                copy.restore(turn.state)
                copy.offer_optimizer(_optimizer_in(turn.state), turn.position)
            if copy.trainer:
                copy.trainer.global_rank = turn.worker if turn.worker < self._target.workers else 0
            copy.replica.load(parameters, statistics)
            try:
                yield copy
            except Exception:
                copy.replica.clear_gradients()  # the task may be started again
                raise

    def _new_copy(self) -> ModuleCopy:
        template = self.template
        module = copy_module(template.module) if template.is_copyable else template.module
        if self._is_channels_last:
            channels_last.use_channels_last(module)
        start_training(module)
        if not template.is_copyable:
            move_module(module, self.device.place, template.functions)
        replica = Replica(module, self.behavior.statistics, self.device)
        if self._start:
            replica.load(*self._start)
        shared = [] if template.is_copyable else shared_state(template.functions, module)
        with seeded(0) if self._updates or self._trainer else nullcontext():
            return ModuleCopy(replica, self._updates, self._target, {*map(id, shared)})

    @cached_property
    def _is_channels_last(self) -> bool:
        is_possible = self.template.is_copyable and not self.device.is_gpu
        return is_possible and channels_last.favors_channels_last(self.template)


def _reaches_module(update: Update) -> bool:
    inner = module_update(update)
    return inner is not None and bool(inner.traits.reaches_module)


def _optimizer_in(state: ModuleState | None) -> TorchState:
    return state.optimizer if state and state.optimizer else TorchState()


def _is_same(first: Any, second: Any) -> bool:
    return first is second or np.array_equal(first, second)
