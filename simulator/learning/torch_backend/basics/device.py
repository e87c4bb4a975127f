"""The compute device, and transfers to and from it."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, TypeVar
from weakref import ref

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.device_arrays import DeviceArray, DeviceMemory
from bosphorus.simulator.device_arrays.memory import as_tensor, download, torch_dtype
from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.host.devices import describe_device, import_torch, resolve_device
from bosphorus.simulator.learning.arrays import HEAP

Result = TypeVar('Result')

Tensor = Any
"""A `torch.Tensor`. PyTorch is optional, so the type is not imported."""

LONG_VECTOR = 2**18  # entries; shorter ones waste little memory, and PyTorch allocates them faster
ALIGNMENT = 64  # bytes

AT_ONCE = 1024**3
"""Bytes of parameters, gradients and activations per call on a GPU."""

KEPT_FRACTION = 0.1
"""The fraction of a GPU's free memory that evaluation data may keep. Training needs the rest."""

MIN_PARAMETERS = 2**16
"""The size from which a model's vectors stay on a GPU. Below it, NumPy beats a kernel's launch."""

WORKING_VECTORS = 16
"""The vectors that must fit a GPU at once: the module's, and those of Adam's step or of top-k."""

UNKNOWN_MEMORY = 16 * 1024**3
"""The bytes of a device that does not report them."""


