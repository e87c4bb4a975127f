"""The range of step times in which most real runs on GPUs fall.

A simulated step is split into parts, and each part is multiplied by a fast and a slow factor.
docs/validation.md gives the evidence for the factors.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, NamedTuple

import numpy as np

from bosphorus.simulator.assembly.speeds import sample_flops
from bosphorus.simulator.cluster.cluster import Cluster
from bosphorus.simulator.keys.schema import Scenario
from bosphorus.simulator.results.expected_errors import (
    ASSUMED_RATE,
    ERROR_WITH_TCP,
    ERROR_WITHOUT_TCP,
    NETWORK_BOUND_ERROR,
    RANGE_MEANING,
)
from bosphorus.simulator.training import Experiment
from bosphorus.topologies.boxes import PCIE_EFFICIENCY, TCP_BANDWIDTH


class Factors(NamedTuple):
    """The real duration over the simulated one, at the two ends of the range."""

    fast: float
    slow: float


MEASURED_STEP = Factors(0.96, 1.12)
PRESET_STEP = Factors(0.75, 1.4)
ROUGH_ESTIMATE = Factors(1 / 3, 3.0)
EXPOSED_COMMUNICATION = Factors(0.65, 2.0)
HIDDEN_TCP = Factors(0.0, 1.5)
"""Real runs hide far less of their TCP traffic behind the backward pass than simulated ones."""

DECISIVE_FRACTION = 0.1  # of a step
# Of a step. Every held-out cluster without TCP waits less for communication, so their error does
# not describe a run that waits more.
MAX_MEASURED_EXPOSURE = 0.2
NEAR_BOTTLENECK = 0.8  # of the time of the busiest link

TRANSPORT_ERROR = (
    "Given one GPU's measured step, the error on real clusters {transport} had {error}; this split "
    'by transport was chosen after the errors were known.'
)
UNMEASURED_REGIME = (
    'Communication takes much of this step. On the real clusters that served for no fitting, all '
    "runs whose measured step was over 1.5 times one GPU's used TCP, and their error had a median "
    f'of {NETWORK_BOUND_ERROR} %.'
)
RING_ON_TWO_MACHINES = (
    'On two machines, `auto` takes a tree, but most published runs took about as long as a ring; '
    "the range includes the ring's time."
)
MEASURE_TCP = (
    f'{ASSUMED_RATE} TCP rate of {8e-9 * TCP_BANDWIDTH:g} Gb/s per machine decides this result, '
    'and caps the gain from more bandwidth: measure it with `iperf3 -P 8`, and set '
    '`{key}.tcp_bandwidth`.'
)
MEASURE_PCIE = (
    f'{ASSUMED_RATE} PCIe rate decides this result: measure the bus bandwidth of one machine with '
    'nccl-tests, and set it as `{key}.intra_node_bandwidth`{efficiency}.'
)


class LinkSeconds(NamedTuple):
    """The time per round for which the busiest link of each kind transmits."""

    intra_node: float
    tcp_limit: float
    network: float

    @property
    def between_nodes(self) -> float:
        """The time of the busiest link outside the machines."""
        return max(self.tcp_limit, self.network)


class Step(NamedTuple):
    """A simulated round and its parts, in seconds.

    `compression` is 0 unless its time is an estimate. `exposed` is the communication that the
    busiest worker waits for, and `hidden_tcp` the rest of the time that TCP transmits.
    """

    seconds: float
    compute: float
    compression: float
    exposed: float
    hidden_tcp: float
    ring_delay: float
    links: LinkSeconds


def split_step(
    scenario: Scenario, experiment: Experiment, seconds: float, *, estimates_compression: bool
) -> Step:
    """Split a round of *seconds* by the totals of the devices and links, which need no traces."""
    cluster, board = experiment.cluster, experiment.scoreboard
    rounds = board.rounds + (board.now - board.last_round_at) / seconds
    busy = min(seconds, float(cluster.fabric.devices['busy'][experiment.workers].max()) / rounds)
    compute = busy
    if estimates_compression and scenario.cluster.stragglers.properties.is_nominal:
        compute = min(busy, _gradient_seconds(scenario, experiment))
    links = _link_seconds(cluster, rounds)
    exposed = seconds - busy
    if _has_other_waits(scenario, experiment):
        # At most, sending and receiving take turns on every link.
        exposed = min(exposed, 2 * (links.intra_node + links.between_nodes))
    hidden_tcp = max(0.0, links.between_nodes - exposed) if scenario.cluster.tcp else 0.0
    ring_delay = experiment.ring_delay.seconds / board.rounds
    return Step(seconds, compute, busy - compute, exposed, hidden_tcp, ring_delay, links)


def step_range(step: Step, compute: Factors) -> dict[str, Any]:
    """Return the summary's `step_range`, for a step of one GPU that is known within *compute*.

    Its `cases` combine each end for the GPUs with each end for the network, so that two runs can
    be compared under the same assumption.
    """
    waiting = step.seconds - step.compute - step.compression - step.exposed
    on_gpus = step.compute * np.array(compute) + step.compression * np.array(ROUGH_ESTIMATE)
    exposed = step.exposed * np.array(EXPOSED_COMMUNICATION)
    exposed[1] = max(exposed[1], step.exposed + step.ring_delay)
    on_network = exposed + step.hidden_tcp * np.array(HIDDEN_TCP)
    cases = {
        f'{gpus}_gpus_{network}_network': float(waiting + gpu_seconds + network_seconds)
        for gpus, gpu_seconds in zip(Factors._fields, on_gpus, strict=True)
        for network, network_seconds in zip(Factors._fields, on_network, strict=True)
    }
    ends = {'low': min(cases.values()), 'high': max(cases.values())}
    ring = {'ring': step.seconds + step.ring_delay} if step.ring_delay else {}
    return {'seconds': step.seconds, **ends, **ring, 'cases': cases}


def range_notes(scenario: Scenario, step: Step) -> Iterator[str]:
    """Yield sentences on the range, and on the assumptions that decide the step time."""
    yield RANGE_MEANING
    if scenario.cluster.tcp and step.links.between_nodes:
        yield TRANSPORT_ERROR.format(transport='with TCP', error=ERROR_WITH_TCP)
    elif step.exposed > MAX_MEASURED_EXPOSURE * step.seconds:
        yield UNMEASURED_REGIME
    else:
        yield TRANSPORT_ERROR.format(transport='without TCP', error=ERROR_WITHOUT_TCP)
    if step.ring_delay > DECISIVE_FRACTION * step.seconds:
        yield RING_ON_TWO_MACHINES
    if step.exposed < DECISIVE_FRACTION * step.seconds:
        return
    topology, links = scenario.cluster.topology, step.links
    key = f'cluster.topology.{topology.name}'
    decisive = max(NEAR_BOTTLENECK * max(links), DECISIVE_FRACTION * step.seconds)
    if links.tcp_limit > decisive and (note := assumed_tcp_note(scenario)):
        yield note
    efficiency = topology.options.get('pcie_efficiency')
    has_default_efficiency = efficiency in (None, PCIE_EFFICIENCY)
    if scenario.cluster.has_pcie and has_default_efficiency and links.intra_node > decisive:
        clause = ', with `pcie_efficiency: 1`' if efficiency else ''
        yield MEASURE_PCIE.format(key=key, efficiency=clause)


def assumed_tcp_note(scenario: Scenario) -> str:
    """Return the sentence for a run that the limit of TCP decides, or '' if the user set it."""
    topology = scenario.cluster.topology
    is_assumed = topology.options.get('tcp_bandwidth') == TCP_BANDWIDTH
    return MEASURE_TCP.format(key=f'cluster.topology.{topology.name}') if is_assumed else ''


def _has_other_waits(scenario: Scenario, experiment: Experiment) -> bool:
    """Return whether even the busiest worker may wait for something other than the network."""
    cluster = scenario.cluster
    loads_data = 'input_samples_per_second' in experiment.cluster.graph.graph
    has_stragglers = not cluster.stragglers.properties.is_nominal
    return bool(loads_data or has_stragglers or cluster.faults or scenario.adversary)


def _gradient_seconds(scenario: Scenario, experiment: Experiment) -> float:
    """Return the time in which the slowest worker processes its part of a round's samples."""
    assert scenario.learning is not None  # noqa: S101 - only training has a step
    board, workers = experiment.scoreboard, experiment.workers
    samples = board.samples / board.rounds / len(workers)
    speed = float(experiment.cluster.devices.speed[workers].min())
    return samples * sample_flops(scenario.learning, experiment.learning.model) / speed


def _link_seconds(cluster: Cluster, rounds: float) -> LinkSeconds:
    network = cluster.network
    seconds = cluster.fabric.links['bytes'] / network.bandwidth / rounds
    edges = np.arange(len(seconds)) // 2
    is_inside, is_limit = (
        np.isin(edges, [edge for edge, data in network.attributes.items() if data.get(kind)])
        for kind in ('intra_node', 'tcp_limit')
    )
    kinds = is_inside, is_limit, ~is_inside & ~is_limit
    return LinkSeconds(*(float(seconds[kind].max(initial=0.0)) for kind in kinds))
