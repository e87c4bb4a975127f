"""Modules whose first passes look like a plain chain of layers.

To add one, decorate a class, or a function that returns a model, with `case`. It gets samples of
12 features unless it sets `inputs`, and has 10 classes. `test_odd_modules.py` compares a run of it
with one under `backend: torch`. It reloads this file before each run, which resets global state.
"""

import random
from typing import Any, NamedTuple

import torch
from torch import nn
from torch.nn import functional

import bosphorus

CASES = {}
CALLS = 0


class Case(NamedTuple):
    model: Any
    has_twin: bool
    settings: dict


def case(*, has_twin=False, **settings):
    """Register a model. *settings* are `inputs`, `training` and keys of `learning`."""

    def register(model):
        CASES[model.__name__] = Case(model, has_twin, settings)
        return model

    return register


@case(has_twin=True)
class Plain(nn.Module):
    def __init__(self):
        super().__init__()
        self.hidden = nn.Linear(12, 8)
        self.out = nn.Linear(8, 10)
        self.calls = 0
        self.log = []

    def forward(self, inputs):
        return self.classify(inputs, rectifies=True)

    def classify(self, inputs, *, rectifies):
        hidden = self.hidden(inputs)
        return self.out(functional.relu(hidden) if rectifies else torch.tanh(hidden))


@case()
class Counter(Plain):
    def forward(self, inputs):
        self.calls += 1
        return self.classify(inputs, rectifies=self.calls < 9)


@case()
class ListState(Plain):
    def forward(self, inputs):
        self.log.append(1)
        return self.classify(inputs, rectifies=len(self.log) < 9)


@case()
class GlobalCounter(Plain):
    def forward(self, inputs):
        global CALLS
        CALLS += 1
        return self.classify(inputs, rectifies=CALLS < 60)


@case()
class ClassCounter(Plain):
    seen = 0

    def forward(self, inputs):
        type(self).seen += 1
        return self.classify(inputs, rectifies=self.seen < 60)


@case()
class ByRound(Plain):
    def forward(self, inputs):
        return self.classify(inputs, rectifies=bosphorus.current_round() < 3)


@case()
class RareRandom(Plain):
    def forward(self, inputs):
        return self.classify(inputs, rectifies=random.random() > 0.1)


@case()
class OwnNoise(Plain):
    def forward(self, inputs):
        return self.classify(inputs + 0.1 * torch.randn_like(inputs), rectifies=True)


@case()
class ByData(Plain):
    def forward(self, inputs):
        return self.classify(inputs, rectifies=inputs.min() > -2)


@case()
class ByBatchSize(Plain):
    def forward(self, inputs):
        return self.classify(inputs, rectifies=inputs.size(0) <= 16)


@case()
class ByExactBatchSize(Plain):
    def forward(self, inputs):
        return self.classify(inputs, rectifies=inputs.shape != (24, 12))


@case()
class Swallows(Plain):
    def forward(self, inputs):
        try:
            is_small = inputs.min() > -2
        except:  # noqa: E722
            is_small = True
        return self.classify(inputs, rectifies=is_small)


@case()
class GradientHook(Plain):
    def __init__(self):
        super().__init__()
        self.hidden.weight.register_hook(lambda gradient: gradient * bosphorus.current_round())


@case()
class BackwardHook(Plain):
    def __init__(self):
        super().__init__()
        self.out.register_full_backward_hook(
            lambda _, gradients, __: (gradients[0] / bosphorus.current_round(),)
        )


@case()
class OwnTrain(Plain):
    def train(self, mode=True):
        self.calls += 1
        return super().train(mode)


@case()
class EvaluationState(Plain):
    def forward(self, inputs):
        if not self.training:
            self.calls += 1
        return self.classify(inputs, rectifies=True)


@case()
class MutableDefault(Plain):
    def forward(self, inputs, seen=[]):  # noqa: B006
        seen.append(1)
        return self.classify(inputs, rectifies=len(seen) < 60)


@case()
class ByIdentity(Plain):
    def forward(self, inputs):
        hidden = self.hidden(inputs)
        rectified = functional.relu(hidden, inplace=True)
        return self.out(torch.tanh(rectified) if rectified is hidden else rectified)


@case()
class Detached(Plain):
    def forward(self, inputs):
        with torch.no_grad():
            hidden = self.hidden(inputs)
        return self.out(functional.relu(hidden))


@case()
class Tied(Plain):
    def __init__(self):
        super().__init__()
        shared = nn.Linear(8, 8)
        self.out = nn.Sequential(shared, nn.ReLU(), shared, self.out)


@case()
class OwnCall(Plain):
    def __call__(self, inputs):
        return super().__call__(inputs) * (1 if bosphorus.current_round() < 3 else 2)


class ClampedLinear(nn.Linear):
    def forward(self, inputs):
        self.weight.data.clamp_(-0.3, 0.3)
        return functional.linear(inputs, self.weight, self.bias)


@case()
class Clamped(Plain):
    def __init__(self):
        super().__init__()
        self.hidden = ClampedLinear(12, 8)


@case()
def smoothed_labels():
    return Plain(), nn.CrossEntropyLoss(label_smoothing=0.1)


@case()
def likelihood_of_logits():
    return Plain(), functional.nll_loss


@case(has_twin=True)
def likelihood_of_log_softmax():
    return nn.Sequential(Plain(), nn.LogSoftmax(dim=1)), nn.NLLLoss()


@case(has_twin=True)
class TrainingBranch(Plain):
    def forward(self, inputs):
        return self.classify(inputs, rectifies=self.training)


@case(has_twin=True)
class AlwaysDrops(Plain):
    def forward(self, inputs):
        return self.out(functional.dropout(torch.tanh(self.hidden(inputs)), 0.3))


