"""What each rank runs. An algorithm gets a `Rank`, and stamps the end of each round or update."""

from __future__ import annotations

import random
import threading
import time
from functools import partial

import torch
import torch.distributed as dist
from torch import nn
from torch.distributed.algorithms.ddp_comm_hooks import default_hooks, powerSGD_hook
from torch.distributed.algorithms.model_averaging.averagers import PeriodicModelAverager
from torch.distributed.device_mesh import init_device_mesh
from torch.distributed.fsdp import fully_shard
from torch.distributed.optim import ZeroRedundancyOptimizer
from torch.nn.parallel import DistributedDataParallel

from tests.validation.real_training.device import slow_down
from tests.validation.real_training.modules import Block, batch_of, build_module, layer_flops
from tests.validation.real_training.workloads import LR, MOMENTUM


class Rank:
    """The model, batch and records of one process. A server is the rank after the workers."""

    def __init__(self, row, number):
        self.row = row
        self.number = number
        self.rounds = row.warmup_rounds + row.rounds
        self.stamps = []
        self.bucket_bytes = ''
        self.model = build_module(row.model)
        self.inputs, self.targets = batch_of(row.model, number)
        seconds = row.compute_seconds * (row.straggler_factor if number == 0 else 1)
        self._timer = slow_down(layer_flops(self.model, self.inputs), seconds)

    def optimizer(self):
        return torch.optim.SGD(self.model.parameters(), LR, MOMENTUM)

    def compute_gradient(self, wrapped=None):
        self._timer.late = 0.0
        self.model.zero_grad()
        outputs = (wrapped or self.model)(self.inputs)
        nn.functional.cross_entropy(outputs.flatten(0, -2), self.targets.flatten()).backward()

    def vector(self, field='data'):
        return torch.cat([getattr(tensor, field).flatten() for tensor in self.model.parameters()])

    def assign(self, vector, field='data'):
        tensors = list(self.model.parameters())
        parts = vector.split([tensor.numel() for tensor in tensors])
        for tensor, part in zip(tensors, parts, strict=True):
            setattr(tensor, field, part.view_as(tensor).clone())

    def stamp(self):
        self.stamps.append(time.monotonic())


def wait_for_all(requests):
    for request in requests:
        request.wait()


def start_thread(function, *arguments):
    threading.Thread(target=function, args=arguments, daemon=True).start()


# Collectives


def train(rank, optimizer, wrapped=None, after_step=lambda: None):
    for _ in range(rank.rounds):
        for _ in range(rank.row.local_steps):
            rank.compute_gradient(wrapped)
            optimizer.step()
            after_step()
        rank.stamp()


def ddp(rank, optimizer=None):
    row = rank.row
    wrapped = DistributedDataParallel(rank.model, bucket_cap_mb=row.bucket_cap_mb or None)
    if row.hook == 'fp16':
        wrapped.register_comm_hook(None, default_hooks.fp16_compress_hook)
    elif row.hook:
        options = {'matrix_approximation_rank': 2, 'start_powerSGD_iter': 2}
        state = powerSGD_hook.PowerSGDState(None, **options if row.hook == 'powersgd' else {})
        wrapped.register_comm_hook(state, powerSGD_hook.powerSGD_hook)
    train(rank, optimizer or rank.optimizer(), wrapped)
    sizes = wrapped._get_ddp_logging_data().get('rebuilt_bucket_sizes', '')
    rank.bucket_bytes = sizes.replace(',', '')


def zero(rank):
    parameters = rank.model.parameters()
    ddp(rank, ZeroRedundancyOptimizer(parameters, torch.optim.SGD, lr=LR, momentum=MOMENTUM))


def fsdp(rank):
    mesh = init_device_mesh('cpu', (rank.row.workers,))
    blocks = [module for module in rank.model if isinstance(module, Block)]
    for module in [*blocks, rank.model]:
        fully_shard(module, mesh=mesh)
    train(rank, rank.optimizer())


def periodic(rank):
    steps = rank.row.local_steps  # without a warm-up, PyTorch would average after the first step
    averager = PeriodicModelAverager(period=steps, warmup_steps=steps - 1)
    average = lambda: averager.average_parameters(rank.model.parameters())
    train(rank, rank.optimizer(), after_step=average)


# Gossip on a ring


def neighbors_of(rank):
    return [(rank.number + offset) % rank.row.workers for offset in (-1, 1)]


