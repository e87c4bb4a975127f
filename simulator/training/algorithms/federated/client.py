"""The default client of federated algorithms."""

from __future__ import annotations

from typing import NamedTuple

from bosphorus.simulator.training.algorithms.federated.options import ClientOptions
from bosphorus.simulator.training.runtime import Message, Node, Steps, Vector


class Workload(NamedTuple):
    """A client's computation time in a stage, and the size of its reply in bytes."""

    seconds: float
    size: float


def client(node: Node, options: ClientOptions) -> Steps:
    """Run a client that trains the global model on its local data and returns the update."""
    while node.running:
        task = yield node.receive('task')
        epochs = options.draw_epochs(node)
        trained = yield node.train(task.model, epochs=epochs, reset_optimizer=True)
        yield from send_update(node, task, trained - task.model)
        del task, trained  # an idle client holds no vectors


def send_update(node: Node, task: Message, change: Vector) -> Steps:
    """Reply to a task with *change*, after masking it if the server aggregates securely."""
    if isinstance(masking := getattr(task, 'masking', None), Workload):
        yield node.occupy(masking.seconds, 'mask')
        node.reply_with_size(task, 'update', masking.size, change=change)
    else:
        node.reply(task, 'update', change=change)
