"""Copy a model factory's module into a template, and find the inputs that it accepts."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, nullcontext, suppress
from dataclasses import replace
from functools import partial
from inspect import signature
from types import FunctionType
from typing import Any, NamedTuple

from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.host.seeding import seeded
from bosphorus.simulator.host.torch_internals import FORWARD_HOOKS
from bosphorus.simulator.learning.samples.padding import expected_longest, row_lengths
from bosphorus.simulator.learning.task import NONE
from bosphorus.simulator.learning.torch_backend.lightning.trainer import attach_trainer, trainer_of
from bosphorus.simulator.learning.torch_backend.preparation.calls import Calls
from bosphorus.simulator.learning.torch_backend.preparation.copying import (
    CopyError,
    assign_roles,
    copy_module,
    copy_with_loss,
    independent_of,
    lost_hooks,
)
from bosphorus.simulator.learning.torch_backend.preparation.inputs import InputFormat
from bosphorus.simulator.learning.torch_backend.preparation.loss_inputs import (
    depends_on_module,
    mixes_copies,
    reads_changing_attribute,
)
from bosphorus.simulator.learning.torch_backend.preparation.objective import (
    STEP_ADVICE,
    Objective,
    logits_of,
)
from bosphorus.simulator.learning.torch_backend.preparation.step_padding import (
    padding_token,
    with_loss_padding,
    with_step_padding,
)
from bosphorus.simulator.learning.torch_backend.preparation.text_inputs import (
    can_skip_padding,
    is_library_model,
    takes_argument,
    text_format,
)
from bosphorus.simulator.learning.torch_backend.state.modes import (
    keep_in_eval,
    parts_in_eval,
    start_training,
)
from bosphorus.simulator.learning.torch_backend.state.placement import move_module, trial_on_cpu
from bosphorus.simulator.learning.torch_backend.state.references import (
    reachable,
    refers_to,
    shared_state,
)
from bosphorus.simulator.learning.torch_backend.state.side_effects import (
    changed_buffers,
    saved_buffers,
)
from bosphorus.simulator.learning.torch_backend.state.user_state import Snapshot, restoring


class Template(NamedTuple):
    """A float32 module on the CPU whose lazy layers are initialized.

    Attributes
    ----------
    module : torch.nn.Module
    inputs : InputFormat
        The format in which it accepts samples.
    outputs : object
        Its outputs in a trial pass.
    loss : callable or None
        The user's loss.
    initial : Snapshot
        The state of the module before the trial passes.
    is_copyable : bool
        Whether copies of `module` train like it. Otherwise, all workers take turns on it.
    is_initialized : bool
        Whether its first pass has created or filled tensors, and is therefore part of `initial`.
    loss_reads_module : bool
        Whether the loss reads `module` or what its forward pass stores, and so would not work
        with a copy of it.
    in_eval : frozenset of str
        The submodules that the user has put in evaluation mode, and that stay in it.
    known_objective : Objective, optional
        The result of `objective`, which calls the loss and so needs the state of a trial pass.
    """

    module: Any
    inputs: InputFormat
    outputs: Any
    loss: Any
    initial: Snapshot
    is_copyable: bool
    is_initialized: bool
    loss_reads_module: bool = False
    in_eval: frozenset[str] = frozenset()
    known_objective: Objective | None = None

    def objective(self) -> Objective:
        """Return the loss of this module."""
        with seeded(0):
            return self.known_objective or Objective(self.inputs, self.loss, self.outputs)

    @property
    def functions(self) -> tuple[Any, Any]:
        """The user's loss and step."""
        return self.loss, self.inputs.step

    @contextmanager
    def scratch(self) -> Iterator[Any]:
        """Lend a module in training mode, and undo what passes change in it and around it."""
        module = copy_module(self.module) if self.is_copyable else self.module
        before = self.shared_variables() if self.is_copyable else Snapshot([self.functions, module])
        try:
            start_training(module)
            with seeded(0), trial_on_cpu():
                yield module
        finally:
            before.restore()

    def record_calls(self) -> Calls:
        """Return the calls that the user's code makes in a training pass, apart from hooks."""
        calls = Calls()
        calls.add_constructors([*self.module.modules(), self.loss])
        with self.scratch() as module:
            samples = self.inputs.trial()
            run = partial(self.objective().of, module, samples)
            if (trainer := trainer_of(module)) and self.inputs.step:
                batch = trainer.prepare_pass(self.inputs.batch(samples))
                run = partial(self.inputs.step.function, module, batch)
            with calls.recording():
                run()
        return calls

    def shared_variables(self) -> Snapshot:
        """Return the closures, global variables and class attributes, which copies share."""
        module = self.module
        parts = () if self.inputs.data.is_builtin else reachable(module, ())
        code = [part for part in parts if isinstance(part, FunctionType | type)]
        return Snapshot([self.functions, code], parts_of(module))


