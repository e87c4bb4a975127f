"""Batches, epochs, proximal terms, layers and held-out data, checked against plain NumPy."""

from functools import partial

import numpy as np
import pytest

from bosphorus.plugin import algorithm, sgd
from bosphorus.simulator.diagnostics.errors import AlgorithmError, DataError
from bosphorus.simulator.learning.data.shipped import digits
from bosphorus.simulator.learning.models.mlp import mlp
from bosphorus.simulator.learning.samples.held_out import hold_out
from bosphorus.simulator.seeds import Seeds
from bosphorus.simulator.training.runtime.data import LocalData


def gradient_by_hand(learning, parameters, rows):
    """Return the gradient of softmax regression."""
    inputs = learning.data.train.inputs[rows].reshape(len(rows), -1).astype(float)
    targets = learning.data.train.targets[rows]
    classes = learning.data.task.outputs
    weights = parameters[:-classes].reshape(-1, classes)
    scores = np.exp(inputs @ weights + parameters[-classes:])
    errors = scores / scores.sum(axis=1, keepdims=True) - np.eye(classes)[targets]
    return np.concatenate([(inputs.T @ errors).ravel(), errors.sum(axis=0)]) / len(rows)


@pytest.fixture
def once(play):
    """Run a generator on worker 0; return its result and the run's `Learning`."""

    def once(steps, **world):
        results = []

        def program(node):
            for _ in node.rounds():
                results.append((yield from steps(node)) if node.id == 0 else None)
                yield node.sleep(1)

        runtime = play(program, stop={'rounds': 1}, **world)
        return next(filter(None, results)), runtime.experiment.learning

    return once


def test_two_models_see_the_same_batch(once):
    def steps(node):
        batch = node.next_batch()
        models = node.model, node.model * 0.5
        first = yield node.gradient(models[0], batch)
        second = yield node.gradient(models[1], batch)
        return batch, models, (first, second), node.batch_size

    (batch, models, gradients, size), learning = once(steps)
    assert len(batch) == size
    assert np.isin(batch.indices, learning.shards[0]).all()
    for model, gradient in zip(models, gradients, strict=True):
        expected = gradient_by_hand(learning, model.value, batch.indices)
        np.testing.assert_allclose(gradient.value, expected, atol=1e-5)


def test_a_batch_keeps_its_dropout_mask(once):
    def steps(node):
        batch = node.next_batch()
        return (yield node.gradient(node.model, batch)), (yield node.gradient(node.model, batch))

    (first, second), _ = once(steps, model=partial(mlp, hidden=[8], dropout=0.5))
    assert np.array_equal(first.value, second.value)


def test_the_full_gradient_covers_the_shard_and_costs_accordingly(once):
    def steps(node):
        yield node.gradient(node.model)
        one_batch = node.now
        gradient = yield node.full_gradient(node.model)
        return gradient, node.num_samples, (node.now - one_batch) / one_batch * node.batch_size

    (gradient, held, charged), learning = once(steps)
    assert held == len(learning.shards[0]) == pytest.approx(charged)
    expected = gradient_by_hand(learning, learning.initial, learning.shards[0])
    np.testing.assert_allclose(gradient.value, expected, atol=1e-5)


def test_epochs_with_momentum_and_a_proximal_term_match_a_plain_loop(once, monkeypatch):
    batches = []
    epochs = LocalData.epochs

    def recording(*arguments):
        segments = epochs(*arguments)
        batches.extend(batch for segment, _ in segments for batch in segment)
        return segments

    monkeypatch.setattr(LocalData, 'epochs', recording)

    def steps(node):
        optimizer = sgd(lr=0.1, momentum=0.9)
        anchor = node.model * 2.0
        trained = yield node.train(
            node.model, epochs=2, optimizer=optimizer, proximal=0.3, anchor=anchor
        )
        return trained, node.steps_per_epoch, node.now

    (trained, per_epoch, seconds), learning = once(steps, workers=3)
    shard = learning.shards[0]
    assert len(batches) == 2 * per_epoch
    assert len(batches[per_epoch - 1]) == len(shard) % 32 > 0
    passes = np.concatenate(batches).reshape(2, -1)
    assert (np.sort(passes) == np.sort(shard)).all()
    assert not np.array_equal(*passes)
    model = learning.initial.astype(float)
    velocity = 0.0
    for batch in batches:
        pull = 0.3 * (model - 2 * learning.initial)
        velocity = 0.9 * velocity + gradient_by_hand(learning, model, batch) + pull
        model = model - 0.1 * velocity
    np.testing.assert_allclose(trained.value, model, atol=1e-5)
    assert seconds == pytest.approx(3 * learning.model.forward_flops * 2 * len(shard) / 1e6)


@pytest.mark.parametrize('reset', [False, True])
def test_the_optimizer_state_carries_over_unless_it_is_reset(simulate, reset):
    same = []

    @algorithm
    def program(node):
        for _ in node.rounds():
            first = yield node.train(node.model, 2, reset_optimizer=reset)
            second = yield node.train(node.model, 2, reset_optimizer=reset)
            same.append(np.array_equal(first.value, second.value))

    learning = {'batch_size': 'full', 'optimizer': {'sgd': {'lr': 0.1, 'momentum': 0.9}}}
    simulate(program, learning=learning, stop={'rounds': 1})
    assert set(same) == {reset}


def test_only_the_named_layers_move_even_with_weight_decay(once):
    def steps(node):
        optimizer = sgd(lr=0.1, weight_decay=0.1)
        trained = yield node.train(node.model, 3, optimizer, layers=[*node.layers][-1:])
        return (trained - node.model).value, dict(node.layers)

    (change, layers), _ = once(steps, model=partial(mlp, hidden=[8]))
    body, head = layers.values()
    assert (body.start, body.stop, head.stop) == (0, head.start, len(change))
    assert not change[body].any()
    assert change[head].all()


