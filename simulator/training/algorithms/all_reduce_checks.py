"""Validate the options of algorithms that all-reduce, and predict their traffic."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from bosphorus.simulator.collectives import chunk_sizes
from bosphorus.simulator.collectives.auto import AutoSchedule
from bosphorus.simulator.collectives.declared import rank_count_problem
from bosphorus.simulator.collectives.pipelined import count_flows
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training.basics.exchange_rules import fits_exchange, gathering
from bosphorus.simulator.training.basics.option_checks import uses_low_rank
from bosphorus.simulator.training.basics.prediction.buckets import sums_tensors, timed_buckets
from bosphorus.simulator.training.basics.prediction.collective_plan import Collective, total_bytes
from bosphorus.simulator.training.basics.run_info import ELEMENT, RunInfo


def validate_options(
    *, wait_for: int | str | None, late: str, buckets: int | str, **options: Any
) -> None:
    """Raise a `ValueError` if the all-reduce options conflict."""
    if late == 'apply' and wait_for is None:
        raise ValueError('`late: apply` requires `wait_for`. Set `wait_for` or remove `late`.')
    if isinstance(wait_for, str) and late != 'apply':
        raise ValueError(
            f'`wait_for: {wait_for}` is eager-SGD, which applies late gradients. Set `late: apply`.'
        )
    fits_exchange(**options)
    one_step = (options['local_steps'], options['local_growth']) == (1, 1.0)
    low_rank = uses_low_rank(options)
    conflicts = {
        f'`{low_rank}` requires the whole gradient unless its factors are summed in transit': (
            bool(low_rank) and not sums_tensors(**options)
        ),
        '`wait_for` selects workers by when their gradient is complete': wait_for is not None,
        (
            'this requires a single backward pass per round (`local_steps: 1` and no '
            '`local_growth`)'
        ): not one_step,
    }
    setting, remedy = f'`buckets: {buckets}`', 'Set `buckets: 1`.'
    if options.get('bucket_cap_mb') is not None:
        setting, remedy = '`bucket_cap_mb`', 'Remove `bucket_cap_mb`.'
    elif buckets in (1, 'auto'):
        return
    for reason, applies in conflicts.items():
        if applies:
            raise ValueError(
                f'{setting} sends parts of the gradient before it is complete, but {reason}. '
                f'{remedy}'
            )


def check_worker_counts(info: RunInfo, **options: Any) -> Iterator[str]:
    """Yield an error if `wait_for`, `group` or `quorum` exceeds the number of workers.

    The same holds if all workers take part in an `algorithm` that does not support so many.
    """
    has_all_workers = 'algorithm' in options and not options.get('group')
    if has_all_workers and (problem := rank_count_problem(options['algorithm'], info.workers)):
        yield problem
    for name in ('wait_for', 'group', 'quorum'):
        count = options.get(name)
        if isinstance(count, int) and count > info.workers:
            yield (
                f'`{name}` must be at most the number of workers ({info.workers}), found {count}.'
            )


def predict_traffic(
    info: RunInfo, *, algorithm: Choice, aggregation: Choice, **options: Any
) -> dict[str, float]:
    """Predict the total bytes and messages of an all-reduce run.

    The result is empty unless the number of rounds is known and every round waits for all workers.
    """
    if options.get('wait_for') not in {None, info.workers} or options['compression']:
        return {}
    buckets = options.get('fragments') or options.get('buckets', 1)
    if info.rounds is None or info.parameters is None or buckets == 'layers':
        return {}
    timed = []
    if info.model is not None and options.get('wait_for') is None:
        timed = timed_buckets(info.model, info.scale.large, aggregation=aggregation, **options)
    if options.get('bucket_cap_mb') is not None and not timed:
        return {}
    parts = chunk_sizes(info.parameters, 1 if buckets == 'auto' else buckets, whole=True).tolist()
    size = info.parameters / len(parts) * ELEMENT * info.scale.bytes
    group = Collective(info, algorithm, size=size)
    schedule = group.schedule
    chunks_are_vectors = False
    if not aggregation.properties.is_mean:
        schedule, from_owners = gathering(schedule, group.ranks, algorithm)
        chunks_are_vectors = not from_owners
    if timed and isinstance(schedule, AutoSchedule):  # it chooses its algorithm per bucket
        elements = sum(bucket.elements for bucket in timed)
        parts = [
            chunk_sizes(info.parameters * b.elements / elements, schedule.chunks) for b in timed
        ]
    elif not chunks_are_vectors:
        whole = not info.scale.is_proxy
        parts = [chunk_sizes(part, schedule.chunks, whole=whole) for part in parts]
    element = ELEMENT * info.scale.bytes
    sent = sum(total_bytes(info, group.devices, schedule, element * sizes) for sizes in parts)
    messages = len(schedule)
    if isinstance(schedule, AutoSchedule) and info.graph is not None:  # one message per flow
        messages = count_flows(info.graph, group.devices)
    return {
        'bytes': info.rounds * sent,
        'messages': float(info.rounds * messages * len(timed or parts)),
    }
