"""Run a module's tasks on a GPU with repeatable kernels, and repeat those that fail needlessly."""

from __future__ import annotations

import os
import warnings
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from itertools import count
from typing import Literal, TypeVar

from bosphorus.simulator.diagnostics.device_errors import lacks_deterministic_kernel
from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.host.seeding import GLOBAL_STATE
from bosphorus.simulator.learning.torch_backend.basics.device import Device
from bosphorus.simulator.learning.torch_backend.state.user_state import Snapshot

Result = TypeVar('Result')
Purpose = Literal['training', 'evaluation']

_WORKSPACE = 'CUBLAS_WORKSPACE_CONFIG'


class GpuTasks:
    """Runs tasks that give the same result if they are started again after a failure.

    Kernels must be deterministic, because a resumed run repeats a step and compares the bits.
    PyTorch's `warn_only` is no substitute, as it leaves the attention kernel as it is.

    Parameters
    ----------
    device : Device
    shared_variables : callable, optional
        Saves the state outside the module that a task changes, if there is any.
    is_recurrent : bool
        Whether the module has one of PyTorch's recurrent layers.

    Attributes
    ----------
    varying : set of str
        The purposes for which an operator has lacked a deterministic kernel.
    """

    def __init__(
        self, device: Device, shared_variables: Callable[[], Snapshot] | None, *, is_recurrent: bool
    ):
        self._device = device
        self._shared_variables = shared_variables
        self._is_recurrent = is_recurrent
        self.varying = set[Purpose]()

    def run(self, purpose: Purpose, task: Callable[[], Result]) -> Result:
        """Return the result of *task*."""
        if not self._device.is_gpu:
            return task()
        before = self._shared_variables and self._shared_variables()
        repeats = count()

        def attempt() -> Result:
            if next(repeats) and before:
                before.restore()
            with self._settings(is_deterministic=purpose not in self.varying):
                return task()

        try:
            return self._device.retrying(attempt)
        except Exception as error:  # an error of the product may have PyTorch's as its cause
            if purpose in self.varying or not lacks_deterministic_kernel(error):
                raise
        self.varying.add(purpose)
        return self._device.retrying(attempt)

    def warn_if_varying(self) -> None:
        """Warn after a run. The first task may be a trial, whose warnings are dropped."""
        if 'training' in self.varying:
            warn(
                'model: An operator of the module has no deterministic kernel on this GPU, so '
                'the last bits of the results differ between runs. For equal results, use the CPU, '
                'or replace the operators that `torch.use_deterministic_algorithms` lists.',
                kind='not_deterministic',
            )

    @contextmanager
    def _settings(self, *, is_deterministic: bool) -> Iterator[None]:
        torch = self._device.torch
        # Autograd's own thread for the device would not see `current_round`.
        with GLOBAL_STATE, torch.autograd.set_multithreading_enabled(False), ExitStack() as stack:
            if self._is_recurrent:  # its weights are views of the vector, so cuDNN copies them
                stack.enter_context(warnings.catch_warnings())
                warnings.filterwarnings('ignore', 'RNN module weights are not part of single')
            if is_deterministic:
                options = torch.utils.deterministic
                fills = options.fill_uninitialized_memory
                stack.callback(setattr, options, 'fill_uninitialized_memory', fills)
                options.fill_uninitialized_memory = False  # a kernel per allocation
                mode = torch.get_deterministic_debug_mode()
                stack.callback(torch.set_deterministic_debug_mode, mode)
                torch.set_deterministic_debug_mode('error')
                if _WORKSPACE not in os.environ:  # older versions reject every product without it
                    stack.callback(os.environ.pop, _WORKSPACE)
                    os.environ[_WORKSPACE] = ':4096:8'
            yield
