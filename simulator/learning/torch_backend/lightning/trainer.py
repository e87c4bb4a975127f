"""A stand-in for Lightning's `Trainer`, which is part of each copy of a `LightningModule`."""

from __future__ import annotations

import dis
import re
import sys
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from importlib import import_module
from inspect import signature, unwrap
from math import ceil
from types import CodeType, SimpleNamespace
from typing import Any, NoReturn

from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.learning.torch_backend.rounds import Plan
from bosphorus.simulator.learning.torch_backend.state.schedulers import Configuration
from bosphorus.simulator.learning.torch_backend.state.user_state import Attributes

PACKAGES = ('lightning', 'pytorch_lightning')

STEP_HOOKS = (
    *('on_after_backward', 'on_before_optimizer_step', 'configure_gradient_clipping'),
    *('optimizer_step', 'lr_scheduler_step'),
)
"""The hooks that run where the gradient is applied."""

END_HOOKS = {'on_train_end': (), 'on_fit_end': (), 'teardown': ('fit',)}
"""The hooks that run once after the training, with their arguments."""

_CALLED = (
    *('configure_callbacks', 'setup', 'configure_model', 'on_fit_start'),
    *('on_train_start', 'on_train_epoch_start', 'on_before_batch_transfer'),
    *('transfer_batch_to_device', 'on_after_batch_transfer', 'training_step'),
    *('on_train_batch_start', 'on_before_zero_grad', 'optimizer_zero_grad', 'on_before_backward'),
    *('backward', *STEP_HOOKS, 'on_train_batch_end', 'on_train_epoch_end'),
    *('on_validation_start', 'on_validation_epoch_start', 'on_validation_batch_start'),
    *('validation_step', 'on_validation_batch_end', 'on_validation_epoch_end', 'on_validation_end'),
    *END_HOOKS,
)
_REPLACED = (
    *('prepare_data', 'train_dataloader', 'val_dataloader'),
    *('on_save_checkpoint', 'on_load_checkpoint'),
)
"""The hooks for what the scenario provides in their place: the data and the saved model."""

_ATTRIBUTE = '_bosphorus_trainer'  # a copy of a module drops Lightning's own attribute


