"""A client is tested on the test samples of its own users."""

import json

import pytest


@pytest.fixture
def leaf_file(tmp_path):
    """Write a LEAF file in which the label is the sign of the input, but the opposite for u4."""

    def write(name, users):
        inputs = [1, -2, 3, -1, 2, -3] * 5
        samples = {
            f'u{user}': {
                'x': [[value] for value in inputs],
                'y': [int((value > 0) != (user == 4)) for value in inputs],
            }
            for user in users
        }
        (tmp_path / name).write_text(json.dumps({'user_data': samples}))
        return str(tmp_path / name)

    return write


@pytest.mark.slow
@pytest.mark.parametrize(
    ('algorithm', 'test_users', 'mean', 'worst'),
    [
        ('fedavg', [4, 3, 2, 1, 0], 0.8, 0),
        ('fedavg', None, 0.8, 0),
        ('fedavg', [4, 0, 7], 0.5, 0),
        ({'ditto': {'lambda': 0}}, [4, 0, 7], 1, 1),
    ],
)
def test_leaf_users_are_tested_on_their_own_samples(
    simulate, leaf_file, algorithm, test_users, mean, worst
):
    files = {'path': leaf_file('train.json', range(5))}
    if test_users:
        files['test'] = leaf_file('test.json', test_users)
    learning = {
        'data': {'leaf': files},
        'partition': {'column': {'name': 'user'}},
        'optimizer': {'sgd': {'lr': 0.2}},
    }
    result = simulate(algorithm, clients=5, learning=learning)
    assert result.summary['client_accuracy_source'] == 'client_tests'
    assert result.summary['client_accuracy'] == pytest.approx(mean)
    assert result.summary['worst_tenth_accuracy'] == worst
    assert ('3 of 5 clients have no test samples' in result.warnings) == (test_users == [4, 0, 7])
