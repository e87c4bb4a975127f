"""Methods that are written with vector arithmetic get the batch-norm statistics of built-ins."""

import numpy as np
import pytest

import bosphorus
from bosphorus.plugin import RoundOptions, Server, algorithm, federated
from tests.simulator.training.conftest import NO_TRACES

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning')]

LR = 0.05
UNITS = 8
ROUNDS = 4
CLIENTS = 3
STEPS = {'local_steps': 3}
ADAM = {'adam': {'lr': 0.01, 'betas': [0.9, 0.99], 'eps': 0.001, 'bias_correction': False}}
MOMENTUM = {'sgd': {'lr': 0.3, 'momentum': 0.9}}


@pytest.fixture
def run(tmp_path):
    def run(training, servers=1, **sgd):
        scenario = {
            'seed': 1,
            'stop': {'rounds': ROUNDS},
            'cluster': {'topology': {'star': {'workers': CLIENTS, 'servers': servers}}},
            'learning': {
                'data': 'digits',
                'partition': {'dirichlet': {'alpha': 0.5}},
                'model': {'mlp': {'hidden': [UNITS], 'batch_norm': True}},
                'optimizer': {'sgd': {'lr': LR, **sgd}},
            },
            'training': training,
            'record': NO_TRACES,
        }
        out = tmp_path / str(len([*tmp_path.iterdir()]))
        [result] = bosphorus.run(scenario, out=out, jobs=1, progress=False).runs
        return {**result.summary, **np.load(result.folder / 'model.npz')}

    return run


def assert_same_model(actual, expected):
    for name in ('parameters', 'statistics'):
        np.testing.assert_allclose(actual[name], expected[name], atol=2e-5, err_msg=name)


def fedadam(node, change, state):
    state['m'] = 0.9 * state.get('m', 0) + 0.1 * change
    state['v'] = 0.99 * state.get('v', 0) + 0.01 * change.value**2
    node.apply(0.01 * state['m'] / (np.sqrt(state['v']) + 0.001))
    yield node.sleep(0)


def fedadam_by_compute(node, change, state):
    m, v = state.get('moments', [node.model * 0] * 2)
    m = yield node.compute(lambda m, change: 0.9 * m + 0.1 * change, m, change)
    v = 0.99 * v + 0.01 * change * change
    state['moments'] = m, v
    step = lambda x, m, v: x + 0.01 * m / (np.sqrt(v) + 0.001)
    node.model = yield node.compute(step, node.model, m, v)


def fedavgm(node, change, state):
    state['m'] = 0.9 * state.get('m', 0) + change
    node.apply(state['m'], factor=0.3)
    yield node.sleep(0)


def fedavgm_by_pseudo_gradient(node, change, state):
    state['m'] = 0.9 * state.get('m', node.model * 0) - change
    node.model = node.model - 0.3 * state['m']
    yield node.sleep(0)


def fedavgm_by_heavy_ball(node, change, state):
    before = node.model
    node.model = before + 0.3 * change + 0.9 * (before - state.get('previous', before))
    state['previous'] = before
    yield node.sleep(0)


def fedavgm_in_numpy(node, change, state):
    state['m'] = 0.9 * state.get('m', 0) + change.value
    node.apply(change * 0 + 0.3 * state['m'])
    yield node.sleep(0)


@pytest.mark.parametrize(
    ('step', 'optimizer'),
    [
        (fedadam, ADAM),
        (fedadam_by_compute, ADAM),
        (fedavgm, MOMENTUM),
        (fedavgm_by_pseudo_gradient, MOMENTUM),
        (fedavgm_by_heavy_ball, MOMENTUM),
        (fedavgm_in_numpy, MOMENTUM),
    ],
)
def test_a_server_step_equals_the_server_optimizer(run, step, optimizer):
    @federated(RoundOptions)
    def mine(node, options):
        server = Server(node, options)
        state = {}
        for _ in node.rounds():
            updates = yield server.collect(model=node.model)
            yield step(node, (yield server.average(updates)), state)

    options = STEPS | {'clients_per_round': 2}
    expected = run({'fedavg': options | {'server_optimizer': optimizer}})
    assert_same_model(run({mine: options}), expected)


def averaging_models(step, start=lambda own, shared: shared, *, by_hand=False):
    def client(node, options):
        own = node.initial
        while node.running:
            task = yield node.receive('task')
            own = yield node.train(start(own, task.model))
            node.reply(task, 'update', model=own)

    @federated(RoundOptions, client=client)
    def mine(node, options):
        server = Server(node, options)
        for _ in node.rounds():
            updates = yield server.collect(model=node.model)
            if by_hand:
                step(node, sum(update.model for update in updates) / len(updates))
            else:
                step(node, (yield server.average(updates, 'model')))

    return {mine: STEPS | {'weighting': 'uniform'}}


def subtract_pseudo_gradient(node, mean):
    node.model = node.model - 0.3 * (node.model - mean)


