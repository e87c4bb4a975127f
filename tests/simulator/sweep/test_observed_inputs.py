"""Files, global generators and PyTorch state that user code takes in during a run."""

import random
import shutil
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
from functools import cache
from pathlib import Path
from xml.etree import ElementTree as ET

import numpy as np
import pytest

import bosphorus
from bosphorus.plugin import InputFile
from bosphorus.simulator.identity.effects import Effect
from bosphorus.simulator.identity.reach import trace_component
from bosphorus.simulator.identity.torch_state import torch_state
from bosphorus.simulator.results.traces import read_manifest
from tests.simulator.sweep.test_reuse import run, scaled_by, scenario


@pytest.fixture(autouse=True)
def in_project(tmp_path, monkeypatch):
    (tmp_path / 'factors').mkdir()
    monkeypatch.chdir(tmp_path)


def write_factor(factor, name='a'):
    Path('factors', f'{name}.xml').write_text(f'<s>{factor}</s>')


def read_factor(name='a'):
    return float(ET.parse(f'factors/{name}.xml').getroot().text)  # noqa: S314


def from_file(vectors):
    return read_factor() * vectors.mean(axis=0)


def from_listing(vectors):
    return vectors.mean(axis=0) / len(list(Path('factors').glob('*')))


def from_optional_file(vectors):
    try:
        return read_factor('b') * vectors.mean(axis=0)
    except FileNotFoundError:
        return vectors.mean(axis=0)


def from_thread(vectors):
    with ThreadPoolExecutor(1) as pool:  # no function of the user runs in it
        tree = pool.submit(ET.parse, 'factors/a.xml').result()
    return float(tree.getroot().text) * vectors.mean(axis=0)


def loss_with(factor):
    return run(scenario(scaled_by(factor)), 'reference')[1]


@pytest.mark.slow
@pytest.mark.parametrize(
    ('rule', 'edited'),
    [(from_file, 'a'), (from_listing, 'b'), (from_optional_file, 'b'), (from_thread, 'a')],
)
def test_a_run_is_reused_until_a_file_that_it_read_changes(rule, edited):
    write_factor(1)
    first = run(scenario(rule), 'runs')
    assert first == run(scenario(rule), 'runs') == (first[0], loss_with(1), [])
    write_factor(0.5, edited)
    second = run(scenario(rule), 'runs')
    assert second == run(scenario(rule), 'runs') == (second[0], loss_with(0.5), [])
    assert second[0] != first[0]
    Path('factors', f'{edited}.xml').unlink()
    write_factor(1)
    assert run(scenario(rule), 'runs') == first


def test_reads_in_other_processes_prevent_reuse():
    def from_process(vectors):
        with ProcessPoolExecutor(1) as pool:
            return pool.submit(read_factor).result() * vectors.mean(axis=0)

    assert [item.effect for item in trace_component(from_process).untracked] == [Effect.PROCESSES]


@pytest.mark.slow
def test_seeds_that_read_different_versions_of_a_file_are_reported():
    for seed in (1, 2):
        write_factor(1 / seed)
        run(scenario(from_file), 'runs', seed=seed)
    with pytest.warns(bosphorus.BosphorusWarning, match=r'different versions of a\.xml'):
        bosphorus.load('runs')
    run(scenario(from_file), 'runs', seed=1)
    assert len(bosphorus.load('runs').folders) == 2


@pytest.mark.slow
@pytest.mark.parametrize('is_filled_before', [False, True])
def test_a_file_behind_a_cache_counts_for_every_run(is_filled_before):
    def losses(factor):
        write_factor(factor)
        cached = cache(read_factor)  # as in a new process
        if is_filled_before:
            cached()

        def rule(vectors):
            return cached() * vectors.mean(axis=0)

        return [run(scenario(rule) | {'stop': {'rounds': n}}, 'runs')[1] for n in (2, 3)]

    assert (losses(1)[1], losses(0.5)[1]) == (loss_with(1), loss_with(0.5))


@pytest.mark.slow
def test_a_file_next_to_an_option_is_followed_to_a_copy_of_the_folder():
    def rule(vectors, *, path: InputFile):
        return float(np.loadtxt(f'{path}.more')) * vectors.mean(axis=0)

    Path('factors/f').touch()
    shutil.copytree('factors', 'copy')
    for folder, factor in (('factors', 1), ('copy', 0.5)):
        Path(folder, 'f.more').write_text(str(factor))
        content = scenario({rule: {'path': Path(folder, 'f').absolute()}})
        assert run(content, 'runs')[1] == loss_with(factor)


def test_a_file_that_a_component_writes_does_not_prevent_reuse():
    def rule(vectors):
        with Path('factors', 'log').open('a') as file:
            file.write('called')
        return vectors.mean(axis=0)

    assert run(scenario(rule), 'runs') == run(scenario(rule), 'runs')


