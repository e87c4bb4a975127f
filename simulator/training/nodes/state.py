"""The internal state of each node, and the membership status of all nodes."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from functools import cached_property
from typing import Any, Literal, NamedTuple, NoReturn, TypeVar

import numpy as np

from bosphorus.simulator.cluster.engine.clock import Clock
from bosphorus.simulator.diagnostics.errors import AlgorithmError
from bosphorus.simulator.learning import Optimizer
from bosphorus.simulator.registry import ActsOn
from bosphorus.simulator.robust.attacks import HONEST, Timing
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training.basics.adversary import Attackers
from bosphorus.simulator.training.basics.subrounds import WHOLE_ROUND
from bosphorus.simulator.training.basics.work import Work
from bosphorus.simulator.training.lazy.vectors import Contribution, Vector
from bosphorus.simulator.training.nodes.update_starts import Call, UpdateStarts

T = TypeVar('T')

Scored = Vector | Mapping[int, Vector] | tuple[Vector, ...] | None
"""A value of `Node.scored`."""

MAX_SPINS = 10_000  # limit on consecutive resumptions without waiting


class ModuleHistory(NamedTuple):
    """The state of a node's PyTorch module after its latest task, and before that task's round."""

    round: int = 0
    latest: Vector | None = None
    before_round: Vector | None = None

    def after(self, round_: int) -> Vector | None:
        """Return the state at the end of a round, although the next one may have begun."""
        return self.latest if self.round <= round_ else self.before_round


class RoundEnd(NamedTuple):
    """The parts of a `NodeState` that evaluation reads, as they were at the end of a round.

    *tested* is *scored_model* after the `eval` of an optimizer, or after an attack.
    """

    round: int
    tested: Vector
    scored_model: Vector
    scored: Scored
    personal_model: Vector | None
    module: ModuleHistory


class NodeState:
    """The internal state of one node, which programs access only through `Node`."""

    __slots__ = (
        *('id', 'device', 'number', 'host', 'role', 'clock', 'byzantine', 'calls'),
        *('data_owner', 'scored', 'round_end', 'update_starts'),
        *('owns_model', 'is_relay', 'keeps_model', 'saves_model', 'returns', 'holds', 'is_holder'),
        *('initial', 'model', 'personal_model', 'memory', 'disk', 'outgoing', 'streams'),
        *('round', 'done', 'life', 'counts_rounds', 'members', 'excluded', 'last_group'),
        *('is_running', 'in_main', 'spins', 'unclaimed', 'uniform_draws'),
        *('contributions', 'handed_out', 'used', 'received'),
        *('round_steps', 'optimizer_states', 'optimizers_in_use', 'module'),
        *('collective_calls', 'backward_pass', 'subround'),
    )  # fmt: skip

    def __init__(self, id_: int, device: int, number: int, host: str, clock: Clock, model: Vector):
        self.id = id_
        self.device = device
        self.number = number  # index among the workers, or among the servers
        self.data_owner = number  # index among the workers, followed by the servers
        self.host = host  # 'worker' or 'server'
        self.role = host
        self.clock = clock
        self.byzantine: Attackers | None = None
        self.calls: set[str] = set()  # shared by all nodes on this kind of host

        self.owns_model = False  # whether its role holds the model
        self.is_relay = False  # whether it is an intermediate server
        self.keeps_model = False  # whether it holds the model and is evaluated
        self.saves_model = False  # whether its model survives a crash
        self.holds: tuple[str, ...] = ()  # its submodules, unless it has the whole model
        self.is_holder = False  # whether they are a part of the evaluated model
        self.returns: Literal['copy', 'nothing'] = 'nothing'

        self.initial = model
        self.model: Any = model  # None after a crash
        self.update_starts: UpdateStarts | None = None  # only if an attack needs them
        self.personal_model: Vector | None = None
        self.scored: Scored = None
        self.round_end: RoundEnd | None = None  # see `reported`
        self.memory: dict[Any, Any] = {}
        self.disk: dict[Any, Any] = {}
        self.outgoing: dict[Any, Any] = {}  # state of worker momentum and compression
        self.optimizer_states: dict[Optimizer, Vector] = {}  # of local training
        self.module = ModuleHistory()
        self.streams: dict[Any, np.random.Generator] = {}

        self.round = 1
        self.done = 0.0  # rounds completed; fractional in asynchronous algorithms
        self.life = 0  # number of restarts after crashes
        self.counts_rounds = False  # whether its program iterates over node.rounds()
        self.members: tuple[int, ...] = ()
        self.excluded: set[int] = set()
        self.last_group: Collection[int] = ()  # of its last collective; empty for all members

        self.is_running = False
        self.spins = 0  # resumptions since it last waited
        self.uniform_draws: list[float] = []
        self.reset_programs()

    def __bound_values__(self) -> tuple[int]:
        return (self.id,)

    def reset_programs(self) -> None:
        """Reset the node's execution state so that its programs can start from scratch."""
        self.in_main = False  # whether the main program is executing
        self.unclaimed: tuple[Work, ...] = ()  # requested, but not yet yielded or started
        self.contributions: list[Contribution] = []  # included in its next message
        self.handed_out = False  # whether these contributions have been sent
        self.used: list[Sequence[Contribution]] = []  # aggregated since its last round
        self.received: list[Any] = []  # messages that a server has read since its last round
        self.round_steps = (0, 0)  # a round, and the local steps taken in it
        self.subround = WHOLE_ROUND
        # The keys of the states that its programs have read. An empty set takes 150 bytes more.
        self.optimizers_in_use: dict[Any, None] = {}
        self.collective_calls: Any = (0, None)  # a round, and its all-reduce counters
        self.backward_pass: Any = None  # a gradient, and its remaining buckets

    def lose_memory(self) -> None:
        """Erase the node's volatile state after a crash."""
        if not self.saves_model:
            self.model = None
            self.module = ModuleHistory()
        self.memory = {}
        self.outgoing = {}
        self.optimizer_states = {}

    @property
    def scored_model(self) -> Vector:
        """The model that stands for this node in evaluation and export."""
        return self.scored if type(self.scored) is Vector else self.model

    @property
    def reported(self) -> RoundEnd | NodeState:
        """The node as evaluation sees it: in a synchronous run, as it ended the reported round."""
        return self.round_end or self

    def end_of_round(self, round_: int, tested: Vector) -> RoundEnd:
        """Return the node's current state as the end of *round_*."""
        return RoundEnd(
            round_, tested, self.scored_model, self.scored, self.personal_model, self.module
        )

    def __repr__(self) -> str:
        return f'{self.role} {self.number} in round {self.round}'

    def record_start(self, call: Call, model: Vector) -> None:
        """Record that an update may start from *model*, if an attack on updates needs to know."""
        if self.update_starts is None or not model.is_model() or len(model) != len(self.initial):
            return
        is_step_of_round = self.counts_rounds and call != 'mix'
        self.update_starts.record(call, model, self.round if is_step_of_round else None)

    def claim(self, work: Work) -> Work:
        """Track a new operation so that a missing ``yield`` can be detected."""
        self.unclaimed += (work,)
        return work

    def count_spin(self) -> None:
        """Raise an error if the program keeps resuming without advancing the simulated time.

        Each call counts as one such resumption.
        """
        self.spins += 1
        if self.spins > MAX_SPINS:
            raise AlgorithmError(
                f'The program resumed {MAX_SPINS:,} times at {self.clock.now:.6g} s without '
                'advancing the simulated time. Its loop must yield an operation that takes '
                'time, such as `node.gradient(...)`.'
            )

    def attacks(self, target: ActsOn, round_: int | None = None) -> tuple[Choice, ...]:
        """Return the node's active attacks of one type: ``'values'``, ``'data'`` or ``'time'``."""
        if self.byzantine is None:
            return ()
        return self.byzantine.acting(target, (round_ or self.round) - 1, self.clock.now)

    @property
    def is_attacking(self) -> bool:
        """Whether the node is Byzantine, and the period of its attack has begun and not ended."""
        party = self.byzantine
        return party is not None and party.period.holds(self.round - 1, self.clock.now)

    def timing(self) -> Timing:
        """Return the combined effect of the node's active timing attacks."""
        timing = HONEST
        for attack in self.attacks('time'):
            timing = attack(timing)
        return timing

    @property
    def rushes(self) -> bool:
        """Whether the node is a rushing attacker, which skips computation and waiting."""
        return self.byzantine is not None and self.timing().rushes


