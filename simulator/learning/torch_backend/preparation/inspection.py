"""Find out how a module behaves in training, by running it in trial passes."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any, NamedTuple

from bosphorus.simulator.host.seeding import generator_states, seeded
from bosphorus.simulator.host.torch_internals import intercept_operators, storage_id, tree_leaves
from bosphorus.simulator.learning.data.dataset import Samples
from bosphorus.simulator.learning.models.gradient_cost import PASSES_PER_GRADIENT, FixedFlops
from bosphorus.simulator.learning.models.model import Array, Part
from bosphorus.simulator.learning.samples.padding import row_lengths
from bosphorus.simulator.learning.torch_backend.basics.device import Tensor
from bosphorus.simulator.learning.torch_backend.basics.tensors import (
    is_unused_counter,
    locate,
    owner_of,
    parameters_of,
)
from bosphorus.simulator.learning.torch_backend.preparation.copying import watching_tensors
from bosphorus.simulator.learning.torch_backend.preparation.flops.counter import FlopCounter
from bosphorus.simulator.learning.torch_backend.preparation.flops.layers import (
    fixed_flops,
    flops_per_sample,
    gradient_flops_per_sample,
)
from bosphorus.simulator.learning.torch_backend.preparation.inputs import (
    InputFormat,
    convert_targets,
    to_tensor,
)
from bosphorus.simulator.learning.torch_backend.preparation.objective import Objective, logits_of
from bosphorus.simulator.learning.torch_backend.preparation.template import Template
from bosphorus.simulator.learning.torch_backend.state.side_effects import (
    changed_buffers,
    fixed_sparse_tensors,
    noting_writes,
    saved_buffers,
)
from bosphorus.simulator.learning.torch_backend.state.user_state import Snapshot

_FIXED_SEEDS = 5


class Behavior(NamedTuple):
    """The structure and costs of a module, and its side effects in training.

    Attributes
    ----------
    layers : tuple of Part
        The submodules that own parameters, in the order of execution.
    head : tuple of str
        The layers that own the trainable parameters of the last operation that has any.
    statistics : dict
        The position of each buffer that training changes, by name.
    momentum : float
        The largest fraction of a running statistic that one batch replaces.
    is_random : bool
        Whether the forward pass or the loss uses a global random number generator.
    samples_in_backward : bool
        Whether the backward pass does, as it does with activation checkpointing and dropout.
    has_hidden_state : bool
        Whether a second pass changes a closure, a global variable or a class attribute.
    needs_two_samples : bool
        Whether batch normalization rejects a batch of one sample.
    gradient_passes : float
        The cost of a gradient in forward passes.
    fixed_flops : FixedFlops
        The work that the FLOPs per sample of the layers leave out.
    activation_bytes : float
        The bytes per sample that autograd saves for the backward pass.
    unused : frozenset of int
        The indices of the trainable parameters that got no gradient.
    writes_weights : bool
        Whether a pass writes to trainable parameters, as `nn.Embedding` does with `max_norm`.
    outside_parameters : tuple of str
        The tensors that get a gradient but are not parameters of the module.
    takes_any_batch : bool
        False if a pass fails for some batch sizes, such as odd ones.
    uncounted : tuple of str
        The costly operators of the forward pass that the FLOPs of the layers omit.
    simulated_length : int or None
        The tokens per sample that the FLOPs refer to, if a batch ends with its longest row.
    has_varying_length : bool
        Whether the batches of such a module can have different lengths.
    """

    layers: tuple[Part, ...]
    head: tuple[str, ...]
    statistics: dict[str, Array]
    momentum: float
    is_random: bool
    samples_in_backward: bool
    has_hidden_state: bool
    needs_two_samples: bool
    gradient_passes: float
    fixed_flops: FixedFlops
    activation_bytes: float
    unused: frozenset[int]
    writes_weights: bool
    outside_parameters: tuple[str, ...]
    takes_any_batch: bool
    uncounted: tuple[str, ...]
    simulated_length: int | None
    has_varying_length: bool


def inspect_module(template: Template, objective: Objective) -> Behavior:
    """Examine a module in training mode, and leave it and the user's functions unchanged."""
    with template.scratch() as module, fixed_sparse_tensors(module):
        return _inspect(template._replace(module=module), objective)


