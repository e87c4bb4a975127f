"""Keep the shards of a synchronous server in step when timeouts let them skip a worker."""

from __future__ import annotations

from collections.abc import Mapping

from bosphorus.simulator.training.runtime import Message, Node, Steps, joined


def compute_in_step(node: Node, shards: Mapping[int, slice]) -> Steps:
    """Run a worker that answers only the servers in the earliest round.

    A returning worker can reach one server before the end of a round, and another after it. If it
    answered both, it would stay a round apart on them, and every later round would wait twice.
    """
    unanswered: dict[int, Message] = {}
    while node.running:
        for server in shards:
            if server not in unanswered:
                unanswered[server] = yield node.receive('model', source=server)
        earliest = min(message.round for message in unanswered.values())
        gradient = yield node.contribution(joined([unanswered[server].model for server in shards]))
        for server, part in shards.items():
            if unanswered[server].round == earliest:
                del unanswered[server]
                node.send(server, gradient=gradient[part])
        del gradient  # otherwise every worker holds two
