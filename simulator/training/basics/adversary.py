"""The adversary, which controls all Byzantine nodes of a run.

The runtime applies its attacks (`bosphorus.simulator.training.runtime.attacks`). An algorithm
declares the roles that can be Byzantine: `TrainingProperties.roles` maps a name such as
``'workers'`` to a `Role`. Scenarios that need something else are rejected.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Hashable, Iterator, Sequence
from dataclasses import dataclass, field
from functools import cached_property, partial
from typing import Any, Literal, NamedTuple, get_args

from bosphorus.simulator.device_arrays import accepts_device_arrays
from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.learning import Learning
from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.registry import ActsOn, AttackProperties
from bosphorus.simulator.registry.robust import AppliedTo, declares_test_set
from bosphorus.simulator.robust.attacks import View, apply_attack
from bosphorus.simulator.robust.attacks.attack import Attack, Knowledge, UnstackedView
from bosphorus.simulator.robust.attacks.conversion import CHANGES, Conversion, apply_to_updates
from bosphorus.simulator.robust.attacks.defaults import Defaults, collect_defaults
from bosphorus.simulator.seeds import Seeds
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training.basics.attack_training import AttackTraining
from bosphorus.simulator.training.basics.journal.state import State
from bosphorus.simulator.training.basics.poisoning import poison_workers

HIGH_SUCCESS_RATE = 0.75  # from which a targeted attack has worked, whatever its options


class Role(NamedTuple):
    """The attack capabilities of one node role in a training algorithm."""

    hosts: str  # the role in the topology: worker or server
    acts_on: tuple[ActsOn, ...]  # the kinds of attack that these nodes can carry out
    tries_rule: bool  # whether the receivers have an aggregation rule that an attack can query
    has_receiver: bool  # whether the receivers mix received vectors with a local vector
    tells_apart: bool  # whether a node can send different values to different receivers
    has_deadline: bool  # whether the receivers have a deadline up to which messages can be delayed
    is_member: bool  # whether these nodes take part in collectives
    names: frozenset[str] | None  # the names of the vectors that these nodes send, if declared
    is_known: bool = True  # False if the algorithm declares no calls; all attacks are then allowed
    sends_models: bool = True  # False if these nodes declare only gradients or changes

    def under(self, applied_to: AppliedTo | None) -> Role:
        """Return the role given `applied_to`, which can move attacks to the inputs of a sum."""
        has_inputs = self.is_member and applied_to == 'updates'
        return self._replace(tries_rule=True) if has_inputs else self

    def problems(self, attack: Choice, role: str, algorithm: str) -> Iterator[str]:
        """Yield an error message for each requirement of *attack* that this role does not meet."""
        needs = attack.properties
        name = attack.name
        nodes = f'the {role} of {algorithm}'
        for target in get_args(ActsOn):
            if needs.changes(target) and target not in self.acts_on:
                supported = ' and '.join(self.acts_on)
                yield (
                    f'{name} is an attack on {target}, but {nodes} support only attacks on '
                    f'{supported}.'
                )
        if needs.needs_model and self.is_member and not self.tries_rule:
            yield (
                f'{name} requires the global model and complete updates, but {nodes} forward '
                'partial sums. Set `applied_to: updates`.'
            )
        if needs.tries_rule and not self.tries_rule:
            yield (
                f"{name} queries the receiver's aggregation rule, but {nodes} send to nodes that "
                'do not apply a rule.'
            )
        if needs.needs_receiver and not self.has_receiver:
            yield (
                f'{name} requires receivers that mix incoming vectors with their own, as in '
                f'gossip, but {nodes} do not send to such receivers.'
            )
        if needs.per_receiver and not (self.tells_apart or self.has_receiver):
            yield (
                f'{name} sends each receiver a different vector, but {nodes} have only one '
                'receiver.'
            )
        if needs.needs_deadline(**attack.options) and not self.has_deadline:
            yield (
                f'The `{name}` attack requires the option `by`, because {algorithm} has no '
                f'deadline for messages from {role}. Specify the delay, for example `by: 100 '
                'ms`.'
            )
        if needs.withholds and self.is_member:
            yield (
                f'The `{name}` attack stops {role} from sending, but the collectives of '
                f'{algorithm} require all members to participate.'
            )


@dataclass(frozen=True)
class AttackTime:
    """The start or end of an attack, in rounds or simulated seconds.

    A scenario may also give a percentage of the run, which is converted before the run starts.
    """

    count: float
    unit: Literal['rounds', 'seconds', 'percent'] = 'rounds'


class AttackPeriod(NamedTuple):
    """The period during which an attack is active, by default the whole run.

    Examples
    --------
    >>> period = AttackPeriod(AttackTime(2), AttackTime(4))
    >>> [period.holds(done, now=0.0) for done in range(6)]
    [False, False, True, True, False, False]
    """

    start: AttackTime | None = None
    end: AttackTime | None = None

    def holds(self, done: int, now: float) -> bool:
        """Return whether the attack is active, given the completed rounds and the current time."""
        if self.start is None and self.end is None:
            return True
        here = {'rounds': done, 'seconds': now}
        begun = self.start is None or here[self.start.unit] >= self.start.count
        return begun and (self.end is None or here[self.end.unit] < self.end.count)


def field_name(name: Any) -> str:
    """Return the name by which `vectors` selects a vector, or an entry such as ``models[0]``."""
    return str(name).partition('[')[0]


@dataclass(frozen=True)
class Attackers:
    """The Byzantine nodes of one role: workers, servers, peers or ranks."""

    role: str
    devices: tuple[int, ...]  # sorted
    attacks: tuple[Choice, ...]  # applied in this order
    period: AttackPeriod = field(default_factory=AttackPeriod)
    knowledge: Knowledge = 'all'  # whether they see all honest vectors, or only their own
    vectors: frozenset[str] = frozenset()  # names of the vectors to attack; empty for all
    machines: int | None = None  # number of physical devices that they share; by default one each
    lr: float | None = None  # of their local steps; by default that of honest workers
    local_epochs: float | None = None  # per round; by default they train as long as honest workers
    applied_to: AppliedTo | None = None  # by default, each attack's `on_updates` decides

    def on(self, what: ActsOn) -> tuple[Choice, ...]:
        """Return the configured attacks of the given type (values, data or time)."""
        return self._by_type[what]

    @cached_property
    def _by_type(self) -> dict[ActsOn, tuple[Choice, ...]]:
        return {
            what: tuple(attack for attack in self.attacks if attack.properties.changes(what))
            for what in get_args(ActsOn)
        }

    @cached_property
    def value_properties(self) -> tuple[AttackProperties, ...]:
        """The declared properties of the attacks on values."""
        return tuple(attack.properties for attack in self.on('values'))

    def gets_updates(self, attack: Choice) -> bool:
        """Return whether models are converted to updates for one of the attacks on values."""
        if self.applied_to is None:
            return bool(attack.properties.on_updates)
        return self.applied_to == 'updates'

    @cached_property
    def on_updates(self) -> bool:
        """Whether models are converted to updates for any attack."""
        return any(map(self.gets_updates, self.on('values')))

    @cached_property
    def equivocates(self) -> bool:
        """Whether an attack tells the receivers apart."""
        return any(attack.per_receiver for attack in self.value_properties)

    @cached_property
    def uses_honest(self) -> bool:
        """Whether an attack uses the honest vectors, even if it is not allowed to see them."""
        return any(attack.knows == 'all' for attack in self.value_properties)

    @cached_property
    def sees_honest(self) -> bool:
        """Whether an attack uses the honest vectors, and is allowed to see them."""
        return self.uses_honest and self.knowledge == 'all'

    @cached_property
    def uses_receiver(self) -> bool:
        """Whether an attack reads the receiver's model, directly or through its rule."""
        return any(attack.needs_receiver or attack.tries_rule for attack in self.value_properties)

    @cached_property
    def keeps_reference(self) -> bool:
        """Whether a peer's updates start from its own reference model instead of the receiver's."""
        return self.on_updates and not (self.sees_honest or self.uses_receiver)

    @cached_property
    def reads_moments(self) -> bool:
        """Whether all attacks on values read only the mean and deviation of the honest vectors."""
        functions = [attack.function for attack in self.on('values')]
        return all(isinstance(attack, Attack) and attack.reads_moments for attack in functions)

    @cached_property
    def runs_on_device(self) -> bool:
        """Whether all attacks on values compute with device arrays."""
        attacks = self.on('values')
        return all(accepts_device_arrays(item.function) and not item.is_custom for item in attacks)

    @cached_property
    def needs_model(self) -> bool:
        """Whether an attack uses the global model."""
        return any(attack.needs_model for attack in self.value_properties)

    @cached_property
    def plans_for_receiver(self) -> bool:
        """Whether an attack depends on the other inputs of the aggregation that it enters."""
        return self.needs_model or self.uses_honest

    def corrupts(self, names: Sequence[str]) -> bool:
        """Return whether their attacks change a vector, given its message kind and its name."""
        if self.on('data') or self.lr or self.local_epochs:
            return True
        return bool(self.on('values')) and self.targets(names)

    def targets(self, names: Sequence[str]) -> bool:
        """Return whether `vectors` includes a vector, given its message kind and its name."""
        return not (self.vectors and self.vectors.isdisjoint(map(field_name, names)))

    def acting(self, what: ActsOn, done: int, now: float) -> tuple[Choice, ...]:
        """Return the currently active attacks of the given type.

        *done* is the number of completed rounds, and *now* is the simulated time.
        """
        attacks = self._by_type[what]
        return attacks if attacks and self.period.holds(done, now) else ()


