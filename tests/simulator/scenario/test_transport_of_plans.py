"""TCP settings that differ between the GPUs and the links of a parallel plan."""

import pytest

from simulator.scenario.build.setup import build_setup
from simulator.scenario.load import load_text
from tests.simulator.scenario.test_transport import PLAN, kinds
from tests.simulator.training.conftest import run

SPANNING = ['parallelism.data=2', 'parallelism.global_batch_size=16', 'cluster.transport=tcp']


def small_window(gpus):
    return f'cluster.overrides.devices={{"{gpus}": {{transport: {{tcp: {{window: 300 kB}}}}}}}}'


def test_a_plan_waits_for_the_gpu_with_the_smallest_window_and_names_the_limit(tmp_path):
    """GPU 3 sends its eighth of the gradient at 300 kB per 100 ms."""
    [spec] = load_text(PLAN, sets=[*SPANNING, small_window(3)])
    summary = run(spec.scenario, tmp_path)
    assert summary['simulated_seconds'] / 2 == pytest.approx(2 * 1.315e9 / 8 / 3e6, rel=0.1)
    assert summary['tcp_limits']['window'] > 0.9
    assert not spec.warnings


def test_a_plan_waits_for_the_one_link_between_sites_that_loses_packets():
    sets = [*SPANNING, 'cluster.topology.multi_site.sites=4']
    sets += ['parallelism.data=4', 'parallelism.global_batch_size=32']

    def deployment(*more):
        return build_setup(load_text(PLAN, sets=[*sets, *more])[0].scenario).info.deployment

    clean = deployment()
    edges = [edge for edge, data in clean.network.attributes.items() if data.get('wide_area')]
    last = f'{clean.network.source[2 * edges[-1]]}-{clean.network.target[2 * edges[-1]]}'
    one = deployment(f'cluster.overrides.links={{{last}: {{packet_loss: 0.1%}}}}').simulate(0)
    every = deployment('cluster.link.packet_loss=0.1%').simulate(0)
    assert one.seconds == pytest.approx(every.seconds, rel=0.05)
    assert one.seconds > 10 * clean.simulate(0).seconds


@pytest.mark.parametrize(
    ('sets', 'warns'),
    [
        (['training=all_reduce', 'cluster.transport=tcp', small_window(3)], True),
        (['training=all_reduce', 'cluster.transport=tcp', small_window('0..7')], False),
        (['training=all_reduce', 'cluster.transport={tcp: {congestion: bbr}}'], False),
        ([*SPANNING, 'cluster.transport={tcp: {restart_after_idle: false}}'], True),
    ],
)
def test_a_plan_warns_of_tcp_settings_that_it_cannot_follow(sets, warns):
    assert kinds(load_text(PLAN, sets=sets)[0]) == (['approximate_costs'] if warns else [])
