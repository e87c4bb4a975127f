"""Pass outgoing vectors through a compressor, whose state is kept per sender and `Place`."""

from __future__ import annotations

from functools import partial
from typing import Any, NamedTuple

import numpy as np

from bosphorus.simulator.compression import Compressor, Factors, Packet
from bosphorus.simulator.compression.feedback import scale_residual
from bosphorus.simulator.compression.masks import SharedMask
from bosphorus.simulator.device_arrays import takes_device_arrays
from bosphorus.simulator.training.basics.journal.journal import observe
from bosphorus.simulator.training.basics.journal.marks import pure
from bosphorus.simulator.training.basics.lagging import can_lag
from bosphorus.simulator.training.basics.usage import Usage
from bosphorus.simulator.training.experiment import Experiment
from bosphorus.simulator.training.lazy.graph import Graph
from bosphorus.simulator.training.lazy.training import EMPTY
from bosphorus.simulator.training.lazy.vectors import (
    DONE,
    NOT_A_SLICE,
    UNBOUND,
    Vector,
    matching_part,
)
from bosphorus.simulator.training.nodes.state import NodeState
from bosphorus.simulator.training.runtime.attacks.compression import saturate, warn_if_overflowed
from bosphorus.simulator.training.runtime.messaging.compressions import (
    OPTION,
    Compression,
    Compressions,
    Packed,
)


class Place(NamedTuple):
    """A key that identifies an outgoing vector, used to look up its compressor state.

    There is one state per message kind, vector name, and slice or fragment. *target* is set if the
    sender crafts a separate message for each receiver.
    """

    kind: str
    name: str
    start: int
    length: int
    target: int | None = None


