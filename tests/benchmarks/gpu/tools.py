"""Each work in Bosphorus, in a plain loop, and in the peer that has it.

A tool takes a work, its arrays, a device, and a function to call after each round. The loop and the
peers keep their data on the device, and have PyTorch's default settings.
"""

import os
import sys
from contextlib import redirect_stdout
from io import StringIO
from tempfile import TemporaryDirectory
from types import ModuleType
from unittest import mock

import numpy as np
import torch
from torch.nn.utils import parameters_to_vector, vector_to_parameters
from torch.utils import data as loading

import bosphorus
from bosphorus.simulator.training.measurement.progress.scoreboard import Scoreboard
from tests.benchmarks.gpu.works import LR, MOMENTUM


def scenario(work, arrays):
    has_server = work.kind not in ('ddp', 'gossip')
    star = {'workers': work.clients or work.workers, 'servers': int(has_server)}
    rule = {'nnm': {'rule': 'trimmed_mean'}} if work.has_mixing else 'trimmed_mean'
    trainings = {
        'ddp': 'ddp',
        'gossip': {'gossip': {'overlay': 'ring'}},
        'byzantine': {'parameter_server': {'aggregation': rule, 'worker_momentum': MOMENTUM}},
        'top_k': {'parameter_server': {'compression': ['top_k', 'error_feedback']}},
        'fedavg': {'fedavg': {'local_epochs': 1, 'clients_per_round': work.workers}},
    }
    attackers = {'count': work.attackers, 'added': True, 'attack': {'alie': {'z': 1.0}}}
    return {
        'stop': {'rounds': work.rounds + 1},  # the last one ends with a test
        'evaluate': {'every': '1000 rounds'},
        'cluster': {'topology': {'star': star}, 'device': {'speed': '10 Tflop/s'}},
        'learning': {
            'data': arrays,
            'model': work.model,
            'batch_size': work.batch_size,
            'optimizer': {'sgd': {'lr': LR}},
        },
        'training': trainings[work.kind],
        **({'adversary': {'workers': attackers}} if work.attackers else {}),
    }


def in_bosphorus(work, arrays, device, round_done):
    count_round = Scoreboard.round_done

    def counted(board, *arguments, **options):
        count_round(board, *arguments, **options)
        if board.rounds <= work.rounds:
            round_done()

    with TemporaryDirectory() as out, mock.patch.object(Scoreboard, 'round_done', counted):
        bosphorus.run(scenario(work, arrays), out=out, device=device, jobs=1, progress=False)


def in_plain_loop(work, arrays, device, round_done):
    """Train one worker after another on a module whose parameters are views of one vector."""
    inputs, targets = _on_device(arrays, device)
    module = work.model().to(device)
    leaves = [*module.parameters()]
    vector = parameters_to_vector(leaves).detach()
    vector_to_parameters(vector, leaves)
    memory = torch.zeros(work.workers, len(vector), device=device)
    results = torch.empty_like(memory)
    model = vector.clone()
    for _ in range(work.rounds):
        shape = work.workers, work.steps, work.batch_size
        batches = torch.randint(len(inputs), shape, device=device)
        for start, rows, result in zip(model.expand_as(memory), batches, results, strict=True):
            vector.copy_(start)
            for batch in rows:
                gradients = torch.autograd.grad(
                    _loss(module(inputs[batch]), targets[batch]), leaves
                )
                torch.cat([gradient.flatten() for gradient in gradients], out=result)
                if work.kind == 'fedavg':
                    vector.add_(result, alpha=-LR)
            if work.kind == 'fedavg':
                result.copy_(vector)
        model = _next_model(work, model, results, memory)
        round_done()


