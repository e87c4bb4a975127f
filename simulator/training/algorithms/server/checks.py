"""What is known before a parameter server run: option errors, stalls and traffic."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any

from bosphorus.simulator.compression import compose_stages
from bosphorus.simulator.diagnostics.errors import ScenarioError
from bosphorus.simulator.registry import CLOCKS
from bosphorus.simulator.registry.formula import Formula
from bosphorus.simulator.registry.message_load import MessageLoad
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training.algorithms.server.policies import clock_rule
from bosphorus.simulator.training.basics.clock_rule import ClockRule, Standing
from bosphorus.simulator.training.basics.option_checks import uses_low_rank
from bosphorus.simulator.training.basics.options import MEAN
from bosphorus.simulator.training.basics.prediction.approximate import Approximate
from bosphorus.simulator.training.basics.run_info import ELEMENT, RunInfo
from bosphorus.simulator.training.runtime.messaging.pipelines import stripes, workers_by_machine

BSP = CLOCKS.choice('bsp')


def server_policy(
    workers: int, *, sync: Choice = BSP, buffer: int | None = None, **_: Any
) -> ClockRule:
    """Return the synchronization policy that the server's options select."""
    return clock_rule(sync, workers, buffer)


def is_asynchronous(workers: int, **options: Any) -> bool:
    """Return whether the workers run without a barrier."""
    return not server_policy(workers, **options).synchronous


def waits_for_all(info: RunInfo, **options: Any) -> bool:
    """Return whether each update uses the gradients of all workers, however late they are."""
    policy = server_policy(info.workers, **options)
    return policy.synchronous and policy.collects == info.workers and policy.timeout is None


def gradients_per_update(info: RunInfo, *, sync: Choice, buffer: int | None, **_: Any) -> int:
    """Return the number of gradients that an update requires."""
    return buffer or clock_rule(sync, info.workers, buffer).collects


def validate_buckets(*, compression: Sequence[Choice], **options: Any) -> None:
    """Raise a `ValueError` if the workers cannot send a gradient before it is complete."""
    if not uses_buckets(**options):
        return
    if (options['local_steps'], options['local_growth']) != (1, 1.0):
        reason = 'this requires one backward pass per round (`local_steps: 1`, no `local_growth`)'
    else:
        reason = _needs_whole_gradient(compression)
    if reason:
        raise ValueError(_bucket_conflict(reason, **options))


def _needs_whole_gradient(compression: Sequence[Choice]) -> str:
    """Return the reason why a server does not support buckets with *compression*, or ''."""
    if not compression:
        return ''
    if name := uses_low_rank({'compression': compression}):
        return f'a server gets the factors of {name} in one message'
    compressor = compose_stages(compression, shapes=[(1, 1)])
    names = ', '.join(stage.name for stage in compression)
    if compressor.promises.incremental:
        return f'with {names}, a server keeps one estimate of each whole gradient'
    sizes = {compressor.size(4096, step) for step in (0, 10**6)}
    if None in sizes or len(sizes) > 1:
        return f'a server requires buckets of a fixed size, which {names} does not produce'
    return ''


def uses_buckets(*, buckets: int | str = 1, bucket_cap_mb: float | None = None, **_: Any) -> bool:
    """Return whether the options ask for more than one bucket."""
    return buckets != 1 or bucket_cap_mb is not None


def _bucket_conflict(
    reason: str, *, buckets: int | str, bucket_cap_mb: float | None, **_: Any
) -> str:
    setting = f'`buckets: {buckets}`' if bucket_cap_mb is None else '`bucket_cap_mb`'
    return f'{setting} sends parts of the gradient before it is complete, but {reason}. Remove it.'


def tolerates_withheld(info: RunInfo, *, sync: Choice, buffer: int | None, **_: Any) -> int | None:
    """Return how many workers can withhold their gradients without a stall, or None for any."""
    rule = clock_rule(sync, info.workers, buffer)
    if rule.timeout is not None:
        return None
    far_ahead = Standing(finished=info.rounds or 10**9, slowest=0, lag=10**9)
    if rule.may_proceed is not None and not rule.may_proceed(far_ahead):
        return 0
    return info.workers - (buffer or rule.collects)


