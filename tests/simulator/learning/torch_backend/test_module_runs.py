"""Whole runs with a user's PyTorch module, compared with plain PyTorch loops."""

import shutil
from concurrent.futures import ThreadPoolExecutor
from copy import deepcopy
from functools import partial
from types import SimpleNamespace

import numpy as np
import pytest
from click.testing import CliRunner

import bosphorus
from bosphorus.simulator.assembly.model_files import read_model
from bosphorus.simulator.assembly.weights import write_weights
from bosphorus.simulator.cli import main
from bosphorus.simulator.diagnostics.errors import BosphorusError, DataError
from bosphorus.simulator.learning.gradients import threads as gradient_threads

torch = pytest.importorskip('torch', reason='for `make test-torch`')
safetensors = pytest.importorskip('safetensors.torch')
pytestmark = pytest.mark.torch
nn, functional = torch.nn, torch.nn.functional
TensorDataset = torch.utils.data.TensorDataset


def scenario(model, training='fedavg', *, rounds=1, clients=10, **learning):
    hosts = {'workers': clients} if training == 'all_reduce' else {'clients': clients, 'servers': 1}
    return {
        'stop': {'rounds': rounds},
        'cluster': {'topology': {'star': hosts}},
        'learning': {'data': 'digits', 'model': model, 'optimizer': {'sgd': {'lr': 0.1}}}
        | learning,
        'training': training,
    }


@pytest.fixture
def run(tmp_path):
    torch.manual_seed(0)
    return partial(bosphorus.run, out=tmp_path, progress=False)


def exported(folder):
    """Return the `state_dict` that `bosphorus export --weights` writes for a run."""
    file = folder.parent / 'weights.safetensors'
    write_weights(read_model(folder / 'model.npz'), file)
    return safetensors.load_file(file)


def assert_same_state(found, module):
    expected = {k: v for k, v in module.state_dict().items() if v.is_floating_point()}
    torch.testing.assert_close({k: found[k] for k in expected}, expected, rtol=1e-4, atol=1e-5)


def total(results, column):
    return results.totals()[column].item()


class Block(nn.Module):
    def __init__(self, inputs, outputs, momentum):
        super().__init__()
        self.skip = nn.Conv2d(inputs, outputs, 1, 2, bias=False)
        self.first, self.second = (
            nn.Conv2d(inputs, outputs, 3, 2, 1),
            nn.Conv2d(outputs, outputs, 1),
        )
        self.bn1, self.bn2 = nn.BatchNorm2d(outputs), nn.BatchNorm2d(outputs, momentum=momentum)

    def forward(self, images):
        inner = self.bn1(self.first(images)).relu()
        return (self.bn2(self.second(inner)) + self.skip(images)).relu()


def resnet(channels=3, momentum=0.1):
    stem = nn.Conv2d(channels, 4, 3, padding=1, bias=False), nn.BatchNorm2d(4), nn.ReLU()
    head = nn.AdaptiveAvgPool2d(1), nn.Flatten(), nn.Linear(8, 10)
    return nn.Sequential(*stem, Block(4, 8, momentum), *head)


def images(count):
    return TensorDataset(torch.randn(count, 3, 8, 8), torch.arange(count) % 10)


def averaged(module, copies, weights):
    states = [copy.state_dict() for copy in copies]
    mean = {
        name: sum(w * state[name].double() for w, state in zip(weights, states, strict=True))
        / sum(weights)
        for name in states[0]
    }
    module.load_state_dict(mean)


@pytest.mark.parametrize('momentum', [0.1, 0.5, None])
def test_fedavg_with_a_batch_norm_resnet_matches_a_plain_loop(run, momentum):
    module, clients, test = resnet(momentum=momentum), [images(n) for n in (20, 14, 10)], images(30)
    reference, before = deepcopy(module), deepcopy(module.state_dict())
    options = {'lr': 0.05, 'weight_decay': 0.01}
    for rounds in (1, 2, 3):
        copies = [deepcopy(reference).train() for _ in clients]
        for copy, client in zip(copies, clients, strict=True):
            optimizer = torch.optim.SGD(copy.parameters(), **options)
            for _ in range(3):
                optimizer.zero_grad()
                functional.cross_entropy(copy(client.tensors[0]), client.tensors[1]).backward()
                optimizer.step()
        averaged(reference, copies, [len(client) for client in clients])

        learning = {'data': (clients, test), 'batch_size': 'full', 'optimizer': {'sgd': options}}
        training = {'fedavg': {'local_steps': 3}}
        results = run(scenario(module, training, rounds=rounds, clients=3, **learning))
        assert_same_state(exported(results.folders[0]), reference)
        loss = functional.cross_entropy(reference.eval()(test.tensors[0]), test.tensors[1])
        assert results.curves()['test_loss'].iloc[-1] == pytest.approx(loss.item(), rel=1e-4)
    torch.testing.assert_close(module.state_dict(), before, rtol=0, atol=0)
    assert module.training
    assert all(parameter.grad is None for parameter in module.parameters())


