"""The client's side of a poll, in which the server asks for the loss of the global model."""

from __future__ import annotations

from math import inf, isnan
from typing import TYPE_CHECKING, Any

from bosphorus.simulator.training.nodes.messages import message_payload
from bosphorus.simulator.training.runtime import Node, Steps

if TYPE_CHECKING:
    from bosphorus.simulator.training.algorithms.federated.options import ClientOptions


def answer_polls(node: Node, options: ClientOptions) -> Steps:
    """Reply to each 'poll' with a loss, and keep its model for the task that may follow.

    That task arrives as 'start', without the model. The client's main program gets it as a 'task'.
    """
    kept: dict[str, Any] = {}
    while node.running:
        request = yield node.receive('poll', 'start')
        if request.kind == 'start':
            metadata = {key: item for key, item in request.runtime_info.items() if key != 'decode'}
            node.pass_on(request.replace(**kept, runtime_info=metadata), 'task')
            kept = {}
            continue
        kept = message_payload(request)
        samples = node.local_samples()
        if kept.pop('on_batch'):
            samples = node.rng('polled batch').permutation(samples)[: node.batch_size]
        loss = yield node.loss(options.starting_model(node, request), samples)
        node.reply(request, 'polled_loss', loss=inf if isnan(loss) else loss)
