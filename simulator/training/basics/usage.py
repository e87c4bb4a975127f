"""Track which parts of the `Node` API an algorithm declares and calls.

A few calls change how the whole run behaves. For example, workers that call collectives recover
from a crash by restarting the round together. An algorithm can declare these calls in advance with
``@algorithm(uses=...)``. Otherwise the runtime assumes that a feature is unused until it sees the
first call. If that assumption has already affected the run, the run is restarted, so
the result is always the one that the declared algorithm would give.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Mapping
from typing import Literal, NamedTuple, NoReturn, TypeAlias

from bosphorus.simulator.diagnostics.errors import AlgorithmError, resembling
from bosphorus.simulator.signatures.guard import RestartError

COLLECTIVES = frozenset({'all_reduce', 'all_gather', 'reduce_scatter', 'broadcast'})
NEIGHBORS = frozenset({'neighbors'})
CALLS = COLLECTIVES | {
    *('gradient', 'contribution', 'train', 'apply', 'recompute', 'step', 'call', 'optimize'),
    *('send', 'receive', 'ask', 'collect', 'aggregate', 'mix', 'neighbors'),
}
"""The calls that an algorithm can declare. ``'step'`` is that argument of `gradient` or `train`."""

_CLIENT_CALLS = frozenset(
    {'receive', 'send', 'gradient', 'contribution', 'train', 'step', 'call', 'optimize'}
)

_EQUIVALENT = {
    'assign': 'send',
    'reply': 'send',
    'forward': 'call',
    'full_gradient': 'gradient',
    'in_neighbors': 'neighbors',
    'in_neighbours': 'neighbors',
    'neighbours': 'neighbors',
}

Calls: TypeAlias = Mapping[str, frozenset[str]]  # by kind of host: 'worker' or 'server'
Uses: TypeAlias = Iterable[str] | Mapping[str, Iterable[str]]
Feature: TypeAlias = Literal[
    'collectives',
    'all_reduce',
    'mix',
    'neighbors',
    'recompute',
    'unread_training',
    'divergence',
    'departure',
    'awaited_sends',
]

_FEATURES: dict[Feature, frozenset[str]] = {
    'collectives': COLLECTIVES,
    'all_reduce': frozenset({'all_reduce'}),
    'mix': frozenset({'mix'}),
    'neighbors': NEIGHBORS,
    'recompute': frozenset({'recompute'}),
}


def calls_by_host(uses: Uses | None, hosts: Collection[str]) -> Calls | None:
    """Validate the `uses` argument of `@algorithm` and return the declared calls per host type.

    Returns None if *uses* is None.

    Examples
    --------
    >>> calls_by_host(['reply'], ['worker'])
    {'worker': frozenset({'send'})}
    """
    if uses is None:
        return None
    if not isinstance(uses, Mapping):
        return dict.fromkeys(hosts, _validate_calls(uses))
    if unknown := set(uses) - set(hosts):
        raise TypeError(
            f'uses: The algorithm has no program for {min(unknown)!r}. Valid keys: '
            f'{", ".join(sorted(hosts))}.'
        )
    return {host: _validate_calls(uses.get(host, ())) for host in hosts}


def _validate_calls(names: Iterable[str]) -> frozenset[str]:
    declared = [names] if isinstance(names, str) else names
    calls = frozenset(_EQUIVALENT.get(name, name) for name in declared)
    if unknown := calls - CALLS:
        name = min(unknown)
        raise TypeError(
            f'uses: Unknown call {name!r}{resembling(name, CALLS) or "."} Valid calls: '
            f'{", ".join(sorted(CALLS))}.'
        )
    return calls


class Findings(NamedTuple):
    """Algorithm properties that were detected at run time and are reused when the run restarts."""

    features: frozenset[Feature] = frozenset()
    relays: frozenset[int] = frozenset()  # servers that never update their model


class RestartNeededError(AlgorithmError, RestartError):
    """Raised to restart a run that relied on a wrong assumption about the algorithm.

    For example, a program may call a collective after the runtime has assumed that none does.
    """

    _findings: Findings | None = None

    @classmethod
    def of(cls, findings: Findings) -> RestartNeededError:
        """Create an exception that passes the detected algorithm properties to the restart."""
        error = cls(
            'The run must be restarted because the algorithm made a call that it does not '
            'declare. Declare its calls with `@algorithm(uses=...)`, or run it from a '
            'scenario.'
        )
        error._findings = findings
        return error

    @property
    def findings(self) -> Findings:
        """The algorithm properties detected so far, to be reused when the run restarts."""
        if self._findings is None and isinstance(self.__cause__, RestartNeededError):
            return self.__cause__.findings  # SimPy re-raises a copy, without attributes
        return self._findings or Findings()


class Usage:
    """Tracks the `Node` calls, features and shared options that an algorithm uses in a run.

    Attributes
    ----------
    is_declared : bool
        Whether the algorithm declares its calls.
    workers_are_clients : bool
        Whether its workers declare no call that waits for a particular set of peers.
    calls : dict of str to set of str
        The calls made so far, by kind of host.
    features : set of Feature
        The features known to be in use. Read it directly only where an outdated value is harmless;
        otherwise call `has`.
    applied, bypassed : set of str
        Shared options that took effect, and those that a program overrode at least once.
    optimizer_options : set of str
        The options that a program has read from `Node.optimizer`.
    """

    def __init__(self, declared: Calls | None = None, findings: Findings = Findings()):
        self.is_declared = declared is not None
        self.workers_are_clients = (
            declared is not None and 'server' in declared and declared['worker'] <= _CLIENT_CALLS
        )
        self.calls: defaultdict[str, set[str]] = defaultdict(set)
        names = frozenset[str]().union(*(declared or {}).values())
        self.features = {feature for feature, calls in _FEATURES.items() if calls & names}
        self.features |= findings.features
        self.relays = findings.relays
        self.applied: set[str] = set()
        self.bypassed: set[str] = set()
        self.optimizer_options: set[str] = set()
        self._assumed_unused: set[Feature] = set()
        self._listeners: defaultdict[Feature, list[Callable[[], None]]] = defaultdict(list)

    def has(self, feature: Feature) -> bool:
        """Return whether the algorithm is known to use *feature*.

        A negative answer is recorded, so that the run is restarted if the feature is used later.
        """
        if feature in self.features:
            return True
        self._assumed_unused.add(feature)
        return False

    def on_first_use(self, feature: Feature, listener: Callable[[], None]) -> None:
        """Call *listener* on the first use of a feature, or immediately if it is already in use."""
        if feature in self.features:
            listener()
        else:
            self._listeners[feature].append(listener)

    def observe(self, *features: Feature) -> None:
        """Record that a program uses *features*.

        The run is restarted if the runtime has already assumed that one of them is unused.
        """
        if self.features.issuperset(features):
            return
        self.features.update(features)
        if not self._assumed_unused.isdisjoint(features):
            self.restart()
        for feature in features:
            for listener in self._listeners.pop(feature, ()):
                listener()

    def restart(self, relays: Iterable[int] = ()) -> NoReturn:
        """Restart the run from the beginning with the algorithm properties detected so far."""
        raise RestartNeededError.of(Findings(frozenset(self.features), self.relays.union(relays)))
