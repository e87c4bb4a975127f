"""Who holds which part of a model that is held more than once."""

import networkx as nx
import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from bosphorus.simulator.registry import TOPOLOGIES
from bosphorus.simulator.training.algorithms.parallel.parts import check_grid, grid_of
from bosphorus.simulator.training.basics.run_info import RunInfo


def info(**options):
    graph = TOPOLOGIES['gpu_nodes'](**options)
    return RunInfo(workers=options['workers'], graph=graph)


@given(st.integers(1, 4), st.integers(1, 4), st.booleans())
def test_each_worker_holds_one_part_of_one_replica(replicas, width, together):
    place = info(workers=replicas * width, gpus_per_node=width)
    grid = grid_of(place, (), width, parts_together=together)
    assert grid.shape == (replicas, width)
    assert sorted(grid.ravel().tolist()) == list(range(replicas * width))
    assert not list(check_grid(place, grid.ravel().tolist(), width, 'degree', 'teams'))


def test_the_grid_groups_workers_that_are_close_in_the_topology():
    place = info(workers=6, gpus_per_node=3)
    group_of = nx.get_node_attributes(place.graph, 'group')
    rows = grid_of(place, (), 3, parts_together=True).tolist()
    columns = grid_of(place, (), 2, parts_together=False).T.tolist()
    for members in (rows, columns):
        assert all(len({group_of[node] for node in group}) == 1 for group in members)


def test_the_grid_keeps_an_explicit_device_order():
    order = [3, 1, 0, 2]
    for together, wanted in ((True, [[3, 1], [0, 2]]), (False, [[3, 0], [1, 2]])):
        grid = grid_of(info(workers=4, gpus_per_node=4), order, 2, parts_together=together)
        np.testing.assert_array_equal(grid, wanted)


@pytest.mark.parametrize('devices', [[0, 1], [0, 1, 2, 2], [0, 1, 2, 7], [0, 1, 2, 3, 3]])
def test_a_device_order_that_omits_a_worker_is_rejected(devices):
    [error] = check_grid(info(workers=4, gpus_per_node=4), devices, 2, 'stages', 'pipelines')
    assert error == f'devices: Expected each of the 4 workers exactly once, found {devices}.'


def test_workers_that_do_not_divide_into_teams_are_rejected():
    [error] = check_grid(info(workers=4, gpus_per_node=4), [], 3, 'degree', 'teams')
    assert error.startswith('4 workers cannot be divided into teams of 3 devices. Set `degree`')
