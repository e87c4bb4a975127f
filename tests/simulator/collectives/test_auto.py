"""The `auto` all-reduce: its choice by size, its traffic, and its time on the fabric."""

from dataclasses import replace

import pytest

import bosphorus
from bosphorus.simulator.cluster.devices.presets import GPUS
from bosphorus.simulator.keys.sections.profile_file import format_profile

GIB = 2**30


def run(tmp_path, workers, size, *, device=None, algorithm='auto', **cluster):
    topology = {'workers': workers, 'gpus_per_node': 4, 'intra_node_bandwidth': '450 GB/s'}
    cluster |= {'device': device} if device else {}
    scenario = {
        'cluster': {
            'topology': {'gpu_nodes': topology},
            'link': {'bandwidth': '200 Gb/s', 'latency': '2 us'},
            **cluster,
        },
        'training': {'collective': {'algorithm': algorithm, 'bytes': f'{size} B'}},
    }
    return summary_of(scenario, tmp_path)


def summary_of(scenario, folder):
    (stored,) = bosphorus.run(scenario, out=folder, progress=False, jobs=1).runs
    return stored.summary


def test_a_small_message_climbs_a_tree(tmp_path):
    summary = run(tmp_path, 64, 1024)
    up_and_down = 2 * (3 * 2e-6 + 4 * 4e-6)  # a chain of 4 GPUs, and a tree over 16 nodes
    assert summary['collective']['seconds'] == pytest.approx(up_and_down, rel=0.01)
    assert summary['bytes'] == pytest.approx(2 * 63 * 1024)


@pytest.mark.slow
@pytest.mark.parametrize(('workers', 'vectors_per_node'), [(8, 1), (16, 2 * 15 / 16)])
def test_a_large_message_takes_the_tree_on_two_nodes_and_the_ring_on_more(
    tmp_path, workers, vectors_per_node
):
    summary = run(tmp_path, workers, 4 * GIB)
    expected = vectors_per_node * 4 * GIB / 100e9
    assert summary['collective']['seconds'] == pytest.approx(expected, rel=0.01)
    assert summary['bytes'] == pytest.approx(2 * (workers - 1) * 4 * GIB)


def test_the_profile_sets_the_efficiency_and_the_cost_per_call(tmp_path):
    profile = replace(GPUS['h100_80gb'], network_efficiency=0.5, call_seconds=0.01)
    (tmp_path / 'profile.yaml').write_text(format_profile(profile))
    summary = run(tmp_path, 8, 4 * GIB, device={'profile': str(tmp_path / 'profile.yaml')})
    seconds = summary['collective']['seconds']
    assert seconds == pytest.approx(4 * GIB / 50e9 + 0.01, rel=0.01)
    assert seconds == pytest.approx(summary['predicted']['collective_seconds'], rel=1e-6)
    assert summary['bytes'] == pytest.approx(14 * 4 * GIB)


def test_a_link_that_fails_during_the_call_delays_it(tmp_path):
    faults = [{'link_down': {'links': '0-10', 'at': '10 ms', 'until': '1 s'}}]
    assert run(tmp_path, 8, 4 * GIB, faults=faults)['collective']['seconds'] > 1


@pytest.mark.slow
@pytest.mark.parametrize(
    'options', [{}, {'compression': [{'top_k': {'fraction': 0.5}}], 'exchange': 'merge'}]
)
def test_training_learns_the_same_as_with_a_ring(tmp_path, options):
    def trained(algorithm):
        scenario = {
            'stop': {'rounds': 3},
            'cluster': {'topology': {'gpu_nodes': {'workers': 6, 'gpus_per_node': 4}}},
            'learning': {'data': 'digits', 'model': 'mlp', 'optimizer': {'sgd': {'lr': 0.1}}},
            'training': {'all_reduce': {'algorithm': algorithm, **options}},
        }
        return summary_of(scenario, tmp_path / algorithm)

    auto, ring = trained('auto'), trained('ring')
    assert auto['test_loss'] == pytest.approx(ring['test_loss'], rel=1e-5)
    assert auto['bytes'] == pytest.approx(ring['bytes'], rel=0.2 if options else 1e-9)


@pytest.mark.parametrize(('gpus', 'measured'), [(5, 420e9), (6, 440e9), (7, 460e9), (8, 480e9)])
def test_one_h100_node_has_the_published_bus_bandwidth(tmp_path, gpus, measured):
    """The values are from NVIDIA/nccl issue 1455. Only the last one was used for the fit."""
    scenario = {
        'cluster': {'topology': {'gpu_nodes': {'workers': gpus}}, 'device': 'H100'},
        'training': {'collective': {'algorithm': 'auto', 'bytes': '4 GiB'}},
    }
    bus_bandwidth = summary_of(scenario, tmp_path)['collective']['bus_bandwidth']
    assert bus_bandwidth == pytest.approx(measured, rel=0.03)


def test_eight_blackwell_gpus_stay_below_the_line_rate(tmp_path):
    """lixueduan.com/posts/ai/13-gb200-mnnvl-nccl-test measures 811 GB/s on links of 900 GB/s."""
    scenario = {
        'cluster': {'topology': {'gpu_nodes': {'workers': 8}}, 'device': 'B200'},
        'training': {'collective': {'algorithm': 'auto', 'bytes': '16 GiB'}},
    }
    assert 811e9 < summary_of(scenario, tmp_path)['collective']['bus_bandwidth'] < 900e9


def test_training_on_one_h100_node_sends_the_predicted_bytes_of_nvls(tmp_path):
    scenario = {
        'stop': {'rounds': 2},
        'cluster': {'topology': {'gpu_nodes': {'workers': 8}}, 'device': 'H100'},
        'learning': {'simulate_as': {'parameters': '25M', 'flops': '100 Gflop'}},
        'training': 'ddp',
    }
    summary = summary_of(scenario, tmp_path)
    assert summary['bytes'] == pytest.approx(2 * (8 + 1) * 1e8)
    assert summary['predicted']['bytes'] == pytest.approx(summary['bytes'])
