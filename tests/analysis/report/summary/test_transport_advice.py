"""The advice on TCP names what shortens a rerun."""

import pytest

import bosphorus
from bosphorus.analysis.reading.load import Loaded
from bosphorus.analysis.report.remarks import notes, notice_lines
from bosphorus.analysis.report.study import Study

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings('ignore')]

PERIOD = {'at': '0.1 s', 'until': '30 s'}
LINK_DOWN = {'link_down': {'links': '3-4', **PERIOD}}
DEVICE_DOWN = {'device_down': {'devices': 3, **PERIOD}}
SLOW_LINK = {'slow_link': {'links': '3-4', 'factor': 4, 'at': '0 s'}}
SHORT_OUTAGE = {'link_down': {'links': '3-4', 'at': '0.1 s', 'until': '0.11 s'}}
REMEDIES = {
    'Faster links': {'cluster.link.bandwidth': '100 Mb/s'},
    'cluster.retransmit.max_timeout': {'cluster.retransmit.max_timeout': '1 s'},
    'cluster.retransmit.timeout': {'cluster.retransmit.timeout': '20 ms'},
}


def simulate(folder, overrides):
    scenario = {
        'stop': {'rounds': 20},
        'cluster': {
            'topology': {'star': {'workers': 4}},
            'link': {'bandwidth': '400 kb/s'},
            'transport': 'tcp',
        },
        'learning': {'data': 'digits', 'model': 'linear', 'optimizer': {'sgd': {'lr': 0.1}}},
        'training': 'all_reduce',
    }
    results = bosphorus.run(scenario, overrides=overrides, out=folder, progress=False)
    text = ' '.join(notes(Study.of(Loaded(results.runs, ()))))
    return results.runs[0].summary['simulated_seconds'], text


@pytest.mark.parametrize(
    ('settings', 'advice'),
    [
        ({'cluster.faults': [LINK_DOWN]}, 'cluster.retransmit.max_timeout'),
        ({'cluster.faults': [DEVICE_DOWN]}, 'cluster.retransmit.max_timeout'),
        ({'cluster.link.message_loss': 0.05}, 'cluster.retransmit.timeout'),
        ({'cluster.faults': [SLOW_LINK]}, 'Faster links'),
        ({'cluster.faults': [SHORT_OUTAGE]}, 'Faster links'),
    ],
)
def test_the_advice_saves_a_third_of_the_time(tmp_path, settings, advice):
    before, text = simulate(tmp_path / 'before', settings)
    assert [remedy for remedy in REMEDIES if remedy in text] == [advice]
    after, _ = simulate(tmp_path / 'after', settings | REMEDIES[advice])
    assert after < 2 / 3 * before


def test_a_run_with_faults_and_without_traces_gets_no_advice(tmp_path):
    _, text = simulate(tmp_path, {'cluster.faults': [LINK_DOWN], 'record.messages': False})
    assert 'excludes faults and timeouts' in text
    assert 'would help' not in text


@pytest.mark.parametrize(
    'settings', [{'cluster.device.step_time': '2 s'}, {'cluster.link.latency': '200 ms'}]
)
def test_faster_links_are_not_advised_if_they_save_little(tmp_path, settings):
    before, text = simulate(tmp_path / 'before', settings)
    assert 'would help' not in text
    after, _ = simulate(tmp_path / 'after', settings | REMEDIES['Faster links'])
    assert after > 0.9 * before


def test_the_advice_is_conditional_without_traces(tmp_path):
    _, text = simulate(tmp_path, {'record.messages': False})
    assert 'If transfers limit the run, faster links' in text


def test_slow_start_counts_as_sending(tmp_path):
    link = {'bandwidth': '1 Gb/s', 'latency': '50 ms'}
    settings = {'cluster.link': link, 'learning.model': {'mlp': {'hidden': [4000]}}}
    _, text = simulate(tmp_path, settings | {'stop.rounds': 1})
    assert 'limited by slow start' in text


SYSTEMS = {
    'all-reduce': {'training': 'all_reduce', 'stop': {'rounds': 3}},
    'plan': {'stop': {'steps': 2}, 'parallelism': {'pipeline': 2, 'global_batch_size': 16}},
    'pipeline': {
        'learning': {'simulate_as': 'gpt2', 'batch_size': 16},
        'training': {'pipeline': {'stages': 2, 'micro_batches': 16}},
    },
}


@pytest.mark.parametrize('system', SYSTEMS)
def test_the_first_screen_names_a_default_window_that_slows_training(tmp_path, system):
    def simulate_sites(name, latency='30 ms', **cluster):
        sites = {'sites': 2, 'gpus_per_site': 1, 'wan_bandwidth': '10 Gb/s', 'wan_latency': latency}
        scenario = {
            'cluster': {'topology': {'multi_site': sites}, 'device': 'a100_80gb', **cluster},
            'learning': {'simulate_as': 'gpt2'},
            **SYSTEMS[system],
        }
        results = bosphorus.run(scenario, out=tmp_path / name, progress=False)
        text = notice_lines(Study.of(Loaded(results.runs, ()))).striptags()
        return results.runs[0].summary['simulated_seconds'], text

    before, text = simulate_sites('default')
    assert 'default window of 3 MB' in text
    assert 'cluster.transport: {tcp: {streams: 32}}' in text
    after, text = simulate_sites('streams', transport={'tcp': {'streams': 32}})
    assert after < 0.8 * before
    assert 'window' not in text
    assert 'window' not in simulate_sites('near', '0.1 ms')[1]
