"""EF-VFL and its baselines against a loop that trains the whole module on one device."""

import runpy
from functools import partial

import pytest

import bosphorus
from bosphorus.plugin import Node
from tests.methods import torch_loops as loops
from tests.methods.folder import plugin_of
from tests.methods.torch_loops import (
    BATCH,
    CLASSES,
    FLOAT,
    ROUNDS,
    SERVER,
    SPEEDS,
    WORKERS,
    nn,
    torch,
    transfer_seconds,
)

pytestmark = loops.marks
CUT = 4
K = 6  # of the 16 values in a batch of embeddings
TOP_K_BYTES = 4 + K * FLOAT + 2  # a count, the values, and a bitmap
TOP_K = {'compression': [{'top_k': {'k': K}}]}
LAYERS = runpy.run_path(plugin_of('ef_vfl'))


class Normalized(nn.Module):
    """Each party has two of the features, and batch normalization."""

    def __init__(self, task=None):
        super().__init__()
        self.bottoms = nn.ModuleList()
        for party in WORKERS:
            self.bottoms.append(LAYERS['Bottom'](nn.Linear(2, CUT), nn.BatchNorm1d(CUT), nn.Tanh()))
            self.bottoms[-1].columns = slice(party, party + 2)
        self.head = LAYERS['Head'](CUT, CLASSES)

    def forward(self, inputs):
        return self.head(*[bottom(inputs) for bottom in self.bottoms])


def top_k(values):
    return values * (values.abs() >= values.abs().flatten().topk(K).values[-1])


@pytest.fixture
def batches(monkeypatch):
    """The samples that the server has used, by round."""
    rows, forward = {}, Node.forward

    def recording(node, *arguments, labels=None):
        if labels is not None:
            rows[node.round] = labels
        return forward(node, *arguments, labels=labels)

    monkeypatch.setattr(Node, 'forward', recording)
    return rows


@pytest.mark.parametrize('options', [{}, TOP_K, TOP_K | {'feedback': False}], ids=str)
def test_ef_vfl_matches_its_loop(tmp_path, batches, options):
    run = loops.Run(
        tmp_path, 'ef_vfl', options, Normalized, partition='shared', cluster=loops.IDEAL
    )
    net = loops.loaded(Normalized(), run.start)
    optimizer = torch.optim.SGD(net.parameters(), **loops.SGD)
    compress = top_k if options else torch.clone
    table = torch.zeros(len(WORKERS), sum(loops.SIZES), CUT).double()
    for rows in batches.values():
        inputs, labels = run.data(SERVER, rows)
        received = []
        for known, bottom in zip(table, net.bottoms, strict=True):
            exact = bottom(inputs)
            estimate = known[rows] + compress(exact.detach() - known[rows])
            if options.get('feedback', True):
                known[rows] = estimate
            received.append(estimate + exact - exact.detach())  # the gradient passes unchanged
        loops.descend(optimizer, loops.cross_entropy(net.head(*received), labels))

    down = FLOAT * BATCH * CUT
    up = TOP_K_BYTES if options else down
    forward = BATCH * loops.forward_flops(net.bottoms[0]) / min(SPEEDS)  # the slowest party
    encoding = 4 * BATCH * CUT / min(SPEEDS) if options else 0  # top-k takes four passes
    head = 3 * BATCH * loops.forward_flops(net.head) / SPEEDS[SERVER]
    run.bytes = ROUNDS * len(WORKERS) * (up + down)
    run.seconds = ROUNDS * (3 * forward + encoding + head)
    run.seconds += ROUNDS * (transfer_seconds(up) + transfer_seconds(down))
    run.assert_weights(loops.flat(net))
    run.assert_statistics(loops.statistics(net))
    run.assert_test_loss(net.eval())
    run.assert_costs()
    assert run.summary['samples'] == ROUNDS * BATCH
    assert not run.summary.get('warnings')


def test_parties_with_different_samples_are_rejected(tmp_path):
    with pytest.raises(bosphorus.ScenarioError, match='partition: shared'):
        loops.Run(tmp_path, 'ef_vfl', {}, Normalized)


def test_an_attack_on_the_labels_of_a_party_is_rejected(tmp_path):
    run = partial(loops.Run, tmp_path, 'ef_vfl', {}, Normalized, partition='shared')
    with pytest.raises(bosphorus.BosphorusError, match='the attack would not reach them'):
        run(attack='label_flip')