def _next_model(work, model, results, memory):
    """Return the global model, or one per peer. *memory* holds momenta or residuals."""
    if work.kind == 'fedavg':
        return results.mean(0)
    if work.kind == 'gossip':
        model = model - LR * results
        return (model + model.roll(1, 0) + model.roll(-1, 0)) / 3
    if work.kind == 'top_k':
        memory += results
        kept = memory.abs().topk(memory.shape[1] // 100, sorted=False).indices
        results = torch.zeros_like(memory).scatter_(1, kept, memory.gather(1, kept))
        memory -= results
    if work.kind == 'byzantine':
        memory.lerp_(results, 1 - MOMENTUM)
        forged = memory.mean(0) + memory.std(0)
        results = torch.cat([memory, forged.expand(work.attackers, -1)])
        if work.has_mixing:
            distances = torch.cdist(results, results, compute_mode='use_mm_for_euclid_dist')
            nearest = distances.topk(work.workers, largest=False).indices
            results = torch.zeros_like(distances).scatter_(1, nearest, 1 / work.workers) @ results
        results = results.sort(0).values[work.attackers : -work.attackers]
    return model - LR * results.mean(0)


def in_byzfl(work, arrays, device, round_done):
    sys.modules.setdefault('byzfl.benchmark', ModuleType('unused'))  # it needs torchvision
    import byzfl
    from byzfl.fed_framework import models

    models.Own = work.model
    dataset = loading.TensorDataset(*_on_device(arrays, device))

    def loader():  # indexing whole batches is the fastest way to load them
        batches = loading.BatchSampler(loading.RandomSampler(dataset), work.batch_size, True)
        return loading.DataLoader(dataset, None, sampler=batches)

    common = {'model_name': 'Own', 'device': device, 'optimizer_name': 'SGD', 'learning_rate': LR}
    common |= {'learning_rate_decay': 1.0, 'milestones': [], 'weight_decay': 0.0}
    own = {'loss_name': 'CrossEntropyLoss', 'LabelFlipping': False, 'nb_labels': 10}
    own |= {'momentum': MOMENTUM, 'store_per_client_metrics': False}
    clients = [
        byzfl.Client(common | own | {'training_dataloader': loader()}) for _ in range(work.workers)
    ]
    f = {'f': work.attackers}
    rules = {
        'pre_agg_list': [{'name': 'NNM', 'parameters': f}] if work.has_mixing else [],
        'aggregator_info': {'name': 'TrMean', 'parameters': f},
    }
    server = byzfl.Server(common | rules | {'test_loader': loader()})
    attacker = byzfl.ByzantineClient({'name': 'ALittleIsEnough', 'parameters': {'tau': 1.0}, **f})
    for _ in range(work.rounds):
        state = server.get_dict_parameters()
        for client in clients:
            client.set_model_state(state)
            client.compute_gradients()
        honest = [client.get_flat_gradients_with_momentum() for client in clients]
        server.update_model_with_gradients(honest + attacker.apply_attack(honest))
        round_done()


def in_pfl(work, arrays, device, round_done):
    os.environ['PFL_PYTORCH_DEVICE'] = device
    from pfl.aggregate.simulate import SimulatedBackend
    from pfl.algorithm import FederatedAveraging, NNAlgorithmParams
    from pfl.callback.base import TrainingProcessCallback
    from pfl.data.dataset import Dataset
    from pfl.data.federated_dataset import FederatedDataset
    from pfl.data.sampling import get_user_sampler
    from pfl.hyperparam import NNEvalHyperParams, NNTrainHyperParams
    from pfl.metrics import Metrics, Weighted
    from pfl.model.pytorch import PyTorchModel

    class AfterRound(TrainingProcessCallback):
        def after_central_iteration(self, *_, **__):
            round_done()
            return False, Metrics()

    module = work.model().to(device)
    module.loss = lambda inputs, targets: _loss(module(inputs), targets)
    module.metrics = lambda *_: {'loss': Weighted(0.0, 1)}
    parts = (tensor.chunk(work.clients) for tensor in _on_device(arrays, device))
    shards = [*zip(*parts, strict=True)]
    sampler = get_user_sampler('minimize_reuse', [*range(work.clients)])
    clients = FederatedDataset(lambda client: Dataset(shards[client]), sampler)
    with redirect_stdout(StringIO()):
        FederatedAveraging().run(
            NNAlgorithmParams(
                central_num_iterations=work.rounds,
                evaluation_frequency=10**9,
                train_cohort_size=work.workers,
                val_cohort_size=0,
            ),
            SimulatedBackend(training_data=clients, val_data=None),
            PyTorchModel(module, torch.optim.SGD, torch.optim.SGD(module.parameters(), 1.0)),
            NNTrainHyperParams(
                local_learning_rate=LR, local_num_epochs=1, local_batch_size=work.batch_size
            ),
            NNEvalHyperParams(local_batch_size=None),
            callbacks=[AfterRound()],
            send_metrics_to_platform=False,
        )


PEERS = {'byzantine': ('byzfl', in_byzfl), 'fedavg': ('pfl', in_pfl)}
"""The package that has each kind of work, and the function that runs it there."""


def _on_device(arrays, device):
    return [torch.from_numpy(np.ascontiguousarray(array)).to(device) for array in arrays[:2]]


def _loss(outputs, targets):
    return torch.nn.functional.cross_entropy(outputs.flatten(0, -2), targets.flatten())