def gossip(rank, *, overlap=True):
    """D-PSGD. With *overlap*, the models travel while the gradient is computed."""
    optimizer = rank.optimizer()
    received = {peer: rank.vector() for peer in neighbors_of(rank)}
    for _ in range(rank.rounds):
        requests = [dist.irecv(buffer, peer) for peer, buffer in received.items()]
        if not overlap:
            rank.compute_gradient()
            optimizer.step()
        own = rank.vector()
        requests += [dist.isend(own, peer) for peer in received]
        if overlap:
            rank.compute_gradient()
        wait_for_all(requests)
        rank.assign(torch.stack([own, *received.values()]).mean(0))
        if overlap:
            optimizer.step()
        rank.stamp()


# Servers. Their workers run until the measurement ends.


def with_workers(serve, *, sends='grad'):
    """Return an algorithm whose workers fetch the model, and send a gradient or a trained model."""

    def run(rank):
        server = rank.row.workers
        if rank.number == server:
            serve(rank)
            return
        model = rank.vector()
        while True:
            dist.recv(model, server)
            rank.assign(model)
            optimizer = rank.optimizer()
            for _ in range(rank.row.local_steps):
                rank.compute_gradient()
                if sends == 'data':
                    optimizer.step()
            dist.send(rank.vector(sends), server)

    return run


def mean_of_replies(rank, workers):
    """Send the model to all *workers* at once, and return the mean of their replies."""
    model = rank.vector()
    replies = {worker: torch.empty_like(model) for worker in workers}
    requests = [dist.irecv(reply, worker) for worker, reply in replies.items()]
    wait_for_all(requests + [dist.isend(model, worker) for worker in workers])
    return torch.stack([*replies.values()]).mean(0)


def serve_synchronously(rank):
    optimizer = rank.optimizer()
    for _ in range(rank.rounds):
        rank.assign(mean_of_replies(rank, range(rank.row.workers)), 'grad')
        optimizer.step()
        rank.stamp()


def serve_fedavg(rank):
    for _ in range(rank.rounds):
        rank.assign(mean_of_replies(rank, random.sample(range(rank.row.workers), rank.row.quorum)))
        rank.stamp()


class ThreadedServer:
    """A server with one thread per worker. As it is, it applies each gradient on arrival (ASP)."""

    def __init__(self, rank):
        self.rank = rank
        self.optimizer = rank.optimizer()
        self.changed = threading.Condition()
        self.version = 0
        self.pushes = [0] * rank.row.workers

    def run(self):
        for worker in range(self.rank.row.workers):
            start_thread(self.serve, worker)
        with self.changed:
            self.changed.wait_for(lambda: len(self.rank.stamps) >= self.rank.rounds)

    def serve(self, worker):
        gradient = self.rank.vector()
        while True:
            with self.changed:
                model, fetched = self.rank.vector(), self.version
            dist.send(model, worker)
            dist.recv(gradient, worker)
            with self.changed:
                self.pushes[worker] += 1
                self.take(gradient, fetched)
                self.changed.notify_all()
                self.changed.wait_for(partial(self.may_proceed, worker, fetched))

    def step(self, gradient):
        self.rank.assign(gradient, 'grad')
        self.optimizer.step()
        self.version += 1

    def take(self, gradient, fetched):
        self.step(gradient)
        if self.version % self.rank.row.workers == 0:
            self.rank.stamp()

    def may_proceed(self, worker, fetched):
        return True


class StaleSynchronousServer(ThreadedServer):
    """SSP: no worker runs more than `staleness` rounds ahead of the slowest."""

    def may_proceed(self, worker, fetched):
        return self.pushes[worker] - min(self.pushes) <= self.rank.row.staleness


class BackupServer(ThreadedServer):
    """Backup workers: each update uses the first `quorum` gradients, and late ones are dropped."""

    def __init__(self, rank):
        super().__init__(rank)
        self.gradients = []

    def take(self, gradient, fetched):
        if fetched == self.version:
            self.gradients.append(gradient.clone())
        if len(self.gradients) == self.rank.row.quorum:
            self.step(torch.stack(self.gradients).mean(0))
            self.gradients.clear()
            self.rank.stamp()

    def may_proceed(self, worker, fetched):
        return self.version > fetched


ALGORITHMS = {
    'ddp': ddp,
    'zero': zero,
    'fsdp': fsdp,
    'periodic': periodic,
    'gossip': gossip,
    'gossip_after_step': partial(gossip, overlap=False),
    'ps_sync': with_workers(serve_synchronously),
    'ps_async': with_workers(lambda rank: ThreadedServer(rank).run()),
    'ps_ssp': with_workers(lambda rank: StaleSynchronousServer(rank).run()),
    'ps_backup': with_workers(lambda rank: BackupServer(rank).run()),
    'fedavg': with_workers(serve_fedavg, sends='data'),
}
