"""Detect completed rounds and report them to the scoreboard."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from itertools import filterfalse
from typing import Any, NamedTuple

from bosphorus.simulator.training.basics.subrounds import WHOLE_ROUND
from bosphorus.simulator.training.basics.usage import Usage
from bosphorus.simulator.training.basics.work import Work, finished_work
from bosphorus.simulator.training.experiment import Experiment
from bosphorus.simulator.training.lazy.vectors import pending_results
from bosphorus.simulator.training.measurement.progress.ledger import Ledger
from bosphorus.simulator.training.measurement.scores.evaluation import Evaluator
from bosphorus.simulator.training.nodes.messages import Message
from bosphorus.simulator.training.nodes.state import NodeState, Roster
from bosphorus.simulator.training.runtime.attacks.unread import UnreadTraining


class Totals(NamedTuple):
    """The progress of a run at the end of a round."""

    rounds: int
    steps: float
    samples: int
    tokens: int
    credited_unsent: int


class Rounds:
    """Tracks the progress of all nodes and detects the end of each round.

    A round ends when it has been finished by every online node whose model is evaluated. Those
    are the *scored* nodes. `finish` leads through `advance` to `_score`, which reports the round.
    Asynchronous programs call `count_update` instead.

    Attributes
    ----------
    ledger : Ledger
        Counts the samples, steps and losses with which a round is reported.
    on_node_round : callable
        Called with a node when it enters a new round.
    rounds_to_skip : callable, optional
        Called with a node that ends a round. See `RoundSkipper.leave_round`.
    """

    def __init__(
        self,
        experiment: Experiment,
        roster: Roster,
        evaluator: Evaluator,
        usage: Usage,
        unread: UnreadTraining | None = None,
    ):
        self._unread = unread
        self._cluster = experiment.cluster
        self._board = experiment.scoreboard
        self._roster = roster
        self._evaluator = evaluator
        self._usage = usage
        self._finished = scored = evaluator.scored  # the last round that each has finished
        self._unfinished = len(scored)  # scored nodes that the current round still needs
        owners = [node for node in scored if node.keeps_model]  # other holders have no updates
        self._on_servers = any(node.host == 'server' for node in owners)
        self._may_lack_model = any(node.returns == 'nothing' for node in scored)
        # Asynchronous updates are counted per server, or under None for all peers together.
        self._updates: dict[NodeState | None, int] = dict.fromkeys((None, *scored), 0)
        self._updates_per_round = len(roster.workers if self._on_servers else owners)
        self.ledger = Ledger(
            experiment.scoreboard,
            roster,
            experiment.schedule_clock,
            on_servers=self._on_servers,
            may_filter=experiment.has_custom_programs,
        )
        self._awaited: dict[int, Work] = {}  # the ends of rounds that programs wait for
        self._has_free_groups = False  # see `ends_common_round`
        self._any_reported = False  # whether a program has finished a round or an update
        self.on_node_round: Callable[[NodeState], None] = lambda _: None
        self.rounds_to_skip: Callable[[NodeState], int] | None = None

    # Called by programs

    def finish(self, node: NodeState, skip_to: int = 0) -> None:
        """End a node's round, and advance it to the next round or to *skip_to* if that is later."""
        self._any_reported = True
        if self.rounds_to_skip is not None:
            skip_to = node.round + 1 + self.rounds_to_skip(node)
        is_scored = node in self._finished and node.round > self._board.rounds
        self.ledger.record(node, node.round, is_scored=is_scored)
        if is_scored:
            self._evaluator.keep(node, node.round)
            self._unfinished -= self._finished[node] <= self._board.rounds
            self._finished[node] = max(node.round, self._finished[node])
            if not self._unfinished or node.is_holder or self._cluster.down or self.joining():
                self.advance()
        node.done = node.round
        node.subround = WHOLE_ROUND
        node.round = max(node.round + 1, skip_to)
        self.on_node_round(node)

    def ends_common_round(self, node: NodeState) -> bool:
        """Count an update of a peer that calls collectives, and return whether it ends a round.

        Once groups of peers advance at their own pace, count nothing and return False.
        """
        self._has_free_groups |= bool(node.last_group) and self._cluster.is_asynchronous
        if not self._has_free_groups:
            self._updates[None] += node in self._finished
        return not self._has_free_groups

    def preserve(self, node: NodeState) -> None:
        """Keep the reported state of a node whose personal or assigned models will change."""
        self._evaluator.preserve(node)

    def count_update(self, node: NodeState, *, in_lockstep: bool) -> None:
        """Record one model update in an asynchronous algorithm.

        A round is one server update per worker, or one update per peer. A worker *in_lockstep*
        with others moves to its next round with each update.
        """
        self._any_reported = True
        if not in_lockstep:
            self._cluster.mark_asynchronous()
        is_scored = node in self._finished
        self.ledger.record(node, 0, is_scored=is_scored)
        if is_scored:
            counter = node if self._on_servers else None
            updates = self._updates[counter] = self._updates[counter] + 1
            done = updates / self._updates_per_round
            if self._evaluator.is_sharded:
                updates = min(self._updates[server] for server in self._finished)
            if updates // self._updates_per_round > self._board.rounds:
                self._score(0)
            node.done = done
        elif node.byzantine and node.keeps_model:  # it keeps pace with the nodes that count
            node.done = max(self._board.rounds, self._updates[None] / self._updates_per_round)
        node.round = node.round + 1 if in_lockstep else int(node.done) + 1
        self.on_node_round(node)

    def detect_staleness(self, node: NodeState, used: Message | Sequence[Message]) -> None:
        """Mark the run as asynchronous if a server uses a message from an earlier round."""
        if node.host != 'server' or self._cluster.is_asynchronous:
            return
        messages = [used] if isinstance(used, Message) else used
        if any(message.round < node.round for message in messages):
            self._cluster.mark_asynchronous()

    def follow(self, node: NodeState, message: Any) -> None:
        """Set a node's round to the round of a message that it has received."""
        if node.is_holder and node.counts_rounds:  # the run waits for each of its own rounds
            return
        is_later = message.round > node.round
        node.round = message.round
        node.done = message.round - 1
        if node.host == 'worker' and isinstance(message, Message):
            node.subround = message.runtime_info.get('subround', WHOLE_ROUND)
        if is_later:
            self.on_node_round(node)

    def end_of(self, round_: int) -> Work:
        """Return an operation that ends when *round_* has been reported to the scoreboard."""
        if round_ <= self._board.rounds:
            return finished_work('round')
        return self._awaited.setdefault(round_, Work('round'))

    # Called by recovery

    def joining(self) -> set[int]:
        """Return the nodes that have restarted after a crash but have not rejoined yet."""
        joining = {*self._roster.receiving_state}
        if 'collectives' in self._usage.features:
            joining.update(self._roster.waiting)
        elif self._may_lack_model and self._cluster.crashable:
            joining.update(node.id for node in self._finished if node.model is None)
        return joining

    def rejoin(self, node: NodeState, *, repeats_rounds: bool) -> None:
        """Mark a restarted node as having completed the rounds that it missed."""
        if node in self._finished:
            finished = 0 if repeats_rounds else self._finished[node]
            self._finished[node] = max(finished, node.round - 1)
            if node.round - 1 > finished:  # the copy stands for the rounds that it missed
                self._evaluator.keep(node, node.round - 1)
            self.advance()

    def rewind(self, round_: int) -> None:
        """Discard all progress in *round_* and later rounds, so that they can be repeated."""
        for node, finished in self._finished.items():
            self._finished[node] = min(finished, round_ - 1)
        self.ledger.rewind(round_)
        if not self._cluster.is_asynchronous:  # otherwise the run's rounds go on
            for hook in self._board.hooks.rolled_back:
                hook(round_, None)
        self.advance()

    def tally(self) -> Totals:
        """Return the progress so far, for `roll_back`."""
        board = self._board
        unsent = self.ledger.credited_unsent
        return Totals(board.rounds, board.steps, board.samples, board.tokens, unsent)

    def roll_back(self, tally: Totals) -> None:
        """Discard all progress since *tally*, including rounds that have been reported.

        The nodes must hold their earlier models again.
        """
        board = self._board
        board.rounds, board.steps, board.samples, board.tokens, self.ledger.credited_unsent = tally
        for hook in board.hooks.rolled_back:
            hook(tally.rounds + 1, None)
        self._evaluator.restart()
        self._finished.update(dict.fromkeys(self._finished, tally.rounds))
        self._unfinished = len(self._finished)
        self._updates = dict.fromkeys(self._updates, tally.rounds * self._updates_per_round)
        self.ledger.clear()

    def exclude(self, node: NodeState) -> None:
        """Stop waiting for *node* to complete rounds, unless it is the last node being tracked."""
        if node in self._finished and len(self._finished) > 1:
            del self._finished[node]
            self.advance()

    def advance(self) -> None:
        """Report all newly completed rounds to the scoreboard."""
        down = self._cluster.down
        joining = self.joining()
        while self._board.wants(round_ := self._board.rounds + 1):
            pending = [node for node, finished in self._finished.items() if finished < round_]
            self._unfinished = len(pending)
            awaited = filterfalse(self._only_responds, pending)
            if (
                any(node.device not in down and node.id not in joining for node in awaited)
                or len(pending) == len(self._finished)  # no node has finished the round
                or (pending and self._evaluator.is_sharded)  # no other node has their slices
                or not self._evaluator.available()
            ):
                break
            self._score(round_)

    def _only_responds(self, node: NodeState) -> bool:
        """Return whether *node* holds a submodule, and leaves the rounds to other nodes."""
        return node.is_holder and not (node.counts_rounds or self._finished[node])

    def reports_progress(self) -> bool:
        """Return whether the algorithm reports any progress, as either rounds or updates."""
        return self._any_reported or any(node.counts_rounds for node in self._roster.nodes.values())

    def update_rates(self) -> dict[str, float]:
        """Return the number and rate of server updates, for the summary."""
        if not self._on_servers:
            return {}
        server, rounds = next(item for item in self._finished.items() if item[0].keeps_model)
        rounds = self._board.rounds if self._only_responds(server) else rounds
        updates = self._updates[server] or rounds
        return {'updates': updates, 'updates_per_second': updates / max(self._board.now, 1e-12)}

    def _score(self, round_: int) -> None:
        """Compute the models after a round, and report them with its losses, samples and steps."""
        self._evaluator.select_round(round_)
        for node in filter(self._only_responds, self._evaluator.holders):
            self.ledger.record(node, round_, is_scored=True)
            if node.keeps_model and round_ >= node.round:  # the others follow their messages
                node.done, node.round = round_, round_ + 1
        uncounted, shared = self.ledger.take_uncounted(round_)
        used = [contribution for contribution in uncounted if contribution.is_used]
        if self._unread:
            uncounted = [item for item in uncounted if not self._unread.is_optional(item)]
        models = self._evaluator.settled_models(also=pending_results(uncounted))
        if self._unread:
            self._unread.discard(used)
        self._evaluator.record_initial_consensus()
        for before in self._board.hooks.before_scoring:
            before(models)
        work = self.ledger.count(round_, used)
        self._board.round_done(self._evaluator.center(models), *work)
        for after in self._board.hooks.after_scoring:
            after(shared)
        if (awaited := self._awaited.pop(self._board.rounds, None)) is not None:
            self._cluster.clock.timeout(0).callbacks.append(awaited.end)
