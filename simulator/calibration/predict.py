"""Predictions for training runs and collective calls under a given device profile."""

from __future__ import annotations

from functools import lru_cache
from typing import Any, NamedTuple

import numpy as np

from bosphorus.simulator.calibration.measurements import OPERATIONS, CollectiveRow, TrainingRow
from bosphorus.simulator.cluster.cluster import LinkSettings
from bosphorus.simulator.cluster.devices.profile import DeviceProfile
from bosphorus.simulator.cluster.networking.network import Network
from bosphorus.simulator.training.basics.gpus.costs import Call
from bosphorus.simulator.training.basics.gpus.patterns import GpuNetwork, Rings
from bosphorus.simulator.training.basics.gpus.step import simulate_step
from bosphorus.simulator.training.plans.margins import MemoryVerdict, plan_verdict
from bosphorus.topologies.boxes import gpu_nodes

LINK_LATENCY = 1.25e-6
"""Network link latency in seconds, kept low so that the fitted `hop_seconds` dominates."""


class Bandwidths(NamedTuple):
    """The nominal intra-node and network bandwidths of one GPU, in bytes per second."""

    intra_node: float
    network: float


class Prediction(NamedTuple):
    """The simulated step time, the peak memory of any GPU, and whether the run fits in memory."""

    step_seconds: float
    peak_memory_bytes: float
    fits: bool


def predict_training(row: TrainingRow, constants: DeviceProfile) -> Prediction:
    """Simulate one step of a training run on a `gpu_nodes` cluster."""
    profile = row.profile(constants).on_network(row.network_bandwidth * row.gpus_per_node)
    bandwidths = Bandwidths(row.intra_node_bandwidth, row.network_bandwidth)
    network = _network(row.plan.gpus, row.gpus_per_node, bandwidths)
    step = simulate_step(row.model, row.plan, profile, network)
    fits = _verdict(row, profile, step.memory.total) != 'does not fit'
    return Prediction(step.seconds, step.memory.total, fits)


def prediction_record(row: TrainingRow, constants: DeviceProfile) -> dict[str, Any]:
    """Return the prediction for a training run as plain data, with its memory verdict."""
    prediction = predict_training(row, constants)
    verdict = _verdict(row, row.profile(constants), prediction.peak_memory_bytes)
    return {**prediction._asdict(), 'memory_verdict': verdict}


def _verdict(row: TrainingRow, profile: DeviceProfile, needed: float) -> MemoryVerdict:
    return plan_verdict(row.model, row.plan, profile, needed, profile.memory)


def predict_collective(
    row: CollectiveRow, profile: DeviceProfile, bandwidths: Bandwidths
) -> float | None:
    """Predict the duration of a collective call on an idle `gpu_nodes` cluster.

    The result is None if the collective is not modeled.
    """
    if row.operation not in OPERATIONS or row.gpus < 2:
        return None
    network = _network(row.gpus, row.gpus_per_node, bandwidths)
    rings = Rings(GpuNetwork(network, profile, LinkSettings(), 0), np.arange(row.gpus)[None])
    kind: Any = row.operation
    return rings.seconds(rings.volume([Call(kind, row.size)]))


@lru_cache(maxsize=32)
def _network(gpus: int, per_node: int, bandwidths: Bandwidths) -> Network:
    graph = gpu_nodes(
        workers=gpus, gpus_per_node=per_node, intra_node_bandwidth=bandwidths.intra_node
    )
    return Network.of(graph, hosts=gpus, bandwidth=bandwidths.network, latency=LINK_LATENCY)
