"""The default client of federated algorithms."""

from __future__ import annotations

from bosphorus.simulator.training.algorithms.federated.options import ClientOptions
from bosphorus.simulator.training.algorithms.federated.secure_aggregation import send_update
from bosphorus.simulator.training.runtime import Node, Steps


def client(node: Node, options: ClientOptions) -> Steps:
    """Run a client that trains the global model on its local data and returns the update."""
    while node.running:
        task = yield node.receive('task')
        epochs = options.draw_epochs(node)
        trained = yield node.train(task.model, epochs=epochs, reset_optimizer=True)
        yield from send_update(node, task, trained - task.model)
        del task, trained  # an idle client holds no vectors
