"""Token files are read batch by batch, and token arrays reach a model as ids."""

import os
import pickle
import tracemalloc
from collections import Counter
from contextlib import nullcontext
from dataclasses import replace
from itertools import pairwise
from pathlib import Path

import numpy as np
import pytest
from click.testing import CliRunner
from scipy.stats import chisquare

import bosphorus
from bosphorus.plugin import AttackProperties, Network, dense, flatten, head
from bosphorus.simulator.assembly.trained import Trained
from bosphorus.simulator.cli import main
from bosphorus.simulator.files.digests import content_digests
from bosphorus.simulator.files.mapped import pickle_by_reference
from bosphorus.simulator.learning.data import token_files
from bosphorus.simulator.learning.data.token_arrays import TokenPairs
from bosphorus.simulator.learning.data.user_datasets import UserDataset
from bosphorus.simulator.learning.samples.batches import Batches
from bosphorus.simulator.learning.virtual_arrays import VirtualIndices
from bosphorus.simulator.registry.plugins import use_plugins
from tests.recorded_warnings import recorded_warnings

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning')]

LENGTH, VOCABULARY = 64, 20
SMALL, HUGE = 100_000, 2**31  # tokens; the windows of either are too many to be read in advance
FEDAVG = {
    'training': {'fedavg': {'local_steps': 2, 'privacy': {'clip': 1, 'noise_multiplier': 1}}},
    'cluster': {'topology': {'star': {'workers': 2, 'servers': 1}}},
}
PLUGIN = """
import numpy as np
from bosphorus.plugin import InputFile

class Windows:
    def __init__(self, path):
        self.tokens = np.memmap(path, np.uint16, 'r')
    def __len__(self):
        return len(self.tokens) - 64
    def __getitem__(self, start):
        window = self.tokens[start : start + 65].astype(np.int64)
        return window[:-1], window[1:]

def token_file(rng, *, path: InputFile):
    return Windows(path)

BOSPHORUS = {'data': {'token_file': token_file}}
"""


@pytest.fixture(autouse=True)
def in_empty_folder(tmp_path, monkeypatch, no_figures):
    monkeypatch.chdir(tmp_path)


@pytest.fixture(autouse=True)
def small_test_sets(monkeypatch):
    monkeypatch.setattr(token_files, 'HELD_OUT_TOKENS', 2**12)


def write_tokens(count, path='train.bin'):
    """Write random tokens. The rest of a long file is a hole, which reads as zeros."""
    np.random.default_rng(0).integers(0, VOCABULARY, SMALL).astype(np.uint16).tofile(path)
    os.truncate(path, 2 * count)
    return path


def overwrite(position, token, path='train.bin'):
    with Path(path).open('r+b') as file:
        file.seek(2 * position)
        file.write(np.uint16(token).tobytes())


class Windows:
    """The windows of a token file that start at each multiple of *stride*."""

    def __init__(self, path='train.bin', stride=1):
        self.tokens, self.stride = np.memmap(path, np.uint16, 'r'), stride

    def __len__(self):
        return (len(self.tokens) - LENGTH) // self.stride

    def __getitem__(self, index):
        window = self.tokens[self.start(index) :][: LENGTH + 1].astype(np.int64)
        return window[:-1], window[1:]

    def start(self, index):
        return index * self.stride


class RandomWindows(Windows):
    def start(self, index):
        return np.random.randint(len(self.tokens) - LENGTH)


class Reopened:
    """Maps its file for each sample, as nanoGPT does."""

    def __init__(self, path='train.bin'):
        self.path = path

    def __len__(self):
        return len(Windows(self.path))

    def __getitem__(self, index):
        return Windows(self.path)[index]


class Dictionaries(Windows):
    def __getitem__(self, index):
        return {'input_ids': super().__getitem__(index)[0]}