def _inspect(template: Template, objective: Objective) -> Behavior:
    import torch

    module, inputs = template.module, template.inputs
    root = type(module).__name__
    snapshot = Snapshot([template.functions, module])
    with seeded(0):
        samples = inputs.trial()
    run, targets = partial(inputs.run, module, samples), to_tensor(convert_targets(samples.targets))
    with seeded(0):
        before = generator_states()
        uses, outputs = _parameter_uses(module, run)
        objective(outputs, targets)
        raw = inputs.data.dataset and inputs.data.dataset.raw
        is_random = generator_states() != before or bool(raw and raw.is_random)
    shared = template.shared_variables()
    with seeded(0), torch.no_grad(), noting_writes(module) as written:
        objective(run(), targets)
    has_hidden_state = bool([*shared.changes()] or shared.advanced_counters())
    with seeded(0), torch.enable_grad():
        extra = _extra_samples(template, objective)
        snapshot.restore()
        statistics = _changing_buffers(module, template, extra)
        measure = _FlopPasses(inputs, extra)
        layers, is_proportional = _describe_layers(module, measure, uses, root)
        passes, flops = PASSES_PER_GRADIENT, sum(layer.flops for layer in layers)
        if flops and parameters_of(module, trainable=False):
            measured = gradient_flops_per_sample(module, measure.sample, _output_sum, measure.run)
            passes = min(measured / measure.samples / flops, passes)
        # Most modules cost the same for every sample and nothing else, and need no further pass.
        fixed = (
            FixedFlops() if is_proportional else _fixed_flops(module, inputs, is_random=is_random)
        )
        with FlopCounter(rounds_up=False) as counter:
            loss = objective.of(module, samples)
        outside = _outside_parameters(module, loss, snapshot)
        samples_in_backward, unused = _trial_backward(module, loss)
        first = Samples(samples.inputs[:1], samples.targets[:1])
        return Behavior(
            layers,
            tuple(owner or root for owner in _head(module, uses)),
            locate(statistics),
            _momentum(module, statistics, run),
            is_random,
            is_random and samples_in_backward,
            has_hidden_state,
            _needs_two_samples(module, partial(inputs.run, module, first)),
            passes,
            fixed,
            _activation_bytes(module, run) / inputs.size,
            unused,
            bool(written),
            outside,
            extra == 1,
            tuple(sorted(counter.uncounted)),
            inputs.simulated_length,
            _has_varying_length(inputs),
        )


