"""The tables and metrics of runs with faults say what happened."""

import pytest

import bosphorus
from bosphorus.analysis import metrics
from bosphorus.analysis.metrics.latency import payload_latency
from bosphorus.analysis.reading.load import Run

pytestmark = pytest.mark.slow

LEARNING = {'data': 'digits', 'model': 'linear', 'optimizer': {'sgd': {'lr': 0.1}}}
TIMEOUT = {'timeout': '300 ms'}


@pytest.fixture
def simulate(tmp_path):
    def run(training, faults, stop=None, **cluster):
        scenario = {
            'cluster': {
                'topology': {'star': {'workers': 2}},
                'link': {'bandwidth': '100 MB/s', 'latency': '0 s'},
                'transport': 'ideal',
                'faults': faults,
                **cluster,
            },
            'training': training,
            **({'stop': stop, 'learning': LEARNING} if stop else {}),
        }
        return bosphorus.run(scenario, out=tmp_path, progress=False).runs[0]

    return run


@pytest.fixture(params=[5, 6])
def run_format(request, monkeypatch):
    """For format 5, hide the columns that later runs have."""
    added = ('first_sent_ns', 'carried_bytes', 'departed_ns') if request.param == 5 else ()
    columns = Run.columns
    monkeypatch.setattr(
        Run, 'columns', lambda *of: tuple(c for c in columns(*of) if c not in added)
    )


@pytest.mark.usefixtures('run_format')
@pytest.mark.parametrize('sharing', ['fair', 'fifo', 'none'])
def test_a_cut_message_counts_once_and_from_its_first_attempt(simulate, sharing):
    exchange = {'collective': {'algorithm': 'all_to_all', 'bytes': '100 MB'}}
    outage = {'link_down': {'links': '0-2', 'at': '0.5 s', 'until': '10 s'}}
    run = simulate(exchange, [outage], sharing=sharing)
    assert metrics.by_node(run)['sent'].tolist() == pytest.approx([1e8, 1e8])
    assert payload_latency(run).mean == pytest.approx(run.summary['simulated_seconds'])
    assert run.table('links')['busy_ns'].tolist() == pytest.approx([1e9] * 4)
    assert set(run.table('messages')['bytes']) == {1e8}


@pytest.mark.usefixtures('run_format')
def test_a_message_that_is_lost_at_random_counts_each_time(simulate):
    exchange = {'collective': {'algorithm': 'all_to_all', 'bytes': '1 MB', 'repeat': 50}}
    run = simulate(exchange, [{'loss': {'links': '0-2', 'probability': 0.2, 'at': '0 s'}}])
    assert metrics.by_node(run)['sent'].sum() == pytest.approx(1e6 * run.rows('messages'))
    assert payload_latency(run).quantile(0.99) > 0.2  # the retransmission timeout


def compute_utilization(run):
    return metrics.activity_seconds(run)['compute'].mean() / run.summary['simulated_seconds']


def test_a_paused_device_is_not_in_use(simulate):
    step = {'collective': {'algorithm': 'ring', 'bytes': '1 kB', 'work': '1 Tflop'}}
    run = simulate(step, [{'device_down': {'devices': '*', 'at': '0.5 s', 'until': '9.5 s'}}])
    assert compute_utilization(run) == pytest.approx(0.1, rel=1e-4)


@pytest.mark.parametrize(
    ('training', 'until', 'stop'),
    [
        ({'all_reduce': TIMEOUT}, None, {'rounds': 5}),
        ({'ddp': TIMEOUT}, None, {'rounds': 5}),
        ('all_reduce', '325 ms', {'rounds': 5}),
        ('all_reduce', '9 s', {'time': '325 ms'}),
        ('gossip', '9 s', {'time': '325 ms'}),
        ({'collective': {'algorithm': 'ring', 'bytes': '1 MB', 'repeat': 5}}, '325 ms', None),
    ],
)
def test_a_wait_for_a_crashed_worker_has_a_span(simulate, training, until, stop):
    crash = {'crash': {'devices': 1, 'at': '25 ms', 'until': until}}
    run = simulate(training, [crash], stop, device={'step_time': '10 ms'} if stop else {})
    spans = run.table('spans')
    covered = (spans['end_ns'] - spans['start_ns']).groupby(spans['device']).sum() / 1e9
    assert covered.tolist() == pytest.approx([run.summary['simulated_seconds']] * 2, abs=1e-4)
    # The survivor finishes its step, and a peer that has its neighbor's model takes one more.
    assert 0.28 < metrics.activity_seconds(run)['wait'][0] < 0.301


def test_a_slow_sender_does_not_delay_the_other_workers_under_fifo(simulate):
    run = simulate(
        {'parameter_server': {'sync': {'backup': {'wait_for': 3}}}},
        [],
        {'rounds': 60},
        topology={'star': {'workers': 4, 'servers': 1}},
        device={'step_time': '10 ms'},
        overrides={'links': {'0>5': {'bandwidth': '2.6 kB/s'}}},
        sharing='fifo',
    )
    assert run.summary['simulated_seconds'] == pytest.approx(60 * 0.01, rel=0.03)


@pytest.mark.parametrize('gpu', [0, 1])
def test_a_plan_does_not_compute_while_one_of_its_gpus_is_paused(tmp_path, gpu):
    scenario = {
        'stop': {'steps': 2},
        'cluster': {
            'topology': {'gpu_nodes': {'workers': 2, 'gpus_per_node': 2}},
            'device': 'a100_80gb',
            'faults': [{'device_down': {'devices': gpu, 'at': '1 ms', 'until': '9001 ms'}}],
        },
        'learning': {'simulate_as': 'gpt2'},
        'parallelism': {'tensor': 2, 'global_batch_size': 16},
    }
    run = bosphorus.run(scenario, out=tmp_path, progress=False).runs[0]
    expected = 1 - 9 / run.summary['simulated_seconds']
    assert compute_utilization(run) == pytest.approx(expected, rel=1e-4)
