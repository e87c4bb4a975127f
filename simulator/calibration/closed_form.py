"""A closed-form estimate of the step time, fast enough for fitting device profiles.

It is built from the simulator's cost functions. The constants of the profile may be arrays, which
gives one estimate per candidate.
"""

from __future__ import annotations

from collections.abc import Iterable
from functools import reduce

import numpy as np

from bosphorus.simulator.calibration.measurements import TrainingRow
from bosphorus.simulator.cluster.devices.profile import DeviceProfile
from bosphorus.simulator.collectives.tuning import Numbers, call_seconds, regular_links
from bosphorus.simulator.training.basics.gpus.chunks import model_chunks
from bosphorus.simulator.training.basics.gpus.costs import (
    Call,
    activation_bytes,
    pass_cost,
    tensor_exposed,
    update_cost,
)
from bosphorus.simulator.training.basics.gpus.data_overlap import gradient_exposed, sharded_exposed
from bosphorus.simulator.training.basics.gpus.exchange import copies_to_node, copies_within_node


def estimate_step_seconds(row: TrainingRow, constants: DeviceProfile) -> Numbers:
    """Estimate the step time of a training run in closed form.

    Contention between the kinds of traffic is ignored.
    """
    model, plan, profile = row.model, row.plan, row.profile(constants)

    def traffic(calls: Iterable[Call]) -> Numbers:
        return sum(call.repeats * _call_seconds(row, profile, call) for call in calls)

    def pass_seconds(chunk: int, backward: bool) -> Numbers:
        cost = pass_cost(model, plan, profile, chunk, backward, lambda call: traffic([call]))
        products, attention = cost.seconds - cost.attention_seconds, cost.attention_seconds
        busy = _overlap_times(products, traffic(cost.tensor), tensor_exposed(plan, profile))
        busy = busy + _overlap_times(attention, traffic(cost.context), profile.context_exposed)
        busy = busy + traffic(cost.expert)
        sharded = traffic(cost.data)
        fraction = sharded_exposed(model, plan, profile, chunk, busy, sharded)
        return _overlap_times(busy, sharded, fraction)

    chunks = model_chunks(model, plan)
    numbers = {chunk: number for number, chunk in enumerate(chunks)}
    backward = {chunk: pass_seconds(number, True) for chunk, number in numbers.items()}
    both = {chunk: pass_seconds(numbers[chunk], False) + backward[chunk] for chunk in numbers}
    stages = [
        sum(both[chunk] for chunk in chunks[stage :: plan.pipeline])
        for stage in range(plan.pipeline)
    ]
    slowest, total = reduce(np.maximum, stages), sum(stages)
    sends = 2 * (plan.pipeline - 1) * _send_seconds(row, profile)
    sends *= 1 + (plan.micro_batches - 1) / plan.pipeline * (plan.virtual_stages == 1)
    passes = plan.micro_batches * slowest + (total - slowest) / plan.virtual_stages
    if plan.micro_batches < plan.pipeline:  # too few to fill the bubble by interleaving
        passes = total + (plan.micro_batches - 1) * slowest / plan.virtual_stages

    update, last = update_cost(model, plan, profile, 0), backward[chunks[0]]
    gradients = traffic(update.gradients)
    fraction = gradient_exposed(model, plan, profile, 0, last, gradients)
    exposed = _overlap_times(last, gradients, fraction) - last
    return passes + sends + exposed + update.seconds + traffic(update.parameters)


def _call_seconds(row: TrainingRow, profile: DeviceProfile, call: Call) -> Numbers:
    plan = row.plan
    members, stride = {
        'tensor': (plan.tensor, 1),
        'context': (plan.context, plan.tensor),
        'data': (plan.replicas, plan.tensor),
        'expert': (plan.expert_gpus, 1),
        'expert_data': (plan.expert_replicas, plan.expert_gpus),
    }[call.group]
    per_node = min(max(row.gpus_per_node // stride, 1), members)
    intra_node, network = row.intra_node_bandwidth, row.network_bandwidth
    if call.kind != 'all_to_all':
        links = regular_links(members, per_node, intra_node, network, profile)
        return call_seconds(call.kind == 'all_reduce', call.size, links, profile)
    top_k = row.model.top_k
    inside = copies_within_node(plan, top_k, per_node) / intra_node / profile.intra_node_efficiency
    across = (members / per_node - 1) * copies_to_node(plan, top_k, per_node)
    across = across / network / profile.network_efficiency
    return call.size * np.maximum(inside, across) + profile.call_seconds


def _overlap_times(busy: Numbers, communication: Numbers, exposed: Numbers) -> Numbers:
    return np.maximum(busy, (1 - exposed) * communication) + exposed * communication


def _send_seconds(row: TrainingRow, profile: DeviceProfile) -> Numbers:
    bandwidth = row.network_bandwidth * profile.network_efficiency
    if row.plan.gpus <= row.gpus_per_node:
        bandwidth = row.intra_node_bandwidth * profile.intra_node_efficiency
    return activation_bytes(row.model, row.plan) / bandwidth