def if_withheld(*, sync: Choice, buffer: int | None, **_: Any) -> str:
    """Return the remedy for a run that stalls because workers send nothing."""
    if sync.properties.synchronous:
        return 'Set a timeout, as in `sync: {bsp: {timeout: 1 s}}`, or wait for fewer gradients.'
    if buffer:
        return 'Use `sync: asp` with a `buffer` that the other workers can fill.'
    return 'Use `sync: asp`, or `backup` with a `wait_for` that the other workers can meet.'


def check(
    info: RunInfo, *, sync: Choice, buffer: int | None, buffer_staleness: int | None, **options: Any
) -> Iterator[str]:
    """Yield an error if `sync` conflicts with `buffer`, `buckets` or the worker count."""
    try:
        rule = sync(info.workers)
    except ScenarioError as error:  # the sync rule requires more workers than exist
        yield error.messages
        return
    if uses_buckets(**options) and is_asynchronous(info.workers, sync=sync, buffer=buffer):
        reason = f'a server supports this only with `bsp` or `backup`, found `sync: {sync.name}`'
        yield _bucket_conflict(reason, **options)
    if rule.cancels and (setting := _prevents_canceling(info, **options)):
        yield (
            f'`late: cancel` cannot stop a step that uses {setting}. Remove that, or use '
            '`late: drop`.'
        )
    if buffer is None:
        if buffer_staleness is not None:
            yield (
                '`buffer_staleness` requires `buffer`. Set `buffer` or remove `buffer_staleness`.'
            )
    elif rule.synchronous:
        reason = f'{sync.name} already collects {rule.collects} gradients per update'
        yield f'`buffer` requires an asynchronous `sync` mode, but {reason}. Remove `buffer`.'
    elif buffer > info.workers:
        yield (f'`buffer` must be at most the number of workers ({info.workers}), found {buffer}.')


def _prevents_canceling(info: RunInfo, **options: Any) -> str:
    """Return a setting under which a step consists of several operations, or ''."""
    if uses_buckets(**options):
        return '`buckets`' if options['bucket_cap_mb'] is None else '`bucket_cap_mb`'
    if info.node_grouping is not None:
        return '`cluster.worker_per_node`'
    if info.graph is not None and info.graph.graph.get('input_samples_per_second') is not None:
        return "the topology's `input_samples_per_second`"
    return ''


def predict(info: RunInfo, *, sync: Choice, shards: int | None, **options: Any) -> dict[str, float]:
    """Predict the total bytes and messages of a BSP run with a known number of rounds.

    Each worker transfers two model-sized vectors per round. Sums within machines move some of these
    bytes from the network to the links inside the machines.
    """
    if info.rounds is None or info.parameters is None or not sync.properties.synchronous:
        return {}
    if any(options.get(name) for name in ('compression', 'compression_down', 'replicas')):
        return {}
    passes = 2 * info.workers * info.rounds
    predicted = {'bytes': passes * info.parameters * ELEMENT * info.scale.bytes}
    is_mean = options.get('aggregation', MEAN).properties.is_mean
    machines = workers_by_machine(info.graph) if is_mean and info.graph else []
    if not uses_buckets(**options):
        flows = _count_flows(info.workers, machines, shards or info.servers)
        messages = 2.0 * info.rounds * flows
        # An attacker that delays its gradient leaves the sum of its machine.
        predicted['messages'] = Approximate(messages) if machines and info.byzantine else messages
    return predicted


def bytes_formulas(**_: Any) -> list[Formula]:
    """Return the traffic of R rounds in which n workers each pull and push N bytes."""
    return [Formula('2 R n N', lambda R, n, N: 2 * R * n * N)]


def message_load(
    info: RunInfo, _predicted: float, *, shards: int | None, **options: Any
) -> MessageLoad:
    """Return the load of workers that exchange one model and one gradient with each server."""
    flows = info.workers * (shards or info.servers)
    return MessageLoad(
        point_to_point=2.0 * flows * (info.rounds or 0),
        concurrent_flows=0 if waits_for_all(info, **options) else flows,
        remedy='Use fewer servers',
    )


def _count_flows(workers: int, machines: Sequence[Sequence[int]], shards: int) -> int:
    """Return the number of transfers in one push of all workers.

    A worker on one of the *machines* sends one per stripe of each shard, and any other one per
    shard.
    """
    flows = (workers - sum(map(len, machines))) * shards
    for gpus in map(len, machines):
        flows += gpus * sum(len(list(stripes(gpus, shard, shards))) for shard in range(shards))
    return flows