def parts_of(module: Any) -> list[Any]:
    """Return the submodules, parameters and buffers of a module."""
    return [*module.modules(), *module.parameters(), *module.buffers()]


def make_template(
    module: Any, loss: Any, formats: list[InputFormat], rebuild: Callable[[], Any]
) -> Template:
    """Copy *module*, and find the first of the input *formats* that it accepts.

    *rebuild* calls the module's factory again.

    Raises
    ------
    DataError
        If no copy trains like the module and its factory does not create a new one, or if it holds
        TorchScript.
    """
    import torch

    scripted = getattr(torch.jit, 'ScriptModule', ())  # PyTorch is removing TorchScript
    if any(isinstance(part, scripted) for part in module.modules()):
        raise DataError(
            'torch: TorchScript modules are not supported, because their FLOPs cannot be counted. '
            'Pass the module without `torch.jit.script` or `torch.jit.trace`.'
        )
    _check_text_model(module, formats[0])
    step, in_eval = formats[0].step, parts_in_eval(module)
    reads_module = loss is not None and refers_to(loss, module)
    copy_error = ''
    try:
        template = _copied(module, loss, formats, in_eval, reads_module=reads_module)
    except CopyError as error:
        copy_error = str(error)
    if copy_error:
        if step is not None and refers_to(step.function, module):
            raise DataError(
                'torch: The step reads the module from a closure or a global variable, but the run '
                'trains a copy. Use the first argument of `step(module, batch)` instead.'
            )
        rebuilt = rebuild()
        if _share_parameters(module, rebuilt):
            raise DataError(
                f'torch: The module cannot be trained without modifying it, because {copy_error}. '
                f'Pass a function that constructs a new module{" and loss" * (loss is not None)}.'
            )
        template = _uncopied(module, loss, formats, rebuilt, in_eval)
    if not copy_error and (hooked := lost_hooks(module)):
        if _share_parameters(module, rebuilt := rebuild()):
            raise DataError(
                f'torch: The gradient hook on `{hooked[0]}` would not run, because the run trains '
                f'a copy of `{type(module).__name__}`. Pass a function that constructs a new '
                'module and registers the hook.'
            )
        template = _uncopied(module, loss, formats, rebuilt, in_eval)
    # Hooks may leave values for a step in objects that all threads would share.
    reads_module |= template.loss_reads_module or (step is not None and _has_hooks(module))
    objective = template.objective()
    template.initial.restore()
    is_copyable = template.is_copyable and not reads_module and _can_copy(template.module)
    if is_copyable and not template.is_initialized:  # a snapshot misses the objects of libraries
        pristine = copy_module(module)
        _set_up(pristine, template.inputs, in_eval)
        template = template._replace(module=pristine)
    return template._replace(
        initial=Snapshot([]),
        is_copyable=is_copyable,
        loss_reads_module=reads_module,
        in_eval=in_eval,
        known_objective=objective,
    )


def _can_copy(module: Any) -> bool:
    try:
        return not refers_to(copy_module(module), module)
    except CopyError:
        return False


def _set_up(module: Any, inputs: InputFormat, in_eval: frozenset[str]) -> None:
    keep_in_eval(module, in_eval)
    assign_roles(module, is_builtin=inputs.data.is_builtin)
    if attach_trainer(module, inputs.data.plan, has_step=inputs.step is not None):
        assign_roles(module, is_builtin=False)  # its `setup` may add or freeze layers
    move_module(module, 'cpu').float().eval()


def _share_parameters(module: Any, other: Any) -> bool:
    return not {*map(id, module.parameters())}.isdisjoint(map(id, other.parameters()))


def _copied(
    module: Any,
    loss: Any,
    formats: list[InputFormat],
    in_eval: frozenset[str],
    *,
    reads_module: bool,
) -> Template:
    """Return a template that is a copy of *module*, or raise `CopyError` if there is none."""
    own = formats[0].step.function if formats[0].step else loss
    shared = [] if own is None else shared_state(own, module)

    def copy(*, redirects: bool) -> tuple[Any, Any]:
        if not redirects:
            copies = copy_module(module, shared), loss
        else:
            copies = copy_with_loss(module, loss, shared)
            if refers_to(copies[1], module):
                raise CopyError('its loss reaches it through a class, a hook or an imported module')
        _set_up(copies[0], formats[0], in_eval)
        return copies

    def checked(*, redirects: bool) -> Template:
        fresh = partial(copy, redirects=redirects)
        template = _with_checked_loss(_first_accepted(fresh, formats, module), module)
        if template.loss_reads_module:
            _reject_mixed_copies(
                template, lambda: _first_accepted(fresh, [template.inputs], module)
            )
        return template

    try:
        return checked(redirects=reads_module)
    except CopyError:
        if reads_module:  # perhaps it reads only constants, which need no redirection
            with suppress(Exception):
                template = checked(redirects=False)
                if not reads_changing_attribute(loss, template.module, template.inputs, module):
                    return template
        raise