def subtract_momentum(node, mean):
    velocity = node.model - mean
    if 'velocity' in node.memory:
        velocity = velocity + 0.9 * node.memory['velocity']
    node.memory['velocity'] = velocity
    node.model = node.model - 0.3 * velocity


@pytest.mark.parametrize('by_hand', [False, True])
@pytest.mark.parametrize(
    ('step', 'optimizer'),
    [
        (subtract_pseudo_gradient, {'sgd': {'lr': 0.3}}),
        (lambda node, mean: node.apply(mean - node.model, factor=0.3), {'sgd': {'lr': 0.3}}),
        (subtract_momentum, MOMENTUM),
    ],
)
def test_a_step_toward_a_mean_of_models_equals_the_server_optimizer(run, step, optimizer, by_hand):
    expected = run({'fedavg': STEPS | {'weighting': 'uniform', 'server_optimizer': optimizer}})
    assert_same_model(run(averaging_models(step, by_hand=by_hand)), expected)


def test_a_step_toward_the_only_model_of_a_round_equals_the_server_optimizer(run):
    [(mine, options)] = averaging_models(subtract_pseudo_gradient).items()
    options |= {'clients_per_round': 1}
    expected = run({'fedavg': options | {'server_optimizer': {'sgd': {'lr': 0.3}}}})
    assert_same_model(run({mine: options}), expected)


@pytest.mark.parametrize('pull', [lambda w, x: w - 0.2 * (w - x), lambda w, x: 0.8 * w + 0.2 * x])
def test_the_center_of_elastic_averaging_is_a_mix(run, pull):
    def mix(node, mean):
        if node.round == 1:  # all clients start from the center, as in FedAvg
            subtract_pseudo_gradient(node, mean)
        else:
            node.model = 0.7 * node.model + 0.3 * mean

    expected = run(averaging_models(mix, pull))
    assert_same_model(run(averaging_models(subtract_pseudo_gradient, pull)), expected)


@pytest.mark.parametrize('lr', [0.1, 0.5])
def test_noloco_warns_if_its_learning_rate_holds_back_the_statistics(run, lr):
    kinds = run({'noloco': {'inner_steps': 2, 'lr': lr}}, 0).get('warning_kinds', ())
    assert ('detached_statistics' in kinds) == (lr == 0.1)


def test_parts_of_a_step_that_are_applied_one_by_one_count_as_their_sum(run):
    @federated(RoundOptions)
    def mine(node, options):
        server = Server(node, options)
        for _ in node.rounds():
            for update in (yield server.collect(model=node.model)):
                node.apply(update.change * np.ones(len(node.model)) / CLIENTS)

    assert_same_model(run({mine: STEPS}), run({'fedavg': STEPS | {'weighting': 'uniform'}}))


def averaging(client):
    @federated(RoundOptions, client=client)
    def mine(node, options):
        server = Server(node, options)
        for _ in node.rounds():
            updates = yield server.collect(model=node.model)
            node.apply((yield server.average(updates)))

    return {mine: STEPS}


LOCAL_STEPS = {
    'one term': lambda _, w, g, mu, x: w - LR * (g + mu * (w - x)),
    'expanded': lambda _, w, g, mu, x: w - LR * (g + mu * w - mu * x),
    'anchor first': lambda _, w, g, mu, x: w - LR * (g - mu * x + mu * w),
    'two terms': lambda _, w, g, mu, x: w - LR * g - LR * mu * (w - x),
    'optimize': lambda node, w, g, mu, x: node.optimize(w, mu * (w - x) + g, None)[0],
}


@pytest.mark.parametrize(
    ('step', 'momentum'), [*((name, 0) for name in LOCAL_STEPS), ('one term', 0.9)]
)
def test_a_local_loop_equals_fedprox(run, step, momentum):
    mu = 0 if momentum else 0.5

    def client(node, options):
        while node.running:
            task = yield node.receive('task')
            w = task.model
            velocity = 0
            for _ in range(node.steps):
                velocity = momentum * velocity + (yield node.gradient(w))
                w = LOCAL_STEPS[step](node, w, velocity, mu, task.model)
            node.reply(task, 'update', change=w - task.model)

    expected = run({'fedprox': STEPS | {'mu': mu}}, momentum=momentum)
    assert_same_model(run(averaging(client)), expected)


def stepping(step):
    def client(node, options):
        while node.running:
            task = yield node.receive('task')
            w = task.model
            for _ in range(node.steps):
                w = step(node, w, (yield node.gradient(w)))
            node.reply(task, 'update', change=w - task.model)

    return client


@pytest.mark.parametrize(
    'step', [lambda _, w, g: w - LR * g, lambda node, w, g: node.optimize(w, g, None)[0]]
)
def test_the_error_about_weight_decay_shows_a_form_that_equals_the_optimizer(run, step):
    with pytest.raises(bosphorus.BosphorusError, match=r'g \+ wd \* w\.value'):
        run(averaging(stepping(lambda node, w, g: step(node, w, g + 0.1 * w))))
    actual = run(averaging(stepping(lambda node, w, g: step(node, w, g + 0.1 * w.value))))
    assert_same_model(actual, run({'fedavg': STEPS}, weight_decay=0.1))
    assert 'detached_statistics' not in actual.get('warning_kinds', ())


