"""Networks of the catalogue computed by torch: the same numbers as by numpy, up to rounding."""

import json
import sys
from collections.abc import Mapping

import numpy as np
import pytest
from click.testing import CliRunner

from bosphorus.simulator.cli import main
from bosphorus.simulator.contracts.learning import TASKS, draws, samples
from bosphorus.simulator.diagnostics.errors import BosphorusError, DataError
from bosphorus.simulator.learning import Task
from bosphorus.simulator.learning.models.construction import Recorded
from bosphorus.simulator.learning.models.layer import fixed, flatten
from bosphorus.simulator.learning.models.losses import SQUARED_ERROR
from bosphorus.simulator.learning.models.network import Network
from bosphorus.simulator.learning.samples.distillation import distillation_loss
from bosphorus.simulator.learning.torch_backend.networks.composite import EQUIVALENTS
from bosphorus.simulator.learning.torch_backend.networks.network import by_torch
from bosphorus.simulator.learning.torch_backend.networks.sequences import CELLS
from bosphorus.simulator.registry import MODELS

IMAGES, NEXT = Task((9, 7, 3), 4), Task((12,), 20, tokens=20, steps=12, causal=True)
ANSWER = Task((12,), 20, tokens=20, steps=5, causal=True, source=7)
WAVE = Task((9, 2), 1, labels=False, steps=9, causal=True)
LAYERS = {'hidden': [6, 5], 'dropout': 0.2}

OPTIONS = [
    *(('mlp', IMAGES, {'activation': name}) for name in ('relu', 'tanh', 'sigmoid', 'leaky_relu')),
    *(('mlp', IMAGES, {'activation': name}) for name in ('rrelu', 'prelu', 'elu', 'step')),
    ('mlp', IMAGES, {**LAYERS, 'batch_norm': True, 'loss': 'squared_error'}),
    ('linear', IMAGES, {'bias': False}),
    ('perceptron', Task((4,), 2), {'init': 'he_normal'}),
    ('cnn', IMAGES, {'channels': [4], 'stride': 2}),
    ('cnn', IMAGES, {'channels': [4], 'padding': 'valid', 'pooling': 'mean'}),
    ('cnn', IMAGES, {'activation': 'prelu', 'batch_norm': True, 'dropout': 0.2}),
    *(('rnn', task, LAYERS) for task in (IMAGES, WAVE, Task((4,), 3, steps=6))),
    ('lstm', NEXT, LAYERS),
    ('gru', NEXT, LAYERS),
    ('gru', NEXT, {'form': 'common'}),
    *((name, ANSWER, {'arrangement': 'encoder_decoder'}) for name in ('rnn', 'lstm', 'gru')),
    *(
        ('transformer', task, {'num_layers': 2, 'norm': norm, 'dropout': 0.1})
        for task in (NEXT, ANSWER, WAVE, Task((12,), 2, tokens=20))
        for norm in ('after', 'before')
    ),
]


def suited(name):
    """Return a task that a model is for."""
    for task in TASKS:
        try:
            MODELS.choice(name)(task)
        except BosphorusError:
            continue
        return task
    raise AssertionError(name)


SHIPPED = [
    name for name in MODELS if name != 'ngram' and not MODELS.entry(name).properties.needs_torch
]
CASES = [*((name, suited(name), {}) for name in SHIPPED), *OPTIONS]


def constructors(thing):
    """Yield the constructors of a layer or cell and of its parts."""
    function = getattr(thing, 'forward', getattr(thing, 'unroll', None))
    if isinstance(function, Recorded):
        yield function.constructor
        thing = function.options
    if isinstance(thing, Mapping | list | tuple):
        for child in thing.values() if isinstance(thing, Mapping) else thing:
            yield from constructors(child)


def test_every_layer_has_an_equivalent():
    used = {
        constructor
        for name, task, options in CASES
        for constructor in constructors(MODELS.choice(name, **options)(task).chain)
    }
    assert used == EQUIVALENTS.keys() | CELLS.keys()


