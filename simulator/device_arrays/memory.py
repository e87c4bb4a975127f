"""Keep the values of arrays on a GPU up to a budget, and move the others to the host."""

from __future__ import annotations

import sys
from collections import OrderedDict
from collections.abc import Callable
from functools import cache
from types import SimpleNamespace
from typing import Any, TypeAlias, TypeVar
from weakref import ref

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.diagnostics.device_errors import is_out_of_gpu_memory

Result = TypeVar('Result')

Tensor: TypeAlias = Any
"""A `torch.Tensor`. PyTorch is optional, so the type is not imported."""


class Storage:
    """The values of an array and of its views: on the device, on the host, or on both.

    Attributes
    ----------
    host : array, optional
        It is read-only, because callers of `to_host` share it.
    offload : callable, optional
        Moves the values from the host's memory to a file, once they have left the device.
    """

    __slots__ = ('__weakref__', 'host', 'is_frozen', 'key', 'memory', 'offload', 'tensor')

    def __init__(self, memory: DeviceMemory, tensor: Tensor, host: NDArray[Any] | None):
        self.memory = memory
        self.tensor = tensor
        self.host = host
        self.is_frozen = tensor is None
        self.key: ref[Storage] | None = None
        self.offload: Callable[[NDArray[Any]], NDArray[Any]] | None = None
        if tensor is not None:
            memory.admit(self)

    def on_device(self) -> Tensor:
        """Return the values as a tensor, which must not be kept beyond one operation."""
        if self.tensor is None:
            assert self.host is not None  # noqa: S101 - the values are somewhere
            self.tensor = self.memory.upload(self.host)
        self.memory.admit(self)
        return self.tensor

    def on_host(self) -> NDArray[Any]:
        """Return the values as a NumPy array. They are downloaded only once."""
        if self.host is None:
            host = download(self.tensor)
            host.setflags(write=False)
            self.host = host
        return self.host

    def leave_device(self) -> None:
        """Free the tensor."""
        host = self.on_host()
        self.host = host if self.offload is None else self.offload(host)
        self.tensor = None


class DeviceMemory:
    """The arrays of one run on a device. The least recently used ones leave it first.

    Parameters
    ----------
    place : torch.device
    budget : int
        The bytes that the arrays may take there.
    """

    def __init__(self, place: Any, budget: int):
        self.torch = sys.modules['torch']
        self.place = place
        self.budget = budget
        self._used = 0
        self._sizes = OrderedDict[ref[Storage], int]()
        self._freed: list[ref[Storage]] = []

    def admit(self, storage: Storage) -> None:
        """Count a storage as the most recently used one, and make room for it."""
        if storage.key is not None:
            self._sizes.move_to_end(storage.key)
            return
        # The callback is not Python code, in which Ctrl-C would be ignored.
        storage.key = ref(storage, self._freed.append)
        self._sizes[storage.key] = size = storage.tensor.nbytes
        self._used += size
        self._evict(spared=1)

    def retrying(self, compute: Callable[..., Result], *arguments: Any) -> Result:
        """Call *compute*, which must be repeatable. Halve the budget whenever the GPU is full."""
        is_last = False
        while True:
            try:
                return compute(*arguments)
            except Exception as error:  # an error of the product may have PyTorch's as its cause
                self._forget_freed()
                if is_last or not (self._used and is_out_of_gpu_memory(error)):
                    raise
            self.budget = self._used // 2
            self._evict()
            is_last = not self._used  # *compute* uploads its operands again, so some always remain

    def upload(self, array: NDArray[Any]) -> Tensor:
        """Return a new tensor with the values of *array*."""
        tensor = self.torch.empty(array.shape, dtype=torch_dtype(array.dtype), device=self.place)
        return tensor.copy_(as_tensor(array))

    def _evict(self, spared: int = 0) -> None:
        self._forget_freed()
        while self._used > self.budget and len(self._sizes) > spared:
            key, size = self._sizes.popitem(last=False)
            self._used -= size
            if (storage := key()) is not None:
                storage.key = None
                storage.leave_device()

    def _forget_freed(self) -> None:
        while self._freed:
            self._used -= self._sizes.pop(self._freed.pop(), 0)


def as_tensor(array: NDArray[Any]) -> Tensor:
    """Return a CPU tensor from which to copy *array*. It may share the array's memory."""
    array = np.require(array, requirements='C')
    # PyTorch warns about a read-only array even to read it.
    interface = array.__array_interface__ | {'data': (array.ctypes.data, False)}
    alias = np.asarray(SimpleNamespace(__array_interface__=interface, owner=array))
    return sys.modules['torch'].from_numpy(alias)


def download(tensor: Tensor) -> NDArray[Any]:
    """Return a new array with the values of *tensor*."""
    # glibc cannot reuse a freed vector for PyTorch's aligned blocks, so NumPy allocates it.
    array = np.empty(tensor.shape, numpy_dtype(tensor.dtype))
    sys.modules['torch'].from_numpy(array).copy_(tensor.detach())
    return array


@cache
def torch_dtype(dtype: np.dtype[Any]) -> Any:
    """Return PyTorch's equivalent of a NumPy type."""
    return getattr(sys.modules['torch'], dtype.name)


@cache
def numpy_dtype(dtype: Any) -> np.dtype[Any]:
    """Return NumPy's equivalent of a PyTorch type."""
    return np.dtype(str(dtype).removeprefix('torch.'))
