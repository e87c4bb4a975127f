"""One run of an algorithm: its programs and nodes, and what the scenario gives to any algorithm."""

from __future__ import annotations

import inspect
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from math import inf
from types import CodeType, FunctionType
from typing import Any, Literal, NoReturn, TypeAlias

from simulator.catalogue.calls import defined_at
from simulator.errors import AlgorithmError, StalledError
from simulator.learning import frozen
from simulator.learning.arrays import DIVERGENCE
from simulator.tracebacks import is_own
from simulator.training.experiment import Experiment
from simulator.training.options import Settings, is_set
from simulator.training.runtime.aggregation import Aggregation, Mixing
from simulator.training.runtime.byzantine import Byzantine
from simulator.training.runtime.channel import Channel
from simulator.training.runtime.collective import Collectives, Pieces
from simulator.training.runtime.graph import Graph
from simulator.training.runtime.membership import Membership
from simulator.training.runtime.node import Node
from simulator.training.runtime.score import Score
from simulator.training.runtime.sender import Sender
from simulator.training.runtime.vectors import cut
from simulator.training.runtime.work import Steps

__all__ = ['COLLECTIVES', 'NO_EFFECT', 'Program', 'Programs', 'Runtime', 'names_in']

Program: TypeAlias = Callable[..., Steps]

COLLECTIVES = 'all_reduce', 'all_gather', 'reduce_scatter', 'broadcast'
"""What members of a group do together, all of them or none."""

FEW_EVENTS = 500  # a node, after which it is certain that a program ends no round

NO_EFFECT = 'has had no effect'

PAST = {
    'aggregation': ': the programs aggregate by weights, or by a rule of their own',
    'mixing': ' but on node.mix: node.aggregate and node.all_reduce have taken the mean',
    'local_steps': ': the programs say themselves how many steps they train',
    'server_optimizer': ': the programs hand node.apply an optimizer of their own',
    'compression': ': workers have sent vectors that are encoded already',
    'compression_down': ': servers have sent vectors that are encoded already',
}
"""How programs get past options that others heed."""


@dataclass
class Programs:
    """The programs of nodes that keep the model, and of those that serve them.

    Attributes
    ----------
    main, worker, server, returns, scored
        As `algorithm` takes them; each may be several programs that go on side by side.
    options : mapping of str to anything
        Each program is handed those that it takes.
    settings : mapping of str to anything
        Those of the run that the algorithm decides about.
    keeper : {'worker', 'server'}
        Role of the nodes that keep the model.
    names : dict of str to frozenset of str
        What the code of the programs names, by role: who never says `neighbours` has none.
    """

    main: Program | Sequence[Program]
    worker: Program | Sequence[Program] | None = None
    server: Program | Sequence[Program] | None = None
    returns: Literal['copy', 'nothing'] = 'copy'
    scored: bool = True
    options: Mapping[str, Any] = field(default_factory=dict)
    settings: Mapping[str, Any] = field(default_factory=dict)

    def __post_init__(self) -> None:
        self.keeper, other = ('server', 'worker') if self.worker else ('worker', 'server')
        roles = {self.keeper: self.main, other: self.worker or self.server}
        self.by_role = {role: self._bound(each) for role, each in roles.items() if each}
        self.names = {role: names_in(*some) for role, some in self.by_role.items()}

    def _bound(self, programs: Program | Sequence[Program]) -> Sequence[Program]:
        """Return one program or several, each with those of the options that it takes."""
        found = []
        for each in [programs] if callable(programs) else programs:
            function = each.func if isinstance(each, partial) else each
            if inspect.isfunction(function) and not inspect.isgeneratorfunction(function):
                raise AlgorithmError(
                    f'{function.__name__} never yields: write `yield` before what takes time, such '
                    'as `gradient = yield node.gradient(node.model)`',
                    defined_at(function).removesuffix(': '),
                )
            known = inspect.signature(each).parameters
            mine = {name: value for name, value in self.options.items() if name in known}
            found.append(partial(each, **mine))
        return found

    def uses(self, *names: str) -> bool:
        """Whether the programs call any of some functions of a node."""
        return not all(each.isdisjoint(names) for each in self.names.values())


