"""Evaluate the models that the nodes hold, and measure their consensus distance."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from functools import partial
from itertools import chain, combinations
from statistics import median_low

import numpy as np

from bosphorus.simulator.diagnostics.errors import StalledError
from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.learning import Learning, freeze_array
from bosphorus.simulator.learning.arrays import DIVERGENCE, Floats, chunks
from bosphorus.simulator.learning.models import Evaluation
from bosphorus.simulator.learning.sums import mean_in_float64
from bosphorus.simulator.training.basics.adversary import Adversary
from bosphorus.simulator.training.basics.journal.byproducts import compute_byproduct
from bosphorus.simulator.training.basics.journal.marks import PURE, marked
from bosphorus.simulator.training.basics.options import Settings
from bosphorus.simulator.training.basics.privacy_ledger import PrivacyLedger
from bosphorus.simulator.training.basics.usage import Usage
from bosphorus.simulator.training.lazy.graph import Graph
from bosphorus.simulator.training.lazy.vectors import Vector, statistics_of, trained_statistics
from bosphorus.simulator.training.measurement.monitors import Monitor
from bosphorus.simulator.training.measurement.progress.evaluations import Held, ScoredModel
from bosphorus.simulator.training.measurement.progress.scoreboard import Scoreboard
from bosphorus.simulator.training.measurement.scores.holders import Holders
from bosphorus.simulator.training.measurement.scores.measured_peers import (
    warn_if_ahead,
    warn_of_dropped_models,
)
from bosphorus.simulator.training.measurement.scores.round_models import RoundModels
from bosphorus.simulator.training.nodes.state import NodeState, Roster
from bosphorus.simulator.training.nodes.torch_optimizers import EvaluationModels

CURVE_PEERS = 32  # testing more in every evaluation can take longer than the training
DETACHED_STATISTICS = (
    'The batch normalization statistics were averaged over the honest workers, because the '
    'algorithm builds its model from plain arrays. Use vector arithmetic or `node.compute` '
    'to keep the statistics attached to the model.'
)


class _Center:
    """The global model, as a lazy vector whose operands are evaluated.

    Evaluating a vector is a step of the journal, which a replay must take at the same point. Tests
    therefore call `settle`. Other readers, such as a snapshot, get a value that bypasses the graph.
    """

    def __init__(self, vector: Vector):
        self._vector = vector
        self._function = vector.function
        self._models = vector.operands

    def __bound_values__(self) -> tuple[Vector, ...]:
        return self._vector, *self._models

    def settle(self) -> None:
        self._vector.graph.settle((self._vector,))
        self._models = ()

    @property
    @DIVERGENCE
    def value(self) -> Floats:
        if not self._models:
            return self._vector.value
        center: Floats = self._function(*[model.value for model in self._models])
        return center


class Evaluator(Monitor):
    """Combines the nodes' models into a global model, and measures how much they differ.

    A synchronous run is scored as each node ended the reported round, whatever the node has done
    since. An asynchronous run is scored with the current models.

    Attributes
    ----------
    scored : dict of NodeState to int
        The nodes whose models are evaluated, each with its last finished round.
    is_sharded : bool
        Whether each of these nodes holds one slice of the model.
    center_of : callable
        Computes the global model from the nodes' models.
    """

    def __init__(
        self,
        board: Scoreboard,
        learning: Learning,
        adversary: Adversary,
        privacy: PrivacyLedger,
        settings: Settings,
        roster: Roster,
        graph: Graph,
        initial: Vector,
        attack: Callable[..., Vector] | None,
        usage: Usage,
        *,
        center_is_builtin: bool,
    ):
        self._adversary, self._privacy = adversary, privacy
        self._board, self._learning = board, learning
        self._evaluations = board.evaluations
        # With `keep: best`, any test can turn out to give the final scores.
        default_peers = len(roster.nodes) if self._board.keep == 'best' else CURVE_PEERS
        self._measured_peers = settings.measured_peers or default_peers
        self._ends_with_all_peers = settings.measured_peers is None
        self._graph = graph
        self._initial = initial
        if initial.statistics is not None:  # a worker's first step can precede the first test
            self._learning.model_statistics = self._learning.pool.statistics
        self._attack = attack  # returns what a Byzantine node would send
        self._usage = usage
        owners = [node for node in roster.nodes.values() if node.keeps_model]
        self.is_sharded = len({node.initial.start for node in owners}) > 1
        honest = [node for node in owners if not node.byzantine]
        self.holders = Holders(learning, roster, board.cluster.crashable)
        self.scored = dict.fromkeys(
            self.holders or (owners if self.is_sharded else honest or owners), 0
        )
        self.center_of = settings.traits.center or average
        self._center_is_builtin = center_is_builtin
        self._have_differed = False
        self._evaluation_models = EvaluationModels()
        self._workers = workers = [roster.nodes[worker] for worker in roster.workers]
        self._honest_workers = [worker.number for worker in workers if not worker.byzantine]
        self._postponed: list[int] = []
        self._round_models = RoundModels(len(self.scored), learning.initial.nbytes)
        self._reported_peers: list[NodeState] = []  # empty while current models are scored
        self._preserved: list[NodeState] = []  # the other nodes that have a `round_end`
        self._lead = (0, 0)  # the round that decides the result, and that of the median peer
        self._evaluations.before_test = self._settle_center
        self._has_several_models = len(self.scored) > 1 and not (self.is_sharded or self.holders)
        if self._has_several_models:
            self._evaluations.evaluator = self.evaluate
            self._evaluations.scored_models = self._scored_models

    def __bound_values__(self) -> tuple[bool, bool]:
        return self.is_sharded, self._are_replicas  # what `arrays` reads

    @property
    def _scores_round_ends(self) -> bool:
        return self._has_several_models and not self._board.cluster.is_asynchronous

    def keep(self, node: NodeState, round_: int) -> None:
        """Keep the current state of a scored node as its end of *round_*."""
        if self._scores_round_ends and node.model is not None and not node.byzantine:
            self._round_models.keep(node, node.end_of_round(round_, self._model_of(node)))

    def preserve(self, node: NodeState) -> None:
        """Hide the coming change of a node's personal or assigned models until a round ends."""
        board = self._board
        is_mid_round = board.now > board.last_round_at and not board.ended
        if is_mid_round and node.round_end is None and not board.cluster.is_asynchronous:
            node.round_end = node.end_of_round(board.rounds, node.scored_model)
            self._preserved.append(node)

    def select_round(self, round_: int) -> None:
        """Score the ends of *round_* from now on, or the current models if there are none."""
        self._release()
        if not self._scores_round_ends:
            self._round_models.clear()
            return
        self._reported_peers = self.available()
        for node in self._reported_peers:
            end = self._round_models.take(node, round_)
            node.round_end = end or node.end_of_round(round_, self._model_of(node))

    def restart(self) -> None:
        """Score the current models, from which the run starts or to which it has rolled back."""
        self._round_models.clear()
        self.select_round(self._board.rounds)
        self._board.held = self.center(self.settled_models())

    def _release(self) -> None:
        for node in (*self._reported_peers, *self._preserved):
            node.round_end = None
        self._reported_peers = []
        self._preserved = []

    def _tested_nodes(self) -> list[NodeState]:
        return self._reported_peers or self.available()

    def tested(self) -> None:
        """Check that the test describes the round that it reports."""
        if not self._reported_peers:
            return
        if not self._round_models.is_complete(self._board.rounds):
            warn_of_dropped_models(self._round_models.limit)
        self._record_lead()

    def _record_lead(self) -> None:
        search = self._evaluations.search
        if search is None or not search.reached:
            self._lead = self._board.rounds, median_low(self.scored.values())

    def before_scoring(self, _: Sequence[Vector]) -> None:
        """Update the running statistics of the global model."""
        self.update_statistics()

    def evaluated(self) -> None:
        """Record the consensus distance, if several nodes hold a model."""
        if self._has_several_models:
            self.measure_consensus()

    def available(self) -> list[NodeState]:
        """Return the nodes that are included in evaluation and currently hold a model.

        Offline nodes are included only if no online node holds a model.
        """
        down = self._board.cluster.down
        holders = [node for node in self.scored if node.model is not None]
        return [node for node in holders if node.device not in down] or holders

    def settled_models(self, also: Iterable[Vector] = ()) -> list[Vector]:
        """Compute the models, or shards of the model, that are being evaluated.

        The vectors in *also* are computed in the same batch.
        """
        if self.holders:
            self._graph.settle(chain(assembled := [self.holders.assembled()], also))
            return assembled
        if self.is_sharded:
            nodes = sorted(self.scored, key=lambda node: node.initial.start)
        else:
            nodes = self._tested_nodes()
        if self.scored and not (self.is_sharded or any(node.model for node in self.scored)):
            raise StalledError('The model is lost, because all nodes that held it have crashed.')
        vectors = [
            node.round_end.tested if node.round_end else self._model_of(node) for node in nodes
        ] or [self._initial]
        if len(set(vectors)) == 1:
            vectors = vectors[:1]
        replaced = [node.model for node in nodes if node.scored]  # or their work would pile up
        self._graph.settle(chain(vectors, also, filter(None, replaced)))
        return vectors

    def arrays(self, models: Sequence[Vector]) -> list[Floats]:
        """Return the parameter arrays of `settled_models`.

        The list has one array per available node, or a single array if the nodes hold the same
        model or are shards of one model. Call this within `Scoreboard.observe`.
        """
        return self._distinct([model.value for model in models])

    def models(self, also: Iterable[Vector] = ()) -> list[Floats]:
        """Return the `arrays` of the `settled_models`."""
        return self.arrays(self.settled_models(also))

    def center(self, models: Sequence[Vector]) -> Held:
        """Return the global model of `settled_models`, which is computed only if it is read."""
        if len(models) == 1 and self.center_of is average and not self.is_sharded:
            return models[0]
        function = marked(partial(self._center), PURE if self._center_is_builtin else None)
        center = _Center(
            self._graph.derive(function, *models, length=len(self._initial), pure=False)
        )
        if not self._center_is_builtin:  # it may have state, and expect to see every round
            center.settle()
        return center

    def _settle_center(self) -> None:
        if isinstance(self._board.held, _Center):
            self._board.held.settle()

    def _center(self, *values: Floats) -> Floats:
        return self.center_of(self._distinct([*values]))

    def _distinct(self, values: list[Floats]) -> list[Floats]:
        if self.is_sharded:
            return [freeze_array(np.concatenate(values))]
        if self._are_replicas and all(np.array_equal(value, values[0]) for value in values[1:]):
            return values[:1]
        return values

    @property
    def _are_replicas(self) -> bool:
        return 'collectives' in self._usage.features and not self._have_differed

    def _model_of(self, node: NodeState) -> Vector:
        """Return a node's model for evaluation, with value attacks applied if it is Byzantine."""
        if not node.byzantine or self._attack is None:
            return node.scored if type(node.scored) is Vector else self._evaluation_models.of(node)
        next_round = max(node.round, self.scored[node] + 1)
        return self._attack(node, ('score', 'model'), node.scored_model, None, next_round)

    def update_statistics(self) -> None:
        """Set the global model's running statistics to the mean over the evaluated models."""
        if self._initial.statistics is None:
            return
        learning = self._learning
        models = [node.reported.scored_model for node in self._tested_nodes()] or [self._initial]
        carried = statistics_of([self.holders.assembled()] if self.holders else models)
        if any(statistics.age for statistics in carried):
            estimates = [statistics.estimate for statistics in carried]
            self._graph.settle(estimates)
            learning.held_statistics = compute_byproduct(
                self._graph.journal, lambda: average([estimate.value for estimate in estimates])
            )
            return
        pool = learning.pool
        # The clients' own statistics have no noise, and may be from a step that is not applied yet.
        if self._privacy.is_private or all(model is self._initial for model in models):
            learning.model_statistics = pool.statistics
            return
        trained = [number for number in self._honest_workers if number in pool.held_statistics]
        learning.held_statistics = compute_byproduct(
            self._graph.journal,
            lambda: learning.worker_statistics(trained) if trained else pool.statistics,
        )
        are_local = any(worker.personal_model for worker in self._workers)  # as in FedBN
        if trained and not are_local:
            warn(DETACHED_STATISTICS, kind='detached_statistics')

    def evaluate(self, center: Floats | None = None) -> Evaluation:
        """Evaluate the global model on the test set.

        *center* replaces the scoreboard's global model. If the nodes hold different models, their
        mean scores are returned instead, and both the lowest accuracy and the scores of the
        global model are recorded.
        """
        available = self._tested_nodes()
        models = self.settled_models()
        learning = self._learning
        overall = self._evaluations.score() if center is None else learning.evaluate(center)
        are_equal = self._board.observe(lambda: len(self.arrays(models)) == 1)
        if are_equal and self._attack is None:
            return overall
        indices = spread_evenly(len(available), self._measured_peers)
        self._evaluations.test_passes = 1 + len(indices)
        nodes = [available[index] for index in indices]
        with self._evaluations.collect_predictions() as predictions:
            separate = self._test_separately(models, indices)
        for node, accuracy in zip(nodes, separate.accuracy.tolist(), strict=True):
            if not np.isnan(accuracy):
                self._board.metric('test_accuracy', accuracy, device=node.device)
        if not are_equal or self._adversary.has_attacked_model_mean:
            self._evaluations.record_average_model(overall)
            if not np.isnan(overall.accuracy):  # regression has no accuracy
                self._evaluations.record('lowest_accuracy', float(np.min(separate.accuracy)))
        if are_equal:
            return overall
        self._evaluations.predictions = predictions
        self._evaluations.describe_test('node_mean', 'test_set')
        perplexity = np.exp(np.mean(np.log(separate.perplexity)))  # of the mean cross-entropy
        return Evaluation(separate.loss.mean(), separate.accuracy.mean(), perplexity)

    def _scored_models(self, *, every_node: bool = False) -> list[ScoredModel]:
        """Return the models of the measured nodes, or the global model if they are all equal."""
        models = self.settled_models()
        if self._board.observe(lambda: len(self.arrays(models)) == 1):
            return self._evaluations.global_model()
        available = self._tested_nodes()
        indices = spread_evenly(len(models), len(models) if every_node else self._measured_peers)
        statistics = trained_statistics(
            [available[index].reported.scored_model for index in indices]
        )
        return [
            ScoredModel(models[index], None if statistics is None else statistics.estimates[row])
            for row, index in enumerate(indices)
        ]

    def _test_separately(self, models: Sequence[Vector], indices: Sequence[int]) -> Evaluation:
        """Return the test scores of the available nodes at *indices*."""
        learning = self._learning
        available = self._tested_nodes()
        statistics = trained_statistics(
            [available[index].reported.scored_model for index in indices]
        )

        def test() -> Evaluation:
            arrays = self.arrays(models)
            if len(arrays) == 1 and statistics is None:  # replicas have equal scores
                scores = learning.evaluate_on(learning.data.test, arrays[0][None])
                return Evaluation(*(np.repeat(score, len(indices)) for score in scores))
            running = statistics.value if statistics else None
            # A stack of all models would double the memory.
            starts = range(0, len(indices), CURVE_PEERS)
            parts = [
                learning.evaluate_on(
                    learning.data.test,
                    np.stack([arrays[index % len(arrays)] for index in indices[chunk]]),
                    None if running is None else running[chunk],
                )
                for chunk in (slice(start, start + CURVE_PEERS) for start in starts)
            ]
            return Evaluation(*map(np.concatenate, zip(*parts, strict=True)))

        return self._board.observe(test)

    def measure_consensus(self) -> None:
        """Record the consensus distance: the distance of each node's model to the mean model.

        Nothing is recorded if the models are identical replicas, unless their mean is attacked.
        Such a run has the same metrics under every attack on values.
        """
        available = self._tested_nodes()
        models = self.settled_models()
        self._have_differed |= self._board.observe(lambda: len(self.arrays(models)) > 1)
        if self._are_replicas and not self._adversary.has_attacked_model_mean:
            return
        indices = spread_evenly(len(available), self._measured_peers)
        if not (self._usage.is_declared or self._have_differed or self._board.now):
            self._postponed = [available[index].device for index in indices]
            return
        model_distances = self._board.observe(lambda: _distances_to_mean(self.arrays(models)))
        self._evaluations.record('consensus', float(model_distances.mean()))
        for index in indices:
            distance = float(model_distances[index % len(model_distances)])
            self._board.metric('consensus', distance, device=available[index].device)

    def record_initial_consensus(self) -> None:
        """Record the initial consensus distance of 0, unless collectives keep all models identical.

        For an algorithm that does not declare its calls, this is not known until a round has ended.
        """
        if self._postponed and 'collectives' not in self._usage.features:
            for device in (-1, *self._postponed):
                self._board.cluster.recorder.metric(0.0, 0, 0.0, device, 'consensus', 0.0)
        self._postponed = []

    def finish(self, *, has_timed_out: bool = False) -> None:
        """Store the final global model for evaluation."""
        has_rounds = any(node.counts_rounds or node.done for node in self.scored)
        if self._board.cluster.is_asynchronous or not has_rounds:
            self._release()
        if has_timed_out and self._reported_peers and not self._board.timing_only:
            self._record_lead()
            warn_if_ahead(*self._lead)
        models = self.settled_models()
        arrays = self.arrays(models)
        if len(arrays) == 1:
            return
        if not self._reported_peers:
            self.update_statistics()
        # Peers can apply further updates in the instant of the last round, after its test.
        if not (self._reported_peers or self._evaluations.is_tested):
            self._board.parameters = self.center_of(arrays)
        tests_peers = self._evaluations.evaluator == self.evaluate  # not their personal models
        if tests_peers and self._ends_with_all_peers and self._measured_peers < len(models):
            nodes = self._tested_nodes()
            indices = spread_evenly(len(nodes), self._measured_peers)
            self._measured_peers = len(nodes)
            self._evaluations.repeat({nodes[index].device for index in indices})


