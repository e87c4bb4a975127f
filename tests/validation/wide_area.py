"""Simulate the TCP measurements in `tcp/`, and print the errors: `make validate`.

Every measurement is a set of hosts around one switch. The simulation gets their link rates,
latencies and packet loss, and the congestion control.
"""

from __future__ import annotations

import random
import tempfile
from collections.abc import Callable, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any, NamedTuple

import click
import networkx as nx
import numpy as np
import pandas as pd

from bosphorus import run
from bosphorus.simulator.cluster.engine.fabric import Fabric
from bosphorus.simulator.cluster.networking.network import Network
from bosphorus.simulator.cluster.networking.tcp import TcpModel, TcpSettings

MEASURED = Path(__file__).with_name('tcp')
SIZES = (1e5, 1e6, 1e7)  # of the messages that follow each other on a warm connection
SEEDS = range(5)


class Host(NamedTuple):
    """A host's link to the switch, in bits per second and seconds."""

    up: float
    down: float
    latency: float = 0.0
    loss: float = 0.0


class Message(NamedTuple):
    """A message that starts when the messages with the indices *after* have arrived."""

    source: int
    target: int
    size: float
    after: Sequence[int] = ()


class Model(NamedTuple):
    """How the measurements are simulated."""

    tcp: bool = True
    sample_losses: bool = False
    seed: int = 0

    def fabric(self, hosts: Sequence[Host], congestion: Any, streams: int = 1) -> Fabric:
        """Return a star of *hosts*."""
        graph = nx.Graph()
        for number, host in enumerate(hosts):
            back = {'bandwidth': host.down / 8}
            graph.add_edge(number, len(hosts), bandwidth=host.up / 8, back=back)
        latency = np.array([host.latency for host in hosts])
        network = Network.of(graph, hosts=len(hosts), bandwidth=1.0, latency=latency)
        if self.tcp:
            settings = TcpSettings(congestion, streams=streams, sample_losses=self.sample_losses)
            loss = np.repeat([host.loss for host in hosts], 2)
            network = replace(network, tcp=TcpModel.of(network, settings, loss))
        return Fabric(network, seed=self.seed)


def arrivals(fabric: Fabric, messages: Sequence[Message]) -> list[float]:
    """Send all messages, and return the time at which each arrives."""
    waiting, numbers, times = dict(enumerate(messages)), {}, {}
    while len(times) < len(messages):
        for index in [k for k, message in waiting.items() if times.keys() >= set(message.after)]:
            numbers[fabric.send(fabric.now, *waiting.pop(index)[:3], watch=True)] = index
        for woken in fabric.advance(np.inf):
            times[numbers[woken.id]] = fabric.now
    return [times[index] for index in range(len(messages))]


def transfer(fabric: Fabric, size: float, pause: float = 0.0) -> float:
    """Return the duration of one message from host 0 to host 1, sent after a *pause*."""
    start = fabric.now + pause
    fabric.send(start, 0, 1, size, watch=True)
    fabric.advance(np.inf)
    return fabric.now - start


def single(model: Model, row: Any) -> float:
    """Return the seconds of one message on a new, warm or idle connection."""
    rate = row.mbps * 1e6
    hosts = [Host(1e10, 1e10), Host(rate, rate, row.rtt_ms / 2e3, row.loss)]
    fabric = model.fabric(hosts, row.cc, row.streams)
    if row.state != 'cold':
        for size in (SIZES[-1], *(s for s in SIZES if s < row.bytes or row.state == 'idle')):
            transfer(fabric, size)
    return transfer(fabric, row.bytes, pause=5.0 if row.state == 'idle' else 0.0)


def fedavg(model: Model, row: Any) -> float:
    """Return the seconds of a broadcast, or of a broadcast and the uploads that follow it."""
    count, kind = row.clients.split()
    server = int(count)
    if kind == 'silos':
        hosts = [*[Host(1e9, 1e9, 0.1)] * server, Host(1e9, 1e9)]
    else:
        uniform = random.Random(server).uniform  # the phones that were measured
        hosts = [
            Host(uniform(5e6, 25e6), uniform(2e7, 1e8), uniform(0.02, 0.1), row.loss)
            for _ in range(server)
        ]
        hosts.append(Host(3e8, 3e8))
    messages = [Message(server, client, row.bytes) for client in range(server)]
    if row.phase == 'round':
        messages += [Message(client, server, row.bytes, [client]) for client in range(server)]
    return max(arrivals(model.fabric(hosts, row.cc), messages))


