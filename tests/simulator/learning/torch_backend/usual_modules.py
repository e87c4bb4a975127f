"""Small versions of common architectures in their usual style, and traps for the proof.

This is not a test file, because pytest would rewrite the assertions in it.
"""

import math
import random

import torch
from torch import Tensor, nn
from torch.nn import functional

import bosphorus

SIDE, LENGTH, CLASSES = 8, 6, 5


class Residual(nn.Module):
    def __init__(self, inputs, outputs, stride):
        super().__init__()
        self.conv = nn.Conv2d(inputs, outputs, 3, stride, 1, bias=False)
        self.norm, self.relu = nn.BatchNorm2d(outputs), nn.ReLU(inplace=True)
        self.shortcut = nn.Sequential(*[nn.Conv2d(inputs, outputs, 1, stride)] * (stride > 1))

    def forward(self, x):
        out = self.norm(self.conv(x))
        out += self.shortcut(x)
        return self.relu(out)


class ResNet(nn.Module):
    def __init__(self):
        super().__init__()
        self.blocks = nn.Sequential(Residual(3, 3, 1), Residual(3, 6, 2))
        self.head = nn.Linear(6, CLASSES)

    def forward(self, x):
        out = self.blocks(x / 2)
        out = functional.avg_pool2d(out, out.size()[3])
        return self.head(out.view(out.size(0), -1))


class DenseLayer(nn.Conv2d):
    def forward(self, earlier):
        features = [earlier] if isinstance(earlier, Tensor) else earlier
        return functional.conv2d(torch.cat(features, 1).relu(), self.weight, self.bias, padding=1)


class DenseNet(nn.ModuleDict):
    def __init__(self):
        super().__init__({f'layer{k}': DenseLayer(3 + k, 1, 3) for k in range(2)})

    def forward(self, x):
        features = [x]
        for _, layer in self.items():  # noqa: PERF102
            features.append(layer(features))
        return torch.flatten(functional.adaptive_avg_pool2d(torch.cat(features, 1), (1, 1)), 1)


