"""What nodes have sent each other, and how one waits for it."""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Callable, Collection, Iterable
from itertools import chain
from math import inf
from typing import TYPE_CHECKING, Any, NoReturn, TypeAlias

from simulator.errors import AlgorithmError, did_you_mean
from simulator.training.runtime.aggregation import note_quorum
from simulator.training.runtime.work import Work

if TYPE_CHECKING:
    from simulator.training.runtime.node import Node

__all__ = ['Draft', 'Inbox', 'Message', 'Messages']

Content: TypeAlias = dict[str, Any]
NO_REMARKS: Content = {}  # what there is to remark on most messages
LOGGED = 4  # messages of one kind from one sender that are kept, at least


class Draft:
    """A message while it is written: from then on it is a `Message`, and does not change."""

    __slots__ = ('__dict__', 'contributions', 'kind', 'number', 'remarks', 'round', 'source')

    def __init__(
        self, node: Node, kind: str, content: Content, round_: int | None, remarks: Content
    ):
        if not OWN.isdisjoint(content):
            name = min(OWN & content.keys())
            raise AlgorithmError(f'a message has a {name} of its own; call its content otherwise')
        self.source, self.number, self.kind = node.id, node.number, kind
        self.round = node.round if round_ is None else round_
        self.contributions, self.remarks, self.__dict__ = node.contributions, remarks, content
        self.__class__, node.handed_out = Message, True


class Message(Draft):
    """What a node has sent; its content stands in attributes of the names it was given.

    Attributes
    ----------
    source : int
        Who sent it.
    number : int
        The sender's place among those of its role.
    kind : str
        What a receiver asks for.
    round : int
        The sender's; of a reply, that of the message it answers.
    contributions : sequence of Contribution
        What the sender has computed for it.
    remarks : mapping of str to anything
        What else the runtime needs to know of it.
    """

    __slots__ = ()

    if TYPE_CHECKING:  # what it brings has any name

        def __getattr__(self, name: str) -> Any: ...

    def replace(self, **content: Any) -> Message:
        """Return the same message with other content."""
        found: Any = Draft.__new__(Draft)
        for each in OWN:
            setattr(found, each, content.pop(each, getattr(self, each)))
        found.__dict__, found.__class__ = {**self.__dict__, **content}, Message
        return found  # type: ignore[no-any-return]

    def __setattr__(self, name: str, value: Any) -> NoReturn:
        raise AlgorithmError(f'messages do not change; take message.replace({name}=...)')

    def lacks(self, name: str) -> NoReturn:
        """Say that it holds nothing of that name."""
        meant = did_you_mean(name, sorted({*OWN, *self.__dict__}))
        raise AlgorithmError(f'the message {self.kind!r} holds no {name!r}{meant}')

    def __deepcopy__(self, _: Any) -> Message:
        return self  # it never changes

    def __repr__(self) -> str:
        return f'<{self.kind} of round {self.round} from {self.source}>'


OWN = frozenset(Draft.__slots__[1:])
"""What a message says of itself: no names for what it brings."""


class Messages(list[Message]):
    """Messages of one kind and round, by sender."""

    def __init__(self, messages: Iterable[Message], kind: str, round_: int):
        super().__init__(messages)
        self.kind, self.round = kind, round_


class Waiting(Work):
    """Work that is done when messages have come; how long it took is recorded."""

    __slots__ = ('inbox', 'kinds', 'since', 'source', 'stands_still', 'step')

    take: Callable[[Message], None]  # a message of one of its kinds, and from its source

    def __init__(self, inbox: Inbox, name: str, kinds: tuple[str, ...], source: int | None = None):
        node = inbox.node
        self.name, self.callbacks = name, ()
        self.steps = self.result = None
        self.inbox, self.kinds, self.source = inbox, kinds, source
        self.since, self.step, self.stands_still = node.clock.now, node.round, node.at_main

    def register(self, timeout: float | None) -> None:
        """Wait from now on, at most for so many seconds, unless a message is there."""
        inbox = self.inbox
        if inbox.arrived and inbox.hand_over(self):
            return
        if self.name == 'ask':
            inbox.asked[self] = None
        else:
            inbox.waiting += (self,)
        if timeout is not None:
            inbox.alarm(timeout, self.give_up)
        if inbox.still_waits is not None:
            inbox.still_waits()

    def give_up(self) -> None:
        """Go on with what is there."""
        if self.callbacks is not None:
            self.finish()

    def finish(self, result: Any = None) -> None:
        """End it now, and record the time."""
        inbox = self.inbox
        node = inbox.node
        if inbox.waiting == (self,):  # as a rule
            inbox.waiting = ()
        else:
            inbox.withdraw(self)
        if result is not None:
            if not node.keeps_model:
                node.follow(result)
                self.step = node.round
            elif node.role == 'server':
                node.heard.append(result)
        if self.stands_still and (now := node.clock.now) > self.since:
            kind, recorder = self.kinds[0], node.runtime.recorder
            recorder.span(node.device, 'wait', kind, self.step, self.since, now)
        self.result = result
        callbacks, self.callbacks = self.callbacks, None
        for tell in callbacks or ():
            tell(self)


