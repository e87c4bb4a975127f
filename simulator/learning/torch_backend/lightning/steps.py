"""Run the training step and the validation loop of a `LightningModule`."""

from __future__ import annotations

import sys
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager, nullcontext
from copy import deepcopy
from functools import wraps
from itertools import chain
from typing import Any

from bosphorus.simulator.diagnostics.errors import BosphorusError, DataError
from bosphorus.simulator.diagnostics.tracebacks import described_error, place_of
from bosphorus.simulator.host.seeding import seeded
from bosphorus.simulator.host.torch_internals import tree_leaves
from bosphorus.simulator.learning.torch_backend.basics.metric_forms import (
    as_number,
    is_metric_object,
    own_direction,
    weighted_mean,
)
from bosphorus.simulator.learning.torch_backend.lightning.history import History, continuing
from bosphorus.simulator.learning.torch_backend.lightning.trainer import Trainer, rates_of
from bosphorus.simulator.learning.torch_backend.state.user_state import restoring
from bosphorus.simulator.results.schema.entries import Direction
from bosphorus.simulator.signatures.guard import is_request

_END_HOOKS = ('on_validation_epoch_end', 'on_validation_end')
_REDUCTIONS: dict[str, Any] = {'sum': sum, 'min': min, 'max': max}


Logged = dict[str, tuple[float, Direction]]
"""Each logged value, reduced as in Lightning, and the direction of its metric object."""


@contextmanager
def _tolerating_failure() -> Iterator[list[Exception]]:
    """Collect the exception of a `with` block that calls user code, which can raise any type."""
    errors: list[Exception] = []
    try:
        yield errors
    except Exception as error:
        if is_request(error):
            raise
        errors.append(error)


def training_step(module: Any, batch: Any) -> Any:
    """Return the loss of a batch."""
    if module.training or 'validation_step' not in module.trainer.hooks:
        return _loss_of(module.training_step(batch))
    with _tolerating_failure() as errors:
        outputs = module.training_step(batch)
    if errors:  # such as a detector, which returns losses only in training mode
        errors.clear()  # the traceback holds the step's activations
        with restoring([module]):
            outputs = module.train().training_step(batch)
    return _loss_of(outputs)


def _loss_of(outputs: Any) -> Any:
    return outputs['loss'] if isinstance(outputs, Mapping) else outputs


def validation_step(module: Any, batch: Any) -> Any:
    """Run the step outside the validation loop, for the metric objects that it updates."""
    with _tolerating_failure():  # the loop reports it
        module.trainer.run_step('validation_step', batch, 0)


def validate(
    trainer: Trainer,
    batches: Iterable[tuple[Any, int]],
    on_batch: Callable[[Any, list[Any]], None] | None = None,
    history: History | None = None,
) -> Logged:
    """Run a validation epoch on batches and their sizes.

    *on_batch* gets each batch, and the results of the step's calls of `forward`. With a *history*,
    the epoch continues from the earlier ones, and adds its own changes.
    """
    module = trainer.lightning_module
    trainer.validating = True
    try:
        with seeded(0):  # the training does not depend on it
            trainer.start_epoch()
            for metric in filter(is_metric_object, module.modules()):
                metric.reset()
            is_tracked = history is not None and not trainer.hooks.isdisjoint(_END_HOOKS)
            with nullcontext() if history is None else continuing(trainer, history):
                return _run_epoch(trainer, batches, on_batch, checks_training=is_tracked)
    except Exception as error:  # the user's code can raise anything
        if is_request(error) or isinstance(error, BosphorusError):
            raise
        raise DataError(
            f'{place_of(error)}The validation loop fails: {described_error(error)} It gets the '
            'same kind of batches as `training_step`.'
        ) from error
    finally:
        trainer.on_log = None
        module.eval()  # a hook's choice of mode ends with the epoch