def mapped_pairs():
    tokens = np.memmap('train.bin', np.uint16, 'r')
    rows = tokens[: len(tokens) // LENGTH * LENGTH].reshape(-1, LENGTH)
    return rows[8:, :-1], rows[8:, 1:], rows[:8, :-1], rows[:8, 1:]


def few_windows():
    """Return about 128 windows, whatever the size of the file."""
    return Windows(stride=Path('train.bin').stat().st_size // 256)


def run(data, learning=(), plugins=(), **changes):
    model = {'window_mlp': {'window': 1}}
    learning = {'model': model, 'batch_size': 4, 'optimizer': 'adamw'} | dict(learning)
    scenario = {
        'stop': {'steps': 2},
        'cluster': {'topology': {'star': {'workers': 2}}},
        'training': 'ddp',
        'learning': {'data': data, **learning},
    }
    return bosphorus.run(scenario | changes, progress=False, plugins=plugins).runs[0]


def peak_bytes_on_huge_file(function):
    """One index per window would take 268 MB or more, and a run on any file takes 105 MB."""
    write_tokens(1500)
    function()  # for the imports
    write_tokens(HUGE)
    tracemalloc.start()
    try:
        function()
        return tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()


@pytest.mark.parametrize(
    ('make', 'learning', 'changes'),
    [
        (Windows, {}, {}),
        (lambda: Windows(stride=LENGTH), {'partition': 'consecutive'}, {}),
        (lambda: (RandomWindows(), few_windows()), {'partition': 'shared'}, {}),
        (mapped_pairs, {}, {}),
        (Windows, {'validation': {'fraction': 0.1}}, FEDAVG),
    ],
)
def test_a_run_on_four_gigabytes_needs_no_more_memory(make, learning, changes):
    assert peak_bytes_on_huge_file(lambda: run(make(), learning, **changes)) < 150e6


class Masked(Windows):
    disjoint = True

    def __getitem__(self, index):
        tokens, _ = super().__getitem__(index)
        return np.where(tokens % 2, 0, tokens), np.where(tokens % 2, tokens, -100)


def tensor_windows():
    windows = Windows()
    windows.tokens = np.memmap('train.bin', np.uint16, 'c')  # the mode that PyTorch accepts
    return windows


def federated(**options):
    return FEDAVG | {'training': {'fedavg': options or {'local_steps': 1}}}


def attacked(attack, **options):
    return {'adversary': {'workers': {'nodes': [1], 'attack': attack}, **options}}


@pytest.mark.parametrize(
    ('make', 'learning', 'changes', 'stored'),
    [
        (Windows, {'validation': {'fraction': 0.1}}, FEDAVG, None),
        (Windows, {}, attacked('sign_flip'), None),
        (lambda: [Windows(), Windows()], {}, {}, 'an index'),
        (lambda: [Windows(), Windows()], {'partition': 'iid'}, {}, 'an index'),
        (Windows, {'partition': {'quantity': {'alpha': 1}}}, {}, 'an index'),
        (Windows, {'server_samples': 10}, federated(), 'an index'),
        (Windows, {}, federated(local_epochs=0.001), 'an index'),
        (lambda: Windows(stride=LENGTH), {'client_test_fraction': 0.1}, federated(), 'all tokens'),
        (lambda: Windows(stride=LENGTH), {}, attacked('label_flip'), 'all tokens'),
        (tensor_windows, {}, {}, '200 kB of tokens'),
        (lambda: tuple(map(np.array, mapped_pairs())), {}, {}, 'kB of tokens'),
        (lambda: Masked(stride=LENGTH), {'model': 'lstm'}, {}, 'MB of tokens'),
    ],
)
def test_memory_that_grows_with_the_file_is_reported(make, learning, changes, stored, monkeypatch):
    for name, limit in {
        'virtual_arrays.MAX_STORED_INDICES': 10_000,
        'virtual_arrays.MAX_UNREPORTED_INDICES': 50_000,
        'data.on_demand.MAX_HELD_TOKENS': 2**16,
        'data.token_arrays.MAX_STORED_BYTES': 150_000,
        'data.token_files.MAX_SCANNED_TOKENS': 0,
        'scores.probe.HELD_OUT_TOKENS': 2**12,
    }.items():
        monkeypatch.setattr(f'bosphorus.simulator.learning.{name}', limit)
    write_tokens(SMALL)
    with recorded_warnings() as warnings:
        run(make(), learning, **changes)
    messages = [str(warning) for warning in warnings if 'memory grows' in str(warning)]
    assert stored in ' '.join(messages) if stored else not messages


def test_indices_that_cannot_fit_are_rejected_before_they_are_built(monkeypatch):
    monkeypatch.setattr('bosphorus.simulator.host.memory.free_memory', lambda: 1e9)
    write_tokens(HUGE)
    with pytest.raises((MemoryError, bosphorus.BosphorusError), match='an index for each of'):
        run([Windows(), Windows()])


@pytest.mark.torch
def test_samples_for_a_step_are_not_read_in_advance_either():
    import torch

    def step(module, batch):
        ids = batch['input_ids']
        return torch.nn.functional.cross_entropy(module(ids[:, :-1]).transpose(1, 2), ids[:, 1:])

    model = bosphorus.Trainable(torch.nn.Embedding(VOCABULARY, VOCABULARY), step=step)
    assert peak_bytes_on_huge_file(lambda: run(Dictionaries(), {'model': model})) < 150e6
    with pytest.raises(bosphorus.ScenarioError, match=r'only your step interprets.*`stop\.steps`'):
        run(Dictionaries(), {'model': model}, stop={'tokens': 1000, 'steps': 2})


def test_check_and_run_hash_only_a_part_of_a_plugins_file(monkeypatch):
    from bosphorus.simulator.files import digests

    hashed = []
    original = digests._digest
    monkeypatch.setattr(digests, '_digest', lambda p, **o: hashed.append(p) or original(p, **o))
    write_tokens(HUGE)
    Path('plugin.py').write_text(PLUGIN)
    Path('study.yaml').write_text(
        'stop: {steps: 1}\ncluster: {topology: {star: {workers: 2}}}\ntraining: ddp\n'
        'learning: {data: {token_file: {path: train.bin}}, model: window_mlp, optimizer: adamw}'
    )
    for command in (['check'], ['run', '--jobs', '1']):
        result = CliRunner().invoke(main, [*command, 'study.yaml', '--plugin', 'plugin.py'])
        assert result.exit_code == 0, result.output
    assert 'different versions' not in result.output
    assert 'train.bin' not in [path.name for path in hashed]


def test_a_plugin_with_a_token_file_passes_its_contract():
    write_tokens(HUGE)
    Path('plugin.py').write_text(PLUGIN.replace('path: InputFile', "path: str = 'train.bin'"))
    result = CliRunner().invoke(main, ['check', 'plugin.py'])
    assert result.exit_code == 0, result.output


@pytest.mark.parametrize('make', [Windows, RandomWindows])
def test_a_probed_dataset_trains_like_one_that_was_read(make, monkeypatch):
    write_tokens(1500)
    data = make(), Windows(stride=300)
    expected = run(data, stop={'steps': 5}).summary
    monkeypatch.setattr(token_files, 'MAX_SCANNED_TOKENS', 0)
    summary = run(data, stop={'steps': 5}).summary
    for key in ('test_loss', 'train_loss', 'epochs', 'tokens'):
        assert summary[key] == expected[key]


@AttackProperties(acts_on='data', knows='own')
def reverse_inputs(samples, rng):
    return replace(samples, inputs=samples.inputs[:, ::-1])


@pytest.mark.parametrize('feature', ['distillation', 'attack on inputs', 'attack on labels'])
def test_features_that_need_stored_samples_still_work_if_those_fit(feature, monkeypatch):
    write_tokens(1500)
    data = Windows(), Windows(stride=300)
    if feature == 'distillation':
        options = {'learning': {'distillation': {'teacher': str(run(data).folder)}}}
    else:
        attack = reverse_inputs if feature == 'attack on inputs' else 'label_flip'
        options = {'adversary': {'workers': {'nodes': [1], 'attack': attack}}}
    expected = run(data, **options).summary['test_loss']
    monkeypatch.setattr(token_files, 'MAX_SCANNED_TOKENS', 0)
    assert run(data, **options).summary['test_loss'] == expected


@pytest.mark.parametrize('size', [1, 2, 17, 1000, 4097])
def test_each_epoch_of_a_virtual_shard_has_every_sample_once(size, rng):
    shard = VirtualIndices(range(3 * size)).permuted(rng).part(size, 2 * size)
    epochs = Batches(shard, 1, rng).take(3 * size).reshape(3, size)
    assert len(set(shard.tolist())) == size
    assert (np.sort(epochs) == np.sort(shard)).all()
    assert size < 17 or (epochs[0] != epochs[1]).any()


def test_a_virtual_permutation_spreads_neighbors_uniformly(rng):
    order = VirtualIndices(range(10**9 + 7)).permuted(rng)[:20_001] * 10 // (10**9 + 7)
    assert chisquare([*Counter(pairwise(order)).values()]).pvalue > 1e-3


def test_a_huge_test_set_is_thinned_with_a_warning(monkeypatch):
    monkeypatch.setattr(token_files, 'MAX_TEST_TOKENS', 100 * LENGTH)
    write_tokens(SMALL)
    with pytest.warns(bosphorus.BosphorusWarning, match='only 100 evenly spaced samples of 99,936'):
        run((Windows(), Windows()))
    with recorded_warnings() as warnings:
        run((Windows(), Windows(stride=1000)))
    assert not [warning for warning in warnings if 'evenly spaced' in str(warning)]


@pytest.mark.parametrize('count', [1500, SMALL])
def test_vocab_size_is_used_as_given_and_a_larger_id_is_rejected(count):
    write_tokens(count)
    data = Windows()
    data.vocab_size = 1024
    task = UserDataset(data)(None).task
    assert (task.tokens, task.outputs) == (1024, 1024)
    overwrite(3, 1024)
    with pytest.raises(bosphorus.BosphorusError, match=r'`vocab_size` \(1024\), found 1024'):
        UserDataset(data)


def test_a_stored_model_keeps_its_vocabulary(monkeypatch):
    """Earlier releases sized the model of a small file by its largest id."""
    write_tokens(1500)
    Path('plugin.py').write_text(PLUGIN)
    folder = run({'token_file': {'path': 'train.bin'}}, plugins=['plugin.py']).folder
    monkeypatch.setattr(token_files, '_dataset_vocab_size', lambda _: 99)
    with use_plugins([Path('plugin.py')]):
        assert Trained.of(folder, 0).data.task.tokens == VOCABULARY


@pytest.mark.torch
@pytest.mark.parametrize(
    ('name', 'dtype', 'vocab_size', 'found'),
    [
        ('a.bin', np.uint32, 300, 'wider ids'),
        ('a.bin', np.int64, 300, 'wider ids'),
        ('a.bin', np.uint32, 128_256, 'wider ids'),
        ('a.npy', np.uint16, 50_257, 'a .npy file'),
        ('a.bin', np.uint16, 2, None),
    ],
)
def test_the_shipped_token_file_reads_only_16_bit_ids(name, dtype, vocab_size, found):
    ids = np.random.default_rng(0).integers(0, vocab_size, 2000).astype(dtype)
    np.save(name, ids) if name.endswith('.npy') else ids.tofile(name)
    data = {'token_file': {'path': name, 'vocab_size': vocab_size}}
    plugins = [Path(__file__).parents[4] / 'scenarios/torch/gpt.py']
    with pytest.raises(bosphorus.BosphorusError, match=found) if found else nullcontext():
        assert run(data, plugins=plugins).finished


def test_vocabulary_lacks_a_separator_that_the_dataset_replaces():
    class Replacing(Windows):
        def __getitem__(self, index):
            return tuple(np.where(ids == 65535, 1, ids) for ids in super().__getitem__(index))

    tokens = np.random.default_rng(0).integers(0, VOCABULARY, 5_000_000).astype(np.uint16)
    tokens[500::500] = 65535
    tokens.tofile('train.bin')
    assert UserDataset(Replacing(stride=1))(None).task.tokens == VOCABULARY


@pytest.mark.torch
def test_a_module_that_hashes_the_ids_accepts_any_of_them(monkeypatch):
    import torch

    def step(module, batch):
        inputs, targets = (ids % 7 for ids in batch)
        return torch.nn.functional.cross_entropy(module(inputs).transpose(1, 2), targets)

    write_tokens(400)
    overwrite(200, 30)
    data = Reopened(), Reopened(write_tokens(100, 'val.bin'))
    model = {'model': bosphorus.Trainable(torch.nn.Embedding(7, 7), step=step)}
    expected = run(data, model, stop={'epochs': 1}).summary['test_loss']
    for name, limit in ('MAX_SCANNED_TOKENS', 0), ('_PROBED_SAMPLES', 2):
        monkeypatch.setattr(token_files, name, limit)
    assert run(data, model, stop={'epochs': 1}, name='probed').summary['test_loss'] == expected


def test_a_token_beyond_the_probes_is_an_error_whose_advice_works(monkeypatch):
    monkeypatch.setattr(token_files, 'MAX_SCANNED_TOKENS', 0)
    monkeypatch.setattr(token_files, '_PROBED_SAMPLES', 2)
    write_tokens(400)
    overwrite(200, 30)
    train, test = Reopened(), Reopened(write_tokens(100, 'val.bin'))
    with pytest.raises(bosphorus.BosphorusError, match=r'from 0 to 19, found 30 .* `vocab_size`'):
        run((train, test), stop={'epochs': 1})
    train.vocab_size = 31
    assert run((train, test), stop={'epochs': 1}).finished


@pytest.mark.parametrize('count', [5_000_000, HUGE])
@pytest.mark.parametrize('form', ['mapped', 'reopened', 'plug-in'])
def test_a_run_is_reused_until_one_token_changes(form, count):
    def run_id():
        data = {'mapped': Windows, 'reopened': Reopened}.get(form)
        data = data() if data else {'token_file': {'path': 'train.bin'}}
        return run(data, plugins=['plugin.py'] * (form == 'plug-in')).id

    write_tokens(count)
    Path('plugin.py').write_text(PLUGIN)
    first = run_id()
    assert run_id() == first
    overwrite(2_003_000, 7)
    assert run_id() != first


def test_a_file_is_still_recognized_by_the_hash_that_earlier_releases_stored(monkeypatch):
    path = Path(write_tokens(SMALL))
    [whole] = content_digests([path]).values()
    monkeypatch.setattr('bosphorus.simulator.files.digests.SAMPLED_BYTES', 1000)
    assert whole not in content_digests([path]).values()
    assert whole in content_digests([path], expected=[whole]).values()


def test_other_processes_get_the_name_of_the_file_and_not_its_content():
    write_tokens(SMALL)
    view = np.memmap('train.bin', np.uint16, 'r', offset=10)[:9000].reshape(-1, 9)[::-2, 1:]
    pickled = pickle_by_reference(view)
    assert len(pickled) < 1000
    assert (pickle.loads(pickled) == view).all()  # noqa: S301


# Arrays


def shifted(dtype=np.int64):
    tokens = np.random.default_rng(0).integers(0, VOCABULARY, 1601).astype(dtype)
    windows = np.lib.stride_tricks.sliding_window_view(tokens, 9)[::8]
    return windows[:, :-1], windows[:, 1:]


@pytest.mark.torch
@pytest.mark.parametrize('dtype', [np.int64, np.uint16, np.uint8])
def test_shifted_arrays_train_a_module_as_a_tensor_dataset_does(dtype):
    import torch

    model = {'model': torch.nn.Embedding(VOCABULARY, VOCABULARY)}
    expected = run(torch.utils.data.TensorDataset(*map(torch.tensor, shifted())), model).summary
    summary = run(shifted(dtype), model).summary
    assert (summary['test_loss'], summary['tokens']) == (expected['test_loss'], 2 * 2 * 4 * 8)


def test_other_integer_arrays_and_models_of_features_stay_a_regression():
    inputs, targets = shifted()
    assert 'test_perplexity' in run((inputs, targets, inputs[:9], targets[:9])).summary
    for pair in [(inputs, targets), (inputs[::-1], targets[::-1]), (inputs, targets[::-1])]:
        as_floats = run(tuple(array.astype(float) for array in pair), {'model': 'linear'})
        assert run(pair, {'model': 'linear'}).summary['test_loss'] == as_floats.summary['test_loss']


@pytest.mark.torch
def test_a_module_that_fails_on_counts_is_told_that_they_became_token_ids():
    import torch

    model = {'model': torch.nn.Linear(8, 8)}
    with pytest.raises(bosphorus.BosphorusError, match=r'read as token ids.*pass floats'):
        run(shifted(), model)
    assert run(shifted(float), model).finished


@pytest.mark.parametrize('is_object', [False, True])
def test_a_network_that_fails_on_counts_in_the_run_is_told_so_too(is_object):
    def forecaster(task):
        output = head(None, task)
        layers = [flatten(task.inputs), dense(8, output.units, 'glorot_uniform')]
        return Network(layers, output.loss)

    with pytest.raises(bosphorus.BosphorusError, match=r'IndexError.*read as token ids'):
        run(TokenPairs(*shifted()) if is_object else shifted(), {'model': forecaster})
    assert run(shifted(float), {'model': forecaster}).finished


# The dataset `text`

CHARACTERS = np.random.default_rng(0).integers(0, 65, 5000)


@pytest.mark.parametrize(
    ('name', 'ids'),
    [
        ('train.bin', CHARACTERS.astype(np.uint16)),
        ('train.bin', (CHARACTERS + 48).astype(np.uint16)),  # valid UTF-16
        ('tokens', (CHARACTERS + 1).astype(np.uint16)),
        ('tokens.dat', CHARACTERS.astype(np.uint8)),
        ('tokens.dat', (CHARACTERS * 700).astype(np.uint16)),
        ('tokens.txt', CHARACTERS.astype(np.uint32)),
        ('tokens.npy', (CHARACTERS + 48).astype(np.uint8)),
    ],
)
def test_text_rejects_a_token_file_and_names_the_guide(name, ids):
    np.save(name, ids) if name.endswith('.npy') else ids.tofile(name)
    with pytest.raises(bosphorus.ScenarioError, match=r'binary data.*docs/guides/datasets\.md'):
        run({'text': {'path': name}})


@pytest.mark.parametrize('encoding', ['utf-8', 'utf-16', 'utf-16-le', 'utf-32'])
def test_text_accepts_a_log_with_a_few_control_characters(encoding):
    Path('log.txt').write_text('\x1b[1mA bold\x1b[0m line\f\r\n' * 200 + '\0', encoding)
    assert run({'text': {'path': 'log.txt'}}).finished