def names_in(*functions: Any) -> frozenset[str]:
    """Return all names that functions use, and those that they call of the same author.

    Examples
    --------
    >>> def helper(node):
    ...     return node.all_reduce(1)
    >>> def program(node):
    ...     yield helper(node)
    >>> program.__globals__['helper'] = helper
    >>> sorted(names_in(program))
    ['all_reduce', 'helper']
    """
    found, seen, open_ = set[Any](), set[Any](), [*functions]
    while open_:
        each = open_.pop()
        while hasattr(each, 'func'):  # partial
            each = each.func
        if not isinstance(each, FunctionType) or each in seen:
            continue
        seen.add(each)
        names, codes = set[Any](), [each.__code__]
        for code in codes:  # those of the functions within follow
            codes += [some for some in code.co_consts if isinstance(some, CodeType)]
            # tuples are names of arguments, such as those of what is sent, among others
            names.update(code.co_names, *(s for s in code.co_consts if isinstance(s, tuple)))
        found |= names
        open_ += [
            other
            for other in map(each.__globals__.get, names)
            if isinstance(other, FunctionType)
            and (other.__module__ == each.__module__ or is_own(other.__code__.co_filename))
        ]
    return frozenset(name for name in found if isinstance(name, str))


class Nodes(dict[int, Node]):
    """All nodes that run programs, by id."""

    def __missing__(self, id_: int) -> NoReturn:
        raise AlgorithmError(
            f'no program runs on node {id_}: name one of node.workers, node.servers or '
            'node.neighbours'
        )


