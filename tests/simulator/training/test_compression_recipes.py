"""A shared mask, uncompressed first rounds, a clipped aggregate, and traffic that grows."""

import re
import warnings

import numpy as np
import pytest

import bosphorus
from bosphorus.plugin import algorithm

pytestmark = pytest.mark.slow

PARAMETERS = 650
TOP_K = [{'top_k': {'fraction': 0.1}}, 'error_feedback']
SHARED = {'random_k': {'fraction': 0.2, 'shared': True}}
GPUS = {'topology': {'gpu_nodes': {'workers': 8, 'gpus_per_node': 4, 'nic': 1, 'servers': 1}}}


def simulate(
    name, rounds=4, *, workers=4, servers=1, cluster=(), learning=(), adversary=None, **options
):
    task = {'data': 'digits', 'model': 'linear', 'optimizer': 'sgd', 'batch_size': 8}
    scenario = {
        'stop': {'rounds': rounds},
        'cluster': {
            'topology': {'star': {'workers': workers, 'servers': servers}},
            **dict(cluster),
        },
        'learning': task | dict(learning),
        'training': {name: options},
        **({'adversary': adversary} if adversary else {}),
    }
    with warnings.catch_warnings():
        warnings.simplefilter('ignore', bosphorus.BosphorusWarning)  # the summary has them
        [run] = bosphorus.run(scenario, out='runs', progress=False, jobs=1).runs
    return run


@pytest.fixture(autouse=True)
def in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def weights_of(run):
    with np.load(run.folder / 'model.npz') as model:
        return model['parameters']


def warnings_of(run):
    return ' '.join(run.summary.get('warnings', ()))


def step_of(algorithm, round_, **options):
    before, after = (weights_of(simulate(algorithm, n, **options)) for n in (round_ - 1, round_))
    return after - before


@pytest.mark.parametrize(
    ('stages', 'options', 'fraction'),
    [
        ([], {}, 0.2),
        (['float16'], {}, 0.1),
        ([], {'buckets': 5}, 0.2),
        ([], {'algorithm': 'tree'}, 0.2),
        ([], {'learning': {'simulate_as': 'resnet50'}}, 0.2),
    ],
)
def test_a_shared_mask_sends_its_fraction_of_the_dense_bytes(stages, options, fraction):
    dense = simulate('ddp', 2, workers=16, **options).summary
    sparse = simulate('ddp', 2, workers=16, compression=[SHARED, *stages], **options).summary
    assert sparse['bytes'] == pytest.approx(fraction * dense['bytes'], rel=1e-4)
    assert sparse['compression_ratio'] == pytest.approx(1 / fraction)


@pytest.mark.parametrize('algorithm', ['ddp', 'parameter_server', 'fedavg'])
def test_a_shared_mask_scales_the_same_entries_of_all_workers(algorithm):
    dense = step_of(algorithm, 2)
    options = {'compression': [SHARED], 'start_compression_iter': 1}
    second, third = (step_of(algorithm, round_, **options) for round_ in (2, 3))
    mask = second != 0
    assert 90 < mask.sum() <= 130  # blank pixels have no gradient
    assert second[mask] == pytest.approx(5 * dense[mask], abs=1e-6)
    assert np.count_nonzero(third[mask]) < 50  # a new mask shares 26 entries on average


def test_workers_that_missed_rounds_still_share_the_mask():
    step = step_of('fedavg', 5, workers=8, clients_per_round=4, compression=[SHARED])
    assert 90 < np.count_nonzero(step) <= 130


@pytest.mark.parametrize(
    ('algorithm', 'options', 'compression'),
    [
        ('ddp', {}, {'compression': ['powersgd', 'error_feedback']}),
        ('all_reduce', {'aggregation': 'median'}, {'compression': TOP_K}),
        ('all_reduce', {}, {'compression': ['int8']}),
        ('parameter_server', {'buckets': 3}, {'compression': TOP_K}),
        ('fedavg', {}, {'compression': TOP_K, 'compression_down': ['int8']}),
        ('gossip', {'overlay': 'ring'}, {'compression': TOP_K[:1]}),
    ],
)
def test_the_first_rounds_equal_an_uncompressed_run(algorithm, options, compression):
    is_summed = algorithm in ('ddp', 'all_reduce') and 'aggregation' not in options
    attack = 'sign_flip' if is_summed else 'ipm_optimized'  # which needs a rule to try out
    options = {'adversary': {'workers': {'count': 1, 'attack': attack}}, **options}
    dense = simulate(algorithm, 3, **options)
    late = simulate(algorithm, 3, start_compression_iter=3, **options, **compression)
    assert weights_of(late) == pytest.approx(weights_of(dense), abs=1e-6)
    for key in ('bytes', 'simulated_seconds'):
        assert late.summary[key] == pytest.approx(dense.summary[key])
    assert 'after the rounds of `start_compression_iter`' in warnings_of(late)