class Trainer(Attributes):
    """The progress of one worker, with the attributes that hooks read from `self.trainer`.

    Attributes
    ----------
    hooks : set of str
        The hooks to call, which the module or a callback overrides.
    open_optimizer : callable, optional
        Returns the worker's `Configuration`, unless a `placeholder` stands for it.
    has_read_length : bool
        Whether the module has read the length of the run.
    unfinished : tuple, optional
        The arguments of `on_train_batch_end`, until the batch's gradient has been applied.
    on_log : callable, optional
        Receives the arguments of `log` during validation.
    """

    num_nodes = 1
    current_epoch = global_step = global_rank = local_rank = batch_idx = 0
    sanity_checking = validating = testing = predicting = should_stop = has_read_length = False
    gradient_clip_val = gradient_clip_algorithm = progress_bar_callback = None
    started_epoch: int | None = None
    open_optimizer: Callable[[], Configuration] | None = None
    on_log: Callable[..., None] | None = None
    unfinished: tuple[Any, ...] | None = None
    outputs: Any = None
    placeholder: Configuration | None = None

    def __init__(self, module: Any, plan: Plan):
        self.lightning_module = module
        self.world_size = self.num_devices = plan.workers
        self.accumulate_grad_batches = plan.passes_per_step
        self.num_training_batches = plan.passes_per_step * plan.steps_per_epoch
        self.total_steps = plan.total_steps
        self.callbacks: list[Any] = []
        self.callback_metrics = self.logged_metrics = dict[str, Any]()
        self.hooks = overridden_hooks(module)

    _configuration = property(lambda self: self.placeholder or self.open_optimizer())
    model = property(lambda self: self.lightning_module)
    training = property(lambda self: not self.validating)
    is_global_zero = property(lambda self: self.global_rank == 0)
    is_last_batch = property(lambda self: self.batch_idx + 1 == self.num_training_batches)
    max_steps = property(lambda self: self.estimated_stepping_batches)
    max_epochs = property(
        lambda self: ceil(self.max_steps * self.accumulate_grad_batches / self.num_training_batches)
    )
    optimizers = property(lambda self: [self._configuration.optimizer])
    lr_scheduler_configs = property(lambda self: self._configuration.schedulers)
    strategy = property(lambda self: SimpleNamespace(_lightning_optimizers=self.optimizers))
    precision_plugin = property(lambda self: self.import_module('plugins').Precision())
    logger = property(lambda self: self.import_module('loggers.logger').DummyLogger())
    loggers = property(lambda self: [self.logger])

    @property
    def estimated_stepping_batches(self) -> int:
        """The optimizer steps of one worker in the whole run."""
        if self.total_steps is None:
            raise DataError(
                'torch: The module reads the length of the run from `self.trainer`, but the '
                'scenario does not determine it. Set `stop.epochs`, or pass the number yourself.'
            )
        self.has_read_length = True
        return self.total_steps

    def import_module(self, name: str) -> Any:
        """Import a part of `lightning` or `pytorch_lightning`, whichever the module uses."""
        package = _base_of(self.lightning_module).__module__.partition('.core')[0]
        return import_module(f'{package}.{name}')

    def call(self, name: str, *arguments: Any) -> Any:
        """Call a hook of the callbacks and then of the module, and return the module's result."""
        if name not in self.hooks:
            return None
        module = self.lightning_module
        try:
            for callback in self.callbacks:
                if hasattr(callback, name):
                    getattr(callback, name)(self, module, *arguments)
            return getattr(module, name)(*arguments)
        except AttributeError as error:
            if error.obj is self:
                error.add_note(
                    f'`{name}` can use only the progress and the optimizers of `self.trainer`.'
                )
            raise

    def leave_hooks_to_step(self, executed: Collection[CodeType]) -> None:
        """Stop calling the hooks that a user's step has *executed* itself."""
        for name in self.hooks - {'training_step', 'validation_step'}:
            hook = unwrap(getattr(type(self.lightning_module), name, _discard))
            if getattr(hook, '__code__', None) in executed:
                self.hooks.remove(name)

    def use_placeholder_optimizer(self) -> None:
        """Give the hooks an optimizer to read, where none of PyTorch's trains the module."""
        module = self.lightning_module
        configuration = Configuration(sys.modules['torch'].optim.SGD(module.parameters(), 0.0))
        if type(module).configure_optimizers is not _base_of(module).configure_optimizers:
            with suppress(Exception):  # the scenario's optimizer replaces it
                configuration = Configuration(module.configure_optimizers())
        self.placeholder = configuration
        self.placeholder_rates = rates_of(configuration.optimizer)

    def start_epoch(self) -> None:
        """Run the hooks that start the training and the current epoch, unless they have run."""
        previous, self.started_epoch = self.started_epoch, self.current_epoch
        if not (self.placeholder or self.open_optimizer):
            self.use_placeholder_optimizer()
        if previous is None:
            self.call('on_fit_start')
            self.call('on_train_start')
        if previous != self.current_epoch:
            self.call('on_train_epoch_start')

    def transfer(self, batch: Any) -> Any:
        """Return a batch after the three transfer hooks."""
        module = self.lightning_module
        if 'on_before_batch_transfer' in self.hooks:
            batch = module.on_before_batch_transfer(batch, 0)
        if 'transfer_batch_to_device' in self.hooks:
            batch = module.transfer_batch_to_device(batch, module.device, 0)
        if 'on_after_batch_transfer' in self.hooks:
            batch = module.on_after_batch_transfer(batch, 0)
        return batch

    def prepare_pass(self, batch: Any) -> Any:
        """Return the batch of a trial or an evaluation, and create what a step may expect."""
        module = self.lightning_module
        is_new, is_training = self.started_epoch is None, module.training
        self.start_epoch()
        batch = self.transfer(batch)
        if is_new:
            self.call('on_train_batch_start', batch, 0)
        if is_new and not is_training:
            module.eval()
        return batch

    def run_step(self, name: str, batch: Any, index: int) -> Any:
        """Call `training_step` or `validation_step`, with the index if it takes one."""
        method = getattr(type(self.lightning_module), name)
        arguments = (batch, index) if len(signature(method).parameters) > 2 else (batch,)
        return method(self.lightning_module, *arguments)

    def training_step(self, batch: Any, batch_idx: int = 0) -> Any:
        """Replace the module's method, so that a step that passes 0 gets the true index."""
        is_training = self.lightning_module.training
        index = self.batch_idx if is_training and not batch_idx else batch_idx
        self.outputs = self.run_step('training_step', batch, index)
        return self.outputs

    def step_scheduler(self, scheduler: Any, steps: int, steps_per_epoch: int) -> None:
        """Advance a scheduler in the module's way, with the counters as they were after *steps*."""
        counters = self.current_epoch, self.global_step
        self.current_epoch = max(0, steps - 1) // steps_per_epoch
        self.global_step = steps
        self.lightning_module.lr_scheduler_step(scheduler, None)
        self.current_epoch, self.global_step = counters

    def all_gather(self, data: Any, *_: Any, **__: Any) -> Any:
        """Replace the module's method. A single copy evaluates all test samples."""
        return data if self.world_size == 1 or self.validating else _reject_gather()

    def log(self, name: str, value: Any, *_: Any, **options: Any) -> None:
        """Replace the module's method."""
        if self.on_log is not None:
            self.on_log(name, value, options)
        if not hasattr(value, 'compute'):
            self.callback_metrics[name] = sys.modules['torch'].as_tensor(value).detach()


