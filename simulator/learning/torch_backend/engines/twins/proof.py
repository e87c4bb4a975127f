"""The conditions under which a twin trains in place of a module."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from math import prod
from typing import Any

import numpy as np

from bosphorus.simulator.host.seeding import seed_of, seeded
from bosphorus.simulator.host.torch_internals import intercept_operators
from bosphorus.simulator.learning.models.dense_blocks import mlp_blocks
from bosphorus.simulator.learning.models.kernels.layer_fusion import MAX_WEIGHTS_UNPOOLED
from bosphorus.simulator.learning.models.losses import CROSS_ENTROPY
from bosphorus.simulator.learning.models.model import Array
from bosphorus.simulator.learning.models.network import Network
from bosphorus.simulator.learning.task import NONE
from bosphorus.simulator.learning.torch_backend.basics.device import Device, Tensor
from bosphorus.simulator.learning.torch_backend.basics.tensors import locate, parameters_of
from bosphorus.simulator.learning.torch_backend.engines.twins.chain import Chain
from bosphorus.simulator.learning.torch_backend.engines.twins.layout import (
    Layout,
    with_torch_matrix,
)
from bosphorus.simulator.learning.torch_backend.engines.twins.twin import Mask, Twin
from bosphorus.simulator.learning.torch_backend.preparation.inputs import InputFormat
from bosphorus.simulator.learning.torch_backend.preparation.inspection import Behavior
from bosphorus.simulator.learning.torch_backend.preparation.template import Template
from bosphorus.simulator.learning.torch_backend.proofs.screening import (
    NotProvenError,
    check_environment,
    is_default_loss,
    require,
)
from bosphorus.simulator.learning.torch_backend.state.modes import start_training
from bosphorus.simulator.learning.torch_backend.workers.channels_last import (
    favors_channels_last,
    use_channels_last,
)

TOLERANCE = 1e-8
"""The largest relative error of the trial gradient. Rounding in float64 stays far below it."""

MAX_PARAMETERS = 10_000_000
"""Above this size, both paths spend their time in BLAS, and the trial would take much memory."""

MAX_MLP_PARAMETERS = 1_000_000
"""The weights of a larger MLP leave the cache, and transposing them costs more than it saves."""


def find_twin(template: Template, behavior: Behavior, device: Device) -> tuple[Twin | None, str]:
    """Return the twin of a module or None, and the reason, as the words after "because"."""
    try:
        _check_run(template, behavior, device)
        check_environment()
        with template.scratch() as module:
            twin = _build_twin(module, template, behavior)
            _compare_gradients(twin, module, template.inputs)
    except NotProvenError as error:
        return None, str(error)
    except Exception:  # noqa: BLE001 - code that gets stand-ins can fail in any way
        return None, 'its `forward` does more than call supported layers'
    return twin, 'it is a chain of supported layers'


def _check_run(template: Template, behavior: Behavior, device: Device) -> None:
    """Check the conditions that do not depend on `forward`."""
    task, data = template.inputs.task, template.inputs.data
    require(not data.is_builtin, 'this built-in model is a PyTorch module')
    require(data.backend != 'torch', '`learning.backend` is `torch`')
    require(not device.is_gpu, 'it runs on a GPU')
    require(data.plan.passes_per_step == 1, 'its steps accumulate gradients')
    require(template.inputs.step is None, 'it has a custom step')
    require(template.is_copyable, 'workers cannot have independent copies of it')
    has_one_label = task.labels and not (task.steps or task.target_shape)
    require(has_one_label and task.ignore_index == NONE, 'its targets are not one class per sample')
    require(not (task.tokens or task.dtype), 'its inputs are not floats')
    require(not template.inputs.has_scalars, 'its inputs are scalars')
    size = sum(layer.parameters + layer.frozen for layer in behavior.layers)
    require(size <= MAX_PARAMETERS, f'it has more than {MAX_PARAMETERS:,} parameters')


def _build_twin(module: Any, template: Template, behavior: Behavior) -> Twin:
    # Evaluation calls the module itself, and relies on it keeping no state in that mode either.
    in_evaluation = Chain(module.eval(), template.inputs)
    start_training(module)
    chain = Chain(module, template.inputs)
    require(chain.dropouts or not in_evaluation.dropouts, 'it uses dropout only in evaluation')
    _check_loss(template, chain)

    trainable = parameters_of(module, trainable=True)
    reason = 'a parameter is frozen, unused or used twice'
    arrays = _match_tensors(chain.parameters, trainable, locate(trainable), reason)
    buffers = dict(module.named_buffers())
    reason = 'the statistics of a batch normalization are frozen or shared'
    statistics = _match_tensors(chain.statistics, buffers, behavior.statistics, reason)
    indices = [index for place, _ in statistics for index in range(place.start, place.stop)]

    network = _build_network(chain)
    return Twin(
        network,
        Layout(network, arrays),
        statistics_order=np.argsort(indices),
        masks=_observe_masks(module, template, chain) if chain.dropouts else [],
        min_batch_size=2 if behavior.needs_two_samples else 1,
    )


def _check_loss(template: Template, chain: Chain) -> None:
    """Require that the loss is the mean cross-entropy of the chain's float32 outputs."""
    import torch

    nn, loss = torch.nn, template.loss
    [units] = chain.layers[-1].outputs
    require(units >= max(2, template.inputs.task.outputs), 'it has fewer outputs than classes')
    # The cross-entropy applies `log_softmax`, and applying that twice changes nothing.
    equivalents = {nn.CrossEntropyLoss: nn.functional.cross_entropy}
    if chain.has_log_softmax:
        equivalents[nn.NLLLoss] = nn.functional.nll_loss
    require(is_default_loss(loss, equivalents), 'its loss is not the plain cross-entropy')