class Runtime:
    """The nodes of a run, and what they share."""

    def __init__(self, experiment: Experiment, programs: Programs, settings: Settings):
        self.experiment, self.programs, self.settings = experiment, programs, settings
        self.board, self.recorder = experiment.scoreboard, experiment.recorder
        self.outer = settings.server_optimizer and settings.server_optimizer()
        self.timeout = settings.timeout
        self.uses_collectives = programs.uses(*COLLECTIVES)
        self.keeps_rounds = self.uses_collectives or bool(settings.replicas)  # their beginnings
        self.figures: dict[str, Any] = {}  # of the summary, besides what all runs have
        self.departed: set[int] = set()  # nodes that have left for good
        self.drawn: dict[tuple[int, str], Any] = {}  # by round and name, what nodes draw alike
        self.sums: dict[str, tuple[float, int]] = {}  # of figures that are means; and how many
        self.renews = False  # whether programs make optimizers again and again
        # options that programs have met, and whether they did what those say, or went past them
        self.heeded: dict[tuple[str, bool], bool] = {}
        self.graph = Graph(experiment.learning, watched=bool(experiment.adversary))
        self.initial = self.graph.constant(experiment.learning.initial, weight=1.0)
        self.channel = Channel(self)
        self.aggregation = Aggregation(self)
        self.nodes = Nodes()
        self.workers = self._made('worker', experiment.workers)
        self.servers = self._made('server', experiment.servers)
        self.mixing = Mixing(self)
        self.byzantine = Byzantine(self) if experiment.adversary else None
        self.collectives = Collectives(self)
        self.pieces = Pieces(self)
        self.sender = Sender(self)
        self.score = Score(self)
        self.membership = Membership(self)

    def _made(self, role: str, devices: Sequence[int]) -> tuple[int, ...]:
        """Make the nodes of a role: one a device, or where the model is in parts, one a part."""
        if role not in self.programs.by_role:
            return tuple(devices)
        parts = [slice(0, self.experiment.parameters)] * len(devices)
        if role == 'server' and self.settings.sharded:
            parts = cut(self.experiment.parameters, self.settings.shards or len(devices))
        hosts, count = self.experiment.cluster.network.hosts, len(devices)
        ids = (*devices, *range(hosts + count, hosts + len(parts)))[: len(parts)]
        for k, part in enumerate(parts):
            device = devices[k % count]
            host = self.experiment.adversary.hosts.get(device, device)
            self.nodes[ids[k]] = node = Node(self, ids[k], host, k, role)
            node.members, start = ids, self.initial[part]
            if role == 'worker' and self.settings.start == 'own':
                rng = self.experiment.cluster.seeds.stream('initial', device=device)
                drawn = frozen(self.experiment.learning.model.init(rng))
                start = self.graph.constant(drawn, weight=1.0, common=False)
            node.initial = node.model = start
        return ids

    @DIVERGENCE
    def run(self) -> dict[str, Any]:
        """Run to the end; return what the summary says of it."""
        experiment, board = self.experiment, self.board
        if self.servers and 'server' in self.programs.by_role:
            homes = sorted({self.nodes[each].device for each in self.servers})
            experiment.transport.expect(homes, experiment.workers)
        elif self.programs.uses('neighbours'):
            self.mixing.expect_routes()
        for each in (*self.servers, *self.workers):
            if each in self.nodes:
                self.membership.start(self.nodes[each])
        board.parameters = self.score.centre_of(self.score.values())
        experiment.run(patience=None if self.ends_rounds else FEW_EVENTS * len(self.nodes))
        if board.now >= (board.stop.time or inf) and not (self.ends_rounds or board.rounds):
            raise StalledError(experiment.cluster.diagnosis())
        figures = {
            **self.channel.figures(),
            **self.score.figures(),
            **{name: total / count for name, (total, count) in self.sums.items()},
            **self.figures,
            'doubts': [*self.doubts, *self.without_effect],
        }
        if self.programs.uses('neighbours'):
            figures |= self.mixing.near(1).gap(self.settings.weights)
        if self.aggregation.quality is not None:
            figures['rounds_per_second'] = board.rounds / max(board.now, 1e-12)
        if quorums := self.score.quorums:
            names = 'time', 'step', 'node', 'kind', 'source', 'byzantine'
            columns = dict(zip(names, zip(*quorums, strict=True), strict=True))
            experiment.recorder.extend('quorums', columns)
        return figures

    def average(self, name: str, value: float) -> None:
        """Let the summary have the mean of all values of that name."""
        total, count = self.sums.get(name, (0.0, 0))
        self.sums[name] = total + value, count + 1

    @property
    def doubts(self) -> Iterator[str]:
        """What is odd about the run, but may be meant."""
        in_vain, heard = self.score.heard
        if self.timeout is not None and in_vain > heard:
            yield (
                f'{in_vain:,} of {in_vain + heard:,} times that a node waited for others, it heard '
                f'of nobody: the timeout (={self.timeout:g} s) may be too short for what they send'
            )
        if self.renews:
            yield (
                'an optimizer that is made again and again begins without momentum each time: make '
                'it once, before the loop, if it is to remember'
            )
        if self.channel.figures().get('compression_down_ratio', inf) < 1.1:
            yield (
                'compression_down has saved next to nothing: who has no model, or has missed many '
                'updates, is sent all of it'
            )

    @property
    def without_effect(self) -> Iterator[str]:
        """Options that the scenario sets, and that the programs have always gone past."""
        for name in [each for each, heeded in self.heeded if not heeded]:
            if (name, True) not in self.heeded and is_set(name, getattr(self.settings, name)):
                option = 'aggregation' if name == 'mixing' else name
                yield f'{option} {NO_EFFECT}{PAST[name]}'

    @property
    def ends_rounds(self) -> bool:
        """Whether programs say when a round is over, as far as their code tells."""
        return self.programs.uses('rounds', 'finish', 'updated')

    def heard_by(self, target: Node) -> set[int] | None:
        """Return who sends to a node, where it has neighbours; None for all."""
        if target.role != 'worker' or not self.programs.uses('neighbours'):
            return None
        return {*target.in_neighbours, target.id}
