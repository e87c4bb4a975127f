"""The travel times that predictions, checks and timing attacks use."""

import networkx as nx
import numpy as np
import pytest

from bosphorus.simulator.cluster.networking.network import Network
from bosphorus.simulator.training.basics.run_info import RunInfo


@pytest.mark.parametrize('position', [0, 1, 2])
def test_a_message_to_its_own_device_takes_no_time(position):
    line = Network.of(nx.path_graph(3), hosts=3, bandwidth=1e6, latency=1e-3)
    info = RunInfo(workers=3, network=line)
    source, target = np.insert([0, 2], position, 1), np.insert([2, 1], position, 1)
    latency, transfer = info.travel(source, target, np.full(3, 4000.0))
    assert latency == pytest.approx(np.insert([2e-3, 1e-3], position, 0))
    assert transfer == pytest.approx(np.insert([4e-3, 4e-3], position, 0))
    alone = info.lone_transfer_seconds(source, target, 4000.0)
    assert alone == pytest.approx(np.insert([6e-3, 5e-3], position, 0))
