"""The passes of a pipeline schedule: their validity, dependencies, bubble and activations."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import lru_cache
from itertools import product
from numbers import Integral
from typing import Any, NamedTuple, TypeAlias

import numpy as np

from bosphorus.simulator.diagnostics.errors import PlacementError
from bosphorus.simulator.learning.arrays import Integers
from bosphorus.simulator.registry import PIPELINE_SCHEDULES
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training.basics.gpus.plan import ParallelPlan
from bosphorus.simulator.training.basics.gpus.schedules import PASS, Order, group_count

KINDS = 'FBIW'
FORWARD, BACKWARD, INPUT, WEIGHT = range(len(KINDS))
WORK = np.array([1, 2, 1, 1])
"""The duration of each kind of pass, in forward passes."""
STORED = np.array([1, -1, 0, -1])
"""How each kind of pass changes the number of micro-batches whose activations a stage stores."""

Pass: TypeAlias = tuple[str, int, int]


class Passes(NamedTuple):
    """The passes of one pipeline during a step, ordered by device and then by execution.

    Attributes
    ----------
    stage : int array, shape (passes,)
        The device's position in the pipeline.
    kind : int array, shape (passes,)
        An index into `KINDS`.
    chunk, micro_batch : int arrays, shape (passes,)
        A chunk is what a schedule calls a stage: a run of consecutive layers.
    sender, receiver : int arrays, shape (transfers,)
        Pass ``receiver[k]`` needs the activations or gradients of pass ``sender[k]``, which
        is on another device. Senders are in ascending order.
    """

    stage: Integers
    kind: Integers
    chunk: Integers
    micro_batch: Integers
    sender: Integers
    receiver: Integers


def schedule_of(plan: ParallelPlan) -> Choice:
    """Return the schedule of a plan, which may name a built-in one."""
    schedule = plan.schedule
    return _builtin_schedule(schedule) if isinstance(schedule, str) else schedule


_builtin_schedule = lru_cache(PIPELINE_SCHEDULES.choice)


def stage_order(plan: ParallelPlan, stage: int) -> tuple[Integers, Integers, Integers]:
    """Return a device's passes in execution order, as arrays (kind, chunk, micro_batch).

    Raises
    ------
    PlacementError
        If the schedule is invalid.
    """
    order = _orders(schedule_of(plan), plan.chunks, plan.micro_batches, plan.pipeline)[stage]
    kind = sum(index * (order['kind'] == letter) for index, letter in enumerate(KINDS))
    return np.asarray(kind), order['stage'], order['micro_batch']


def pipeline_passes(plan: ParallelPlan) -> Passes:
    """Return the passes of all devices and the transfers between them."""
    orders = [stage_order(plan, stage) for stage in range(plan.pipeline)]
    kind, chunk, micro_batch = np.concatenate(orders, axis=1)
    stage = np.repeat(range(plan.pipeline), [len(kinds) for kinds, _, _ in orders])
    sends = np.flatnonzero(kind != WEIGHT)
    number = np.empty((plan.chunks, 2, plan.micro_batches), np.int64)
    number[chunk[sends], np.sign(kind[sends]), micro_batch[sends]] = sends
    sender = np.append(number[:-1, 0], number[1:, 1])
    receiver = np.append(number[1:, 0], number[:-1, 1])
    order = sender.argsort()
    order = order[stage[sender[order]] != stage[receiver[order]]]
    return Passes(stage, kind, chunk, micro_batch, sender[order], receiver[order])


def bubble_share(plan: ParallelPlan) -> float:
    """Return the fraction of a step that a plan's devices idle with equal stages on free links.

    Examples
    --------
    >>> bubble_share(ParallelPlan(pipeline=4, global_batch_size=9))
    0.25
    """
    schedule, work = schedule_of(plan), 3 * plan.virtual_stages * plan.micro_batches
    is_filled = plan.virtual_stages == 1 or plan.micro_batches >= plan.pipeline
    if schedule.properties.bubble is not None and is_filled:
        idle: int = schedule.properties.bubble(plan.pipeline)
        return idle / (work + idle)
    orders = _orders(schedule, plan.chunks, plan.micro_batches, plan.pipeline)
    return 1 - work / _play([order.tolist() for order in orders], plan.chunks)


def interleaving_error(plan: ParallelPlan, remedy: str) -> str:
    """Return why a plan cannot have its `virtual_stages`, or ''.

    *remedy* is the advice for a number of micro-batches that does not suit the schedule.
    """
    schedule = schedule_of(plan)
    if plan.virtual_stages == 1:
        return ''
    if plan.pipeline == 1 or not schedule.properties.interleaves:
        return (
            'Interleaving requires `schedule: 1f1b` or a custom schedule, and at least 2 stages, '
            f'found `schedule: {schedule.name}` and {plan.pipeline}. Set `virtual_stages: 1`.'
        )
    groups = group_count(plan.micro_batches, plan.pipeline)
    if schedule.properties.is_periodic and plan.micro_batches % groups:
        return (
            f'Interleaving on {plan.pipeline} stages divides the {plan.micro_batches} '
            f'micro-batches into {groups} groups, which must be equal. {remedy}, or set '
            '`virtual_stages: 1`.'
        )
    return ''


@lru_cache(maxsize=32)  # a search tries many plans with the same schedule
def _orders(schedule: Choice, stages: int, micro_batches: int, devices: int) -> list[Order]:
    result = schedule(stages, micro_batches, devices)
    if not schedule.is_custom:
        return list(result)
    try:
        orders = _read_orders(result, stages, micro_batches, devices)
        _check_complete(orders, stages, micro_batches)
        _play(orders, stages)
    except PlacementError as error:
        raise PlacementError(f'The schedule `{schedule.name}` {error}') from None
    return [np.array(order, PASS) for order in orders]


def _read_orders(result: Any, stages: int, micro_batches: int, devices: int) -> list[list[Pass]]:
    """Convert the result of a custom schedule to tuples, and check their form."""
    if not _is_list(result) or len(result) != devices or not all(map(_is_list, result)):
        raise PlacementError(
            f'must return one list of passes for each of the {devices} devices, found '
            f'{result!r:.60}.'
        )
    orders = [[_read_pass(item, stages, micro_batches) for item in order] for order in result]
    if [] in orders:
        raise PlacementError(f'gives device {orders.index([])} no pass. Give it a stage.')
    return orders


def _is_list(value: object) -> bool:
    return isinstance(value, list | tuple | np.ndarray)


def _read_pass(item: Any, stages: int, micro_batches: int) -> Pass:
    match item.tolist() if isinstance(item, np.void) else item:
        case ['F' | 'B' | 'I' | 'W' as kind, Integral() as stage, Integral() as micro_batch]:
            if int(stage) in range(stages) and int(micro_batch) in range(micro_batches):
                return str(kind), int(stage), int(micro_batch)
    raise PlacementError(
        f"has the invalid pass {item!r:.60}. Write (kind, stage, micro_batch), with the kind 'F', "
        f"'B', 'I' or 'W', a stage below {stages} and a micro-batch below {micro_batches}."
    )


def _check_complete(orders: Sequence[Sequence[Pass]], stages: int, micro_batches: int) -> None:
    """Check that every stage is on one device, and that each of its passes occurs once."""
    seen: set[Pass] = set()
    homes: dict[int, int] = {}
    for device, order in enumerate(orders):
        for item in order:
            kind, stage, micro_batch = item
            if homes.setdefault(stage, device) != device:
                raise PlacementError(
                    f'runs {item} on device {device}, but stage {stage} is on device '
                    f'{homes[stage]}. Keep the passes of a stage on one device.'
                )
            parts = {(part, stage, micro_batch) for part in ('IW' if kind == 'B' else kind)}
            if parts & seen:
                raise PlacementError(
                    f"repeats work in {item}. Run 'F' once, and either 'B' or both 'I' and 'W'."
                )
            seen |= parts
    for stage, micro_batch in product(range(stages), range(micro_batches)):
        if missing := ''.join(kind for kind in 'FIW' if (kind, stage, micro_batch) not in seen):
            item = 'B' if missing == 'IW' else missing[0], stage, micro_batch
            raise PlacementError(f'omits the pass {item}. Add it to the device of stage {stage}.')


def _play(orders: Sequence[Sequence[Pass]], stages: int) -> int:
    """Return the duration of a step in forward passes, with equal stages on free links."""
    work = dict(zip(KINDS, WORK.tolist(), strict=True))
    ends: dict[Pass, int] = {}
    waiting: dict[Pass, list[int]] = {}
    turns, clocks, runnable = [0] * len(orders), [0] * len(orders), [*range(len(orders))]
    while runnable:
        device = runnable.pop()
        while turns[device] < len(orders[device]):
            kind, stage, micro_batch = item = orders[device][turns[device]]
            needs = [*_inputs(item, stages)]
            if missing := [need for need in needs if need not in ends]:
                waiting.setdefault(missing[0], []).append(device)
                break
            clocks[device] = max([clocks[device], *map(ends.__getitem__, needs)]) + work[kind]
            turns[device] += 1
            result = 'I' if kind == 'B' else kind, stage, micro_batch
            ends[result] = clocks[device]
            runnable += waiting.pop(result, [])
    if waiting:
        needs_of = {device: need for need, devices in waiting.items() for device in devices}
        homes = {stage: device for device, order in enumerate(orders) for _, stage, _ in order}
        device = min(needs_of)
        for _ in orders:  # other devices merely wait for those on the cycle
            device = homes[needs_of[device][1]]
        kind, stage, micro_batch = needs_of[device]
        raise PlacementError(
            f'deadlocks: device {device} cannot start {orders[device][turns[device]]}, which needs '
            f'the {"forward" if kind == "F" else "backward"} pass of micro-batch {micro_batch} in '
            f'stage {stage}. Change the order of the passes.'
        )
    return max(clocks)


def _inputs(item: Pass, stages: int) -> Iterator[Pass]:
    """Yield the passes that must precede a pass. 'I' stands for a whole backward pass too."""
    kind, stage, micro_batch = item
    if kind == 'W':
        yield 'I', stage, micro_batch
    elif kind != 'F':
        yield 'F', stage, micro_batch
        if stage < stages - 1:
            yield 'I', stage + 1, micro_batch
    elif stage:
        yield 'F', stage - 1, micro_batch