@pytest.mark.parametrize(
    ('algorithm', 'options', 'dense', 'compressed'),
    [
        ('ddp', {'compression': ['powersgd']}, 6 * 2600, 6 * 4 * (2 * (64 + 10) + 10)),
        ('ddp', {'compression': TOP_K}, 6 * 2600, 12 * (4 + 82 + 4 * 65)),
        ('gossip', {'overlay': 'ring', 'compression': [SHARED]}, 8 * 2600, 8 * 520),
    ],
)
def test_compression_starts_after_that_many_rounds(algorithm, options, dense, compressed):
    summary = simulate(algorithm, 5, start_compression_iter=2, **options).summary
    assert summary['bytes'] == 2 * dense + 3 * compressed
    assert summary['compression_ratio'] == pytest.approx(5 * dense / summary['bytes'])


def test_public_copies_continue_from_the_last_uncompressed_model():
    options = {'compression_down': [{'top_k': {'k': 1}}], 'start_compression_iter': 30}
    dense, late = step_of('parameter_server', 31), step_of('parameter_server', 31, **options)
    assert np.linalg.norm(late - dense) < 0.15 * np.linalg.norm(dense)  # one round stale, not 30


@pytest.mark.parametrize('algorithm', ['ddp', 'parameter_server'])
def test_the_aggregate_is_clipped_and_keeps_its_direction(algorithm):
    def first_step(**options):
        short, long = (
            simulate(algorithm, 1, learning={'optimizer': {'sgd': {'lr': lr}}}, **options)
            for lr in (1, 2)
        )
        return weights_of(long) - weights_of(short)

    mean = first_step()
    expected = 0.1 * mean / np.linalg.norm(mean)
    assert first_step(clip_grad_norm=0.1) == pytest.approx(expected, abs=1e-6)
    assert (first_step(clip_grad_norm=100) == mean).all()


@pytest.mark.parametrize(
    ('algorithm', 'options', 'reason'),
    [
        ('fedavg', {'clip_grad_norm': 1}, 'no such step'),
        ('gossip', {'clip_grad_norm': 1}, 'no such step'),
        ('ddp', {'clip_grad_norm': 1, 'local_steps': 2}, 'model changes'),
        ('parameter_server', {'clip_grad_norm': 1, 'servers': 2}, '2 shards'),
        ('ddp', {'compression': ['dgc'], 'start_compression_iter': 2}, 'without the momentum'),
        ('demo', {'start_compression_iter': 2}, 'requires sparse'),
        ('ddp', {'compression': [SHARED], 'exchange': 'scatter'}, 'another mask'),
    ],
)
def test_an_option_without_a_meaning_is_rejected_with_the_reason(algorithm, options, reason):
    with pytest.raises(bosphorus.ScenarioError, match=reason):
        simulate(algorithm, **options)


@pytest.mark.parametrize(
    ('options', 'advice', 'remedy'),
    [
        (
            {'compression': [{'random_k': {'fraction': 0.2}}]},
            'shared: true',
            {'compression': [SHARED]},
        ),
        (
            {'compression': [{'top_k': {'fraction': 0.2}}]},
            'exchange: scatter',
            {'exchange': 'scatter'},
        ),
        (
            {'compression': ['powersgd'], 'exchange': 'gather'},
            'exchange: merge',
            {'exchange': 'merge'},
        ),
        (
            {'compression': [{'top_k': {'fraction': 0.2}}, 'ef21']},
            'fewer entries',
            {'compression': [{'top_k': {'fraction': 0.02}}, 'ef21']},
        ),
    ],
)
def test_compression_that_raises_traffic_warns_with_a_remedy(options, advice, remedy):
    dense = 2 * 15 * 4 * PARAMETERS
    run = simulate('ddp', 1, workers=16, **options)
    factor = re.search(r'traffic to ([\d.]+) times', warnings_of(run))[1]
    assert float(factor) == pytest.approx(run.summary['bytes'] / dense, abs=0.01)
    assert advice in warnings_of(run)
    mended = simulate('ddp', 1, workers=16, **options | remedy)
    assert mended.summary['bytes'] < dense
    assert 'raised the traffic' not in warnings_of(mended)