def test_without_torch_a_scenario_is_rejected_with_the_remedy(monkeypatch):
    monkeypatch.setitem(sys.modules, 'torch', None)  # as if it were not installed
    found = CliRunner().invoke(main, ['check', 'quickstart', '--set', 'learning.backend=torch'])
    assert found.exit_code == 2
    assert 'learning.backend: PyTorch is not installed. Install it with `pip install torch`.' in (
        found.output
    )


def test_the_torch_backend_rejects_ngram_models():
    with pytest.raises(DataError, match='only supports neural networks, found Ngram'):
        by_torch(MODELS.choice('ngram')(NEXT))


@pytest.mark.torch
@pytest.mark.parametrize(('dtype', 'within'), [(np.float64, 1e-12), (np.float32, 1e-5)])
@pytest.mark.parametrize(('name', 'task', 'options'), CASES)
def test_all_models_agree_between_backends(name, task, options, dtype, within):
    """Losses, gradients, statistics; and evaluation, with those."""
    model, rng = MODELS.choice(name, **options)(task), np.random.default_rng(0)
    theirs = by_torch(model)
    start = np.stack([model.init(rng) for _ in range(3)]).astype(dtype)
    inputs, targets = samples(task, 3, 5, rng=rng)
    noise = draws(model, 3, 5, rng=rng) if model.noise else None
    wanted = model.losses_and_gradients(start, inputs, targets, noise)
    found = theirs.losses_and_gradients(start, inputs, targets, noise)
    evaluated = [
        implementation.evaluate(start, inputs[0], targets[0], wanted.statistics).loss
        for implementation in (model, theirs)
    ]
    for ours, other in (*zip(wanted, found, strict=True), evaluated):
        assert other.dtype == ours.dtype
        np.testing.assert_allclose(other, ours, within, within * np.abs(ours).max(initial=0))


@pytest.mark.torch
def test_the_torch_backend_keeps_the_distillation_loss():
    model = MODELS.choice('linear')(IMAGES)
    model.training_loss = distillation_loss(3.0)
    rng = np.random.default_rng(0)
    given = model.init(rng)[None], rng.random((1, 5, 9, 7, 3)), rng.dirichlet(np.ones(4), (1, 5))
    wanted, found = (
        implementation.losses_and_gradients(*given) for implementation in (model, by_torch(model))
    )
    assert found.losses == pytest.approx(wanted.losses)
    assert found.gradients == pytest.approx(wanted.gradients, abs=1e-6)


@pytest.mark.torch
def test_a_custom_layer_is_rejected_by_name():
    own = fixed('doubled', (4,), lambda x: (2 * x, lambda upstream: 2 * upstream))
    with pytest.raises(DataError, match=r'the layer `doubled`\. Set `backend: numpy`\.'):
        by_torch(Network([flatten((4,)), own], SQUARED_ERROR))
    changed = flatten((4,))._replace(forward=own.forward)
    with pytest.raises(DataError, match='does not support the layer `flatten`'):
        by_torch(Network([changed], SQUARED_ERROR))


@pytest.mark.torch
def test_a_scenario_selects_the_backend_and_the_manifest_records_it(tmp_path):
    import torch

    (tmp_path / 'run.yaml').write_text(
        'stop: {rounds: 20}\ncluster: {topology: {star: {workers: 3, servers: 1}}}\n'
        'learning: {data: digits, model: {mlp: {dropout: 0.2}}, optimizer: adam}\n'
        'training: parameter_server\n'
        'variants: {numpy: {}, torch: {learning: {backend: torch}}}\n'
    )
    arguments = ['run', str(tmp_path / 'run.yaml'), '--no-report', '--out', str(tmp_path / 'runs')]
    result = CliRunner().invoke(main, arguments)
    assert result.exit_code == 0, result.output
    folders = {
        name: next((tmp_path / 'runs' / 'run' / name).glob('*/manifest.json')).parent
        for name in ('numpy', 'torch')
    }
    models = [
        json.loads((folder / 'manifest.json').read_text())['model'] for folder in folders.values()
    ]
    assert 'backend' not in models[0]
    assert models[1]['backend'] == f'torch {torch.__version__}'
    ours, theirs = (np.load(folder / 'model.npz')['parameters'] for folder in folders.values())
    assert theirs == pytest.approx(ours, abs=1e-4)
    assert (theirs != ours).any()  # it was not the same code
