"""Mistakes that lazy evaluation, weights and idle clients used to invite."""

import tracemalloc
from functools import partial

import numpy as np
import pytest

from bosphorus.plugin import algorithm
from bosphorus.simulator.diagnostics.errors import AlgorithmError
from bosphorus.simulator.learning.models.mlp import mlp
from bosphorus.simulator.registry import RULES
from bosphorus.simulator.training import Every
from bosphorus.simulator.training.runtime.execution import offload


def test_a_function_sees_its_variables_as_they_are_at_the_call(play):
    results = []

    def program(node):
        zeros = node.model * 0.0
        buffer = np.zeros(len(zeros), np.float32)
        for _ in node.rounds():
            for number in range(3):
                buffer[:] = number
                closure = yield node.compute(lambda vector: vector + number, zeros)  # noqa: B023
                returned = yield node.compute(lambda _: buffer, zeros)
                argument = yield node.compute(np.add, zeros, buffer)
                whole = slice(0, len(zeros))
                results.append(
                    [closure, returned, argument, zeros + buffer, zeros.put(whole, buffer)]
                )
            yield node.sleep(1)

    play(program, workers=1, stop={'rounds': 1})
    for number, vectors in enumerate(results):
        assert [set(vector.value) for vector in vectors] == [{number}] * 5


def test_a_pure_function_is_called_only_if_its_result_is_needed(play):
    calls = []

    def program(node):
        for _ in node.rounds():
            result = yield node.compute(
                lambda vector: calls.append(1) or vector, node.model, pure=True
            )
            yield node.sleep(1)
            assert calls == []
            assert np.array_equal(result.value, node.model.value)

    play(program, workers=1, stop={'rounds': 1})
    assert calls == [1]


def aggregated(play, weights, rule=None, scenario_rule='mean'):
    """Aggregate the constant vectors 0, 1 and 10; return the first value and the warnings."""
    results = []

    def worker(node):
        node.send(node.servers, change=(node.model - node.model) + [0.0, 1.0, 10.0][node.number])
        yield node.receive('never')

    def server(node):
        for _ in node.rounds():
            messages = yield node.collect('change', senders=node.workers)
            yield node.aggregate(messages)
            results.append((yield node.aggregate(messages, rule=rule, weights=weights)))

    settings = {'aggregation': RULES.read(scenario_rule)}
    runtime = play(server, worker=worker, workers=3, stop={'rounds': 1}, settings=settings)
    return results[0].value[0], runtime.diagnoses.warnings()


@pytest.mark.parametrize('where', ['rule', 'scenario_rule'])
def test_a_rule_without_weights_rejects_them(play, where):
    with pytest.raises(AlgorithmError, match=r"median does not support weights.*`rule='mean'`"):
        aggregated(play, [1, 1, 1], **{where: 'median'})


@pytest.mark.parametrize('where', ['rule', 'scenario_rule'])
@pytest.mark.parametrize(('weights', 'median'), [([1, 1, 1], 1), ([5, 1, 1], 0), ([1, 1, 5], 10)])
def test_a_rule_with_weights_uses_them(play, where, weights, median):
    value, warnings = aggregated(play, weights, **{where: 'geometric_median'})
    assert value == pytest.approx(median, abs=0.1)
    assert warnings == []


def test_a_weighted_mean_can_bypass_the_scenarios_rule(play):
    value, _ = aggregated(play, [1, 1, 2], rule='mean', scenario_rule='median')
    assert value == pytest.approx(21 / 4)


def sampled_clients(play, rounds):
    """Train 2 of 40 clients per round, in turn; return the final model and the peak memory."""

    def client(node):
        previous = node.initial * 0.0
        while node.running:
            task = yield node.receive('model')
            change = (yield node.train(task.model, 1)) - task.model + previous * 0.5
            node.reply(task, change=change)
            previous = change

    def server(node):
        for round_ in node.rounds():
            chosen = node.workers[round_ % 20 :: 20]
            node.send(chosen, model=node.model)
            node.apply((yield node.aggregate((yield node.collect('change', senders=chosen)))))

    model = partial(mlp, hidden=[4000])
    tracemalloc.start()
    runtime = play(
        server,
        worker=client,
        workers=40,
        model=model,
        stop={'rounds': rounds},
        every=Every(rounds, 'rounds'),
    )
    held = tracemalloc.get_traced_memory()[0]
    tracemalloc.stop()
    return runtime.board.parameters, held / runtime.initial.value.nbytes


@pytest.mark.slow
@pytest.mark.usefixtures('no_timed_flush')
def test_idle_clients_hold_no_memory_and_keep_their_values(play, monkeypatch):
    sampled_clients(play, 2)  # keeps the imports out of the first measurement
    expected, models_in_memory = sampled_clients(play, 25)
    assert models_in_memory > 60  # a change per client, and a model per round
    monkeypatch.setattr(offload, 'MEMORY_BUDGET', 0)
    result, models_with_offloading = sampled_clients(play, 25)
    assert models_with_offloading < models_in_memory - 50
    assert np.array_equal(result, expected)


def test_the_file_reuses_the_space_of_freed_arrays_but_not_of_viewed_ones():
    file = offload.ArrayFile(40)
    stored = file.store(np.full(10, 1, np.float32))
    address = stored.ctypes.data
    view = stored[2:]
    del stored
    other = file.store(np.full(10, 2, np.float32))
    assert (view == 1).all()
    assert not other.flags.writeable
    del view
    assert file.store(np.full(10, 3, np.float32)).ctypes.data == address


def test_a_program_that_completes_no_round_fails(simulate):
    @algorithm
    def program(node):
        """Train once."""
        node.model = yield node.train(node.model, 1)
        yield node.sleep(2)

    with pytest.raises(AlgorithmError, match=r'No round was completed.*`for _ in node.rounds'):
        simulate(program, stop={'time': '1 s'})