class PacketEncoder:
    """Compresses vectors, and keeps compressor states and public copies in `node.outgoing`."""

    def __init__(
        self,
        experiment: Experiment,
        graph: Graph,
        initial: Vector,
        usage: Usage,
        compressions: Compressions,
    ):
        self._experiment = experiment
        self._graph = graph
        self._initial = initial
        self._usage = usage
        self._compressions = compressions

    def next_mask_seed(self, node: NodeState, place: Place, compressor: Compressor) -> int | None:
        """Return the seed of the next packet's mask, or None unless all senders share one.

        It follows from the round, so that a sender that has missed rounds agrees with the others.
        """
        if not isinstance(compressor.form, SharedMask):
            return None
        last_round, number = node.outgoing.get(('shared mask', place), (None, 0))
        # An all-reduce has its number in its name, and is repeated only if its round restarts.
        number = number + 1 if last_round == node.round and place.kind != 'all_reduce' else 0
        node.outgoing['shared mask', place] = node.round, number
        return self._experiment.cluster.seeds.integer(
            'compression',
            place=f'mask of {place.kind} {place.name} from {place.start}',
            round=node.round,
            number=number,
        )

    def compress(
        self,
        node: NodeState,
        place: Place,
        compression: Compression,
        vector: Vector,
        mask_seed: int | None,
    ) -> tuple[Vector, float]:
        """Compress a vector, and return the decoded result and the packet size in bytes."""
        compressor = compression.compressor
        if self._lacks_public_copy(node, place, vector):
            return self._send_whole(node, place, vector)
        count, _ = node.outgoing.get(('sent', place), (0, 0.0))
        round_trip = partial(self._round_trip, node, place, compression, vector, mask_seed)
        if vector.status == UNBOUND and compressor.size(vector.length, count) is not None:
            decoded = self._graph.later(round_trip, vector)  # defer the attack
        else:
            decoded = round_trip()
        return decoded, self._record_packet(node, place, compressor)

    def release_packet(self, node: NodeState, place: Place, decoded: Vector) -> Vector:
        """Keep only the compressor state of the latest packet, and return its *decoded* vector."""
        if decoded.status == UNBOUND:  # the packet does not exist until an attack has decided
            return decoded
        packed = node.outgoing['packed', place]
        state = self._graph.derive(_without_packet, packed, like=packed, pure=False)
        node.outgoing['packed', place] = state
        result = self._graph.together_with(decoded, state)
        result.origin = decoded.origin
        if packed.status == DONE:  # for its size; the encoding can be as large as the vector
            self._graph.settle((result,))
        return result

    def add_to_base(
        self, node: NodeState, place: Place, compression: Compression, marker: Any
    ) -> tuple[Vector, float]:
        """Return ``base + Q(increment)`` for a `Marker`, and the packet size in bytes."""
        mask_seed = self.next_mask_seed(node, place, compression.compressor)
        decoded = self._decoded(node, place, compression, marker.increment, mask_seed)
        size = self._record_packet(node, place, compression.compressor)
        if marker.is_contractive and compression.factor != 1.0:
            decoded = decoded * compression.factor
        return decoded if marker.base is None else marker.base + decoded, size

    def rescale_residual(
        self, node: NodeState, place: Place, compressor: Compressor, scale: float
    ) -> None:
        """Convert the error feedback residual to the learning rate multiplier *scale*."""
        if not compressor.promises.memory or isinstance(compressor.form, Factors):
            return
        ratio = residual_ratio(node.outgoing.get(('scale', place)), scale)
        node.outgoing['scale', place] = scale
        if ratio != 1.0 and (packed := node.outgoing.get(('packed', place))) is not None:
            rescaled = self._graph.derive(_rescaled, packed, ratio, like=packed, pure=False)
            node.outgoing['packed', place] = rescaled

    def _record_packet(self, node: NodeState, place: Place, compressor: Compressor) -> float:
        """Record that *node* has compressed its next vector, and return the size in bytes."""
        count, total = node.outgoing.get(('sent', place), (0, 0.0))
        size: float | None = compressor.size(place.length, count)
        kept_entries = compressor.kept(place.length, count)
        if size is None:  # it depends on the values, so evaluate them now
            packed = node.outgoing['packed', place]
            self._graph.settle((packed,))
            size, kept_entries = observe(
                self._graph.journal, lambda: _size_and_kept(packed.value.packet)
            )
        size = self._experiment.scale.packet(compressor, place.length, size, kept_entries, count)
        self._usage.applied.add(OPTION[node.host])
        node.outgoing['sent', place] = count + 1, total + size
        return size

    def _lacks_public_copy(self, node: NodeState, place: Place, vector: Vector) -> bool:
        """Return whether the initial model is too old to be the receivers' copy of *vector*.

        That is so for the first unattacked model after a crash, and for a new fragment later in
        the run, unless the compressor loses next to nothing.
        """
        if ('sent', place) in node.outgoing or not self._compressions.sends_difference(
            node, vector
        ):
            return False
        if node.life and not node.attacks('values'):
            return True
        is_new_fragment = vector.layout is not None and node.round > 1
        return is_new_fragment and can_lag(self._compressions.contractions[node.host])

    def _send_whole(self, node: NodeState, place: Place, model: Vector) -> tuple[Vector, float]:
        """Send a model uncompressed, and make it the public copy.

        A copy that started again from the initial model would drag the receivers back toward it.
        """
        make_copy = partial(self._graph.derive, np.copy, model, like=model)
        copy = self._graph.later(make_copy, model) if model.status == UNBOUND else make_copy()
        size = self._experiment.wire_bytes(1) * model.length
        self.record_uncompressed(node, place, model, copy, size)
        return copy, size

    def record_uncompressed(
        self, node: NodeState, place: Place, model: Vector, public: Vector, size: float
    ) -> None:
        """Record that *model* was sent whole, and that *public* is the receivers' copy of it."""
        node.outgoing['known', place] = model, public
        count, total = node.outgoing.get(('sent', place), (0, 0.0))
        node.outgoing['sent', place] = count, total + size

    def _round_trip(
        self,
        node: NodeState,
        place: Place,
        compression: Compression,
        vector: Vector,
        mask_seed: int | None,
    ) -> Vector:
        """Compress a vector and return the decoded result.

        For a model, only the difference from the receivers' copy is compressed.
        """
        graph = self._graph
        graph.bind((vector,))
        public_copy: Vector | None = None
        payload = vector
        if self._compressions.sends_difference(node, vector):
            _, public_copy = node.outgoing.get(('known', place), (None, None))
            if public_copy is None:  # receivers have the common initial model, not the node's own
                public_copy = matching_part(self._initial, vector)
            payload = vector - public_copy
        is_attack = node.byzantine is not None and bool(node.byzantine.on('values'))
        if is_attack:
            in_range = partial(saturate, compression.compressor.form)
            payload = graph.derive(in_range, payload, like=payload)
        decoded = self._decoded(node, place, compression, payload, mask_seed)
        if is_attack:
            decoded = graph.derive(warn_if_overflowed, payload, decoded, like=payload)
        if compression.factor != 1.0:
            decoded = decoded * compression.factor
        if public_copy is None:
            return decoded
        decoded = public_copy + decoded
        node.outgoing['known', place] = vector, decoded
        return decoded

    def _decoded(
        self,
        node: NodeState,
        place: Place,
        compression: Compression,
        payload: Vector,
        mask_seed: int | None,
    ) -> Vector:
        """Pass a vector through the compressor, whose state advances, and decode the packet."""
        if payload.layout is not None:
            self._compressions.check_layout(node, place.name)
        previous = node.outgoing.get(('packed', place))
        rng = self._stream(node, place)
        packed = self._graph.derive(
            compression, payload, previous, mask_seed, rng, like=payload, pure=False
        )
        node.outgoing['packed', place] = packed
        return self._graph.derive(_decoded, packed, like=payload)

    def _stream(self, node: NodeState, place: Place) -> np.random.Generator:
        seeds = self._experiment.cluster.seeds
        if place.start < NOT_A_SLICE:  # it expires with the fragment's other state
            if ('generator', place) not in node.outgoing:
                label = f'{node.host} {tuple(place)} from round {node.round}'
                rng = seeds.stream('compression', sender=node.number, place=label)
                node.outgoing['generator', place] = rng
            return node.outgoing['generator', place]  # type: ignore[no-any-return]
        if place not in node.streams:
            number = len(node.streams)
            label = f'server {number}' if node.host == 'server' else str(number)
            node.streams[place] = seeds.stream('compression', sender=node.number, place=label)
        return node.streams[place]


