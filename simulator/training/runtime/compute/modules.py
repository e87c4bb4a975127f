"""Keep the tasks of each node's PyTorch module in order, and choose the module to score.

The state of a module is a lazy vector. Each task takes it as an operand and yields the next one,
so snapshots, restarted rounds and resumed runs treat it like any other value.
"""

from __future__ import annotations

import operator
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any

from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.learning import Optimizer
from bosphorus.simulator.learning.gradients.requests import Turn
from bosphorus.simulator.learning.optimizers.optimizer import (
    Position,
    has_device_version,
    module_update,
)
from bosphorus.simulator.training.basics.journal.marks import Skippable
from bosphorus.simulator.training.experiment import Experiment
from bosphorus.simulator.training.lazy.graph import Graph
from bosphorus.simulator.training.lazy.optimizers import Stepped, has_state
from bosphorus.simulator.training.lazy.vectors import Vector, joint_statistics
from bosphorus.simulator.training.measurement.monitors import Monitor
from bosphorus.simulator.training.nodes.state import ModuleHistory, NodeState
from bosphorus.simulator.training.nodes.torch_optimizers import common_steps_per_epoch
from bosphorus.simulator.training.runtime.costs.recounts import Recounts

if TYPE_CHECKING:
    from bosphorus.simulator.learning.torch_backend.model import TorchModel


@dataclass(eq=False)
class _OptimizerStep(Skippable):
    """One step of an optimizer on a node's own module."""

    model: TorchModel
    turn: Turn
    optimizer: Optimizer
    factor: float
    is_gradient: bool
    user_code = 'optimizer'

    @property
    def takes_device_arrays(self) -> bool:
        return has_device_version(self.optimizer.update)

    def __call__(
        self, start: Any, gradient: Any, previous: Any, statistics: Any, module: Any
    ) -> Any:
        optimizer, turn = self.optimizer, replace(self.turn, state=module)
        moved, state, statistics = self.model.workers.apply(
            turn,
            optimizer.update,
            optimizer.init(start) if previous is None else previous.state,
            (start, self.model.statistics if statistics is None else statistics),
            gradient,
            self.factor,
            is_gradient=self.is_gradient,
        )
        return Stepped(moved, state) if has_state(optimizer) else moved, statistics, turn.state

    def __bound_values__(self) -> tuple[Any, ...]:
        return self.turn.worker, self.turn.position, self.optimizer, self.factor, self.is_gradient


