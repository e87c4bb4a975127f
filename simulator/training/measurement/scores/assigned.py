"""Keep track of the models that programs assign to workers with `Node.scored`."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from numbers import Integral
from types import MappingProxyType
from typing import Any

import numpy as np

from bosphorus.simulator.diagnostics.errors import AlgorithmError
from bosphorus.simulator.learning import Learning, Samples
from bosphorus.simulator.training.lazy.graph import Graph
from bosphorus.simulator.training.lazy.vectors import Vector, trained_statistics
from bosphorus.simulator.training.measurement.progress.scoreboard import Scoreboard
from bosphorus.simulator.training.nodes.state import NodeState, Roster, Scored

AsModel = Callable[[str, Any, int], Vector]


class AssignedModels:
    """Resolves the values of `Node.scored` to one model per worker."""

    def __init__(self, board: Scoreboard, learning: Learning, roster: Roster, graph: Graph):
        self._board, self._learning = board, learning
        self._workers = frozenset(roster.workers)
        self._graph = graph
        self._assigners: dict[NodeState, None] = {}  # in the order of their last assignment

    def assign(self, node: NodeState, value: Any, as_model: AsModel) -> bool:
        """Set `scored` of *node*, and return whether workers now have models of their own."""
        node.scored = self._validated(node, value, as_model)
        self._assigners.pop(node, None)
        if node.scored is None or node.byzantine:
            return False
        self._assigners[node] = None
        return not (type(node.scored) is Vector and node.keeps_model)

    def _validated(self, node: NodeState, value: Any, as_model: AsModel) -> Scored:
        dimension = self._learning.model.dimension
        if value is None:
            return None
        if isinstance(value, Mapping):
            for worker in value:
                if not isinstance(worker, Integral) or worker not in self._workers:
                    raise AlgorithmError(
                        f'The keys of `node.scored` must be ids of workers, found {worker!r}. Use '
                        'ids from `node.workers`.'
                    )
            models = {int(key): as_model('scored', item, dimension) for key, item in value.items()}
            return MappingProxyType(models)
        if isinstance(value, list | tuple):
            if not value:
                raise AlgorithmError('`node.scored` must list at least one model, or be None.')
            return tuple(as_model('scored', model, dimension) for model in value)
        if node.host == 'server' and not node.keeps_model:
            raise AlgorithmError(
                f'`node.scored` was set to a model on {node.role} {node.number}, whose model is '
                f'not evaluated. Declare `scored={node.role!r}` in `@algorithm`, or assign a '
                'dictionary with one model per worker.'
            )
        return as_model('scored', value, node.initial.length if node.keeps_model else dimension)

    def resolve(self, workers: Sequence[NodeState], *, is_main_score: bool) -> dict[int, Vector]:
        """Return the model of each of *workers* that has one, by id. Later assignments win.

        Unless personal models are the main score, a peer's model replaces only its `model`.
        """
        models: dict[int, Vector] = {}
        for node in self._assigners:
            scored = node.reported.scored
            if isinstance(scored, Mapping):
                models |= scored
            elif isinstance(scored, tuple):
                choosers = workers if node.host == 'server' else [node]
                models |= self._lowest_losses(scored, choosers)
            elif scored is not None and node.host == 'worker' and is_main_score:
                models[node.id] = scored
        return models

    def _lowest_losses(
        self, candidates: Sequence[Vector], workers: Sequence[NodeState]
    ) -> dict[int, Vector]:
        """Return for each worker the candidate with the lowest loss on its training samples."""
        self._graph.settle(candidates)
        choose = partial(self._choose, candidates, trained_statistics(candidates), workers)
        rows = self._board.observe(choose)
        return {worker.id: candidates[row] for worker, row in zip(workers, rows, strict=True)}

    def _choose(
        self, candidates: Sequence[Vector], statistics: Any, workers: Sequence[NodeState]
    ) -> list[int]:
        learning = self._learning
        inputs, targets = learning.data.train
        stack = np.stack([candidate.value for candidate in candidates])
        running = statistics.value if statistics else None
        rows = []
        for worker in workers:
            shard = learning.shards[worker.number]
            losses = learning.evaluate_on(
                Samples(inputs[shard], targets[shard]), stack, running
            ).loss
            rows.append(int(np.argmin(np.where(np.isnan(losses), np.inf, losses))))
        return rows
