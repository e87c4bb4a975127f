"""The one thing that an algorithm is handed: compute, send, receive, aggregate, keep a state."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import chain
from typing import TYPE_CHECKING, Any, TypeAlias

from simulator.catalogue import Choice
from simulator.catalogue.calls import described_value
from simulator.errors import AlgorithmError, resembling
from simulator.training.runtime.aggregation import each_has_one, first_vector
from simulator.training.runtime.computing import Computing
from simulator.training.runtime.inbox import Message, Quorum, Reception
from simulator.training.runtime.sender import Sent
from simulator.training.runtime.vectors import Vector, checked
from simulator.training.runtime.work import NUMBERS, Steps, Work

if TYPE_CHECKING:
    from simulator.training.runtime.graph import Contribution
    from simulator.training.runtime.runtime import Runtime

__all__ = ['Node']

Group: TypeAlias = Iterable[int] | None
Lost: TypeAlias = Callable[[Message], None] | None


class Node(Computing):
    """One node of an algorithm; programs are handed it, and yield each time they wait.

    Attributes
    ----------
    id : int
        What others call it: `workers`, `servers` and `neighbours` hold such names.
    device, number : int
        Its host, and its place among those of its role.
    role : 'worker' or 'server'
    returns : 'copy' or 'nothing'
        With what it begins that is back from a crash.
    initial, model : Vector
        The model that training starts from; and the one that it keeps, which is scored, and given
        to a node that comes back. An array will do.
    memory, disk : dict
        All else that it keeps: memory is lost in a crash, as the model is, the disk survives.
    round, life : int
        From 1; and how often it has come back from a crash.
    members : tuple of int
        Who takes part, as far as it knows: itself and all others of its role.
    """

    __slots__ = ()

    runtime: Runtime

    def __repr__(self) -> str:
        return f'{self.role} {self.number} in round {self.round}'

    # rounds

    def rounds(self) -> Iterator[int]:
        """Count rounds until the run's stop; at the end of each, the node's model is scored."""
        while self.runtime.board.wants(self.round):
            yield self.round
            self.finish()

    def finish(self) -> None:
        """End a round: the node's model is scored."""
        self.goes_on()
        if self.round == 1 and vars(self):
            name = min(vars(self))
            raise AlgorithmError(
                f'node.{name} is nothing that a node has{resembling(name, dir(type(self)))}; '
                f'what a program keeps goes into node.memory[{name!r}]'
            )
        self.runtime.score.finished(self)
        self.done = self.round
        self.round, self.inbox.ahead = max(self.round + 1, self.inbox.ahead), 0
        self.runtime.membership.save(self)

    def updated(self) -> None:
        """Count an update of an algorithm without rounds: so many as nodes are scored are one."""
        is_member = self.role == 'worker' and self.runtime.uses_collectives  # all are in one round
        if is_member and self.keeps_model:
            self.finish()
            return
        self.done = self.runtime.score.updated(self)
        self.round = self.round + 1 if is_member else int(self.done) + 1
        if self.runtime.keeps_rounds:
            self.runtime.membership.save(self)

    def follow(self, message: Any) -> None:
        """Take over the round of what it has received: it keeps no model, and no rounds."""
        begins = self.runtime.keeps_rounds and message.round > self.round
        self.round, self.done = message.round, message.round - 1
        if begins:
            self.runtime.membership.save(self)

    def metric(
        self, name: str, value: float, of: int | None = None, *, listed: bool = True
    ) -> None:
        """Record a value measured now, of this node or another.

        The summary has the mean of all; the metrics have each, unless it is not to be *listed*.
        """
        if not isinstance(value, NUMBERS):
            raise AlgorithmError(f'node.metric takes a number, not {described_value(value)}')
        runtime, board = self.runtime, self.runtime.board
        runtime.average(f'mean_{name}', value)
        if listed:
            device = self.device if of is None else runtime.nodes[of].device
            runtime.recorder.metric(self.clock.now, board.rounds, board.epochs, device, name, value)

    # others

    @property
    def workers(self) -> tuple[int, ...]:
        """All workers."""
        return self.runtime.workers

    @property
    def servers(self) -> tuple[int, ...]:
        """All servers."""
        return self.runtime.servers

    @property
    def others(self) -> tuple[int, ...]:
        """All members but this node."""
        return tuple(each for each in self.members if each != self.id)

    @property
    def rule(self) -> Choice:
        """The scenario's aggregation rule."""
        return self.runtime.settings.aggregation

    @property
    def neighbours(self) -> Sequence[int]:
        """To whom it sends: those joined by a link or by switches alone, or as an overlay says."""
        mixing = self.runtime.mixing
        return mixing.ids(mixing.near(self.round).targets(self.number))

    @property
    def in_neighbours(self) -> Sequence[int]:
        """Who sends to it: the same ones, unless links go one way."""
        mixing = self.runtime.mixing
        return mixing.ids(mixing.near(self.round).sources(self.number))

    @property
    def gone(self) -> set[int]:
        """Whom it has waited for in vain, and not heard of since."""
        return self.inbox.gone

    def exclude(self, peer: int) -> None:
        """Take somebody for gone for good: no message of it is read, and no collective has it."""
        self.excluded.add(int(peer))
        self.inbox.expect_no_more(int(peer))
        self.members = tuple(each for each in self.members if each != peer)
        other = self.runtime.nodes[int(peer)]
        if self.runtime.uses_collectives and not self.byzantine:
            self.runtime.membership.exclude(other)  # a collective needs all members to agree
        elif other.byzantine and not self.byzantine:  # what honest ones exclude is not scored
            self.runtime.score.excluded(other)

    # messages

    def send(
        self,
        to: int | Iterable[int],
        kind: str = '',
        /,
        *,
        size: float | None = None,
        round: int | None = None,  # noqa: A002 - the word of messages
        lost: Lost = None,
        **content: Any,
    ) -> Sent:
        """Send a message to a node, or to several.

        Of its *content*, vectors cost their length or their packet, numbers 8 bytes, and all else
        what *size* says. Receivers ask for its *kind*, by default the name of what is sent. It
        belongs to this round, or to the one that is given.

        *lost* is handed the message if a receiver will never get it. Where the scenario has a
        timeout, what is lost on its way is not sent again then: the receiver goes on without it.
        """
        return self.runtime.sender.send(self, to, kind, content, round, size, lost)

    def reply(
        self, message: Message, kind: str = '', /, *, lost: Lost = None, **content: Any
    ) -> Sent:
        """Answer a message: what is sent belongs to the round of that; *lost* as in `send`."""
        asked, round_ = message.remarks.get('asked'), message.round
        remarks = {} if asked is None else {'answers': asked}
        sender = self.runtime.sender
        return sender.send(self, message.source, kind, content, round_, None, lost, remarks)

    def ask(self, to: int, kind: str, /, timeout: float | None = None, **content: Any) -> Work:
        """Send a message, and return the reply; None if the other node is gone, or too late.

        Neither of the two is sent again: None if one is lost, too. The *timeout*, seconds, is by
        default the scenario's.
        """
        answer = Reception(self.inbox, 'ask', (f'reply to {kind}',), int(to))
        answer.register(self.runtime.timeout if timeout is None else timeout)
        self.runtime.sender.send(self, to, kind, content, remarks={'asked': answer})
        return self.claimed(answer)

    def receive(self, *kinds: str, source: int | None = None, timeout: float | None = None) -> Work:
        """Return the next message of a kind; None if there is none within the timeout, seconds."""
        if not kinds:
            raise AlgorithmError("say of which kind: node.receive('model'), or several")
        inbox = self.inbox
        reception = Reception(inbox, 'receive', kinds, source)
        if timeout is None and not inbox.arrived and inbox.still_waits is None:  # as a rule
            inbox.waiting += (reception,)
        else:
            reception.register(timeout)
        self.unclaimed += (reception,)
        return reception

    def arrived(self, kind: str) -> list[Message]:
        """Return all messages of a kind that are there, without waiting."""
        return self.inbox.take(kind)

    def latest(self, kind: str) -> Message | None:
        """Return the newest message of a kind that is there, or None, without waiting."""
        return next(reversed(self.inbox.take(kind)), None)

    def pass_on(self, message: Message, kind: str) -> None:
        """Let another program of this node receive a message, as one of another kind."""
        transport = self.runtime.experiment.transport
        transport.hand_over(self.device, message.replace(kind=kind), box=self.inbox)

    def collect(
        self,
        kind: str,
        count: int | None = None,
        *,
        senders: Iterable[int] | None = None,
        later: bool = False,
        since: int | None = None,
        older: bool = False,
        grace: float | None = None,
        timeout: float | None = None,
    ) -> Work:
        """Return messages of this round (or *since*), the first of each sender, sorted by sender.

        So many are enough as *count* says; or all *senders* are waited for, unless they are gone,
        and nobody else, but within the grace. Who was waited for in vain is not, until it is heard
        of.

        Parameters
        ----------
        later, older : bool
            Whether the latest later round that has enough will do; and whether those of older
            rounds that have come late are returned, too: else they are dropped.
        grace : float, optional
            Seconds for which others are waited for, once there are enough.
        timeout : float, optional
            Seconds after which there may be fewer, or none; by default the scenario's.
        """
        if (count is None) == (senders is None):
            raise AlgorithmError(f'node.collect({kind!r}): say either count, or senders')
        if senders is not None:
            senders = [int(each) for each in senders]
        if (count or senders) and self.rushes:
            count, senders, grace = 1, None, None  # the first will do
        round_ = self.round if since is None else since
        timeout = self.runtime.timeout if timeout is None else timeout
        quorum = Quorum(self.inbox, kind, count or 0, senders, round_, timeout, later, older, grace)
        return self.claimed(quorum)

    # collectives and aggregates

    def all_reduce(
        self,
        vector: Vector | None,
        group: Group = None,
        *,
        brought: Mapping[int, int] | None = None,
    ) -> Work:
        """Return the mean of the vectors of all members, or what the scenario's rule makes of them.

        All members take part, or a *group* of them. Who hands in None takes part passively: it
        forwards, and adds nothing. Then *brought* tells of how many vectors each member brings the
        sum, of none where it is not there; by default each brings one.
        """
        return self._meet('all_reduce', vector, group, brought)

    def all_gather(self, group: Group = None, /, **content: Any) -> Work:
        """Return the messages of all members, one's own among them, by sender."""
        if not content:
            raise AlgorithmError('node.all_gather sends by name: write node.all_gather(model=...)')
        return self._meet('all_gather', group, content)

    def reduce_scatter(self, vector: Vector, group: Group = None) -> Work:
        """Return this node's part of the mean: part number k of m, for the k-th of m members."""
        return self._meet('reduce_scatter', vector, group)

    def broadcast(
        self, vector: Vector | None, group: Group = None, *, source: int | None = None
    ) -> Work:
        """Return the vector of *source*, by default the first member's."""
        return self._meet('broadcast', vector, group, source)

    def _meet(self, name: str, *brought: Any) -> Work:
        """Return the work of taking part in a collective."""
        if name != 'all_gather' and brought[0] is not None:
            checked(name, brought[0])
        steps: Steps = getattr(self.runtime.collectives, name)(self, *brought)
        if self.byzantine and self.runtime.byzantine is not None:
            steps = self.runtime.byzantine.joining(self, steps)
        return self.claimed(Work(name, steps=steps))

    def aggregate(
        self,
        messages: Sequence[Message],
        name: str | None = None,
        *,
        rule: Any = None,
        weights: Sequence[float] | None = None,
        own: Vector | None = None,
    ) -> Work:
        """Return one vector made of those in *messages*, by the scenario's rule, or by another.

        They are called *name* there, by default as the first one is; one's *own* counts as another
        one. Where there are *weights*, the weighted mean is taken instead.
        """
        work = self.runtime.aggregation.aggregate(self, messages, name, rule, weights, own)
        self.unclaimed += (work,)
        return work

    def use(self, *contributions: Sequence[Contribution], result: Any = None) -> Any:
        """Take note of what it goes on from, or sends on: others have computed that.

        Return the *result* that it has made of them.
        """
        if self.role == self.runtime.programs.keeper:  # it is scored
            self.used += contributions
            return result
        mine = [] if self.handed_out else self.contributions
        behind = dict.fromkeys(chain(mine, *contributions))
        self.contributions, self.handed_out = [e for e in behind if not e.counted], False
        if result is not None:
            result.contributions = None  # those of the message count, which has them all
        return result

    def mix(
        self,
        messages: Sequence[Message],
        name: str | None = None,
        own: Vector | None = None,
        *,
        weights: Sequence[float] | None = None,
        step: float = 1.0,
    ) -> Work:
        """Return sum_j W_ij x_j over the vectors in *messages*, and one's own, which has the rest.

        The vectors are called *name* there, by default as the first one is; one's *own* is by
        default the node's model. There is one of the *weights* a message; by default they are those
        of the graph, and the scenario's rule may ignore them. One's own moves by a share *step* of
        the way towards the sum.
        """
        runtime, own = self.runtime, self.model if own is None else own
        if not messages:
            return self.claimed(self.busy(0.0, 'mix', 'compute', own))
        name = name or first_vector(messages[0])
        vectors = [getattr(each, name) for each in messages]
        if weights is None:
            shares = runtime.mixing.weights(self)
            weights = [shares.get(each.source, 0.0) for each in messages]
        elif (given := sum(each_has_one('mix', weights, vectors))) > 1 + 1e-6:
            raise AlgorithmError(
                f'node.mix: weights that sum to {given:g} leave {1 - given:g} for its own vector; '
                'let them sum to 1 at most'
            )
        known = runtime.channel.last_known(self, messages[0].kind, name, own)
        mixed = runtime.mixing.mixed(known, vectors, weights)
        if known is not own or step != 1.0:  # others know a compressed copy of one's own
            mixed = own + (mixed - known) * step
        flops = runtime.mixing.flops(1 + len(messages), len(own))
        return self.claimed(self.busy(flops, runtime.mixing.combine.name, result=mixed))

    def first(self, *waiting: Work) -> Work:
        """Return the result of what is done first; the others are given up."""
        self.unclaimed = ()  # all of them are waited for here
        together = Work('first')

        def done(work: Any) -> None:
            for each in waiting:
                self.inbox.withdraw(each)
            if not together.done:
                together.finish(work.result)

        for each in [each if each.steps is None else self.start(each) for each in waiting]:
            if each.callbacks is None:
                done(each)
                break
            each.callbacks += (done,)
        return self.claimed(together)