def _fixed_flops(module: Any, inputs: InputFormat, *, is_random: bool) -> FixedFlops:
    """Measure the fixed work. If a step draws random sizes, chance alone can look like some."""
    samples = inputs.trial()
    rounds_up = not parameters_of(module, trainable=False)

    def measure(seed: int, count: int) -> FixedFlops:
        part = Samples(samples.inputs[:count], samples.targets[:count])

        def run(module: Any, times: int) -> Any:
            with seeded(seed):
                return inputs.run_on(module, partial(inputs.repeated_batch, part, times))

        return fixed_flops(module, _output_sum, run, rounds_up=rounds_up)

    try:
        counts = [measure(0, size := inputs.size)]
    except Exception:  # noqa: BLE001 - the user's code may limit the size of a batch
        counts = [measure(0, size := inputs.size // 2)]
    if is_random and counts[0].forward:
        counts += [measure(seed, size) for seed in range(1, _FIXED_SEEDS)]
    # Chance gives differences around 0, which are rarely all larger than their spread.
    return min(counts) if 2 * min(counts).forward > max(counts).forward else FixedFlops()


def _has_varying_length(inputs: InputFormat) -> bool:
    if not inputs.simulated_length or inputs.data.dataset is None:
        return False
    lengths = row_lengths(inputs.data.dataset.train.inputs)
    return bool(lengths.min() < lengths.max())


def _extra_samples(template: Template, objective: Objective) -> int:
    """Return by how many samples a trial batch can grow: by one, by its size, or not at all."""
    import torch

    for extra in (1, template.inputs.size):
        with suppress(Exception), torch.no_grad():
            objective.of(template.module, template.inputs.trial(extra))
            return extra
    return 0


class _FlopPasses(NamedTuple):
    """Two passes whose FLOPs differ by those of `samples` samples.

    If a batch cannot grow by *extra* samples, the smaller pass is empty.
    """

    inputs: InputFormat
    extra: int

    @property
    def samples(self) -> int:
        return self.extra or self.inputs.size

    def sample(self, count: int) -> Samples | None:
        """Return the smaller batch for a *count* of 2, and the larger one for 3."""
        if count > 2:
            return self.inputs.trial(self.extra)
        return self.inputs.trial() if self.extra else None

    def run(self, module: Any, samples: Samples | None) -> Any:
        return None if samples is None else self.inputs.run(module, samples)


def _outside_parameters(module: Any, loss: Tensor, snapshot: Snapshot) -> tuple[str, ...]:
    """Name the tensors in the graph of *loss* that outlast a step, but that the module lacks."""
    own, sizes = {*map(id, module.parameters())}, dict[str, int]()
    pending, visited = [loss.grad_fn], set[Any]()
    while pending:
        if (node := pending.pop()) is None or node in visited:
            continue
        visited.add(node)
        pending += [following for following, _ in node.next_functions]
        leaf = getattr(node, 'variable', None)
        if leaf is not None and id(leaf) not in own and (name := snapshot.name_of(leaf)):
            sizes[name] = leaf.numel()
    return tuple(sorted(sizes, key=lambda name: (-sizes[name], name)))


def _output_sum(outputs: Any) -> Tensor:
    import torch

    tensors = [leaf for leaf in tree_leaves(logits_of(outputs)) if isinstance(leaf, torch.Tensor)]
    return sum((tensor.sum() for tensor in tensors), torch.zeros(()))


def _parameter_uses(module: Any, run: Callable[[], Any]) -> tuple[list[list[str]], Any]:
    """Return the names of the parameters of each operation that has any, and the outputs."""
    import torch

    names = {id(parameter): name for name, parameter in module.named_parameters()}
    uses = []

    def record(function: Any, tensors: list[Tensor]) -> None:
        reads_metadata = getattr(function, '__name__', '') in ('__get__', 'size', 'dim', 'numel')
        is_transpose = getattr(getattr(function, '__self__', None), '__name__', '') in ('T', 'mT')
        used = [names[id(tensor)] for tensor in tensors if id(tensor) in names]
        if used and (is_transpose or not reads_metadata):
            uses.append(used)

    with torch.no_grad(), watching_tensors(record):
        return uses, run()


def _head(module: Any, uses: list[list[str]]) -> list[str]:
    """Return the owners of the last trainable parameters that the forward pass uses.

    A scalar or vector on a container, such as a temperature, is not a layer.
    """
    trainable = parameters_of(module, trainable=True)
    for names in reversed(uses):
        owners = [
            owner_of(name)
            for name in names
            if name in trainable
            and (trainable[name].ndim > 1 or not [*module.get_submodule(owner_of(name)).children()])
        ]
        if owners:
            return list(dict.fromkeys(owners))
    return [owner_of([*trainable][-1])]


def _changing_buffers(module: Any, template: Template, extra: int) -> dict[str, Tensor]:
    """Return the buffers that training changes, except those that cannot affect a result."""
    import torch

    before = saved_buffers(module)
    changed = set[str]()
    for _ in range(2):
        with torch.no_grad():
            template.inputs.run(module, template.inputs.trial(extra))
        changed |= changed_buffers(module, before)
    # Inputs of zero, as after dead units or zero weights, leave a running mean at its initial 0.
    variances = [name for name in changed if name.endswith('running_var')]
    changed.update(name.removesuffix('var') + 'mean' for name in variances)
    return {
        name: buffer
        for name, buffer in before.items()
        if name in changed and not is_unused_counter(module, name)
    }


def _momentum(module: Any, statistics: dict[str, Tensor], run: Callable[[], Any]) -> float:
    """Return the largest momentum per pass of PyTorch's normalization layers, or 1 for others."""
    import torch

    owners = {module.get_submodule(owner_of(name)) for name in statistics}
    if not owners or not all(hasattr(owner, 'track_running_stats') for owner in owners):
        return 1.0
    before = {owner: _batches_tracked(owner) for owner in owners}
    with torch.no_grad():
        run()
    momenta = []
    for owner in owners:  # a layer may run several times, as in a Siamese network
        momentum, calls = float(owner.momentum or 1), _batches_tracked(owner) - before[owner]
        momenta.append(1 - (1 - momentum) ** calls if calls > 1 else momentum)
    return max(momenta)


def _batches_tracked(layer: Any) -> int:
    return int(getattr(layer, 'num_batches_tracked', None) or 0)


def _describe_layers(
    module: Any, measure: _FlopPasses, uses: list[list[str]], root: str
) -> tuple[tuple[Part, ...], bool]:
    """Return the layers, and whether the FLOPs of a pass are proportional to its samples."""
    layers: dict[str, dict[str, Array]] = {
        owner_of(name): {} for name, _ in module.named_parameters()
    }
    for name, array in locate(parameters_of(module, trainable=True)).items():
        layers[owner_of(name)][name.rpartition('.')[2]] = array
    frozen = dict.fromkeys(layers, 0)
    for name, parameter in parameters_of(module, trainable=False).items():
        frozen[owner_of(name)] += parameter.numel()
    added, smaller = flops_per_sample(module, list(layers), measure.sample, measure.run)
    flops = {owner: count / measure.samples for owner, count in added.layers.items()}
    is_proportional = smaller * measure.extra == added.total * measure.inputs.size
    parts, start = {}, 0
    for owner, arrays in layers.items():
        stop = max((array.place.stop for array in arrays.values()), default=start)
        place = slice(start, stop)
        parts[owner] = Part(owner or root, place, arrays, flops[owner], frozen=frozen[owner])
        start = stop
    executed = dict.fromkeys(owner_of(name) for names in uses for name in names)
    first = [owner for owner in layers if owner not in executed or not owner]
    ordered = tuple(parts[owner] for owner in dict.fromkeys([*first, *executed]))
    return ordered, is_proportional or not measure.extra


def _trial_backward(module: Any, loss: Tensor) -> tuple[bool, frozenset[int]]:
    """Return whether the backward pass samples, and the parameters that it leaves out."""
    import torch

    operators = []

    def record(operator: Any, arguments: Any, options: dict[str, Any]) -> Any:
        operators.append(operator)
        return operator(*arguments, **options)

    module.zero_grad()
    if loss.requires_grad:
        with intercept_operators(record):
            loss.backward()
    leaves = parameters_of(module, trainable=True).values()
    unused = frozenset(index for index, leaf in enumerate(leaves) if leaf.grad is None)
    module.zero_grad()
    seeded_tag = torch.Tag.nondeterministic_seeded
    return any(seeded_tag in getattr(operator, 'tags', ()) for operator in operators), unused


def _needs_two_samples(module: Any, run: Callable[[], Any]) -> bool:
    import torch

    if not any(hasattr(layer, 'track_running_stats') for layer in module.modules()):
        return False
    try:
        with torch.no_grad():
            run()
    except Exception as error:  # noqa: BLE001 - a step may need several samples for other reasons
        return isinstance(error, ValueError)
    return False


def _activation_bytes(module: Any, run: Callable[[], Any]) -> float:
    import torch

    sizes = dict[int, int]()

    def keep(tensor: Tensor) -> Tensor:
        if storage := storage_id(tensor):  # a sparse matrix has none
            sizes[storage] = tensor.untyped_storage().nbytes()
        return tensor.detach()

    weights = {storage_id(parameter) for parameter in module.parameters()}
    with torch.autograd.graph.saved_tensors_hooks(keep, lambda tensor: tensor):
        run()
    return sum(size for address, size in sizes.items() if address not in weights)
