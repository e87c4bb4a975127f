"""Provide the extra inputs that some aggregation rules require, such as the current model."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from functools import cache, cached_property
from statistics import median_low

from bosphorus.simulator.diagnostics.errors import ScenarioError
from bosphorus.simulator.robust.aggregation import Context, Tensor, inputs_of, option_of
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training.basics.option_checks import (
    NEEDS_ROOT_DATA,
    NEEDS_SERVER,
    NEEDS_WHOLE_MODEL,
)
from bosphorus.simulator.training.experiment import Experiment
from bosphorus.simulator.training.lazy.graph import Graph
from bosphorus.simulator.training.lazy.vectors import NOT_A_SLICE, Contribution, Vector
from bosphorus.simulator.training.nodes.state import NodeState
from bosphorus.simulator.training.nodes.torch_optimizers import (
    common_steps_per_epoch,
    evaluation_model,
    has_eval,
    is_scheduled,
    local_position,
    with_position,
)
from bosphorus.simulator.training.runtime.costs.costs import fixed_flops, gradient_passes
from bosphorus.simulator.training.runtime.data import LocalData


def _steps_in(contributions: Sequence[Contribution]) -> int:
    return sum(len(contribution.batches) for contribution in contributions)


class RuleInputs:
    """Provides aggregation rules with their `Context` and with server updates (as in FLTrust)."""

    def __init__(self, experiment: Experiment, graph: Graph):
        self._experiment = experiment
        self._graph = graph
        self._inputs_of = cache(inputs_of)
        self._layers = cache(self._layers_within)
        self._server_updates: dict[tuple[int, str], Vector] = {}
        self._requests = Counter[tuple[int, str]]()

    def context(self, round_: int, senders: Sequence[int], vector: Vector) -> Context:
        """Build the `Context` for one aggregation from its senders, round and model layers.

        The fields that depend on vector values are filled in later.
        """
        start = max(vector.start, NOT_A_SLICE)  # the cache must not grow with the masks
        layers, partial_matrices = self._layers(start, start + vector.length)
        optimizer = self._experiment.optimizer_choice
        lr = float(optimizer.options.get('lr', 1.0)) if optimizer else 1.0
        return Context(
            senders=tuple(senders),
            round=round_,
            rounds=self._experiment.scoreboard.stop.rounds,
            layers=layers,
            update_scale=-lr if vector.is_gradient else 1.0,
            partial_matrices=partial_matrices,
        )

    def _layers_within(self, start: int, stop: int) -> tuple[tuple[Tensor, ...], frozenset[str]]:
        """Return the tensors in a slice of the model, and the names of the matrices it cuts."""
        if start == NOT_A_SLICE:
            return (Tensor('values', slice(0, stop - start), (stop - start,)),), frozenset()
        tensors = []
        partial_matrices = set()
        for layer in self._experiment.learning.model.layers:
            for name, (place, shape) in layer.arrays.items():
                first, last = max(place.start, start), min(place.stop, stop)
                if first < last:
                    is_whole = last - first == place.stop - place.start
                    part = slice(first - start, last - start)
                    own_shape = shape if is_whole else (last - first,)
                    tensors.append(Tensor(f'{layer.name}/{name}', part, own_shape))
                    if not is_whole and len(shape) > 1:
                        partial_matrices.add(tensors[-1].name)
        return tuple(tensors), frozenset(partial_matrices)

    def server_update(
        self,
        node: NodeState,
        rule: Choice,
        vectors: Sequence[Vector],
        contributions: Sequence[Sequence[Contribution]],
    ) -> tuple[Vector | None, float]:
        """Compute the server's update on the root dataset and return it with its FLOP count.

        The update is None unless the rule requires it. It is of the same kind as *vectors*. Unless
        they are gradients, the server takes the median number of local steps that the senders took.
        """
        if 'server_update' not in self._inputs_of(rule):
            return None, 0.0
        self._check(node, rule)
        like = vectors[0]
        if like.layout is not None:
            raise ScenarioError(
                f"{rule.name} compares each vector with the server's own update of the model, but "
                'the algorithm aggregates data or masked parameters. Use another rule, such as '
                '`median`.'
            )
        key = node.id, like.kind
        needs_refresh = self._requests[key] % (option_of(rule, 'server_update_every') or 1) == 0
        self._requests[key] += 1
        flops = 0.0
        if needs_refresh:
            pairs = zip(vectors, contributions, strict=True)
            step_counts = [_steps_in(vector.contributions or sent) for vector, sent in pairs]
            steps = (
                1
                if like.is_gradient
                else median_low([count for count in step_counts if count] or [1])
            )
            self._server_updates[key] = self._trained(node, like.kind, steps)
            experiment = self._experiment
            passes = gradient_passes(experiment) * steps * self._data.batch_size(node)
            flops = passes * experiment.learning.model.forward_flops * experiment.scale.flops
            flops += steps * fixed_flops(experiment, node.device).gradient
            flops /= experiment.scale.parameters  # vector operations are scaled by this again
        return self._server_updates[key][like.start : like.start + like.length], flops

    @cached_property
    def _data(self) -> LocalData:
        return LocalData(self._experiment.learning, self._experiment.cluster.seeds)

    def _check(self, node: NodeState, rule: Choice) -> None:
        if node.host != 'server':
            raise ScenarioError(f'{rule.name} {NEEDS_SERVER}')
        if not len(self._data.shard(node)):
            raise ScenarioError(f'{rule.name} {NEEDS_ROOT_DATA}')
        if node.model.length != self._experiment.parameters:
            raise ScenarioError(f'{rule.name} {NEEDS_WHOLE_MODEL}')

    def _trained(self, node: NodeState, kind: str, steps: int) -> Vector:
        experiment = self._experiment
        owner = node.data_owner
        batches, noise = self._data.next_batches(node, steps, 'aggregate')
        if kind == 'gradient':
            return self._graph.gradient(owner, node.model, batches, noise, node.round)
        factors = experiment.rate_factors(node.round, range(steps), steps, node.subround)
        optimizer, extras = experiment.optimizer, ()
        if is_scheduled(optimizer):  # on the workers' schedule
            position = local_position(node, common_steps_per_epoch(experiment.learning), steps, 0)
            extras = with_position(optimizer, extras, position)
        trained, stepped = self._graph.local_steps(
            owner,
            node.model,
            batches,
            noise,
            optimizer,
            factors=factors,
            extras=extras,
            round_=node.round,
        )
        if has_eval(optimizer):
            trained = evaluation_model(optimizer, trained, stepped)
        return trained if kind == 'model' else trained - node.model
