"""A run scores and saves the models in `node.scored`, and counts the work that it has used."""

import numpy as np
import pytest

from bosphorus import BosphorusError
from bosphorus.plugin import algorithm
from bosphorus.simulator.assembly.model_files import read_model
from tests.analysis.recomputed.stored import BASE, WORKERS, Stored, accuracy, loss

pytestmark = [
    pytest.mark.slow,
    pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning'),
]

NON_IID = {
    'learning.partition': {'dirichlet': {'alpha': 0.3}},
    'learning.client_test_fraction': 0.2,
}


@pytest.fixture
def run(tmp_path):
    def run(training, changes=()):
        scenario = BASE | {'training': training, 'stop': {'rounds': 3}}
        return Stored(tmp_path, scenario, {'evaluate.every': '1 round', **dict(changes)}, set())

    return run


def train_and_reply(node):
    while node.running:
        task = yield node.receive('model')
        node.reply(task, model=(yield node.train(task.model, 3)))


def averaging(choose, seen):
    """Return FedAvg, whose server scores ``choose(node, history, models by worker)``."""

    @algorithm(worker=train_and_reply)
    def scoring(node):
        """Average the models."""
        history = []
        for _ in node.rounds():
            node.send(node.workers, model=node.model)
            replies = yield node.collect('model', senders=node.workers)
            node.model = yield node.aggregate(replies, 'model')
            history.append(node.model)
            models = {reply.source: reply.model for reply in replies}
            node.scored = choose(node, history, models)
            seen['history'] = [model.value for model in history]
            seen['models'] = {worker: model.value for worker, model in models.items()}

    return scoring


class Seen(dict):
    """Receives values from a program, and is no part of the run's identity."""

    def __hashed__(self):
        return None


def test_an_average_of_the_iterates_is_scored_and_saved(run):
    seen = Seen()
    stored = run(averaging(lambda _, history, __: sum(history) / len(history), seen))
    average = np.mean(seen['history'], axis=0)
    np.testing.assert_allclose(stored.model, average, atol=1e-6)
    stored.check(test_loss=loss(average, stored.learning.data.test))


def test_none_scores_the_model_again(run):
    seen = Seen()
    stored = run(averaging(lambda node, *_: node.initial if node.round < 3 else None, seen))
    first, *_, before_last, last = stored.rows('test_loss')['value']
    assert first == before_last
    assert last == pytest.approx(loss(seen['history'][-1], stored.learning.data.test), rel=1e-5)


def test_a_model_per_worker_gives_the_test_scores_and_is_saved(run):
    seen = Seen()
    stored = run(averaging(lambda _, __, models: {k: models[k] for k in (0, 1, 4)}, seen), NON_IID)
    models = [seen['models'][k] if k in (0, 1, 4) else seen['history'][-1] for k in range(WORKERS)]
    splits = stored.learning.held_out.client_tests
    stored.check(
        test_accuracy=np.mean([*map(accuracy, models, splits)]),
        test_loss=np.mean([*map(loss, models, splits)]),
    )
    saved = read_model(stored.folder / 'model.npz', with_personal_models=True)
    assert saved['scored_workers'].tolist() == ['0', '1', '2 3 5', '4']
    np.testing.assert_array_equal(saved['scored_parameters'], [models[k] for k in (0, 1, 2, 4)])


def test_each_worker_gets_the_listed_model_with_its_lowest_training_loss(run):
    seen = Seen()
    stored = run(averaging(lambda _, __, models: [models[0], models[3]], seen), NON_IID)
    candidates = seen['models'][0], seen['models'][3]
    rows = [np.argmin([loss(model, shard) for model in candidates]) for shard in stored.shards]
    assert {*rows} == {0, 1}
    splits = stored.learning.held_out.client_tests
    stored.check(test_loss=np.mean([*map(loss, [candidates[row] for row in rows], splits)]))


def test_peers_are_scored_on_their_own_choice(run):
    @algorithm
    def halved(node):
        """Train alone, and score a model halfway from the start."""
        for _ in node.rounds():
            node.model = yield node.train(node.model)
            node.scored = (node.initial + node.model) / 2

    stored = run(halved, {'stop.rounds': 1})
    models = stored.learning.initial - 0.25 * stored.first_gradients
    stored.check(test_loss=np.mean([loss(model, stored.learning.data.test) for model in models]))
    np.testing.assert_allclose(stored.model, models.mean(axis=0), atol=1e-6)


@pytest.mark.parametrize(
    ('choose', 'message'),
    [
        (lambda node, *_: node.model - node.initial, 'must be a model, found a change'),
        (lambda node, *_: {node.id: node.model}, 'must be ids of workers, found 6'),
        (lambda *_: [], 'at least one model'),
        (lambda *_: 'model', 'must be a vector or an array'),
    ],
)
def test_other_values_are_rejected(run, choose, message):
    with pytest.raises(BosphorusError, match=message):
        run(averaging(choose, Seen()))


def abandon_one(node):
    while node.running:
        task = yield node.receive('model')
        yield node.first(node.gradient(task.model), node.sleep(1e-6))
        node.reply(task, gradient=(yield node.gradient(task.model)))


def combine_two(node):
    while node.running:
        task = yield node.receive('model')
        gradients = (yield node.gradient(task.model)), (yield node.gradient(task.model))
        node.reply(task, gradient=(yield node.compute(np.add, *gradients)))


@pytest.mark.parametrize('aggregates', [False, True])
@pytest.mark.parametrize(('worker', 'batches'), [(abandon_one, 1), (combine_two, 2)])
def test_samples_count_the_gradients_that_were_sent(run, worker, batches, aggregates):
    @algorithm(worker=worker)
    def server(node):
        """Apply the gradients."""
        for _ in node.rounds():
            node.send(node.workers, model=node.model)
            replies = yield node.collect('gradient', senders=node.workers)
            if aggregates:
                node.apply((yield node.aggregate(replies)))
            for reply in [] if aggregates else replies:
                node.apply(reply.gradient)

    stored = run(server, {'learning.batch_size': 8})
    assert stored.summary['samples'] == 3 * WORKERS * batches * 8


def send_batch(node):
    while node.running:
        task = yield node.receive('go')
        node.send(task.source, 'batch', batch=node.next_batch(), size=1000)


@pytest.mark.parametrize('applies', [True, False])
def test_a_run_is_called_untrained_only_if_its_server_does_not_train(run, applies):
    @algorithm(worker=send_batch)
    def server(node):
        """Compute on the clients' batches."""
        for _ in node.rounds():
            node.send(node.workers, go=1)
            for message in (yield node.collect('batch', senders=node.workers)):
                gradient = yield node.gradient(node.model, message.batch)
                if applies:
                    node.apply(gradient)

    summary = run(server, {'learning.server_samples': 10}).summary
    assert ('no_updates' in summary.get('warning_kinds', ())) != applies


@pytest.mark.parametrize('training', ['gossip', 'local'])
def test_a_backdoor_is_scored_on_the_models_behind_the_accuracy(run, training):
    attack = {'adversary.workers': {'count': 2, 'attack': 'backdoor'}}
    scopes = run(training, attack).summary['scopes']
    assert scopes['attack_success_rate']['model'] == scopes['test_accuracy']['model'] != 'global'
