"""Who takes part: programs that live and die with their devices, and states that outlive them."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from copy import deepcopy
from functools import partial
from operator import attrgetter
from typing import TYPE_CHECKING, Any, NamedTuple

from simulator.errors import StalledError
from simulator.training.runtime.graph import elements_of
from simulator.training.runtime.sender import Sent
from simulator.training.runtime.work import Program

if TYPE_CHECKING:
    from simulator.training.runtime.node import Node
    from simulator.training.runtime.runtime import Runtime

__all__ = ['Membership', 'State']

ROUNDS = 4  # whose beginnings are remembered, besides those that a crash may lead back to


class State(NamedTuple):
    """With what a node begins a round; what its channel remembers is of use to itself alone."""

    round: int
    done: float
    model: Any
    memory: dict[Any, Any]
    sent: dict[Any, Any]

    @classmethod
    def of(cls, node: Node) -> State:
        """Return the state of a node now."""
        memory, sent = deepcopy(node.memory), dict(node.outgoing)
        return cls(node.round, node.done, node.model, memory, sent)

    @property
    def elements(self) -> int:
        """How many numbers go to a node that gets it."""
        return len(self.model) + elements_of(self.memory)

    def restore(self, node: Node, sent: dict[Any, Any] | None = None) -> None:
        """Let a node go on from here."""
        node.round, node.done = self.round, self.done
        node.hold(self.model, deepcopy(self.memory), dict(sent or {}))


class Membership:
    """Starts the programs of all nodes, ends them in a crash, and begins them again.

    A node that comes back gets a living one's model and memory over the network, and goes on in
    its round; or it begins with nothing, and the algorithm supplies a model. Members of an
    all-reduce need each other: when one crashes, all restore the beginning of the round, servers
    too, and repeat it when it is back, or after the scenario's timeout without it. Who is back
    while others are away gets that beginning meanwhile, so that the model outlives them.
    """

    def __init__(self, runtime: Runtime):
        self.runtime, self.cluster = runtime, runtime.experiment.cluster
        self.running: dict[int, list[Program]] = {}
        self.members = runtime.workers
        self.lost: dict[int, float] = {}  # members that have crashed and are waited for, since when
        self.waiting: list[int] = []  # who is back, and takes part from the next round on
        self.begun: dict[int, int] = {}  # in which round those began that are back
        self.awaited: dict[int, Any] = {}  # of a state on its way to a node: round, and callback
        self.excluded: set[int] = set()  # who has left, or takes part no longer
        self._saved: dict[int, dict[int, State]] = {}
        self._latest, self.replication = 0, Replication(runtime)
        self.cluster.on_crash.append(self.crashed)
        self.cluster.on_return.append(self.returned)
        self.cluster.diagnoses.append(self.diagnosis)

    # programs

    def start(self, node: Node) -> None:
        """Let a node run its programs from where its state says."""
        if self.cluster.has_crashed(node.device):
            return
        if self.runtime.uses_collectives:
            self.save(node)
        programs = self.running[node.id] = [
            Program(node, make(node), is_main=not place)
            for place, make in enumerate(self.runtime.programs.by_role[node.role])
        ]
        for each in list(programs):
            each.resume()

    def stop(self, node: Node) -> None:
        """End a node's programs; what it computes and has received is forgotten."""
        for each in self.running.pop(node.id, ()):
            each.stop()
        node.forget()

    def interrupt(self, nodes: Collection[Node]) -> None:
        """End the programs of all that take part, and all that they have under way."""
        self.runtime.collectives.abandon()
        self.runtime.sender.recall()
        self.begun = {}
        for node in nodes:
            self.stop(node)
            self.cluster.fabric.wipe(self.cluster.clock.now, node.device, messages=False)

    # rounds

    def save(self, node: Node) -> None:
        """Keep with what a node begins its round; who is back joins the one who begins it first."""
        if self.runtime.settings.replicas:
            self.replication.send(node)
        if self.runtime.board.ended or not self.runtime.uses_collectives:
            return
        saved = self._saved.setdefault(node.id, {})
        saved[node.round] = State.of(node)
        over = self.runtime.board.rounds if self.cluster.mortal else node.round
        while (oldest := next(iter(saved))) <= min(over, node.round - ROUNDS):
            del saved[oldest]
        is_first, self._latest = node.round > self._latest, max(node.round, self._latest)
        self._admit(is_first)
        if node.members is not self.members and node.id in self.members:
            later = {each for each, first in self.begun.items() if first > node.round}
            out = later | node.excluded  # of which a Byzantine member may know first
            node.members = tuple(e for e in self.members if e not in out) if out else self.members

    def _admit(self, is_new: bool) -> None:
        """Let who is back join a *new* round; it gets the state once its group has come so far."""
        nodes = self.runtime.nodes
        for each in [*self.waiting]:
            if is_new and each not in self.members:
                self.members, self.begun[each] = tuple(sorted((*self.members, each))), self._latest
            if first := self.begun.get(each):
                group = _group_of(each, [nodes[e] for e in self.members if e in self._saved])
                if holders := [e for e in group if e.round >= first and first in self._saved[e.id]]:
                    self.waiting.remove(each)
                    self.copy(nodes[each], holders, first)

    def repeat(self) -> None:
        """Let all who are there begin the first round anew that not all of them have finished."""
        there = dict.fromkeys((*self.members, *self.waiting, *self.running))
        gone = self.excluded.union(self.lost)
        nodes = [self.runtime.nodes[each] for each in there if each not in gone]
        holders, round_ = self._beginning(nodes)
        begun = {node: self._saved[node.id][round_] for node in holders}
        self.interrupt(nodes)
        self.runtime.score.back_to(round_)
        if self.runtime.board.ended:
            return
        self.members = tuple(sorted(each.id for each in nodes if each.role == 'worker'))
        self.waiting, self.lost, self._latest = [], {}, round_
        for node in [each for each in nodes if each not in begun]:
            self._saved.pop(node.id, None)
            if node.returns == 'nothing':
                node.round, node.done = round_, round_ - 1
                self.start(node)
            elif node.id not in self.awaited or self.awaited[node.id][0] != round_:
                self.copy(node, holders, round_)
        for node, state in begun.items():
            state.restore(node, state.sent)
            self.start(node)

    def _beginning(self, nodes: Sequence[Node]) -> tuple[list[Node], int]:
        """Return the first round that some have not finished, after who has not joined later."""
        known = [each for each in nodes if each.id in self._saved]
        rounds = [each.round for each in known if each.role == self.runtime.programs.keeper]
        if not rounds:
            raise StalledError(
                f'all members of the all-reduce have crashed by {self.cluster.clock.now:.6g} s, '
                'and with them the model'
            )
        return [each for each in known if min(rounds) in self._saved[each.id]], min(rounds)

    # crashes

    def crashed(self, device: int) -> None:
        """Forget what a device knew; the others wait for it, or go on without it."""
        for node in [each for each in self.runtime.nodes.values() if each.device == device]:
            self.runtime.sender.crashed(node)
            self.stop(node)
            node.hold()
            self._saved.pop(node.id, None)
            self.awaited.pop(node.id, None)
            if node.returns == 'nothing':  # it has forgotten what it was asked for
                for each in self.runtime.nodes.values():
                    each.inbox.expect_no_more(node.id)
            if node.id in self.waiting:
                self.waiting.remove(node.id)
            if self.runtime.uses_collectives and node.id in self.members:
                self._miss(node)
            elif node in self.replication.servers:
                self.replication.crashed(node)
        self.runtime.score.settle()

    def _miss(self, node: Node) -> None:
        """Wait for a member, or go on without it after a timeout."""
        since = self.lost[node.id] = self.cluster.clock.now

        def late(_: Any) -> None:
            if self.lost.get(node.id) == since:
                self.repeat()

        if self.runtime.timeout is not None:
            self.cluster.clock.timeout(self.runtime.timeout).callbacks.append(late)

    def returned(self, device: int) -> None:
        """Let a device begin anew."""
        for node in [each for each in self.runtime.nodes.values() if each.device == device]:
            if node.id in self.excluded:
                continue
            node.life += 1
            is_awaited = self.lost.pop(node.id, None) is not None
            joins = self.runtime.uses_collectives and (is_awaited or node.returns == 'nothing')
            if joins and not self.lost:
                self.waiting.append(node.id)
                self.repeat()
            elif node.returns == 'nothing':
                self.start(node)
            elif self.runtime.uses_collectives and not is_awaited and node.role == 'worker':
                self.waiting.append(node.id)
                self._admit(not self.runtime.board.wants(self._latest))  # no other one follows
            elif node not in self.replication.servers:  # else its newest copy takes over
                self.fetch(node)

    def fetch(self, node: Node) -> None:
        """Give a node the beginning of the round that is repeated, or the state of a living one."""
        if self.runtime.uses_collectives:
            self.copy(node, *self._beginning([self.runtime.nodes[e] for e in self.members]))
            return
        near = {*node.in_neighbours} if node.role == 'worker' else set()
        living = [e for e in self.runtime.nodes.values() if e.role == node.role and e.model]
        if not living:
            raise StalledError('nobody holds a model any more')
        self.copy(node, [min(living, key=lambda e: (e.id not in near, e.round, e.id))])

    def copy(self, node: Node, holders: Sequence[Node], round_: int | None = None) -> None:
        """Send a node a state, with which it starts: from a holder of its group, if there is one.

        It is the beginning of a round, or what the holder has when it arrives. Where members are
        waited for, it is kept until the round is repeated.
        """
        holders = _group_of(node.id, holders)
        source, experiment = holders[node.id % len(holders)], self.runtime.experiment
        saved = None if round_ is None else self._saved[source.id][round_]

        def over(arrived: Any = None) -> None:
            if self.awaited.get(node.id) != (round_, over):
                return
            state = saved or State.of(source)
            if arrived and state.model is not None:
                del self.awaited[node.id]
                self._begin(node, state)
            else:  # its source has crashed meanwhile
                self.fetch(node)

        size = experiment.state_bytes((saved or State.of(source)).elements)
        self.awaited[node.id] = round_, over
        ends = source.device, node.device
        sent = experiment.transport.send(*ends, size, over, kind='model', step=source.round)
        sent.callbacks += (over,)

    def _begin(self, node: Node, state: State) -> None:
        """Let a node that is back begin with the state it has got."""
        if not self.runtime.uses_collectives:  # messages before its last return are given up
            state = state._replace(round=max(state.round, self.begun.get(node.id, 1)))
        node.round, node.model = state.round, state.model  # a round may end with it alone
        self.runtime.score.begun(node)
        if self.lost:
            self._saved[node.id] = {state.round: state}
            return
        state.restore(node)
        self.begun[node.id] = node.round
        for each in self.runtime.nodes.values():
            each.inbox.expect_no_more(node.id, before=node.round)
        self.start(node)
        self.runtime.sender.deliver(node)

    # those who leave

    def exclude(self, node: Node) -> None:
        """Let nobody count on a node in later rounds, nor in one that is repeated."""
        self.excluded.add(node.id)
        self.lost.pop(node.id, None)
        self.members = tuple(each for each in self.members if each != node.id)
        self.runtime.score.excluded(node)

    def left(self, node: Node) -> None:
        """Let a node take part no longer: nobody waits for it."""
        if node.id in self.runtime.departed:
            return
        self.runtime.departed.add(node.id)
        self.exclude(node)
        sent: defaultdict[Any, list[Any]] = defaultdict(list)
        for message in self.runtime.sender.under_way():
            if message.payload.source == node.id:
                sent[message.box].append(message)
        for each in self.runtime.nodes.values():
            Sent(sent[each.inbox]).then(partial(self._without, each, node.id))
        # members that have begun another round count on it; whoever still is in an earlier one, has
        # what it has brought, and does without from the next round on
        self.cluster.clock.timeout(0).callbacks.append(lambda _: self._do_without(node))

    def _without(self, node: Node, peer: int) -> None:
        """Let a node, which has got all that another has sent it, wait for that no longer."""
        node.inbox.expect_no_more(peer)
        if not self.runtime.uses_collectives:  # else members change between rounds
            node.members = tuple(each for each in node.members if each != peer)

    def _do_without(self, node: Node) -> None:
        """Let the members of an all-reduce begin anew if some of them still count on a node."""
        members = [self.runtime.nodes[each] for each in self.members]
        counted_on = any(node.id in e.members and e.round >= node.round for e in members)
        if self.runtime.uses_collectives and counted_on and not self.lost:
            self.repeat()

    def diagnosis(self) -> Iterator[str]:
        """Say who waits for what since when, at which line, and for which crashed members."""
        nodes = self.runtime.nodes
        if not self.runtime.ends_rounds:
            yield 'no round ever ends, so no model is evaluated: write `for _ in node.rounds():`'
        yield from self.runtime.doubts
        for each in sorted(self.runtime.score.joining):
            yield f'device {nodes[each].device} has crashed, and has not got a model since'
        for node in nodes.values():
            places = ', '.join(e.place for e in self.running.get(node.id, ()) if e.is_own)
            at = places and f' ({places})'
            waits = [*node.inbox.waiting, *node.inbox.asked]
            # what goes on in the background may well wait for ever
            for waiting in [each for each in waits if each.stands_still] or waits:
                what = ' or '.join(waiting.kinds)
                unread = ' and '.join(node.inbox.unread)
                yield (
                    f'device {node.device} waits for {what} since {waiting.since:.6g} s{at}'
                    + (f', and has got {unread}, which it does not wait for' if unread else '')
                )
            if places and not waits:
                yield f'device {node.device} is at {places}'
        for left in sorted(self.runtime.departed):
            yield f'device {nodes[left].device} has left in round {nodes[left].round}'
        for member in self.lost:  # it is down, as the cluster says
            yield f'the workers wait for device {nodes[member].device}'


