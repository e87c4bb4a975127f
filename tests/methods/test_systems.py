"""The methods for all-reduce and stragglers, against closed forms and NumPy loops."""

import numpy as np
import pytest

import bosphorus
from bosphorus.simulator.registry.plugins import use_plugins
from tests.methods.folder import plugin_of
from tests.methods.loops import MODEL_BYTES, NUMBER_BYTES, D, warning_kinds
from tests.papers.harness import Problem, Run, assert_close, distance, top_k
from tests.papers.optimizers import PLAIN

pytestmark = pytest.mark.slow

ROUNDS = 5
LR = 0.05
RATE = 1e4  # bytes per second
STEP = 0.1  # seconds per batch
FAST = {'speed': '1 Pflop/s'}
FLIP_LAST = {'workers': {'nodes': [5], 'attack': 'sign_flip'}}


def simulate(folder, method, problem, training, *, cluster=(), **sections):
    link = {'bandwidth': f'{RATE} B/s', 'latency': '0 s'}
    cluster = {'link': link, 'transport': 'ideal', **dict(cluster)}
    learning = {'optimizer': {'sgd': {'lr': LR}}}
    with use_plugins([plugin_of(method)]):
        return Run(
            folder,
            problem,
            training,
            PLAIN,
            rounds=ROUNDS,
            cluster=cluster,
            learning=learning,
            **sections,
        )


def descend(run, direction=lambda gradients: gradients.mean(axis=0)):
    """Return the model after SGD along a function of all workers' gradients."""
    model = run.start
    for _ in range(ROUNDS):
        model = model - LR * direction(run.problem.gradients(model))
    return model


def flipped(gradients, is_attacked):
    return np.vstack([gradients[:5], -gradients[5:]]) if is_attacked else gradients


def assert_seconds(run, per_round):
    assert run.summary['simulated_seconds'] == pytest.approx(ROUNDS * per_round, rel=1e-4)


