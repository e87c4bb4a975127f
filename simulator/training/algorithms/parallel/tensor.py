"""The `tensor_parallel` algorithm: Megatron-style sharding of matrix multiplications."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from functools import cached_property
from math import isnan
from typing import Annotated, Any, Literal, NamedTuple

import numpy as np
from annotated_types import Ge, Le

from bosphorus.simulator.aliases import Alias
from bosphorus.simulator.collectives import chunk_sizes
from bosphorus.simulator.collectives.scattered import Algorithm
from bosphorus.simulator.diagnostics.errors import PlacementError
from bosphorus.simulator.learning.arrays import Floats, Integers
from bosphorus.simulator.learning.profiles import Operator, Profile
from bosphorus.simulator.registry import ALL_REDUCES, COLLECTIVES
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training.algorithms.parallel import parts
from bosphorus.simulator.training.algorithms.workloads.repeated import Program
from bosphorus.simulator.training.basics.prediction.approximate import Approximate
from bosphorus.simulator.training.basics.prediction.collective_plan import (
    Collective,
    predict_collectives,
    total_bytes,
)
from bosphorus.simulator.training.basics.prediction.tcp_time import Calls, Traffic
from bosphorus.simulator.training.basics.run_info import RunInfo
from bosphorus.simulator.training.experiment import Experiment

Way = Literal['columns', 'rows', 'alternating']


class Call(NamedTuple):
    """A collective operation among the devices of a tensor-parallel group."""

    kind: Literal['all_reduce', 'all_gather']
    numbers: tuple[int, ...]  # elements per sample: (1,) for sums, or (p,) for each device's part


class Phase(NamedTuple):
    """A computation on all devices of a group, optionally followed by a collective."""

    way: Literal['forward', 'backward']
    flops: Floats  # per device (p,) and sample
    call: Call | None


class Split(NamedTuple):
    """The computation, communication and memory use of a tensor-parallel model.

    Below, p is the number of devices in the tensor-parallel group.
    """

    phases: tuple[Phase, ...]  # one step, forward and backward
    held: Integers  # parameters of each device (p,)
    kept: Integers  # peak activations per device (p,) and sample, including inputs


class _Segment(NamedTuple):
    """A sequence of operators that runs without communication.

    *units* is the size of the dimension that is sharded across the devices.
    """

    operators: Sequence[Operator]
    units: int
    enters: Literal['whole', 'parts', 'data'] = 'whole'  # 'data' needs no input gradients
    leaves: Literal['sums', 'parts', 'loss'] = 'sums'


def split_over(profile: Profile, devices: int, way: Way) -> Split:
    """Shard a model across the given number of tensor-parallel devices.

    Attention heads and vocabularies are split the same way regardless of *way*.

    Examples
    --------
    >>> from bosphorus.simulator.learning.profiles.images import mlp
    >>> split = split_over(mlp(inputs=8, hidden=[4], outputs=2), 2, 'alternating')
    >>> split.held.tolist(), [phase.call for phase in split.phases]
    ([24, 24], [Call(kind='all_reduce', numbers=(2,)), None, None])
    """
    segments = _segments(tuple(profile.operators), way)
    phases, held, kept = zip(*(_shard(segment, devices) for segment in segments), strict=True)
    forward, backward = zip(*phases, strict=True)
    return Split(
        (*_merge_phases(forward), *_merge_phases(backward[::-1])),
        np.sum(held, axis=0),
        np.sum(kept, axis=0) + profile.inputs - (profile.layers[-1].outputs or 0),
    )


def _merge_phases(phases: Sequence[Phase]) -> Iterator[Phase]:
    """Merge consecutive phases that have no communication between them."""
    flops = 0.0 * phases[0].flops
    for phase in phases:
        flops = flops + phase.flops
        if phase.call:
            yield phase._replace(flops=flops, call=phase.call if len(flops) > 1 else None)
            flops = 0.0 * flops
    yield Phase(phases[0].way, flops, None)


def _segments(operators: Sequence[Operator], way: Way) -> Iterator[_Segment]:
    """Divide a model's operators into communication-free segments, in forward order."""
    trained = False  # whether any earlier segment has parameters
    while operators:
        segment = _first_segment(operators, way, trained)
        yield segment if trained else segment._replace(enters='data')
        trained = trained or any(operator.weights for operator in segment.operators)
        operators = operators[len(segment.operators) :]