@pytest.mark.parametrize('protocol', ['pairwise', 'choco', {'choco': {'consensus_step': 0.3}}])
def test_peers_mix_as_without_compression_until_it_starts(protocol):
    options = {'protocol': protocol, 'overlay': 'ring'}
    dense = simulate('gossip', 12, **options)
    late = simulate('gossip', 12, compression=TOP_K[:1], start_compression_iter=99, **options)
    assert weights_of(late) == pytest.approx(weights_of(dense), abs=1e-6)
    assert late.summary['bytes'] == dense.summary['bytes'] > 0


@pytest.mark.parametrize('speed', ['1 Mflop/s', '1 Tflop/s'])  # an idle card, and a busy one
def test_compression_that_prevents_sums_within_a_node_warns(speed):
    cluster = GPUS | {'device': {'speed': speed}}
    run = simulate('parameter_server', 2, cluster=cluster, compression=['float16'])
    # A node exchanges four halved gradients and four models, instead of one of each.
    assert "servers' traffic to 3 times" in warnings_of(run)
    assert warnings_of(run).count('`cluster.worker_per_node: true`') == 1
    cluster['worker_per_node'] = True
    mended = simulate('parameter_server', 2, cluster=cluster, compression=['float16'])
    assert 'raised' not in warnings_of(mended)


@pytest.mark.parametrize(
    ('algorithm', 'options', 'compression'),
    [
        ('parameter_server', {'cluster': GPUS}, TOP_K),
        ('ddp', {'cluster': GPUS}, TOP_K),
        ('ddp', {'cluster': GPUS}, [SHARED]),
        ('ddp', {'learning': {'simulate_as': 'resnet50'}}, TOP_K),
        ('ddp', {'learning': {'simulate_as': 'resnet50'}}, ['powersgd']),
        ('ddp', {}, TOP_K),
    ],
)
def test_the_first_rounds_take_the_uncompressed_time_or_warn(algorithm, options, compression):
    dense = simulate(algorithm, 2, **options).summary['simulated_seconds']
    late = simulate(algorithm, 2, compression=compression, start_compression_iter=2, **options)
    is_equal = late.summary['simulated_seconds'] == pytest.approx(dense)
    assert is_equal != ('can be too long' in warnings_of(late))


def test_a_timing_only_run_warns_if_its_throughput_mixes_both_phases():
    learning = {'data': None, 'model': None, 'optimizer': None, 'simulate_as': 'resnet50'}
    options = {'learning': learning, 'compression': ['float16']}
    for start, is_mixed in ((6, True), (5, False)):  # the steady state leaves out five rounds
        run = simulate('ddp', 8, start_compression_iter=start, **options)
        assert ('before and after' in warnings_of(run)) == is_mixed
    assert 'before and after' not in warnings_of(simulate('ddp', **options))


@algorithm
def staggered(node):
    """Run synchronous SGD in which worker 0 is one round ahead."""
    if node.id == 0:
        node.finish()
    while True:
        gradient = yield node.gradient(node.model)
        node.apply((yield node.all_reduce(gradient)))
        node.finish()


def test_members_in_different_rounds_warn_that_their_masks_differ():
    assert 'their masks differed' in warnings_of(simulate(staggered, compression=[SHARED]))
    assert 'masks' not in warnings_of(simulate(staggered, compression=[SHARED], exchange='gather'))


def test_a_group_on_both_sides_of_the_start_of_compression_names_that_cause():
    with pytest.raises(bosphorus.BosphorusError, match='have passed `start_compression_iter`'):
        simulate(staggered, compression=TOP_K, start_compression_iter=2)
