"""Clients that keep some layers to themselves, or count their own steps."""

import numpy as np
import pytest

import bosphorus
from bosphorus.plugin import RoundOptions, Server, algorithm, federated
from tests.recorded_warnings import recorded_warnings

pytestmark = pytest.mark.usefixtures('empty_results_folder')


def scenario(training, model='linear', servers=1, **learning):
    return {
        'stop': {'rounds': 3},
        'cluster': {'topology': {'star': {'workers': 3, 'servers': servers}}},
        'learning': {'data': 'iris', 'model': model, 'optimizer': {'sgd': {'lr': 0.1}}} | learning,
        'training': training,
    }


def run(*arguments, **options):
    """Return the summary and the warnings of a `scenario`."""
    with recorded_warnings() as caught:
        [stored] = bosphorus.run(scenario(*arguments, **options), progress=False).runs
    return stored.summary, [str(warning.message) for warning in caught]


def numpy_model():
    return {'mlp': {'hidden': [5, 3], 'batch_norm': True}}


def torch_model(affine=True):
    nn = pytest.importorskip('torch').nn
    first = nn.Linear(4, 5), nn.BatchNorm1d(5, affine=affine), nn.ReLU()
    second = nn.Linear(5, 3), nn.BatchNorm1d(3, affine=affine), nn.ReLU()
    return nn.Sequential(*first, *second, nn.Linear(3, 3))


each_model = pytest.mark.parametrize(
    'make_model',
    [
        numpy_model,
        pytest.param(torch_model, marks=pytest.mark.torch),
        pytest.param(lambda: torch_model(affine=False), marks=pytest.mark.torch, id='not_affine'),
    ],
)


@each_model
def test_a_copied_slice_brings_the_statistics_of_its_layers_only(make_model):
    first_layer = 2 * 5  # its means and variances
    checked = []

    def statistics(model):
        return model.statistics.estimate.value.tolist()

    @algorithm
    def copying(node):
        """Copy layers between an older and a newer model."""
        older = yield node.train(node.model, 1)
        newer = yield node.train(older, 1)
        starts = [part.start for part in node.layers.values()]
        front, head = slice(0, starts[len(starts) // 2]), slice(starts[-1], len(older))
        for own, other in (older, newer), (newer, older):
            assert statistics(own.put(head, other[head])) == statistics(own) != statistics(other)
            body = np.arange(len(own)) < head.start
            assert statistics(own.put(body, other[body])) == statistics(other)
            expected = statistics(other)[:first_layer] + statistics(own)[first_layer:]
            assert statistics(own.put(front, other[front])) == expected
        # A step on a slice follows the same rule.
        gradient = yield node.gradient(older)
        stepped = older.put(head, older[head] - 0.1 * gradient[head])
        assert statistics(stepped) == statistics(older)
        stepped = older.put(front, older[front] - 0.1 * gradient[front])
        whole = older - 0.1 * gradient
        expected = statistics(whole)[:first_layer] + statistics(older)[first_layer:]
        assert statistics(stepped) == expected != statistics(older)
        checked.append(node.id)
        for _ in node.rounds():
            node.model = yield node.train(node.model, 1)

    run(copying, make_model(), servers=0)
    assert len(set(checked)) == 3


@pytest.mark.parametrize(
    'interpolate',
    [
        lambda own, other, part: 0.75 * own[part] + 0.25 * other[part],
        lambda own, other, part: own[part] + 0.25 * (other[part] - own[part]),
        lambda own, other, part: own[part] + 0.25 * (other - own)[part],
    ],
)
def test_an_interpolated_slice_mixes_the_statistics_of_its_layers_only(interpolate):
    first_layer = np.arange(2 * 5 + 2 * 3) < 2 * 5
    checked = []

    def statistics(model):
        return model.statistics.estimate.value

    @algorithm
    def interpolating(node):
        """Move some layers toward those of a newer model, as FedALA does."""
        own = yield node.train(node.model, 1)
        other = yield node.train(own, 1)
        starts = [part.start for part in node.layers.values()]
        front, head = slice(0, starts[len(starts) // 2]), slice(starts[-1], len(own))
        for base in own, other:
            merged = base.put(head, interpolate(own, other, head))
            np.testing.assert_array_equal(statistics(merged), statistics(base))
        mixed = 0.75 * statistics(own) + 0.25 * statistics(other)
        expected = np.where(first_layer, mixed, statistics(own))
        for part in front, np.arange(len(own)) < front.stop:
            merged = own.put(part, interpolate(own, other, part))
            np.testing.assert_allclose(statistics(merged), expected, atol=1e-6)
        node.model = own
        node.apply((other - own)[front])
        expected = np.where(first_layer, statistics(other), statistics(own))
        np.testing.assert_array_equal(statistics(node.model), expected)
        checked.append(node.id)
        for _ in node.rounds():
            node.model = yield node.train(node.model, 1)

    run(interpolating, numpy_model(), servers=0)
    assert len(set(checked)) == 3


def test_a_client_that_keeps_its_normalizations_keeps_their_statistics():
    def client(node, options):
        while node.running:
            task = yield node.receive('task')
            model = task.model
            for part in node.normalization_slices.values() if node.personal_model else ():
                model = model.put(part, node.personal_model[part])
            trained = yield node.train(model, epochs=options.draw_epochs(node))
            before, after = (vector.statistics.estimate.value for vector in (model, trained))
            if 'statistics' in node.disk:
                resumed.append(np.array_equal(before, node.disk['statistics']))
            node.personal_model, node.disk['statistics'] = trained, after
            node.reply(task, 'update', change=trained - model)

    resumed = []
    run({fedavg_with(client): {'clients_per_round': 2}}, numpy_model(), batch_size=8)
    assert len(resumed) >= 3
    assert all(resumed)


def fedavg_with(client):
    @federated(RoundOptions, client=client)
    def variant(node, options):
        """FedAvg with another client."""
        server = Server(node, options)
        for _ in node.rounds():
            node.apply((yield server.average((yield server.collect(model=node.model)))))

    return variant


def whole_batches(node, options):
    while node.running:
        task = yield node.receive('task')
        trained = yield node.train(task.model, node.steps_in(options.draw_epochs(node)))
        node.reply(task, 'update', change=trained - task.model)


def test_epochs_of_whole_batches_warn_if_they_exceed_the_data():
    summary, [warning] = run(fedavg_with(whole_batches), batch_size=30)  # 40 samples per client
    assert summary['samples'] == 1.5 * 3 * 120
    assert 'took 50% more samples per epoch' in warning
    assert not run(fedavg_with(whole_batches), batch_size=20)[1]
    assert not run({fedavg_with(whole_batches): {'local_steps': 2}}, batch_size=30)[1]


def test_a_strided_slice_replaces_only_its_entries():
    @algorithm
    def strided(node):
        """Set every second parameter."""
        values.append((node.model * 0).put(slice(1, None, 2), 1.0).value.tolist())
        for _ in node.rounds():
            node.model = yield node.train(node.model, 1)

    values = []
    run(strided, servers=0)
    assert values[0] == [0, 1] * 7 + [0]
