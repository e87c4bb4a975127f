"""Runs that follow others: models kept in run folders, begun with or learned from."""

from pathlib import Path

import numpy as np
import pytest

from bosphorus.simulator.assembly.inputs import input_files
from bosphorus.simulator.assembly.model_files import find_model_file, read_model
from bosphorus.simulator.assembly.trained import Trained
from bosphorus.simulator.assembly.weights import write_weights
from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.recording import Identity, RunFolder
from bosphorus.simulator.results.traces import read_manifest
from bosphorus.simulator.runner import execute
from bosphorus.simulator.scenario import RunSpec
from bosphorus.simulator.scenario.checks import check

TEXT = {'text': {'length': 12, 'vocabulary': 30, 'samples': 120}}


def spec_of(seed=0, data=TEXT, model='rnn', **learning):
    section = {'data': data, 'model': model, 'optimizer': 'sgd', 'batch': 4, **learning}
    return RunSpec.of(
        {
            'name': 'chain',
            'seed': seed,
            'stop': {'rounds': 2},
            'cluster': {'topology': {'star': {'workers': 2}}},
            'learning': section,
            'training': 'all_reduce',
        }
    )


def done(folder: Path, spec) -> Path:
    identity = Identity('0' * 12, 'chain', 'base', {}, spec.seed, spec.yaml)
    with RunFolder(folder).writing(identity) as run:
        run.finish(execute(spec, folder))
    return folder


def test_a_folder_of_runs_resolves_to_the_run_with_the_same_seed(tmp_path):
    for seed in (1, 2):
        done(tmp_path / 'runs' / f'seed {seed}', spec_of(seed))
    one, two = (tmp_path / 'runs' / f'seed {seed}' / 'model.npz' for seed in (1, 2))
    assert find_model_file(tmp_path / 'runs', 2) == two
    assert find_model_file(one.parent, 2) == find_model_file(one, 2) == one
    with pytest.raises(DataError, match='2 runs, none with seed 3'):
        find_model_file(tmp_path / 'runs', 3)
    done(tmp_path / 'runs' / 'again', spec_of(1))
    with pytest.raises(
        DataError, match=r'2 runs with seed 1\. Specify one of them, such as again, seed 1'
    ):
        find_model_file(tmp_path / 'runs', 1)


def test_a_folder_without_runs_is_reported(tmp_path):
    with pytest.raises(DataError, match='no finished run with'):
        find_model_file(tmp_path, 0)


@pytest.mark.slow
def test_a_run_starts_from_the_matching_layers(tmp_path):
    first = done(tmp_path / 'first', spec_of(data={'text': {**TEXT['text'], 'ask': 'masked'}}))
    topics = {'text': {**TEXT['text'], 'ask': 'topic', 'topics': 3}}
    spec = spec_of(data=topics, start=str(first), start_layers='fitting')
    second = done(tmp_path / 'second', spec)
    assert read_manifest(second)['start']['layers'] == ['1-embedding', '2-rnn']
    assert input_files(spec.resolved) == [first / 'model.npz']


def test_a_run_of_another_model_is_rejected(tmp_path):
    first = done(tmp_path / 'first', spec_of())
    with pytest.raises(
        DataError, match=r'learning\.start: The checkpoint has 4030 parameters, but the model'
    ):
        execute(spec_of(model='lstm', start=str(first)), done(tmp_path / 'other', spec_of()))


def test_a_model_trained_on_the_test_data_is_rejected(tmp_path):
    letters = np.random.default_rng(0).choice([*'abcdefgh'], 2400)
    (tmp_path / 'own.txt').write_text(''.join(letters))
    own = {'path': str(tmp_path / 'own.txt'), 'length': 12}
    first = done(tmp_path / 'first', spec_of(data={'text': own}))
    fewer = spec_of(data={'text': {**own, 'samples': 40}}, start=str(first))
    [fault] = check(fewer.scenario)
    assert fault.place == ('learning', 'start')
    assert "of this run's test samples" in fault.message
    with pytest.raises(DataError, match="of this run's test samples"):
        execute(fewer, done(tmp_path / 'second', spec_of()))
    assert not [*check(spec_of(data={'text': own}, start=str(first)).scenario)]


def test_weights_files_must_end_in_safetensors(tmp_path):
    with pytest.raises(DataError, match=r'must end in .safetensors\. Use .*w\.safetensors'):
        write_weights({}, tmp_path / 'w.npz')


def test_a_teacher_is_loaded_from_a_run(tmp_path):
    first = done(tmp_path / 'first', spec_of())
    teacher = Trained.of(first, 0)
    assert teacher.parameters.shape == (teacher.model.dimension,)
    assert teacher.data.vocabulary == tuple(read_model(first / 'model.npz')['vocabulary'])
    student = spec_of(model={'rnn': {'hidden': [8]}}, distillation={'teacher': str(first)})
    second = done(tmp_path / 'second', student)
    assert Trained.of(second, 0).model.dimension < teacher.model.dimension
    assert np.isfinite(read_model(second / 'model.npz')['parameters']).all()


@pytest.mark.slow
@pytest.mark.parametrize(
    ('options', 'message'),
    [({'length': 10}, 'was trained for Task'), ({'lower': False}, 'was trained on a different')],
)
def test_a_teacher_of_other_data_is_rejected(tmp_path, options, message):
    first = done(tmp_path / 'first', spec_of())
    data = {'text': {**TEXT['text'], **options}}
    spec = spec_of(data=data, distillation={'teacher': str(first)})
    with pytest.raises(DataError, match=rf'learning\.distillation\.teacher: The teacher {message}'):
        execute(spec, done(tmp_path / 'second', spec_of()))


def test_distillation_requires_models_that_output_probabilities(tmp_path):
    # a lone logistic unit: a softmax over it says the same of every sample
    logistic, two = {'mlp': {'loss': 'binary_cross_entropy'}}, 'breast_cancer'
    first = done(tmp_path / 'first', spec_of(data=two, model=logistic))
    teacher = {'teacher': str(first)}
    for model, role in (('mlp', 'teacher'), (logistic, 'student')):
        spec = spec_of(data=two, model=model, distillation=teacher)
        [fault] = check(spec.scenario)
        assert fault.place == ('learning', 'distillation', 'teacher')
        assert fault.message.startswith(f'The {role} must have a softmax output')


@pytest.mark.parametrize(('rate', 'whole'), [(2, True), (0.1, False)])
def test_scaled_down_ngram_counts_get_a_warning(tmp_path, rate, whole):
    spec = spec_of(model={'ngram': {'n': 1}}, optimizer={'sgd': {'lr': rate}})
    assert ('warnings' in execute(spec, done(tmp_path / 'run', spec))) is not whole


def test_a_missing_teacher_run_is_reported(tmp_path):
    with pytest.raises(DataError, match=r'teacher does not exist\. Run the scenario'):
        Trained.of(tmp_path / 'teacher', 1)


def test_a_teacher_without_its_scenario_is_rejected(tmp_path):
    first = done(tmp_path / 'first', spec_of())
    (first / 'scenario.yaml').unlink()
    with pytest.raises(DataError, match=r'scenario\.yaml is missing or is not a valid'):
        Trained.of(first, 0)
