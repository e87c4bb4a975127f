"""Programs: what they can yield, background work, and error messages for their authors."""

import inspect
import re

import numpy as np
import pytest

from bosphorus.simulator.diagnostics.errors import AlgorithmError, StalledError
from bosphorus.simulator.diagnostics.tracebacks import near
from bosphorus.simulator.registry import KINDS
from bosphorus.simulator.training.declaration.algorithm import algorithm
from bosphorus.simulator.training.lazy import vectors


def test_yield_waits_for_an_operation_and_returns_its_result(play):
    log = []

    def helper(node, seconds):
        yield node.sleep(seconds)
        return seconds * 2

    def program(node):
        for _ in node.rounds():
            log.append((yield helper(node, 0.5)))
            log.append(node.now)

    play(program, workers=1, stop={'rounds': 2})
    assert log == [1.0, 0.5, 1.0, 1.0]


def test_a_started_operation_continues_in_the_background(play):
    log = []

    def beside(node):
        yield node.sleep(3)
        return 'done'

    def program(node):
        for _ in node.rounds():
            task, reduced = node.start(beside(node)), node.start(node.all_reduce(node.model))
            yield node.sleep(1)
            log.append((node.now, task.done))
            log.append(((yield task), node.now, task.done))
            log.append((yield reduced).kind)

    play(program, workers=1, stop={'rounds': 1})
    assert log == [(1.0, False), ('done', 3.0, True), 'model']


def test_first_returns_when_any_operation_finishes(play):
    found = []

    def program(node):
        for _ in node.rounds():
            node.send(node.id, 'b', size=8)
            some = node.receive('a', timeout=1), node.receive('b')
            found.append((yield node.first(*some)).kind)

    play(program, workers=1, stop={'rounds': 2})
    assert found == ['b', 'b']


def line_of(program, text):
    """Return where a text stands in the source of a program, as ``file:line``."""
    lines, first = inspect.getsourcelines(program)
    return f'{near(__file__)}:{next(first + k for k, each in enumerate(lines) if text in each)}'


def event_as_vector(node):
    for _ in node.rounds():
        node.model = node.model - node.gradient(node.model)  # wrong
        yield node.sleep(1)


def never_yielded(node):
    for _ in node.rounds():
        node.train(node.model)
        yield node.sleep(1)  # wrong


def never_yielded_at_the_end(node):  # wrong
    yield node.sleep(1)
    node.gradient(node.model)


def yields_a_number(node):
    for _ in node.rounds():
        yield 3  # wrong


def yields_two_at_once(node):
    for _ in node.rounds():
        yield [node.train(node.model), node.gradient(node.model)]  # wrong


def sleeps_for_a_text(node):
    for _ in node.rounds():
        yield node.sleep('1 s')  # wrong


def receives_anything(node):
    for _ in node.rounds():
        yield node.receive()  # wrong


def sends_without_a_name(node):
    for _ in node.rounds():
        yield node.sleep(1)
        node.send(node.id, node.model)  # wrong


def measures_a_vector(node):
    for _ in node.rounds():
        yield node.sleep(1)
        node.metric('model', node.model)  # wrong


def mixes_lengths(node):
    for _ in node.rounds():
        gradient = yield node.gradient(node.model)
        node.apply(gradient + gradient[:3])  # wrong


def applies_a_model(node):
    for _ in node.rounds():
        node.apply((yield node.train(node.model)))  # wrong


def keeps_a_change(node):
    for _ in node.rounds():
        node.model = (yield node.train(node.model)) - node.model  # wrong


def keeps_work(node):
    for _ in node.rounds():
        node.model = node.train(node.model)  # wrong
        yield node.sleep(1)


def keeps_a_part(node):
    for _ in node.rounds():
        node.model = (yield node.train(node.model)).value[:3]  # wrong


def misspells(node):
    for _ in node.rounds():  # wrong
        node.modle = yield node.train(node.model)


def never_waits(node):
    while node.running:  # wrong
        node.model = node.model * 1.0
    yield node.sleep(1)


def never_waits_for_long(node):
    while True:
        yield node.compute(abs, node.model)  # wrong


def never_yields(node):  # wrong
    for _ in node.rounds():
        node.model = node.model * 0.5


def trains_a_gradient(node):
    for _ in node.rounds():
        yield node.train((yield node.gradient(node.model)))  # wrong


def asks_for_what_is_not_there(node):
    for _ in node.rounds():
        node.send(node.id, 'greeting', size=8, words='hello')
        message = yield node.receive('greeting')
        message.word  # noqa: B018 # wrong


def says_no_size(node):
    for _ in node.rounds():
        node.send(node.id, words='hello')  # wrong
        yield node.sleep(1)


