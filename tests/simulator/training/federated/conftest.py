"""Run a small federated scenario, and keep the global model after every round."""

from itertools import count
from types import SimpleNamespace

import numpy as np
import pytest

from bosphorus.simulator.assembly.setup import build_setup
from bosphorus.simulator.keys.schema import Scenario
from bosphorus.simulator.training import Scoreboard
from tests.simulator.training.conftest import NO_TRACES, run, table

CLIENTS = 8


def scenario(training, *, clients=CLIENTS, servers=1, rounds=4, cluster=None, **sections):
    return Scenario.model_validate(
        {
            'name': 'case',
            'seed': 3,
            'stop': {'rounds': rounds},
            'cluster': {
                'topology': {'star': {'clients': clients, 'servers': servers}},
                'link': {'bandwidth': '10 Mb/s', 'latency': '1 ms'},
                'transport': 'ideal',
                'device': {'speed': '100 kflop/s'},
                **(cluster or {}),
            },
            'training': training,
            'record': NO_TRACES | {'metrics': True, 'messages': True, 'spans': True},
            **sections,
            'learning': {
                'data': {'blobs': {'samples': 300, 'dimensions': 5, 'classes': 3}},
                'partition': {'dirichlet': {'alpha': 1.0}},
                'model': 'linear',
                'batch_size': 8,
                'optimizer': {'sgd': {'lr': 0.05}},
                **sections.get('learning', {}),
            },
        }
    )


@pytest.fixture
def simulate(tmp_path, monkeypatch):
    folders = count()
    models = []
    round_done = Scoreboard.round_done

    def keep_model(board, *arguments):
        round_done(board, *arguments)
        models.append(board.parameters)

    monkeypatch.setattr(Scoreboard, 'round_done', keep_model)

    def simulate(training, **sections):
        models.clear()
        case = scenario(training, **sections)
        folder = tmp_path / f'case-{next(folders)}'
        summary = run(case, folder)
        metrics = table(folder, 'metrics')
        tasks = metrics[metrics['metric'] == 'update_used']
        used = tasks[tasks['value'] == 1]
        return SimpleNamespace(
            scenario=case,
            setup=build_setup(case).learning,
            summary=summary,
            warnings=' '.join(summary.get('warnings', [])),
            folder=folder,
            metrics=metrics,
            models=np.array(models),
            tasks=tasks,
            cohorts=[[*used['device'][used['step'] == step]] for step in range(len(models))],
        )

    return simulate
