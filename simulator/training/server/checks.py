"""What is known before a parameter server run: option errors, stalls and traffic."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from simulator.diagnostics.errors import ScenarioError
from simulator.registry import CLOCKS
from simulator.signatures import Choice
from simulator.training.run_info import ELEMENT, RunInfo
from simulator.training.server.policies import Standing, clock_rule

BSP = CLOCKS.choice('bsp')


def is_asynchronous(
    workers: int, *, sync: Choice = BSP, buffer: int | None = None, **_: Any
) -> bool:
    """Return whether the workers run without a barrier."""
    return not clock_rule(sync, workers, buffer).synchronous


def tolerates_withheld(info: RunInfo, *, sync: Choice, buffer: int | None, **_: Any) -> int | None:
    """Return how many workers can withhold their gradients without a stall, or None for any."""
    rule = clock_rule(sync, info.workers, buffer)
    if rule.timeout is not None:
        return None
    far_ahead = Standing(finished=info.rounds or 10**9, slowest=0, lag=10**9)
    if rule.may_proceed is not None and not rule.may_proceed(far_ahead):
        return 0
    return info.workers - (buffer or rule.collects)


def check(
    info: RunInfo, *, sync: Choice, buffer: int | None, buffer_staleness: int | None, **_: Any
) -> Iterator[str]:
    """Yield an error if `sync` and `buffer` conflict with each other or with the worker count."""
    try:
        rule = sync(info.workers)
    except ScenarioError as error:  # the sync rule requires more workers than exist
        yield error.messages
        return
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


def predict(info: RunInfo, *, sync: Choice, shards: int | None, **options: Any) -> dict[str, float]:
    """Predict the total bytes and messages of a BSP run with a known number of rounds.

    Each worker transfers two model-sized vectors per round.
    """
    if info.rounds is None or info.parameters is None or not sync.properties.synchronous:
        return {}
    if any(options.get(name) for name in ('compression', 'compression_down', 'replicas')):
        return {}
    passes = 2 * info.workers * info.rounds
    return {
        'bytes': passes * info.parameters * ELEMENT * info.scale.bytes,
        'messages': float(passes * (shards or info.servers)),
    }
