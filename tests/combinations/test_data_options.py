"""The known-optimum test with one `Dataset` per client, a random transform and a random flip.

Each input is an image of 2 x 2 pixels whose first pixel is lit. The transform mirrors its rows and
the flip its columns, so training must treat all four pixels alike.
"""

import random

import numpy as np
import pytest

import bosphorus
from bosphorus.simulator.contracts.optimum.lab import Lab, Outcome
from bosphorus.simulator.contracts.optimum.problem import INPUT, SIZES, WORKERS, Problem
from bosphorus.simulator.contracts.optimum.verdict import check_optimum
from tests.combinations.exemptions import exemption_for
from tests.combinations.subjects import SUBJECTS

IMAGE = np.array([[INPUT, 0], [0, 0]], np.float32)


class Client:
    def __init__(self, size, target, *, mirrors):
        self.size, self.target, self.mirrors = size, target.astype(np.float32), mirrors

    def __len__(self):
        return self.size

    def __getitem__(self, _):
        return IMAGE[:: random.choice([-1, 1]) if self.mirrors else 1], self.target


def client_datasets():
    targets = Problem().targets
    clients = [Client(*pair, mirrors=True) for pair in zip(SIZES.tolist(), targets, strict=True)]
    return clients, [Client(2, target, mirrors=False) for target in targets]


class DatasetLab(Lab):
    """Runs setups on the images, and keeps the last model's `parameters`."""

    def run(self, setup):
        setup.step_flops *= IMAGE.size
        scenario = setup.scenario(self.folder)
        del scenario['learning']['partition']
        scenario['learning'] |= {
            'data': client_datasets(),
            'augmentation': {'flip': True},
            'model': {'linear': {'init': 'zeros'}},
        }
        [run_folder] = bosphorus.run(scenario, out=self.folder, progress=False).folders
        with np.load(run_folder / 'model.npz') as model:
            self.parameters = model['parameters']
        return Outcome(model={'parameters': self.parameters})


@pytest.mark.slow
@pytest.mark.parametrize('name', SUBJECTS)
def test_transformed_client_datasets_reach_the_promised_optimum(name, tmp_path):
    subject, lab = Lab(tmp_path).calibrated(SUBJECTS[name]), DatasetLab(tmp_path)
    verdict = check_optimum(lab, subject, [], exemption_for(name, set()))
    assert verdict.outcome in ('right', 'exempt'), verdict.detail
    *pixels, _ = lab.parameters.reshape(-1, WORKERS).mean(axis=1)
    assert pixels == pytest.approx([np.mean(pixels)] * IMAGE.size, rel=0.5)
