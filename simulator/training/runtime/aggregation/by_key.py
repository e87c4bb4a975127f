"""Aggregate dictionaries of vectors: each key over the senders that have it."""

from __future__ import annotations

from bisect import bisect
from collections.abc import Callable, Mapping, Sequence
from operator import attrgetter
from typing import Any

from bosphorus.simulator.diagnostics.errors import AlgorithmError
from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.robust.aggregation import problems
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.signatures.calls import described_value
from bosphorus.simulator.training.basics.work import Steps, Work
from bosphorus.simulator.training.lazy.vectors import Vector
from bosphorus.simulator.training.nodes.messages import Message
from bosphorus.simulator.training.nodes.state import NodeState
from bosphorus.simulator.training.runtime.containers import (
    SentDict,
    entry_name,
    flattened,
    holds_vectors,
)


def dictionary_name(message: Message, name: str | None) -> str | None:
    """Return the name of the dictionary that `Node.aggregate` combines, or None for a vector."""
    fields = vars(message)
    if name:
        return name if isinstance(fields.get(name), dict) else None
    if Vector in map(type, fields.values()):
        return None
    names = [name for name, value in fields.items() if type(value) is SentDict]
    return next((name for name in names if holds_vectors(fields[name])), next(iter(names), None))


def messages_by_entry(messages: Sequence[Message], name: str) -> dict[str, list[Message]]:
    """For each vector in the containers *name*, return its messages, with that entry as a field."""
    holders: dict[str, list[Message]] = {}
    for message in messages:
        for entry, value in flattened({name: getattr(message, name)}).items():
            if type(value) is Vector:
                holder = message if entry == name else message.replace(**{entry: value})
                holders.setdefault(entry, []).append(holder)
    return holders


def aggregate_by_key(
    node: NodeState,
    messages: Sequence[Message],
    name: str,
    rule: Choice,
    weights: Sequence[Any] | None,
    own: Any,
    aggregate: Callable[..., Work],
) -> Steps:
    """Return a generator that aggregates the dictionary *name*, as described in `Node.aggregate`.

    *aggregate* takes the messages, the name, the weights and the own vector of one key.
    """
    rows: list[tuple[Message | None, Any]] = [(sent, getattr(sent, name)) for sent in messages]
    if own is not None:  # in the order of the senders, as the weights are
        rows.insert(bisect(messages, node.id, key=attrgetter('source')), (None, own))
    for _, entries in rows:
        if not isinstance(entries, Mapping):
            raise AlgorithmError(
                f'node.aggregate: Expected a dictionary as `{name}` in every message and as '
                f'`own`, found {described_value(entries)}.'
            )
    if weights is not None and len(weights) != len(rows):
        raise AlgorithmError(
            f'node.aggregate: Expected one weight per dictionary, found {len(rows)} dictionaries '
            f'and {len(weights)} weights.'
        )

    def steps() -> Steps:
        results = {}
        for key in _sorted_keys([entries for _, entries in rows]):
            held = [row for row, (_, entries) in enumerate(rows) if key in entries]
            if any(problems(rule, len(held))):
                _warn_of_omitted_key(name, rule)
                continue
            entry = entry_name(name, key)
            holders = [
                message.replace(**{entry: entries[key]})
                for message, entries in map(rows.__getitem__, held)
                if message is not None
            ]
            factors = None if weights is None else [_weight(weights[row], key) for row in held]
            results[key] = yield aggregate(holders, entry, factors, own.get(key) if own else None)
        return results

    return steps()


def _sorted_keys(dictionaries: Sequence[Mapping[Any, Any]]) -> list[Any]:
    """Return all keys in an order that does not depend on which senders have arrived."""
    keys = dict.fromkeys(key for entries in dictionaries for key in entries)
    try:
        return sorted(keys)
    except TypeError:
        return sorted(keys, key=repr)


def _weight(weight: Any, key: Any) -> Any:
    if not isinstance(weight, Mapping):
        return weight
    if key not in weight:
        raise AlgorithmError(
            f'node.aggregate: Expected a weight for the key {key!r} of each sender that has it, '
            f'found only {[*weight]}.'
        )
    return weight[key]


def _warn_of_omitted_key(name: str, rule: Choice) -> None:
    warn(
        f'aggregation: Some keys of `{name}` had too few senders for {rule.name}, so they were '
        'left out of the aggregate. Reduce `f`, or aggregate more senders per round.',
        kind='empty_rounds',
    )
