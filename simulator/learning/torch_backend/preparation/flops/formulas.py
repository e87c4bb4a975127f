"""The FLOPs of PyTorch's operators, as functions of their positional arguments.

A fused kernel counts as the products that it replaces, so that every device gives the same count.
PyTorch's own formulas change between versions, and overcount grouped convolutions. Operators are
listed by name, so one that a version lacks is never looked up.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from math import prod
from typing import Any, Final, NamedTuple

from bosphorus.simulator.learning.torch_backend.basics.device import Tensor
from bosphorus.simulator.learning.torch_backend.basics.tensors import is_sparse, stored_values


class Backward(NamedTuple):
    """The FLOPs of an operation's forward pass, and of the gradients that autograd needs."""

    forward: int
    needed: int


def _product(left: Tensor, right: Tensor, *_: Any) -> int:
    """Return the FLOPs of a product of matrices or of batches. One side may be sparse."""
    if not is_sparse(right):
        return int(2 * stored_values(left) * right.shape[-1])
    if is_sparse(left):
        raise ValueError('The cost of a product of two sparse matrices depends on their patterns.')
    return int(2 * left.shape[-2] * stored_values(right))


def _added_product(_term: Tensor, left: Tensor, right: Tensor, *_: Any) -> int:
    return _product(left, right)


def _vector_product(left: Tensor, *_: Any) -> int:
    return 2 * stored_values(left)


