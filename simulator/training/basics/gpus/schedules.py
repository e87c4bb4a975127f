"""The built-in pipeline schedules, which give the order of the passes on each device."""

from __future__ import annotations

from typing import Any, TypeAlias

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.registry.pipelines import PipelineScheduleProperties

PASS = np.dtype([('kind', 'U1'), ('stage', np.int64), ('micro_batch', np.int64)])

Order: TypeAlias = NDArray[Any]
"""The passes of one device in execution order, as an array of `PASS`."""


def _fill_and_drain(devices: int) -> int:
    """Return the idle time of a device: a forward and a backward pass of each other device."""
    return 3 * (devices - 1)


@PipelineScheduleProperties(interleaves=False, bubble=_fill_and_drain)
def gpipe(stages: int, micro_batches: int, devices: int) -> list[Order]:
    """GPipe: run all forward passes, and then all backward passes in reverse order.

    A device stores the activations of all micro-batches.

    References
    ----------
    .. [1] Huang et al., "GPipe: Efficient Training of Giant Neural Networks using Pipeline
       Parallelism", NeurIPS 2019.
    """
    forward = np.arange(micro_batches)
    kinds, order = np.repeat(['F', 'B'], micro_batches), np.append(forward, forward[::-1])
    return [_passes(kinds, device, order) for device in range(devices)]


@PipelineScheduleProperties(is_periodic=True, bubble=_fill_and_drain)
def one_f_one_b(stages: int, micro_batches: int, devices: int) -> list[Order]:
    """1F1B: alternate forward and backward passes after a warm-up.

    With `virtual_stages`, micro-batches move through a device's stages in equal groups. As in
    PyTorch, there are as many groups as fit with at least one micro-batch per device.

    References
    ----------
    .. [1] Narayanan et al., "Efficient Large-Scale Language Model Training on GPU Clusters Using
       Megatron-LM", SC 2021.

    Examples
    --------
    >>> first, _ = one_f_one_b(2, 3, 2)
    >>> ' '.join(f'{kind}{micro_batch}' for kind, _, micro_batch in first)
    'F0 F1 B0 F2 B1 B2'
    """
    virtual = stages // devices
    index = np.arange(micro_batches * virtual)
    size = micro_batches // group_count(micro_batches, devices)
    group, within = np.divmod(index, size * virtual)
    lap, micro_batch = within // size, group * size + within % size
    first_device = _passes(
        np.repeat(['F', 'B'], len(index)),
        np.append(lap, virtual - 1 - lap) * devices,
        np.tile(micro_batch, 2),
    )
    orders = []
    for device in range(devices):
        warm_up = devices - 1 - device
        if virtual > 1:
            warm_up = 2 * warm_up + (virtual - 1) * size
        # Backward pass k follows forward pass k + warm_up.
        order = first_device[np.argsort(np.append(index, index + warm_up + 0.5), kind='stable')]
        order['stage'] += device
        orders.append(order)
    return orders


def group_count(micro_batches: int, devices: int) -> int:
    """Return the number of groups in which an interleaved schedule moves the micro-batches."""
    return max(1, micro_batches // devices)


def _passes(kinds: NDArray[np.str_], stages: Any, micro_batches: Any) -> Order:
    order = np.empty(len(kinds), PASS)
    order['kind'] = kinds
    order['stage'] = stages
    order['micro_batch'] = micro_batches
    return order
