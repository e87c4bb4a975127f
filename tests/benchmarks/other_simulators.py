"""One experiment each in ByzFL, pfl-research and gossipy, written with their own classes.

Each function trains a `Classifier` for some rounds, and returns its test accuracy.
"""

from typing import NamedTuple

import numpy as np
import torch
from torch import nn
from torch.utils.data import DataLoader, TensorDataset

BATCH_SIZE = 32
CLIENTS = 20
HONEST = 16
ATTACKERS = 3
MOMENTUM = 0.9
IPM_FACTOR = 2.0


class Classifier(nn.Module):
    """An MLP as a user's own class."""

    def __init__(self, widths):
        super().__init__()
        layers = [nn.Linear(*widths[:2])]
        for width in widths[2:]:
            layers += nn.ReLU(), nn.Linear(layers[-1].out_features, width)
        self.body = nn.Sequential(*layers)

    def forward(self, inputs):
        return self.body(inputs)


class Problem(NamedTuple):
    """A model's layer widths, its learning rate, and pairs of inputs and labels."""

    widths: list
    lr: float
    train: tuple
    test: tuple

    @torch.no_grad()
    def accuracy(self, model):
        inputs, labels = self.test
        return (model(inputs).argmax(1) == labels).float().mean().item()


def train_in_byzfl(problem, rounds):
    """The trimmed mean of the workers' momentum, under inner product manipulation."""
    import byzfl
    from byzfl.fed_framework import models

    models.Classifier = lambda: Classifier(problem.widths)  # ByzFL looks models up by name
    common = {
        'model_name': 'Classifier',
        'device': 'cpu',
        'optimizer_name': 'SGD',
        'learning_rate': problem.lr,
        'learning_rate_decay': 1.0,
        'milestones': [],
        'weight_decay': 0.0,
    }
    client_options = common | {
        'loss_name': 'CrossEntropyLoss',
        'LabelFlipping': False,
        'nb_labels': 10,
        'momentum': MOMENTUM,
        'store_per_client_metrics': False,
    }
    server_options = common | {
        'test_loader': DataLoader(TensorDataset(*problem.test)),
        'pre_agg_list': [],
        'aggregator_info': {'name': 'TrMean', 'parameters': {'f': ATTACKERS}},
    }
    samples = TensorDataset(*problem.train)  # faster than the transforms of ByzFL's own example
    samples.targets = problem.train[1]
    partition = {
        'data_distribution_name': 'iid',
        'nb_honest': HONEST,
        'data_loader': DataLoader(samples),
        'batch_size': BATCH_SIZE,
    }
    loaders = [  # with whole batches only, as in Bosphorus
        DataLoader(shard.dataset, BATCH_SIZE, shuffle=True, drop_last=True)
        for shard in byzfl.DataDistributor(partition).split_data()
    ]
    clients = [byzfl.Client(client_options | {'training_dataloader': loader}) for loader in loaders]
    server = byzfl.Server(server_options)
    attacker = byzfl.ByzantineClient(
        {'name': 'InnerProductManipulation', 'f': ATTACKERS, 'parameters': {'tau': IPM_FACTOR}}
    )
    for _ in range(rounds):
        state = server.get_dict_parameters()
        for client in clients:
            client.set_model_state(state)
            client.compute_gradients()
        honest = [client.get_flat_gradients_with_momentum() for client in clients]
        server.update_model_with_gradients(honest + attacker.apply_attack(honest))
    return problem.accuracy(server.model)


def train_in_pfl(problem, rounds):
    """FedAvg with all clients and one local epoch."""
    from pfl.aggregate.simulate import SimulatedBackend
    from pfl.algorithm import FederatedAveraging, NNAlgorithmParams
    from pfl.data.dataset import Dataset
    from pfl.data.federated_dataset import FederatedDataset
    from pfl.data.sampling import get_user_sampler
    from pfl.hyperparam import NNEvalHyperParams, NNTrainHyperParams
    from pfl.metrics import Weighted
    from pfl.model.pytorch import PyTorchModel

    class Model(Classifier):
        def loss(self, inputs, labels):
            return nn.functional.cross_entropy(self(inputs), labels)

        @torch.no_grad()
        def metrics(self, inputs, labels):
            return {'loss': Weighted(self.loss(inputs, labels).item() * len(labels), len(labels))}

    inputs, labels = problem.train
    shards = [(inputs[rows], labels[rows]) for rows in torch.randperm(len(labels)).chunk(CLIENTS)]
    sampler = get_user_sampler('minimize_reuse', [*range(CLIENTS)])
    clients = FederatedDataset(lambda client: Dataset(shards[client]), sampler)
    model = Model(problem.widths)
    FederatedAveraging().run(
        NNAlgorithmParams(
            central_num_iterations=rounds,
            evaluation_frequency=10**9,
            train_cohort_size=CLIENTS,
            val_cohort_size=0,
        ),
        SimulatedBackend(training_data=clients, val_data=None),
        PyTorchModel(model, torch.optim.SGD, torch.optim.SGD(model.parameters(), 1.0)),
        NNTrainHyperParams(
            local_learning_rate=problem.lr, local_num_epochs=1, local_batch_size=BATCH_SIZE
        ),
        NNEvalHyperParams(local_batch_size=None),
        send_metrics_to_platform=False,
    )
    return problem.accuracy(model)


def train_in_gossipy(problem, rounds):
    """Each peer pushes its model to a random peer, which averages and trains for one epoch."""
    from gossipy.core import AntiEntropyProtocol, StaticP2PNetwork
    from gossipy.data import DataDispatcher
    from gossipy.data.handler import ClassificationDataHandler
    from gossipy.model import TorchModel
    from gossipy.model.handler import TorchModelHandler
    from gossipy.node import GossipNode
    from gossipy.simul import GossipSimulator, SimulationReport

    class Model(Classifier, TorchModel):
        def init_weights(self):
            """Keep the weights, so that all peers start from the same model."""

    ticks = 100  # per round
    handler = TorchModelHandler(
        Model(problem.widths),
        torch.optim.SGD,
        {'lr': problem.lr},
        nn.CrossEntropyLoss(),
        local_epochs=1,
        batch_size=BATCH_SIZE,
    )
    samples = ClassificationDataHandler(*problem.train, test_size=0)
    data = DataDispatcher(samples, CLIENTS, eval_on_user=False)
    peers = GossipNode.generate(data, StaticP2PNetwork(CLIENTS), handler, ticks, sync=True)
    simulator = GossipSimulator(peers, data, ticks, AntiEntropyProtocol.PUSH)
    report = SimulationReport()
    simulator.add_receiver(report)
    simulator.init_nodes()  # trains for one epoch, which counts as a round
    simulator.start(rounds - 1)
    simulator.remove_receiver(report)
    return np.mean([problem.accuracy(peer.model_handler.model) for peer in peers.values()])
