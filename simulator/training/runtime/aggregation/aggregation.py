"""Aggregate received vectors with the scenario's rule or a rule that the program specifies."""

from __future__ import annotations

from bisect import bisect, insort
from collections import Counter
from collections.abc import Hashable, Sequence
from dataclasses import replace
from functools import cache, partial, reduce
from operator import add, attrgetter, itemgetter, truediv
from typing import Any, NamedTuple
from weakref import WeakKeyDictionary

import numpy as np

from bosphorus.simulator.diagnostics.errors import AlgorithmError, StalledError, as_sentence
from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.registry import RULES
from bosphorus.simulator.robust.aggregation import ALONE, Context, flops, problems, unwrap_rules
from bosphorus.simulator.robust.aggregation.application import memory_accesses
from bosphorus.simulator.robust.aggregation.on_models import (
    warn_of_rule_on_changes,
    warn_of_rule_on_models,
)
from bosphorus.simulator.robust.arrays import Indices
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training.basics.options import MEAN, Settings
from bosphorus.simulator.training.basics.usage import Usage
from bosphorus.simulator.training.basics.work import Work
from bosphorus.simulator.training.experiment import Experiment
from bosphorus.simulator.training.lazy.graph import Graph
from bosphorus.simulator.training.lazy.kinds import keep_gradient_source, warn_of_mixed_kinds
from bosphorus.simulator.training.lazy.running_statistics import aggregate_statistics
from bosphorus.simulator.training.lazy.selection import Selection
from bosphorus.simulator.training.lazy.stages import Stages
from bosphorus.simulator.training.lazy.vectors import (
    NOT_A_SLICE,
    OwnWork,
    Vector,
    check_comparable,
    matching_part,
    mean_steps,
    samples_of,
    statistics_of,
)
from bosphorus.simulator.training.measurement.monitors import Monitor
from bosphorus.simulator.training.measurement.summary import Summary
from bosphorus.simulator.training.measurement.updates.aggregate_error import (
    Quality,
    Senders,
    describe_senders,
    record_honest_kept,
)
from bosphorus.simulator.training.measurement.updates.compression_gain import SparseGain
from bosphorus.simulator.training.measurement.updates.decisions import Decisions
from bosphorus.simulator.training.nodes.messages import Message, first_vector, vector_name
from bosphorus.simulator.training.nodes.state import NodeState, Roster
from bosphorus.simulator.training.runtime.aggregation.by_key import (
    dictionary_name,
    messages_by_entry,
)
from bosphorus.simulator.training.runtime.aggregation.byzantine_inputs import (
    ByzantineInputs,
    RuleUse,
)
from bosphorus.simulator.training.runtime.aggregation.contributions import record_use
from bosphorus.simulator.training.runtime.aggregation.input_log import (
    Intake,
    Intakes,
    Source,
    sources_of,
)
from bosphorus.simulator.training.runtime.aggregation.rule_inputs import RuleInputs
from bosphorus.simulator.training.runtime.aggregation.rules import (
    Inputs,
    Rule,
    RuleCall,
    StatelessCall,
    check_weights,
    is_randomized,
    keeps_state,
    may_read_rounds,
    takes_context,
    weighted_mean,
)
from bosphorus.simulator.training.runtime.aggregation.searched import SearchCheck
from bosphorus.simulator.training.runtime.aggregation.update_counts import (
    Receipt,
    UpdateCounts,
    reject,
)
from bosphorus.simulator.training.runtime.containers import SentDict, SentList, captured, flattened
from bosphorus.simulator.training.runtime.costs.costs import ComputeCosts


class Operands(NamedTuple):
    """The inputs of one aggregation. From *senders* on, they include the node's own vector."""

    messages: Sequence[Message]
    label: tuple[str, str]  # the kind of the messages and the name of their vector
    senders: Sequence[int]
    contributions: Sequence[Any]
    vectors: Sequence[Vector]
    attacking: Sequence[bool]


