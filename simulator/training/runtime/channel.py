"""The chain through which everything passes that nodes send: attack, compression, size.

Gradients and changes add up: error feedback applies to them, with a memory for each sender, kind
and name. Models are states: the difference to what their receivers know is compressed, so that
what was left out is sent later.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from functools import partial
from typing import TYPE_CHECKING, Any, NamedTuple

import numpy as np

from simulator.catalogue import Choice
from simulator.catalogue.calls import defined_at
from simulator.compression import Compressor, Packet, composed
from simulator.compression.compressor import State, contraction
from simulator.errors import PluginError
from simulator.learning.arrays import chunks
from simulator.registry.due import not_finite
from simulator.training.runtime.graph import Batched
from simulator.training.runtime.vectors import UNBOUND, Vector, weight_of

if TYPE_CHECKING:
    from simulator.training.runtime.node import Node
    from simulator.training.runtime.runtime import Runtime

__all__ = ['Channel', 'Compression', 'Packed', 'Place']

OPTION = {'worker': 'compression', 'server': 'compression_down'}


class Packed(NamedTuple):
    """What a sender has compressed, and what its compressor remembers."""

    packet: Packet
    state: State


class Place(NamedTuple):
    """What a compressor has a memory for: a part of a vector that is sent under a name.

    Who tells each receiver something of its own has a memory for each *target*.
    """

    kind: str
    name: str
    start: int
    length: int
    target: int | None = None


class Compression(Batched):
    """Compresses one vector of each of many senders.

    What is decoded is multiplied by a *factor*, where it is no contraction without.
    """

    def __init__(self, compressor: Compressor, factor: float = 1.0):
        self.compressor, self.factor = compressor, factor

    def __call__(self, rows: Sequence[Sequence[Any]]) -> Sequence[Any]:
        """Return the `Packed` of each (vector, the one before, rng)."""
        found: list[Any] = []
        for some in chunks(len(rows), 16 * len(rows[0][0])):
            vectors, before, rngs = zip(*rows[some], strict=True)
            states = [
                self.compressor.init(len(vector)) if last is None else last.state
                for vector, last in zip(vectors, before, strict=True)
            ]
            made = self.compressor.apply_all(np.stack(vectors), states, rngs)
            found += [Packed(*each) for each in made]
        return found


class Channel:
    """One chain for all nodes of a run; what it remembers of each is in `node.outgoing`."""

    def __init__(self, runtime: Runtime):
        self.runtime, self.experiment, self.graph = runtime, runtime.experiment, runtime.graph
        self.element = self.experiment.wire_bytes(1)
        self.totals = defaultdict[str, Any](lambda: np.zeros(2))  # bytes: as floats, as sent
        self.compressions: dict[tuple[str, bool], Compression] = {}  # by role; whether of models
        self.feedback = False  # of factors that are added up
        self.kept_part = 1.0  # delta: what workers' compressors promise to keep
        for role, option in OPTION.items():
            choices = getattr(runtime.settings, option)
            if compressor := self._compressor(choices):
                self.compressions[role, False] = Compression(compressor)
            if bare := self._compressor([e for e in choices if e.name != 'error_feedback']):
                factor, kept_part = contraction(bare, self.experiment.parameters)
                self.compressions[role, True] = Compression(bare, factor)
                if role == 'worker':
                    self.kept_part = kept_part or 1.0
        self.plain = not self.compressions
        of_workers = self.compressions.get(('worker', False))
        self.compressor: Any = of_workers and of_workers.compressor
        self.form: Any = self.compressor and self.compressor.form  # of vectors on the wire
        size = self.compressor.size if self.compressor else lambda *_: 0.0
        sizes = {size(self.experiment.parameters, step) for step in (0, 10**6)}
        self.sizes_vary = None in sizes or len(sizes) > 1  # members do not know those of others

    def _compressor(self, choices: Sequence[Choice]) -> Compressor | None:
        # factors that are added up can't take error feedback by themselves: see `Factored`
        experiment, settings = self.experiment, self.runtime.settings
        factored = settings.exchange == 'merge' and any(e.name == 'low_rank' for e in choices)
        inner = [each for each in choices if not (factored and each.name == 'error_feedback')]
        self.feedback |= len(inner) < len(choices)
        if not inner:
            return None
        shapes = None
        if (settings.shards or len(experiment.servers)) < 2 or not settings.sharded:
            layers = experiment.learning.model.layers
            arrays = [each for layer in layers for each in layer.arrays.values()]
            shapes = [each.shape for each in sorted(arrays, key=lambda each: each.place.start)]
        found = composed(inner, shapes=shapes, workers=len(experiment.workers))
        for each in inner:
            if each.is_own:
                _try_out(each, found, experiment.parameters)
        return found

    def compression(self, node: Node, vector: Vector) -> Compression | None:
        """Return what compresses such a vector of a node; None where nothing does."""
        if vector.bytes is not None:
            self.runtime.heeded[OPTION[node.role], False] = True
            return None
        return self.compressions.get((node.role, vector.kind == 'model'))

    def flops(self, node: Node, content: dict[str, Any]) -> float:
        """Return what compressing the vectors of a message costs."""
        total = 0.0
        for each in content.values():
            if isinstance(each, Vector) and (compression := self.compression(node, each)):
                total += compression.compressor.flops(each.length)
        return total

    def outgoing(
        self, node: Node, kind: str, name: str, vector: Vector, target: Node | None = None
    ) -> tuple[Vector, float, Place | None]:
        """Pass a vector through the chain, called *name* in a message of a *kind*.

        There is a *target* where each receiver is told something of its own. Return what its
        receivers decode, the bytes and, where these depend on the receiver, the place: see `owed`.
        """
        to = None if target is None else target.id
        place = Place(kind, name, vector.start, vector.length, to)
        last, found = node.outgoing.get(('last', place), (None, None))
        if last is vector:  # the same to somebody else
            return found  # type: ignore[no-any-return]
        if vector.whole is not None:  # what is sent in parts is one vector
            whole, part = vector.whole
            told = self.said(node, (kind, name), whole, target)
            said = vector if told is whole else self.graph.later(lambda: told[part], vector)
        else:
            said = self.said(node, (kind, name), vector, target)
        compression, owed = self.compression(node, said), None
        if compression is None:
            size = weight_of(said, self.experiment.scale)
        else:
            said, size = self.compressed(node, place, compression, said)
            owed = place if vector.kind == 'model' else None
        node.outgoing['last', place] = vector, (said, size, owed)
        return said, size, owed

    def said(self, node: Node, key: Any, vector: Vector, target: Node | None = None) -> Vector:
        """Return what a node says in place of a vector: as a rule, that."""
        if self.runtime.byzantine is None:
            return vector
        return self.runtime.byzantine.said(node, key, vector, target)

    # compression

    def compressed(
        self, node: Node, place: Place, compression: Compression, vector: Vector
    ) -> tuple[Vector, float]:
        """Return what receivers decode of a vector, and its bytes."""
        sent, compressor = node.outgoing, compression.compressor
        count, total = sent.get(('sent', place), (0, 0.0))
        size: float | None = compressor.size(vector.length, count)
        kept = compressor.kept(vector.length, count)
        decode = partial(self._decode, node, place, compression, vector)
        if vector.level == UNBOUND and size is not None:  # an attack is compressed when it is known
            found = self.graph.later(decode, vector)
        else:
            found = decode()
        if size is None:  # values decide it: they are due now
            packet = sent['packed', place].value.packet
            size, kept = packet.bytes, None if packet.indices is None else len(packet.indices)
        size = self.experiment.scale.packet(compressor, vector.length, size, kept)
        self.runtime.heeded[OPTION[node.role], True] = True
        if vector.kind != 'model':  # what of a model goes out depends on its receivers: see `owed`
            self.count(node, vector.length, size)
        sent['sent', place] = count + 1, total + size
        return found, size

    def usual(self, length: int) -> float:
        """Return the bytes of a worker's first packet, or of a vector as it is."""
        if self.compressor is None:
            return length * self.element
        size, kept = self.compressor.size(length) or 0, self.compressor.kept(length, 0)
        return self.experiment.scale.packet(self.compressor, length, size, kept)

    def _decode(self, node: Node, place: Place, compression: Compression, vector: Vector) -> Vector:
        """Compress a vector, of a model its difference to what is known; return what is decoded."""
        self.graph.bind((vector,))
        sent, known, model = node.outgoing, None, vector
        if vector.kind == 'model':
            _, known = sent.get(('known', place), (None, None))
            if known is None:  # what training starts from, not the node's own start
                known = node.runtime.initial[place.start : place.start + place.length]
            vector = vector - known
        before, rng = sent.get(('packed', place)), self._draws(node, place)
        packed = self.graph.derive(compression, vector, before, rng, like=vector, pure=False)
        sent['packed', place] = packed
        found = self.graph.derive(lambda packed: packed.packet.vector, packed, like=vector)
        if known is not None:
            found = known + (found if compression.factor == 1.0 else found * compression.factor)
            sent['known', place] = model, found
        return found

    def last_known(self, node: Node, kind: str, name: str, own: Vector) -> Vector:
        """Return one's own vector as others know it, if it is what they were sent last.

        It is no more where one has gone on since, and never was where one has attacked them.
        """
        place = Place(kind, name, own.start, len(own))
        said, known = node.outgoing.get(('known', place), (None, own))
        return known if said is own else own

    def owed(self, node: Node, target: Node, place: Place) -> float:
        """Return the bytes of a model that is sent by differences to one receiver.

        It gets all packets since it last got one, or the whole model where that is shorter.
        """
        (_, now), key = node.outgoing['sent', place], ('reached', place, target.id, target.life)
        reached = node.outgoing.get(key, 0.0 if target.keeps_model and not target.life else None)
        node.outgoing[key] = now
        whole = self.element * place.length
        size = whole if reached is None else min(whole, now - reached)
        self.count(node, place.length, size)
        return size

    def count(self, node: Node, length: int, size: float) -> None:
        """Take note of bytes that are sent, and of what they would be as floats."""
        self.totals[node.role] += self.element * length, size

    def missed(self, node: Node, target: Node, place: Place) -> None:
        """Take note that a receiver has not got a model: it is owed the next one as a whole."""
        node.outgoing['reached', place, target.id, target.life] = -np.inf

    def _draws(self, node: Node, place: Place) -> np.random.Generator:
        if place not in node.streams:
            number = str(len(node.streams))
            where = 'server ' + number if node.role == 'server' else number
            node.streams[place] = node.seeds.stream('compression', sender=node.number, place=where)
        return node.streams[place]

    def figures(self) -> dict[str, float]:
        """Return how many times shorter packets were than the vectors themselves, by role."""
        totals = [(role, sums.tolist()) for role, sums in self.totals.items()]
        return {f'{OPTION[role]}_ratio': whole / sent for role, (whole, sent) in totals if sent}


def _try_out(choice: Choice, compressor: Compressor, length: int) -> None:
    """Refuse a compressor of a plug-in that makes NaN of what is finite."""
    rng = np.random.default_rng(0)
    some = {'zeros': np.zeros(length, np.float32)}
    some['normal numbers'] = rng.standard_normal(length, np.float32)
    for what, vector in some.items():
        packet, _ = compressor.apply(vector, compressor.init(length), rng)
        if strange := not_finite(packet.vector):
            where = defined_at(choice.function)
            told = f'{where}{choice.name} (compressor): of a vector of {what}, receivers decode one'
            raise PluginError(f'{told} of which {strange}')