@case(has_twin=True)
class Reversed(nn.Module):
    def __init__(self):
        super().__init__()
        layers = nn.Linear(8, 10), nn.BatchNorm1d(8), nn.Linear(12, 8), nn.BatchNorm1d(12)
        self.layers = nn.ModuleList(layers)

    def forward(self, inputs):
        for index, layer in enumerate(self.layers[::-1]):
            inputs = functional.relu(layer(inputs)) if index == 2 else layer(inputs)
        return inputs


@case(has_twin=True, inputs=(8, 8))
class MnistExample(nn.Module):
    def __init__(self):
        super().__init__()
        self.convolution = nn.Conv2d(1, 4, 3)
        self.dropout = nn.Dropout2d()
        self.out = nn.Linear(36, 10)

    def forward(self, images):
        maps = functional.relu(functional.max_pool2d(self.dropout(self.convolution(images)), 2))
        return functional.log_softmax(self.out(maps.view(maps.size(0), -1)), dim=1)


@case()
class ByType(Plain):
    def forward(self, inputs):
        is_early = not isinstance(inputs, torch.Tensor) or bosphorus.current_round() < 3
        return self.classify(inputs, rectifies=is_early)


@case()
class ByPrecision(Plain):
    def forward(self, inputs):
        return self.classify(inputs, rectifies=self.out.weight.dtype == torch.float64)


@case()
class ByGradientMode(Plain):
    def forward(self, inputs):
        return self.classify(inputs, rectifies=torch.is_grad_enabled())


@case()
class ByBatchSizeInSet(Plain):
    def forward(self, inputs):
        return self.classify(inputs, rectifies=inputs.shape[0] not in {24, 32})


@case()
class ByBatchSizeAsString(Plain):
    def forward(self, inputs):
        return self.classify(inputs, rectifies=f'{inputs.size(0)}' != '24')


@case()
class IteratorState(Plain):
    def __init__(self):
        super().__init__()
        self.schedule = iter(range(10_000))

    def forward(self, inputs):
        for step in self.schedule:
            return self.classify(inputs, rectifies=step < 9)
        return None


@case()
class AliasedListState(Plain):
    def forward(self, inputs):
        log = self.log
        log += [1]
        return self.classify(inputs, rectifies=len(log) < 9)


@case()
class ScheduledProperty(Plain):
    @property
    def is_early(self):
        return bosphorus.current_round() < 3

    def forward(self, inputs):
        return self.classify(inputs, rectifies=self.is_early)


class ScheduledFlag(int):
    def __bool__(self):
        return bosphorus.current_round() < 3


@case()
class ByNumberSubclass(Plain):
    is_early = ScheduledFlag(1)

    def forward(self, inputs):
        return self.classify(inputs, rectifies=self.is_early)


class GrowingSequential(nn.Sequential):
    def __iter__(self):
        layers = list(super().__iter__())
        return iter(layers[:1] if bosphorus.current_round() < 3 else layers)


@case()
def growing_sequential():
    return GrowingSequential(Plain(), nn.Tanh())


@case()
class DiscardedInPlace(Plain):
    def forward(self, inputs):
        hidden = self.hidden(inputs)
        functional.relu(hidden, inplace=True)
        return self.out(hidden)


@case()
class DiscardedDropout(Plain):
    def forward(self, inputs):
        outputs = self.out(functional.dropout(self.hidden(inputs), 0.3, self.training))
        functional.dropout(outputs, 0.5, self.training)
        return outputs


@case(has_twin=True)
def overwrites_inputs():
    return nn.Sequential(nn.Dropout(0.2, inplace=True), Plain())


@case()
def cumulative_statistics():
    return nn.Sequential(nn.BatchNorm1d(12, momentum=None), Plain())


@case()
def unusual_batch_norm():
    return nn.Sequential(nn.BatchNorm1d(12, eps=0.1, momentum=0.7), Plain())


@case()
def frozen_bias():
    model = Plain()
    model.hidden.bias.requires_grad_(False)
    return model


@case()
def ignored_class():
    return Plain(), nn.CrossEntropyLoss(ignore_index=9)


@case()
def patched_layer():
    class Scheduled(nn.ReLU):
        def _call_impl(self, inputs):
            return inputs.relu() if bosphorus.current_round() < 3 else inputs.tanh()

    return nn.Sequential(nn.Linear(12, 8), Scheduled(), nn.Linear(8, 10))


@case(inputs=(8, 8))
class LayersByName(nn.Module):
    def __init__(self):
        super().__init__()
        self.layers = nn.ModuleDict(
            {'first': nn.Conv2d(1, 3, 3), 'second': nn.Conv2d(3, 4, 3), 'out': nn.Linear(16, 10)}
        )
        self.to(memory_format=torch.channels_last)

    def forward(self, images):
        for name in ('first', 'second'):
            images = self.layers[name](images).relu()
        return self.layers['out'](functional.max_pool2d(images, 2).reshape(-1, 16))


@case(has_twin=True, inputs=(8, 8))
def channels_last():
    features = nn.Conv2d(1, 3, 3), nn.Dropout(), nn.Conv2d(3, 4, 3), nn.Dropout()
    model = nn.Sequential(*features, nn.Flatten(), nn.Linear(64, 10))
    return model.to(memory_format=torch.channels_last)


@case(has_twin=True)
def zeros_before_batch_norm():
    first = nn.Linear(12, 12)
    nn.init.zeros_(first.weight)
    nn.init.zeros_(first.bias)
    return nn.Sequential(first, nn.BatchNorm1d(12), nn.Tanh(), nn.Linear(12, 10))