@pytest.mark.parametrize(
    ('shape', 'distances'), [([8, 8], [1, 1, 1, 1, 3, 3]), ([16], [1, 1, 3, 5])]
)
def test_swing_takes_the_time_of_its_congestion_formula(tmp_path, shape, distances):
    """A step's messages halve, and as many share a link as their partners are hops apart."""
    ranks, ports, size, alpha = int(np.prod(shape)), 2 * len(shape), 1e6, 1e-3
    swing = {'swing': {'rows': ranks // shape[-1]}}
    scenario = {
        'name': 'swing',
        'cluster': {
            'topology': {'torus': {'workers': ranks, 'shape': shape}},
            'link': {'bandwidth': '1 MB/s', 'latency': '1 ms'},
            'transport': 'ideal',
        },
        'training': {'collective': {'algorithm': swing, 'bytes': '1 MB'}},
    }
    with use_plugins([plugin_of('swing')]):
        [run] = bosphorus.run(scenario, out=tmp_path, progress=False).runs
    steps = [hops * (alpha + 1 / ports / 2 ** (s + 1)) for s, hops in enumerate(distances)]
    assert run.summary['simulated_seconds'] == pytest.approx(2 * sum(steps), rel=1e-6)
    assert run.summary['bytes'] == pytest.approx(2 * (ranks - 1) * size)


def test_swing_trains_like_sgd(tmp_path):
    run = simulate(tmp_path, 'swing', Problem(8), {'all_reduce': {'algorithm': 'swing'}})
    assert_close(run.model, descend(run))


@pytest.mark.parametrize(('slots', 'transfers'), [(1, 2 * 7), (2, 7 + 1), (4, 7 + 1)])
@pytest.mark.parametrize('is_attacked', [False, True])
def test_switchml_overlaps_both_directions(tmp_path, slots, transfers, is_attacked):
    cluster = {'topology': {'smart_switch': {'workers': 6}}, 'device': FAST}
    training = {'switchml': {'chunks': 7, 'slots': slots}}
    attack = {'adversary': FLIP_LAST} if is_attacked else {}
    run = simulate(tmp_path, 'switchml', Problem(6), training, cluster=cluster, **attack)
    assert_close(run.model, descend(run, lambda g: flipped(g, is_attacked).mean(axis=0)))
    chunk = MODEL_BYTES / 7 + NUMBER_BYTES
    assert_seconds(run, transfers * chunk / RATE)
    run.assert_bytes(ROUNDS * 6 * 2 * 7 * chunk)
    assert run.summary['samples'] == ROUNDS * 6 * 8


@pytest.mark.parametrize(('workers', 'is_attacked'), [(8, False), (6, False), (6, True)])
def test_gtopk_matches_its_loop(tmp_path, workers, is_attacked):
    k = 7
    attack = {'adversary': FLIP_LAST} if is_attacked else {}
    training = {'gtopk': {'fraction': k / D}}
    run = simulate(
        tmp_path, 'gtopk', Problem(workers), training, cluster={'device': FAST}, **attack
    )
    residuals = np.zeros((workers, D))

    def direction(gradients):
        corrected = gradients + residuals
        own = top_k(corrected, k)
        level = list(flipped(own, is_attacked))  # the last of six is a leaf
        while len(level) > 1:
            level = [top_k(sum(level[i : i + 2]), k) for i in range(0, len(level), 2)]
        residuals[:] = corrected - own * (level[0] != 0)
        return level[0] / workers

    assert_close(run.model, descend(run, direction))
    run.assert_bytes(ROUNDS * 2 * (workers - 1) * 8 * k)
    assert run.summary['samples'] == ROUNDS * workers * 8
    if workers == 8:
        assert_seconds(run, 2 * 3 * 8 * k / RATE)


def coded_cluster(slow=()):
    """Steps of a fixed time, on a network without contention."""
    stragglers = {'stragglers': {'slow_nodes': {'nodes': list(slow), 'factor': 50}}} if slow else {}
    return {'device': {'step_time': f'{STEP} s'}, 'sharing': 'none', **stragglers}


@pytest.mark.parametrize('slow', [[0, 1], [2, 5], [4]])
def test_gradient_coding_recovers_the_mean_without_its_stragglers(tmp_path, slow):
    s = len(slow)
    problem = Problem(6, samples=1)  # every batch is known
    training = {'gradient_coding': {'stragglers': s}}
    run = simulate(
        tmp_path, 'gradient_coding', problem, training, cluster=coded_cluster(slow), servers=1
    )
    assert_close(run.model, descend(run))
    decoding = run.table('spans').query("operation == 'decode'").iloc[0]
    seconds = (s + 1) * STEP + 2 * MODEL_BYTES / RATE
    assert_seconds(run, seconds + (decoding.end_ns - decoding.start_ns) / 1e9)
    run.assert_bytes(ROUNDS * (6 + 6 - s) * MODEL_BYTES)
    assert run.summary['samples'] == ROUNDS * 6
    assert not warning_kinds(run)


def test_gradient_coding_passes_an_attack_on_to_the_model(tmp_path):
    training = {'gradient_coding': {'stragglers': 0}}
    problem = Problem(6, samples=1)
    run = simulate(tmp_path, 'gradient_coding', problem, training, servers=1, adversary=FLIP_LAST)
    assert_close(run.model, descend(run, lambda g: flipped(g, True).mean(axis=0)))


@pytest.mark.parametrize(('workers', 'attackers'), [(6, []), (6, [0, 5]), (7, [3])])
def test_draco_recovers_the_mean_from_the_majorities(tmp_path, workers, attackers):
    attack = {'adversary': {'workers': {'nodes': attackers, 'attack': 'sign_flip'}}}
    sections = {'cluster': coded_cluster(), 'servers': 1, **(attack if attackers else {})}
    run = simulate(tmp_path, 'draco', Problem(workers, samples=1), 'draco', **sections)
    assert_close(run.model, descend(run))
    voting = run.table('spans').query("operation == 'vote'").iloc[0]
    seconds = -(-workers // 2) * STEP + 2 * MODEL_BYTES / RATE  # the larger of two groups
    assert_seconds(run, seconds + (voting.end_ns - voting.start_ns) / 1e9)
    run.assert_bytes(ROUNDS * 2 * workers * MODEL_BYTES)
    assert run.summary['samples'] == ROUNDS * workers
    assert not warning_kinds(run)


def test_draco_warns_if_attackers_outvote_a_group(tmp_path):
    adversary = {'workers': {'nodes': [0, 1], 'attack': 'sign_flip'}}
    run = simulate(
        tmp_path, 'draco', Problem(6, samples=1), 'draco', servers=1, adversary=adversary
    )
    assert distance(run.model, descend(run)) > 0.01
    assert 'tolerance_exceeded' in warning_kinds(run)


@pytest.mark.parametrize(('factor', 'finished'), [(2, 2), (50, 0)])
def test_dropcompute_stops_a_straggler_at_the_threshold(tmp_path, factor, finished):
    cluster = {
        'device': {'step_time': f'{STEP} s'},
        'stragglers': {'slow_nodes': {'nodes': [0], 'factor': factor}},
    }
    training = {'dropcompute': {'micro_batches': 4, 'threshold': '450 ms'}}
    run = simulate(tmp_path, 'dropcompute', Problem(5), training, cluster=cluster)
    kept = np.array([finished / 4, 1, 1, 1, 1])
    assert_close(run.model, descend(run, lambda gradients: kept @ gradients / 5))
    assert_seconds(run, 0.45 + 2 * 4 / 5 * MODEL_BYTES / RATE)
    run.assert_bytes(ROUNDS * 2 * 4 * MODEL_BYTES)
    assert run.summary['samples'] == ROUNDS * (finished + 16) * 8
    assert run.summary['mean_drop_rate'] == pytest.approx(1 - kept.mean())


@pytest.mark.parametrize(
    ('name', 'variant', 'baseline'),
    [
        ('gradient_coding', 'gradient coding', 'ignore stragglers'),
        ('draco', 'DRACO', 'geometric median'),
    ],
)
def test_redundancy_learns_non_iid_data_without_a_warning(tmp_path, name, variant, baseline):
    results = bosphorus.run(f'methods/{name}', sets=['vary.seed=[1]'], out=tmp_path, progress=False)
    summaries = {run.variant: run.summary for run in results.runs}
    assert summaries[variant]['test_accuracy'] > summaries[baseline]['test_accuracy'] + 0.05
    assert not summaries[variant].get('warnings')