def rates_of(optimizer: Any) -> list[Any]:
    """Return the learning rate of each parameter group."""
    return [group.get('lr') for group in optimizer.param_groups]


def trainer_of(module: Any) -> Trainer | None:
    """Return the stand-in that drives a module, if there is one."""
    trainer: Trainer | None = vars(module).get(_ATTRIBUTE)
    return trainer


def has_validation_step(module: Any) -> bool:
    """Return whether a stand-in drives the module, and can validate it."""
    trainer = trainer_of(module)
    return trainer is not None and 'validation_step' in trainer.hooks


def attach_trainer(module: Any, plan: Plan, *, has_step: bool) -> bool:
    """Prepare the Lightning modules in *module*, and return whether a hook has changed it."""
    for part in filter(_base_of, module.modules()):
        vars(part).update(log=_discard, all_gather=_keep if plan.workers == 1 else _reject_gather)
    if not has_step or _base_of(module) is None or trainer_of(module):
        return False
    trainer = vars(module)[_ATTRIBUTE] = Trainer(module, plan)
    vars(module).update(
        log=trainer.log, training_step=trainer.training_step, all_gather=trainer.all_gather
    )
    reattach_trainer(module)
    trainer.callbacks = [item for item in _callbacks(module) if not _needs_real_trainer(item)]
    trainer.hooks.update(*map(overridden_hooks, trainer.callbacks))
    trainer.call('setup', 'fit')
    trainer.call('configure_model')
    return not trainer.hooks.isdisjoint(('setup', 'configure_model'))


def reattach_trainer(module: Any) -> None:
    """Let `self.trainer` return the stand-in of a new copy."""
    if trainer := trainer_of(module):
        for part in filter(_base_of, module.modules()):
            vars(part)['_trainer'] = trainer


