"""The program of each rank of a training job, over gloo or plain sockets. Computing is sleeping."""

import os
import queue
import random
import signal
import socket
import struct
import threading
import time

from tests.validation.real_programs.emulator import INTERFACE
from tests.validation.real_programs.tables import BACKUP_WORKERS, DDP_LAYERS, DDP_WIDTH
from tests.validation.real_training.delay_line import address

HEADER = struct.Struct('ii')  # the size of a message, and the version of its model
MAX_SECONDS = 400  # after which a rank ends, even if its parent has died
LAYER_SECONDS = 4e-4  # that PyTorch needs for a layer's backward pass


class Sockets:
    """One TCP connection to each other rank. Sends never wait."""

    def __init__(self, job, rank):
        addresses = [address(host) for host in job.hosts]
        self.peers = {}
        with socket.create_server((addresses[rank], job.port)) as server:
            job.barrier.wait()
            for peer in range(rank):
                self.peers[peer] = socket.create_connection(
                    (addresses[peer], job.port), source_address=(addresses[rank], 0)
                )
            for _ in addresses[rank + 1 :]:
                connection, (source, _) = server.accept()
                self.peers[addresses.index(source)] = connection
        self._outboxes = {peer: queue.SimpleQueue() for peer in self.peers}
        for peer, connection in self.peers.items():
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            threading.Thread(target=self._keep_sending, args=[peer], daemon=True).start()

    def send(self, peers, size, version=0):
        for peer in peers:
            self._outboxes[peer].put(HEADER.pack(size, version) + bytes(size))

    def receive(self, peer):
        """Wait for the next message of *peer*, and return its version."""
        size, version = HEADER.unpack(self.peers[peer].recv(HEADER.size, socket.MSG_WAITALL))
        payload = self.peers[peer].recv(size, socket.MSG_WAITALL)
        assert len(payload) == size
        return version

    def open_inbox(self):
        """Return a queue that gets the sender and the version of every further message."""
        inbox = queue.SimpleQueue()
        for peer in self.peers:
            threading.Thread(target=self._keep_receiving, args=[peer, inbox], daemon=True).start()
        return inbox

    def _keep_sending(self, peer):
        while True:
            self.peers[peer].sendall(self._outboxes[peer].get())

    def _keep_receiving(self, peer, inbox):
        while True:
            inbox.put((peer, self.receive(peer)))


def compute(row):
    time.sleep(row.compute * (1 + getattr(row, 'straggle', 0) * random.expovariate(1)))


def serve(row, sockets, log):
    """Run a parameter server, and log the time and the staleness of each update."""
    quorum = {'bsp': row.workers, 'asp': 1, 'backup': row.workers - BACKUP_WORKERS}[row.program]
    inbox = sockets.open_inbox()
    sockets.send(sockets.peers, row.bytes)
    for version in range(len(log)):
        waiting = []
        while len(waiting) < quorum:
            worker, used = inbox.get()
            if row.program == 'backup' and used < version:
                sockets.send([worker], row.bytes, version)
            else:
                waiting.append(worker)
        log[version] = time.monotonic(), version - used
        sockets.send(waiting, row.bytes, version + 1)


def socket_step(row, sockets, rank):
    """Return a function that runs one round of a worker over sockets."""
    others = [(rank + offset) % row.workers for offset in range(1, row.workers)]
    neighbors = [others[-1], others[0]]
    server = row.workers

    def direct():
        compute(row)
        for _ in ('reduce-scatter', 'all-gather'):
            sockets.send(others, row.bytes // row.workers)
            for peer in others:
                sockets.receive(peer)

    def dpsgd():
        sockets.send(neighbors, row.bytes)
        compute(row)
        for peer in neighbors:
            sockets.receive(peer)

    def pull_and_push():
        version = sockets.receive(server)
        compute(row)
        sockets.send([server], row.bytes, version)

    return {'direct': direct, 'dpsgd': dpsgd}.get(row.program, pull_and_push)


def gloo_step(job, rank):
    """Return a function that runs one round of a worker over gloo."""
    import torch

    row = job.row
    os.environ['GLOO_SOCKET_IFNAME'] = INTERFACE
    store = f'file://{job.network.folder}/store{job.port}'
    torch.distributed.init_process_group('gloo', store, world_size=row.workers, rank=rank)
    if row.program == 'ddp':
        return ddp_step(row, job.network.folder, rank)
    vector = torch.zeros(row.bytes // 4)

    def step():
        compute(row)
        torch.distributed.all_reduce(vector)

    return step


def ddp_step(row, folder, rank):
    """Return a step of DDP, whose backward pass takes two thirds of the compute time."""
    import torch

    class Sleep(torch.autograd.Function):
        @staticmethod
        def forward(_context, inputs):
            return inputs.clone()

        @staticmethod
        def backward(_context, gradient):
            time.sleep(2 / 3 * row.compute / DDP_LAYERS - LAYER_SECONDS)
            return gradient

    class Layer(torch.nn.Linear):
        def forward(self, inputs):
            return Sleep.apply(super().forward(inputs))

    layers = [Layer(DDP_WIDTH, DDP_WIDTH, bias=False) for _ in range(DDP_LAYERS)]
    model = torch.nn.parallel.DistributedDataParallel(
        torch.nn.Sequential(*layers), bucket_cap_mb=row.bucket_mb
    )
    if row.change.startswith('threads_'):
        gloo = torch.distributed.ProcessGroupGloo
        options = gloo._Options()
        options._devices = [gloo.create_device(interface=INTERFACE)]
        options._threads = int(row.change.removeprefix('threads_'))
        store = torch.distributed.FileStore(f'{folder}/threads', row.workers)
        model.register_comm_hook(gloo(store, rank, row.workers, options), reduce_bucket)

    def step():
        time.sleep(row.compute / 3)
        model(torch.ones(1, DDP_WIDTH)).sum().backward()

    return step


def reduce_bucket(group, bucket):
    return group.allreduce([bucket.buffer()]).get_future().then(lambda done: done.value()[0])


def run_rank(job, rank):
    """Run one rank until it is killed, and log the end of each round."""
    signal.alarm(MAX_SECONDS)
    os.nice(5)  # the emulator goes first
    job.network.enter(job.hosts[rank])
    if job.row.program in ('gloo', 'ddp'):
        step = gloo_step(job, rank)
    else:
        sockets = Sockets(job, rank)
        step = socket_step(job.row, sockets, rank)
    job.barrier.wait()
    if rank == job.row.workers:
        serve(job.row, sockets, job.log[rank])
        return
    for record in job.log[rank]:
        step()
        record[0] = time.monotonic()