class Aggregation(Monitor):
    """Aggregates received vectors, and holds the state of the aggregation rule at each node.

    Attributes
    ----------
    quality : Quality, optional
        Measures the quality of the aggregates. It is None if the rule is the mean and the run has
        no Byzantine nodes.
    last_count : int
        The number of vectors in the latest aggregation. Attacks may use it.
    sparse_form : Form, optional
        The sparse encoding of the workers' updates, if `sparse_average` is ``'senders'``.
    sparse_gain : SparseGain
    inputs : RuleInputs
    intakes : Intakes
    byzantine_inputs : ByzantineInputs
    updates : UpdateCounts
    is_attacked : bool
        Whether the run has Byzantine nodes.
    model_servers : list of int
        The servers that keep the model.
    server_lr : float
        The learning rate of the server optimizer, or 1 without one.
    """

    def __init__(
        self,
        experiment: Experiment,
        settings: Settings,
        roster: Roster,
        graph: Graph,
        costs: ComputeCosts,
        usage: Usage,
        summary: Summary,
    ):
        self._experiment = experiment
        self._settings = settings
        self._roster = roster
        self._graph = graph
        self._costs = costs
        self._usage = usage
        self._summary = summary
        self._rules: dict[int | None, Rule] = {}
        self.is_attacked = bool(experiment.adversary)
        self._program_rules: dict[tuple[int, Choice], Rule] = {}
        self.inputs = RuleInputs(experiment, graph)
        self.search_check = SearchCheck()
        self.rejected = Counter[int]()  # computations that a program has filtered out, by worker
        self.intakes = Intakes(graph)
        self.byzantine_inputs = ByzantineInputs(roster.nodes)
        self.updates = UpdateCounts(experiment, roster)
        self._stateless_calls = WeakKeyDictionary[Vector, StatelessCall]()  # by their results
        self._seeded_calls: dict[int, tuple[int, Counter[Hashable]]] = {}  # in each node's round
        nodes = roster.nodes
        self.model_servers = [
            id_ for id_ in roster.servers if id_ in nodes and nodes[id_].owns_model
        ]
        optimizer = settings.server_optimizer
        self.server_lr = float(optimizer.options.get('lr', 1.0)) if optimizer else 1.0
        self.flops = cache(self._flops)
        self.accesses = cache(memory_accesses)
        self._problem = cache(lambda choice, count: next(problems(choice, count), ''))
        self.last_count = 0
        self.sparse_gain = SparseGain(experiment.scoreboard)
        self.sparse_form = None
        if settings.averaged_over_senders is not None:  # it lacks the model's shapes
            model = experiment.learning.model
            workers = len(experiment.workers)
            self.sparse_form = experiment.scale.compressor(
                settings.compression, model, workers
            ).form
        self._select(settings.aggregation)
        if settings.traits.mixing_takes_rule:
            usage.on_first_use('mix', partial(self._select, MEAN))

    def _flops(self, choice: Choice, count: int, length: int) -> float:
        """Return the FLOP count of applying a rule to *count* vectors of the given *length*.

        The count is not yet scaled to the size of the simulated model.
        """
        total = flops(choice, count, length)
        if not unwrap_rules(choice)[-1].properties.fixed_flops:
            return total
        search = flops(choice, count, 0)  # dominant cost, independent of model size
        return total - search + search / self._experiment.scale.parameters

    def _select(self, choice: Choice) -> None:
        self._choice = choice
        self._flops_of_one = cache(partial(flops, choice, 1))
        self.quality = None
        if self._experiment.adversary or not choice.properties.is_mean:
            self.quality = Quality(self._roster.nodes, self._experiment.scoreboard, self._summary)

    @property
    def choice(self) -> Choice:
        """The aggregation rule that `Node.aggregate` and `Node.all_reduce` use by default.

        This is the scenario's rule. If the algorithm calls `Node.mix`, the scenario's rule applies
        to that call instead, and the mean is used here.
        """
        if self._settings.traits.mixing_takes_rule:
            self._usage.has('mix')  # the result changes if the program later calls mix
        return self._choice

    def rule_at(self, node: NodeState | None) -> Rule:
        """Return the instance of the scenario's aggregation rule that *node* uses.

        If *node* is None, return the instance that all replicas share.
        """
        key = None if node is None or self._roster.servers == (node.id,) else node.id
        if key not in self._rules:
            place = {'shard': 0} if key is None else {'device': key}
            rng = self._experiment.cluster.seeds.stream('rule', **place)
            quality = None if node is not None and node.byzantine else self.quality
            self._rules[key] = Rule(
                self.choice, rng, quality, self.sparse_form, self.decisions_at(node)
            )
        return self._rules[key]

    def stores(self) -> list[dict[Any, Any]]:
        """Return the state that is kept per slice or fragment."""
        return [rule.states for rule in (*self._rules.values(), *self._program_rules.values())]

    def decisions_at(self, node: NodeState | None) -> Decisions | None:
        """Return where to record whom *node* accepts, unless it is Byzantine or no metric asks."""
        is_honest = node is None or not node.byzantine
        return self._experiment.scoreboard.evaluations.decisions if is_honest else None

    def _program_rule(self, node: NodeState, choice: Choice) -> Rule:
        """Return the per-node instance of a rule that was passed explicitly to `Node.aggregate`."""
        if (node.id, choice) not in self._program_rules:
            rng = self._experiment.cluster.seeds.stream('program rule', device=node.id)
            self._program_rules[node.id, choice] = Rule(
                choice, rng, None, decisions=self.decisions_at(node)
            )
        return self._program_rules[node.id, choice]

    def seed_for(self, node: NodeState, choice: Choice, label: Any, first: Vector) -> int | None:
        """Return a new seed for an aggregation without a generator, if its rule is randomized.

        All nodes get the same seed for their k-th aggregation under *label* in a round, so that
        equal inputs give them equal results.
        """
        if not is_randomized(choice):
            return None
        round_, calls = self._seeded_calls.get(node.id, (None, Counter()))
        if round_ != node.round:
            calls = Counter()
            self._seeded_calls[node.id] = node.round, calls
        calls[label, first.start] += 1
        return self._experiment.cluster.seeds.integer(
            'shared rule', round=node.round, label=str(label), call=calls[label, first.start]
        )

    def senders(self, node: NodeState, ids: Sequence[int], attacking: Sequence[bool]) -> Senders:
        """Describe the senders of the inputs of *node*, given whether each was *attacking*."""
        if not self.is_attacked:
            return Senders(ids)
        senders = [self._roster.nodes[id_] for id_ in ids]
        return describe_senders(self._experiment.adversary, node, senders, attacking)

    def _warn_of_unsuited_rule(self, choice: Choice, vector: Vector) -> None:
        if vector.is_model():
            warn_of_rule_on_models(choice)
        elif vector.kind == 'change':
            warn_of_rule_on_changes(choice, self.server_lr)

    def lazy_call(
        self,
        rule: Rule,
        node: NodeState,
        label: Any,
        senders: Sequence[int],
        weights: Floats | None,
        vectors: Sequence[Vector],
        server_update: Vector | None = None,
    ) -> tuple[RuleCall, list[Any]]:
        """Return the function and the operands that define an aggregation in the lazy graph."""
        first = vectors[0]
        key = label, first.start
        rule.note_input_kind(label, first.kind)
        self._warn_of_unsuited_rule(rule.choice, first)
        if not takes_context(rule.choice):
            return RuleCall(rule, key, senders, weights), [*vectors]
        context = replace(self.inputs.context(node.round, senders, first), samples=weights)
        function = RuleCall(
            rule, key, senders, weights, Inputs(key, context, first.is_model(), senders)
        )
        if function.is_skippable and may_read_rounds(unwrap_rules(rule.choice)):
            self._graph.check_rounds(context.rounds)
        return function, [*vectors, matching_part(node.model, first), server_update]

    def trial(
        self, vectors: Floats, known: Context = ALONE, intake: Intake | None = None, start: int = 0
    ) -> Floats:
        """Compute the aggregate that a receiver would obtain, without changing the rule's state.

        Adaptive attacks use this method. *vectors* has shape (n, d). The receiver and its rule are
        those of *intake*, or else the first server and the scenario's rule. *start* is the
        vectors' offset in the model.
        """
        choice = (intake and intake.rule) or self.choice
        if choice.properties.is_mean and known.samples is not None:
            return np.asarray(np.average(vectors, 0, known.samples), vectors.dtype)
        if self._problem(choice, len(vectors)):  # too few vectors seen so far
            return np.asarray(vectors.mean(axis=0))
        return self.tried_rule(intake).trial(vectors, known, start)

    def tried_rule(self, intake: Intake | None) -> Rule:
        """Return the instance of the rule that `trial` uses."""
        if intake is None:
            return self.rule_at(self._roster.nodes.get(next(iter(self._roster.servers), -1)))
        if intake.node is not None and intake.rule is not None:
            return self._program_rule(intake.node, intake.rule)
        return self.rule_at(intake.node)

    def record_detection(self, senders: Sequence[int], selected: Indices) -> None:
        """Record which senders a gossip rule accepted, for the detection metrics and warnings."""
        if self.is_attacked:
            Senders.of(senders, self._roster.nodes).record_selection(self._summary, selected)
        else:
            record_honest_kept(self._summary, [False] * len(senders), selected)
        nodes = self._roster.nodes
        honest = {row: id_ for row, id_ in enumerate(senders) if not nodes[id_].byzantine}
        counters = self._summary.counters
        counters.offered_models.update(honest.values())
        counters.accepted_models.update(honest[row] for row in selected.tolist() if row in honest)

    def is_rejected(self, node: NodeState, update: Vector, aggregate: Vector) -> bool:
        """Return whether the rule has rejected *update*, the only input of its latest *aggregate*.

        A rule that reports no selection rejects an update by replacing it with zeros.
        """
        board = self._experiment.scoreboard
        if self.choice.properties.is_mean or board.timing_only:
            return False

        def has_no_input() -> bool:
            _, selected = self.rule_at(node).measured or (None, None)
            if selected is not None:
                return not len(selected)
            return bool(update.value.any() and not aggregate.value.any())

        self._graph.settle((update, aggregate))
        return board.observe(has_no_input)

    def before_scoring(self, _: object) -> None:
        """Measure by how much averaging over the senders has enlarged this round's aggregates."""
        self.sparse_gain.measure()

    def after_scoring(self, _: object = None) -> None:
        """Record the quality metrics of this round's aggregates."""
        if self.quality is not None:
            self.quality.round_done()

    def require(self, node: NodeState, choice: Choice, count: int) -> None:
        """Raise `StalledError` if the aggregation rule cannot be applied to *count* vectors.

        Warn if the run is under attack and the rule equals the mean for so few vectors.
        """
        if problem := self._problem(choice, count):
            raise StalledError(
                f'Device {node.device} has only {count} vectors to aggregate at '
                f'{node.clock.now:.6g} s. {as_sentence(problem)} If the missing messages were '
                'only late, increase `timeout` instead.'
            )
        if self.is_attacked and count < (least := choice.properties.equals_mean_below):
            warn(
                f'aggregation: {choice.name} received fewer than {least} vectors in some updates. '
                'It then equals the mean, and tolerates no Byzantine node. Aggregate more vectors '
                'per update, for example with `buffer`, `quorum` or a number for `wait_for`.',
                kind='rule_bypassed',
            )

    def aggregate(
        self,
        node: NodeState,
        messages: Sequence[Message],
        name: str | None,
        rule: Any,
        weights: Sequence[float] | None,
        own: Vector | None,
    ) -> Work:
        """Start aggregating the vectors in *messages*, as described in `Node.aggregate`."""
        if not messages and own is None:
            raise StalledError(
                f'Device {node.device} has nothing to aggregate at {node.clock.now:.6g} s, '
                'because no message arrived in time. Add more senders, or make the program '
                'wait for at least one message before it calls `node.aggregate`.'
            )
        name = name or (first_vector(messages[0]) if messages else '')
        self._count_own_training(node)
        if rule is None and weights is None:
            self._usage.applied.add('aggregation')
            self._usage.bypassed.add('mixing')
            if len(messages) == 1 and self.quality is None and own is None:
                return self._mean_of_one(node, messages[0], name)
        else:
            self._usage.bypassed.add('aggregation')

        self.search_check.record_inputs(node, messages, is_weighted=weights is not None)
        operands = _gather_operands(node, messages, name, own)
        if len({vector.is_gradient for vector in operands.vectors}) > 1:
            inputs = zip(operands.senders, operands.vectors, strict=True)
            nodes = self._roster.nodes
            kinds = {vector.kind for sender, vector in inputs if not nodes[sender].byzantine}
            warn_of_mixed_kinds('aggregate', kinds)
        used = [getattr(sent, name).contributions or sent.contributions for sent in messages]
        record_use(node, used)
        count = len(operands.vectors)
        own_rule = None if rule is None else RULES.read(rule)
        choice = own_rule or self.choice
        # An attacker may not have waited for enough inputs. Outside its attack, it acts honestly.
        if node.byzantine and ((count == 1 and node.is_attacking) or self._problem(choice, count)):
            return self._charge(node, 0.0, 0.0, 'mean', operands.vectors[0])
        if weights is not None and self._takes_weighted_mean(own_rule, weights, operands.vectors):
            self.updates.record(node, messages, name)
            return self._weighted_mean(node, operands, weights)
        factors = self._factors(weights, own_rule, operands.contributions)
        return self._run_rule(node, operands, factors, own_rule)

    def _count_own_training(self, node: NodeState) -> None:
        """Count what a plug-in's peer has sent, because all its neighbors may filter that out."""
        is_peer = node.host == 'worker' and node.owns_model
        if is_peer and node.handed_out and self._experiment.has_custom_programs:
            record_use(node, (OwnWork(node.contributions),))

    def record_inputs(
        self,
        node: NodeState,
        messages: Sequence[Message],
        name: str | None,
        rule: Any,
        own: Vector | None,
        *,
        used: bool = True,
    ) -> None:
        """Count the inputs of a program's own aggregation, as described in `Node.record_inputs`."""
        choice = None if rule is None else RULES.read(rule)
        if not all(isinstance(message, Message) for message in messages):
            raise AlgorithmError(
                'node.record_inputs: Expected a list of messages. Pass the result of '
                '`node.collect`, not the vectors in it.'
            )
        self.updates.reports_selection |= not used  # also if the filter rejected nothing
        if not messages:
            return
        self.updates.has_robust_rule |= choice is not None and not choice.properties.is_mean
        if not (used or node.byzantine):
            self.rejected.update(item.worker for sent in messages for item in sent.contributions)
        elif used and (choice or MEAN) == self._choice:
            self.search_check.record_inputs(node, messages)
        first = messages[0]
        name = name or dictionary_name(first, None)
        if self.is_attacked and choice is not None:
            self._count_own_rule(node, messages, name or first_vector(first), choice, own)
        # The table `updates` accepts any content, because the program needs no vectors here.
        name = name or next(filter(None, map(vector_name, messages)), '')
        entries = messages_by_entry([sent for sent in messages if name in vars(sent)], name)
        for entry, holders in (entries or {name: [*messages]}).items():
            receipt = self.updates.record(node, holders, entry)
            if not used:
                reject(receipt)

    def _count_own_rule(
        self, node: NodeState, messages: Sequence[Message], name: str, rule: Choice, own: Any
    ) -> None:
        """Count the Byzantine inputs of a program's own aggregation, per entry of a container."""
        if not isinstance(getattr(messages[0], name), SentDict | SentList):
            self._count_inputs(node, _gather_operands(node, messages, name, own), rule)
            return
        own_entries = flattened({name: captured(name, own)})
        for entry, holders in messages_by_entry(messages, name).items():
            operands = _gather_operands(node, holders, entry, own_entries.get(entry))
            self._count_inputs(node, operands, rule)

    def _count_inputs(
        self,
        node: NodeState,
        operands: Operands,
        rule: Choice | None,
        weights: Floats | None = None,
    ) -> None:
        vectors = operands.vectors
        _, name = operands.label
        label = operands.label, max(vectors[0].start, NOT_A_SLICE), node.role
        use = RuleUse(rule or self.choice, rule in (None, self._choice), label)
        self.byzantine_inputs.record_messages(
            node, use, operands.messages, name, len(vectors), weights
        )

    def _charge(
        self, node: NodeState, flops: float, accesses: float, label: str, result: Vector
    ) -> Work:
        """Keep *node* busy for *flops* and memory *accesses*, and then return *result*."""
        return self._costs.run_rule(node, flops, accesses, label, result)

    def _mean_of_one(self, node: NodeState, message: Message, name: str) -> Work:
        """Return the vector of a single message: the fast path of asynchronous SGD."""
        vector = getattr(message, name)
        if type(vector) is not Vector:
            check_comparable('aggregate', name, [vector])
        self.updates.record(node, (message,), name)
        record_use(node, (vector.contributions or message.contributions,))
        return self._charge(node, self._flops_of_one(vector.length), vector.length, 'mean', vector)

    def _weighted_mean(self, node: NodeState, operands: Operands, weights: Sequence[float]) -> Work:
        vectors = operands.vectors
        self._begin_intake(node, operands, np.array(weights, float), MEAN)
        self.last_count = len(vectors)
        mean = weighted_mean(vectors, weights)
        if self._graph.stages is not None and (stages := self._stages_for(node, vectors)):
            stages.add_sum(mean, len(vectors))
        entries = len(vectors) * len(mean)
        return self._charge(node, 2.0 * entries, entries, 'mean', mean)

    def _run_rule(
        self, node: NodeState, operands: Operands, weights: Floats | None, own_rule: Choice | None
    ) -> Work:
        """Apply *own_rule* or the scenario's rule, and charge its compute time."""
        choice = own_rule or self.choice
        vectors = operands.vectors
        first = vectors[0]
        count = len(vectors)
        self._begin_intake(node, operands, weights, own_rule)
        self.require(node, choice, count)
        receipt = self._count_updates(node, operands, choice)
        cost = self.flops(choice, count, len(first))
        accesses = self.accesses(choice, count, len(first))
        is_trivial = count == 1 and choice.properties.is_mean and self.quality is None
        if is_trivial or (first.kind == 'model' and all(vector is first for vector in vectors)):
            return self._charge(node, cost, accesses, choice.name, first)

        self.last_count = count
        server_update, training_cost = self.inputs.server_update(
            node, choice, vectors, operands.contributions
        )
        selection = None
        if not choice.properties.is_mean:
            selection = Selection(self.updates.await_selection(receipt))
        result = self._derive(node, operands, weights, own_rule, server_update, selection)
        result.steps = mean_steps(vectors, weights)
        keep_gradient_source(result, vectors)
        if self.sparse_form is not None and choice.properties.is_mean and not first.is_model():
            self.sparse_gain.record(result, vectors, weights)
        if carried := statistics_of(vectors):
            selected = selection and selection.mask(result, count)
            seed = self.seed_for(node, choice, 'statistics', first)
            result.statistics = aggregate_statistics(choice, carried, weights, selected, seed)
        record_use(node, (), result)
        return self._charge(node, cost + training_cost, accesses, choice.name, result)

    def _count_updates(self, node: NodeState, operands: Operands, rule: Choice) -> Receipt:
        """Count the inputs of *rule*, and return their receipt if it may select among them."""
        messages, may_select = operands.messages, not rule.properties.is_mean
        self.updates.has_robust_rule |= may_select
        receipt = self.updates.record(node, messages, operands.label[1], may_select=may_select)
        if len(operands.vectors) > len(messages):  # the node's own vector
            receipt.insert(bisect(messages, node.id, key=attrgetter('source')), None)
        return receipt if may_select else []

    def _factors(
        self, weights: Sequence[float] | None, rule: Choice | None, contributions: Sequence[Any]
    ) -> Floats | None:
        """Return the program's weights, or else the sample counts if the scenario uses them."""
        if weights is not None:
            return np.array(weights, float)
        if rule is not None or not self._settings.weighted:
            return None
        factors = np.array([*map(samples_of, contributions)])
        self._summary.counters.weights_differed |= bool(factors.min() < factors.max())
        return factors

    def record_operands(self, node: NodeState, method: str, operands: Sequence[object]) -> None:
        """Record the operands of a program's own computation, which may be a robust rule."""
        if self.is_attacked:
            self.byzantine_inputs.plan_check.record_operands(node, method, operands)

    def _begin_intake(
        self, node: NodeState, operands: Operands, factors: Floats | None, rule: Choice | None
    ) -> None:
        """Count the Byzantine inputs of an aggregation, and show all inputs to their attacks."""
        messages = operands.messages
        if not (self.is_attacked and messages):
            return
        self._count_inputs(node, operands, rule, factors)
        vectors = operands.vectors
        sources = sources_of(messages)
        if len(vectors) > len(messages):  # the node's own vector
            insort(sources, Source(node.id, node.round), key=itemgetter(0))
        weights = factors.tolist() if factors is not None and factors.sum() else None
        intake = Intake(node, messages[0].kind, sources, weights, rule)
        self.intakes.begin(intake, vectors, messages)

    def _derive(
        self,
        node: NodeState,
        operands: Operands,
        weights: Floats | None,
        own_rule: Choice | None,
        server_update: Vector | None,
        on_selection: Selection | None,
    ) -> Vector:
        """Add the aggregate to the lazy graph.

        If a rule that keeps no state is applied to models or specified by the program, nodes with
        equal inputs share the result.
        """
        vectors = operands.vectors
        first = vectors[0]
        choice = own_rule or self.choice
        self._graph.check_arguments(own_rule, weights)
        is_shared = weights is None
        of_models = first.is_model() and (is_shared or self.sparse_form is not None)
        is_stateless = not keeps_state(choice) and (own_rule is not None or of_models)
        if self._graph.stages is not None and (stages := self._stages_for(node, vectors)):
            # The error of an aggregate and a mean over the senders need all vectors at once.
            is_plain = is_stateless or (self.quality is None and self.sparse_form is None)
            if is_plain and weights is None and choice.properties.is_mean and not choice.is_custom:
                return self._running_mean(stages, vectors, starts_at_zero=is_stateless)
        if is_stateless:
            self._warn_of_unsuited_rule(choice, first)
            call = StatelessCall(
                choice, weights, self.seed_for(node, choice, operands.label, first)
            )
            result = self._graph.derive(call, *vectors, like=first, pure=is_shared, once=is_shared)
            call = self._stateless_calls.setdefault(result, call)
            if on_selection is not None:
                call.report_to(on_selection)
            return result
        rule = self.rule_at(node) if own_rule is None else self._program_rule(node, own_rule)
        # Timeouts spread the nodes over several rounds, which changes the order of evaluation.
        if self._settings.timeout is not None and not choice.properties.is_mean:
            stream = partial(self._experiment.cluster.seeds.stream, 'rule', device=node.id)
            rule.separate_draws(operands.label, partial(stream, label=str(operands.label)))
        senders = self.senders(node, operands.senders, operands.attacking)
        function, arguments = self.lazy_call(
            rule, node, operands.label, senders, weights, vectors, server_update
        )
        function.on_selection = on_selection
        return self._graph.derive(function, *arguments, like=first, pure=False)

    def _stages_for(self, node: NodeState, vectors: Sequence[Vector]) -> Stages | None:
        """Return the graph's stages, if a mean of *vectors* should use them.

        Peers need all of their vectors anyway, because each of them is a term of several means.
        """
        stages = self._graph.stages
        is_staged = stages and node.host == 'server' and stages.is_worth_staging(len(vectors))
        return stages if is_staged else None

    def _running_mean(
        self, stages: Stages, vectors: Sequence[Vector], *, starts_at_zero: bool
    ) -> Vector:
        """Return the mean as a chain of partial sums, with the bits of the rule `mean`."""
        derive = partial(self._graph.derive, like=vectors[0], pure=False)
        total = reduce(partial(derive, add), vectors)
        stages.add_sum(total, len(vectors))
        if starts_at_zero:  # as NumPy's sum does, which therefore never gives -0
            total = derive(add, total, 0.0)
        return derive(truediv, total, float(len(vectors)))

    def _takes_weighted_mean(
        self, rule: Choice | None, weights: Sequence[float], vectors: Sequence[Vector]
    ) -> bool:
        """Validate *weights*, and return whether the aggregation reduces to a weighted mean.

        That is the case for the mean, except with ``sparse_average: senders``, under which the
        scenario's mean averages each coordinate of an update only over the workers that sent it.
        """
        choice = rule or self.choice
        check_weights('aggregate', weights, vectors)
        if not float(sum(weights)):
            raise AlgorithmError('node.aggregate: The weights must not sum to 0.')
        if choice.properties.is_mean:
            return self.sparse_form is None or rule is not None or vectors[0].is_model()
        if choice.properties.promises.weighted_by_samples:
            if min(weights) < 0:
                raise AlgorithmError(
                    f'node.aggregate: {choice.name} requires non-negative weights, found '
                    f'{min(weights):g}.'
                )
            if rule is None:
                self._usage.applied.add('aggregation')
            return False
        raise AlgorithmError(
            f'node.aggregate: The rule {choice.name} does not support weights. Remove `weights`, '
            "or use a rule that supports them, such as 'geometric_median'. For a weighted mean "
            "that bypasses the rule, pass `rule='mean'`."
        )


def _gather_operands(
    node: NodeState, messages: Sequence[Message], name: str, own: Vector | None
) -> Operands:
    """Return the vectors *name* of the messages and *own*."""
    rows = [
        (sent.source, sent.contributions, getattr(sent, name), 'attacking' in sent.runtime_info)
        for sent in messages
    ]
    if own is not None:  # inserted in sorted order, so that all nodes aggregate in the same order
        insort(rows, (node.id, node.contributions, own, node.is_attacking), key=itemgetter(0))
    kind = messages[0].kind if messages else ''
    check_comparable('aggregate', name, [vector for _, _, vector, _ in rows])
    return Operands(messages, (kind, name), *zip(*rows, strict=True))