@pytest.mark.parametrize(
    ('call', 'problem'),
    [
        (lambda node: node.train(node.model, 1, epochs=1), 'either `steps` or `epochs`'),
        (lambda node: node.train(node.model, epochs=0), '`epochs` must be a positive number'),
        (lambda node: node.train(node.model, proximal=-1), '`proximal` must be a non-negative'),
        (lambda node: node.train(node.model, layers=['head']), "Unknown layer 'head'.*dense"),
        (lambda node: node.gradient(node.model, 16), 'a batch from `node.next_batch'),
        (lambda node: node.gradient(node.model, [10**6]), 'sample indices from 0 to'),
        (lambda node: node.evaluate(node.model), 'Set `learning.client_test_fraction'),
    ],
)
def test_a_wrong_call_names_the_remedy(play, call, problem):
    def program(node):
        yield call(node)

    with pytest.raises(AlgorithmError, match=problem):
        play(program)


def test_samples_are_public_unless_an_owner_is_named(once):
    def steps(node):
        yield node.sleep(0)
        return node.samples(2000), node.samples(200, of=np.int64(node.id))

    (public, own), learning = once(steps)
    assert np.isin(own, learning.shards[0]).all()
    assert np.isin(public, learning.shards[0]).mean() == pytest.approx(1 / 4, abs=0.04)


def client(node):
    while node.running:
        task = yield node.receive('model')
        node.reply(task, change=(yield node.train(task.model, 1)) - task.model)


def trust(root, *changes):
    stack = np.stack(changes)
    scaled = stack * np.linalg.norm(root) / np.linalg.norm(stack, axis=1, keepdims=True)
    scores = np.maximum(0, scaled @ root)
    return scores @ scaled / (scores.sum() + 1e-12)


@algorithm(worker=client)
def fltrust(node):
    node.metric('root_samples', node.num_samples)
    for _ in node.rounds():
        node.send(node.workers, model=node.model)
        root = (yield node.train(node.model, 1)) - node.model
        answers = yield node.collect('change', senders=node.workers)
        node.apply((yield node.compute(trust, root, *(answer.change for answer in answers))))


def test_a_server_with_root_data_withstands_a_byzantine_majority(simulate):
    summary = simulate(
        fltrust,
        servers=1,
        stop={'rounds': 60},
        learning={'server_samples': 100, 'batch_size': 32, 'optimizer': {'sgd': {'lr': 0.5}}},
        adversary={'workers': {'count': 4, 'attack': 'gaussian'}},
    ).summary
    assert summary['mean_root_samples'] == 100
    assert summary['samples'] == 60 * 6 * 32  # the server's own batches do not count
    assert summary['test_accuracy'] > 0.8


def test_a_server_without_data_gets_an_error_with_the_remedy(simulate):
    with pytest.raises(AlgorithmError, match=r'Set `learning\.server_samples'):
        simulate(fltrust, servers=1)


def test_held_out_samples_belong_to_exactly_one_party():
    data = digits()
    labeled = np.arange(len(data.train.targets))
    data = data._replace(train=data.train._replace(inputs=labeled))
    before = np.array_split(labeled, 5)
    data, shards = hold_out(data, before, Seeds(1), 40, 0.25)
    ids = data.train.inputs
    tests = [split.inputs for split in data.held_out.client_tests]
    parts = [ids[data.held_out.server], *(ids[shard] for shard in shards), *tests]
    assert np.array_equal(np.sort(np.concatenate(parts)), labeled)
    assert not np.isin(np.concatenate(tests), ids).any()
    for original, shard, test in zip(before, shards, tests, strict=True):
        assert np.isin([*ids[shard], *test], original).all()
        assert len(test) == round(0.25 * (len(shard) + len(test)))


@pytest.mark.parametrize(
    ('server', 'fraction', 'problem'), [(3, 0.0, 'at most 2'), (0, 0.5, 'Worker 1 has too few')]
)
def test_no_worker_is_left_without_data(server, fraction, problem):
    with pytest.raises(DataError, match=problem):
        hold_out(digits(), [np.arange(3), np.array([3])], Seeds(1), server, fraction)


def personalizing_client(node):
    while node.running:
        task = yield node.receive('model')
        own = node.personal_model or task.model
        node.personal_model = yield node.train(own, epochs=1, proximal=0.1, anchor=task.model)
        node.disk['scores'] = yield node.evaluate(node.personal_model)
        if task.round == 3:
            node.metric('own_accuracy', node.disk['scores'].accuracy)
        node.reply(task, change=(yield node.train(task.model, 1)) - task.model)


def averaging_server(node):
    for _ in node.rounds():
        node.send(node.workers, model=node.model)
        node.apply((yield node.aggregate((yield node.collect('change', senders=node.workers)))))


@pytest.mark.slow
@pytest.mark.parametrize('scored', [True, 'personal'])
def test_personal_models_are_scored_on_their_own_test_splits(simulate, scored):
    ditto = algorithm(worker=personalizing_client, scored=scored)(averaging_server)
    learning = {'partition': {'dirichlet': {'alpha': 0.1}}, 'client_test_fraction': 0.2}
    summary = simulate(ditto, servers=1, stop={'rounds': 3}, learning=learning).summary
    assert summary['personal_accuracy'] == pytest.approx(summary['mean_own_accuracy'])
    assert summary['lowest_personal_accuracy'] <= summary['personal_accuracy']
    if scored == 'personal':
        assert summary['test_accuracy'] == summary['personal_accuracy']
    global_accuracy = summary.get('global_model_accuracy', summary['test_accuracy'])
    assert summary['personal_accuracy'] > global_accuracy + 0.2