class TiedLanguageModel(nn.Module):
    def __init__(self):
        super().__init__()
        self.embed, self.head = nn.Embedding(11, 8), nn.Linear(8, 11)
        self.body = nn.TransformerEncoderLayer(8, 2, 16, dropout=0.0, batch_first=True)
        self.head.weight = self.embed.weight
        self.register_buffer('mask', nn.Transformer.generate_square_subsequent_mask(6))

    def forward(self, tokens):
        return SimpleNamespace(logits=self.head(self.body(self.embed(tokens), self.mask)))


def sentences(count):
    tokens = torch.randint(11, (count, 7))
    return TensorDataset(tokens[:, :-1], tokens[:, 1:])


def data_parallel_step(module, optimizer, workers):
    """Average the workers' gradients, take the first one's buffers, and take one step."""
    copies = [deepcopy(module) for _ in workers]
    for copy, (inputs, targets) in zip(copies, (w.tensors for w in workers), strict=True):
        outputs = copy(inputs)
        logits = getattr(outputs, 'logits', outputs)
        functional.cross_entropy(logits.flatten(0, -2), targets.flatten()).backward()
    module.load_state_dict(copies[0].state_dict())
    for own, *others in zip(*(m.parameters() for m in (module, *copies)), strict=True):
        own.grad = torch.stack([other.grad for other in others]).mean(0)
    optimizer.step()


@pytest.mark.parametrize(
    ('build', 'dataset'),
    [(TiedLanguageModel, sentences), (resnet, images), (partial(resnet, momentum=0.5), images)],
    ids=['tied language model', 'batch norm', 'two momenta'],
)
def test_ddp_matches_a_plain_loop(run, build, dataset):
    module, workers = build(), [dataset(10) for _ in range(3)]
    reference, options = deepcopy(module), {'lr': 0.1, 'momentum': 0.9}
    optimizer = torch.optim.SGD(reference.parameters(), **options)
    learning = {'data': (workers, dataset(10)), 'batch_size': 'full', 'optimizer': {'sgd': options}}
    for rounds in (1, 2, 3):
        data_parallel_step(reference, optimizer, workers)
        [stored] = run(scenario(module, 'all_reduce', rounds=rounds, clients=3, **learning)).runs
        assert_same_state(exported(stored.folder), reference)
    assert stored.manifest['model']['parameters'] == sum(p.numel() for p in module.parameters())
    build().load_state_dict(exported(stored.folder), strict=True)


def with_batch_norm(task):
    return nn.Sequential(
        nn.Flatten(), nn.Linear(64, 16), nn.BatchNorm1d(16), nn.ReLU(), nn.Linear(16, 10)
    )


def test_batch_norm_statistics_cost_bytes_and_stay_local_under_fedbn(run):
    shared, norm = 65 * 16 + 17 * 10, 2 * 16
    results = run(scenario(with_batch_norm))
    assert total(results, 'bytes_up') == pytest.approx(10 * 4 * (shared + norm + norm))
    fedbn = {'fedavg': {'local_layers': ['normalization']}}
    results = run(scenario(with_batch_norm, fedbn, client_test_fraction=0.2))
    assert total(results, 'bytes_up') == pytest.approx(10 * 4 * shared)


def test_batch_norm_statistics_pass_through_the_rule(run):
    def client(mean):
        return TensorDataset(torch.tensor([[mean - 1.0], [mean + 1.0]]), torch.tensor([0, 1]))

    module = nn.Sequential(nn.BatchNorm1d(1), nn.Linear(1, 2))
    training = {'fedavg': {'local_steps': 1, 'aggregation': 'median'}}
    data = [client(1), client(2), client(900)], client(0)
    results = run(scenario(module, training, clients=3, data=data, batch_size='full'))
    assert exported(results.folders[0])['0.running_mean'].item() == pytest.approx(0.1 * 2)


