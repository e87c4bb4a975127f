"""Find out what a user's loss reads besides its arguments, by calling it."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import AbstractContextManager
from typing import Any

from bosphorus.simulator.host.seeding import seeded
from bosphorus.simulator.host.torch_internals import storage_id
from bosphorus.simulator.identity.bytecode import names_in
from bosphorus.simulator.identity.functions import is_user_function
from bosphorus.simulator.learning.torch_backend.basics.device import Tensor
from bosphorus.simulator.learning.torch_backend.basics.tensors import parameters_of
from bosphorus.simulator.learning.torch_backend.preparation.copying import (
    CopyError,
    watching_tensors,
)
from bosphorus.simulator.learning.torch_backend.preparation.inputs import (
    InputFormat,
    convert_targets,
    to_tensor,
)
from bosphorus.simulator.learning.torch_backend.preparation.objective import Objective
from bosphorus.simulator.learning.torch_backend.state.modes import start_training
from bosphorus.simulator.learning.torch_backend.state.references import reachable
from bosphorus.simulator.learning.torch_backend.state.side_effects import (
    changed_buffers,
    saved_buffers,
)
from bosphorus.simulator.learning.torch_backend.state.user_state import restoring


def depends_on_module(objective: Objective, module: Any, inputs: InputFormat, other: Any) -> bool:
    """Return whether the loss of fixed outputs changes with the weights or the last forward pass.

    Raises
    ------
    CopyError
        If the loss uses memory of *other*, a module that the run does not train, which training
        would change.
    """
    import torch

    def loss_of(outputs: Any) -> Tensor:
        with seeded(0), _forbidding(other, changing):
            return objective(outputs, to_tensor(convert_targets(samples.targets)))

    start_training(module)
    with restoring([module]), seeded(0), torch.no_grad():
        samples, buffers = inputs.trial(), saved_buffers(module)
        outputs = inputs.run(module, samples)
        changing = changed_buffers(module, buffers)
        before = loss_of(outputs).clone()
        try:
            for parameter in parameters_of(module, trainable=True).values():
                parameter.mul_(1.01).add_(0.001)
            inputs.run(module, inputs.trial())
            return not loss_of(outputs).isclose(before, 0, 0, equal_nan=True).all()
        except CopyError:
            raise
        except Exception:  # noqa: BLE001 - such as a loss that consumes what `forward` has stored
            return True


def reads_changing_attribute(loss: Any, module: Any, inputs: InputFormat, original: Any) -> bool:
    """Return whether *loss* names the mode, or an attribute that a pass of *module* changes."""
    start_training(module)
    with restoring([module]) as before, seeded(0):
        inputs.run(module, inputs.trial())
        changing = {'training', *before.changes()}
    return any(
        changing.intersection(names_in(value.__code__, 'LOAD_ATTR'))
        for value in reachable(loss, {*map(id, original.modules())})
        if is_user_function(value)
    )


def mixes_copies(
    first: tuple[Any, Objective], new: Callable[[], tuple[Any, Objective]], inputs: InputFormat
) -> bool:
    """Return whether the loss of the *first* copy of a module changes once a *new* copy has run."""
    import torch

    def trial(module: Any, objective: Objective) -> Tensor:
        start_training(module)
        with restoring([*module.buffers()]), seeded(0), torch.no_grad():
            return objective.of(module, inputs.trial()).clone()

    before = trial(*first)
    if not trial(*first).equal(before):  # it has other state, which gets a warning
        return False
    trial(*new())
    return not trial(*first).equal(before)


def _forbidding(module: Any, buffers: set[str]) -> AbstractContextManager[None]:
    """Raise `CopyError` if the block uses a trainable parameter, one of *buffers*, or a view."""
    from torch.nn.parameter import is_lazy

    trainable = [(name, p) for name, p in module.named_parameters() if p.requires_grad]
    changing = [(name, buffer) for name, buffer in module.named_buffers() if name in buffers]
    names = {
        storage_id(tensor): name
        for name, tensor in (*trainable, *changing)
        if not is_lazy(tensor) and storage_id(tensor)
    }

    def check(_: Any, tensors: list[Tensor]) -> None:
        for address in names.keys() & map(storage_id, tensors):
            raise CopyError(f'its loss reads `{names[address]}` of a module that is not trained')

    return watching_tensors(check)