def pad_to(small, large):
    rows, columns = large.size()[2] - small.size()[2], large.size()[3] - small.size()[3]
    return functional.pad(
        small, [columns // 2, columns - columns // 2, rows // 2, rows - rows // 2]
    )


class UNet(nn.Module):
    def __init__(self):
        super().__init__()
        self.down, self.up = nn.Conv2d(3, 4, 3, 3), nn.ConvTranspose2d(4, 2, 2, 2)
        self.out = nn.Conv2d(5, CLASSES, 1)

    def forward(self, x):
        deep = pad_to(self.up(self.down(x).relu()), x)
        wide = functional.interpolate(deep[..., ::2, ::2], size=x.shape[2:])
        return self.out(torch.cat([x, deep + wide], dim=1))


class Vit(nn.Module):
    def __init__(self):
        super().__init__()
        self.patches, self.heads = nn.Conv2d(3, 8, 4, 4), 2
        self.token, self.places = (nn.Parameter(torch.randn(1, count, 8)) for count in (1, 5))
        self.qkv, self.head = nn.Linear(8, 24), nn.Linear(8, CLASSES)
        self.layer = nn.TransformerEncoderLayer(8, 2, 8, 0.0, batch_first=True)
        self.attention = nn.MultiheadAttention(8, 2, batch_first=True)

    def forward(self, x):
        count, _, height, width = x.shape
        assert height == 8 and 0 < width <= 8, f'Found {height} by {width} pixels.'
        x = self.patches(x).flatten(2).transpose(1, 2)
        x = torch.cat((self.token.expand(count, -1, -1), x), dim=1) + self.places
        qkv = self.qkv(x).reshape(*x.shape[:2], 3, self.heads, -1).permute(2, 0, 3, 1, 4)
        q, k, v = qkv.unbind(0)
        weights = (q @ k.transpose(-2, -1) * q.shape[-1] ** -0.5).softmax(dim=-1)
        x = self.layer(x + (weights @ v).transpose(1, 2).reshape(x.shape))
        x, _ = self.attention(x, x, x, need_weights=False)
        return self.head(x[:, 0])


class Gpt(nn.Module):
    def __init__(self):
        super().__init__()
        tables = {'tokens': nn.Embedding(CLASSES, 8), 'places': nn.Embedding(LENGTH, 8)}
        self.tables, self.qkv = nn.ModuleDict(tables), nn.Linear(8, 24)
        self.head = nn.Linear(8, CLASSES)
        self.register_buffer('mask', torch.ones(LENGTH, LENGTH).tril())

    def forward(self, ids):
        count, length = ids.size()
        if length > len(self.mask):
            raise ValueError(f'Expected fewer tokens, found {length}.')
        places = torch.arange(0, length, dtype=torch.long, device=ids.device)
        x = self.tables.tokens(ids) + self.tables['places'](places)
        parts = self.qkv(x).split(8, dim=2)
        q, k, v = (part.view(count, length, 2, -1).transpose(1, 2) for part in parts)
        scores = (q @ k.transpose(-2, -1)) * (1.0 / math.sqrt(k.size(-1)))
        scores = scores.masked_fill(self.mask[:length, :length] == 0, float('-inf'))
        attended = (functional.softmax(scores, dim=-1) @ v).transpose(1, 2).contiguous()
        return self.head(x + attended.view(count, length, 8))


class Lstm(nn.Module):
    def __init__(self):
        super().__init__()
        self.table = nn.Embedding(CLASSES, 4).requires_grad_(False)
        self.lstm = nn.LSTM(4, CLASSES, batch_first=True)

    def forward(self, ids):
        state = torch.zeros(1, len(ids), self.lstm.hidden_size, device=ids.device)
        return self.lstm(self.table(ids), (state, state))[0]


class Trap(nn.Module):
    """Applies *change*, a function of the module, its input and the logits."""

    def __init__(self):
        super().__init__()
        self.head, self.calls = nn.Linear(3 * SIDE * SIDE, CLASSES), 0
        self.register_buffer('scale', torch.ones(CLASSES))
        self.frozen = nn.Parameter(torch.ones(CLASSES), requires_grad=False)

    def forward(self, x):
        return self.change(x, self.head(x.flatten(1)))


def count_calls(self, _, y):
    self.calls += 1
    return y


def count_single_samples(self, x, y):
    if len(x) == 1:
        self.calls += 1
    return y


def count_in_assertion(self, x, y):
    assert len(x) > 1 or count_calls(self, x, y) is not None
    return y


def count_parts(self, x, y):
    return count_calls(self, x, y) if len(y.chunk(2)) == 1 else y


def count_axes(self, x, y):
    return count_calls(self, x, y) if y.squeeze().dim() == 1 else y


def scale_view(_, x, y):
    rows = x.transpose(0, 1).flatten(1)  # a copy, unless the batch has one sample
    rows *= 2
    return y


def count_shapes(self, x, y):
    return count_calls(self, x, y) if isinstance(x.shape, torch.Size) else y


def normalize_with(statistics, y):
    return nn.functional.batch_norm(y, statistics, statistics.clone(), training=True)


def assert_value(_, x, y):
    assert x.mean() < 100
    return y


BY_SIZE, BY_VALUE = 'branches on a size', 'depends on (a tensor|the values)'
TRAPS = {  # the change, and the reason
    'branch on a value': (lambda _, x, y: y * 2 if x.mean() > 0 else y, BY_VALUE),
    'assertion on a value': (assert_value, BY_VALUE),
    'number from a value': (lambda _, x, y: y * float(x.mean()), BY_VALUE),
    'item': (lambda _, x, y: y * x.mean().item(), 'uses `Tensor.item`'),
    'slice by a value': (lambda _, x, y: y + y[: 1 + x.argmax() % 2].mean(), BY_VALUE),
    'mask': (lambda _, x, y: y + x[x > 0].sum(), 'indexes with a mask'),
    'where': (lambda _, x, y: y + x[torch.where(x > 0)].sum(), BY_VALUE),
    'counter': (count_calls, 'changes its attribute `calls`'),
    'round': (lambda _, __, y: y / bosphorus.current_round(), 'uses `bosphorus`'),
    'random float': (lambda _, __, y: y * random.random(), 'uses `random`'),
    'random host tensor': (lambda _, __, y: y * torch.rand(()), "without the input's device"),
    'named device': (lambda _, x, y: y + x.to('cpu').mean(), 'names a device'),
    'branch on a size': (count_single_samples, BY_SIZE),
    'code in an assertion': (count_in_assertion, BY_SIZE),
    'loop over a size': (lambda _, x, y: y + sum(x[k].mean() for k in range(len(x))), BY_VALUE),
    'parts of the batch': (count_parts, 'splits an axis that grows'),
    'rank after squeeze': (count_axes, 'after `squeeze`'),
    'input in place': (lambda self, x, _: self.head(x.view(len(x), -1).mul_(2)), 'in place'),
    'possible view in place': (scale_view, 'in place'),
    'buffer in place': (lambda self, _, y: y + self.scale[:2].mul_(1).sum(), 'in place'),
    'statistics in a buffer': (lambda self, _, y: normalize_with(self.scale, y), 'in place'),
    'statistics in a parameter': (lambda self, _, y: normalize_with(self.frozen, y), 'in place'),
    'type of a shape': (count_shapes, 'kind of tuple'),
    'parameter in place': (lambda self, _, y: y + self.head.bias.detach().mul_(1), 'overwritten'),
}