def test_batch_norm_rejects_batches_of_one_but_trains_on_a_last_single_sample(run):
    with pytest.raises(BosphorusError, match='batch size must be at least 2'):
        run(scenario(with_batch_norm, batch_size=1))
    module = nn.Sequential(nn.Flatten(), nn.BatchNorm1d(192), nn.Linear(192, 10))
    training = {'fedavg': {'local_epochs': 1}}
    data = [images(11), images(11)], images(10)
    results = run(scenario(module, training, clients=2, data=data, batch_size=10))
    assert np.isfinite(results.curves()['test_loss']).all()


class HeadFirst(nn.Module):
    def __init__(self, width=32):
        super().__init__()
        self.classifier = nn.Linear(width, 10)
        self.features = nn.Sequential(nn.Flatten(), nn.Linear(64, width), nn.ReLU())

    def forward(self, inputs):
        return self.classifier(self.features(inputs))


@pytest.mark.parametrize(
    ('name', 'shared'), [('head', 2080), ('*sifi*', 2080), ('feat*', 330), ('features', 330)]
)
def test_local_layers_follow_execution_and_accept_patterns(run, name, shared):
    training = {'fedavg': {'local_layers': [name]}}
    results = run(scenario(HeadFirst, training, client_test_fraction=0.2))
    assert total(results, 'bytes_up') == 10 * 4 * shared


def test_the_head_is_the_classifier_even_if_a_temperature_follows(run):
    class Scaled(nn.Module):
        def __init__(self):
            super().__init__()
            self.net, self.scale = HeadFirst(), nn.Sequential(nn.Identity())
            self.scale.temperature = nn.Parameter(torch.ones(1))

        def forward(self, inputs):
            return self.net(inputs) / self.scale.temperature

    training = {'fedavg': {'local_layers': ['head']}}
    results = run(scenario(Scaled, training, clients=2, client_test_fraction=0.2))
    assert total(results, 'bytes_up') == 2 * 4 * (2080 + 1)


def needs_classes(classes, width=4):
    return nn.Sequential(nn.Flatten(), nn.Linear(64, width), nn.Linear(width, classes))


@pytest.mark.parametrize(
    ('model', 'parameters'),
    [
        (lambda: HeadFirst(4), 310),
        (lambda width=4: HeadFirst(width), 310),
        (lambda task: needs_classes(task.outputs), 310),
        (partial(HeadFirst, width=4), 310),
        (partial(needs_classes, 10, width=2), 160),
        ((HeadFirst(4), functional.cross_entropy), 310),
    ],
)
def test_every_form_of_a_model_runs(run, model, parameters):
    [stored] = run(scenario(model, clients=2)).runs
    assert stored.manifest['model']['parameters'] == parameters


def test_the_run_id_covers_the_weights_and_the_code_of_an_instance(run, monkeypatch):
    def folder(module):
        return run(scenario(module, clients=2)).folders[0]

    module = HeadFirst(4)
    first = folder(module)
    assert folder(module) == folder(deepcopy(module)) == first
    monkeypatch.setattr(HeadFirst, 'forward', lambda self, x: -self.classifier(self.features(x)))
    other_code = folder(module)
    monkeypatch.undo()
    with torch.no_grad():
        module.classifier.bias[0] += 1
    assert len({first, other_code, folder(module)}) == 3
    assert len(bosphorus.load(first).totals()) == 1


def test_a_sweep_over_instances_runs_in_worker_processes(run):
    modules = [needs_classes(10, width) for width in (2, 4)]
    sweep = scenario(modules[0], clients=2) | {'vary': {'learning.model': modules}}
    results = run(sweep, jobs=2)  # a run that falls back to this process warns, which is an error
    assert [stored.manifest['model']['parameters'] for stored in results.runs] == [160, 310]
    assert not any(parameter.is_shared() for parameter in modules[0].parameters())


def frozen_base(width=2000):
    base = nn.Sequential(nn.Flatten(), nn.Linear(64, width), nn.Linear(width, 16))
    return nn.Sequential(base.requires_grad_(False), nn.Linear(16, 10))


