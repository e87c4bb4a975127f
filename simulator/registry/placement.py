"""Registries of operation graphs, device placement methods and schedulers."""

from __future__ import annotations

from dataclasses import dataclass

from bosphorus.simulator.signatures import Catalogue, Properties

OPERATION_GRAPHS = Catalogue(
    'operation graph',
    {
        'layered': 'bosphorus.simulator.placement.generators:layered',
        'convolutional': 'bosphorus.simulator.placement.generators:convolutional',
        'recurrent': 'bosphorus.simulator.placement.generators:recurrent',
        'encoder_decoder': 'bosphorus.simulator.placement.generators:encoder_decoder',
        'json': 'bosphorus.simulator.placement.files:json',
        'csv': 'bosphorus.simulator.placement.files:csv',
        'model': 'bosphorus.simulator.training.algorithms.parallel.model_graph:model',
    },
    Properties,
)
"""``(rng, **options) -> OperationGraph``."""


@dataclass(frozen=True, kw_only=True)
class PlacementProperties(Properties):
    """Properties that a placement method can declare.

    A method in the category `placements` is a function ``(problem, rng)``. It returns the device of
    each operation, as a list or array of integers from 0. Select it as the `method` of `placement`,
    or as the `placement` of `model_parallel`. A result that splits a colocation group, uses a
    device of the wrong kind or exceeds a device's memory is rejected.

    `problem.graph` has the `names`, `flops`, `parameters` and `outputs` (both in bytes),
    colocation `groups` and required device `kinds` of its ``len(graph)`` operations. `graph.order`
    is a topological order. For each edge e, operation ``graph.after[e]`` needs the output of
    ``graph.before[e]``.

    `problem.platform` has the `speed` (FLOP/s), `memory` and `kinds` of its ``len(platform)``
    devices, and the `latency` and `seconds_per_byte` of each pair. ``problem.seconds(placement)``
    returns the simulated makespan of a candidate.

    Attributes
    ----------
    single_device : bool
        Whether it puts all operations on one device, which must then hold the whole model.
    """

    single_device: bool = False


_STARTS = {
    'single': 'bosphorus.simulator.placement.simple:single',
    'hash': 'bosphorus.simulator.placement.simple:hash_',
    'critical_path': 'bosphorus.simulator.placement.simple:critical_path',
    'multi_objective': 'bosphorus.simulator.placement.scores:multi_objective',
    'depth_first': 'bosphorus.simulator.placement.scores:depth_first',
    'heft': 'bosphorus.simulator.placement.lists:heft',
    'etf': 'bosphorus.simulator.placement.lists:etf',
    'min_cut': 'bosphorus.simulator.placement.cut:min_cut',
}

STARTS = Catalogue('initial placement', _STARTS, PlacementProperties, closed=True)
"""Placement methods that need no simulation, and so can initialize a search."""

PLACEMENTS = Catalogue(
    'placement',
    {
        **_STARTS,
        'simulated_annealing': 'bosphorus.simulator.placement.annealing:simulated_annealing',
        'exhaustive': 'bosphorus.simulator.placement.exhaustive:exhaustive',
        'learned': 'bosphorus.simulator.training.algorithms.workloads.learned_placement:learned',
        'random_search': (
            'bosphorus.simulator.training.algorithms.workloads.learned_placement:random_search'
        ),
    },
    PlacementProperties,
)
"""``(problem, rng, **options) -> device of each operation``."""

SCHEDULERS = Catalogue(
    'scheduler',
    {
        'fifo': 'bosphorus.simulator.placement.schedulers:fifo',
        'longest_remaining': 'bosphorus.simulator.placement.schedulers:longest_remaining',
        'most_successors': 'bosphorus.simulator.placement.schedulers:most_successors',
    },
    Properties,
)
"""``(problem, placement) -> priority of each operation``: the execution order on a device."""
