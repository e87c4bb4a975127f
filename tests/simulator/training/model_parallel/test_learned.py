"""The learned placement: gradients against differences, and that it learns what can be learned."""

from dataclasses import replace

import networkx as nx
import numpy as np
import pytest

from bosphorus.simulator.cluster.cluster import Devices
from bosphorus.simulator.cluster.networking.network import Network
from bosphorus.simulator.diagnostics.errors import PlacementError
from bosphorus.simulator.placement import Executor, OperationGraph, Platform, Problem
from bosphorus.simulator.placement.generators import layered
from bosphorus.simulator.registry import OPERATION_GRAPHS
from bosphorus.simulator.training.algorithms.workloads.learned_placement import (
    FORBIDDEN_LOGIT,
    Policy,
    features,
    group_operations,
    learned,
    random_search,
)


def problem_of(graph, *, hosts=4, bandwidth=1e9, memory=np.inf, watch=None):
    network = Network.of(nx.complete_graph(hosts), hosts=hosts, bandwidth=bandwidth, latency=0.0)
    speed = np.linspace(1e10, 4e10, hosts)
    devices = Devices(speed, speed, np.full(hosts, memory))
    problem = Problem(graph, Platform.of(network, devices))
    executor = Executor(problem, network, sharing='none')
    return replace(problem, seconds=executor.seconds, watch=watch), executor


@pytest.fixture
def policy():
    scores = np.tile(np.log([1.0, 2.0, 3.0]), (5, 1))
    scores[2, 0] = FORBIDDEN_LOGIT
    return Policy(np.random.default_rng(0).standard_normal((5, 4)), scores, 6, entropy=0.1)


def noise(rng, count):
    return rng.gumbel(size=(count, 5, 3))


def test_the_policy_gradient_matches_likelihood_and_entropy(policy):
    rng = np.random.default_rng(1)
    parameters = 3 * policy.network.init(rng).astype(float)
    devices = policy.sample(parameters, noise(rng, 2))
    samples = policy.samples(devices, np.array([0.5, -1.0]))

    def found(at):
        return policy.network.losses_and_gradients(at[None], *samples)

    gradient = found(parameters).gradients[0]
    for k in rng.choice(policy.network.dimension, 60, replace=False):
        step = np.zeros(policy.network.dimension)
        step[k] = 1e-5
        slope = (found(parameters + step).losses[0] - found(parameters - step).losses[0]) / 2e-5
        assert gradient[k] == pytest.approx(slope, rel=1e-4, abs=1e-7)


def test_batched_sampling_equals_sequential_sampling(policy):
    rng = np.random.default_rng(2)
    parameters, luck = policy.network.init(rng) * 10.0, noise(rng, 500)
    devices, one_by_one = policy.sample(parameters, luck), np.zeros((500, 5), int)
    for group in range(5):
        scores = policy.network.outputs(parameters[None], policy.inputs(one_by_one))[0, :, group]
        one_by_one[:, group] = (scores + luck[:, group]).argmax(axis=1)
    np.testing.assert_array_equal(devices, one_by_one)


def test_the_initial_policy_samples_devices_in_proportion_to_speed(policy):
    rng = np.random.default_rng(2)
    devices = policy.sample(policy.network.init(rng), noise(rng, 500))
    assert not (devices[:, 2] == 0).any()
    assert np.mean(devices[:, 0] == 2) == pytest.approx(0.5, abs=0.12)


def test_operations_form_few_groups_with_finite_features():
    graph = layered(np.random.default_rng(0), levels=6, width=6, colocated=0.3)
    problem, _ = problem_of(graph)
    group = group_operations(problem, 8)
    assert group.max() + 1 <= 8
    told = features(problem, group)
    assert np.isfinite(told).all()
    assert len(told) == group.max() + 1


@pytest.mark.slow
@pytest.mark.parametrize('seed', [1, 3])
def test_no_group_has_much_more_than_its_share_of_the_work(seed):
    # joined by the heaviest edges alone, one group would get nearly all of these graphs
    graph = OPERATION_GRAPHS['encoder_decoder'](np.random.default_rng(seed))
    problem, _ = problem_of(graph)
    group = group_operations(problem, 64)
    work = np.bincount(group[problem.unit], graph.flops)
    assert len(work) == 64
    assert work.max() < 4 * work.mean()


def test_operations_without_work_are_grouped_too():
    problem, _ = problem_of(OperationGraph(list('abcdef'), 0.0, 0.0, 1.0, [0, 1], [1, 2]))
    assert group_operations(problem, 2).max() + 1 == 2


@pytest.mark.slow
def test_learned_placement_beats_random_search_with_large_tensors():
    curve = []
    graph = layered(np.random.default_rng(3), levels=6, width=5, output=1e10)
    problem, executor = problem_of(graph, watch=lambda count, told: curve.append((count, told)))
    budget = {'executions': 500, 'groups': 30}
    place = learned(problem, np.random.default_rng(0), units=16, **budget)
    assert executor.count == 500
    trials = [told['trial_seconds'] for _, told in curve]
    assert np.mean(trials[-5:]) < 0.8 * np.mean(trials[:5])
    assert curve[-1][1]['best_seconds'] == problem.seconds(place)
    other = random_search(problem, np.random.default_rng(0), **budget)
    assert problem.seconds(place) < problem.seconds(other)


def test_the_same_seed_learns_the_same_placement():
    graph = layered(np.random.default_rng(0), levels=3, width=3)
    problem, _ = problem_of(graph)
    places = [learned(problem, np.random.default_rng(5), executions=25, units=4) for _ in range(2)]
    np.testing.assert_array_equal(*places)


@pytest.mark.parametrize('place', [learned, random_search])
def test_learned_placement_reports_when_no_placement_fits(place):
    graph = OperationGraph(list('abcd'), 1e9, 10.0, 0.0, [], [])
    problem, _ = problem_of(graph, hosts=2, memory=19.0)
    with pytest.raises(PlacementError, match='None of the 20 sampled placements fits into memory'):
        place(problem, np.random.default_rng(0), executions=20)
