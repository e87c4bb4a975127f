"""Compute one worker's gradient or local steps with plain autograd, on the compute device."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, nullcontext
from dataclasses import dataclass, field
from functools import partial
from typing import TYPE_CHECKING, Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.host.seeding import restoring_generators, seed_of, seeded
from bosphorus.simulator.host.torch_internals import add_to_each
from bosphorus.simulator.learning.arrays import Floats, freeze_array
from bosphorus.simulator.learning.data.dataset import Samples
from bosphorus.simulator.learning.gradients.regularization import nonconvex_penalty
from bosphorus.simulator.learning.gradients.requests import (
    GRADIENT,
    GradientRequest,
    LoadBatches,
    ResultTuple,
    Turn,
    decay_statistics,
)
from bosphorus.simulator.learning.optimizers.descent import SgdUpdate
from bosphorus.simulator.learning.optimizers.optimizer import Position, State, Update, module_update
from bosphorus.simulator.learning.samples.batches import Indices
from bosphorus.simulator.learning.torch_backend.basics.device import Device, Tensor
from bosphorus.simulator.learning.torch_backend.lightning import loop
from bosphorus.simulator.learning.torch_backend.optimizers.builtin import DeviceOptimizer, on_device
from bosphorus.simulator.learning.torch_backend.optimizers.missing_gradients import (
    OptionalGradients,
)
from bosphorus.simulator.learning.torch_backend.preparation.inputs import (
    InputFormat,
    convert_targets,
)
from bosphorus.simulator.learning.torch_backend.preparation.inspection import Behavior
from bosphorus.simulator.learning.torch_backend.preparation.objective import Objective
from bosphorus.simulator.learning.torch_backend.state.replica import Replica
from bosphorus.simulator.learning.torch_backend.workers.copies import ModuleCopy

if TYPE_CHECKING:
    from bosphorus.simulator.learning.gradients.regularization import Regularization


class _Batch(NamedTuple):
    """The samples of one step, and their tensors unless a user's step collates them."""

    samples: Samples
    inputs: Tensor = None
    targets: Tensor = None