def _has_hooks(module: Any) -> bool:
    return any(vars(part)[name] for part in module.modules() for name in FORWARD_HOOKS)


def _uncopied(
    module: Any, loss: Any, formats: list[InputFormat], rebuilt: Any, in_eval: frozenset[str]
) -> Template:
    """Use the factory's module directly, unless its loss now reads the *rebuilt* one."""
    _set_up(module, formats[0], in_eval)
    if loss is None or not refers_to(loss, rebuilt):
        with suppress(CopyError):
            template = _first_accepted(lambda: (module, loss), formats, None)
            return _with_checked_loss(template, rebuilt)
    raise DataError(
        'torch: The loss reads the module from a variable that every call of the model function '
        'overwrites. Define the loss inside that function, and let it read a local variable.'
    )


def _with_checked_loss(template: Template, other: Any) -> Template:
    """Find out whether the loss reads its module, and ensure that it does not read *other*."""
    if template.loss is None:
        return template
    depends = depends_on_module(template.objective(), template.module, template.inputs, other)
    return template._replace(loss_reads_module=depends)


def _reject_mixed_copies(template: Template, copy: Callable[[], Template]) -> None:
    def new() -> tuple[Any, Objective]:
        other = copy()
        return other.module, other.objective()

    if mixes_copies((template.module, template.objective()), new, template.inputs):
        raise DataError(
            'torch: The loss includes what other copies of the module have stored, as with a '
            'dictionary whose keys are layers. Use names as keys, or attributes of the layers.'
        )


def _first_accepted(
    fresh: Callable[[], tuple[Any, Any]], formats: list[InputFormat], original: Any
) -> Template:
    import torch

    failures: list[tuple[InputFormat, Any, Exception]] = []
    has_other_layout = len({form.channels_first for form in formats}) > 1
    for form in formats:
        inputs = with_step_padding(fresh, form)
        module, loss = fresh()
        initial = Snapshot([module])
        shapes = _tensor_shapes(module)
        samples = inputs.trial()
        batch, buffers = inputs.batch(samples), saved_buffers(module)
        try:
            with ExitStack() as stack, torch.no_grad():
                stack.enter_context(nullcontext() if original is None else independent_of(original))
                if has_other_layout:
                    _guard_lazy_convolutions(stack, module, inputs.shape)
                outputs = inputs.run(module, samples)
                if outputs is None and form is not formats[-1]:  # it may skip small batches
                    continue
                if has_other_layout and loss is None and inputs.step is None:
                    Objective(inputs, None, outputs)  # outputs of another shape are a failure too
                accepted = _with_simulated_length(module, with_accepted_padding(module, inputs))
                accepted = with_loss_padding(module, loss, accepted)
                is_initialized = _fills_buffers_once(module, accepted, buffers)
                stack.close()
                if loss is not None and form.channels_first and form is not formats[-1]:
                    _try_loss(accepted, loss, outputs)
                if is_initialized := is_initialized or _tensor_shapes(module) != shapes:
                    initial = Snapshot([module])
                if original is not None and not inputs.data.is_builtin:
                    _try_training_mode(module, accepted, original)
                is_copy = original is not None
                return Template(module, accepted, outputs, loss, initial, is_copy, is_initialized)
        except CopyError:
            raise
        except Exception as error:  # noqa: BLE001 - the user's code can raise anything
            failures.append((inputs, getattr(batch, 'shape', None), error))
    raise _first_failure(module, failures)


def _try_loss(inputs: InputFormat, loss: Any, outputs: Any) -> None:
    """Let a user's loss fail on the extra axis that a module of rows keeps from (N, 1, H, W)."""
    if getattr(logits_of(outputs), 'ndim', 0) > 2:
        with seeded(0):
            Objective(inputs, loss, outputs)


def _first_failure(module: Any, failures: list[tuple[InputFormat, Any, Exception]]) -> Exception:
    """Return the error of the first format, with notes on the shapes and errors of the others."""
    (inputs, shape, first), *others = failures
    for _, other_shape, other in others if inputs.step is None else ():
        first.add_note(
            f'The inputs had shape {tuple(shape)}. With shape {tuple(other_shape)}, the module '
            f'fails too: {other}'
        )
    if inputs.has_scalars:
        first.add_note(
            'The inputs are scalars, so a batch has the shape (N,), as from a `DataLoader`. For '
            '(N, 1), return each input with the shape (1,).'
        )
    elif inputs.step and not inputs.step.collate and inputs.has_lists():
        first.add_note(
            'A list of numbers in a sample becomes a list with one tensor per position, as in a '
            '`DataLoader`. For one tensor, return a tensor from `__getitem__`.'
        )
    _explain_missing_arguments(module, inputs, first)
    return first


