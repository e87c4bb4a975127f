"""Small experiments: a star of equal devices, digits or blobs, a short run; whole scenarios."""

from dataclasses import replace
from itertools import count
from types import SimpleNamespace

import numpy as np
import pandas as pd
import pyarrow.parquet as pq
import pytest

from bosphorus.simulator.cluster.cluster import Cluster, Devices, LinkSettings
from bosphorus.simulator.cluster.networking.network import Network
from bosphorus.simulator.keys.schema import Scenario
from bosphorus.simulator.learning import Learning
from bosphorus.simulator.learning.data.synthetic import blobs
from bosphorus.simulator.learning.models.linear import linear
from bosphorus.simulator.learning.optimizers.descent import sgd
from bosphorus.simulator.learning.partitions import iid
from bosphorus.simulator.recording import Identity, Recorder, RunFolder
from bosphorus.simulator.recording.options import NOTHING
from bosphorus.simulator.registry import KINDS, STRAGGLERS, TOPOLOGIES
from bosphorus.simulator.runner import execute
from bosphorus.simulator.scenario.checks import check
from bosphorus.simulator.seeds import Seeds
from bosphorus.simulator.training import Every, Experiment, Scoreboard, Stop

BANDWIDTH, LATENCY, SPEED = 1e6, 1e-3, 1e6
NO_TRACES = NOTHING.model_dump()


@pytest.fixture
def make_experiment(tmp_path):
    numbers = count()

    def make(
        *,
        workers=4,
        servers=1,
        seed=7,
        stop=None,
        target=None,
        every=None,
        sigma=None,
        reduce=np.inf,
        sharing='fair',
        rate=0.1,
        jitter=None,
        progress=None,
        model=linear,
    ):
        seeds = Seeds(seed)
        graph = TOPOLOGIES['star'](workers=workers, servers=servers)
        hosts = workers + servers
        network = Network.of(graph, hosts=hosts, bandwidth=BANDWIDTH, latency=LATENCY)
        ones = np.ones(hosts)
        straggler = None if sigma is None else STRAGGLERS['lognormal'](seeds, hosts, sigma=sigma)
        recorder = Recorder(tmp_path / f'run-{next(numbers)}')
        cluster = Cluster(
            graph,
            network,
            Devices(SPEED * ones, reduce * ones, np.inf * ones),
            recorder,
            link_settings=LinkSettings(sharing, jitter=jitter),
            straggler=straggler,
            seeds=seeds,
        )
        learning = Learning.draw(blobs, iid, model, workers=workers, seeds=seeds)
        scoreboard = Scoreboard(
            cluster,
            Stop.model_construct(**(stop or {'rounds': 5})),
            every or Every(1, 'rounds'),
            learning=learning,
            progress=progress,
            target=target,
        )
        return Experiment(scoreboard, optimizer=sgd(lr=rate))

    return make


@pytest.fixture
def train():
    def run(experiment, kind, **options):
        choice = KINDS.read({kind: options})
        extra = choice(experiment)
        experiment.finish()
        summary = {**experiment.scoreboard.summary(), **(extra or {})}
        info = replace(experiment.info, rounds=experiment.scoreboard.rounds)
        predict = choice.properties.predict
        predicted = predict(info, **choice.options) if predict else {}
        model = experiment.scoreboard.parameters
        return SimpleNamespace(summary=summary, predicted=predicted, model=model, info=info)

    return run


def write_traces(experiment):
    """Write the traces of a finished experiment, and return their folder."""
    experiment.recorder.close()
    return next(iter(experiment.recorder._writers.values()))._folder.parent


def short_run(training, cluster, *, width, hidden, learning=None):
    """Return three rounds of a perceptron on blobs, as many dimensions as classes, at 1 Gflop/s."""
    return Scenario.model_validate(
        {
            'name': 'a',
            'stop': {'rounds': 3},
            'cluster': {**cluster, 'device': {'speed': '1 Gflop/s', **cluster.get('device', {})}},
            'learning': {
                'data': {'blobs': {'dimensions': width, 'classes': width}},
                'model': {'mlp': {'hidden': list(hidden)}},
                'optimizer': {'sgd': {'lr': 0.1}},
                **(learning or {}),
            },
            'training': training,
        }
    )


def messages(made):
    """Return the error messages for a scenario."""
    return [fault.message for fault in check(made)]


def run(made, folder):
    """Do the run of a scenario that is right; return its summary."""
    assert not messages(made)
    with RunFolder(folder).writing(Identity('0' * 12, 'a', 'base', {}, 0, '')) as claimed:
        return claimed.finish(execute(SimpleNamespace(scenario=made, resolved={}), folder))


def model(folder):
    return np.load(folder / 'model.npz')['parameters']


def table(folder, name):
    return pd.concat(
        [pq.read_table(part).to_pandas() for part in sorted((folder / name).iterdir())]
    )