@dataclass
class TrainingLoop:
    """The training loop of a module.

    A task's results are where its parameters were. Its steps transfer only their samples.

    Attributes
    ----------
    seeds_steps : bool
        Whether whole steps are seeded, which keeps other threads waiting.
    uploads_pairs : bool
        Whether the (inputs, targets) of a user's step are uploaded in blocks too, which is faster.
    before_step : callable, optional
    has_gradient : Counter
        The number of steps with and without any gradient.
    """

    device: Device
    inputs: InputFormat
    objective: Objective
    behavior: Behavior
    optional: OptionalGradients
    seeds_steps: bool = False
    uploads_pairs: bool = False
    before_step: Callable[[], None] | None = None
    has_gradient: Counter[bool] = field(default_factory=Counter)

    def run(
        self,
        copy: ModuleCopy,
        request: GradientRequest,
        turn: Turn,
        statistics: Floats,
        load: LoadBatches,
        rules: Regularization | None,
    ) -> ResultTuple:
        """Compute *request* on a copy that has loaded its weights and these *statistics*."""
        device, update, state = self.device, request.optimizer.update, request.state
        replica, trainer = copy.replica, copy.trainer
        is_plain = rules is None and not getattr(update, 'weight_decay', 0) and trainer is None
        optimizer = None if request.optimizer is GRADIENT else self.load(copy, update, state)
        is_seeded = self.seeds_steps
        measuring: Any = request.meter.call if request.meter else nullcontext
        losses: list[Tensor] = []
        passes = [self._batches(request.batches[:, part], load) for part in request.passes]
        with (
            restoring_generators() if self.behavior.is_random or is_seeded else nullcontext(),
            self.optional.local_steps() as missing,
        ):
            for step, batches in enumerate(zip(*passes, strict=True)):
                if self.before_step:
                    self.before_step()
                factor = 1.0 if request.factors is None else float(request.factors[step])
                seed = (
                    self._seed(request, turn, step) if is_seeded or self.behavior.is_random else 0
                )
                with seeded(seed) if is_seeded else nullcontext():
                    copy.end_batch()  # of a gradient that a server has applied
                    position = turn.position_after(step)
                    with measuring():
                        loss, has_targets, gradients = self._accumulate(
                            copy, position, batches, seed, missing
                        )
                    self.optional.seen.update(missing)
                    self.has_gradient[len(missing) < len(gradients)] += 1
                    if has_targets:
                        losses.append(loss)
                    if is_plain and isinstance(update, SgdUpdate):
                        replica.descend(gradients, update.lr * factor)
                        del gradients  # or the next backward pass would add a second set
                        continue
                    gradient = replica.concatenate(gradients)
                    del gradients
                    if rules is not None and loss is not None:
                        _regularize(rules, replica, loss, gradient)
                    if optimizer and (loss is not None or trainer or copy.session):
                        self.optimize(copy, optimizer, gradient, factor, missing)
                        copy.end_batch()
                        gradient = None
        if optimizer is not None and state:
            state = type(state)(*map(freeze_array, optimizer.state()))
        if optimizer is None:
            value = device.result(gradient, request.parameters)
        else:
            value = device.copied_result(replica.vector, request.parameters)
        turn.has_loss |= bool(losses)
        mean_loss = self._mean(losses).item() if losses else 0.0
        remains = (1 - self.behavior.momentum) ** (len(request.batches) * len(passes))
        added = replica.statistics()
        if added.size:
            added = added - decay_statistics(statistics, remains)
        return freeze_array(value), mean_loss, state, freeze_array(added), remains

    def load(self, copy: ModuleCopy, update: Update, state: State) -> DeviceOptimizer:
        """Return an optimizer with this *state*, and let the module's hooks see it."""
        copy.session = copy.sessions.get(module_update(update))
        return on_device(update, state, self.device)

    def optimize(
        self,
        copy: ModuleCopy,
        optimizer: DeviceOptimizer,
        gradient: Tensor,
        factor: float,
        missing: set[int],
    ) -> None:
        """Apply a flat gradient, between Lightning's hooks if the module has them."""
        replica, trainer = copy.replica, copy.trainer
        if trainer is None:
            optimizer.step(replica.vector, gradient, factor)
            return

        def step() -> None:
            gradients = replica.take_gradients(missing)
            optimizer.step(replica.vector, replica.concatenate(gradients), factor)
            for index, leaf in enumerate(replica.leaves):  # later hooks may read them
                leaf.grad = None if index in missing else gradients[index]

        replica.set_gradients(gradient, missing)
        loop.optimize(trainer, step)
        if copy.session and trainer.unfinished:
            copy.session.step_schedulers()

    def _seed(self, request: GradientRequest, turn: Turn, step: int) -> int:
        if self.behavior.is_random:
            return seed_of(None if request.noise is None else request.noise[step])
        if request.function is not None:
            return request.function.seed + turn.position.steps + step
        place = turn.worker, turn.position.steps + step
        weights = np.asarray(request.parameters[-8:])
        return seed_of(np.concatenate([place, request.batches[step], weights]))

    def _batches(self, batches: Indices, load: LoadBatches) -> Iterator[_Batch]:
        """Yield the batch of each step. The samples are uploaded in large blocks."""
        if self.behavior.needs_two_samples and batches.shape[1] == 1:
            # The last batch of an epoch. Repeating its sample changes neither mean nor variance.
            batches = np.repeat(batches, 2, axis=1)
        batch_bytes = 4 * batches.shape[1] * math.prod(self.inputs.task.inputs)
        steps = max(1, self.device.data_bytes // batch_bytes)
        for start in range(0, len(batches), steps):
            inputs, targets = load(batches[start : start + steps])
            if self.inputs.simulated_length and not (self.objective.is_custom or self.inputs.step):
                yield from map(self._trimmed_batch, inputs, targets)
                continue
            if self.inputs.step is None:
                arrays = self.inputs.convert(inputs), convert_targets(targets)
            elif self.uploads_pairs:
                own = self.inputs.dataset_targets(targets.reshape(-1, *targets.shape[2:]))
                arrays = (
                    self.inputs.convert(inputs),
                    own.reshape(*targets.shape[:2], *own.shape[1:]),
                )
            else:
                yield from map(_Batch, map(Samples, inputs, targets))
                continue
            if len(inputs) == 1:  # indexing a tensor is much slower than indexing an array
                tensors = [self.device.tensor(array[0]) for array in arrays]
                yield _Batch(Samples(inputs[0], targets[0]), *tensors)
                continue
            blocks = [self.device.tensor(array) for array in arrays]
            for step, samples in enumerate(map(Samples, inputs, targets)):
                yield _Batch(samples, blocks[0][step], blocks[1][step])

    def _trimmed_batch(self, inputs: NDArray[Any], targets: NDArray[Any]) -> _Batch:
        samples = self.inputs.trim(Samples(inputs, targets))
        arrays = self.inputs.convert(samples.inputs), convert_targets(samples.targets)
        return _Batch(samples, *map(self.device.tensor, map(np.ascontiguousarray, arrays)))

    def _accumulate(
        self,
        copy: ModuleCopy,
        position: Position,
        batches: Sequence[_Batch],
        seed: int,
        missing: set[int],
    ) -> tuple[Tensor, bool, list[Tensor]]:
        """Return a step's mean loss, whether any of its *batches* has targets, and its gradients.

        The loss is None if all are skipped. *missing* is set to the parameters without a gradient.
        """
        replica = copy.replica
        total: list[Tensor] = []
        losses = []
        for index, batch in enumerate(batches):
            is_last = index == len(batches) - 1
            copy.move_to(position, None if is_last else index)
            loss = self._backpropagate(copy, batch, seed + index, len(batches))
            missing_before = missing.copy()
            gradients = replica.take_gradients(missing)
            if loss is not None and self._lacks_targets(batch.samples, loss, gradients):
                for gradient in gradients:
                    gradient.zero_()
            elif loss is not None:
                losses.append(loss)
            if total:
                add_to_each(gradients, total)
                missing &= missing_before
            total = gradients
            if copy.trainer and not is_last:
                replica.set_gradients(replica.concatenate(total), missing)
                loop.end_pass(copy.trainer)
                total = replica.take_gradients(missing)
        if losses:
            loss = self._mean(losses)
        return loss, bool(losses), total

    def _mean(self, losses: list[Tensor]) -> Tensor:
        return self.device.torch.stack(losses).mean() if len(losses) > 1 else losses[0]

    def _backpropagate(self, copy: ModuleCopy, batch: _Batch, seed: int, passes: int) -> Tensor:
        """Compute the gradients of a batch, and return its loss, or None if the step skips it."""
        with ExitStack() as seeding:
            if self.behavior.is_random:
                seeding.enter_context(seeded(seed))
            if self.inputs.step is None:
                loss = self.objective(self.inputs.forward(copy.module, batch.inputs), batch.targets)
            else:  # reading and collating may sample too
                if batch.inputs is None:
                    collated = self.inputs.batch(batch.samples, self.device.tensor)
                else:  # the step may change them, which must not reach the rest of their block
                    collated = [batch.inputs.detach(), batch.targets.detach()]
                step = partial(self._checked_step, self.inputs.step.function, copy.module)
                loss = (
                    loop.backpropagate(copy.trainer, step, collated, passes)
                    if copy.trainer
                    else step(collated)
                )
            if not self.behavior.samples_in_backward:
                seeding.close()  # other threads wait while a block is seeded
            if loss is not None and loss.requires_grad and copy.trainer is None:
                (loss / passes if passes > 1 else loss).backward()
        if loss is None:
            return None
        if self.objective.is_custom or self.inputs.step is not None:
            return loss.detach().reshape(()).clone()  # the user's code may keep the tensor
        return loss.detach()

    def _checked_step(self, step: Callable[[Any, Any], Tensor], module: Any, batch: Any) -> Tensor:
        if (loss := step(module, batch)) is not None:
            self.objective.check_value(loss, 'step')
        return loss

    def _lacks_targets(self, samples: Samples, loss: Tensor, gradients: list[Tensor]) -> bool:
        """Return whether the loss is a mean over no targets, and warn if so.

        With an ignored label of the user's own, such a loss is NaN but has a zero gradient.
        """
        targets = samples.targets
        has_none = targets.ndim > 1 and self.inputs.task.labels and targets.max() < 0
        if not (has_none or self.objective.is_custom) or not math.isnan(loss.item()):
            return False
        if not has_none and any(gradient.any() for gradient in gradients):
            return False
        warn(
            'model: A batch has no targets, because all its labels are ignored. It gives a zero '
            'gradient and no training loss. Remove such samples, or increase the batch size.',
            kind='assumption_violated',
        )
        return True


def _regularize(rules: Regularization, replica: Replica, loss: Tensor, gradient: Tensor) -> None:
    """Add the weight penalties to the loss and the flat gradient, and clip the gradient."""
    if rules.penalties:
        for leaf, part in zip(replica.leaves, replica.split(gradient), strict=True):
            if leaf.ndim > 1:
                weights = leaf.detach()
                loss += rules.l1 * weights.abs().sum() + rules.l2 / 2 * weights.square().sum()
                part.add_(weights.sign(), alpha=rules.l1).add_(weights, alpha=rules.l2)
                if rules.nonconvex:
                    costs, slopes = nonconvex_penalty(weights, rules.nonconvex)
                    loss += costs.sum()
                    part.add_(slopes)
    if rules.clip_value is not None:
        gradient.clamp_(-rules.clip_value, rules.clip_value)
    if rules.max_grad_norm is not None:
        gradient.mul_((rules.max_grad_norm / gradient.square().sum().sqrt()).clamp_(max=1))
