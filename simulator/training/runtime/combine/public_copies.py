"""Combine a node's exact model with the compressed models of other nodes.

A compressed model is a public copy that lags behind its sender's model. Averaging an exact model
with such copies would undo the training that has not been sent yet. As in CHOCO-SGD, a node
therefore combines only public copies, including its own, and adds a fraction of the resulting shift
to its exact model.
"""

from __future__ import annotations

from collections.abc import Container
from typing import NamedTuple

from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.training.basics.lagging import warn_if_lagging
from bosphorus.simulator.training.lazy.vectors import Vector
from bosphorus.simulator.training.nodes.messages import Message, first_vector
from bosphorus.simulator.training.nodes.state import NodeState
from bosphorus.simulator.training.runtime.messaging.channel import Channel


class PublicCopy(NamedTuple):
    """A node's exact vector, the copy of it that other nodes hold, and the consensus step size."""

    own: Vector
    vector: Vector
    step: float = 1.0

    def moved_to(self, combined: Vector) -> Vector:
        """Return the exact vector, shifted as the public copy is by moving to *combined*."""
        if self.vector is self.own and self.step == 1.0:
            return combined
        return self.own + (combined - self.vector) * self.step


def public_copy(
    channel: Channel, node: NodeState, message: Message, name: str, own: Vector, step: float | None
) -> PublicCopy:
    """Return the counterpart of *own* that can be combined with the vector *name* in *message*.

    The default *step* follows from the compressor's contraction, because a full step toward lagging
    copies overshoots and diverges.
    """
    public = own
    compresses = node.host in channel.contractions
    if compresses and not channel.compressions.is_warmup(node.round) and own.is_model():
        public = channel.public_copy(node, message.kind, name, own)
        contraction = channel.contractions[node.host]
        if public is own and 'places' in message.runtime_info and not node.byzantine:
            warn_if_lagging(contraction)
        elif public is not own and step is None:
            warn_if_unknown(contraction)
            step = channel.default_step = channel.consensus_step(node.host)
    return PublicCopy(own, public, 1.0 if step is None else step)


def warn_of_copies(
    channel: Channel, message: Message, name: str | None, workers: Container[int]
) -> None:
    """Warn if the vector *name*, which is aggregated uncorrected, is a worker's public copy."""
    if 'places' not in message.runtime_info or message.source not in workers:
        return
    if getattr(message, name or first_vector(message)).is_model():
        warn_if_lagging(channel.contractions['worker'])


def warn_if_unknown(contraction: float | None) -> None:
    """Warn if no consensus step size can be derived, for lack of a contraction parameter."""
    if contraction is None:
        warn(
            'The compressor has no known contraction factor, so nodes took a full step toward '
            "each other's lagging copies, which can diverge. Use a compressor such as `top_k`, or "
            'the gossip protocol `choco` with a `consensus_step`.',
            kind='lagging_copies',
        )