@pytest.mark.slow
def test_a_longer_run_continues_only_with_the_same_files():
    def extend(rounds):
        content = scenario(from_file) | {'stop': {'rounds': rounds}, 'resume': {'every': '1 ns'}}
        return run(content, 'runs')

    write_factor(1)
    extend(1)
    assert read_manifest(extend(2)[0])['resumed_from']['round'] == 1
    write_factor(0.5)
    _, loss, [message] = extend(3)
    assert loss == loss_with(0.5)
    assert 'factors/a.xml has changed' in message


def through_a_library(vectors):
    from scipy.stats import uniform

    return uniform.rvs() * vectors.mean(axis=0)


def from_python(vectors):
    return random.random() * vectors.mean(axis=0)


@pytest.mark.slow
@pytest.mark.parametrize(
    ('rule', 'module'), [(through_a_library, 'numpy.random'), (from_python, 'random')]
)
def test_a_global_generator_is_detected_by_its_state(rule, module):
    first, second = (run(scenario(rule), 'runs') for _ in range(2))
    assert first[0] != second[0]
    assert first[1] != second[1]
    [message] = first[2]
    assert (
        f'cannot resume, because it uses the global random number generator of `{module}`'
        in message
    )


def test_a_global_generator_is_detected_in_a_cached_dataset():
    class Rows:
        def __init__(self):
            self.inputs = np.random.rand(40, 3)

        def __len__(self):
            return 40

        def __getitem__(self, index):
            return self.inputs[index], index % 2

    def rows(rng):
        return Rows()

    overrides = {'learning.data': rows, 'learning.batch_size': 4}
    first, second = (run(scenario('mean'), 'runs', overrides=overrides) for _ in range(2))
    assert first[0] != second[0]
    assert 'generator of `numpy.random`' in first[2][0]


def test_a_global_generator_that_the_component_seeds_allows_reuse():
    def rule(vectors):
        random.seed(1)
        return from_python(vectors)

    first, second = (run(scenario(rule), 'runs') for _ in range(2))
    assert (first, first[2]) == (second, [])


def torch_scenario(model, train=None, **more):
    import torch

    inputs = torch.linspace(-1, 1, 80).reshape(20, 4)
    test = torch.utils.data.TensorDataset(inputs, torch.arange(20) // 10)
    content = scenario('mean') | more
    content['learning'] |= {'model': model, 'data': (train or test, test), 'batch_size': 4}
    return content


@pytest.mark.torch
def test_hooks_and_patches_change_the_id(monkeypatch):
    from torch import nn

    content = torch_scenario(
        nn.Sequential(nn.Linear(4, 3), nn.ReLU(), nn.Dropout(), nn.Linear(3, 2))
    )
    assert torch_state() == ''
    runs = [run(content, 'runs')]
    for _ in range(2):
        with nn.modules.module.register_module_forward_hook(lambda m, i, output: 2 * output):
            runs.append(run(content, 'runs'))
    assert runs.pop() == runs[-1]
    for owner, name, value in (
        (nn.ReLU, 'forward', lambda self, x: x.tanh()),
        (nn.ReLU, 'forward', nn.Sigmoid.forward),
        (nn.functional, 'relu', lambda x, inplace: x.sin()),
        (nn.functional, 'relu', nn.functional.silu),
    ):
        with monkeypatch.context() as patch:
            patch.setattr(owner, name, value)
            runs.append(run(content, 'runs'))
    assert len({folder for folder, _, _ in runs}) == len(runs)
    assert run(content, 'runs') == runs[0]


@pytest.mark.torch
def test_a_dataset_that_reads_files_is_reused_and_resumes():
    import torch

    class Files(torch.utils.data.Dataset):
        def __len__(self):
            return 8

        def __getitem__(self, index):
            values = torch.from_numpy(np.load(f'factors/{index}.npy'))
            return values + torch.randn(4) / 10, index % 2

    for index in range(8):
        np.save(f'factors/{index}.npy', np.full(4, index, np.float32))
    model = torch.nn.Linear(4, 2)

    def train(rounds, out='runs'):
        options = {'stop': {'rounds': rounds}, 'resume': {'every': '1 ns'}}
        return run(torch_scenario(model, Files(), **options), out)

    assert train(2) == train(2)
    folder, loss, messages = train(4)
    assert read_manifest(folder)['resumed_from']['round'] == 2
    assert (loss, messages) == (train(4, 'whole')[1], [])
    np.save('factors/3.npy', np.zeros(4, np.float32))
    assert train(4)[1] == train(4, 'fresh')[1] != loss


@pytest.mark.torch
def test_the_generator_of_pytorch_is_detected_outside_a_model():
    import torch

    def rule(vectors):
        return torch.empty(1).uniform_().item() * vectors.mean(axis=0)

    assert 'generator of `torch`' in run(scenario(rule), 'runs')[2][0]
