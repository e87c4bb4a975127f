"""Programs on a small cluster, without a scenario around them."""

from itertools import count
from types import SimpleNamespace

import pytest

from bosphorus.simulator.keys.schema import Scenario
from bosphorus.simulator.registry import ATTACKS, FAULTS, KINDS
from bosphorus.simulator.seeds import Seeds
from bosphorus.simulator.training.basics.adversary import Adversary, Attackers
from bosphorus.simulator.training.basics.options import Settings
from bosphorus.simulator.training.diagnoses.during_run import Diagnoses
from bosphorus.simulator.training.runtime import Programs
from bosphorus.simulator.training.runtime.costs.costs import ComputeCosts
from bosphorus.simulator.training.runtime.runtime import Runtime
from tests.simulator.training.conftest import model, run


@pytest.fixture
def play(make_experiment):
    """Run a program on all workers, or on a server and its workers; return the runtime."""

    def play(
        *main,
        worker=None,
        server=None,
        returns='copy',
        scored=True,
        uses=None,
        faults=None,
        attack=None,
        byzantine=(1,),
        settings=None,
        **world,
    ):
        servers = 0 if worker is None and server is None else 1
        experiment = make_experiment(**{'servers': servers, 'stop': {'rounds': 3}} | world)
        if faults:
            FAULTS.read(faults)(experiment.cluster, Seeds(1))
        if attack:
            nodes = Attackers('workers', byzantine, (ATTACKS.read(attack),))
            experiment.adversary = Adversary([nodes], Seeds(7))
        programs = Programs(
            main, worker=worker, server=server, returns=returns, scored=scored, uses=uses
        )
        runtime = Runtime(experiment, programs, Settings(**(settings or {})), ComputeCosts)
        runtime.diagnoses = Diagnoses(runtime)
        runtime.simulate()
        experiment.finish()
        return runtime

    return play


@pytest.fixture
def simulate(tmp_path):
    """Run an `@algorithm` through a scenario; return its summary and its final model."""
    folders = count()

    def simulate(algorithm, options=None, *, workers=6, servers=0, faults=(), **sections):
        scenario = {
            'name': 'case',
            'stop': {'rounds': 6},
            'cluster': {
                'topology': {'star': {'workers': workers, 'servers': servers}},
                'link': {'bandwidth': '10 Mb/s', 'latency': '1 ms'},
                'transport': 'ideal',
                'device': {'speed': '1 Mflop/s'},
                'faults': list(faults),
            },
            'training': {'case': options or {}},
            **sections,
            'learning': {
                'data': 'digits',
                'model': 'linear',
                'batch_size': 10,
                'optimizer': {'sgd': {'lr': 0.1}},
                **sections.get('learning', {}),
            },
        }
        folder = tmp_path / f'case-{next(folders)}'
        KINDS.add({'case': algorithm}, 'test')
        try:
            summary = run(Scenario.model_validate(scenario), folder)
        finally:
            KINDS.remove('test')
        return SimpleNamespace(
            summary=summary,
            model=model(folder),
            warnings=summary.get('warnings', []),
            folder=folder,
        )

    return simulate