def place_for_receiver(node: NodeState, common: Place, target: NodeState) -> Place:
    """Return the place of what an attacker crafts for *target*.

    It starts with the compressor state of what the node sent to all receivers before its attack.
    """
    place = common._replace(target=target.id)
    state = node.outgoing
    if ('last', place) not in state:
        for name in ('packed', 'known', 'sent', 'scale'):
            if (name, common) in state:
                state[name, place] = state[name, common]
        receiver = target.id, target.life
        if ('reached', common, *receiver) in state:
            state['reached', place, *receiver] = state['reached', common, *receiver]
    return place


def residual_ratio(previous: float | None, current: float | None) -> float:
    """Return the factor that converts a residual between two results of `residual_scale`."""
    return previous / current if previous is not None and current else 1.0


@takes_device_arrays
@pure
def _rescaled(packed: Packed, ratio: float) -> Packed:
    return packed._replace(state=scale_residual(packed.state, ratio))


@takes_device_arrays
@pure
def _without_packet(packed: Packed) -> Packed:
    return packed._replace(packet=Packet(EMPTY, 0))


@takes_device_arrays
@pure
def _decoded(packed: Packed) -> Any:
    return packed.packet.vector


def _size_and_kept(packet: Packet) -> tuple[float, int | None]:
    return packet.bytes, None if packet.indices is None else len(packet.indices)