@contextmanager
def recording_forward(module: Any) -> Iterator[list[Any]]:
    """Collect the results of the module's `forward` in a `with` block."""
    results = []
    forward, own = module.forward, vars(module).get('forward')

    @wraps(forward)
    def record(*arguments: Any, **options: Any) -> Any:
        results.append(forward(*arguments, **options))
        return results[-1]

    vars(module)['forward'] = record
    try:
        yield results
    finally:
        del vars(module)['forward']
        if own is not None:
            vars(module)['forward'] = own


def _copy_batch(batch: Any) -> Any:
    """Deep-copy a batch. `deepcopy` alone would copy all of the memory that its tensors view."""
    from torch import Tensor

    tensors = [leaf for leaf in tree_leaves(batch) if isinstance(leaf, Tensor)]
    return deepcopy(batch, {id(tensor): tensor.detach().clone() for tensor in tensors})


def _run_epoch(
    trainer: Trainer,
    batches: Iterable[tuple[Any, int]],
    on_batch: Callable[[Any, list[Any]], None] | None,
    *,
    checks_training: bool,
) -> Logged:
    module, size = trainer.lightning_module, 1
    logged = defaultdict[str, list[Any]](list)

    def record(name: str, value: Any, options: Mapping[str, Any]) -> None:
        value = value if is_metric_object(value) else as_number(value)
        logged[name].append((value, options.get('batch_size') or size, options.get('reduce_fx')))

    batches = iter(batches)
    first = next(batches)
    probe = _copy_batch(first[0]) if checks_training else None  # the step may modify its batch
    initial = checks_training and _training_state(trainer, probe)
    trainer.on_log = record
    module.eval()  # once, so that the hooks can put layers back into training mode
    trainer.call('on_validation_start')
    trainer.call('on_validation_epoch_start')
    for index, (raw, size) in enumerate(chain([first], batches)):  # noqa: B007 - for `record`
        batch = trainer.transfer(raw)
        trainer.call('on_validation_batch_start', batch, index)
        with recording_forward(module) as forward_results:
            outputs = trainer.run_step('validation_step', batch, index)
        if on_batch:
            on_batch(batch, forward_results)
        trainer.call('on_validation_batch_end', outputs, batch, index)
    for name, entries in logged.items():  # the last hooks may read them
        trainer.callback_metrics[name] = sys.modules['torch'].tensor(_reduce(entries)[0])
    before = checks_training and _training_state(trainer, probe)
    trainer.call('on_validation_epoch_end')
    results = {name: _reduce(entries) for name, entries in logged.items()}
    trainer.call('on_validation_end')
    for *_, (value, _, _) in logged.values():
        if is_metric_object(value):
            value.reset()
    # The last hooks may undo what the first ones did, such as swapping in averaged weights.
    if checks_training and _training_state(trainer, probe) not in (initial, before):
        raise DataError(
            'torch: A hook at the end of validation changes the training, but it runs on a copy of '
            'the module, so the change would be lost. Make it in `on_train_epoch_end`.'
        )
    return results


def _training_state(trainer: Trainer, batch: Any) -> str:
    """Return a text that changes if the next training step would."""
    module, loss = trainer.lightning_module, None
    rates = rates_of(*trainer.optimizers)
    with restoring([module, batch]), seeded(0):
        trainer.on_log = None
        trainer.validating = False
        with _tolerating_failure():  # the other parts of the state can still be compared
            loss = as_number(training_step(module.train(), trainer.transfer(batch)))
    flags = [parameter.requires_grad for parameter in module.parameters()]
    return repr((loss, rates, flags, trainer.should_stop))


def _reduce(entries: list[Any]) -> tuple[float, Direction]:
    values, sizes, reductions = zip(*entries, strict=True)
    if is_metric_object(values[-1]):
        return as_number(values[-1].compute()), own_direction(values[-1])
    reduction = _REDUCTIONS.get(getattr(reductions[-1], '__name__', reductions[-1]))
    return reduction(values) if reduction else weighted_mean(values, sizes), 'neither'
