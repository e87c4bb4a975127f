"""A run warns if an attack may miss what a program combines with its own code."""

import numpy as np
import pytest

from bosphorus.plugin import algorithm, compressed
from tests.simulator.training.runtime.conftest import simulate  # noqa: F401

pytestmark = pytest.mark.slow

ALIE = {'alie': {'z': 1.0}}
TOP_K = {'compression': [{'top_k': {'fraction': 0.5}}]}


@pytest.fixture
def run(simulate):  # noqa: F811
    def run(program, options=None, *, servers=1, attack=ALIE):
        adversary = {'workers': {'count': 2, 'attack': attack}}
        stop = {'rounds': 10}
        return simulate(program, options, servers=servers, adversary=adversary, stop=stop)

    return run


def is_warned(result):
    return any('attack was planned' in text for text in result.warnings)


# A sender gets its new vector and its estimate. It returns what it sends, and its next estimate.
# That is a function, because a marked vector can be used only after it has been sent.


def difference(new, estimate):
    return new - estimate, lambda: new


def compressed_difference(new, estimate):
    sent = compressed(new - estimate)
    return sent, lambda: estimate + sent


def difference_in_numpy(new, estimate):
    return new - estimate, lambda: new.value


def dasha(new, estimate):
    sent = compressed(new * 0.5 - (estimate - new * 0.5) * 0.5)
    return sent, lambda: estimate + sent


def whole(new, estimate):
    return new, lambda: new


def marked(new, estimate):
    sent = compressed(new - estimate, base=estimate)
    return sent, lambda: sent


def server_of(send, *, keeps_sums, records=False, **declared):
    """Return an algorithm whose server takes a median in NumPy."""

    def worker(node):
        estimate = 0
        while node.running:
            task = yield node.receive('model')
            sent, next_estimate = send((yield node.gradient(task.model)), estimate)
            node.reply(task, g=sent)
            estimate = next_estimate()

    @algorithm(worker=worker, **declared)
    def server(node):
        rows = 0
        for _ in node.rounds():
            node.send(node.workers, model=node.model)
            answers = yield node.collect('g', senders=node.workers)
            if records:
                node.record_inputs(answers, rule='median')
            rows = np.stack([answer.g.value for answer in answers]) + (rows if keeps_sums else 0)
            node.model = node.model - 0.1 * np.median(rows, axis=0)

    return server


def peers_of(send, *, keeps_sums, gathers=False, records=False):
    """Return an algorithm whose peers take the median of their estimates of all models."""

    @algorithm
    def peers(node):
        estimate = 0
        estimates = {}
        for _ in node.rounds():
            sent, next_estimate = send((yield node.train(node.model)), estimate)
            if gathers:
                messages = yield node.all_gather(x=sent)
            else:
                for peer in node.others:
                    node.send(peer, x=sent)
                messages = yield node.collect('x', senders=node.others)
            if records:
                node.record_inputs(messages, 'x', rule='median')
            for message in messages:
                previous = estimates.get(message.source, 0) if keeps_sums else 0
                estimates[message.source] = previous + message.x
            estimate = estimates[node.id] = next_estimate()
            node.model = np.median(node.values(estimates.values()), axis=0)

    return peers


@pytest.mark.parametrize('send', [difference, compressed_difference, difference_in_numpy, dasha])
def test_a_server_that_sums_increments_in_numpy_warns(run, send):
    assert is_warned(run(server_of(send, keeps_sums=True), TOP_K))


@pytest.mark.parametrize(
    ('send', 'options', 'gathers'),
    [(difference, {}, True), (compressed_difference, {}, False), (dasha, TOP_K, False)],
)
def test_peers_that_sum_increments_warn(run, send, options, gathers):
    assert is_warned(run(peers_of(send, keeps_sums=True, gathers=gathers), options, servers=0))


