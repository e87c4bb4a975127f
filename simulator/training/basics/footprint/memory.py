"""Estimate the peak memory of devices during training, for any algorithm."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

import numpy as np

from bosphorus.simulator.cluster.devices.profile import DeviceProfile
from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.learning import Optimizer
from bosphorus.simulator.learning.profiles import Profile
from bosphorus.simulator.registry import MIXES
from bosphorus.simulator.robust.aggregation.application import is_mean
from bosphorus.simulator.training.basics.gpus.single_gpu import decoder_memory
from bosphorus.simulator.training.basics.run_info import ELEMENT, RunInfo, nodes_with
from bosphorus.simulator.training.basics.usage import Calls
from bosphorus.simulator.units import format_bytes

SPLIT_MODEL_REMEDY = (
    'Split the model across devices (`training: tensor_parallel` or `training: pipeline`), '
    'or use devices with more memory.'
)
ADAPTER_REMEDY = 'Split the model with `parallelism`, or use devices with more memory.'
ASSUMED_FIT = (
    'The job does not fit, but the run assumes that it does. A smaller `learning.batch_size` keeps '
    'fewer activations.'
)
BESIDES_STATE = ('activations', 'logits', 'reserve')
LOW_PRECISION_SAVINGS = 'the software keeps only quantized weights or offloads activations'


class Holding(NamedTuple):
    """The peak per-device memory requirement for a group of devices."""

    who: str  # such as 'each worker'
    devices: Sequence[int]
    bytes: Mapping[str, float]  # by purpose
    remedy: str = SPLIT_MODEL_REMEDY  # advice to show if the device has too little memory
    least: bool = False  # whether this is a lower bound, because the placement is not known yet
    avoidable: float = 0.0  # bytes that `LOW_PRECISION_SAVINGS` can free

    @property
    def total(self) -> float:
        """The total bytes per device."""
        return sum(self.bytes.values())

    @property
    def state(self) -> float:
        """The bytes per device without activations and without the framework's reserve."""
        return sum(size for name, size in self.bytes.items() if name not in BESIDES_STATE)

    def __str__(self) -> str:
        parts = [f'{name} {format_bytes(size)}' for name, size in self.bytes.items() if size]
        more = '' if 'activations' in self.bytes else ', excluding activations'
        return f'{self.who} requires {format_bytes(self.total)} at peak ({", ".join(parts)}{more})'


def memory_errors(info: RunInfo, holdings: Iterable[Holding]) -> Iterator[str]:
    """Yield an error message for the first device with insufficient memory, if any.

    Warn instead with `parallelism.check_memory: false`, or if the excess is avoidable. Without a
    plan, which would state how activations are stored, they count as avoidable.
    """
    assert info.devices is not None  # noqa: S101  # callers have a cluster
    assumptions = []
    for holding in holdings:
        for device in holding.devices:
            if (capacity := info.devices.memory[device]) >= holding.total:
                continue
            message = (
                f'Not enough memory: {holding}, but device {device} has '
                f'{format_bytes(float(capacity))}.'
            )
            if holding.total - holding.avoidable <= capacity:
                assumptions.append(f'{message} The run assumes that {LOW_PRECISION_SAVINGS}.')
                continue
            if info.deployment is None and holding.state <= capacity:
                assumptions.append(f'{message} {ASSUMED_FIT} {holding.remedy}')
                continue
            if info.deployment is None or info.deployment.checks_memory:
                yield f'{message} {holding.remedy}'.rstrip()
            else:
                warn(f'{message} The run assumes that it fits.', kind='assumed_value')
            return
    if assumptions:
        warn(assumptions[0], kind='assumed_value')


def moments_of(optimizer: Optimizer | None) -> int:
    """Return the number of state values that an optimizer keeps per parameter.

    Examples
    --------
    >>> from bosphorus.simulator.learning.optimizers.adaptive import adam
    >>> moments_of(adam(lr=0.1))
    2
    """
    if optimizer is None:
        return 0
    if (measured := getattr(optimizer.update, 'moments', None)) is not None:
        return int(measured)
    return sum(np.shape(array) == (3,) for array in optimizer.init(np.zeros(3, np.float32)))


def of_part(
    profile: Profile, parameters: float, moments: int, activations: float | None
) -> dict[str, float]:
    """Return the memory in bytes for the weights, gradients, optimizer state and activations.

    The result covers a part of the model with the given number of *parameters*. *moments* is the
    number of optimizer state values per parameter. *activations* is the number of values kept for
    the backward pass, or None if unknown. Optimizer state is float32, and in half precision it
    includes a float32 master copy of the parameters [1]_.

    References
    ----------
    .. [1] Micikevicius et al., "Mixed Precision Training", ICLR 2018.
    """
    element = profile.element
    sizes = {
        'weights': element * parameters,
        'gradients': element * parameters,
        'optimizer': (moments + (element < ELEMENT)) * ELEMENT * parameters,
    }
    return sizes if activations is None else {**sizes, 'activations': element * activations}


