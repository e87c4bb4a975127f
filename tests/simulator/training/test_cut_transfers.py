"""`bytes` includes the part of a transfer that arrived before a fault cut it."""

import pytest

from bosphorus.simulator.keys.schema import Scenario
from tests.simulator.training.conftest import run, table

MODEL_BYTES = 2600  # 650 parameters
BYTES_PER_SECOND = 125_000


@pytest.mark.slow
@pytest.mark.parametrize('sharing', ['fair', 'fifo', 'none'])
@pytest.mark.parametrize(
    'fault', [{'churn': {'devices': 1}}, {'link_down': {'links': '0-1'}}], ids=['crash', 'outage']
)
def test_bytes_include_a_cut_transfer(tmp_path, sharing, fault):
    """Two peers send their models at time 0. After 1 ms of latency, 9 ms of each arrive."""
    [(name, options)] = fault.items()
    scenario = {
        'name': 'cut',
        'stop': {'time': '15 ms'},
        'cluster': {
            'topology': {'line': {'workers': 2}},
            'link': {'bandwidth': '1 Mb/s', 'latency': '1 ms'},
            'transport': 'ideal',
            'sharing': sharing,
            'faults': [{name: {**options, 'at': '10 ms', 'until': '1 s'}}],
        },
        'learning': {'data': 'digits', 'model': 'linear', 'optimizer': {'sgd': {'lr': 0.1}}},
        'training': {'gossip': {'protocol': {'dpsgd': {'overlap': True}}}},
    }
    summary = run(Scenario.model_validate(scenario), tmp_path / 'run')
    arrived = 0.009 * BYTES_PER_SECOND
    assert arrived < MODEL_BYTES
    assert summary['bytes'] == pytest.approx(2 * arrived)
    assert table(tmp_path / 'run', 'links')['bytes'].tolist() == pytest.approx([arrived] * 2)