def sends_a_value(node):
    for _ in node.rounds():
        node.send(node.id, model=node.model.value)  # wrong
        yield node.sleep(1)


def collects_what(node):
    for _ in node.rounds():
        yield node.collect('model')  # wrong


def gathers_without_a_name(node):
    for _ in node.rounds():
        yield node.all_gather(node.model)  # wrong


def all_reduces_with_others(node):
    for _ in node.rounds():
        yield node.all_reduce(node.model, [node.id + 1])  # wrong


def trains_no_steps(node):
    for _ in node.rounds():
        yield node.train(node.model, 0)  # wrong


def computes_a_part(node):
    for _ in node.rounds():
        node.model = yield node.compute(lambda model: model[:3], node.model)  # wrong


def heard(node):
    node.send(node.others, model=node.model)
    return (yield node.collect('model', senders=node.others))


def gives_all_weight_away(node):
    for _ in node.rounds():
        models = yield heard(node)
        node.model = yield node.mix(models, weights=[1.0] * 3)  # wrong


def mixes_with_too_few_weights(node):
    for _ in node.rounds():
        models = yield heard(node)
        node.model = yield node.mix(models, weights=[0.5])  # wrong


def aggregates_with_too_many_weights(node):
    for _ in node.rounds():
        models = yield heard(node)
        node.model = yield node.aggregate(models, weights=[0.25] * 4)  # wrong


def starts_what_is_not_called(node):
    def pause():
        yield node.sleep(1)

    for _ in node.rounds():
        yield node.sleep(1)
        node.start(pause)  # wrong


def sends_to_nobody(node):
    for _ in node.rounds():
        yield node.sleep(1)
        node.send(99, model=node.model)  # wrong


def aggregates_numbers(node):
    for _ in node.rounds():
        node.send(node.id, 'age', age=3)
        ages = yield node.collect('age', 1)
        node.model = yield node.aggregate(ages)  # wrong


def broadcasts_from_nobody(node):
    for _ in node.rounds():
        node.model = yield node.broadcast(node.model, source=99)  # wrong


def all_reduces_a_number(node):
    for _ in node.rounds():
        yield node.all_reduce(3.0)  # wrong


def applies_an_array(node):
    for _ in node.rounds():
        gradient = yield node.gradient(node.model)
        node.apply(gradient.value)  # wrong


def corrects_by_a_number(node):
    for _ in node.rounds():
        yield node.train(node.model, correction=0.1)  # wrong


def trains_by_a_rate(node):
    for _ in node.rounds():
        yield node.train(node.model, optimizer=0.1)  # wrong


def computes_an_unknown_kind(node):
    for _ in node.rounds():
        yield node.compute(abs, node.model, kind='grad')  # wrong


def evaluates_by_a_number(node):
    for _ in node.rounds():
        yield node.loss(node.model, 16)  # wrong


