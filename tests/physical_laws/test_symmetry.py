"""Equal workers in symmetric places send and are used equally, over seeds."""

import numpy as np
import pytest

import bosphorus
from simulator.registry import CATALOGUES
from tests.algorithms import DATA_PARALLEL, count_servers, limit_inner_steps, read_properties

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning')]

WORKERS = 8
SERVERS = {'hierarchical_fedavg': 3, 'guanyu': 3}
OPTIONS = {
    'streaming_diloco': {'fragments': 2, 'fragment_sync_delay': 0},
    'decoupled_diloco': {'fragments': 2},
    'moshpit': {'axes': 3},  # a full grid
}
ON_TREES = {'relay_sgd'}  # whose leaves and inner nodes have different roles


def with_defaults(name):
    options = {**read_properties(name).example, **limit_inner_steps(name, 2)}
    return {name: options | OPTIONS.get(name, {})}


# Epochs would differ in time, because some clients hold one sample more.
OVER_SELECTION = {'clients_per_round': 4, 'over_selection': 1.5, 'local_steps': 2}
TRAININGS = {
    **{name: with_defaults(name) for name in DATA_PARALLEL},
    **{
        name: {'gossip': {'protocol': name}}
        for name in CATALOGUES['protocols']
        if name not in ON_TREES
    },
    'pairwise on a ring': {'gossip': {'protocol': 'pairwise', 'overlay': 'ring'}},
    'monna': {'gossip': {'aggregation': {'nearest_neighbor_averaging': {'f': 1}}}},
    'asp': {'parameter_server': {'sync': 'asp'}},
    'ssp': {'parameter_server': {'sync': {'ssp': {'staleness': 2}}}},
    'backup': {'parameter_server': {'sync': {'backup': {'wait_for': 6}}}},
    # On a ring, the workers would differ in their distance from the coordinator.
    'partial all-reduce': {'all_reduce': {'wait_for': 6, 'algorithm': 'master_worker'}},
    'eager': {'all_reduce': {'wait_for': 'majority', 'late': 'apply'}},
    'over-selection': {'fedavg': OVER_SELECTION},
    'secure over-selection': {'fedavg': OVER_SELECTION | {'secure_aggregation': {}}},
    'stale updates dropped': {'fedbuff': {'buffer_size': 4, 'max_staleness': 0}},
}


def run(out, training, servers, seeds):
    scenario = {
        'stop': {'rounds': 40},
        'evaluate': {'every': '40 rounds'},
        'record': {'messages': False, 'spans': False},
        'cluster': {
            'topology': {'star': {'workers': WORKERS, 'servers': servers}},
            'link': {'bandwidth': '10 Mb/s', 'latency': '50 us'},
            'device': {'speed': '100 Mflop/s'},
        },
        'learning': {'data': 'digits', 'model': 'linear', 'optimizer': {'sgd': {'lr': 0.1}}},
        'training': training,
        'vary': {'seed': list(range(seeds))},
    }
    return bosphorus.run(scenario, out=out, progress=False, jobs=1)


def per_worker(results, table, column):
    totals = results.table(table).groupby('node')[column].sum()
    return totals.reindex(range(WORKERS), fill_value=0).to_numpy()


@pytest.mark.parametrize('name', TRAININGS)
def test_equal_workers_send_and_are_used_equally(tmp_path, name):
    """The tolerance covers chance, which moves a worker's totals by about 10 %."""
    [algorithm] = training = TRAININGS[name]
    results = run(tmp_path, training, SERVERS.get(algorithm, count_servers(algorithm)), seeds=6)
    for table, column in [('hosts', 'bytes_sent'), ('updates', 'used')]:
        totals = per_worker(results, table, column)
        if name == 'partial all-reduce':  # its coordinator needs no message to be ready
            totals = totals[1:]
        assert totals.min() > 0
        np.testing.assert_allclose(totals, totals.mean(), rtol=0.3, err_msg=column)
