"""In an attack's options, a number is a class's position and a string is its label."""

import numpy as np
import pandas as pd
import pytest

import bosphorus

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning')]


@pytest.fixture
def run(tmp_path, rng):
    classes = np.arange(90) % 3
    table = pd.DataFrame(rng.normal(size=(90, 8)) + np.eye(8)[classes]).add_prefix('x')

    def summary_of(labels, attack, **options):
        table.assign(y=np.array(labels)[classes]).to_csv(tmp_path / 't.csv', index=False)
        data = {'csv': {'path': str(tmp_path / 't.csv'), 'target': 'y'}}
        scenario = {
            'stop': {'rounds': 2},
            'cluster': {'topology': {'star': {'clients': 4, 'servers': 1}}},
            'learning': {'data': data, 'model': 'linear', 'optimizer': {'sgd': {'lr': 0.1}}},
            'training': 'fedavg',
            'adversary': {'workers': {'count': 2, 'attack': {attack: options}}},
        }
        return bosphorus.run(scenario, out=tmp_path, seed=1, progress=False).runs[0].summary

    return summary_of


def scores(summary):
    return summary['test_loss'], summary['attack_success_rate']


@pytest.mark.parametrize('labels', [[1, 2, 3], [-1, 0, 1], [1000001, 1000002, 1000003], [*'abc']])
def test_a_string_names_a_label(run, labels):
    named = run(labels, 'label_flip', source=str(labels[0]), target=str(labels[2]))
    numbered = run([0, 1, 2], 'label_flip', source=0, target=2)
    assert scores(named) == scores(numbered)
    assert 'position' not in str([named.get('warnings'), numbered.get('warnings')])


@pytest.mark.parametrize('attack', ['backdoor', 'model_replacement', 'neurotoxin', 'dba'])
def test_a_number_stays_a_position_and_warns_if_it_is_another_label(run, attack):
    numbered = run([1, 2, 3], attack, target=1)
    assert "selects the label '2'" in ' '.join(numbered['warnings'])
    assert scores(numbered) == scores(run([1, 2, 3], attack, target='2'))


@pytest.mark.parametrize(('target', 'message'), [(3, "target: '3'"), ('0', "one of '1', '2', '3'")])
def test_an_unknown_class_is_rejected_with_the_labels(run, target, message):
    with pytest.raises(bosphorus.BosphorusError, match=message):
        run([1, 2, 3], 'label_flip', source='1', target=target)
