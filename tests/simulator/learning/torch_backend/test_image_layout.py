"""A module gets images as from torchvision, and its exported weights work in plain PyTorch."""

import shutil
from pathlib import Path

import numpy as np
import pytest
from click.testing import CliRunner

import bosphorus
from bosphorus.simulator.cli import main
from bosphorus.simulator.learning.data.shipped import digits
from tests.simulator.learning.data import standard_files as files

torch = pytest.importorskip('torch', reason='for `make test-torch`')
safetensors = pytest.importorskip('safetensors.torch')

from tests.simulator.learning.torch_backend.test_module_runs import (  # noqa: E402 - it needs torch
    assert_same_state,
    exported,
    scenario,
    total,
)
from tests.simulator.learning.torch_backend.test_plain_loop import STEPS, plain_loop  # noqa: E402

pytestmark = [
    pytest.mark.torch,
    pytest.mark.usefixtures('no_figures'),
    pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning'),
]
nn, functional = torch.nn, torch.nn.functional
COLOR, GRAY = files.COLOR / 255, files.GRAY[:, None] / 255
LAST = np.moveaxis(COLOR, 1, -1)


@pytest.fixture(autouse=True)
def in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    torch.manual_seed(0)


def split(images, count):
    return images[:count], files.LABELS[:count], images[count:], files.LABELS[count:]


def standard(name, images, count, **options):
    root = files.write(Path('root'), files.PUBLISHED[name])
    return {name: {'root': root, **options}}, split(images, count)


def archive(stored, expected, **options):
    names = 'inputs', 'targets', 'test_inputs', 'test_targets'
    np.savez('images.npz', **dict(zip(names, split(stored, 20), strict=True)))
    return {'npz': {'path': 'images.npz', **options}}, split(expected, 20)


def idx_files():
    files.write(Path(), files.mnist_files())
    options = 'images', 'labels', 'test_images', 'test_labels'
    return {'idx': dict(zip(options, files.mnist_files(), strict=True))}, split(GRAY, 20)


def cifar_files():
    files.write(Path(), files.CIFAR100)
    return {'cifar': {'path': 'train', 'test': 'test'}}, split(COLOR, 15)


def bundled_digits():
    train, test = digits().train, digits().test
    return 'digits', (train.inputs[:, None], train.targets, test.inputs[:, None], test.targets)


DATASETS = {  # the scenario's `data`, and the arrays that a plain loop would get
    'digits': bundled_digits,
    'mnist': lambda: standard('mnist', GRAY, 20),
    'fashion_mnist': lambda: standard('fashion_mnist', GRAY, 20),
    'emnist': lambda: standard('emnist', GRAY.swapaxes(2, 3), 20, split='balanced'),
    'cifar10': lambda: standard('cifar10', COLOR, 25),
    'cifar100': lambda: standard('cifar100', COLOR, 15),
    'idx': idx_files,
    'cifar': cifar_files,
    'channels first': lambda: archive(COLOR, COLOR, layout='channels_first'),
    'channels last': lambda: archive(LAST, COLOR, layout='channels_last'),
    'unstated': lambda: archive(COLOR, COLOR),
}


class Viewing(nn.Linear):
    """Accepts every layout, and is no chain of layers."""

    def forward(self, images):
        return super().forward(images.view(len(images), -1).cumsum(1).sin())


class AveragingChannels(nn.Linear):
    def forward(self, images):
        return super().forward(images.mean(1).flatten(1))


def mlp(channels, size):
    return nn.Sequential(
        nn.Flatten(), nn.Linear(channels * size**2, 8), nn.Tanh(), nn.Linear(8, 10)
    )