def _group_of(member: int, nodes: Sequence[Node]) -> Sequence[Node]:
    """Return the nodes that name a member in their group; else those that name none, or all."""
    own = [each for each in nodes if member in each.last_group]
    return own or [each for each in nodes if not each.last_group] or nodes


class Replication:
    """Sends the state of each server to others after each update; the newest copy takes over."""

    def __init__(self, runtime: Runtime):
        self.runtime, self.count = runtime, runtime.settings.replicas
        self.cluster = runtime.experiment.cluster
        self._held: defaultdict[int, dict[int, State]] = defaultdict(dict)  # by device and server
        self.cluster.on_crash.append(lambda device: self._held[device].clear())
        keepers = [e for e in runtime.nodes.values() if e.keeps_model and e.returns == 'copy']
        self.servers = [each for each in keepers if each.role == 'server']
        for node in self.servers:
            for place in self.places(node):  # all know the model that training starts from
                self._held[place][node.id] = State.of(node)

    def places(self, node: Node) -> list[int]:
        """Return the devices that hold copies of a server's state: those next in turn."""
        servers = self.runtime.experiment.servers
        place = servers.index(node.device)
        return (servers[place + 1 :] + servers[:place])[: self.count]

    def send(self, node: Node) -> None:
        """Send copies of a server's state; nobody waits for their arrival."""
        if node not in self.servers or self.runtime.board.ended:
            return
        experiment, state = self.runtime.experiment, State.of(node)
        send = partial(experiment.transport.send, kind='replica', step=node.round, box=self)
        size = experiment.state_bytes(state.elements)
        for place in self.places(node):
            if not self.cluster.has_crashed(place):
                send(node.device, place, size, (node.id, state))

    def put(self, envelope: Any) -> None:
        """Keep a copy that has arrived, unless there is a newer one."""
        (server, state), held = envelope.payload, self._held[envelope.target]
        held[server] = max(state, held.get(server, state), key=attrgetter('round'))

    def crashed(self, node: Node) -> None:
        """Let the newest copy of a server's state take its place, if there is one."""
        node.model = self._newest(node)[1].model  # that of the run, for who looks meanwhile
        noticed = self.cluster.clock.timeout(self.runtime.settings.failover)
        noticed.callbacks.append(lambda _: self._take_over(node))

    def _newest(self, node: Node) -> tuple[int, State]:
        """Return where the newest copy of a server's state is, and the copy."""
        copies = [(device, e[node.id]) for device, e in self._held.items() if node.id in e]
        if not copies:
            more = f'; keep replicas: {self.count + 1}, on as many more servers'
            more *= self.runtime.settings.sharded  # others have no such option
            raise StalledError(
                f'device {node.device} has crashed, and with it part {node.number} of the model; '
                f'no copy is left at {self.cluster.clock.now:.6g} s{more}'
            )
        return max(copies, key=lambda each: (each[1].round, -each[0]))

    def _take_over(self, node: Node) -> None:
        """Let all begin again, a server where the newest copy of its state is."""
        node.device, state = self._newest(node)
        node.byzantine = self.runtime.experiment.adversary.by_device.get(node.device)
        state.restore(node)
        membership = self.runtime.membership
        up = [e for e in self.runtime.nodes.values() if e.id in membership.running or e.model]
        membership.interrupt(up)
        for each in up:
            membership.start(each)