@pytest.mark.parametrize(('program_of', 'servers'), [(server_of, 1), (peers_of, 0)])
def test_the_advice_removes_the_warning_and_restores_the_attack(run, program_of, servers):
    plain, advised, summed = (
        run(
            program_of(send, keeps_sums=send is difference, records=send is not difference),
            servers=servers,
        )
        for send in (whole, marked, difference)
    )
    assert [*map(is_warned, (plain, advised, summed))] == [False, False, True]
    np.testing.assert_array_equal(advised.model, plain.model)
    assert not np.allclose(summed.model, plain.model, atol=1e-3)


def test_recorded_inputs_remove_the_warning_from_a_rule_on_increments(run):
    assert is_warned(run(server_of(difference, keeps_sums=False)))
    assert not is_warned(run(server_of(difference, keeps_sums=False, records=True)))


@pytest.mark.parametrize('records', [False, True])
@pytest.mark.parametrize('wrap', [lambda g: g, lambda g: {'a': g}, lambda g: [g, g * 2]])
def test_each_vector_of_a_message_must_reach_a_rule(run, wrap, records):
    @algorithm
    def peers(node):
        for _ in node.rounds():
            gradient = yield node.gradient(node.model)
            messages = yield node.all_gather(g=gradient, h=wrap(gradient))
            if records:
                node.record_inputs(messages, 'h', rule='median')
            node.apply((yield node.aggregate(messages, 'g')))

    text = ' '.join(run(peers, servers=0).warnings)
    assert ("node.record_inputs(messages, 'h', rule=" in text) != records


@pytest.mark.parametrize('as_vector', [False, True])
def test_a_sketch_is_attacked_as_a_vector_and_warns_as_an_array(run, as_vector):
    received = []

    @algorithm
    def peers(node):
        for _ in node.rounds():
            gradient = yield node.gradient(node.model)
            node.apply(gradient)
            if as_vector:
                node.send(node.others, sketch=gradient[:3].put(slice(None), np.ones(3)))
            else:
                node.send(node.others, sketch=np.ones(3), size=12)
            for message in (yield node.collect('sketch', senders=node.others)):
                received.extend(getattr(message.sketch, 'value', message.sketch))

    result = run(peers, servers=0, attack='sign_flip')
    assert (min(received) < 0) == as_vector
    assert ('sent as an array' in ' '.join(result.warnings)) != as_vector


@pytest.mark.parametrize('options', [{}, {'compression': ['float16']}])
def test_an_attack_sees_the_vectors_for_its_receiver(run, options):
    errors = []

    @algorithm
    def peers(node):
        for _ in node.rounds():
            gradient = yield node.gradient(node.model)
            node.apply(gradient)
            for peer in node.others:
                node.send(peer, tag=gradient[:3] * 0 + (99 if node.byzantine else peer))
            messages = yield node.collect('tag', senders=node.others)
            errors.extend(message.tag.value[0] - node.id for message in messages)

    run(peers, options, servers=0)  # ALIE sends the mean, if the honest vectors are equal
    assert set(errors) == {0}


@pytest.mark.parametrize('has_bug', [False, True])
@pytest.mark.parametrize('attack', ['sign_flip', 'rush'])
def test_climbing_the_loss_warns_under_attack_only_if_the_program_causes_it(run, attack, has_bug):
    @algorithm
    def peers(node):
        for _ in node.rounds():
            direction = node.model * 0 + (yield node.gradient(node.model))
            node.apply((yield node.all_reduce(direction * (0.1 if has_bug else -0.1))))

    assert (
        'added a gradient' in ' '.join(run(peers, servers=0, attack=attack).warnings)
    ) == has_bug


def test_increments_get_no_warning_without_a_planning_attack_or_with_a_filter(run):
    assert not is_warned(run(server_of(difference, keeps_sums=True), attack='sign_flip'))
    assert not is_warned(run(server_of(difference, keeps_sums=True, filters_updates=True)))


