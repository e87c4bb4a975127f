"""Split models with `holds` and `node.forward`, against PyTorch's training of the whole module."""

from collections import OrderedDict
from copy import deepcopy

import numpy as np
import pytest
from numpy.testing import assert_allclose

import bosphorus
from bosphorus.plugin import algorithm

torch = pytest.importorskip('torch')
nn = torch.nn
cross_entropy = nn.functional.cross_entropy
pytestmark = [
    pytest.mark.torch,
    pytest.mark.slow,
    pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning'),
]

ROUNDS = 4
SAMPLES = 24
CUT = 5
SGD = {'lr': 0.1, 'momentum': 0.5}
SPEED = 1e6  # FLOP/s
RATE = 1e6  # bytes per second
LATENCY = 2e-3  # of a route
Y = np.arange(2 * SAMPLES) % 3
X = (2 + np.random.default_rng(0).standard_normal((len(Y), 6)) + np.eye(3, 6)[Y]).astype('f4')
INPUTS, LABELS = torch.tensor(X[:SAMPLES]), torch.tensor(Y[:SAMPLES])


def block(inputs, outputs):
    return nn.Sequential(nn.Linear(inputs, outputs), nn.BatchNorm1d(outputs), nn.Tanh())


def chain(**parts):
    return nn.Sequential(OrderedDict(parts))


@pytest.fixture
def net():
    return chain(body=block(6, CUT), head=nn.Sequential(*block(CUT, 4), nn.Linear(4, 3)))


@pytest.fixture
def run(tmp_path):
    def run(program, net, *, clients=1, cluster=(), learning=(), **sections):
        scenario = {
            'stop': {'rounds': ROUNDS},
            'cluster': {
                'topology': {'star': {'clients': clients, 'servers': 1}},
                'link': {'bandwidth': f'{RATE} B/s', 'latency': '1 ms'},
                'transport': 'ideal',
                'device': {'speed': f'{SPEED} flop/s'},
                **dict(cluster),
            },
            'learning': {
                'data': (X[:SAMPLES], Y[:SAMPLES], X[SAMPLES:], Y[SAMPLES:]),
                'partition': 'consecutive',
                'model': net,
                'batch_size': 'full',
                'optimizer': {'sgd': SGD},
                **dict(learning),
            },
            'training': program,
            **sections,
        }
        return bosphorus.run(scenario, out=tmp_path, progress=False)

    return run


def step(net, optimizers, rows=slice(None)):
    net.zero_grad()
    cross_entropy(net(INPUTS[rows]), LABELS[rows]).backward()
    for optimizer in optimizers:
        optimizer.step()


def sgd(module):
    return torch.optim.SGD(module.parameters(), **SGD)


def assert_same_model(results, net):
    weights = nn.utils.parameters_to_vector(net.parameters()).detach()
    statistics = torch.cat([buffer for buffer in net.buffers() if buffer.is_floating_point()])
    with np.load(results.folders[0] / 'model.npz') as saved:
        assert_allclose(saved['parameters'], weights, atol=2e-5)
        assert_allclose(saved['statistics'], statistics, atol=2e-5)
    loss = cross_entropy(net.eval()(torch.tensor(X[SAMPLES:])), torch.tensor(Y[SAMPLES:]))
    assert results.runs[0].summary['test_loss'] == pytest.approx(loss.item(), rel=1e-4)


def gradient_seconds(net):
    """Return the time of both passes of all samples."""
    layers = [layer for layer in net.modules() if isinstance(layer, nn.Linear)]
    return 3 * SAMPLES * sum(2 * layer.weight.numel() for layer in layers) / SPEED


def taking_turns(node):
    body = node.layers['body']
    for round_ in node.rounds():
        if round_ > 1 or node.number > 0:
            node.model = node.model.put(body, (yield node.receive('body')).body)
        batch = node.next_batch()
        cut = yield node.forward('body', batch)
        reply = yield node.ask(node.servers[0], 'cut', cut=cut.output, rows=batch.indices)
        gradient, _ = yield cut.backward(reply.upstream)
        node.apply(gradient)
        node.send(node.workers[(node.number + 1) % len(node.workers)], body=node.model[body])


def serve_head(node):
    while node.running:
        request = yield node.receive('cut')
        loss = yield node.forward('head', request.cut, labels=request.rows)
        gradient, [upstream] = yield loss.backward()
        node.apply(gradient)
        node.reply(request, upstream=upstream)


def splitnn(**holds):
    holds = {'worker': 'body', 'server': 'head'} | holds
    return algorithm(worker=taking_turns, holds=holds)(serve_head)


def test_splitnn_equals_its_loop(run, net):
    results = run(splitnn(), deepcopy(net), clients=2)
    head, bodies = sgd(net.head), [sgd(net.body), sgd(net.body)]  # a client keeps its momentum
    for _ in range(ROUNDS):
        for body, rows in zip(bodies, np.split(np.arange(SAMPLES), 2), strict=True):
            step(net, [head, body], rows)
    assert_same_model(results, net)
    summary = results.runs[0].summary
    assert summary['samples'] == ROUNDS * SAMPLES
    exchange = 2 * LATENCY + SAMPLES / 2 * (2 * 4 * CUT + 8) / RATE
    handover = LATENCY + 4 * (6 + 3 + 2) * CUT / RATE
    seconds = ROUNDS * (gradient_seconds(net) + 2 * exchange + 2 * handover) - handover
    assert summary['simulated_seconds'] == pytest.approx(seconds)


