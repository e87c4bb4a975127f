"""On GPU nodes, all traffic pays the link efficiencies of the preset, and pays them once."""

import re

import pytest

from tests.simulator.scenario.test_hardware import DIGITS, GIB, benchmark, spec_of, summary_of

pytestmark = pytest.mark.slow

NVLINK = {'A100': 300e9, 'H100': 450e9, 'V100': 150e9}
CARD = 12.5e9


def call(algorithm, device, topology):
    link = {'bandwidth': '100 Gb/s', 'latency': '0 s'}
    cluster = {'topology': topology, 'device': device, 'link': link, 'transport': 'ideal'}
    return summary_of(benchmark(algorithm, '4 GiB', cluster=cluster))['collective']


def nodes(workers, gpus_per_node, **options):
    return {'gpu_nodes': {'workers': workers, 'gpus_per_node': gpus_per_node, **options}}


@pytest.mark.parametrize(
    ('device', 'topology', 'rate'),
    [
        ('A100', nodes(8, 8), 0.731 * 1.11 * NVLINK['A100']),
        ('A100', nodes(4, 4), 0.731 * NVLINK['A100']),
        ('V100', nodes(8, 8), 0.731 * 1.11 * NVLINK['V100']),
        ('H100', nodes(4, 4), 0.789 * NVLINK['H100']),
        ('A100', nodes(8, 1), 0.9 * CARD),
        ('A100', nodes(16, 4, nic=1), 0.9 * CARD),
        ('H100', nodes(16, 4, nic=1), 0.975 * CARD),
        ('A100', {'multi_site': {'sites': 1, 'gpus_per_site': 8, 'gpus_per_node': 1}}, 0.9 * CARD),
    ],
)
def test_a_ring_and_auto_get_the_same_measured_rate(device, topology, rate):
    ring, auto = (call(algorithm, device, topology) for algorithm in ('ring', 'auto'))
    assert ring['bus_bandwidth'] == pytest.approx(rate, rel=0.005)
    assert 0.95 * rate < auto['bus_bandwidth'] < rate
    assert 'nominal' not in ' '.join(ring['margins'])


def test_other_topologies_keep_their_rates_and_say_so():
    ring = call('ring', 'A100', {'star': {'workers': 8}})
    assert ring['bus_bandwidth'] == pytest.approx(CARD)
    assert 'nominal rate, of which NCCL on a100_80gb reaches about 90 %' in ring['margins'][0]


def test_messages_to_a_server_pay_the_efficiency_of_the_cards():
    def seconds(device):
        cluster = {
            'topology': nodes(2, 1, servers=1),
            'device': {'step_time': '1 us', **device},
            'link': {'bandwidth': '100 Gb/s'},
        }
        learning = {'simulate_as': {'parameters': GIB // 4}}
        scenario = 'stop: {rounds: 1}\ntraining: parameter_server'
        return summary_of(spec_of(scenario, cluster=cluster, learning=learning))[
            'simulated_seconds'
        ]

    assert seconds({'preset': 'A100'}) == pytest.approx(seconds({}) / 0.9, rel=0.01)


def training(cluster, **settings):
    scenario = f'{DIGITS}training: {{all_reduce: {{algorithm: ring}}}}'
    return summary_of(spec_of(scenario, cluster=cluster, learning__simulate_as='vgg16', **settings))


def test_training_on_gpu_nodes_has_no_warning_of_nominal_rates():
    summary = training({'topology': nodes(2, 2), 'device': 'A100'}, learning__batch_size=1)
    assert 'nominal' not in str(summary.get('warnings'))


def test_a_profile_that_other_links_do_not_follow_warns_with_advice_that_works(tmp_path):
    path = tmp_path / 'profile.yaml'
    path.write_text('name: a100\nnetwork_efficiency: 0.5\n')
    cluster = {'topology': {'star': {'workers': 2}}, 'device': {'profile': str(path)}}
    nominal = training(cluster)
    [factor] = re.findall(r'`cluster.scale.bandwidth: ([\d.]+)`', str(nominal['warnings']))
    scaled = training(cluster | {'scale': {'bandwidth': float(factor)}})
    assert 'nominal' not in str(scaled.get('warnings'))
    assert scaled['simulated_seconds'] == pytest.approx(2 * nominal['simulated_seconds'], rel=0.02)
