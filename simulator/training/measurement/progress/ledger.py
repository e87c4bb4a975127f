"""Count the samples, steps and losses of each round."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Sequence
from itertools import chain
from typing import NamedTuple

from bosphorus.simulator.training.lazy.vectors import Contribution, OwnWork, samples_of
from bosphorus.simulator.training.measurement.progress.schedule_clock import ScheduleClock
from bosphorus.simulator.training.measurement.progress.scoreboard import Scoreboard
from bosphorus.simulator.training.nodes.messages import (
    Message,
    message_payload,
    vector_contributions,
)
from bosphorus.simulator.training.nodes.state import NodeState, Roster


class RoundWork(NamedTuple):
    """The training that counts in one round."""

    losses: list[float]  # of the honest workers
    samples: int
    steps: float  # per worker
    tokens: int


class Ledger:
    """Lists the contributions that nodes use, by round. Asynchronous ones are under round 0.

    A *contribution* is one gradient or one call of local training. Its samples and loss count once,
    in the first round that uses its result.

    Parameters
    ----------
    on_servers : bool
        Whether the evaluated models are those of servers.
    """

    def __init__(
        self,
        board: Scoreboard,
        roster: Roster,
        schedule_clock: ScheduleClock | None,
        *,
        on_servers: bool,
        may_filter: bool,
    ):
        self._cluster = board.cluster
        self._board = board
        self._scopes = board.evaluations.scopes
        self._scopes['train_loss'] = {'model': 'global'}  # until a worker takes local steps
        self._schedule_clock = schedule_clock
        self._roster = roster
        self._on_servers = on_servers
        workers = [roster.nodes[worker] for worker in roster.workers if worker in roster.nodes]
        self._byzantine = {worker.number for worker in workers if worker.byzantine}
        # By round, the lists of contributions that nodes have used, keyed by their identity.
        self._used: defaultdict[int, dict[int, Sequence[Contribution]]] = defaultdict(dict)
        self._used_late: list[Contribution] = []  # after the end of the round that listed them
        self._unsent_steps = Counter[int]()  # local steps not yet communicated, per round
        self.credited_unsent = 0  # those of the last round, which must not count again
        self._may_filter = may_filter
        self.left_out = Counter[int]()  # computations that a server read but did not use, by worker

    def record(self, node: NodeState, round_: int, *, is_scored: bool) -> None:
        """Record the worker contributions that *node* used in round *round_*.

        If the node aggregated nothing, these are its own contributions and those of the messages
        that it read. `node.handed_out` is true once its own contributions have been sent or
        recorded. Of several servers, only the one with the model's first slice records any.
        """
        if node.byzantine and node.keeps_model and not (is_scored or self._on_servers):
            # The model of a Byzantine peer is not evaluated, but its samples count like any others.
            pending = max(round_, self._board.rounds + 1) if round_ else 0  # 0: asynchronous
            self._used[pending][id(node.contributions)] = node.contributions
        if self._may_filter and node.used and is_scored:
            self.left_out.update(item.worker for item in _left_out(node))
        if not node.used:
            node.used = [node.contributions]
            for item in node.received:
                messages = item if isinstance(item, list) else [item]
                for message in messages:
                    node.used += _contributions_in(message)
            node.handed_out = True
        elif is_scored and round_ and not node.handed_out:  # steps that overlap an exchange
            self._unsent_steps[round_] += _steps_of(node.contributions)
        if is_scored and node.initial.start == 0:  # all slices come from the same contributions
            used = self._used[round_]
            for contributions in node.used:  # many nodes share the same lists
                used[id(contributions)] = contributions
        node.used = []
        node.received = []

    def take_uncounted(self, round_: int) -> tuple[list[Contribution], list[Contribution]]:
        """Remove and return the contributions of *round_* that no earlier round has counted.

        One whose result is still unused is listed again when a program uses it. The second list has
        the contributions that were used for the first time, other than as `OwnWork`.
        """
        # Current models include the work of the nodes that are ahead.
        rounds = [*self._used] if self._cluster.is_asynchronous else [round_]
        used = [items for number in rounds for items in self._used.pop(number, {}).values()]
        own = [items for items in used if type(items) is OwnWork]
        others = [items for items in used if type(items) is not OwnWork]
        listed = dict.fromkeys(chain(self._used_late, *others))
        shared = [
            item for item in listed if item.is_used and (item.is_unshared or not item.counted)
        ]
        for contribution in shared:
            contribution.is_unshared = False
        for contribution in chain(*own):
            if not (contribution.counted or contribution in listed):
                contribution.is_unshared = True
                listed[contribution] = None
        self._used_late.clear()
        uncounted = [contribution for contribution in listed if not contribution.counted]
        for contribution in uncounted:
            if not contribution.is_used:  # abandoned, or delayed until a later round
                contribution.on_use = self._used_late.append
        return uncounted, shared

    def count(self, round_: int, contributions: Sequence[Contribution]) -> RoundWork:
        """Mark evaluated *contributions* as counted, and return their totals."""
        for contribution in contributions:
            contribution.counted = True
        unsent = self._unsent_steps.pop(round_, 0)  # a later round will report them again
        step_counts = [len(contribution.batches) for contribution in contributions]
        steps = sum(step_counts) + unsent - self.credited_unsent
        self.credited_unsent = unsent
        if max(step_counts, default=0) > 1:
            self._scopes['train_loss'] = {'model': 'local'}
        if self._schedule_clock and self._byzantine:
            self._schedule_clock.exclude_extra_work(contributions)
        losses = [
            contribution.loss
            for contribution in contributions
            if contribution.worker not in self._byzantine and not contribution.is_skipped
        ]
        tokens = sum([contribution.tokens for contribution in contributions])
        workers = len(self._roster.workers)
        return RoundWork(losses, samples_of(contributions), steps / workers, tokens)

    def rewind(self, round_: int) -> None:
        """Forget the contributions of *round_* and of later rounds."""
        for later in [number for number in self._used if number >= round_]:
            del self._used[later]
            self._unsent_steps.pop(later, None)

    def clear(self) -> None:
        """Forget all contributions that have not been counted."""
        self._used.clear()
        self._used_late.clear()
        self._unsent_steps.clear()


def _left_out(node: NodeState) -> set[Contribution]:
    """Return the unused computations that a server has collected together with used ones.

    Older messages do not count, because a program may have dropped them for being late.
    """
    used = {*chain(*node.used)} if node.received else set()
    unused = set[Contribution]()
    for messages in node.received:
        if isinstance(messages, list):
            current = [message for message in messages if message.round >= node.round]
            collected = {item for sent in current for item in chain(*_contributions_in(sent))}
            if collected & used:
                unused |= collected - used
    return unused


def _contributions_in(message: Message) -> list[Sequence[Contribution]]:
    """Return the computations behind a message's vectors, or else all that its sender listed."""
    return vector_contributions(message_payload(message)) or [message.contributions]


def _steps_of(contributions: Sequence[Contribution]) -> int:
    return sum([len(contribution.batches) for contribution in contributions])
