"""The sender of messages: composes them, charges for them, and learns what becomes of lost ones."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Sequence
from operator import attrgetter, itemgetter
from typing import TYPE_CHECKING, Any, TypeAlias

import numpy as np

from simulator.catalogue.calls import described_value
from simulator.errors import AlgorithmError
from simulator.training.runtime.inbox import NO_REMARKS, Content, Draft, Message
from simulator.training.runtime.vectors import Vector, weight_of
from simulator.training.runtime.work import NUMBERS
from simulator.transport import Envelope

if TYPE_CHECKING:
    from simulator.training.runtime.node import Node
    from simulator.training.runtime.runtime import Runtime

__all__ = ['Sender', 'Sent']

Bytes: TypeAlias = float | None  # of what is neither vector nor number

CONTROL = 8.0
"""Bytes of a message that holds nothing but who sends it, and of a number."""

INTEGERS: Any = (int, np.integer)
KEPT = 8  # messages of one kind from one sender, kept for who is away, at least


class Sent(list[Any]):
    """Messages on their way: the events of their arrival."""

    __slots__ = ()

    @property
    def done(self) -> bool:
        """Whether all have arrived, or are given up: the links are free for more."""
        return all(each.callbacks is None for each in self)

    def then(self, tell: Callable[[], None]) -> None:
        """Call back when all have arrived."""
        if self.done:
            tell()
            return
        for each in self:
            each.callbacks += (lambda _: tell() if self.done else None,)


class Sender:
    """Sends messages between nodes.

    A message to a node that has crashed is lost. Where the node comes back with a living one's
    state, its senders send it again: it may be waited for. So they do with what it has collected
    for rounds that it has to repeat.
    """

    def __init__(self, runtime: Runtime):
        self.runtime, self.channel, self.nodes = runtime, runtime.channel, dict(runtime.nodes)
        self.transport, self.scale = runtime.experiment.transport, runtime.experiment.scale
        self.byzantine: Any = runtime.byzantine
        self.is_plain = runtime.channel.plain and runtime.byzantine is None
        # who asks learns that nobody answers; who waits for some time only goes on without
        self.once = {'asked', 'answers', *(['lost'] if runtime.timeout is not None else [])}
        self.recomputes = runtime.programs.uses('recompute')
        # by receiver; then by whether it has got them before it crashed, sender and kind
        self._kept: defaultdict[int, defaultdict[tuple[bool, int, str], list[Envelope]]]
        self._kept = defaultdict(lambda: defaultdict(list))
        runtime.experiment.clock.on_loss = self.lost

    def send(
        self,
        node: Node,
        to: Any,
        kind: str,
        content: Content,
        round_: int | None = None,
        size: Bytes = None,
        lost: Callable[[Message], None] | None = None,
        remarks: Content = NO_REMARKS,
    ) -> Sent:
        """Send what a node says to one other node, or to several; see `Node.send`.

        *remarks* are what a message says of itself, at no cost.
        """
        if not isinstance(kind, str):
            raise AlgorithmError(f'give {described_value(kind)} a name: node.send(to, model=...)')
        for name in content:
            kind = kind or name
        targets = to if type(to) is list else (to,) if isinstance(to, INTEGERS) else [*to]
        if not targets:
            return Sent()
        if remarks is not NO_REMARKS or lost is not None:
            remarks = remarks if lost is None else {**remarks, 'lost': (node.life, lost)}
            remarks = remarks if self.once.isdisjoint(remarks) else {**remarks, 'once': True}
        message: Any = Draft(node, kind, content, round_, remarks)
        if not self.is_plain:
            if node.byzantine or not self.channel.plain:
                return self._send_each(node, targets, message, size)
            self.byzantine.overhear(node, kind, content)  # all get the same, at once
        sent, weight, round_ = Sent(), self.weight(content, size) or CONTROL, message.round
        device, transport, reliable = node.device, self.transport, 'once' not in remarks
        for each in targets:
            target = self.nodes.get(each) or self.runtime.nodes[each]  # slower, but names the error
            end, box = target.device, target.inbox
            sent.append(transport.send(device, end, weight, message, kind, round_, reliable, box))
        return sent

    def _send_each(self, node: Node, to: Sequence[int], meant: Message, size: Bytes) -> Sent:
        """Send to each what it is to get, when its sender likes."""
        targets = [self.runtime.nodes[each] for each in to]
        apart = node.byzantine and self.byzantine.tells_apart(node, targets)
        messages: list[tuple[Node, Message, float]] = []
        for target in targets:
            if apart or not messages:
                message, weight = self.composed(node, meant, size, target if apart else None)
            total = weight
            for place, one in message.remarks.get('places', ()):
                total += self.channel.owed(node, target, place) - one
            messages.append((target, message, total or CONTROL))
        sent, carry = Sent(), self.byzantine.send if node.byzantine else self.carry

        def go(_: Any = None) -> None:
            sent[:] = [carry(node, *each) for each in messages]

        if flops := self.channel.flops(node, vars(meant)):
            sent.append(node.busy(flops, 'compress', 'compute'))
            sent[0].callbacks += (go,)
        else:
            go()
        return sent

    def composed(self, node: Node, meant: Any, size: Bytes, to: Node | None) -> tuple[Any, float]:
        """Return the message that a node has *meant*, passed through the channel, and its bytes."""
        kind, content, remarks = meant.kind, vars(meant), meant.remarks
        if self.is_plain:
            return meant, self.weight(content, size)
        total, said, places = size or 0.0, dict(content), []
        for name, each in content.items():
            if not isinstance(each, Vector):
                total += self.size(name, each, size)
                continue
            said[name], one, place = self.channel.outgoing(node, kind, name, each, to)
            total += one
            if place is not None:
                places.append((place, one))
        if places:
            remarks = {**remarks, 'places': places}
        if self.recomputes and self.byzantine is not None:
            truth = next((each for each in content.values() if isinstance(each, Vector)), None)
            honest = self.runtime.graph.honest(truth) if truth and node.byzantine else truth
            remarks = {**remarks, 'truth': honest}
        return Draft(node, kind, said, meant.round, remarks), total

    def weight(self, content: Content, size: Bytes) -> float:
        """Return the bytes of all that is sent as it is."""
        total = size or 0.0
        for name in content:
            if type(each := content[name]) is Vector and each.bytes is None:  # as a rule
                total += each.length * self.channel.element
            else:
                total += self.size(name, each, size)
        return total

    def size(self, name: str, content: Any, said: Bytes) -> float:
        """Return the bytes of something that is sent as it is; *said* are those of other data."""
        if isinstance(content, Vector):
            return weight_of(content, self.scale)
        if isinstance(content, NUMBERS):
            return CONTROL
        if isinstance(content, bytes):
            return float(len(content))
        if content is None or said is not None:
            return 0.0
        remedy = f'{name}: how many bytes does it take? Say size=... when you send it'
        if isinstance(content, np.ndarray):
            remedy += '; or send the vector, not its value, which nothing attacks or compresses'
        raise AlgorithmError(remedy)

    def carry(self, node: Node, target: Node, message: Message, size: float) -> Envelope:
        """Put a message on the wire."""
        kind, round_, reliable = message.kind, message.round, 'once' not in message.remarks
        device, end, box = node.device, target.device, target.inbox
        return self.transport.send(device, end, size, message, kind, round_, reliable, box)

    # what is under way, or lost

    def under_way(self) -> list[Envelope]:
        """Return all that programs have sent and nobody has got yet."""
        awaited = self.runtime.experiment.clock.completions.values()
        return [e for e in awaited if isinstance(e, Envelope) and isinstance(e.payload, Message)]

    def recall(self) -> None:
        """Let nobody get what has been sent by now: all begin anew."""
        self._kept.clear()
        for each in self.under_way():
            each.callbacks = ()

    def lost(self, envelope: Any) -> None:
        """Take note that a message was given up, or its receiver has crashed."""
        message, cluster = envelope.payload, self.runtime.experiment.cluster
        if callable(message):  # a state, not what a program has sent
            message()
        if not isinstance(message, Message) or envelope.callbacks == ():
            return  # nobody is to get it
        if envelope.callbacks is not None:  # else it has arrived, at one who had crashed since
            (_, *tell), envelope.callbacks = envelope.callbacks, None
            for each in tell:
                each(envelope)
        device, target = envelope.target, envelope.box.node
        crashed = cluster.has_crashed(device) or envelope.sent < cluster.born[device]
        asked = message.remarks.get('asked') or message.remarks.get('answers')
        if asked is not None:
            asked.give_up()
        if asked is None and crashed and target.returns == 'copy':
            self._keep(target, envelope)
            if target.id in self.runtime.membership.running:
                self.deliver(target)
        else:
            self.give_up(message, target)

    def crashed(self, node: Node) -> None:
        """Keep what a node has got and may need again; let nobody wait for its answers."""
        for each in node.inbox.still_needed() if node.returns == 'copy' else ():
            self._keep(node, each, had=True)
        asked = [e for each in self.nodes.values() for e in each.inbox.asked if e.source == node.id]
        for answer in sorted(asked, key=attrgetter('since')):
            answer.give_up()

    def _keep(self, node: Node, envelope: Envelope, *, had: bool = False) -> None:
        """Keep a message for who is away, and give up those that are too old by now."""
        kept = self._kept[node.id][had, envelope.payload.source, envelope.payload.kind]
        for old in node.inbox.keep(kept, envelope, KEPT):
            if not had:
                self.give_up(old.payload, node)

    def deliver(self, node: Node) -> None:
        """Send a node that is back again what it may wait for, if the sender is there."""
        nodes, running = self.runtime.nodes, self.runtime.membership.running
        first = self.runtime.membership.begun.get(node.id, node.round)  # it may be ahead of that
        kept = self._kept.pop(node.id, defaultdict(list))
        for had, source, kind in sorted(kept, key=itemgetter(0)):
            for each in kept[had, source, kind]:
                message = each.payload
                if message.round >= first and source in running:
                    self.carry(nodes[source], node, message, each.size)
                elif not had:
                    self.give_up(message, node)

    def give_up(self, message: Message, target: Node) -> None:
        """Tell the sender of a message that it will never arrive."""
        source = self.runtime.nodes[message.source]
        for place, _ in message.remarks.get('places', ()):
            self.channel.missed(source, target, place)
        life, tell = message.remarks.get('lost', (None, None))
        if life == source.life and source.id in self.runtime.membership.running:
            tell(message)