def both_ends(node):
    [server] = node.servers
    for _ in node.rounds():
        batch = node.next_batch()
        first = yield node.forward('body', batch)
        reply = yield node.ask(server, 'forward', values=first.output)
        loss = yield node.forward('head', reply.values, labels=batch)
        gradient, [upstream] = yield loss.backward()
        node.apply(gradient)
        reply = yield node.ask(server, 'backward', values=upstream)
        gradient, _ = yield first.backward(reply.values)
        node.apply(gradient)


@algorithm(worker=both_ends, holds={'worker': ('body', 'head'), 'server': 'middle'})
def u_shaped(node):
    while node.running:
        request = yield node.receive('forward')
        middle = yield node.forward('middle', request.values)
        node.reply(request, values=middle.output)
        request = yield node.receive('backward')
        gradient, [upstream] = yield middle.backward(request.values)
        node.apply(gradient)
        node.reply(request, values=upstream)


def test_a_u_shaped_split_equals_its_loop(run):
    head = nn.Sequential(nn.BatchNorm1d(CUT, affine=False), nn.Linear(CUT, 3))
    net = chain(body=block(6, CUT), middle=block(CUT, CUT), head=head)
    results = run(u_shaped, deepcopy(net))
    optimizer = sgd(net)
    for _ in range(ROUNDS):
        step(net, [optimizer])
    assert_same_model(results, net)
    summary = results.runs[0].summary
    assert summary['samples'] == ROUNDS * SAMPLES
    seconds = gradient_seconds(net) + 4 * (LATENCY + 4 * SAMPLES * CUT / RATE)
    assert summary['simulated_seconds'] == pytest.approx(ROUNDS * seconds)


def test_a_backward_pass_has_the_dropout_of_its_forward_pass(run):
    masks = []

    @algorithm
    def program(node):
        ones = np.ones((1, 64), 'f4')
        for _ in node.rounds():
            first = yield node.forward('middle', ones)
            second = yield node.forward('middle', ones)
            for result in (second, first):  # only the second still has its graph
                gradient, _ = yield result.backward(ones)
                masks.append([result.output.value != 0, gradient.value[-64:] != 0])

    middle = nn.Sequential(nn.Linear(64, 64), nn.Dropout(0.5))
    run(program, chain(body=nn.Linear(6, 64), middle=middle, head=nn.Linear(64, 3)))
    forward, backward = np.swapaxes(masks, 0, 1)
    assert (forward == backward).all()
    assert len(np.unique(forward, axis=0)) == 2 * ROUNDS


@pytest.mark.parametrize(
    ('holds', 'settings', 'message'),
    [
        ({'server': 'tail'}, {}, "found 'tail'"),
        ({'server': 'head.0'}, {}, "No node holds the layer 'head.1'"),
        ({'server': 'body', 'worker': 'head'}, {}, "holds only 'head', but runs 'body'"),
        ({}, {'learning': {'simulate_as': 'resnet50'}}, 'Remove `learning.simulate_as`'),
        (
            {},
            {'cluster': {'faults': [{'crash': {'devices': [0], 'at': '1 ms'}}]}},
            "would lose the submodule 'body'",
        ),
    ],
)
def test_an_impossible_split_is_rejected(run, net, holds, settings, message):
    with pytest.raises(bosphorus.BosphorusError, match=message):
        run(splitnn(**holds), net, **settings)


def test_worker_momentum_is_rejected(run, net):
    with pytest.raises(bosphorus.BosphorusError, match='`worker_momentum` does not apply'):
        run({splitnn(): {'worker_momentum': 0.9}}, net)


def test_the_passes_of_a_rushing_attacker_take_no_time(run, net):
    rushing = {'workers': {'nodes': [0], 'attack': 'rush'}}
    honest, attacked = (
        run(splitnn(), net, clients=2, **sections).runs[0].summary['simulated_seconds']
        for sections in ({}, {'adversary': rushing})
    )
    assert honest - attacked == pytest.approx(ROUNDS * gradient_seconds(net.body) / 2)


def test_submodules_that_share_weights_are_rejected(run):
    net = chain(body=nn.Linear(6, 6), head=nn.Sequential(nn.Linear(6, 6), nn.Linear(6, 3)))
    net.head[0].weight = net.body.weight
    with pytest.raises(bosphorus.BosphorusError, match='shares weights'):
        run(splitnn(), net)


def test_a_module_with_its_own_step_is_rejected(run, net):
    def own_step(module, batch):
        return cross_entropy(module(batch[0]), batch[1])

    with pytest.raises(bosphorus.BosphorusError, match='has its own step'):
        run(splitnn(), bosphorus.plugin.Trainable(net, step=own_step))


def test_a_call_that_trains_running_statistics_is_rejected(run, net):
    def differentiate(module, batch):
        loss = cross_entropy(module.train()(batch[0]), batch[1])
        return torch.autograd.grad(loss, [*module.parameters()])

    @algorithm
    def program(node):
        yield node.call(differentiate, node.model, node.next_batch())

    with pytest.raises(bosphorus.BosphorusError, match=r'`node\.forward`'):
        run(program, net)


def applied_by_layer(node, gradient, _):
    for part in node.layers.values():
        node.apply(gradient[part])


def optimized_by_part(node, gradient, states):
    for name in ('body', 'head'):
        part = node.layers[name]
        weights, states[name] = node.optimize(node.model[part], gradient[part], states.get(name))
        node.model = node.model.put(part, weights)


@pytest.mark.parametrize('update', [applied_by_layer, optimized_by_part])
def test_a_step_in_slices_counts_its_batch_once_per_layer(run, net, update):
    @algorithm
    def program(node):
        states = {}
        for _ in node.rounds():
            update(node, (yield node.gradient(node.model)), states)

    results = run(program, deepcopy(net))
    optimizer = sgd(net)
    for _ in range(ROUNDS):
        step(net, [optimizer])
    assert_same_model(results, net)