def test_a_defense_that_negates_a_reversed_change_does_not_climb_the_loss(run):
    negated = []

    @algorithm
    def peers(node):
        for _ in node.rounds():
            own = node.model * 0 - 0.01 * (yield node.full_gradient(node.model))
            for message in (yield node.all_gather(change=own)):
                negated.append(message.change.value @ own.value < 0)
                node.apply(-message.change if negated[-1] else message.change)

    assert 'added a gradient' not in str(run(peers, servers=0, attack='sign_flip').warnings)
    assert any(negated)


@pytest.mark.parametrize(
    ('encode', 'sends_vectors', 'warns'),
    [
        (lambda values: np.sign(values).astype(np.int8), True, True),
        (np.ndarray.tobytes, True, True),
        (np.ndarray.tolist, False, True),
        (np.sum, False, True),
        (np.sum, True, False),
        (lambda _: np.arange(10), True, False),
    ],
)
def test_an_update_that_is_not_a_vector_warns_but_metadata_does_not(
    run, encode, sends_vectors, warns
):
    @algorithm
    def peers(node):
        for _ in node.rounds():
            gradient = yield node.gradient(node.model)
            yield node.all_gather(code=encode(gradient.value))
            node.apply((yield node.all_reduce(gradient)) if sends_vectors else gradient)

    result = run(peers, servers=0, attack='sign_flip')
    assert ('does not change `code`' in ' '.join(result.warnings)) == warns


def largest(values):
    return np.argsort(np.abs(values))[-200:]


@pytest.mark.parametrize(
    ('encode', 'length', 'warns'),
    [
        (lambda values: np.sign(values).astype(np.int8), 1, True),
        (lambda values: np.sign(values).astype(int).tolist(), 650, True),
        (lambda values: (values * 100 + 128).astype(np.uint8), 650, True),
        (lambda values: (values * 100 + 128).astype(int), 1, True),
        (lambda values: values > 0, 1, True),
        (np.ndarray.tobytes, 1, True),
        (lambda values: (values * 100 + 128).astype(np.uint8), 130, True),
        (largest, 200, False),
        (lambda values: np.stack(divmod(largest(values), 25)), 200, False),
        (lambda values: (largest(values) % 64).astype(np.uint8), 200, False),
        (lambda values: largest(values).tobytes(), 200, False),
        (lambda values: largest(values).tolist(), 650, False),
        (lambda values: np.isin(np.arange(650), largest(values)), 200, False),
        (lambda values: values != 0, 650, False),
        (lambda _: np.arange(650) % 5, 650, False),
        (lambda _: -12345, 650, False),
    ],
)
def test_an_update_beside_a_vector_warns_but_metadata_does_not(run, encode, length, warns):
    @algorithm
    def peers(node):
        for _ in node.rounds():
            gradient = yield node.gradient(node.model)
            if node.round == 1:
                yield node.all_gather(code=encode(gradient.value), part=gradient[:length] * 1)
            node.apply(gradient)

    result = run(peers, servers=0, attack='sign_flip')
    assert ('does not change `code`' in ' '.join(result.warnings)) == warns


@pytest.mark.parametrize('kind', ['gradient', 'model'])
@pytest.mark.parametrize('use', ['aggregate', 'collect', 'receive'])
def test_an_asynchronous_attack_sees_the_vectors_for_its_receiver(run, use, kind):
    errors = []

    @algorithm(asynchronous=True)
    def peers(node):
        while node.running:
            gradient = yield node.gradient(node.model)
            node.apply(gradient)
            vector = node.model if kind == 'model' else gradient
            for peer in node.others:
                node.send(peer, tag=vector.put(slice(None), 99 if node.byzantine else peer))
            messages = []
            for _ in node.others:
                messages.append((yield node.receive('tag')))
                if use == 'receive':
                    errors.append(messages[-1].tag.value[0] - node.id)
            if use == 'aggregate':
                errors.append((yield node.aggregate(messages, 'tag')).value[0] - node.id)
            errors.extend(message.tag.value[0] - node.id for message in messages)
            node.updated()

    run(peers, servers=0)  # ALIE sends the mean, if the honest vectors are equal
    assert np.abs(errors).max() < 1e-5
