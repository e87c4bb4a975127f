"""The first screen says if link rates that were not measured decide a result."""

import pytest

from bosphorus.analysis.report.render.brief import plain_text
from bosphorus.analysis.report.render.page import brief
from tests.analysis.causes.gpu_clusters import PLAN, RESNET, benchmark, nodes, simulate, study_of

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings('ignore::UserWarning')]


def caveat(results):
    return plain_text(brief(study_of(results)).caveat)


@pytest.mark.parametrize(
    ('cluster', 'size', 'reason'),
    [
        (nodes(8, 'B200'), '1 GiB', 'nominal link rates, and would take up to 27 % longer'),
        ({'topology': {'star': {'workers': 8}}, 'device': 'A100'}, '1 GiB', 'up to 11 % longer'),
        (nodes(8, gpus_per_node=1) | {'transport': 'tcp'}, '1 GiB', 'nominal link rates'),
        (nodes(8), '64 MiB', "NCCL's measured overhead"),
    ],
)
def test_a_lead_over_auto_gets_a_caveat_that_a_ring_as_the_baseline_removes(
    tmp_path, cluster, size, reason
):
    def compared_with(baseline):
        variants = {'mine': benchmark('direct', size), 'baseline': benchmark(baseline, size)}
        return caveat(simulate(tmp_path, cluster, variants=variants))

    assert reason in compared_with('auto')
    assert 'use algorithm: auto in both or in neither' in compared_with('auto').replace('`', '')
    assert 'auto' not in compared_with('ring')


def test_a_lead_over_auto_from_fewer_bytes_gets_no_such_caveat(tmp_path):
    variants = {
        'float16': {'training': {'all_reduce': {'algorithm': 'ring', 'compression': ['float16']}}},
        'auto': {'training': {'all_reduce': {'algorithm': 'auto'}}},
    }
    cluster = nodes(8, gpus_per_node=1) | {'link': {'bandwidth': '5 Gb/s'}}
    results = simulate(tmp_path, cluster, learning=RESNET, stop={'rounds': 3}, variants=variants)
    assert results.headline.startswith('float16')
    assert 'baseline' not in caveat(results)


@pytest.mark.parametrize(
    'workload',
    [
        {'learning': RESNET | {'batch_size': 8}, 'training': 'ddp', 'stop': {'rounds': 3}},
        benchmark('ring', '1 GiB'),
        PLAN,
    ],
)
@pytest.mark.parametrize('options', [{}, {'tcp_bandwidth': '20 Gb/s'}])
def test_an_assumed_tcp_rate_that_decides_is_on_the_first_screen(tmp_path, workload, options):
    cluster = nodes(8, gpus_per_node=4, nic=1, **options) | {'transport': 'tcp'}
    vary = {'cluster.link.bandwidth': ['25 Gb/s', '100 Gb/s']}
    notice = plain_text(brief(study_of(simulate(tmp_path, cluster, vary=vary, **workload))).notice)
    is_named = 'rate of 18 Gb/s' in notice and 'cluster.topology.gpu_nodes.tcp_bandwidth' in notice
    assert is_named == (not options)
    assert 'Expected error: 70' not in notice


def test_a_negligible_overhead_leaves_the_caveat_on_close_leads(tmp_path):
    cluster = nodes(8) | {'device': {'preset': 'A100', 'step_time': '400 ms'}}
    variants = {
        name: {'training': {'all_reduce': {'algorithm': name}}} for name in ('ring', 'auto')
    }
    learning = {'simulate_as': {'parameters': '3B'}}
    assert 'is close' in caveat(simulate(tmp_path, cluster, learning=learning, variants=variants))
