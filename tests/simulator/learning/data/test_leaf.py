"""LEAF's files: users are clients."""

import json

import numpy as np
import pytest

from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.registry import DATA, MODELS

USERS = {
    f'f{k}': {'x': [[k, n] for n in range(5 * k)], 'y': [n % 2 for n in range(5 * k)]}
    for k in (1, 2, 4)
}

SCENARIO = """\
stop: {rounds: 3}
cluster: {topology: {star: {workers: 3, servers: 1}}}
learning: {data: {leaf: {path: train.json}}, model: linear, optimizer: sgd}
training: parameter_server
"""


@pytest.fixture
def write(tmp_path):
    def write_file(users, name='train.json'):
        (tmp_path / name).write_text(json.dumps({'users': list(users), 'user_data': users}))
        return str(tmp_path / name)

    return write_file


def test_samples_keep_their_user_ids(write):
    train, test = write(USERS), write({'f2': USERS['f2']}, 'test.json')
    data = DATA['leaf'](path=train, test=test)
    assert (data.columns['user'] == [f'f{int(k)}' for k in data.train.inputs[:, 0]]).all()
    assert (len(data.train.inputs), len(data.test.inputs)) == (35, 10)
    assert len(DATA['leaf'](path=[train, test], test=test).train.inputs) == 45


def test_each_worker_gets_whole_users_by_default(write, tmp_path, monkeypatch):
    from bosphorus.simulator.assembly.learning import load_and_partition
    from bosphorus.simulator.scenario import load_text

    write(USERS)
    monkeypatch.chdir(tmp_path)
    [spec] = load_text(SCENARIO, 'a.yaml')
    assert spec.resolved['learning']['partition'] == {'column': {'name': 'user', 'in_order': False}}
    data, shards = load_and_partition(spec.scenario.learning, 0, 3)
    assert [len(set(data.columns['user'][shard])) for shard in shards] == [1, 1, 1]
    [spec] = load_text(SCENARIO, 'a.yaml', sets=['learning.partition=iid'])
    assert spec.resolved['learning']['partition'] == 'iid'


@pytest.mark.parametrize(
    ('users', 'said'),
    [
        ({'a': {'x': ['some text'], 'y': [1]}}, "samples of user 'a' are invalid"),
        ({'a': {'x': [[1], [1, 2]], 'y': [1, 2]}}, "samples of user 'a' are invalid"),
        ({'a': {'x': [[1]], 'y': [1, 2]}}, "User 'a' has 1 inputs .* but 2 targets"),
        ({'a': {'x': [[1]], 'y': [1]}, 'b': {'x': [[1, 2]], 'y': [1]}}, 'sample shapes differ'),
        ([], 'Expected a `user_data` object'),
        ({}, 'contains no samples'),
    ],
)
def test_invalid_leaf_files_are_rejected(write, users, said):
    with pytest.raises(DataError, match=rf'train.json: .*{said}'):
        DATA['leaf'](path=write(users))


def test_flat_images_train_a_cnn_with_or_without_a_shape(write):
    rows = np.random.default_rng(0).random((10, 784)).round(2)
    path = write({'a': {'x': rows.tolist(), 'y': [0, 1] * 5}})
    flat, shaped = DATA['leaf'](path=path), DATA['leaf'](path=path, shape=[28, 28])
    assert (flat.task.inputs, shaped.task.inputs) == ((784,), (28, 28))
    losses = []
    for data in (flat, shaped):
        model = MODELS['lenet'](data.task)
        parameters = model.init(np.random.default_rng(0)).astype(float)
        losses.append(model.evaluate(parameters, *data.test).loss)
    assert losses[0] == losses[1]
    with pytest.raises(DataError, match=r'729 values per sample, found 784\.'):
        DATA['leaf'](path=path, shape=[27, 27])


def windows(line):
    return {'x': [line[k : k + 4] for k in range(len(line) - 4)], 'y': list(line[4:])}


def test_text_is_tested_on_the_end_of_each_user(write):
    data = DATA['leaf'](path=write({'a': windows('to be or nöt 1'), 'b': windows('sleep!')}))
    decoded = [
        ''.join(data.vocabulary[token] for token in (*inputs, target))
        for inputs, target in zip(*data.test, strict=True)
    ]
    assert decoded == [' nöt ', 'nöt 1', 'leep!']
    assert data.columns['user'].tolist() == ['a'] * 8 + ['b']
    assert data.task.outputs == data.task.tokens == len(data.vocabulary)


@pytest.mark.slow
def test_an_lstm_learns_the_next_character(write, tmp_path):
    import bosphorus

    path = write({user: windows('abcdefg ' * 20) for user in 'ab'})
    scenario = {
        'stop': {'rounds': 15},
        'cluster': {'topology': {'star': {'clients': 2, 'servers': 1}}},
        'learning': {
            'data': {'leaf': {'path': path}},
            'model': 'lstm',
            'optimizer': {'adam': {'lr': 0.02}},
        },
        'training': 'fedavg',
    }
    results = bosphorus.run(scenario, out=tmp_path / 'runs', progress=False)
    assert results.totals()['test_accuracy'].item() == 1


def test_invalid_json_is_reported_with_its_position(tmp_path):
    (tmp_path / 'a.json').write_text('{"user_data":\n  oops}')
    with pytest.raises(DataError, match=r'a\.json:2:3: Invalid JSON'):
        DATA['leaf'](path=str(tmp_path / 'a.json'))