class Adversary:
    """The single adversary that coordinates all Byzantine nodes.

    It uses the random streams ``attack`` (per role and place) and ``poison`` (per worker).

    Examples
    --------
    >>> import numpy as np
    >>> from bosphorus.simulator.registry import ATTACKS
    >>> party = Attackers('workers', (3, 5), (ATTACKS.read('sign_flip'),))
    >>> adversary = Adversary([party], Seeds(7))
    >>> adversary.attacked('workers', np.array([[1.0], [2.0]]), honest=lambda: np.ones((4, 1)))
    array([[-1.],
           [-2.]])
    """

    def __init__(self, attackers: Sequence[Attackers] = (), seeds: Seeds | None = None):
        self.by_role = {party.role: party for party in attackers}
        self._seeds = seeds or Seeds(0)
        self.defaults = defaultdict[Choice, Defaults](Defaults)
        self.by_device = {device: party for party in attackers for device in party.devices}
        self.hosts = {  # the physical device of each node; Sybil identities may share one
            device: party.devices[number % (party.machines or len(party.devices))]
            for party in attackers
            for number, device in enumerate(party.devices)
        }
        self.trained_locally: set[str] = set()  # roles whose `lr` or `local_epochs` were used
        self.attacked_steps: set[str] = set()  # roles that have applied a `gradient_factor`
        self.applied_to: dict[str, dict[str, str]] = {}  # by role and attack; see `record_form`
        self.has_converted_models = False
        self.has_attacked_model_mean = False  # in an all-reduce, by replacing its inputs
        self._training: AttackTraining | None = None
        self._memories: dict[Hashable, dict[str, Any]] = {}
        self._states: list[State] = []

    def __bool__(self) -> bool:
        """Return whether the run has any Byzantine nodes."""
        return bool(self.by_device)

    def plain(self) -> dict[str, Any]:
        """Return the adversary's configuration as a dictionary for the run manifest."""
        when: Callable[[Any], Any] = lambda time: None if time is None else {time.unit: time.count}
        return {
            role: {
                'nodes': list(party.devices),
                'attack': [attack.plain() for attack in party.attacks],
                'acts_on': sorted({attack.properties.acts_on for attack in party.attacks}),
                'from': when(party.period.start),
                'until': when(party.period.end),
                'knowledge': party.knowledge,
                'vectors': sorted(party.vectors) or None,
                'devices': party.machines,
            }
            for role, party in self.by_role.items()
        }

    def among(self, devices: Sequence[int]) -> list[int]:
        """Return the indices of the Byzantine devices in *devices*."""
        return [place for place, device in enumerate(devices) if device in self.by_device]

    def record_form(
        self, party: Attackers, form: AppliedTo | Literal['partial_sums'], *, converts: bool = False
    ) -> None:
        """Record the *form* of attacked vectors, and whether attacks on updates get them converted.

        An attack counts as applied to updates only if it never gets anything else.
        """
        self.has_converted_models |= converts
        forms = self.applied_to.setdefault(party.role, {})
        for attack in party.on('values'):
            if self._has_acted_on_steps(party.role, attack):
                forms[attack.name] = 'updates'
            elif forms.get(attack.name, 'updates') == 'updates':
                forms[attack.name] = 'updates' if converts and party.gets_updates(attack) else form

    def _has_acted_on_steps(self, role: str, attack: Choice) -> bool:
        return role in self.attacked_steps and gradient_factor(attack) is not None

    def attacked(
        self,
        role: str,
        own: Floats,
        honest: Callable[[], Any],
        *,
        place: str = 'round',
        about: Hashable = None,
        memories: dict[Any, Any] | None = None,
        conversion: Conversion | None = None,
        devices: Sequence[int] = (),
        **seen: Any,
    ) -> Floats:
        """Apply value attacks to the vectors of all Byzantine nodes with the given *role*.

        The result has shape (b, d), with one row per Byzantine node. Value attacks are chained: the
        output of one attack is the input of the next. *own*, of shape (b, d), holds the vectors
        that the nodes would send if they were honest. *honest* returns the observed honest vectors,
        of shape (h, d), and is called only if an attack requires them and is allowed to see them.
        It may return a list of long vectors if the party `reads_moments`.
        *place* separates the random streams of the same step and target. *about* identifies the
        message and its receiver, and attacks keep a separate state per distinct *about*. The states
        are held in *memories*, or else by the adversary. *conversion* gives the updates that
        changes or models carry. *devices* are the senders of *own*. See `View` for the other
        arguments.
        """
        party = self.by_role[role]
        are_changes = conversion is CHANGES
        if not party.sees_honest:
            seen |= {'weights': None, 'senders': None}
            conversion = conversion and conversion._replace(honest=conversion.own)
        to = -1 if seen.get('target') is None else seen['target']
        if conversion and not are_changes and not party.equivocates:
            to = -1  # all peers get the random numbers that a server would get
        name = role if role == 'servers' else 'workers'  # peers and ranks use the workers' streams
        rng = self._seeds.stream('attack', role=name, step=seen.get('step', 0), to=to, place=place)
        if seen.get('model') is not None:
            seen['seed'] = self._seeds.integer('attack', role=name)
        if self._training is not None:
            seen |= self._training.view_fields(devices, rng, seen.get('step', 0))
        memories = self._memories if memories is None else memories
        known = honest() if party.sees_honest else own
        if self._training is not None and not (party.sees_honest and len(known)):
            seen['_clean_gradient'] = partial(
                self._training.clean_gradient, rng, seen.get('step', 0) + 1
            )
        make_view = UnstackedView if isinstance(known, list) else View
        for number, choice in enumerate(party.on('values')):
            if self._has_acted_on_steps(role, choice):
                continue
            memory = memories.setdefault((role, about, number), {})
            view = make_view(known, own, rng, memory=memory, **seen)
            with collect_defaults(self.defaults[choice]):
                if conversion and (are_changes or party.gets_updates(choice)):
                    own = apply_to_updates(choice, view, conversion)
                else:
                    own = apply_attack(choice, view)
        return own

    def create_state(self) -> State:
        """Return a state whose value holds the *memories* of `attacked` for one receiver."""
        self._states.append(State())
        return self._states[-1]

    def memories_of(self, attack: Choice) -> list[dict[str, Any]]:
        """Return each `View.memory` that *attack* has written to."""
        return [
            memory
            for state in self._states
            for (role, _, number), memory in state.value.items()
            if memory and self.by_role[role].on('values')[number] is attack
        ]

    def computed_defaults(self) -> dict[str, dict[str, list[float]]]:
        """Return the range of each option that an attack has computed, by the attack's name."""
        by_attack = self.defaults.items()
        return {attack.name: defaults.ranges for attack, defaults in by_attack if defaults.ranges}

    def reject_harmless_defaults(self) -> None:
        """Raise a `DataError` if a computed default has disabled an attack in every round."""
        for defaults in self.defaults.values():
            if defaults.is_fatal and defaults.warnings:
                raise DataError(f'adversary: {" ".join(defaults.warnings.values())}')

    def warn_of_harmless_defaults(self, success_rate: float | None = None) -> None:
        """Warn about weak computed defaults, unless a targeted attack has succeeded anyway."""
        for attack, defaults in self.defaults.items():
            if declares_test_set(attack.properties) and (success_rate or 0) >= HIGH_SUCCESS_RATE:
                continue
            for message in defaults.warnings.values():
                warn(message, kind='ineffective_attack')

    def attacks_by_worker(self, workers: Sequence[int]) -> dict[int, tuple[Choice, ...]]:
        """Return the attacks of each Byzantine worker, by its index in the devices *workers*."""
        return {number: self.by_device[workers[number]].attacks for number in self.among(workers)}

    def poison(self, learning: Learning, workers: Sequence[int]) -> None:
        """Apply the data poisoning attacks to the training data of the Byzantine workers.

        *workers* lists the devices of all workers.
        """
        numbers = {workers[number]: number for number in self.among(workers)}
        poison_workers(learning, self.attacks_by_worker(workers), self._seeds, self.defaults)
        parties = self.by_role.values()
        if any(
            attack.is_custom or attack.properties.poisons
            for party in parties
            for attack in party.attacks
        ):
            self._training = AttackTraining(learning, numbers)


def gradient_factor(attack: Choice) -> float | None:
    """Return the factor by which an attack multiplies the gradient of every local step, if any."""
    factor: float | None = attack.properties.gradient_factor(**attack.options)
    return factor