class Reception(Waiting):
    """Waits for the next message of some kinds, from one sender or from anybody."""

    __slots__ = ()

    take = Waiting.finish


class Quorum(Waiting):
    """Waits for messages of one round, the first of each sender: for a count, or for *senders*."""

    def __init__(
        self,
        inbox: Inbox,
        kind: str,
        count: int,
        senders: Iterable[int] | None,
        round_: int,
        timeout: float | None = None,
        later: bool = False,
        older: bool = False,
        grace: float | None = None,
    ):
        super().__init__(inbox, 'collect', (kind,))
        self.count, self.round, self.last = count, round_, inf if later else round_
        self.older, self.grace, self.held = older, grace, inbox.held[kind]
        for message in inbox.take(kind):
            self._keep(message)
        # who looks ahead may still need the present round
        oldest = 0 if older else min(round_, inbox.node.round)
        for old in [each for each in self.held if each < oldest]:
            del self.held[old]
        self.senders = None if senders is None else set(senders)
        begun = inbox.node.runtime.membership.begun
        behind = {each for each, first in begun.items() if first > round_}
        self.awaited = (self.senders or set()) - inbox.gone - behind
        if round_ < begun.get(inbox.node.id, 1):  # it was away, or nobody has begun
            self.awaited = set()
            self.count = count if later else 0
        if not any(map(self.look, (*sorted(self.held, reverse=True), round_))):
            self.register(timeout)

    def _keep(self, message: Message) -> None:
        self.held.setdefault(message.round, {}).setdefault(message.source, message)

    def take(self, message: Message) -> None:
        """Keep a message; see whether there are enough."""
        self._keep(message)
        self.look(message.round)

    def has_enough(self, round_: int, more: Collection[int] = ()) -> bool:
        """Whether there is enough of a round, or would be if some more senders were heard of."""
        there: Any = self.held.get(round_, {}).keys()
        if more:
            there = there | more
        return (
            self.round <= round_ <= self.last and len(there) >= self.count and self.awaited <= there
        )

    def look(self, round_: int) -> bool:
        """End it if there is enough of a round, and no grace for the others."""
        if not self.has_enough(round_):
            return False
        if self.grace is None:
            self._end(round_)
            return True
        self.inbox.alarm(self.grace, self.give_up)  # from now on, whoever comes in time
        self.round, self.count, self.grace = round_, len(self.inbox.node.others), None
        self.awaited, self.senders = set(), None
        return self.look(round_)

    def give_up(self) -> None:
        """Go on with what is there; who was waited for in vain is gone, unless it is ahead."""
        runtime, serves = self.inbox.node.runtime, self.inbox.node.role == 'server'
        anew = serves and runtime.timeout and runtime.membership.lost  # all begin anew in time
        if self.callbacks is not None and not anew:
            heard = [some for when, some in self.held.items() if when >= self.round]
            if not self.awaited <= self.held.get(self.round, {}).keys():
                self.inbox.ahead = max(self.held, default=0)
                self.inbox.gone |= self.awaited.difference(*heard)
            self._end(self.round)

    def _end(self, round_: int) -> None:
        """End it with the messages of a round, by sender; let go of them."""
        held, node = self.held, self.inbox.node
        there = held.pop(round_, {})
        found: list[Message] = []
        if self.older:
            for late in sorted(each for each in held if each < round_):
                some = held.pop(late)
                found += [some[sender] for sender in sorted(some)]
        mine = [each for each in there if self.senders is None or each in self.senders]
        found += [there.pop(sender) for sender in sorted(mine[: self.count or None])]
        if there:  # others have not been asked for, yet
            held[round_] = there
        messages = Messages(found, self.kinds[0], round_)
        if self.senders or self.count:
            others = any(each.source != node.id for each in messages)
            node.runtime.score.heard[others] += 1
        if node.runtime.settings.notes_quorums:
            note_quorum(node, messages)
        self.finish(messages)