def _linear(inputs: Tensor, weight: Tensor, *_: Any) -> int:
    return int(2 * stored_values(inputs) * stored_values(weight) // max(1, weight.shape[-1]))


def _linear_backward(inputs: Tensor, _gradient: Tensor, weight: Tensor, mask: Any) -> Backward:
    forward = _linear(inputs, weight)
    return Backward(forward, forward * sum(mask[:2]))


def _bilinear(*arguments: Any) -> int:
    """Return the FLOPs of `nn.Bilinear`, or of one gradient, which permutes the three operands."""
    sizes = [1, 1, 1, 1]
    for operand, absent in zip(arguments[:3], arguments[3:6], strict=True):
        axes = [axis for axis in range(4) if axis not in absent]
        for axis, size in zip(axes, operand.shape, strict=True):
            sizes[axis] = max(sizes[axis], size)
    samples, outputs, left, right = sizes
    return 2 * samples * outputs * right * (left + 1)


def convolution(outputs: Tensor, inputs: Tensor, weight: Tensor, *options: Any) -> int:
    """Return the FLOPs of a convolution, given its result and then its arguments."""
    is_transposed = options[4]
    positions = prod((inputs if is_transposed else outputs).shape[2:])
    return int(2 * len(inputs) * positions * weight.numel())


def _convolution_backward(*arguments: Any) -> Backward:
    forward = convolution(*arguments)
    return Backward(forward, forward * sum(arguments[-1][:2]))


def _attention(query: Tensor, key: Tensor, value: Tensor, *_: Any) -> int:
    return int(2 * prod(query.shape[:-1]) * key.shape[-2] * (query.shape[-1] + value.shape[-1]))


def _attention_backward(
    _gradient: Tensor, query: Tensor, key: Tensor, value: Tensor, *_: Any
) -> Backward:
    """Count the backward pass of attention, without the recomputation in a fused kernel."""
    scores = prod(query.shape[:-1]) * key.shape[-2]
    before_softmax = query.requires_grad + key.requires_grad
    after_softmax = value.requires_grad + bool(before_softmax)
    needed = 2 * scores * (before_softmax * query.shape[-1] + after_softmax * value.shape[-1])
    return Backward(_attention(query, key, value), needed)


def _multi_head_attention(query: Tensor, key: Tensor, *_: Any) -> int:
    projections = 4 * (query.numel() + key.numel()) * query.shape[-1]
    return int(projections + 4 * query.numel() * key.shape[-2])


def _encoder_layer(inputs: Tensor, *others: Any) -> int:
    expansion, contraction = others[13], others[15]
    return _multi_head_attention(inputs, inputs) + _per_position(inputs, [expansion, contraction])


def _per_position(inputs: Tensor, weights: Sequence[Tensor], *_: Any) -> int:
    """Return the FLOPs of applying each matrix in *weights* once per position of the sequences."""
    size = sum(weight.numel() for weight in weights if weight.ndim == 2)
    return int(2 * prod(inputs.shape[:-1]) * size)


def _recurrent_backward(
    inputs: Tensor, weights: Sequence[Tensor], state: Tensor, directions: int
) -> Backward:
    """Count the backward pass of recurrent layers, whose initial hidden state is *state*."""
    stride = len(weights) // prod(state.shape[:-2])  # tensors per layer and direction
    cells = [weights[start : start + stride] for start in range(0, len(weights), stride)]
    needed = 0
    for index, cell in enumerate(cells):
        lower_layers = weights[: (index - index % directions) * stride]
        passes_down = any(tensor.requires_grad for tensor in (inputs, *lower_layers))
        trained = [weight for weight in cell if weight.requires_grad]
        if passes_down or trained or state.requires_grad:
            needed += _per_position(inputs, [*trained, *(cell if passes_down else cell[1:])])
            if not state.requires_grad:  # the first time step passes no gradient back
                needed -= 2 * state.shape[-2] * cell[1].numel()
    return Backward(_per_position(inputs, weights), needed)


def _onednn_backward(inputs: Tensor, *others: Any) -> Backward:
    biases = [bias for bias in others[2:4] if bias.ndim == 1]  # absent ones are zero matrices
    return _recurrent_backward(inputs, [*others[:2], *biases], others[4], directions=1)


def _cudnn_backward(inputs: Tensor, weights: Sequence[Tensor], *others: Any) -> Backward:
    state, is_bidirectional = others[2], others[-5]
    return _recurrent_backward(inputs, weights, state, 1 + is_bidirectional)


def _mps_lstm_backward(*arguments: Any) -> Backward:
    inputs, _, states, weights = arguments[5:9]
    is_bidirectional = arguments[-2]
    return _recurrent_backward(inputs, weights, states[0], 1 + is_bidirectional)


_ATTENTION_KERNELS: Final = (
    '_scaled_dot_product_flash_attention',
    '_scaled_dot_product_flash_attention_for_cpu',
    '_scaled_dot_product_efficient_attention',
    '_scaled_dot_product_cudnn_attention',
    '_scaled_dot_product_attention_math_for_mps',
    '_scaled_dot_product_fused_attention_overrideable',
)

CONVOLUTIONS: Final = ('convolution', '_convolution', 'convolution_overrideable')

FORWARD: Final[Mapping[str, Callable[..., int]]] = {
    **dict.fromkeys(('mm', 'bmm', '_int_mm', '_scaled_mm', 'hspmm'), _product),
    **dict.fromkeys(('addmm', 'addbmm', 'baddbmm', '_addmm_activation'), _added_product),
    **dict.fromkeys(('_sparse_addmm', 'sspaddmm'), _added_product),
    **dict.fromkeys(('mv', 'dot', 'vdot'), _vector_product),
    'addmv': lambda _term, matrix, _vector: _vector_product(matrix),
    'linear': _linear,
    '_trilinear': _bilinear,
    **dict.fromkeys(_ATTENTION_KERNELS, _attention),
    '_native_multi_head_attention': _multi_head_attention,
    '_transformer_encoder_layer_fwd': _encoder_layer,
    'mkldnn_rnn_layer': lambda inputs, *others: _per_position(inputs, others[:2]),
    **dict.fromkeys(('_cudnn_rnn', 'miopen_rnn'), _per_position),
    '_lstm_mps': lambda inputs, _states, weights, *_: _per_position(inputs, weights),
}
"""By the operator's name in `torch.ops.aten`, without the underscore of an in-place variant."""

BACKWARD: Final[Mapping[str, Callable[..., Backward]]] = {
    'linear_backward': _linear_backward,
    'convolution_backward': _convolution_backward,
    **{f'{kernel}_backward': _attention_backward for kernel in _ATTENTION_KERNELS},
    'mkldnn_rnn_layer_backward': _onednn_backward,
    **dict.fromkeys(('_cudnn_rnn_backward', 'miopen_rnn_backward'), _cudnn_backward),
    'lstm_mps_backward': _mps_lstm_backward,
}
"""The operators that compute all gradients of an operation at once."""