def cnn(channels, size):
    head = nn.Linear(4 * (size // 4) ** 2, 10)
    return nn.Sequential(nn.Conv2d(channels, 4, 4, 4), nn.Tanh(), nn.Flatten(), head)


MODULES = {
    'mlp': mlp,
    'cnn': cnn,
    'view': lambda channels, size: Viewing(channels * size**2, 10),
    'mean': lambda _, size: AveragingChannels(size**2, 10),
}


def run(module, data, **learning):
    options = {'data': data, 'batch_size': 'full', **learning}
    content = scenario(module, 'all_reduce', rounds=STEPS, clients=1, **options)
    return bosphorus.run(content, progress=False)


def assert_like_plain_loop(results, module, arrays):
    inputs, test_inputs = (torch.tensor(array).float().contiguous() for array in arrays[::2])
    targets, test_targets = (torch.tensor(array).long() for array in arrays[1::2])
    plain_loop(module, lambda own: functional.cross_entropy(own(inputs), targets))
    weights = exported(results.folders[0])
    assert_same_state(weights, module)
    module.load_state_dict(weights)
    outputs = module(test_inputs)
    loss = functional.cross_entropy(outputs, test_targets).item()
    accuracy = (outputs.argmax(1) == test_targets).float().mean().item()
    assert total(results, 'test_loss') == pytest.approx(loss, rel=1e-4)
    assert total(results, 'test_accuracy') == pytest.approx(accuracy)


@pytest.mark.parametrize('kind', MODULES)
@pytest.mark.parametrize('name', DATASETS)
def test_training_and_exported_weights_equal_a_plain_loop(name, kind):
    data, arrays = DATASETS[name]()
    module = MODULES[kind](*arrays[0].shape[1:3])
    assert_like_plain_loop(run(module, data), module, arrays)


@pytest.mark.parametrize(('build', 'expected'), [(mlp, LAST), (cnn, COLOR)], ids=['mlp', 'cnn'])
def test_an_array_of_unstated_layout_is_transposed_only_if_the_module_fails(build, expected):
    data, arrays = archive(LAST, expected)
    module = build(3, 32)
    assert_like_plain_loop(run(module, data), module, arrays)


class Permuting(nn.Sequential):
    def forward(self, images):
        return super().forward(images.permute(0, 3, 1, 2))


def test_images_come_last_if_the_module_fails_on_channels_first():
    data, _ = DATASETS['cifar10']()
    module = Permuting(*cnn(3, 32))
    assert_like_plain_loop(run(module, data), module, split(LAST, 25))


class AveragingRows(nn.Linear):
    def forward(self, images):
        return super().forward(images).mean(1)


@pytest.mark.parametrize('loss', [None, functional.cross_entropy], ids=['default', 'custom'])
def test_gray_images_lose_their_channel_if_the_loss_fails_on_it(loss):
    data, (inputs, targets, test_inputs, test_targets) = bundled_digits()
    module = AveragingRows(8, 10)
    results = run(bosphorus.Trainable(module, loss=loss), data)
    assert_like_plain_loop(
        results, module, (inputs[:, 0], targets, test_inputs[:, 0], test_targets)
    )


@pytest.mark.parametrize(
    ('name', 'container'), [('cifar10', Permuting), ('unstated', nn.Sequential)]
)
def test_a_lazy_convolution_gets_the_channels(name, container):
    module = container(nn.LazyConv2d(4, 3), nn.Flatten(), nn.LazyLinear(3))
    weights = exported(run(module, DATASETS[name]()[0]).folders[0])
    assert weights['0.weight'].shape == (4, 3, 3, 3)


def test_a_lazy_convolution_is_rejected_if_any_axis_may_hold_the_channels():
    data, _ = archive(np.zeros((30, 9, 4, 4)), LAST)
    with pytest.raises(bosphorus.ScenarioError, match='cannot tell which axis'):
        run(nn.Sequential(nn.LazyConv2d(4, 3), nn.Flatten(), nn.LazyLinear(3)), data)


def export(folder, file='weights.safetensors'):
    return CliRunner().invoke(main, ['export', str(folder), '--weights', file])


def store_as_earlier_release(folder):
    with np.load(folder / 'model.npz') as stored:  # up to 0.15.0, it lacks the shape
        earlier = {key: stored[key] for key in stored if key != 'input_shape'}
    np.savez(folder / 'model.npz', **earlier)


@pytest.mark.parametrize('start', ['folder', 'export'])
def test_weights_that_were_trained_in_another_order_are_rejected(start):
    unstated, _ = archive(LAST, LAST)
    [folder] = run(mlp(3, 32), unstated).folders
    assert export(folder).exit_code == 0
    path = str(folder) if start == 'folder' else 'weights.safetensors'
    assert total(run(mlp(3, 32), unstated, start=path), 'rounds') == STEPS
    with pytest.raises(
        bosphorus.ScenarioError, match='shape 32x32x3, but this module gets 3x32x32'
    ):
        run(mlp(3, 32), archive(LAST, COLOR, layout='channels_last')[0], start=path)


@pytest.mark.parametrize(
    ('name', 'build', 'is_rejected'),
    [
        ('cifar10', mlp, True),
        ('channels first', mlp, True),
        ('cifar10', cnn, False),
        ('mnist', mlp, False),
        ('unstated', mlp, False),
    ],
)
def test_weights_of_earlier_releases_are_rejected_if_their_order_differs(name, build, is_rejected):
    data, arrays = DATASETS[name]()
    module = build(*arrays[0].shape[1:3])
    [folder] = run(module, data).folders
    store_as_earlier_release(folder)
    safetensors.save_file(module.state_dict(), 'earlier.safetensors', {'creator': 'Bosphorus'})
    safetensors.save_file(module.state_dict(), 'own.safetensors')

    assert total(run(module, data, start='own.safetensors'), 'rounds') == STEPS
    assert ('channels last' in export(folder).output) == is_rejected
    assert Path('weights.safetensors').exists() != is_rejected
    for start in str(folder), 'earlier.safetensors':
        if is_rejected:
            with pytest.raises(bosphorus.ScenarioError, match=r'0\.15\.0 or earlier'):
                run(module, data, start=start)
        else:
            assert total(run(module, data, start=start), 'rounds') == STEPS


@pytest.mark.slow
@pytest.mark.parametrize(
    ('shape', 'is_rejected'), [((4, 5, 3), True), ((6, 10), False), ((60,), False)], ids=str
)
def test_the_export_of_earlier_weights_looks_at_a_hugging_face_dataset(shape, is_rejected):
    import datasets
    from PIL import Image

    values = np.random.default_rng(0).integers(0, 256, (20, *shape), np.uint8)
    inputs = [*map(Image.fromarray, values)] if len(shape) > 1 else values / 255
    datasets.Dataset.from_dict({'x': inputs, 'label': [0, 1] * 10}).save_to_disk('saved')
    module = nn.Sequential(nn.Flatten(), nn.Linear(60, 2))
    [folder] = run(module, {'huggingface': {'path': 'saved'}}).folders
    store_as_earlier_release(folder)

    assert ('Train it again' in export(folder).output) == is_rejected
    assert Path('weights.safetensors').exists() != is_rejected
    shutil.rmtree('saved')
    result = export(folder)
    assert result.exit_code == 2
    assert "needs the run's dataset" in result.output
