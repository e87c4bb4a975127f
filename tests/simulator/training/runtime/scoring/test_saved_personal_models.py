"""A run saves the personal models that it scores, and the export names the model it writes."""

import numpy as np
import pytest
from click.testing import CliRunner

import bosphorus
from bosphorus.simulator.cli import main
from bosphorus.simulator.training.measurement.scores import personal
from tests.simulator.resume.conftest import ALWAYS, assert_same_results, attempt, uninterrupted
from tests.simulator.training.test_running_statistics import learning_for, scenario

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning')]

OWN_HEADS = {'local_layers': ['head'], 'clients_per_round': 2}


def run(training, folder):
    plain = scenario(training, servers=1, rounds=2)
    [result] = bosphorus.run(plain, out=folder, progress=False).runs
    return result, dict(np.load(result.folder / 'model.npz'))


def export(result, folder):
    pytest.importorskip('safetensors')
    arguments = ['export', str(result.folder), '--weights', str(folder / 'w.safetensors')]
    return CliRunner().invoke(main, arguments).stderr


@pytest.mark.parametrize(
    'training', ['local', {'ditto': {'clients_per_round': 2}}, {'fedavg': OWN_HEADS}]
)
def test_the_saved_models_have_the_reported_loss(training, tmp_path):
    result, saved = run(training, tmp_path)
    learning = learning_for(scenario(training, servers=1))
    models = saved['scored_parameters'], saved['scored_statistics']
    losses = learning.evaluate_on(learning.data.test, *models).loss
    counts = [len(ids.split()) for ids in saved['scored_workers']]
    assert np.average(losses, weights=counts) == pytest.approx(
        result.summary['personal_loss'], 1e-5
    )
    assert '`scored_parameters`' in export(result, tmp_path)


def test_models_above_the_limit_are_left_out_with_a_warning(tmp_path, monkeypatch):
    monkeypatch.setattr(personal, 'MAX_SAVED_BYTES', 1000)
    result, saved = run('ditto', tmp_path)
    assert 'scored_parameters' not in saved
    assert 'were not saved' in str(result.summary['warnings'])
    assert 'did not save' in export(result, tmp_path)


def test_a_private_run_saves_no_personal_models(tmp_path):
    privacy = {'clip': 1, 'noise_multiplier': 1}
    result, saved = run(
        {'fedavg': {'local_layers': ['normalization'], 'privacy': privacy}}, tmp_path
    )
    assert 'scored_parameters' not in saved
    assert 'did not save' in export(result, tmp_path)


def test_a_resumed_run_saves_the_models_of_an_early_best_round(tmp_path):
    plain = scenario({'fedavg': OWN_HEADS}, servers=1, rounds=8, evaluate={'every': '1 round'})
    plain['learning'] |= {'validation': {'fraction': 0.2, 'keep': 'best'}}
    attack = {'sign_flip': {'factor': 20}}
    plain['adversary'] = {'workers': {'count': 4, 'attack': attack, 'from': '3 rounds'}}
    whole = uninterrupted(plain, tmp_path)
    attempt(plain, tmp_path / 'killed', ALWAYS, kill=7)
    resumed = attempt(plain, tmp_path / 'killed')
    assert 0 < bosphorus.load(whole.folder).runs[0].summary['best_round'] < resumed.resumed_round
    assert_same_results(resumed.folder, whole.folder)
