"""A closed-form estimate of the step time, fast enough for fitting device profiles.

It is built from the simulator's cost functions. The constants of the profile may be arrays, which
gives one estimate per candidate.
"""

from __future__ import annotations

from collections.abc import Iterable

import numpy as np

from simulator.calibration.measurements import TrainingRow
from simulator.cluster.device_profile import DeviceProfile
from simulator.collectives.tuning import Links, Numbers, call_seconds, regular_links
from simulator.training.plans.costs import Call, activation_bytes, pass_cost, update_cost

__all__ = ['estimate_step_seconds']


def estimate_step_seconds(row: TrainingRow, constants: DeviceProfile) -> Numbers:
    """Estimate the step time of a training run in closed form.

    Contention between tensor, pipeline and data-parallel traffic is ignored.
    """
    model, plan, profile = row.model, row.plan, row.profile(constants)
    tensor = _links(row, profile, plan.tensor, stride=1)
    data = _links(row, profile, plan.data, stride=plan.tensor)

    def pass_seconds(chunk: int, backward: bool) -> Numbers:
        cost = pass_cost(
            model, plan, profile, chunk, backward, lambda call: _seconds([call], tensor, profile)
        )
        busy = cost.seconds + _seconds(cost.tensor, tensor, profile)
        return _overlap_times(busy, _seconds(cost.data, data, profile), profile.sharded_exposed)

    layers = plan.chunk_layers(model.num_layers)
    last = plan.chunks - 1
    backward = pass_seconds(last, True)
    slowest = total = pass_seconds(last, False) + backward
    sends = 0.0
    if plan.pipeline > 1:
        longest = int(np.argmax(layers[:-1]))
        backward = pass_seconds(longest, True)
        per_layer = (pass_seconds(longest, False) + backward) / max(layers[longest], 1)
        logits = total - layers[-1] * per_layer
        per_stage = [sum(layers[stage :: plan.pipeline]) for stage in range(plan.pipeline)]
        slowest = np.maximum(max(per_stage) * per_layer, per_stage[-1] * per_layer + logits)
        total = model.num_layers * per_layer + logits
        sends = 2 * (plan.pipeline - 1) * _send_seconds(row, profile)
        sends *= 1 + (plan.micro_batches - 1) / plan.pipeline * (plan.virtual_stages == 1)
    passes = plan.micro_batches * slowest + (total - slowest) / plan.virtual_stages

    update = update_cost(model, plan, profile, 0)
    gradients = _seconds(update.gradients, data, profile)
    exposed = _overlap_times(backward, gradients, profile.gradient_exposed) - backward
    return passes + sends + exposed + update.seconds + _seconds(update.parameters, data, profile)


def _links(row: TrainingRow, profile: DeviceProfile, members: int, stride: int) -> Links:
    per_node = min(max(row.gpus_per_node // stride, 1), members)
    return regular_links(
        members, per_node, row.intra_node_bandwidth, row.network_bandwidth, profile
    )


def _seconds(calls: Iterable[Call], links: Links, profile: DeviceProfile) -> Numbers:
    return sum(
        call.repeats * call_seconds(call.kind == 'all_reduce', call.size, links, profile)
        for call in calls
    )


def _overlap_times(busy: Numbers, communication: Numbers, exposed: Numbers) -> Numbers:
    return np.maximum(busy, (1 - exposed) * communication) + exposed * communication


def _send_seconds(row: TrainingRow, profile: DeviceProfile) -> Numbers:
    bandwidth = row.network_bandwidth * profile.network_efficiency
    if row.plan.gpus <= row.gpus_per_node:
        bandwidth = row.intra_node_bandwidth * profile.intra_node_efficiency
    return activation_bytes(row.model, row.plan) / bandwidth