def test_frozen_weights_take_simulated_memory(run):
    small = scenario(frozen_base())
    small['cluster']['device'] = {'memory': '600 kB'}
    with pytest.raises(BosphorusError, match=r'frozen weights 648\.1 kB'):  # 162,016 values
        run(small)


def test_frozen_weights_are_stored_once(run, tmp_path):
    module = frozen_base()
    results = run(scenario(module, clients=2) | {'vary': {'seed': [1, 2]}})
    [shared] = [file for file in tmp_path.rglob('*.npz') if file.stat().st_size > 10_000]
    for folder in results.folders:
        assert exported(folder)['0.1.weight'].equal(module[0][1].weight)

    moved = shutil.copytree(results.folders[0], tmp_path / 'elsewhere')
    shared.rename(moved / shared.name)
    assert exported(moved)['0.1.weight'].equal(module[0][1].weight)
    with pytest.raises(DataError, match=f'{shared.name} of its results folder'):
        exported(results.folders[1])
    verified = CliRunner().invoke(main, ['verify', str(results.folders[1])])
    assert verified.exit_code != 0
    assert shared.name in verified.output


@pytest.mark.parametrize('layers', ['all', 'fitting'])
def test_running_statistics_are_loaded_with_the_weights(run, tmp_path, layers):
    trained, data = resnet(), ([images(10), images(10)], images(20))
    trained(3 * images(20).tensors[0] + 1)
    safetensors.save_file(trained.state_dict(), tmp_path / 'start.safetensors')
    start = {'start': tmp_path / 'start.safetensors', 'start_layers': layers}
    results = run(scenario(resnet, clients=2, data=data, **start))
    loss = functional.cross_entropy(trained.eval()(data[1].tensors[0]), data[1].tensors[1])
    assert results.curves()['test_loss'].iloc[0] == pytest.approx(loss.item(), rel=1e-5)


def test_weights_without_running_statistics_are_rejected(run, tmp_path):
    safetensors.save_file(dict(resnet(1).named_parameters()), tmp_path / 'start.safetensors')
    with pytest.raises(BosphorusError, match='lacks the running statistic 1/running_mean'):
        run(scenario(resnet(1), start=tmp_path / 'start.safetensors'))


class Limited(nn.Linear):
    """Stands for a language model whose logits fit in memory only for small batches."""

    def __init__(self, limit):
        super().__init__(64, 10)
        self.limit = limit

    def forward(self, inputs):
        assert len(inputs) <= self.limit, f'batch of {len(inputs)}'
        return super().forward(inputs.flatten(1))


def test_a_large_module_is_evaluated_in_training_batches_unless_a_size_is_set(run):
    def large():  # 26 MFLOP per sample, in frozen layers that save no activations
        repeated = nn.Linear(512, 512).requires_grad_(False)
        frozen = nn.Sequential(Limited(8), nn.Linear(10, 512), *[repeated] * 50)
        return nn.Sequential(frozen.requires_grad_(False), nn.Linear(512, 10))

    learning = {'data': (TensorDataset(torch.randn(20, 64), torch.arange(20) % 10),) * 2}
    training = {'fedavg': {'local_steps': 1}}
    small_batches = partial(scenario, large, training, clients=2, batch_size=8, **learning)
    assert not run(small_batches()).failed
    with pytest.raises(BosphorusError, match='batch of 9'):
        run(small_batches(eval_batch_size=9))


def test_a_small_module_is_evaluated_in_large_batches(run):
    with pytest.raises(BosphorusError, match='batch of 355'):  # the whole test set
        run(scenario(Limited(8), clients=2, batch_size=8))


def test_dropout_and_batch_norm_do_not_depend_on_the_number_of_threads(tmp_path, monkeypatch):
    module = nn.Sequential(resnet(1), nn.Dropout(0.5), nn.Linear(10, 10))
    training = {'fedavg': {'local_epochs': 1}}
    unequal = scenario(module, training, rounds=2, clients=5, partition={'dirichlet': {'alpha': 1}})
    monkeypatch.setattr(gradient_threads, 'THREAD_FLOPS', 0)

    def model_with(threads, name):
        monkeypatch.setattr(gradient_threads, '_threads', lambda: threads)
        [folder] = bosphorus.run(unequal, out=tmp_path / name, progress=False).folders
        return (folder / 'model.npz').read_bytes()

    with ThreadPoolExecutor(3) as threads:
        assert model_with(threads, 'three') == model_with(None, 'one')
        assert len(threads._threads) > 1
