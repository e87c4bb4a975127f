"""Device placement by search: a policy trained with REINFORCE, or random search."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Annotated

import numpy as np
from annotated_types import Ge, Gt, Le
from networkx.utils import UnionFind

from bosphorus.simulator.diagnostics.errors import PlacementError
from bosphorus.simulator.learning.arrays import Floats, Integers
from bosphorus.simulator.learning.models.attention import global_attention
from bosphorus.simulator.learning.models.dense import dense
from bosphorus.simulator.learning.models.initialization import Draw
from bosphorus.simulator.learning.models.layer import fixed
from bosphorus.simulator.learning.models.losses import Loss
from bosphorus.simulator.learning.models.network import Network
from bosphorus.simulator.learning.models.recurrent import encoder_decoder, lstm_cell
from bosphorus.simulator.learning.models.steps import each_step
from bosphorus.simulator.placement import Placement, Problem, fits
from bosphorus.simulator.registry import OPTIMIZERS

Budget = Annotated[int, Ge(1), Le(1_000_000)]
Groups = Annotated[int, Ge(1), Le(10_000)]

BASELINE_DECAY = 0.9  # decay of the reward baseline
FORBIDDEN_LOGIT = -1e9  # the logit of a device that a group cannot run on
LIMIT_GROWTH = 1.25  # growth of the per-group work limit while there are too many groups
NEIGHBORS = 2  # heaviest neighbors per direction that are used as features


def learned(
    problem: Problem,
    rng: np.random.Generator,
    *,
    executions: Budget = 2000,
    groups: Groups = 64,
    units: Annotated[int, Ge(1), Le(1024)] = 32,
    samples: Annotated[int, Ge(2), Le(1000)] = 10,
    rate: Annotated[float, Gt(0), Le(1)] = 0.03,
    entropy: Annotated[float, Ge(0), Le(1)] = 0.03,
) -> Placement:
    """Train an LSTM placement policy with REINFORCE, using the simulated runtime as the reward.

    Operations are grouped by colocation, then by the bytes they exchange. An LSTM encoder reads the
    groups, and an LSTM decoder with attention emits one device per group, conditioned on the
    earlier ones. The initial policy samples devices roughly in proportion to their speed. The
    reward is the negative square root of the runtime, with a moving average as the baseline. The
    best placement found is returned.

    Parameters
    ----------
    executions : int
        Search budget: the number of simulated executions.
    groups : int
        Maximum number of operation groups.
    units : int
        Hidden size of both LSTMs.
    samples : int
        Number of placements sampled per policy update.
    rate : float
        Learning rate of Adam.
    entropy : float
        Weight of the entropy bonus, which encourages exploration.

    References
    ----------
    .. [1] Mirhoseini et al., "Device Placement Optimization with Reinforcement Learning", ICML
       2017.
    .. [2] Williams, "Simple statistical gradient-following algorithms for connectionist
       reinforcement learning", Machine Learning 8, 1992.
    .. [3] Luong, Pham & Manning, "Effective Approaches to Attention-based Neural Machine
       Translation", EMNLP 2015.
    """
    trials = _Trials(problem, groups)
    policy = Policy(features(problem, trials.group), trials.scores, units, entropy)
    adam = OPTIMIZERS['builtin:adam'](lr=rate)
    parameters = policy.network.init(rng)
    state = adam.init(parameters)
    baseline = 0.0
    for noise in trials.noise(rng, executions, samples):
        devices = policy.sample(parameters, noise)
        seconds = trials.seconds(devices)
        # A placement that does not fit counts as twice the worst runtime so far.
        rewards = -np.sqrt(np.where(np.isfinite(seconds), seconds, 2 * (trials.worst or 1.0)))
        baseline = baseline or float(rewards.mean())
        advantages = rewards - baseline
        advantages /= max(float(np.sqrt(np.mean(advantages**2))), 1e-12)
        batch = policy.samples(devices, advantages)
        result = policy.network.losses_and_gradients(parameters[None], *batch)
        parameters, state = adam.update(result.gradients[0], state, parameters)
        baseline = BASELINE_DECAY * baseline + (1 - BASELINE_DECAY) * float(rewards.mean())
    return trials.result('learned')


def random_search(
    problem: Problem,
    rng: np.random.Generator,
    *,
    executions: Budget = 2000,
    groups: Groups = 64,
    samples: Annotated[int, Ge(1), Le(1000)] = 10,
) -> Placement:
    """Sample random placements, with devices weighted by their speed, and keep the best.

    This is the baseline for `learned`: the same search without policy updates.

    Parameters
    ----------
    executions : int
        Search budget: the number of simulated executions.
    groups : int
        Maximum number of operation groups, as in `learned`.
    samples : int
        Number of placements between progress reports.
    """
    trials = _Trials(problem, groups)
    for noise in trials.noise(rng, executions, samples):
        trials.seconds((trials.scores + noise).argmax(axis=2))
    return trials.result('random_search')


class _Trials:
    """An evaluator for candidate placements that keeps track of the fastest.

    In array shapes, T is the number of operation groups, K the number of devices, and B the number
    of placements in a batch.
    """

    def __init__(self, problem: Problem, groups: int):
        self.problem, self.group = problem, group_operations(problem, groups)
        allowed = np.ones((int(self.group.max()) + 1, len(problem.platform)), np.bool_)
        np.logical_and.at(allowed, self.group, problem.allowed)
        # Logits whose softmax is proportional to device speed.
        self.scores = np.where(allowed, np.log(problem.platform.speed), FORBIDDEN_LOGIT)
        self.count, self.least, self.worst = 0, np.inf, 0.0
        self.best: Placement | None = None

    def noise(self, rng: np.random.Generator, executions: int, samples: int) -> Iterator[Floats]:
        """Yield the Gumbel noise for sampling each batch of placements.

        Each array has shape (B, T, K).
        """
        for begun in range(0, executions, samples):
            count = min(samples, executions - begun)
            yield -np.log(rng.exponential(size=(count, *self.scores.shape)))

    def seconds(self, placements: Integers) -> Floats:
        """Simulate a batch of placements and return their runtimes in seconds.

        *placements* has shape (B, T). The runtime is infinite if a placement does not fit in
        memory.
        """
        problem = self.problem
        places = [problem.placed(devices) for devices in placements[:, self.group]]
        runtimes = np.array([problem.simulated(p) if fits(problem, p) else np.inf for p in places])
        self.count += len(runtimes)
        if runtimes.min() < self.least:
            self.best, self.least = places[runtimes.argmin()], float(runtimes.min())
        if (fitting := runtimes[np.isfinite(runtimes)]).size:
            self.worst = max(self.worst, float(fitting.max()))
            problem.tell(self.count, float(fitting.mean()), self.least)
        return runtimes

    def result(self, name: str) -> Placement:
        """Return the best placement, or raise an error if none fit into memory."""
        if self.best is None:
            raise PlacementError(
                f'{name}: None of the {self.count} sampled placements fits into memory. '
                'Increase `executions` or use a memory-aware placement method.'
            )
        return self.best


class Policy:
    """An autoregressive policy that assigns a device to each operation group.

    The group features have shape (T, F). Devices are sampled from the softmax of *scores*, of shape
    (T, K), plus the network's output.
    """

    def __init__(self, known: Floats, scores: Floats, units: int, entropy: float = 0.0):
        (groups, width), devices = known.shape, scores.shape[1]
        self._one_hot = np.eye(devices)
        self._known = np.pad(np.tile(known, (2, 1)), ((0, 0), (0, devices)))[None]
        initial = scores.astype(np.float32)
        small: Draw = lambda rng, shape: 0.1 * rng.standard_normal(shape)
        cell = lstm_cell(1.0, lambda *_: small)
        chain = [
            encoder_decoder(cell, groups, groups, width + devices, units, small),
            global_attention(groups, groups, units, small),
            each_step(dense(2 * units, devices, 'glorot_normal'), groups),
            fixed(
                'scores', scores.shape, lambda logits: (logits + initial, lambda upstream: upstream)
            ),
        ]
        self.network = Network(chain, _reinforce_loss(entropy))

    def sample(self, parameters: Floats, noise: Floats) -> Integers:
        """Sample a batch of placements with the Gumbel-max trick.

        *noise* has shape (B, T, K), and the result has shape (B, T). All positions are sampled in
        parallel, conditioned on the previous pass, until nothing changes. Because each position
        depends only on earlier ones, this equals sequential sampling but takes few passes.
        """
        devices: Integers = np.zeros(noise.shape[:2], np.int64)
        while True:
            scores = self.network.outputs(parameters[None], self.inputs(devices))[0]
            before, devices = devices, (scores + noise).argmax(axis=2)
            if (devices == before).all():
                return devices

    def samples(self, devices: Integers, advantages: Floats) -> tuple[Floats, Floats]:
        """Build the REINFORCE training batch for the sampled placements.

        It consists of the network inputs, and of one-hot targets scaled by the advantages.
        """
        return self.inputs(devices), (self._one_hot[devices] * advantages[:, None, None])[None]

    def inputs(self, devices: Integers) -> Floats:
        """Build the policy network's inputs for a batch of placements.

        The encoder inputs come first. The decoder inputs follow, and include the device of the
        previous group.
        """
        inputs = np.repeat(self._known, len(devices), axis=0)
        inputs[:, devices.shape[1] + 1 :, -len(self._one_hot) :] = self._one_hot[devices[:, :-1]]
        return inputs[None]


def _reinforce_loss(weight: float) -> Loss:
    """Return the REINFORCE loss, with an entropy bonus of the given weight."""

    def slopes(outputs: Floats, advantages: Floats) -> tuple[Floats, Floats]:
        logs = outputs - np.logaddexp.reduce(outputs, axis=-1, keepdims=True)
        probabilities = np.exp(logs)
        entropy = -(probabilities * logs).sum(axis=-1, keepdims=True)
        values = -(advantages * logs).sum(axis=-1) - weight * entropy[..., 0]
        gradient = probabilities * advantages.sum(axis=-1, keepdims=True) - advantages
        return values, gradient + weight * probabilities * (logs + entropy)

    return Loss(lambda *arguments: slopes(*arguments)[0], slopes)


def group_operations(problem: Problem, most: int) -> Integers:
    """Cluster the operations of a graph into groups, to reduce the size of the placement search.

    The result maps each colocation group to one of at most *most* groups, unless different device
    kinds require more. Groups that exchange the most bytes are merged first, as long as no group
    exceeds twice the average work. While there are too many groups, this work limit is raised
    gradually, so that no group becomes heavy enough to dominate the runtime.
    """
    unit, graph = problem.unit, problem.graph
    before, after = unit[graph.before], unit[graph.after]
    heaviest = np.argsort(-graph.outputs[graph.before], kind='stable')
    pairs = list(zip(before[heaviest].tolist(), after[heaviest].tolist(), strict=True))
    # Finally, merge unconnected colocation groups in topological order.
    order = [(k, k + 1) for k in range(problem.units - 1)]
    group, kinds = UnionFind(range(problem.units)), list(problem.kinds)
    work = problem.of_units(graph.flops)
    total = float(work.sum()) or 1.0
    limit, left = 2 * total / most, problem.units
    while left > most and limit < 2 * LIMIT_GROWTH * total:
        for pair in (*pairs, *order):
            one, other = group[pair[0]], group[pair[1]]
            conflict = kinds[one] and kinds[other] and kinds[one] != kinds[other]
            if left <= most or one == other or conflict or work[one] + work[other] > limit:
                continue
            group.union(one, other)
            work[group[one]] = work[one] + work[other]
            kinds[group[one]] = kinds[one] or kinds[other]
            left -= 1
        limit *= LIMIT_GROWTH
    numbers: dict[int, int] = {}
    return np.array([numbers.setdefault(group[k], len(numbers)) for k in range(problem.units)])


def features(problem: Problem, group: Integers) -> Floats:
    """Compute the policy's input features, with one row per operation group.

    The features of a group are the logarithms of its FLOP count, of its parameter, output, incoming
    and outgoing bytes and of its operation count per type, and the positions of its heaviest
    predecessors and successors. Each column is standardized.
    """
    graph, count = problem.graph, int(group.max()) + 1
    of = group[problem.unit]
    sums = [
        np.bincount(of, values, count) for values in (graph.flops, graph.parameters, graph.outputs)
    ]
    between = np.zeros((count, count))
    np.add.at(between, (of[graph.before], of[graph.after]), graph.outputs[graph.before])
    np.fill_diagonal(between, 0.0)
    types = sorted(set(graph.types))[:32]
    numbers = [np.bincount(of, [values == name for values in graph.types], count) for name in types]
    columns = np.log1p(np.array([*sums, between.sum(axis=0), between.sum(axis=1), *numbers])).T
    whole = np.concatenate([columns, _top_neighbors(between), _top_neighbors(between.T)], axis=1)
    spread = whole.std(axis=0)
    return np.asarray((whole - whole.mean(axis=0)) / np.where(spread > 0, spread, 1.0))


def _top_neighbors(between: Floats) -> Floats:
    """Identify the neighbors with which each operation group exchanges the most bytes.

    Each neighbor is given as its index divided by the number of groups, or -1 if it is missing.
    """
    order = np.argsort(-between, axis=1, kind='stable')[:, :NEIGHBORS]
    exists = np.take_along_axis(between, order, axis=1) > 0
    return np.where(exists, order / len(between), -1.0)
