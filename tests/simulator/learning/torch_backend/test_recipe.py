"""The usual recipe for CIFAR-10 against plain PyTorch, on a small file in that format."""

import numpy as np
import pytest

import bosphorus
from bosphorus.simulator.cli import main
from bosphorus.simulator.learning.gradients.fresh_batches import FreshBatches
from bosphorus.simulator.learning.task import Task
from bosphorus.simulator.registry import MODELS, SCHEDULES
from tests.simulator.learning.data.standard_files import CIFAR10, COLOR, LABELS, write

torch = pytest.importorskip('torch')
safetensors = pytest.importorskip('safetensors.torch')
nn, F, schedulers = torch.nn, torch.nn.functional, torch.optim.lr_scheduler
pytestmark = [pytest.mark.torch, pytest.mark.usefixtures('on_cpu', 'no_figures')]

MEAN, STD = [0.49, 0.48, 0.45], [0.25, 0.24, 0.26]
SGD = {'lr': 0.01, 'momentum': 0.9, 'weight_decay': 0.05}
PIXELS, TARGETS = torch.tensor(COLOR) / 255, torch.tensor(LABELS).long()
BATCH, STEPS, WARMUP = 5, 6, 2  # two workers use 0.4 epochs per step


def normalized(images):
    return (images - torch.tensor(MEAN)[:, None, None]) / torch.tensor(STD)[:, None, None]