def _distances_to_mean(models: Sequence[Floats]) -> Floats:
    return distances(models, average(models))


def largest_distance(models: Sequence[Floats]) -> float:
    """Return the largest L2 distance between any two models, or 0 for fewer than two models.

    Examples
    --------
    >>> largest_distance([np.zeros(2), np.array([3.0, 4.0]), np.zeros(2)])
    5.0
    """
    pairs = ((a, b) for a, b in combinations(models, 2) if a is not b)
    norms = (np.linalg.norm(np.subtract(a, b, dtype=np.float64)) for a, b in pairs)
    return float(max(norms, default=0.0))


def average(models: Sequence[Floats]) -> Floats:
    """Average the parameters of several models, accumulating in float64.

    Examples
    --------
    >>> average([np.array([1, 2], np.float32), np.array([3, 2], np.float32)])
    array([2., 2.], dtype=float32)
    """
    return models[0] if len(models) == 1 else freeze_array(mean_in_float64(models))


def distances(models: Sequence[Floats], center: Floats) -> Floats:
    """Return the L2 distance between each model and the reference model *center*.

    Examples
    --------
    >>> distances([np.array([3.0, 4.0]), np.array([0.0, 1.0])], np.zeros(2))
    array([5., 1.])
    """
    norms = []
    for chunk in chunks(len(models), models[0].nbytes):
        differences = np.asarray(models[chunk]) - center
        norms.append(np.sqrt(np.einsum('nd,nd->n', differences, differences, dtype=np.float64)))
    return np.concatenate(norms)


def spread_evenly(count: int, limit: int) -> list[int]:
    """Return at most *limit* evenly spaced indices from ``range(count)``.

    Examples
    --------
    >>> spread_evenly(100, 4), spread_evenly(3, 10), spread_evenly(3, 0)
    ([0, 25, 50, 75], [0, 1, 2], [])
    """
    limit = min(limit, count)
    return [index * count // limit for index in range(limit)]