def _of_whole_model(info: RunInfo, moments: int) -> dict[str, float]:
    """Return the memory in bytes of a worker that trains the whole model, by purpose.

    A decoder has the estimate of a parallel plan with one GPU.
    """
    profile, batch_size = info.profile, info.batch or 1
    activations = profile.kept * batch_size if profile.layers else None
    sizes = of_part(profile, profile.parameters or info.parameters or 0, moments, activations)
    sizes['frozen weights'] = profile.element * profile.frozen
    if info.deployment is not None:  # `gpu_holdings` estimates the memory of the plan
        return sizes
    gpu = (info.devices and info.devices.profile) or DeviceProfile(reserved_bytes=0.0)
    if (memory := decoder_memory(profile, gpu, batch_size, moments)) is not None:
        sizes |= {'activations': memory.activations, 'logits': memory.logits}
        if profile.frozen:  # a plan does not count the adapters
            sizes['frozen weights'] = memory.parameters
        else:
            sizes['weights'] = memory.parameters
            sizes |= {'gradients': memory.gradients, 'optimizer': memory.optimizer}
    return sizes | {'reserve': gpu.reserved_bytes}


def of_programs(
    info: RunInfo, calls: Calls, options: Mapping[str, Any], steps: Any, *, sharded: bool
) -> Iterator[Holding]:
    """Yield the memory requirements of an algorithm's workers and servers.

    Parameters
    ----------
    calls : mapping of str to frozenset of str
        The declared calls on each kind of host. Buffers for undeclared calls are not counted.
    options : mapping
        The shared options.
    steps : int
        The local steps per round.
    sharded : bool
        Whether each server keeps a slice of the model.
    """
    assert info.graph is not None  # noqa: S101 - callers have a cluster
    profile = info.profile
    parameters = profile.parameters or info.parameters or 0
    outer = options.get('server_optimizer')
    moments = info.moments + moments_of(outer and outer())
    rule = options.get('aggregation')
    is_linear = rule is not None and rule.catalogue is MIXES and rule.properties.is_linear
    sums_on_arrival = rule is None or is_mean(rule) or is_linear
    trains_locally = steps != 1 or options.get('local_growth', 1.0) > 1
    has_servers = 'server' in calls
    buffers = sum(stage.properties.keeps_residual for stage in options.get('compression', ()))
    buffers += options.get('worker_momentum', 0) > 0
    received = _count_received(info, calls['worker'], options.get('overlay'), sums=sums_on_arrival)
    model_bytes = profile.element * parameters
    worker = {
        **_of_whole_model(info, info.moments if has_servers else moments),
        'error feedback and momentum': ELEMENT * parameters * buffers,
        'model copy for local steps': model_bytes * trains_locally,
        'received vectors': model_bytes * received,
    }
    if 'mix' in calls['worker'] and options.get('compression'):
        # Compressed differences update a public copy of its own model and of the received ones.
        worker['algorithm state'] = model_bytes * (1 + received)
    if has_servers and not trains_locally:  # the servers apply its gradients
        worker['optimizer'] = 0.0
    has_adapters = info.scale.large is not None and profile.frozen
    remedy = ADAPTER_REMEDY if has_adapters else SPLIT_MODEL_REMEDY
    yield Holding('each worker', info.hosts, worker, remedy)
    if has_servers:
        servers = nodes_with(info.graph, 'server') or info.hosts[:1]  # see `Programs.one_server`
        shards = (options.get('shards') or len(servers)) if sharded else 1
        shards_per_server = -(-shards // len(servers))
        server = of_part(profile, parameters * shards_per_server / shards, moments, 0)
        server['gradients'] *= 1 if sums_on_arrival else info.workers
        server['copies'] = options.get('replicas', 0) * (server['weights'] + server['optimizer'])
        yield Holding('each server', servers, server)


def algorithm_state(*, worker: int = 0, server: int = 0) -> Callable[..., Iterator[Holding]]:
    """Return the `memory` property of an algorithm that keeps further vectors of the model's size.

    *worker* and *server* count them, as in ``memory=algorithm_state(worker=1)``.
    """

    def memory(info: RunInfo, **_: Any) -> Iterator[Holding]:
        size = ELEMENT * (info.profile.parameters or info.parameters or 0)
        for who, count in (('each worker', worker), ('each server', server)):
            if count:
                yield Holding(who, (), {'algorithm state': float(count * size)})

    return memory


def with_declared(holdings: Iterable[Holding], declared: Iterable[Holding]) -> Iterator[Holding]:
    """Add the memory that an algorithm declares to the *holdings* of the same devices."""
    by_devices = {holding.who: holding for holding in holdings}
    for extra in declared:
        holding = by_devices.get(extra.who, extra)
        by_devices[extra.who] = holding._replace(bytes={**holding.bytes, **extra.bytes})
    yield from by_devices.values()


def _count_received(info: RunInfo, calls: Collection[str], overlay: Any, *, sums: bool) -> int:
    """Return the number of received vectors that a worker must hold in memory at once.

    *sums* indicates that the worker sums the vectors as they arrive, which requires less memory.
    """
    if 'mix' in calls:
        from bosphorus.simulator.training.basics.overlays.neighbors import first_round

        senders = max(first_round(info, overlay).in_degrees, default=0)
        return min(senders, 1) if sums else senders
    if 'aggregate' in calls:
        return info.servers or (1 if sums else info.workers)
    return info.workers if 'all_reduce' in calls and not sums else 0