def forward(state, images, *, training):
    """Apply the ResNet whose tensors are in *state*, following He et al."""

    def unit(x, conv, norm, stride=1):
        kernel = state[f'{conv}.weight']
        x = F.conv2d(x, kernel, None, stride, kernel.shape[-1] // 2)
        affine = state[f'{norm}.weight'], state[f'{norm}.bias']
        if f'{norm}.running_mean' not in state:
            return F.group_norm(x, 2, *affine)
        running = state[f'{norm}.running_mean'], state[f'{norm}.running_var']
        return F.batch_norm(x, *running, *affine, training)

    x = unit(images, 'conv1', 'bn1').relu()
    for block in sorted({name[:8] for name in state if name.startswith('layer')}):
        stride = 2 if block.endswith('0') and block != 'layer1.0' else 1
        y = unit(x, f'{block}.conv1', f'{block}.bn1', stride).relu()
        y = unit(y, f'{block}.conv2', f'{block}.bn2')
        if f'{block}.downsample.0.weight' in state:
            x = unit(x, f'{block}.downsample.0', f'{block}.downsample.1', stride)
        elif stride == 2:
            zeros = torch.zeros_like(y[:, : y.shape[1] // 4])
            x = torch.cat([zeros, x[:, :, ::2, ::2], zeros], 1)
        x = (x + y).relu()
    return F.linear(x.mean((2, 3)), state['fc.weight'], state['fc.bias'])


def pytorch_factors(decay, warmup, steps):
    optimizer = torch.optim.SGD([torch.zeros(1)], lr=1)
    ramp = schedulers.LinearLR(optimizer, 1 / warmup, total_iters=warmup - 1)
    scheduler = schedulers.SequentialLR(optimizer, [ramp, decay(optimizer)], [warmup])
    for _ in range(steps):
        yield optimizer.param_groups[0]['lr']
        optimizer.step()
        scheduler.step()


def trainable(state):
    return [tensor for name, tensor in state.items() if name.endswith(('weight', 'bias'))]


def copied(state):
    state = {name: tensor.detach().clone() for name, tensor in state.items()}
    for tensor in trainable(state):
        tensor.requires_grad_()
    return state


def backward(state, draws):
    """Crop, flip and normalize the next batch, in torchvision's order, and backpropagate."""
    images, rows = [], []
    for row, (top, left, flip) in (next(draws) for _ in range(BATCH)):
        image = F.pad(PIXELS[row], (4,) * 4)[:, int(9 * top) :, int(9 * left) :][:, :32, :32]
        images.append(normalized(image.flip(2) if flip < 0.5 else image))
        rows.append(row)
    F.cross_entropy(forward(state, torch.stack(images), training=True), TARGETS[rows]).backward()


def ddp(state, draws, rates, max_norm=None):
    optimizer = torch.optim.SGD(trainable(state), **SGD)
    for lr in rates:
        optimizer.param_groups[0]['lr'] = lr
        optimizer.zero_grad()
        other = copied(state)  # rank 0's buffers are broadcast
        backward(state, draws)
        backward(other, draws)
        for ours, theirs in zip(trainable(state), trainable(other), strict=True):
            ours.grad = (ours.grad + theirs.grad) / 2
        if max_norm:
            assert nn.utils.clip_grad_norm_(trainable(state), max_norm) > max_norm
        optimizer.step()
    return state


def clipped(state, draws, rates):
    return ddp(state, draws, rates, max_norm=0.5)


def fedavg(state, draws, rates):
    for own_rates in (rates[:3], rates[3:]):
        clients = copied(state), copied(state)
        for client in clients:
            optimizer = torch.optim.SGD(trainable(client), **SGD)
            for lr in own_rates:
                optimizer.param_groups[0]['lr'] = lr
                optimizer.zero_grad()
                backward(client, draws)
                optimizer.step()
        state = {name: (13 * clients[0][name] + 12 * clients[1][name]) / 25 for name in state}
    return state


def train(tmp_path, training, steps, normalize, **learning):
    root = write(tmp_path / 'data', CIFAR10)
    scenario = {
        'stop': {'steps': steps},
        'cluster': {'topology': {'star': {'workers': 2, 'servers': 1}}},
        'learning': {'data': {'cifar10': {'root': root, 'normalize': normalize}}, **learning},
        'training': training,
    }
    scenario['learning']['batch_size'] = BATCH
    with pytest.warns(bosphorus.BosphorusWarning, match='published dataset'):
        return bosphorus.run(scenario, out=tmp_path / 'runs', progress=False)


def exported(results, file):
    with pytest.raises(SystemExit, match='0'):
        main(['export', str(results.folders[0]), '--weights', str(file)])
    return safetensors.load_file(file)


@pytest.mark.parametrize(
    ('loop', 'training', 'model', 'norm'),
    [
        (ddp, 'ddp', 'resnet20', 'batch'),
        (clipped, {'ddp': {'clip_grad_norm': 0.5, 'buckets': 3}}, 'resnet20', 'batch'),
        (clipped, {'parameter_server': {'clip_grad_norm': 0.5}}, 'resnet20', 'group'),
        (fedavg, {'fedavg': {'local_steps': 3}}, 'resnet18', 'batch'),
        (fedavg, {'fedavg': {'local_steps': 3}}, 'resnet20', 'group'),
    ],
)
def test_the_recipe_equals_a_plain_loop(tmp_path, monkeypatch, loop, training, model, norm):
    model, start = {model: {'width': 4, 'norm': norm}}, tmp_path / 'start.safetensors'
    initial = exported(train(tmp_path, 'ddp', 1, False, model=model, optimizer='sgd'), start)
    draws, load = [], FreshBatches.load

    def record_draws(self, samples, rows, uniform):
        draws.extend(zip(rows.tolist(), uniform.tolist(), strict=True))
        return load(self, samples, rows, uniform)

    monkeypatch.setattr(FreshBatches, 'load', record_draws)
    results = train(
        tmp_path,
        training,
        STEPS,
        {'mean': MEAN, 'std': STD},
        model=model,
        start=str(start),
        augmentation={'crop': 4, 'flip': True},
        optimizer={'sgd': SGD},
        lr_schedule={'cosine': {'warmup': '2 steps', 'rounds': '2.4 epochs'}},
    )
    factors = pytorch_factors(lambda sgd: schedulers.CosineAnnealingLR(sgd, 4), WARMUP, STEPS)
    expected = loop(copied(initial), iter(draws), [SGD['lr'] * factor for factor in factors])
    for name, tensor in exported(results, tmp_path / 'end.safetensors').items():
        if tensor.is_floating_point():
            torch.testing.assert_close(tensor, expected[name], atol=1e-4, rtol=1e-4)
    loss = F.cross_entropy(forward(expected, normalized(PIXELS[25:]), training=False), TARGETS[25:])
    assert results.totals().test_loss[0] == pytest.approx(loss.item(), rel=1e-4)


def test_a_warmup_equals_schedulers_in_sequence():
    for name, options, decay in [
        (
            'cosine',
            {'rounds': 20, 'least': 0.1},
            lambda o: schedulers.CosineAnnealingLR(o, 15, 0.1),
        ),
        ('step', {'every': 4}, lambda o: schedulers.StepLR(o, 4)),
    ]:
        schedule = SCHEDULES.read({name: {'warmup': 5, **options}})()
        assert [*map(schedule, range(20))] == pytest.approx([*pytorch_factors(decay, 5, 20)])


def test_the_resnets_have_the_published_sizes():
    for name, parameters in {'resnet20': 269_722, 'resnet18': 11_173_962}.items():
        assert MODELS.read(name)(Task((32, 32, 3), 10)).dimension == parameters


@pytest.mark.parametrize(('shape', 'channels'), [((3, 9, 12), 3), ((6, 9, 9), 6), ((8, 8), 1)])
def test_a_resnet_finds_the_channels(shape, channels):
    model = MODELS.read({'resnet20': {'norm': 'group'}})(Task(shape, 10, is_native=True))
    assert model.dimension == 269_722 + (channels - 3) * 16 * 9


class Reads(nn.Module):
    def __init__(self, read):
        super().__init__()
        self.read, self.scale = read, nn.Parameter(torch.ones(1))

    def forward(self, x):
        return self.scale * self.read(x).flatten(1)[:, 40:43]


def pooled(x):
    return F.avg_pool2d(x, 2)


SHAPE = (-1, 3, 32, 32)


@pytest.mark.parametrize('training', ['ddp', {'fedavg': {'local_steps': 2}}], ids=str)
def test_a_view_of_the_images_trains_like_the_plain_module(tmp_path, training):
    def loss(first):
        torch.manual_seed(0)
        module = nn.Sequential(first, nn.Conv2d(3, 3, 32), nn.Flatten())
        learning = {'model': module, 'optimizer': {'sgd': {'lr': 0.001}}}
        return train(tmp_path, training, 2, False, **learning).totals().test_loss[0]

    class View(nn.Module):
        def forward(self, x):
            return x.view(SHAPE)

    assert loss(View()) == pytest.approx(loss(nn.Identity()), rel=1e-5)


def test_an_array_is_transposed_only_if_its_layout_is_stated(tmp_path):
    def loss(images, **layout):
        np.savez(tmp_path / 'images.npz', inputs=images.numpy(), targets=TARGETS.numpy())
        data = {'npz': {'path': str(tmp_path / 'images.npz'), 'test_split': False, **layout}}
        module = Reads(lambda x: 9 * pooled(x.view(SHAPE)))
        learning = {'data': data, 'model': module, 'optimizer': {'sgd': {'lr': 1e-9}}}
        scenario = {
            'stop': {'rounds': 1},
            'cluster': {'topology': {'star': {'workers': 2}}},
            'learning': learning | {'batch_size': BATCH},
            'training': 'ddp',
        }
        return bosphorus.run(scenario, out=tmp_path / 'runs', progress=False).totals().test_loss[0]

    expected = pytest.approx(F.cross_entropy(9 * Reads(pooled)(PIXELS), TARGETS).item(), rel=1e-5)
    assert loss(PIXELS.movedim(1, 3), layout='channels_last') == expected
    assert loss(PIXELS.reshape(-1, 32, 32, 3)) == expected  # the module's view restores them