@pytest.mark.slow
@pytest.mark.parametrize(
    ('program', 'said'),
    [
        (evaluates_by_a_number, 'node.loss: Expected a batch from `node.next_batch()`'),
        (starts_what_is_not_called, 'the result of calling a function that contains `yield`'),
        (sends_to_nobody, 'program runs on node 99. Use an id from `node.workers`, `node.servers`'),
        (
            aggregates_numbers,
            (
                "The message 'age' contains no vector. Send a vector as a keyword argument, as in "
                '`node.send(to, model=...)`.'
            ),
        ),
        (broadcasts_from_nobody, 'source 99 is not in the group [0, 1, 2, 3]'),
        (all_reduces_a_number, 'node.all_reduce: Expected a Vector, such as the result of'),
        (
            applies_an_array,
            'node.apply: Expected a Vector, such as the result of `node.gradient`, found an array',
        ),
        (corrects_by_a_number, 'node.train(correction=...): Expected a Vector'),
        (trains_by_a_rate, 'Expected an optimizer, such as'),
        (computes_an_unknown_kind, "node.compute: `kind` must be 'model', 'change' or"),
        (
            event_as_vector,
            (
                '`node.gradient(...)` takes simulated time, so it must be yielded. Use `yield '
                'node.gradient(...)` to get its result.'
            ),
        ),
        (never_yielded, '`node.train(...)` was neither yielded nor started. Use `yield node.train'),
        (never_yielded_at_the_end, '`node.gradient(...)` was neither yielded nor started'),
        (yields_a_number, '`yield` requires a single operation that takes simulated time'),
        (yields_two_at_once, '`yield` requires a single operation that takes simulated time'),
        (sleeps_for_a_text, "node.sleep: Expected a non-negative number of seconds, found '1 s'."),
        (receives_anything, "at least one message kind, as in `node.receive('model')`"),
        (
            sends_without_a_name,
            '<model of 9 numbers in .value>. Pass the content as a keyword argument',
        ),
        (
            measures_a_vector,
            'node.metric: Expected a number, found <model of 9 numbers in .value>.',
        ),
        (mixes_lengths, 'The operands must have the same length, found 9 and 3.'),
        (applies_a_model, 'node.apply: Expected a gradient or a model update, found a model.'),
        (
            keeps_a_change,
            (
                '`node.model` must be a model, found a change. Add the change to a model, or call '
                '`node.apply`.'
            ),
        ),
        (
            keeps_work,
            (
                '`node.train(...)` takes simulated time, so it must be yielded. Use `yield '
                'node.train(...)` to get its result.'
            ),
        ),
        (misspells, "`Node` has no attribute 'modle'. Did you mean 'model'?"),
        (keeps_a_part, '`node.model` must have 9 values, found 3.'),
        (
            never_waits,
            'at 0 s without advancing the simulated time. Its loop must yield an operation',
        ),
        (never_waits_for_long, 'program resumed 10,000 times at 0 s without advancing'),
        (
            never_yields,
            '`never_yields` never yields. Add `yield` before each call that takes simulated time',
        ),
        (
            trains_a_gradient,
            'node.train: Expected a model, found <gradient of 9 numbers in .value>.',
        ),
        (
            asks_for_what_is_not_there,
            "The message 'greeting' has no attribute 'word'. Did you mean 'words'?",
        ),
        (says_no_size, "of 'words' is unknown. Pass `size` (in bytes)"),
        (sends_a_value, 'send the vector instead of its `value`,'),
        (collects_what, "node.collect('model'): Pass exactly one of `count` and `senders`."),
        (gathers_without_a_name, 'as in `node.all_gather(model=...)`'),
        (all_reduces_with_others, 'Node 0 called a collective, but it is not in the group [1]'),
        (trains_no_steps, 'node.train: `steps` must be a positive integer, found 0'),
        (computes_a_part, 'argument, but it returned an array of shape (3,) and dtype float32.'),
        (gives_all_weight_away, 'weights sum to 3, which leaves -2'),
        (
            mixes_with_too_few_weights,
            'node.mix: Expected one weight per vector, found 3 vectors and 1 weights.',
        ),
        (
            aggregates_with_too_many_weights,
            'node.aggregate: Expected one weight per vector, found 3 vectors and 4',
        ),
    ],
)
def test_api_misuse_reports_the_remedy_and_the_line(play, program, said):
    with pytest.raises(AlgorithmError) as refused:
        play(program)
    assert str(refused.value).startswith(f'{line_of(program, "# wrong")}: ')
    assert said in str(refused.value)


def test_other_exceptions_propagate_with_a_note_of_the_arguments(play):
    def program(node, *, steps=5):
        yield node.sleep(1)
        raise RuntimeError('of my own')

    with pytest.raises(RuntimeError, match='of my own') as raised:
        play(program)
    assert raised.traceback[-1].path.name == 'test_work.py'
    assert raised.value.__notes__ == ['(called with node = worker 0 in round 1, steps = 5)']


def test_a_numpy_boolean_can_be_recorded_as_a_metric(play):
    def program(node):
        for _ in node.rounds():
            yield node.sleep(1)
            node.metric('agrees', np.float32(1.0) == 1.0)

    assert play(program).summary.sums['mean_agrees'] == (12.0, 12)


def test_a_model_may_be_computed_from_arrays(play):
    def program(node):
        for _ in node.rounds():
            gradient = yield node.gradient(node.model)
            node.model = node.model.value - 0.1 * gradient.value

    runtime = play(program, workers=1)
    assert runtime.nodes[0].model.kind == 'model'
    assert runtime.nodes[0].model.value.dtype == runtime.initial.value.dtype


def receives_what_nobody_sends(node):
    for _ in node.rounds():
        node.send(node.id, 'hello', size=8)
        yield node.receive('change')  # waits


def test_a_stall_reports_the_line_and_the_unread_messages(play):
    with pytest.raises(StalledError) as stalled:
        play(receives_what_nobody_sends, workers=1)
    line = line_of(receives_what_nobody_sends, '# waits')
    waiting = f'device 0 has been waiting for change since 0 s ({line})'
    assert f'{waiting}, and has received unexpected messages (hello)' in str(stalled.value)


def test_a_model_that_a_server_computes_from_messages_is_scored(play):
    def worker(node):
        while node.running:
            node.send(node.servers, model=(yield node.train(node.model)))
            node.model = (yield node.receive('centre')).centre

    def server(node):
        for _ in node.rounds():
            for _ in node.workers:
                push = yield node.receive('model')
                node.model = (node.model + push.model) / 2
                node.reply(push, 'centre', centre=node.model)

    runtime = play(server, worker=worker, workers=2)
    board, [home] = runtime.board, runtime.servers
    assert board.parameters.tolist() == runtime.nodes[home].model.value.tolist()
    assert board.parameters.tolist() != runtime.initial.value.tolist()
    assert board.samples == 3 * 2 * 32
    assert board.summary()['train_loss'] > 0


