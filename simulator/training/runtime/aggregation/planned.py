"""Warn if a robust rule's inputs are not the vectors that an attack has planned on.

An attack such as ALIE hides among the vectors as they are sent. If the program turns those into
other vectors, such as their running sums, the attack no longer hides, and the rule looks robust.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Hashable, Iterator, Sequence
from typing import NamedTuple

import numpy as np

from bosphorus.simulator.diagnostics.messages import Diagnostic
from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.robust.aggregation.application import is_mean
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training.basics.adversary import field_name
from bosphorus.simulator.training.basics.journal.journal import observe
from bosphorus.simulator.training.lazy.vectors import DONE, FUSED, Vector
from bosphorus.simulator.training.nodes.messages import Message, message_payload
from bosphorus.simulator.training.nodes.state import Nodes, NodeState
from bosphorus.simulator.training.runtime.containers import flattened

MAX_SINE = 0.05  # of the angle between vectors that count as parallel, which allows for rounding
MIN_INPUTS = 3  # no rule is robust with fewer
MAX_ENTRIES = 100_000  # that are compared per vector
SKETCH_ADVICE = (
    ' If one vector is a sketch of another, the attack forges them separately. Follow "Sketches '
    'under attack" in the guide on algorithms (docs/guides/algorithms.md) instead.'
)


class Sample(NamedTuple):
    """The inputs of one aggregation, and the received vectors from which the program made them."""

    inputs: Sequence[Vector]
    received: Sequence[Vector]
    name: str
    rule: str


class PlanCheck:
    """Compares inputs with received vectors, in the 1st, 2nd, 4th, ... call in which they differ.

    Only `Message.replace` can change an input of `Node.aggregate`, and it keeps the original. A
    comparison waits until the run has evaluated the vectors, because an earlier evaluation could
    change what attacks see.
    """

    def __init__(self, nodes: Nodes):
        self._nodes = nodes
        self._planned: set[tuple[str, str]] = set()  # by message kind and vector name
        self._aggregated: set[tuple[str, str]] = set()
        self._calls = Counter[Hashable]()
        self._pending: dict[Hashable, Sample] = {}
        self._changed: tuple[str, str] | None = None  # the names of the vector and the rule

    def record_planned(self, kind: str, name: str) -> None:
        """Record that an attack that reads the honest vectors replaces the vector *name*."""
        self._planned.add((kind, field_name(name)))

    def record_aggregated(self, messages: Sequence[Message], name: str) -> None:
        """Record that the vectors *name* of *messages* are the inputs of a rule."""
        name = field_name(name)
        for message in {message.kind: message for message in messages}.values():
            original = message.runtime_info.get('original', message)
            sent = message_payload(original)
            names = [name] if name in sent else sent  # the program has renamed one of them
            self._aggregated.update((original.kind, field) for field in names)

    def record(self, node: NodeState, rule: Choice, messages: Sequence[Message], name: str) -> None:
        """Record that *node* passes the vectors *name* of *messages* to *rule*."""
        self.record_aggregated(messages, name)
        if not any('original' in message.runtime_info for message in messages):
            return
        if not (is_mean(rule) or getattr(rule.properties, 'is_linear', False)):
            self._sample(node, rule.name, messages, name)

    def record_operands(self, node: NodeState, method: str, operands: Sequence[object]) -> None:
        """Record the operands of a server's own computation, which may be a robust rule.

        An operand is an input if it follows from the messages of one sender. That is known only
        under compression, which is also the reason to send increments.
        """
        inputs = [operand for operand in operands if isinstance(operand, Vector)]
        if len({*map(len, inputs)}) != 1 or len(inputs) < MIN_INPUTS:
            return
        by_sender = {
            sender: vector
            for vector in inputs
            if (sender := _only_sender(node, vector)) is not None
        }
        latest = {message.source: message for message in read_messages(node)}
        messages = []
        names = set()
        for sender in sorted(latest.keys() & by_sender.keys()):
            content = message_payload(message := latest[sender])
            vectors = {name for name, value in content.items() if isinstance(value, Vector)}
            names |= vectors
            if vectors and _contains(content[min(vectors)], by_sender[sender]):
                messages.append(message.replace(**dict.fromkeys(vectors, by_sender[sender])))
        if len(messages) >= MIN_INPUTS and len(names) == 1:  # else the pairing is ambiguous
            self._sample(node, f'`node.{method}`', messages, names.pop())

    def _sample(self, node: NodeState, rule: str, messages: Sequence[Message], name: str) -> None:
        key = node.id, messages[0].kind, name
        self._compare(self._pending.pop(key, None))
        if node.byzantine or self._changed or not any(map(self._is_planned, messages)):
            return
        inputs = [getattr(message, name) for message in messages]
        originals = [_received(message, name) for message in messages]
        received = [vector for vector in originals if vector is not None]
        if inputs == received or len(received) < len(inputs):
            return
        self._calls[key] += 1
        if self._calls[key].bit_count() == 1:
            self._pending[key] = Sample(inputs, received, field_name(name), rule)

    def warnings(self) -> Iterator[str]:
        """Yield a warning if the program has changed a rule's inputs under attack."""
        while self._pending:
            self._compare(self._pending.popitem()[1])
        if self._changed:
            name, rule = self._changed
            yield Diagnostic(
                f'The attack was planned on the vectors as they were sent, but the program changed '
                f'`{name}` before {rule} received it, so the rule can look more robust than it is. '
                'Send the input of the rule itself. For an estimate g plus a compressed increment '
                'm, send `compressed(m, base=g)`.',
                'ineffective_attack',
            )

    def unseen_input_warnings(self) -> Iterator[str]:
        """Yield a warning if attacked vectors have reached no rule whose inputs the run can see."""
        if (unseen := self._planned - self._aggregated) and not self._changed:
            _, name = min(unseen)
            yield Diagnostic(
                f'The attack was planned on `{name}`, which the program combines with its own '
                'code. A rule that gets other vectors, such as sums of increments, can look more '
                'robust than it is. Send the input of the rule itself: for an estimate g plus an '
                'increment m, `compressed(m, base=g)`. Once the rule gets the vectors as sent, add '
                f"`node.record_inputs(messages, {name!r}, rule='median')`, with the closest "
                f'built-in rule.{SKETCH_ADVICE if len(self._planned) > 1 else ""}',
                'ineffective_attack',
            )

    def _is_planned(self, message: Message) -> bool:
        """Return whether a message comes from an attack that reads the honest vectors."""
        party = self._nodes[message.source].byzantine
        if party is None or 'attacking' not in message.runtime_info:
            return False
        return party.uses_honest

    def _compare(self, sample: Sample | None) -> None:
        if sample is None or self._changed:
            return
        vectors = [*sample.inputs, *sample.received]
        if any(vector.status not in (DONE, FUSED) for vector in vectors):  # the run never used them
            return
        graph = vectors[0].graph
        graph.settle(vectors)  # those that were fused
        if observe(graph.journal, lambda: _differ(*_values(sample))):
            self._changed = sample.name, sample.rule