def test_weight_decay_warns_if_the_server_adds_the_change_itself(run):
    @federated(RoundOptions, client=stepping(lambda _, w, g: w - LR * (g + 0.1 * w)))
    def mine(node, options):
        server = Server(node, options)
        for _ in node.rounds():
            node.model += yield server.average((yield server.collect(model=node.model)))

    assert 'g + wd * w.value' in str(run({mine: STEPS})['warnings'])


@pytest.mark.parametrize('is_applied', [False, True])
def test_a_decayed_change_warns_only_if_it_reaches_a_model(run, is_applied):
    @algorithm
    def mine(node):
        for _ in node.rounds():
            x = node.model
            w = x - LR * ((yield node.gradient(x)) + 0.1 * x)
            node.metric('drift', np.linalg.norm((w - x).value))
            node.model = yield node.all_reduce(x - 0.5 * (x - w) if is_applied else w)

    assert ('detached_statistics' in run(mine, 0).get('warning_kinds', ())) == is_applied


def test_the_momentum_of_an_asynchronous_server_equals_the_server_optimizer(run):
    def worker(node):
        while node.running:
            task = yield node.receive('model')
            node.reply(task, change=(yield node.train(task.model, 2)) - task.model)

    @algorithm(worker=worker, asynchronous=True)
    def mine(node, *, by_hand: bool = False):
        node.assign(node.workers, model=node.model)
        velocity = 0
        while node.running:
            message = yield node.receive('change')
            velocity = 0.9 * velocity + message.change
            node.apply(velocity if by_hand else message.change)
            node.updated()
            node.assign(message.source, model=node.model)

    expected = run({mine: {'server_optimizer': {'sgd': {'lr': 1, 'momentum': 0.9}}}})
    assert_same_model(run({mine: {'by_hand': True}}), expected)


def test_both_ways_to_write_a_running_mean_of_models_agree(run):
    @algorithm
    def mine(node, *, by_difference: bool = False):
        mean = node.model
        for count in node.rounds():
            node.model = yield node.all_reduce((yield node.train(node.model, 2)))
            if by_difference:
                node.scored = mean = mean + (node.model - mean) / count
            else:
                node.scored = mean = mean * (1 - 1 / count) + node.model / count

    assert_same_model(run({mine: {'by_difference': True}}, 0), run(mine, 0))


@pytest.mark.parametrize('keeps_head', [False, True])
def test_a_mix_by_a_mask_equals_put(run, keeps_head):
    def mixing(mix):
        def client(node, options):
            own = node.initial
            head = node.layers[node.head_layers[0]]
            mask = (np.arange(len(own)) >= head.start) == keeps_head
            while node.running:
                task = yield node.receive('task')
                own = yield node.train(mix(own, task.model, mask))
                node.reply(task, 'update', change=own - task.model)

        return averaging(client)

    expected = run(mixing(lambda own, shared, mask: shared.put(mask, own[mask])))
    assert_same_model(run(mixing(lambda own, shared, mask: own * mask + shared * ~mask)), expected)


BODY = 64 * UNITS + 3 * UNITS
HEAD = 10 * UNITS + 10
PARTS = [(slice(0, BODY), BODY + 2 * UNITS), (slice(BODY, None), HEAD)]


@pytest.mark.parametrize(('part', 'numbers'), PARTS)
def test_a_slice_pays_for_the_statistics_of_its_layers(run, part, numbers):
    def client(node, options):
        while node.running:
            task = yield node.receive('task')
            node.reply(task, 'update', change=((yield node.train(task.model)) - task.model)[part])

    @algorithm
    def reducing(node):
        for _ in node.rounds():
            node.apply((yield node.all_reduce((yield node.gradient(node.model))[part])))

    assert run(averaging(client))['bytes_up'] == pytest.approx(ROUNDS * CLIENTS * 4 * numbers)
    assert run(reducing, 0)['bytes'] == pytest.approx(ROUNDS * 2 * (CLIENTS - 1) * 4 * numbers)


@pytest.mark.parametrize('part', [slice(None), slice(BODY, None)])
def test_reduce_scatter_and_all_gather_equal_all_reduce(run, part):
    @algorithm
    def mine(node, *, scatters: bool = False):
        for _ in node.rounds():
            change = ((yield node.train(node.model, 2)) - node.model)[part]
            if scatters:
                shard = yield node.reduce_scatter(change)
                for message in (yield node.all_gather(shard=shard)):
                    node.apply(message.shard)
            else:
                node.apply((yield node.all_reduce(change)))

    actual = run({mine: {'scatters': True}}, 0)
    expected = run(mine, 0)
    assert_same_model(actual, expected)
    assert actual['bytes'] == pytest.approx(expected['bytes'])