class NodeModules(Monitor):
    """The PyTorch modules of a run's nodes. *outer* is the run's `server_optimizer`."""

    def __init__(
        self, experiment: Experiment, model: TorchModel, graph: Graph, outer: Optimizer | None
    ):
        self._model, self._graph, self._board = model, graph, experiment.scoreboard
        learning = experiment.learning
        updates = [optimizer.update for optimizer in (experiment.optimizer, outer) if optimizer]
        model.workers.start(
            updates, (learning.initial, learning.pool.statistics), model.scorer.trainable.module
        )
        model.workers.scored_state = self._scored_state
        if graph.journal is not None:
            graph.journal.diagnostics.counters += model.workers.counters
            traits = [update.traits for update in map(module_update, updates) if update]
            graph.journal.diagnostics.logs += [item.factors.log for item in traits if item.factors]
            graph.journal.is_deterministic = lambda: (
                'training' not in model.workers.gpu_tasks.varying
            )
        graph.other_statistics = model.other_statistics()
        self._steps_per_epoch = common_steps_per_epoch(learning)
        measured = experiment.cluster.devices.measured
        is_measured = experiment.scale.large is not None or (
            measured is not None and bool(measured[list(experiment.workers)].all())
        )
        self.recounts = Recounts(learning, model, graph.journal, is_measured=is_measured)
        self._active: dict[NodeState, None] = {}  # nodes with tasks since the last scored round
        self._appliers = set[NodeState]()
        self._has_local_steps = False
        self._scored: Vector | None = None
        self._best: Vector | None = None
        self._scored_round = 0

    def turn(self, node: NodeState, position: Position | None = None) -> Turn | None:
        """Return the turn for local steps from *position*, or for a gradient. `record` ends it."""
        if not self._model.workers.has_state:
            return None
        self._has_local_steps |= position is not None
        position = position or Position(node.round - 1, self._steps_per_epoch, node.round - 1)
        return Turn(node.data_owner, position, node.module.latest)

    def record(self, node: NodeState, state: Vector) -> None:
        """Make *state* the one from which the node's next task continues."""
        node.module = ModuleHistory(node.round, state, node.module.after(node.round - 1))
        self._active[node] = None

    def must_step(self, optimizer: Optimizer, vector: Vector) -> bool:
        """Return whether *vector* must be applied with `step`."""
        is_own = self._model.workers.steps_on_own_module(
            optimizer.update, is_gradient=vector.is_gradient
        )
        return is_own and vector.length == self._model.dimension

    def is_needed_by(self, optimizer: Optimizer) -> bool:
        """Return whether a step of *optimizer* is incomplete without a node's module."""
        workers = self._model.workers
        is_reached = workers.steps_on_own_module(optimizer.update, is_gradient=False)
        return is_reached or bool(workers.step_hooks)

    def step(
        self,
        node: NodeState,
        vector: Vector,
        optimizer: Optimizer,
        previous: Vector | None,
        factor: float,
        position: Position,
    ) -> Vector:
        """Return the result of an optimizer step on the node's module."""
        model, derive = node.model, self._graph.derive
        turn = Turn(node.data_owner, position)
        step = _OptimizerStep(self._model, turn, optimizer, factor, vector.is_gradient)
        gradient = vector if vector.is_gradient else -vector
        statistics = joint_statistics(model, vector) if model.statistics else None
        estimate = statistics.estimate if statistics else None
        results = derive(step, model, gradient, previous, estimate, node.module.latest, pure=False)
        stepped = derive(operator.getitem, results, 0, like=model)
        if statistics:
            estimate = derive(operator.getitem, results, 1, like=estimate)
            stepped.statistics = replace(statistics, estimate=estimate)
        self.record(node, derive(operator.getitem, results, 2))
        self._appliers.add(node)
        return stepped

    def before_scoring(self, _: Sequence[Vector]) -> None:
        """Compute the modules' states at the end of a round, and choose the one to score."""
        board, round_ = self._board, self._board.rounds + 1
        best = board.evaluations.best
        if best is not None and best.round == self._scored_round:
            self._best = self._scored
        self._scored_round = round_
        nodes = sorted(self._active, key=lambda node: (bool(node.byzantine), node.data_owner))
        self._active = {node: None for node in nodes if node.module.round > round_}
        states = {node: state for node in nodes if (state := node.reported.module.after(round_))}
        self._graph.settle_unless_discarded(states.values())
        if honest := {node: state for node, state in states.items() if not node.byzantine}:
            self._scored = [*honest.values()][board.observe(lambda: self._choose(honest))]

    def _choose(self, vectors: dict[NodeState, Vector]) -> int:
        """Return the index of the first node, unless a server has changed tensors of its own."""
        states: dict[NodeState, Any] = {node: vector.value for node, vector in vectors.items()}
        self._check_lost_changes(states)
        has_tensors = [node.keeps_model and bool(state.checksums) for node, state in states.items()]
        return has_tensors.index(max(has_tensors))

    def _check_lost_changes(self, states: dict[NodeState, Any]) -> None:
        first, *others = (state.checksums.items() for state in states.values())
        if names := [name for checksums in others for name, _ in first ^ checksums]:
            warn(
                f'model: Training changes `{min(names)}` differently on different nodes, but the '
                "run does not exchange it, so one node's value is scored and exported. To exchange "
                'it, make it a buffer that every training pass updates.',
                kind='assumption_violated',
            )
        senders = [state for node, state in states.items() if node not in self._appliers]
        if any(state.written is not None or state.has_edited_optimizer for state in senders):
            raise DataError(
                f'torch: A step changes the weights or the optimizer of `{self._model.root}`, but '
                'workers send only gradients, so the change would be lost. Set `local_steps` to 2 '
                'or more, or use an algorithm that exchanges models, such as `fedavg`.'
            )

    def _scored_state(self) -> Any:
        best = self._board.evaluations.best
        is_earlier = best and best.model is self._board.held and best.round != self._scored_round
        vector = self._best if is_earlier else self._scored
        return None if vector is None else vector.value

    def finish(self) -> None:
        """Check the invariants of the whole run, and call the module's last hooks."""
        self._model.workers.finish(self._board.rounds)
        self.recounts.finish(lambda: self._scored and self._scored.value, self._board.rounds)
        hooks = self._model.workers.step_hooks
        if hooks and self._scored and not (self._appliers or self._has_local_steps):
            raise DataError(
                f'torch: The run cannot call {", ".join(f"`{name}`" for name in hooks)}, because '
                'no node applies a whole gradient. Set `shards: 1`, or take local steps.'
            )
        held, learning = self._board.held, self._board.learning
        if self._model.scorer.has_end_hooks and held is not None and learning is not None:
            self._model.scorer.end_training(held.value, learning.statistics())