def _guard_lazy_convolutions(stack: ExitStack, module: Any, image: tuple[int, ...]) -> None:
    """Let a `LazyConv2d`, which accepts every layout, fail unless it clearly gets the channels."""
    import torch

    def reject(_: Any, arguments: tuple[Any, ...]) -> None:
        _, *shape = arguments[0].shape
        if sorted(shape) == sorted(image) and (len(shape) == 2 or shape[0] >= min(shape[1:])):
            raise ValueError(
                f'`LazyConv2d` cannot tell which axis of {tuple(shape)} holds the channels. Use '
                '`Conv2d`.'
            )

    for layer in module.modules():
        if isinstance(layer, torch.nn.LazyConv2d):
            stack.enter_context(layer.register_forward_pre_hook(reject, prepend=True))


def _explain_missing_arguments(module: Any, inputs: InputFormat, error: Exception) -> None:
    """Raise a `DataError` if *error* comes from a `forward` that needs more than the inputs."""
    if inputs.step is not None or not isinstance(error, TypeError):
        return
    try:
        signature(module.forward).bind(None)
    except TypeError as missing:
        raise DataError(
            f'torch: `{type(module).__name__}.forward` gets only the inputs, and is {missing}. '
            f'{STEP_ADVICE}'
        ) from None


def _tensor_shapes(module: Any) -> list[Any]:
    from torch.nn.parameter import is_lazy

    return [is_lazy(tensor) or tensor.shape for tensor in (*module.parameters(), *module.buffers())]


def _try_training_mode(module: Any, inputs: InputFormat, original: Any) -> None:
    """Raise `CopyError` if a copy uses the original only in training. Other errors come later."""
    try:
        with restoring([module]), independent_of(original):
            start_training(module)
            inputs.run(module, inputs.trial())
    except Exception as error:  # the user's code can raise anything
        if isinstance(error, CopyError):
            raise


def _fills_buffers_once(module: Any, inputs: InputFormat, initial: dict[str, Any]) -> bool:
    """Return whether only the first pass has filled a buffer, and reset those that still change."""
    if not (changed := changed_buffers(module, initial)):
        return False
    before = saved_buffers(module)
    inputs.run(module, inputs.trial())
    running = changed & changed_buffers(module, before)
    for name in running:
        module.get_buffer(name).data = initial[name]
    return changed != running


def with_accepted_padding(module: Any, inputs: InputFormat) -> InputFormat:
    """Replace the padding token for a module that fails on it, as `nn.Embedding` does.

    A module that takes an `attention_mask` then gets one. `with_step_padding` handles a step.
    """
    task = inputs.task
    if not task.tokens or inputs.step or inputs.padding != NONE or task.inputs[-1] < 2:
        return inputs
    with seeded(0):
        padded = inputs.batch(inputs.trial())
    padded[-1, ..., -1] = NONE
    try:
        module(padded)
    except Exception:  # noqa: BLE001 - the user's code can raise anything
        masks = takes_argument(module, 'attention_mask')
        padding = padding_token(module, reads_config=masks)
        text = text_format(module, inputs.data.dataset)
        return replace(inputs, padding=padding, masks_padding=masks, text=text)
    return inputs


def _with_simulated_length(module: Any, inputs: InputFormat) -> InputFormat:
    """Let a module that can skip padding compute only up to the longest row of each batch."""
    data = inputs.data
    if inputs.simulated_length or inputs.step or data.dataset is None:
        return inputs
    if not (inputs.masks_padding or data.is_builtin) or not can_skip_padding(module, inputs.task):
        return inputs
    lengths = row_lengths(data.dataset.train.inputs)
    return replace(inputs, simulated_length=expected_longest(lengths, data.mean_batch_size))


def _check_text_model(module: Any, inputs: InputFormat) -> None:
    """Reject a `transformers` model that would fail on the ids or features of the dataset."""
    task, dataset = inputs.task, inputs.data.dataset
    if inputs.step or dataset is None or not is_library_model(module):
        return
    known = getattr(module.config, 'vocab_size', None) or task.tokens
    if not (task.tokens or task.dtype) or (dataset.vocabulary and task.tokens > known):
        raise DataError(
            f'torch: `{type(module).__name__}` expects the token ids of its own tokenizer, but '
            f'{dataset.name} has {"another vocabulary" if task.tokens else "numeric features"}. '
            "Set the dataset's `tokenizer` to that of the model."
        )