def _match_tensors(
    used: Sequence[Tensor], named: Mapping[str, Tensor], arrays: Mapping[str, Array], reason: str
) -> list[Array]:
    """Return the array of each *used* tensor, and require that each array is used exactly once."""
    by_identity = {id(named[name]): array for name, array in arrays.items()}
    require(sorted(map(id, used)) == sorted(by_identity), reason)
    return [by_identity[id(tensor)] for tensor in used]


def _build_network(chain: Chain) -> Network:
    """Return the network of a chain, unless it is too large to gain from the kernels."""
    layers = chain.layers
    sizes = [prod(layer.weights[0].shape) for layer in layers if layer.name == 'convolution']
    has_kernels = all(size <= MAX_WEIGHTS_UNPOOLED for size in sizes)
    require(has_kernels, f'a convolution has more than {MAX_WEIGHTS_UNPOOLED:,} weights')
    is_large_mlp = not sizes and sum(leaf.numel() for leaf in chain.parameters) > MAX_MLP_PARAMETERS
    require(not is_large_mlp, f'it is an MLP with more than {MAX_MLP_PARAMETERS:,} parameters')
    if not mlp_blocks(layers):  # only the MLP kernel makes up for transposing the matrices
        layers = [with_torch_matrix(layer) if layer.name == 'dense' else layer for layer in layers]
    return Network(layers, CROSS_ENTROPY)


def _observe_masks(module: Any, template: Template, chain: Chain) -> list[Mask]:
    """Read the strides of the dropout masks from a real pass, since their values depend on them."""
    import torch

    tensors = []

    def record(operator: Any, arguments: Any, options: dict[str, Any]) -> Any:
        if operator is torch.ops.aten.bernoulli_.float:
            tensors.append(arguments[0])
        return operator(*arguments, **options)

    # Use the memory layout of the workers' copies, whose parameters are views of one vector.
    for leaf in module.parameters():
        leaf.data = leaf.detach().flatten().view(leaf.shape)
    if favors_channels_last(template):
        use_channels_last(module)
    with intercept_operators(record):
        template.inputs.run(module, template.inputs.trial())
    require(len(tensors) == len(chain.dropouts), 'its dropout masks cannot be reproduced')
    return [
        Mask(*dropout, tuple(tensor.shape[1:]), tensor.stride())
        for dropout, tensor in zip(chain.dropouts, tensors, strict=True)
    ]


def _compare_gradients(twin: Twin, module: Any, form: InputFormat) -> None:
    """Guard against a wrong translation. In float64, no kernel needs to be compiled."""
    import torch

    leaves = [*parameters_of(module.double(), trainable=True).values()]
    for leaf in leaves:  # the module's own weights may be zeros, which would hide a difference
        leaf.detach().normal_(std=leaf[0].numel() ** -0.5)
    samples = form.trial(2)
    with seeded(seed_of(None)), torch.enable_grad():
        outputs = module(form.batch(samples).double())
        loss = torch.nn.functional.cross_entropy(outputs, torch.tensor(samples.targets).long())
        expected = torch.cat([part.ravel() for part in torch.autograd.grad(loss, leaves)]).numpy()
    parameters = torch.cat([leaf.detach().ravel() for leaf in leaves]).numpy()
    inputs, targets = samples.inputs[None], samples.targets[None]
    [gradient] = twin.losses_and_gradients(parameters[None], inputs, targets, None).gradients
    is_close = np.abs(gradient - expected).max() <= TOLERANCE * np.abs(expected).max()
    require(is_close, "a trial gradient of the built-in layers differs from PyTorch's")
