"""The `model_parallel` algorithm: train a model whose operations are placed on devices."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Annotated, Any

from bosphorus.simulator.placement import bounds
from bosphorus.simulator.registry import PLACEMENTS, SCHEDULERS, TrainingProperties
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training.algorithms.parallel.model_graph import Detail, graph_of
from bosphorus.simulator.training.algorithms.parallel.parts import check_grid, steps
from bosphorus.simulator.training.algorithms.workloads.placement import (
    PlacedGraph,
    placement_errors,
)
from bosphorus.simulator.training.basics.footprint.memory import Holding, memory_errors, of_part
from bosphorus.simulator.training.basics.run_info import RunInfo
from bosphorus.simulator.training.experiment import Experiment
from bosphorus.simulator.training.runtime.recovery.checkpoints import Checkpoints


def check(info: RunInfo, *, placement: Choice, detail: Detail = 'layer', **_: Any) -> Iterator[str]:
    """Yield an error if the model cannot be placed on the workers or does not fit in memory."""
    yield from check_grid(info, [], 1, 'devices', 'model-parallel groups')
    if info.profile.layers and info.batch and info.devices:
        held = list(memory(info, placement))
        if held[0].least and any(memory_errors(info, held)):
            return  # no placement can fit, and the general memory check explains why
        graph = graph_of(info.profile, info.batch, detail=detail, moments=info.moments)
        for error in placement_errors(graph, placement, info):
            yield f'{error} Even with a perfect split, {held[0]}.' if held[0].least else error


def memory(info: RunInfo, placement: Choice, **_: Any) -> Iterator[Holding]:
    """Yield the memory required on the highest-capacity device.

    With the `single` placement, this device holds the whole model. For other placements, the result
    is a lower bound.
    """
    profile = info.layered_profile
    if profile.layers and info.batch and info.devices:
        capacity = info.devices.memory[info.hosts]
        whole = of_part(profile, profile.parameters or 0, info.moments, profile.kept * info.batch)
        name, share = 'the only device used', 1.0
        if not placement.properties.single_device:
            name = "the largest device's share"
            share = (
                capacity.max() / capacity.sum()
                if capacity.sum() < float('inf')
                else 1 / len(capacity)
            )
        held = {purpose: float(size * share) for purpose, size in whole.items()}
        remedy = 'Use more devices, smaller mini-batches, or devices with more memory.'
        yield Holding(name, [info.hosts[capacity.argmax()]], held, remedy, least=share < 1)


@TrainingProperties(
    check=check,
    memory=memory,
    shards=lambda workers, **_: 1,
    splits_model=True,
    model_copies='one',
    compared_by='time_per_round',
    metrics=('makespan',),
    objective='samples',
)
def model_parallel(
    experiment: Experiment,
    *,
    placement: Annotated[Choice, PLACEMENTS],
    scheduler: Annotated[Choice, SCHEDULERS] = SCHEDULERS.choice('longest_remaining'),
    detail: Detail = 'layer',
) -> dict[str, Any]:
    """Model parallelism: train one model by placing its operations on different devices.

    Each step executes the graph of the model's forward, backward and update operations, like the
    `placement` algorithm. The mini-batch is not split, so training is bit-identical to a single
    device and only the time differs. If a small model is a proxy for a large one, the large model's
    layers are placed.

    If a device that runs an operation crashes, the steps since the last checkpoint are lost.
    Without a `checkpoint` section, all steps are lost. Training resumes when all devices have
    recovered.

    Parameters
    ----------
    placement : placement
        Assigns operations to devices.
    scheduler : scheduler
        Orders the ready operations on each device.
    detail : str
        With ``layer``, all operations of a layer share a device. With ``operation``, its input and
        weight gradients may run on different devices.

    References
    ----------
    .. [1] Mirhoseini et al., "Device Placement Optimization with Reinforcement Learning", ICML
       2017.

    Checked against
    ---------------
    nothing
        Neither the paper's full text nor its authors' code was found.
    """
    info = experiment.info
    graph = graph_of(info.layered_profile, info.batch or 1, detail=detail, moments=info.moments)
    training = PlacedGraph(experiment, graph, placement, scheduler)
    checkpoints = Checkpoints(experiment, training.nodes)
    training.run(steps(training, checkpoints=checkpoints))
    figures = training.figures()
    if figures:
        figures['placement']['least_seconds'] = bounds(training.problem)['least']
    return figures | checkpoints.summary()