def overridden_hooks(value: Any) -> set[str]:
    """Return the hooks of `Trainer.fit` that a module or a callback overrides."""
    if (base := _base_of(value) or _base_of(value, 'Callback')) is None:
        return set()
    owners = [kind for kind in base.__mro__ if kind.__name__.endswith(('Hooks', 'Callback'))]
    declared = {name for kind in owners for name, item in vars(kind).items() if callable(item)}
    return {
        name
        for name in declared.union(_CALLED)
        if hasattr(base, name) and not re.search('^_|test|predict|state_dict', name)
        if getattr(getattr(value, name), '__func__', None) is not getattr(base, name)
        # An empty hook still has an effect if it replaces one that does something.
        if not (_is_empty(getattr(value, name)) and _is_empty(getattr(base, name)))
    }


def _is_empty(hook: Any) -> bool:
    """Return whether the body of a function is only `pass`, `...`, `return` or a docstring."""
    code = getattr(hook, '__code__', None)
    return code is not None and all(
        step.opname in ('RESUME', 'NOP', 'RETURN_VALUE')
        or (step.opname in ('LOAD_CONST', 'RETURN_CONST') and step.argval is None)
        for step in dis.get_instructions(code)
    )


def check_hooks(module: Any) -> None:
    """Reject the overridden hooks that the run would not call, unless the user replaces them."""
    replaced = {*_REPLACED}
    if trainer := trainer_of(module):
        skipped = trainer.hooks.difference(_CALLED)
        for callback in filter(_needs_real_trainer, _callbacks(module)):
            if type(callback) is trainer.import_module('callbacks').ModelCheckpoint:
                warn_about_hook(
                    '`ModelCheckpoint` writes nothing, because the run stores its model itself. To '
                    'store the best one, set `learning.validation: {fraction: 0.1, keep: best}`.'
                )
            else:
                skipped.add(type(callback).__name__)
        advice = 'Remove that code, or move it to a hook of the training or validation loop.'
    else:
        skipped = overridden_hooks(module)
        replaced |= {'training_step', 'validation_step'}  # by the loss
        advice = 'Pass the module without a loss, and let `training_step` return the loss.'

    def listed(names: set[str]) -> str:
        return ', '.join(f'`{name}`' for name in sorted(names)) + f' of `{type(module).__name__}`'

    if skipped - replaced:
        raise DataError(f'torch: The run cannot call {listed(skipped - replaced)}. {advice}')
    if skipped:
        warn_about_hook(
            f"The scenario's data, loss and stored model replace {listed(skipped)}. Check that "
            'they include what this code does, and remove it.'
        )


def warn_about_hook(message: str) -> None:
    """Issue a warning about a part of Lightning that the run lacks."""
    warn(f'model: {message}', kind='assumption_violated')


def _base_of(value: Any, name: str = 'LightningModule') -> Any:
    bases = (getattr(sys.modules.get(package), name, ()) for package in PACKAGES)
    return next((base for base in bases if isinstance(value, base)), None)


def _callbacks(module: Any) -> Sequence[Any]:
    callbacks = module.configure_callbacks() or []
    return callbacks if isinstance(callbacks, Sequence) else [callbacks]


def _needs_real_trainer(callback: Any) -> bool:
    """Return whether a callback is or extends one of Lightning's, such as `ModelCheckpoint`."""
    own = (kind for kind in type(callback).__mro__ if kind.__module__.split('.')[0] in PACKAGES)
    return next(own).__name__ not in ('Callback', 'LambdaCallback')


def _discard(*_: Any, **__: Any) -> None:
    pass


def _keep(data: Any, *_: Any, **__: Any) -> Any:
    """Return *data*, as Lightning's `all_gather` does on a single device."""
    return data


def _reject_gather(*_: Any, **__: Any) -> NoReturn:
    raise DataError(
        "torch: `self.all_gather` would return only the worker's own tensors, because a step "
        'cannot communicate. To compute the loss on the global batch, use one worker with that '
        'batch size. To train on local batches, remove the call.'
    )