def ring(model: Model, row: Any) -> float:
    """Return the seconds of a ring all-reduce among four regions."""
    hosts = [Host(1e9, 1e9, latency, row.loss / 2) for latency in (0.010, 0.035, 0.050, 0.030)]
    messages = []
    for step in range(6):
        for rank in range(4):
            before = [4 * (step - 1) + (rank + shift) % 4 for shift in (-1, 0, 1)] if step else []
            messages.append(Message(rank, (rank + 1) % 4, row.bytes / 4, before))
    return max(arrivals(model.fabric(hosts, row.cc), messages))


def competing(model: Model, row: Any) -> float:
    """Return the seconds of one of two messages that share a link."""
    hosts = [Host(1e9, 1e9, row.near_ms / 2e3), Host(1e9, 1e9, row.far_ms / 2e3), Host(5e7, 5e7)]
    near, far = arrivals(model.fabric(hosts, row.cc), [Message(0, 2, 4e7), Message(1, 2, 4e7)])
    return near if row.flow == 'near' else far


def cloud(model: Model, row: Any) -> float:
    """Return the seconds for the bytes that iperf sent in 10 s."""
    hosts = [Host(6.9e9, 6.9e9), Host(6.9e9, 6.9e9, row.rtt_ms / 2e3)]
    return transfer(model.fabric(hosts, 'cubic', row.streams), 10 * row.measured_mbps * 1e6 / 8)


CASES: dict[str, Callable[[Model, Any], float]] = {
    'Single transfers': single,
    'FedAvg rounds': fedavg,
    'Four-region ring': ring,
    'Two flows with different round trips': competing,
    'Published cloud rates': cloud,
}


def errors(simulate: Callable[[Model, Any], float], models: Sequence[Model]) -> pd.Series:
    """Return the absolute relative error of each row's mean time under *models*."""
    rows = pd.read_csv(MEASURED / f'{simulate.__name__}.csv', comment='#')
    seconds = [np.mean([simulate(model, row) for model in models]) for row in rows.itertuples()]
    return (pd.Series(seconds) / rows.get('measured_s', 10.0) - 1).abs()


def long_transfer_errors() -> pd.Series:
    """Return the error of each lossless CUBIC transfer on a new connection, at the defaults."""
    rows = pd.read_csv(MEASURED / 'single.csv', comment='#')
    rows = rows.query('cc == "cubic" and loss == 0 and streams == 1 and state == "cold"')
    seconds = []
    with tempfile.TemporaryDirectory() as folder:
        for row in rows.itertuples():
            link = {'bandwidth': f'{row.mbps} Mb/s', 'latency': f'{row.rtt_ms / 4} ms'}
            message = {'broadcast': {'shape': 'flat', 'segments': 1}}
            cold = {'algorithm': message, 'bytes': f'{row.bytes} B', 'warmup': 0}
            scenario = {
                'cluster': {'topology': {'star': {'workers': 2}}, 'link': link},
                'training': {'collective': cold},
            }
            [result] = run(scenario, out=folder, progress=False, jobs=1).runs
            seconds.append(result.summary['simulated_seconds'])
    return (seconds / rows['measured_s'] - 1).abs()


def default_line() -> str:
    """Return a sentence on the errors of scenarios that state only their links."""
    error = 100 * long_transfer_errors()
    return (
        f'At the defaults, the {len(error)} lossless CUBIC transfers on new connections have '
        f'errors of {error.median():.1f} / {error.quantile(0.9):.0f} %.'
    )


def table() -> str:
    """Return the median and the 90th percentile of the errors as a Markdown table."""
    columns = {
        '`ideal`': [Model(tcp=False)],
        '`tcp` (default)': [Model()],
        'With `sample_losses`': [Model(sample_losses=True, seed=seed) for seed in SEEDS],
    }
    lines = [f'| Measurements | Rows | {" | ".join(columns)} |', '|---|--:|--:|--:|--:|']
    for name, simulate in CASES.items():
        results = [100 * errors(simulate, models) for models in columns.values()]
        cells = [f'{error.median():.0f} / {error.quantile(0.9):.0f} %' for error in results]
        lines.append(f'| {name} | {len(results[0])} | {" | ".join(cells)} |')
    return '\n'.join(lines)


if __name__ == '__main__':
    click.echo(f'{table()}\n\n{default_line()}')
