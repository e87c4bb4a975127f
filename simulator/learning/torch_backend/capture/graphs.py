"""Capture a module's forward and backward pass as a CUDA graph."""

from __future__ import annotations

import gc
import warnings
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from typing import Any

from bosphorus.simulator.diagnostics.device_errors import is_out_of_gpu_memory
from bosphorus.simulator.host.process import deferred_interrupts
from bosphorus.simulator.host.torch_internals import free_cublas_workspaces
from bosphorus.simulator.learning.torch_backend.device import Device, Tensor
from bosphorus.simulator.learning.torch_backend.seeding import seeded
from bosphorus.simulator.learning.torch_backend.state.replica import Replica


class NotCapturableError(Exception):
    """A graph cannot replace the pass, which must then run eagerly."""


class CapturedPass:
    """The loss and the flat gradient of batches of one shape, on the current stream.

    Parameters
    ----------
    device : Device
    replica : Replica
        Its parameters and statistics keep their addresses and, until the first call, their values.
    compute_loss : callable
        ``(inputs, targets) -> loss``.
    inputs, targets : Tensor
        A batch on which the graph must give the bits of an eager pass.

    Raises
    ------
    NotCapturableError
    """

    def __init__(
        self,
        device: Device,
        replica: Replica,
        compute_loss: Callable[[Tensor, Tensor], Tensor],
        inputs: Tensor,
        targets: Tensor,
    ):
        torch, cuda = device.torch, device.accelerator
        self._inputs, self._targets = inputs.clone(), targets.clone()
        self._graph = cuda.CUDAGraph()
        # Graphs of one generator share the tensor of its seed, so streams would overwrite it.
        default = cuda.default_generators[inputs.device.index]
        self._generator = default.clone_state()

        def run() -> tuple[Tensor, Tensor]:
            loss = compute_loss(self._inputs, self._targets)
            gradients = torch.autograd.grad(loss, replica.leaves)
            return loss.detach(), replica.concatenate([*gradients])

        before = replica.statistics_tensor()
        try:
            with seeded(0):
                expected = *run(), replica.statistics_tensor()
                # A failed capture would leave CUDA unusable. One-time warnings are over by now.
                with _rejecting_waits(cuda):
                    run()
            with _capturing(self._graph, default, self._generator):
                self._loss, self._gradient = run()
            replica.set_statistics(before)
            found = *self(inputs, targets, seed=0), replica.statistics_tensor()
        except RuntimeError as error:
            if is_out_of_gpu_memory(error):
                raise
            raise NotCapturableError from error
        finally:
            replica.set_statistics(before)
        bits = lambda tensor: tensor.view(torch.int32)  # a NaN does not equal itself
        if not all(map(torch.equal, map(bits, expected), map(bits, found))):
            raise NotCapturableError('a replay differs from the eager pass')

    def __call__(self, inputs: Tensor, targets: Tensor, seed: int) -> tuple[Tensor, Tensor]:
        """Return the loss and the gradient as new tensors, and update the running statistics."""
        self._inputs.copy_(inputs)
        self._targets.copy_(targets)
        self._generator.manual_seed(seed)
        self._graph.replay()
        return self._loss.clone(), self._gradient.clone()


@contextmanager
def _rejecting_waits(cuda: Any) -> Iterator[None]:
    """Raise `NotCapturableError` if a `with` block waits for the device, or otherwise warns."""
    mode = cuda.get_sync_debug_mode()
    with warnings.catch_warnings(record=True, action='always') as caught:
        cuda.set_sync_debug_mode('warn')  # an error would also stop the runs of other threads
        caught.clear()  # that the mode is a prototype
        try:
            yield
        finally:
            cuda.set_sync_debug_mode(mode)
    if caught:
        raise NotCapturableError(caught[0].message)


@contextmanager
def _capturing(graph: Any, default: Any, generator: Any) -> Iterator[None]:
    """Capture a `with` block. `torch.cuda.graph` would also wait, and empty the memory cache."""
    with ExitStack() as stack:
        # Neither a snapshot nor the end of an earlier run's graph may call CUDA meanwhile.
        stack.enter_context(deferred_interrupts())
        if gc.isenabled():
            stack.callback(gc.enable)
            gc.disable()
        stack.callback(default.graphsafe_set_state, default.graphsafe_get_state())
        default.graphsafe_set_state(generator)
        # The graph must own its workspace, because the end of another graph may free the stream's.
        free_cublas_workspaces()
        stack.callback(free_cublas_workspaces)
        graph.capture_begin(capture_error_mode='thread_local')
        stack.callback(graph.capture_end)
        yield
