"""All-reduce, parameter servers and their synchronization policies."""

import pytest

from tests.claims.harness import ADAM, SGD, train
from tests.papers.harness import covers

pytestmark = pytest.mark.slow

OPTIMIZERS = pytest.mark.parametrize('optimizer', [SGD, ADAM], ids=['sgd', 'adam'])
COMPUTE_BOUND = {'device': {'speed': '10 Mflop/s'}}
ONE_SLOW_WORKER = COMPUTE_BOUND | {'stragglers': {'slow_nodes': {'count': 1, 'factor': 5}}}
RANDOM_DELAYS = COMPUTE_BOUND | {'stragglers': {'lognormal': {'sigma': 0.7}}}
TOLERANCE = 0.04  # of the accuracy; one test sample is 0.003


def serve(sync, optimizer=SGD, cluster=COMPUTE_BOUND, rounds=80, **setting):
    return train(
        {'parameter_server': {'sync': sync}},
        rounds=rounds,
        servers=1,
        cluster=cluster,
        learning={'optimizer': optimizer},
        **setting,
    )


@covers('training', 'all_reduce')
def test_all_reduce_scales_linearly_with_the_learning_rate():
    """Goyal et al. 2017: with k times the learning rate, k workers learn k times as fast."""
    alone, together = (
        train(
            'all_reduce',
            workers=workers,
            rounds=240 // workers,
            cluster=COMPUTE_BOUND,
            learning={'optimizer': {'sgd': {'lr': 0.025 * workers}}},
        )
        for workers in (1, 8)
    )
    assert together.loss == pytest.approx(alone.loss, rel=0.1)
    assert together.seconds < alone.seconds / 7


@covers('training', 'all_reduce')
@OPTIMIZERS
def test_local_sgd_keeps_the_accuracy_with_less_traffic(optimizer):
    """Stich 2019: local SGD converges like mini-batch SGD in far fewer communication rounds."""
    learning = {'optimizer': optimizer}
    every_step = train('all_reduce', rounds=120, learning=learning)
    local = train({'all_reduce': {'local_steps': 8}}, rounds=15, learning=learning)
    assert local.bytes == every_step.bytes / 8
    assert local.accuracy > every_step.accuracy - TOLERANCE


@covers('training', 'ddp')
def test_ddp_hides_communication_behind_the_backward_pass():
    """Li et al. 2020: gradient buckets overlap with computation, and leave the result unchanged."""
    setting = {
        'rounds': 3,
        'cluster': {'device': {'speed': '5 Tflop/s'}, 'link': {'bandwidth': '10 Gb/s'}},
        'learning': {'simulate_as': 'resnet50'},
    }
    sequential = train('all_reduce', **setting)
    overlapped = train('ddp', **setting)
    assert overlapped.seconds < 0.8 * sequential.seconds
    assert overlapped.loss == pytest.approx(sequential.loss, rel=1e-5)


@covers('training', 'all_reduce')
@OPTIMIZERS
@pytest.mark.parametrize(('wait_for', 'late'), [(4, 'drop'), ('majority', 'apply')])
def test_a_partial_all_reduce_keeps_the_accuracy_without_waiting(optimizer, wait_for, late):
    """Li et al. 2020 (eager-SGD) and Chen et al. 2016: imbalanced workers need not wait for all."""
    setting = {'rounds': 80, 'cluster': RANDOM_DELAYS, 'learning': {'optimizer': optimizer}}
    synchronous = train('all_reduce', **setting)
    partial = train({'all_reduce': {'wait_for': wait_for, 'late': late}}, **setting)
    assert partial.seconds < synchronous.seconds / 1.27  # the speedup in the paper's abstract
    assert partial.accuracy > synchronous.accuracy - TOLERANCE


@covers('training', 'moshpit')
@OPTIMIZERS
def test_moshpit_matches_a_global_average_and_beats_gossip(optimizer):
    """Ryabinin et al. 2021: averaging in small groups converges like all-reduce, unlike gossip."""
    learning = {'optimizer': optimizer, 'partition': 'shards', 'model': 'linear'}
    setting = {'workers': 16, 'rounds': 5, 'learning': learning}
    moshpit = train('moshpit', **setting)
    global_average = train({'all_reduce': {'local_steps': 50}}, **setting)
    gossip = train({'gossip': {'overlay': 'ring', 'local_steps': 50}}, **setting)
    assert moshpit.loss == pytest.approx(global_average.loss, rel=1e-3)
    assert moshpit.accuracy > gossip.accuracy + 0.1


@covers('training', 'parameter_server')
def test_sharded_servers_remove_the_bottleneck_of_one():
    """Li et al. 2014: partitioning the parameters over servers scales their bandwidth."""
    cluster = {'link': {'bandwidth': '10 Mb/s'}}
    one, four = (
        train('parameter_server', rounds=10, servers=count, cluster=cluster) for count in (1, 4)
    )
    assert four.seconds < one.seconds / 3
    assert four.loss == pytest.approx(one.loss, rel=1e-5)


@covers('sync', 'bsp')
@OPTIMIZERS
def test_bsp_gives_the_same_result_on_any_machine(optimizer):
    """Valiant 1990: the result is independent of timing, and the slowest worker sets the time."""
    even = serve('bsp', optimizer, rounds=10)
    uneven = serve('bsp', optimizer, ONE_SLOW_WORKER, rounds=10)
    assert uneven.loss == even.loss
    assert uneven.seconds == pytest.approx(5 * even.seconds, rel=0.1)


@covers('sync', 'backup')
@OPTIMIZERS
def test_backup_workers_keep_the_round_time_under_a_straggler(optimizer):
    """Chen et al. 2016: backup workers remove the wait for stragglers, at no cost in accuracy."""
    even = serve('bsp', optimizer)
    backup = serve({'backup': {'wait_for': 7}}, optimizer, ONE_SLOW_WORKER)
    assert backup.seconds < 1.05 * even.seconds
    assert backup.accuracy > even.accuracy - TOLERANCE


@covers('sync', 'ssp')
@OPTIMIZERS
def test_ssp_converges_like_bsp_with_less_waiting(optimizer):
    """Ho et al. 2013: bounded staleness turns waiting into computing, and still converges."""
    bsp = serve('bsp', optimizer, RANDOM_DELAYS)
    ssp = serve({'ssp': {'staleness': 3, 'cache': optimizer == SGD}}, optimizer, RANDOM_DELAYS)
    assert not ssp.warnings
    assert ssp.seconds < 0.7 * bsp.seconds
    assert ssp.accuracy > bsp.accuracy - TOLERANCE


@covers('sync', 'asp')
@pytest.mark.parametrize('optimizer', [{'sgd': {'lr': 0.05}}, {'adam': {'lr': 0.003}}], ids=str)
def test_asp_is_not_held_up_by_a_straggler(optimizer):
    """Dean et al. 2012: asynchronous replicas keep learning while one of them is slow."""
    bsp = serve('bsp', optimizer, ONE_SLOW_WORKER, rounds=40)
    asp = serve('asp', optimizer, ONE_SLOW_WORKER, rounds=40)
    assert asp.seconds < bsp.seconds / 4
    assert asp.loss < bsp.loss / 1.5


@covers('sync', 'asp')
def test_damping_keeps_asp_stable_with_many_workers():
    """Zhang et al. 2016: with 30 workers, ASP diverges unless staleness divides the step size."""
    plain, damped = (
        serve({'asp': {'damped': damped}}, {'sgd': {'lr': 0.5}}, workers=30, rounds=25)
        for damped in (False, True)
    )
    assert damped.loss < plain.loss / 2
