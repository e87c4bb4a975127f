"""Metrics of a run whose nodes have different models."""

import numpy as np
import pytest

from bosphorus.simulator.training.measurement.scores.evaluation import average


def test_differing_models_are_scored_by_the_mean_over_nodes(play):
    def alone(node):
        for _ in node.rounds():
            node.model = yield node.train(node.model, 1)

    runtime = play(alone)
    learning, board = runtime.experiment.learning, runtime.experiment.scoreboard
    models = np.stack([runtime.nodes[worker].model.value for worker in runtime.workers])
    found, summary = learning.evaluate(models, range(len(models))), board.summary()
    assert summary['test_loss'] == pytest.approx(found.loss.mean())
    assert summary['test_accuracy'] == pytest.approx(found.accuracy.mean())
    assert summary['lowest_accuracy'] == found.accuracy.min()
    whole = learning.evaluate(average(models))
    assert summary['average_model_accuracy'] == whole.accuracy


def test_an_equal_copy_counts_as_the_same_model(play):
    """A node that recovers from a crash may hold such a copy."""

    def program(node):
        for _ in node.rounds():
            node.apply((yield node.all_reduce((yield node.gradient(node.model)))))
            node.model = node.model.value.copy() if node.id == 1 else node.model

    runtime = play(program)
    assert len({id(runtime.nodes[worker].model) for worker in runtime.workers}) == 2
    assert len(runtime.evaluator.arrays(runtime.evaluator.settled_models())) == 1
    assert 'lowest_accuracy' not in runtime.experiment.scoreboard.summary()


@pytest.mark.parametrize('aggregates', [False, True])
def test_samples_behind_a_forwarded_mean_are_counted(play, aggregates):
    def worker(node):
        while node.running:
            task = yield node.receive('model')
            mean = yield node.all_reduce((yield node.gradient(task.model)))
            if node.id == node.workers[0]:
                node.reply(task, gradient=mean)

    def server(node):
        for _ in node.rounds():
            node.send(node.workers, model=node.model)
            message = yield node.receive('gradient')
            node.apply((yield node.aggregate([message])) if aggregates else message.gradient)

    def alone(node):
        for _ in node.rounds():
            node.apply((yield node.all_reduce((yield node.gradient(node.model)))))

    boards = [run.experiment.scoreboard for run in (play(server, worker=worker), play(alone))]
    served, same = (board.summary() for board in boards)
    assert {key: served[key] for key in ('epochs', 'train_loss')} == {
        key: pytest.approx(same[key]) for key in ('epochs', 'train_loss')
    }


@pytest.mark.parametrize(
    ('steps_before', 'steps_after', 'batches'), [(0, 0, 4), (0, 2, 12), (2, 0, 12)]
)
def test_samples_behind_forwarded_vectors_are_counted_once(
    play, steps_before, steps_after, batches
):
    """Twenty rounds: what is counted is not sent on for ever."""

    def worker(node):
        while node.running:
            model = (task := (yield node.receive('model'))).model
            if steps_before:
                model = yield node.train(model, steps_before)
            model = model - (yield node.all_reduce((yield node.gradient(model)))) * 0.1
            if steps_after:
                model = yield node.train(model, steps_after)
            node.reply(task, change=model - task.model)

    def server(node):
        for _ in node.rounds():
            node.send(node.workers, model=node.model)
            node.apply((yield node.aggregate((yield node.collect('change', senders=node.workers)))))

    runtime = play(server, worker=worker, stop={'rounds': 20})
    learning, board = runtime.experiment.learning, runtime.experiment.scoreboard
    assert board.samples == 20 * batches * learning.batch(0)