def _first_segment(operators: Sequence[Operator], way: Way, trained: bool) -> _Segment:
    """Return the longest prefix of *operators* that runs without communication."""
    first, end = operators[0], 1
    if first.kind == 'indivisible':
        raise PlacementError(
            'Tensor parallelism cannot split convolutional or recurrent layers, or the layers of a '
            'custom model such as a PyTorch module. Use a dense model or a transformer that is '
            'built in. `training: pipeline` splits any built-in model between its layers.'
        )
    if first.kind == 'embedding':
        return _Segment((first,), first.rows, 'data')
    if first.kind == 'logits':
        return _Segment((first,), first.columns, leaves='loss')
    if first.kind != 'product':
        return _Segment((first,), first.columns if first.kind == 'heads' else 0)
    while end < len(operators) and operators[end].kind == 'unit_wise':
        end += 1
    if way == 'alternating' and end < len(operators) and operators[end].kind == 'product':
        return _Segment(operators[: end + 1], first.columns)
    # Use the cheaper split for an unpaired matmul. An all-reduce costs twice an all-gather.
    enter, leave = first.inputs * trained, first.outputs
    if way == 'rows' or (way == 'alternating' and 2 * leave + enter < leave + 2 * enter):
        return _Segment((first,), first.rows, 'parts')
    return _Segment(operators[:end], first.columns, leaves='parts')