class Inbox:
    """The messages that a node has got and not read, and what it waits for."""

    def __init__(self, node: Node):
        self.node = node
        self.deadline = 0.0  # until when, in seconds, it waits or has last waited
        # is told when it waits on, although messages have come: for who holds back his own
        self.still_waits: Callable[[], None] | None = None
        self.waiting: tuple[Waiting, ...] = ()  # who takes the next messages
        self.asked: dict[Any, None] = {}  # who waits for a reply, which finds it by itself
        # the latest messages of each sender and kind: who has crashed may need them again
        is_mortal = node.device in node.runtime.experiment.cluster.mortal
        self.log: dict[Any, list[Any]] | None = defaultdict(list) if is_mortal else None
        self.clear()

    def clear(self) -> None:
        """Forget everything; who waits is not told."""
        for each in (*self.waiting, *self.asked):
            each.callbacks = None
        self.waiting, self.asked = (), {}
        self.arrived: defaultdict[str, deque[Message]] = defaultdict(deque)
        # of kinds that are collected, by round and sender
        self.held: defaultdict[str, dict[int, dict[int, Message]]] = defaultdict(dict)
        # senders that were waited for in vain: they are not, until they are heard of
        self.gone: set[int] = self.node.excluded | self.node.runtime.departed
        self.ahead = 0  # the latest round heard of while it waited in vain: it was away itself
        if self.log:
            self.log.clear()

    def put(self, envelope: Any) -> None:
        """Take a message that has arrived: hand it to who waits for it, or keep it."""
        message = envelope.payload
        kind, source, is_taken = message.kind, message.source, False
        if (message.remarks or self.gone or self.log is not None) and self._answers(envelope):
            return
        for each in self.waiting:
            if kind not in each.kinds or (each.source is not None and each.source != source):
                continue
            # one receives it, but all who collect see it
            if not is_taken or (each in self.waiting and not isinstance(each, Reception)):
                each.take(message)
                is_taken = True
        if not is_taken:
            self.arrived[kind].append(message)
        elif self.still_waits is not None:
            self.still_waits()

    def _answers(self, envelope: Any) -> bool:
        """Note who is heard of; return whether that answers a question, or is not looked at."""
        message = envelope.payload
        if (answered := message.remarks.get('answers')) is not None:
            if answered.callbacks is not None:
                answered.finish(message)
            else:  # too late
                self.node.runtime.sender.give_up(message, self.node)
            return True
        if message.source in self.node.excluded:
            return True
        if message.source not in self.node.runtime.departed:
            self.gone.discard(message.source)
        if self.log is not None:
            self.keep(self.log[message.source, message.kind], envelope, LOGGED)
        return False

    def keep(self, kept: list[Any], envelope: Any, least: int) -> list[Any]:
        """Add a message to those *kept*; return the oldest, which go once their round is over."""
        kept.append(envelope)
        dropped, board = [], self.node.runtime.board
        while len(kept) > least and kept[0].payload.round <= board.rounds:
            dropped.append(kept.pop(0))
        return dropped

    def hand_over(self, waiting: Waiting) -> bool:
        """Hand the first message that fits to who begins to wait; return whether there was one."""
        for kind in [each for each in waiting.kinds if each in self.arrived]:
            arrived = self.arrived[kind]
            for place, message in enumerate(arrived):
                if waiting.source in (None, message.source):
                    del arrived[place]
                    if not arrived:
                        del self.arrived[kind]
                    waiting.take(message)
                    return True
        return False

    def take(self, kind: str) -> list[Message]:
        """Return all messages of a kind that are there, without waiting."""
        return list(self.arrived.pop(kind, ()))

    def still_needed(self) -> list[Any]:
        """Return the latest messages that were collected, or not read: for who begins anew."""
        unread = set(chain(*self.arrived.values()))
        logged = chain(*(self.log or {}).values())
        return [e for e in logged if e.payload.kind in self.held or e.payload in unread]

    # who waits

    def withdraw(self, work: Work) -> None:
        """Let some work wait for messages no longer."""
        self.asked.pop(work, None)
        self.waiting = tuple(each for each in self.waiting if each is not work)

    def expects_only(self, senders: Collection[int]) -> bool:
        """Whether the node waits for a quorum that messages of some senders would complete."""
        quorums = [each for each in self.waiting if isinstance(each, Quorum)]
        return any(each.has_enough(each.round, senders) for each in quorums)

    def expect_no_more(self, sender: int, before: float = inf) -> None:
        """Wait for a sender no longer, or not for what it owes rounds *before* one."""
        if before == inf:
            self.gone.add(sender)
        for each in self.waiting:
            if isinstance(each, Quorum) and each.round < before and sender in each.awaited:
                each.awaited.discard(sender)
                each.look(each.round)

    @property
    def unread(self) -> list[str]:
        """The kinds of messages that are there, and that nobody waits for, or not in this round."""
        there = [kind for some in (self.arrived, self.held) for kind in some if some[kind]]
        quorums = [each for each in self.waiting if isinstance(each, Quorum)]
        old = [(e.kinds[0], each, e.round) for e in quorums for each in e.held if each < e.round]
        return sorted(
            {*there}.difference(*(each.kinds for each in self.waiting))
            | {f'{kind} of round {before} instead of {now}' for kind, before, now in old}
        )

    def alarm(self, seconds: float, ring: Callable[[], Any]) -> None:
        """Call back after so many seconds."""
        self.deadline = self.node.clock.now + seconds
        self.node.clock.timeout(seconds).callbacks.append(lambda _: ring())
