"""The report's section on the clients of federated runs."""

import numpy as np
import pytest

from bosphorus.analysis.figures.clients import accuracy_by_epsilon, updates_by_client
from bosphorus.analysis.figures.style import panel
from bosphorus.analysis.groups import Group
from bosphorus.analysis.metrics.clients import client_accuracies, label_counts, updates_per_client
from bosphorus.analysis.reading.load import load
from bosphorus.simulator.api import run

SCENARIO = """
name: clients
stop: {rounds: 3}
cluster:
  topology: {star: {clients: 12, servers: 1}}
  device: {speed: 100 kflop/s}
  stragglers: {slow_nodes: {nodes: [0, 1, 2], factor: 100}}
learning:
  data: {blobs: {samples: 300, classes: 3}}
  partition: {labels_per_worker: {k: 1}}
  model: linear
  optimizer: sgd
training: {fedavg: {clients_per_round: 6, deadline: 100 ms}}
variants:
  plain: {}
  z=1: {training: {fedavg: {privacy: {clip: 1, noise_multiplier: 1}}}}
  z=4: {training: {fedavg: {privacy: {clip: 1, noise_multiplier: 4}}}}
"""


@pytest.fixture(scope='module')
def results(tmp_path_factory):
    pytest.importorskip('dp_accounting')
    folder = tmp_path_factory.mktemp('clients')
    (folder / 'clients.yaml').write_text(SCENARIO)
    return run(folder / 'clients.yaml', out=folder, progress=False)


@pytest.fixture(scope='module')
def groups(results):
    runs = load(results.folders).runs
    return [Group(one.variant, (one,), index) for index, one in enumerate(runs)]


def test_per_client_values_agree_with_the_summary(groups):
    plain = groups[0].first
    updates = updates_per_client(plain)
    assert (len(updates), updates.sum()) == (12, plain.summary['used_updates'])
    assert np.mean(updates > 0) == plain.summary['participation_share'] <= 9 / 12
    assert client_accuracies(plain).mean() == pytest.approx(plain.summary['client_accuracy'])
    assert ((label_counts(plain) > 0).sum(axis=1) == 1).all()


def test_client_figures_show_the_per_client_values(groups):
    [line] = updates_by_client(panel()[1], groups[:1]).lines
    assert line.get_ydata()[[0, -1]].tolist() == [0, updates_per_client(groups[0].first).max()]
    summary = groups[1].first.summary
    dot = accuracy_by_epsilon(panel()[1], groups[1:]).lines[0]
    assert dot.get_xydata().tolist() == [[summary['epsilon'], summary['test_accuracy']]]


@pytest.mark.slow
def test_report_has_a_clients_section(results, tmp_path):
    page = results.report(tmp_path / 'report.html').read_text()
    titles = ['Accuracy per client', 'Samples per worker and class', 'Accuracy versus epsilon']
    for text in [*titles, 'Participation', 'worst tenth', 'wasted work', 'uploaded', 'downloaded']:
        assert text in page