class ById(dict[int, T]):
    """A dictionary keyed by node id that raises `AlgorithmError` for unknown ids."""

    def __missing__(self, id_: int) -> NoReturn:
        raise AlgorithmError(
            f'No program runs on node {id_}. Use an id from `node.workers`, `node.servers` or '
            '`node.neighbors`.'
        )


Nodes = ById[NodeState]


class Roster:
    """The nodes of a run and their membership status.

    Only the recovery package changes the status.
    """

    def __init__(self, nodes: Nodes, workers: tuple[int, ...], servers: tuple[int, ...]):
        self.nodes = nodes
        self.workers = workers
        self.servers = servers
        self.by_role = {node.role: node.members for node in nodes.values()}
        self.members = workers  # the workers that take part in collectives
        self.departed: set[int] = set()  # left permanently
        self.excluded: set[int] = set()  # departed, or excluded by honest nodes
        self.missing: dict[int, float] = {}  # crashed members that others wait for: crash time
        self.waiting: list[int] = []  # recovered, waiting for the next round
        self.receiving_state: dict[int, Any] = {}  # restarted, but still without its state
        self.rejoined_in: dict[int, int] = {}  # first round of each node after its recovery

    def on_device(self, device: int) -> list[NodeState]:
        """Return the nodes that run on a device."""
        # Servers are not cached, because failover moves them to other devices.
        servers = [self.nodes[id_] for id_ in self.servers if id_ in self.nodes]
        on_device = [server for server in servers if server.device == device]
        return [*self._workers_by_device.get(device, ()), *on_device]

    @cached_property
    def _workers_by_device(self) -> dict[int, list[NodeState]]:
        by_device: dict[int, list[NodeState]] = {}
        for node in self.nodes.values():
            if node.host == 'worker':
                by_device.setdefault(node.device, []).append(node)
        return by_device