@pytest.fixture
def alone():
    """Add a kind whose peers train alone."""

    @algorithm(uses=['train'])
    def alone(node, *, pause: float = 0.0):
        """Train alone."""
        for _ in node.rounds():
            yield node.sleep(pause)
            node.model = yield node.train(node.model)

    KINDS.add({'alone': alone}, 'test')
    yield alone
    KINDS.remove('test')


def test_an_option_that_the_declared_calls_cannot_use_is_rejected(alone):
    KINDS.read({'alone': {'pause': 1.0, 'local_steps': 3, 'worker_momentum': 0.9}})
    for name in ('aggregation', 'buckets', 'compression', 'clock', 'shards', 'overlay', 'timeout'):
        with pytest.raises(ValueError, match=re.escape(name)):
            KINDS.read({'alone': {name: 2}})


def test_a_node_that_returns_early_leaves_and_the_others_continue(play):
    members = []

    def program(node):
        for round_ in node.rounds():
            node.apply((yield node.all_reduce((yield node.gradient(node.model)))))
            members.append((round_, len(node.members)))
            if node.number == 3 and round_ == 2:
                return

    runtime = play(program, stop={'rounds': 5}, sigma=0.5)
    assert runtime.experiment.scoreboard.rounds == 5
    assert members[-3:] == [(5, 3)] * 3


def test_a_run_whose_programs_have_all_returned_reports_a_stall(play):
    def program(node):
        node.model = yield node.train(node.model)
        node.finish()

    with pytest.raises(StalledError, match='device 0 left in round 2'):
        play(program)


def trains_for_ever(node):
    while True:
        node.model = yield node.train(node.model)


@pytest.mark.slow
@pytest.mark.parametrize('stop', [{'rounds': 3}, {'time': 30.0}])
def test_a_program_whose_rounds_never_end_is_reported(play, stop):
    with pytest.raises(StalledError, match=r'no round was completed.*`for _ in node.rounds'):
        play(trains_for_ever, workers=1, stop=stop)


def test_a_round_of_endless_training_is_reported(play, monkeypatch):
    monkeypatch.setattr('bosphorus.simulator.training.runtime.compute.computing.MAX_UNSENT', 100)

    def program(node):
        for _ in node.rounds():
            while node.running:
                node.model = yield node.train(node.model)

    with pytest.raises(AlgorithmError, match='The program on worker 0 in round 1 ran 100'):
        play(program, workers=1)


def test_endless_training_beside_stalled_nodes_reports_what_each_waits_for(play, monkeypatch):
    monkeypatch.setattr('bosphorus.simulator.training.runtime.compute.computing.MAX_UNSENT', 100)

    def server(node):
        for _ in node.rounds():
            yield node.receive('change')

    def worker(node):
        model = node.initial
        while node.running:
            model = yield node.train(model)

    with pytest.raises(
        StalledError, match=r'without sending a message\. .*device 1 has been waiting for change'
    ):
        play(server, worker=worker, workers=1)


def test_training_step_by_step_has_constant_overhead_per_step(play, monkeypatch):
    def program(node):
        for _ in node.rounds():
            model, lists = node.model, set()
            for _ in range(5):
                with monkeypatch.context() as patched:  # it merges what the steps before have used
                    patched.setattr(vectors, '_binary_operation', None)
                    work = node.train(model, 1)
                model = yield work
                lists.add(id(model.contributions))
            assert len(lists) == 1  # no step copies what was computed before
            assert len((model - node.model).contributions) == 5
            node.model = model

    assert play(program, workers=1).board.samples == 3 * 5 * 32


def test_a_byzantine_member_delays_only_the_all_reduce_it_has_started(play):
    def program(node):
        before = None
        for _ in node.rounds():
            gradient = yield node.gradient(node.model)
            exchange = node.start(node.all_reduce(gradient))
            if before is not None:
                node.apply((yield before))
            before = exchange

    runtime = play(program, attack={'delay': {'by': '50 s'}}, stop={'rounds': 6})
    assert runtime.experiment.scoreboard.rounds == 6


def test_a_rushing_node_computes_if_its_program_waits_for_nothing_else(play):
    def program(node):
        for _ in node.rounds():
            sent = node.send(node.others, model=node.model)
            while not sent.has_arrived:
                node.model = yield node.train(node.model, 1)

    assert play(program, attack='rush').experiment.scoreboard.rounds == 3
