"""Lazy import of PyTorch and selection of the compute device."""

from __future__ import annotations

from typing import Any

import numpy as np
from numpy.typing import NDArray

from simulator.errors import DataError

__all__ = ['AT_ONCE', 'Device', 'Tensor']

Tensor = Any
"""A `torch.Tensor`. PyTorch is optional, so the type is not imported."""

AT_ONCE = 1024**3
"""Bytes of parameters, gradients and activations per call on a GPU."""


class Device:
    """The device that PyTorch computes on.

    This is a GPU if one is available, and otherwise a single CPU thread.

    Attributes
    ----------
    torch : module
    place : torch.device
    name : str
        ``cpu``, or ``cuda`` with the GPU's name.
    backend : str
        The name and version of PyTorch.

    Raises
    ------
    DataError
        If torch is missing.
    """

    def __init__(self) -> None:
        try:
            import torch
        except ImportError:
            raise DataError(
                'PyTorch is not installed. Install it with `pip install torch`.'
            ) from None
        self.torch: Any = torch
        self.is_gpu: bool = torch.cuda.is_available()
        self.place = torch.device('cuda' if self.is_gpu else 'cpu')
        self.name = f'cuda ({torch.cuda.get_device_name()})' if self.is_gpu else 'cpu'
        self.backend = f'torch {torch.__version__}'
        torch.set_num_threads(1)
        # full float32 precision and deterministic algorithms for convolutions
        torch.backends.cudnn.allow_tf32 = False
        torch.backends.cudnn.deterministic = True

    def tensor(self, array: NDArray[Any]) -> Tensor:
        """Copy an array to the device, keeping its dtype."""
        # let PyTorch allocate it: rounding may depend on memory alignment
        return self.torch.tensor(np.ascontiguousarray(array), device=self.place)