class Device:
    """The device that PyTorch computes on.

    `bosphorus.simulator.host.devices.using_device` selects it. On the CPU, it is a single thread.

    Attributes
    ----------
    torch : module
    place : torch.device
    is_gpu : bool
        Whether it is any device other than the CPU.
    name : str
        Its type, with the product name of a GPU.
    backend : str
        The name and version of PyTorch, with the user's settings that change a GPU's rounding.
    data_bytes : int
        The size of the blocks in which a task's samples are uploaded.
    frozen : dict
        A module's frozen parameters on the CPU and on a GPU, by their place in the host's memory.
    memory : DeviceMemory, optional
        Set by `keep_vectors` if the run's vectors stay on the device.

    Raises
    ------
    DataError
        If torch is missing, or the caller is inside `torch.autocast`.
    """

    def __init__(self) -> None:
        self.torch = torch = import_torch()
        self.place = torch.device(resolve_device())
        self.is_gpu: bool = self.place.type != 'cpu'
        _reject_autocast(torch, self.place.type)
        self.name = describe_device(self.place)
        options = _faster_options(torch) if self.is_gpu else []
        self.backend = ', '.join([f'torch {torch.__version__}', *options])
        self.data_bytes = AT_ONCE if self.is_gpu else HEAP
        self.memory: DeviceMemory | None = None
        self.frozen: dict[tuple[Any, ...], tuple[Tensor, Tensor]] = {}
        self._model: tuple[ref[Any], Tensor] | None = None
        self._samples: dict[tuple[Any, ...], tuple[ref[Any], Tensor]] = {}

    def keep_vectors(self, dimension: int) -> DeviceMemory | None:
        """Let vectors of this length stay on a GPU, in at most half of its memory.

        That affects their rounding, so it does not depend on how much memory is free.
        """
        if not self.is_gpu or dimension < MIN_PARAMETERS or not self._has_float64():
            return None
        total = self._free_and_total_bytes()[1]
        if WORKING_VECTORS * 4 * dimension <= total:
            self.memory = self.memory or DeviceMemory(self.place, total // 2)
        return self.memory

    def retrying(self, compute: Callable[..., Result], *arguments: Any) -> Result:
        """Call *compute*, and again after moving vectors to the host if the GPU was full."""
        if self.memory is None:
            return compute(*arguments)
        return self.memory.retrying(compute, *arguments)

    def _has_float64(self) -> bool:
        """Return whether the device has the type of distances and measures, which MPS lacks."""
        try:
            self.torch.empty(1, dtype=self.torch.float64, device=self.place)
        except (TypeError, RuntimeError):
            return False
        return True

    def _free_and_total_bytes(self) -> tuple[int, int]:
        measure = getattr(getattr(self.torch, self.place.type, None), 'mem_get_info', None)
        return measure() if measure else (UNKNOWN_MEMORY, UNKNOWN_MEMORY)

    @property
    def empty_array(self) -> Any:
        """The `like` of a `result` that stays on the device whenever the run's vectors may."""
        empty = np.empty(0, np.float32)
        return empty if self.memory is None else DeviceArray.from_host(empty, self.memory)

    def floats(self, array: Any) -> Tensor:
        """Copy an array to the device as float32."""
        return self.tensor(array if type(array) is DeviceArray else np.asarray(array, np.float32))

    def tensor(self, array: NDArray[Any]) -> Tensor:
        """Copy an array to the device, keeping its dtype."""
        if array.size >= LONG_VECTOR and array.ndim == 1 and array.dtype == np.float32:
            tensor = self.empty_vector(array.size)
        else:  # let PyTorch allocate it: rounding may depend on memory alignment
            dtype = torch_dtype(array.dtype)
            tensor = self.torch.empty(array.shape, dtype=dtype, device=self.place)
        self.upload(array, tensor)
        return tensor

    def empty_vector(self, length: int) -> Tensor:
        """Allocate a float32 vector, with the alignment of PyTorch's own tensors."""
        if length < LONG_VECTOR or self.place.type != 'cpu':
            return self.torch.empty(length, dtype=self.torch.float32, device=self.place)
        # glibc cannot reuse a freed vector for PyTorch's aligned blocks, so the heap would grow.
        memory = np.empty(length + ALIGNMENT // 4, np.float32)
        start = -memory.ctypes.data % ALIGNMENT // 4
        return self.torch.from_numpy(memory[start : start + length])

    def result(self, tensor: Tensor, like: Any) -> NDArray[Any]:
        """Give up a tensor as an array, which stays on the device if the input *like* is there."""
        if type(like) is DeviceArray:
            return DeviceArray.of(tensor, like.memory)  # type: ignore[no-any-return]
        return self.array(tensor)

    def copied_result(self, vector: Tensor, like: Any) -> NDArray[Any]:
        """Like `result`, for a float32 vector that remains in use."""
        if self.place.type == 'cpu' or type(like) is DeviceArray:
            vector = self.empty_vector(len(vector)).copy_(vector)
        return self.result(vector, like)

    def upload(self, array: NDArray[Any], tensor: Tensor) -> None:
        """Copy an array into an existing tensor."""
        if self.place.type == 'cpu':
            tensor.numpy()[...] = array
        elif type(array) is DeviceArray:
            array.copy_to(tensor)
        else:
            tensor.copy_(as_tensor(array))

    def upload_model(self, parameters: NDArray[Any], tensor: Tensor) -> None:
        """Like `upload`, but transfer a read-only vector once for consecutive workers."""
        if (kept := self.kept_model(parameters)) is not None:
            tensor.copy_(kept)
            return
        self.upload(parameters, tensor)
        if self.is_gpu and type(parameters) is np.ndarray and not parameters.flags.writeable:
            self._model = ref(parameters), tensor.clone()

    def kept_model(self, parameters: NDArray[Any]) -> Tensor | None:
        """Return the copy of *parameters* that `upload_model` has left on a GPU, if any."""
        owner, tensor = self._model or (lambda: None, None)
        return tensor if owner() is parameters and not parameters.flags.writeable else None

    def evaluation_tensor(self, array: NDArray[Any]) -> Tensor:
        """Like `tensor`, but keep read-only samples on a GPU for later evaluations, if they fit."""
        if not self.is_gpu or array.flags.writeable:
            return self.tensor(array)
        samples = self._samples
        key = array.ctypes.data, array.shape, array.strides, array.dtype
        if key not in samples or samples[key][0]() is None:  # the address may have a new owner
            tensor = self.tensor(array)
            if not self._can_keep(tensor):
                return tensor
            samples[key] = ref(_owner_of(array), lambda _: samples.pop(key, None)), tensor
        return samples[key][1].clone()  # the user's code may modify its batch

    def _can_keep(self, tensor: Tensor) -> bool:
        kept = sum(other.nbytes for _, other in [*self._samples.values()])
        free, _ = self._free_and_total_bytes()
        return bool(kept + tensor.nbytes <= KEPT_FRACTION * (free + kept))

    def array(self, tensor: Tensor) -> NDArray[Any]:
        """Download a tensor. On the CPU, the array shares its memory."""
        if tensor.is_cpu or tensor.dim() != 1 or tensor.dtype != self.torch.float32:
            array: NDArray[Any] = tensor.cpu().numpy()
            return array
        return download(tensor)


def _reject_autocast(torch: Any, device_type: str) -> None:
    """Raise an error, because autocast would cache the initial weights, and miss other threads."""
    if hasattr(torch, 'get_autocast_dtype'):
        types = filter(torch.amp.autocast_mode.is_autocast_available, {'cpu', device_type})
        is_enabled = any(map(torch.is_autocast_enabled, types))
    else:  # before PyTorch 2.4
        is_enabled = torch.is_autocast_cpu_enabled() or torch.is_autocast_enabled()
    if is_enabled:
        raise DataError(
            'torch: A run cannot train inside `torch.autocast`. Move that block into `forward` or '
            'into your step, as in `with torch.autocast(inputs.device.type, torch.bfloat16):`.'
        )


def _faster_options(torch: Any) -> list[str]:
    """Name the options that the user has turned on. A run keeps them, because they save time."""
    matmul = torch.backends.cuda.matmul
    # Since PyTorch 2.9, reading `allow_tf32` fails if the precision was set per operator.
    precision = getattr(matmul, 'fp32_precision', None)
    options = {
        'TF32 matmul': matmul.allow_tf32 if precision is None else precision == 'tf32',
        'cudnn.benchmark': torch.backends.cudnn.benchmark,
    }
    return [name for name, is_on in options.items() if is_on]


def _owner_of(array: NDArray[Any]) -> NDArray[Any]:
    """Return the array of which *array* is a view, which outlives it."""
    while isinstance(array.base, np.ndarray):
        array = array.base
    return array