def read_messages(node: NodeState) -> Iterator[Message]:
    """Yield the messages that a server has read in its current round."""
    for item in node.received:
        yield from item if isinstance(item, list) else [item]


def _only_sender(node: NodeState, vector: Vector) -> int | None:
    """Return the other node from whose messages alone *vector* follows, if there is one."""
    if (origin := vector.origin) is None:
        return None
    senders = {origin.worker, *(stream.sender for stream in origin.packets)} - {None, node.id}
    return senders.pop() if len(senders) == 1 else None


def _received(message: Message, name: str) -> Vector | None:
    """Return the received vector from which the vector *name* of a message was presumably made."""
    original = message.runtime_info.get('original', message)
    fields = flattened(message_payload(original))
    vector = getattr(message, name)
    candidates = [fields[name]] if name in fields else fields.values()
    return next((item for item in candidates if _contains(item, vector)), None)


def _contains(whole: object, part: Vector) -> bool:
    """Return whether *whole* is a vector that has all the positions of *part*."""
    if not isinstance(whole, Vector):
        return False
    if len(whole) == len(part):
        return True
    is_slice = whole.layout is None and part.layout is None
    return is_slice and 0 <= part.start - whole.start <= len(whole) - len(part)


def _values(sample: Sample) -> tuple[Floats, Floats]:
    """Return evenly spaced entries of the inputs and the received vectors, one row per sender."""
    length = len(sample.inputs[0])
    step = -(-length // MAX_ENTRIES)
    received = []
    for part, whole in zip(sample.inputs, sample.received, strict=True):
        offset = 0 if len(whole) == length else part.start - whole.start
        received.append(whole.value[offset : offset + length : step])
    inputs = [vector.value[::step] for vector in sample.inputs]
    return np.array(inputs, np.float64), np.array(received, np.float64)


def _differ(inputs: Floats, received: Floats) -> bool:
    """Return whether rows differ by more than one factor each, or a common factor and shift.

    Clipping and staleness weights are such factors. They are a part of the defense, and an attack
    keeps its direction under them.

    Examples
    --------
    >>> rows = np.array([[1.0, 0.0], [0.0, 2.0], [3.0, 3.0]])
    >>> _differ(rows * [[1], [2], [3]], rows), _differ(2 * rows + [5, 7], rows)
    (False, False)
    >>> _differ(rows + rows[::-1], rows)
    True
    """
    if not (np.isfinite(inputs).all() and np.isfinite(received).all()):
        return False
    centered = [(rows - rows.mean(axis=0)).reshape(1, -1) for rows in (inputs, received)]
    return not (_are_parallel(inputs, received) or _are_parallel(*centered))


def _are_parallel(left: Floats, right: Floats) -> bool:
    squared_products = (left * right).sum(axis=1) ** 2
    squared_norms = (left**2).sum(axis=1) * (right**2).sum(axis=1)
    return bool((squared_products >= (1 - MAX_SINE**2) * squared_norms).all())