def _shard(segment: _Segment, devices: int) -> Split:
    """Shard a communication-free sequence of operators evenly across the devices.

    A segment without a dimension to shard is replicated on all devices.
    """
    operators, units = segment.operators, segment.units or 1
    last = operators[-1]
    sizes = chunk_sizes(units, devices, whole=True) if segment.units else np.ones(devices)
    shares = sizes.astype(np.int64)
    bias = last.bias * (segment.leaves == 'sums')  # every device adds the bias of a sum
    weights = sum(op.weights + op.bias for op in operators) - bias
    whole = last.kept * (segment.leaves != 'loss')  # every device keeps the segment's output
    scratch = sum(op.kept + op.scratch for op in operators) - whole
    flops = sum(op.flops for op in operators) * shares / units

    def call(what: str, numbers: int) -> Call | None:
        if not segment.units or what == 'data':
            return None
        parts = tuple((numbers * shares // units).tolist())
        return Call('all_gather', parts) if what == 'parts' else Call('all_reduce', (numbers,))

    # three values per token for the loss: the largest logit, the sum, and the target's logit
    leaving = 3 * last.outputs // units if segment.leaves == 'loss' else last.outputs
    forward = Phase('forward', flops, call(segment.leaves, leaving))
    backward = Phase('backward', 2 * flops, call(segment.enters, operators[0].inputs))
    return Split(
        (forward, backward), weights * shares // units + bias, scratch * shares // units + whole
    )


class _TensorParallelTraining(parts.SplitTraining):
    """Executor for tensor-parallel training steps, which alternate compute and communication."""

    plan: TensorParallel
    adding = 'gradient_all_reduce'

    def __init__(self, experiment: Experiment, plan: TensorParallel):
        super().__init__(experiment, plan)
        self.shares = list[float]()
        self.groups = {
            kind: [self.group(team.devices, team.schedule, kind) for team in teams]
            for kind, teams in plan.teams.items()
        }

    def program(self, number: int, step: int) -> Program:
        """Run one device's forward and backward passes, then all-reduce its gradient."""
        cluster, plan, node = self.experiment.cluster, self.plan, self.nodes[number]
        replica, rank = divmod(number, plan.grid.shape[1])
        delays, straggler = self.start_step(node, step)
        yield from delays
        for phase in plan.phases:
            if flops := float(phase.flops[rank]):
                seconds = cluster.seconds(node, flops, straggler=straggler)
                yield cluster.work(node, seconds, phase.way, 'compute', step)
            if phase.call is not None:
                group, sizes = self.groups[phase.call.kind][replica], plan.sizes[phase.call]
                yield from self.call(group, rank, sizes, step)
        yield from self.add_up(number, step)

    def note(self, step: int, began: float) -> None:
        """Record the fraction of a step that devices spent communicating."""
        seconds = self.experiment.clock.now - began
        self.shares.append(self.talked / (len(self.nodes) * seconds) if seconds else 0.0)
        self.experiment.scoreboard.metric('communication_share', self.shares[-1], step=step)

    def figures(self) -> dict[str, Any]:
        """Return the configuration, memory and communication metrics for the run summary."""
        plan, seconds = self.plan, self.makespans
        kinds = [call.kind for call in plan.calls.elements()]
        figures = {
            'degree': plan.grid.shape[1],
            'replicas': len(plan.grid),
            'all_reduces': kinds.count('all_reduce'),
            'all_gathers': kinds.count('all_gather'),
            'most_parameters': max(plan.parameters),
            'peak_memory': plan.peak_memory,
            'communication_share': float(np.mean(self.shares)) if self.shares else None,
        }
        measured = {'step_seconds': float(np.mean(seconds)) if seconds else None}
        return {'tensor_parallel': figures, 'measured': measured}


class TensorParallel(parts.Plan):
    """Tensor parallelism: shard each layer's matrix multiplications across a group of devices.

    Each device holds a nearly equal block of every weight matrix. A block of columns computes a
    subset of the outputs from all inputs. A block of rows computes partial sums of all outputs from
    a subset of the inputs. Training matches a single device. Operations without a matrix
    multiplication, such as normalizations and the biases of row-split layers, are replicated on all
    devices of a tensor-parallel group. Models with other kinds of matrix multiplication are
    rejected.

    With a column split, a layer's outputs are all-gathered and its input gradients all-reduced.
    With a row split, its sums are all-reduced and its input gradients all-gathered. Alternating
    pairs a column split with a row split, so a pair needs one all-reduce per pass and its hidden
    units are never sent. An unpaired layer uses the split with less traffic. Attention is always
    split by heads, and its output projection by rows. If the model is a proxy for a large
    transformer, the embeddings and the output layer are split by vocabulary. The logits then stay
    local, and three values per token are all-reduced for the loss.

    With more workers than one group needs, the model is replicated and each replica has its own
    data shard. Devices that hold the same block all-reduce their gradients. Compute times are
    sampled per phase.

    After a crash, training resumes when all devices have recovered. With several replicas, it
    repeats the interrupted step. With a single replica, it restarts from the last `checkpoint`, or
    from the beginning.

    Parameters
    ----------
    degree : int
        Number of devices per tensor-parallel group, p. Defaults to all workers.
    split : {'columns', 'rows', 'alternating'}
        How dense layers are split.
    algorithm : all-reduce
        All-reduce algorithm within a tensor-parallel group.
    gather : {'ring', 'direct', 'bruck'}
        All-gather algorithm within a tensor-parallel group.
    data_parallel : {algorithm}
        How the replicas of a block sum their gradients.
    devices : list of int
        All workers, in the order in which they are assigned to blocks. By default, workers that are
        close in the topology are adjacent.
    neighbors : {'blocks', 'replicas'}
        Which devices are adjacent in `devices`: those of one tensor-parallel group, or the replicas
        of one block.

    References
    ----------
    .. [1] Shoeybi et al., "Megatron-LM: Training Multi-Billion Parameter Language Models Using
       Model Parallelism", arXiv:1909.08053, 2019.
    .. [2] Narayanan et al., "Efficient Large-Scale Language Model Training on GPU Clusters Using
       Megatron-LM", SC 2021.

    Checked against
    ---------------
    paper
        Section 3 of [1]_ and section 2.3 of [2]_, in text conversions. The splits, the all-reduces
        and the replicated operations agree.
    """

    width = 'degree'
    team = 'tensor-parallel groups'
    part = 'tensor-parallel rank {}'
    remedy = 'Use a larger `degree`, smaller mini-batches, or devices with more memory.'
    training = _TensorParallelTraining

    def __init__(
        self,
        info: RunInfo,
        *,
        degree: Annotated[int, Ge(1), Le(10_000)] | None = None,
        split: Way = 'alternating',
        algorithm: Annotated[Choice, ALL_REDUCES] = ALL_REDUCES.choice('ring'),
        gather: Algorithm = 'ring',
        data_parallel: parts.DataParallel = parts.DataParallel(),
        devices: parts.Devices = [],  # noqa: B006 - read, never written
        neighbors: Annotated[Literal['blocks', 'replicas'], Alias('neighbours')] = 'blocks',
    ):
        width, batch = degree or info.workers, info.batch or 1
        sharded = split_over(info.layered_profile, width, split)
        self.phases = [phase._replace(flops=batch * phase.flops) for phase in sharded.phases]
        self.calls = Counter(phase.call for phase in self.phases if phase.call is not None)
        self._bytes = batch * info.layered_profile.element
        grid = parts.grid_of(info, devices, width, parts_together=neighbors == 'blocks')
        super().__init__(info, grid, data_parallel)
        self.parameters = sharded.held.tolist()
        self.kept = (1.0 * sharded.kept * batch).tolist()
        order = algorithm.options.get('order', 'as_given') if gather == 'ring' else 'as_given'
        all_gather = COLLECTIVES.choice('all_gather', algorithm=gather, order=order)
        self.teams = {  # for each kind of call, one collective per replica
            kind: [Collective(info, choice, team) for team in self.grid.tolist()]
            for kind, choice in (('all_reduce', algorithm), ('all_gather', all_gather))
        }

    @cached_property
    def sizes(self) -> dict[Call, Floats]:
        """The chunk sizes of each collective call, in bytes."""
        return {
            call: self.teams[call.kind][0].sizes(call.numbers, self._bytes) for call in self.calls
        }

    def traffic(self) -> Iterator[Traffic]:
        """Yield the transfers of one step: those of the first replica, and the all-reduce."""
        for call, times in self.calls.items():
            group = self.teams[call.kind][0]
            size = float(self.sizes[call].max()) * group.schedule.chunks
            yield from group.traffic(size, times)
        yield from super().traffic()

    def predict(self) -> dict[str, float]:
        """Predict the step time and, if the number of rounds is known, the total traffic.

        The time assumes that devices run in lockstep without stragglers. It is exact if devices,
        links and blocks are equal, and slightly too high otherwise.
        """
        calls = [  # concurrent groups with their chunk sizes, and the number of calls
            ([(team, self.sizes[call]) for team in self.teams[call.kind]], times)
            for call, times in self.calls.items()
        ]
        if self.replicas:
            calls.append(([*self.replicas.values()], 1))
        sent, messages, seconds, exact = 0.0, 0.0, 0.0, True
        for groups, times in calls:
            sent += times * sum(
                total_bytes(self.info, group.devices, group.schedule, sizes)
                for group, sizes in groups
            )
            messages += times * sum(len(group.schedule) for group, _ in groups)
            largest = max(sizes.max() for _, sizes in groups) * groups[0][0].schedule.chunks
            plans = [group for group, _ in groups]
            call_seconds, _ = predict_collectives(
                plans, largest, Calls(times * (self.info.rounds or 1))
            )
            seconds += times * call_seconds
            exact &= not isinstance(call_seconds, Approximate)
            exact &= all(sizes.min() * len(sizes) == largest for _, sizes in groups)
        rounds, devices = self.info.rounds, self.info.devices
        figures = {} if rounds is None else {'bytes': rounds * sent, 'messages': rounds * messages}
        if devices is not None and not isnan(seconds):
            speed = devices.speed[self.grid]
            seconds += sum(float(np.max(phase.flops / speed)) for phase in self.phases)
            exact &= all(np.ptp(phase.flops / speed) == 0 for phase in self.phases)
            figures['step_seconds'] = seconds if exact else Approximate(seconds)
        return figures


tensor_parallel = TensorParallel.algorithm()
