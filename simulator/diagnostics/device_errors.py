"""Recognize PyTorch's errors about a GPU or about memory, and give advice on them.

Most of them are a plain `RuntimeError` or `TypeError`, so only their text identifies them.
"""

from __future__ import annotations

import re

_OUT_OF_MEMORY = re.compile(r'(CUDA|HIP|XPU|MPS)\b.{0,20} out of memory|_STATUS_ALLOC_FAILED')
_OUT_OF_HOST_MEMORY = re.compile(r"DefaultCPUAllocator: (can't allocate|not enough) memory")
_TWO_DEVICES = re.compile(
    r'(on|at) the same device|Input type \(.*\) and weight type|not been allocated on MPS'
    r'|expected device \w+(:\d+)? but got|is on \w+ but expected on|a gradient with device type'
)
_NUMPY = re.compile(r"can't convert \S+ device type tensor to numpy")


def is_out_of_gpu_memory(error: BaseException | None) -> bool:
    """Return whether a full GPU has caused *error*.

    Examples
    --------
    >>> is_out_of_gpu_memory(RuntimeError('MPS backend out of memory (MPS allocated: 9 GB)'))
    True
    """
    while error is not None:
        is_named = type(error).__name__ == 'OutOfMemoryError'
        if isinstance(error, RuntimeError) and (is_named or _OUT_OF_MEMORY.search(str(error))):
            return True
        error = error.__cause__
    return False


def lacks_deterministic_kernel(error: BaseException | None) -> bool:
    """Return whether PyTorch's deterministic mode has caused *error*."""
    while error is not None:
        if isinstance(error, RuntimeError) and 'use_deterministic_algorithms' in str(error):
            return True
        error = error.__cause__
    return False


def is_out_of_host_memory(error: BaseException) -> bool:
    """Return whether *error* is a `MemoryError`, or what PyTorch raises in its place."""
    if isinstance(error, ImportError) and error.__context__ is not None:
        return is_out_of_host_memory(error.__context__)  # the cleanup could not load a library
    is_torch = isinstance(error, RuntimeError) and _OUT_OF_HOST_MEMORY.search(str(error))
    return isinstance(error, MemoryError) or bool(is_torch)


def device_advice(error: BaseException) -> str:
    """Return the remedy for an error about a GPU, or '' for any other error."""
    if is_out_of_gpu_memory(error):
        return (
            'The GPU is out of memory. Lower `learning.batch_size`, `learning.eval_batch_size` or '
            '`--jobs`. `learning.gradient_accumulation_steps` makes up for a smaller batch.'
        )
    if isinstance(error, RuntimeError) and _TWO_DEVICES.search(str(error)):
        return (
            'One of your tensors is on another device than the module. Move it where you use it, '
            'as in `tensor.to(outputs.device)`, or store it with `register_buffer`.'
        )
    if isinstance(error, TypeError) and _NUMPY.search(str(error)):
        return 'Convert it with `tensor.detach().cpu().numpy()`.'
    return ''
