"""Translate the operations of a confined `forward` to built-in layers.

Each handler has the signature of the PyTorch function that it replaces, and rejects the options
that its built-in layer lacks. It accepts only the result of the previous operation, so the
operations form a chain.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from math import prod
from typing import Any, NamedTuple

from bosphorus.simulator.learning.models.activations import LEAK, ActivationName, activation
from bosphorus.simulator.learning.models.convolution import (
    Padding,
    Pooling,
    axis,
    convolution,
    pool,
)
from bosphorus.simulator.learning.models.dense import dense
from bosphorus.simulator.learning.models.layer import Layer, Shape, reshape
from bosphorus.simulator.learning.models.normalization import (
    EPSILON,
    batch_norm,
    channel_dropout,
    dropout,
)
from bosphorus.simulator.learning.torch_backend.engines.twins.layout import transposition
from bosphorus.simulator.learning.torch_backend.preparation.inputs import InputFormat
from bosphorus.simulator.learning.torch_backend.proofs.confinement import (
    Confinement,
    StandIn,
    unwrap,
)
from bosphorus.simulator.learning.torch_backend.proofs.screening import (
    is_constant,
    original_function,
    require,
)

_DROPOUTS = {'dropout': dropout, 'channel_dropout': channel_dropout}
_MOMENTUM = 0.1  # of the running statistics of built-in models


class Dropout(NamedTuple):
    """The rate of a dropout layer, and the number of channels that are interleaved in its input."""

    rate: float
    channels: int


class Chain:
    """The built-in layers that compute what a *module* does in its current mode.

    PyTorch stores an image in the order (channels, pixels), and the layers in the order (pixels,
    channels). The chain therefore tracks the shape that a sample has in PyTorch, and how many
    channels the layers have interleaved. With one channel, the two orders are equal.

    Attributes
    ----------
    layers : list of Layer
    parameters, statistics : list of Tensor
        The module's tensors, in the order of the layers' weights and running statistics.
    dropouts : list of Dropout
    has_log_softmax : bool
        Whether `log_softmax` follows the layers.
    """

    def __init__(self, module: Any, form: InputFormat):
        self._batch_size = StandIn('the batch size')
        shape = form.task.inputs
        self.layers = [reshape(shape, shape)]
        self.parameters: list[Any] = []
        self.statistics: list[Any] = []
        self.dropouts: list[Dropout] = []
        self.has_log_softmax = False
        self._channels = 1
        if form.channels_first:
            self._channels = form.shape[0]
        outputs = Confinement(module, self._handlers()).call(self._new_tensor(form.shape))
        require(outputs is self._latest, 'it does not return just the result of its last layer')
        self._arrange_as_vector()

    def _handlers(self) -> dict[Any, Callable[..., Any]]:
        import torch

        shared: dict[str, Callable[..., Any]] = {
            'relu': partial(self._activate, 'relu'),
            'tanh': partial(self._activate, 'tanh'),
            'sigmoid': partial(self._activate, 'sigmoid'),
            'log_softmax': self._log_softmax,
        }
        functional: dict[str, Callable[..., Any]] = {
            'leaky_relu': self._leaky_relu,
            'linear': self._linear,
            'conv2d': self._conv2d,
            'max_pool2d': self._max_pool2d,
            'avg_pool2d': self._avg_pool2d,
            'dropout': partial(self._drop, 'dropout'),
            'dropout2d': partial(self._drop, 'channel_dropout'),
        }
        handlers = {}
        for name, handler in (shared | functional).items():
            handlers[original_function(torch.nn.functional, name)] = handler
        for name, handler in (shared | {'flatten': self._flatten}).items():
            handlers[original_function(torch, name)] = handler
        # Their `forward` counts the batches, so it cannot be confined.
        for layer_class in (torch.nn.BatchNorm1d, torch.nn.BatchNorm2d):
            original_function(layer_class, 'forward')
            handlers[layer_class] = self._batch_norm
        return handlers

    def _new_tensor(self, shape: Shape) -> StandIn:
        """Return the new end of the chain, which has this shape per sample in PyTorch."""
        sizes = self._batch_size, *shape
        attributes = {'shape': sizes, 'ndim': len(sizes)}
        methods: dict[str, Callable[..., Any]] = {
            'size': lambda _, dim=None: sizes if dim is None else sizes[dim],
            'dim': lambda _: len(sizes),
            'view': self._reshape,
            'reshape': self._reshape,
            'flatten': self._flatten,
            'contiguous': lambda tensor: self._reshape(tensor, sizes),
        }

        def read(name: str) -> Any:
            if name in attributes:
                return attributes[name]
            require(name in methods, f'it uses `Tensor.{name}`')
            return StandIn(f'`Tensor.{name}`', call=partial(methods[name], tensor))

        self._shape = shape
        self._latest = tensor = StandIn('a tensor', read=read)
        return tensor

    def _consume(self, tensor: Any) -> None:
        require(tensor is self._latest, 'its layers do not form a single chain')
        require(not self.has_log_softmax, 'it continues after `log_softmax`')

    def _append(self, layer: Layer, *tensors: Any) -> None:
        """Append a layer whose weights are these parameters of the module."""
        for weight, tensor in zip(layer.weights, tensors, strict=True):
            require(tensor.numel() == prod(weight.shape), 'a parameter is broadcast')
        self.parameters += tensors
        self.layers.append(layer)

    def _move_before(self, *dropouts: str) -> None:
        """Swap the last layer with a dropout that it commutes with, so a kernel can fuse it."""
        previous, last = self.layers[-2:]
        if previous.name in dropouts:
            self.layers[-2:] = last, _DROPOUTS[previous.name](last.outputs, self.dropouts[-1].rate)

    def _arrange(self, shape: Shape, channels: int) -> None:
        """Give the values this shape, with this many interleaved channels."""
        count = prod(shape)
        if self._channels not in (channels, 1):
            self._append(transposition(self.layers[-1].outputs, count // self._channels))
        if channels not in (self._channels, 1):
            self._append(transposition(self.layers[-1].outputs, channels))
        self._channels = channels
        current = self.layers[-1].outputs
        if len(self.layers) == 1:  # the MLP kernel expects a single reshape
            self.layers = [reshape(current, shape)]
        elif current != shape:
            self._append(reshape(current, shape))

    def _arrange_as_vector(self) -> Shape:
        require(len(self._shape) == 1, 'a layer for vectors gets samples with several axes')
        self._arrange(self._shape, 1)
        return self._shape

    def _arrange_as_image(self) -> Shape:
        require(len(self._shape) == 3, 'a layer for images gets other samples')
        channels, height, width = self._shape
        self._arrange((height, width, channels), channels)
        return height, width, channels

    def _new_image(self) -> StandIn:
        height, width, self._channels = self.layers[-1].outputs
        return self._new_tensor((self._channels, height, width))

    def _reshape(self, tensor: Any, *sizes: Any) -> StandIn:
        self._consume(tensor)
        first, *rest = sizes[0] if type(sizes[0]) in (tuple, list) else sizes
        count = prod(self._shape)
        given = prod(size for size in rest if size != -1)
        shape = tuple(count // given if size == -1 else size for size in rest)
        keeps_batch = (first is self._batch_size or first == -1) and prod(shape) == count
        require(keeps_batch, 'it reshapes the batch axis')
        return self._new_tensor(shape)

    def _flatten(self, tensor: Any, start_dim: int = 0, end_dim: int = -1) -> StandIn:
        require((start_dim, end_dim) == (1, -1), 'it flattens other axes than those of a sample')
        return self._reshape(tensor, self._batch_size, -1)

    def _activate(self, name: ActivationName, tensor: Any, inplace: bool = False) -> StandIn:
        self._consume(tensor)  # nothing can read it again, so `inplace` changes no result
        self._append(activation(name, self.layers[-1].outputs))
        if name == 'relu':
            self._move_before('dropout', 'channel_dropout')
        return self._new_tensor(self._shape)

    def _leaky_relu(
        self, tensor: Any, negative_slope: float = 0.01, inplace: bool = False
    ) -> StandIn:
        require(negative_slope == LEAK, f'the slope of a `leaky_relu` is not {LEAK}')
        return self._activate('leaky_relu', tensor, inplace)

    def _linear(self, tensor: Any, weight: Any, bias: Any = None) -> StandIn:
        self._consume(tensor)
        require(bias is not None, 'a linear layer has no bias')
        [inputs] = self._arrange_as_vector()
        units, _ = unwrap(weight).shape
        self._append(dense(inputs, units, 'zeros'), unwrap(weight), unwrap(bias))
        return self._new_tensor((units,))

    def _conv2d(
        self,
        tensor: Any,
        weight: Any,
        bias: Any = None,
        stride: Any = 1,
        padding: Any = 0,
        dilation: Any = 1,
        groups: int = 1,
    ) -> StandIn:
        self._consume(tensor)
        require(bias is not None, 'a convolution has no bias')
        require(_side(dilation) == groups == 1, 'a convolution is dilated or grouped')
        image = self._arrange_as_image()
        maps, _, *kernel = unwrap(weight).shape
        window = _side(kernel), _side(stride)
        if type(padding) is not str:
            padding = _name_padding(image, *window, _side(padding))
        layer = convolution(image, maps, *window, padding, 'zeros')
        self._append(layer, unwrap(weight), unwrap(bias))
        return self._new_image()

    def _max_pool2d(
        self,
        tensor: Any,
        kernel_size: Any,
        stride: Any = None,
        padding: Any = 0,
        dilation: Any = 1,
        ceil_mode: bool = False,
        return_indices: bool = False,
    ) -> StandIn:
        has_options = _side(padding) or _side(dilation) != 1 or ceil_mode or return_indices
        require(not has_options, 'a pooling layer has other options than its size')
        return self._pool('max', tensor, kernel_size, stride)

    def _avg_pool2d(
        self,
        tensor: Any,
        kernel_size: Any,
        stride: Any = None,
        padding: Any = 0,
        ceil_mode: bool = False,
        count_include_pad: bool = True,  # has no effect without padding
        divisor_override: int | None = None,
    ) -> StandIn:
        has_options = _side(padding) or ceil_mode or divisor_override
        require(not has_options, 'a pooling layer has other options than its size')
        return self._pool('mean', tensor, kernel_size, stride)

    def _pool(self, kind: Pooling, tensor: Any, size: Any, stride: Any) -> StandIn:
        self._consume(tensor)
        require(
            _side(stride or size) == _side(size), 'the stride of a pooling layer is not its size'
        )
        self._append(pool(self._arrange_as_image(), _side(size), kind))
        self._move_before('channel_dropout')
        return self._new_image()

    def _drop(
        self, name: str, tensor: Any, p: float = 0.5, training: bool = True, inplace: bool = False
    ) -> StandIn:
        self._consume(tensor)
        if training and p:
            require(p < 1, 'a dropout layer drops every unit')
            if name == 'channel_dropout':
                self._arrange_as_image()
            self._append(_DROPOUTS[name](self.layers[-1].outputs, p))
            self.dropouts.append(Dropout(p, self._channels))
        return self._new_tensor(self._shape)

    def _batch_norm(self, layer: Any, tensor: Any) -> StandIn:
        self._consume(tensor)
        options = layer.eps, layer.momentum, layer.affine, layer.track_running_stats
        is_default = is_constant(options) and options == (EPSILON, _MOMENTUM, True, True)
        require(is_default, 'a batch normalization does not have the default options')
        shape = self._arrange_as_image() if len(self._shape) == 3 else self._arrange_as_vector()
        self._append(batch_norm(shape), layer.weight, layer.bias)
        self.statistics += layer.running_mean, layer.running_var
        return self._new_tensor(self._shape)

    def _log_softmax(self, tensor: Any, dim: int | None = None, *, _stacklevel: int = 3) -> StandIn:
        self._consume(tensor)
        require(dim in (None, 1, -1), 'its `log_softmax` is not over the classes')
        self.has_log_softmax = True
        return self._new_tensor(self._shape)


def _side(size: Any) -> int:
    """Return the side of a square, given as a number or as a pair."""
    height, width = size if type(size) in (tuple, list) else (size, size)
    require(height == width, 'a window, stride or padding is not square')
    return int(height)


def _name_padding(image: Shape, size: int, stride: int, margin: int) -> Padding:
    """Return the built-in padding that has the same windows as *margin* zeros on each side."""
    padding: Padding = 'same' if margin else 'valid'
    for length in image[:2]:
        windows = axis(length, size, stride, padding)
        places = (length + 2 * margin - size) // stride + 1
        is_equal = (windows.before, windows.places) == (margin, places)
        require(is_equal, 'the padding of a convolution is neither `same` nor `valid`')
    return padding
