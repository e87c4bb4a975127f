"""Count the FLOPs of a PyTorch module's forward pass, layer by layer."""

from __future__ import annotations

import operator
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from functools import partial
from typing import Any, NamedTuple

from bosphorus.simulator.learning.models.gradient_cost import FixedFlops
from bosphorus.simulator.learning.torch_backend.preparation.flops.counter import FlopCounter
from bosphorus.simulator.learning.torch_backend.state.modes import start_training


class ForwardFlops(NamedTuple):
    """The FLOPs of each layer, and of the whole pass with what a step computes from the outputs."""

    layers: dict[str, int]
    total: int


def flops_per_sample(
    module: Any,
    layers: Sequence[str],
    sample: Callable[[int], Any],
    forward: Callable[[Any, Any], Any] = operator.call,
) -> tuple[ForwardFlops, int]:
    """Measure the forward-pass FLOPs per sample of each layer of a PyTorch module.

    Return what one more sample adds to a training pass, and the total without it. Matrix products,
    convolutions and attention count two FLOPs per multiply-add. Each operation is counted once, for
    the innermost of *layers* that runs it. An operation in a container without parameters counts
    for the layer that ran last.

    Parameters
    ----------
    module : torch.nn.Module
    layers : sequence of str
        Qualified names of the submodules that own parameters; ``''`` is the root.
    sample : callable
        Returns a batch of inputs of the given size.
    forward : callable
        Runs the module on such a batch.
    """
    # Batch normalization rejects a single sample.
    two, three = (_count(module, layers, partial(forward, module, sample(size))) for size in (2, 3))
    added = {layer: max(0, three.layers[layer] - two.layers[layer]) for layer in layers}
    return ForwardFlops(added, three.total - two.total), two.total


def gradient_flops_per_sample(
    module: Any,
    sample: Callable[[int], Any],
    logits: Callable[[Any], Any],
    forward: Callable[[Any, Any], Any] = operator.call,
) -> float:
    """Measure the FLOPs per sample of a forward and a backward pass of a PyTorch module.

    Autograd skips the weight gradients of frozen parameters, and everything that comes before the
    first trainable one. *logits* extracts a tensor from the module's outputs.
    """
    runs = (partial(forward, module, sample(size)) for size in (2, 3))
    two, three = (_count_gradient(module, run, logits) for run in runs)
    return float(max(0, three - two))


def fixed_flops(
    module: Any,
    logits: Callable[[Any], Any],
    forward: Callable[[Any, int], Any],
    *,
    rounds_up: bool,
) -> FixedFlops:
    """Measure the work that does not grow with the batch, such as a pass over a whole graph.

    `forward(module, times)` runs a batch that holds the same samples once or twice. Comparing
    batches of other samples would take the difference in their sizes for such work. See
    `FlopCounter` for *rounds_up*.
    """
    runs = [partial(forward, module, times) for times in (1, 2)]
    once, twice = (_count(module, [''], run).total for run in runs)
    if 2 * once <= twice:
        return FixedFlops()
    single, double = (_count_gradient(module, run, logits, rounds_up=rounds_up) for run in runs)
    return FixedFlops(float(2 * once - twice), float(max(2 * once - twice, 2 * single - double)))


def _count_gradient(
    module: Any, run: Callable[[], Any], logits: Callable[[Any], Any], *, rounds_up: bool = False
) -> int:
    import torch

    with _counting(module, rounds_up=rounds_up) as counter, torch.enable_grad():
        outputs = logits(run())
        if outputs.requires_grad:
            outputs.sum().backward()
    module.zero_grad()
    return counter.flops


def _count(module: Any, layers: Sequence[str], run: Callable[[], Any]) -> ForwardFlops:
    import torch

    with _counting(module) as counter, torch.no_grad(), ExitStack() as stack:
        ledger = _FlopHooks(layers, lambda: counter.flops)
        for name, submodule in module.named_modules():
            stack.enter_context(submodule.register_forward_pre_hook(partial(ledger.enter, name)))
            stack.enter_context(submodule.register_forward_hook(ledger.leave))
        run()
    return ForwardFlops(ledger.flops, counter.flops)


@contextmanager
def _counting(module: Any, *, rounds_up: bool = False) -> Iterator[FlopCounter]:
    """Yield a FLOP counter for one seeded pass in training mode."""
    import torch

    start_training(module)
    with torch.random.fork_rng(devices=[]), FlopCounter(rounds_up=rounds_up) as counter:
        torch.default_generator.manual_seed(0)
        yield counter


class _FlopHooks:
    """Forward hooks that attribute FLOPs to the layer that is currently running."""

    def __init__(self, layers: Collection[str], total: Callable[[], int]):
        self.flops = dict.fromkeys(layers, 0)
        self._total = total
        self._assigned = 0
        self._running: list[str] = []
        self._layer = next(iter(layers))

    def enter(self, name: str, *_: object) -> None:
        self._assign()
        self._running.append(name)

    def leave(self, *_: object) -> None:
        self._assign()
        self._running.pop()

    def _assign(self) -> None:
        if self._running and self._running[-1] in self.flops:
            self._layer = self._running[-1]
        total = self._total()
        self.flops[self._layer] += total - self._assigned
        self._assigned = total
