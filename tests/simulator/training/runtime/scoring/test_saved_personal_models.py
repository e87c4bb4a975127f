"""A run saves the personal models that it scores, and the export names the model it writes."""

import numpy as np
import pytest
from click.testing import CliRunner

import bosphorus
from bosphorus.simulator.cli import main
from bosphorus.simulator.files import text
from bosphorus.simulator.learning.data import files
from bosphorus.simulator.sweep import fit
from tests.simulator.resume.conftest import ALWAYS, assert_same_results, attempt, uninterrupted
from tests.simulator.training.test_running_statistics import learning_for, scenario

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning')]

OWN_HEADS = {'local_layers': ['head'], 'clients_per_round': 2}


def run(training, folder, **sections):
    plain = scenario(training, servers=1, rounds=2) | sections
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


def test_large_models_are_saved(tmp_path):
    plain = {
        'stop': {'rounds': 1},
        'cluster': {'topology': {'star': {'clients': 3, 'servers': 1}}},
        'learning': {
            'data': 'iris',
            'model': {'mlp': {'hidden': [3000, 3000]}},
            'optimizer': 'sgd',
        },
        'training': 'local',
    }
    [folder] = bosphorus.run(plain, out=tmp_path, progress=False).folders
    models = np.load(folder / 'model.npz')['scored_parameters']
    assert models.nbytes > 100e6
    assert len({model[-3:].tobytes() for model in models}) == 3


def test_export_and_start_need_no_memory_for_the_personal_models(tmp_path, monkeypatch):
    result, saved = run('ditto', tmp_path)
    size = saved['scored_parameters'].nbytes

    def refuse_above(needed, what):
        if needed >= size:
            raise MemoryError(what)

    monkeypatch.setattr(files, 'refuse_above', refuse_above)
    monkeypatch.setattr(text, 'refuse_above', refuse_above)
    assert '`scored_parameters`' in export(result, tmp_path)
    plain = scenario('fedavg', servers=1, rounds=1)
    sets = [f'learning.start={result.folder}']
    assert not bosphorus.run(plain, sets=sets, out=tmp_path / 'next', progress=False).failed


def test_a_scenario_can_leave_them_out(tmp_path):
    result, saved = run('ditto', tmp_path, record={'personal_models': False})
    assert 'scored_parameters' not in saved
    assert result.summary['personal_loss'] == run('ditto', tmp_path)[0].summary['personal_loss']
    assert 'did not save' in export(result, tmp_path)


@pytest.mark.parametrize('training', ['local', 'ditto', {'fedavg': {'local_layers': ['head']}}])
def test_models_that_do_not_fit_the_disk_are_rejected_before_training(
    training, tmp_path, monkeypatch
):
    stored, saved = run(training, tmp_path / 'stored')
    size = saved['scored_parameters'].nbytes
    monkeypatch.setattr(fit, 'free_disk', lambda folder: 0.9 * size)
    with pytest.raises(bosphorus.ScenarioError, match=r'record: {personal_models: false}'):
        run(training, tmp_path / 'new')
    assert not [*(tmp_path / 'new').rglob('manifest.json')]
    assert run(training, tmp_path / 'stored')[0].folder == stored.folder
    run(training, tmp_path / 'new', record={'personal_models': False})
    monkeypatch.setattr(fit, 'free_disk', lambda folder: 1.5 * size)
    run(training, tmp_path / 'new')


def test_the_trials_of_a_search_store_no_personal_models(tmp_path):
    search = {'over': {'learning.batch_size': [8, 16]}, 'seeds': 1}
    result, _ = run('local', tmp_path, search=search)
    files = [*tmp_path.rglob('model.npz')]
    assert len(files) == 3
    assert [file.parent for file in files if 'scored_parameters' in np.load(file)] == [
        result.folder
    ]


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
