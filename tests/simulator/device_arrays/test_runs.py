"""Runs whose vectors stay on a GPU. Without one, these tests need `--device=standin`."""

import gc
import warnings

import numpy as np
import pytest

import bosphorus
from bosphorus import Trainable
from bosphorus.plugin import algorithm
from bosphorus.simulator.device_arrays import DeviceArray, DeviceMemory, rows
from bosphorus.simulator.host.memory import collect_previous_run
from bosphorus.simulator.learning import freeze_array
from bosphorus.simulator.learning.torch_backend.basics import device as transfers
from bosphorus.simulator.registry.plugins import use_plugins
from bosphorus.simulator.robust.aggregation.coordinatewise import median
from tests.simulator.resume.conftest import assert_resumes, assert_same_results, digits
from tests.simulator.resume.test_other_clusters import run as counted_run

torch = pytest.importorskip('torch', reason='for `make test-torch`')
pytestmark = [pytest.mark.torch, pytest.mark.usefixtures('gpu')]
nn = torch.nn

WIDTH = 230
LENGTH = WIDTH * (WIDTH + 76) + 10
TOP_K = ['top_k', 'error_feedback']
ALIE = {'alie': {'z': 1.0}}
RULES = {
    'mean': 'mean',
    'median': 'median',
    'trimmed_mean': 'trimmed_mean',
    'krum': 'krum',
    'multi_krum': 'multi_krum',
    'bulyan': 'bulyan',
    'mean_around_median': 'mean_around_median',
    'geometric_median': 'geometric_median',
    'centered_clipping': 'centered_clipping',
    'nnm': {'nnm': {'rule': 'trimmed_mean'}},
    'bucketing': {'bucketing': {'rule': 'median'}},
}


def wide(task):
    """Build a network that is just large enough for its vectors to stay on the device."""
    layers = nn.Linear(64, WIDTH), nn.GELU(), nn.Linear(WIDTH, WIDTH), nn.GELU()
    return nn.Sequential(nn.Flatten(), *layers, nn.Linear(WIDTH, 10))


def server(**options):
    return {'training': {'parameter_server': options}}


def local(name, **options):
    return {'training': {name: {'local_steps': 2, **options}}}


def attack(name):
    return {'adversary': {'workers': {'count': 1, 'attack': name}}}


def optimizer(name, **options):
    return {'learning': {'optimizer': {name: {'lr': 0.01, **options}}}}


def torch_adam(module):
    return torch.optim.Adam(module.parameters(), lr=0.01, **SMOOTH)


SMOOTH = {'eps': 1e-3}  # otherwise the rounding of a gradient near zero decides a whole step
FRAGMENTS = {'inner_steps': 4, 'fragments': 2}
PORTED = {
    **{name: {'training': name} for name in ('all_reduce', 'ddp', 'parameter_server', 'gossip')},
    'asp': server(sync='asp'),
    'ssp': server(sync={'ssp': {'staleness': 2}}),
    'shards': server() | {'servers': 3},
    'pairwise': {'training': {'gossip': {'protocol': 'pairwise'}}},
    'push_sum': {'training': {'gossip': {'protocol': 'push_sum'}}},
    'gradient_tracking': {'training': {'gossip': {'protocol': 'gradient_tracking'}}},
    **{name: local(name) for name in ('fedavg', 'fedprox', 'fednova', 'scaffold', 'fedbuff')},
    'fedadam': local('fedavg', server_optimizer={'adam': {'lr': 0.01, **SMOOTH}}),
    'local steps': local('all_reduce') | attack('sign_flip'),
    'diloco': {'training': {'diloco': {'inner_steps': 2}}},
    'streaming_diloco': {'training': {'streaming_diloco': FRAGMENTS | {'compression': TOP_K}}},
    'momentum': server() | optimizer('sgd', momentum=0.9, weight_decay=0.01),
    **{
        name: {'training': 'ddp'} | optimizer(name, **SMOOTH)
        for name in ('adam', 'adamw', 'adagrad', 'rmsprop', 'yogi')
    },
    'torch.optim': server() | {'learning': {'optimizer': torch_adam}},
    'local adamw': local('fedavg') | optimizer('adamw', **SMOOTH),
    'built-in network': server()
    | {'learning': {'model': {'mlp': {'hidden': [WIDTH, WIDTH]}}, 'backend': 'torch'}},
    'top_k': server(compression=TOP_K),
    'top_k all_reduce': {'training': {'all_reduce': {'compression': TOP_K}}},
    'top_k fedavg': local('fedavg', compression=TOP_K),
    'sign_flip': local('fedavg', aggregation='median') | attack('sign_flip'),
    'ipm': {'training': {'all_reduce': {'aggregation': 'median'}}} | attack('ipm'),
    'robust gossip': {'training': {'gossip': {'aggregation': 'median'}}} | attack(ALIE),
    **{
        name: server(aggregation=rule, worker_momentum=0.9) | attack(ALIE)
        for name, rule in RULES.items()
    },
}
UNPORTED = {  # with the models per round that release 0.15.0 moves
    'qsgd': (server(compression='qsgd'), 16),
    'sign': ({'training': {'all_reduce': {'compression': 'sign'}}}, 16),
    'rule': (server(aggregation={'clipping': {'radius': 1.0, 'rule': 'mean'}}), 16),
    'attack': (server(aggregation='median') | attack('min_max'), 14),
    'fragments': ({'training': {'streaming_diloco': FRAGMENTS}}, 64),
    'fedavg': (local('fedavg', compression='float16'), 9),
}


def scenario(work, rounds=3):
    work = dict(work)
    learning = {'model': wide, 'batch_size': 2, 'optimizer': {'sgd': {'lr': 0.05}}}
    work['learning'] = learning | work.get('learning', {})
    return digits(rounds=rounds, workers=8, evaluate={'every': '1000 rounds'}, **work)


@pytest.fixture
def run(tmp_path_factory, gpu):
    """Return the final parameters of a scenario."""

    def run(content, device=gpu, **options):
        out = tmp_path_factory.mktemp('runs')
        with warnings.catch_warnings(action='ignore', category=bosphorus.BosphorusWarning):
            results = bosphorus.run(
                content | {'resume': False}, out=out, device=device, progress=False, **options
            )
        with np.load(results.folders[0] / 'model.npz') as arrays:
            parts = [arrays[name].ravel() for name in sorted(arrays)]
        return np.concatenate([part for part in parts if part.dtype == np.float32])

    return run


@pytest.fixture
def models_per_round(run, traffic):
    def measure(work):
        moved = []
        for rounds in (3, 3, 6):  # the first run of a process also moves what later ones reuse
            traffic.clear()
            run(scenario(work, rounds))
            moved.append(traffic['uploaded'] + traffic['downloaded'])
        return (moved[2] - moved[1]) / 3 / (4 * LENGTH)

    return measure


@pytest.mark.parametrize('name', PORTED)
def test_a_run_gives_the_model_of_the_cpu(run, name):
    content = scenario(PORTED[name])
    np.testing.assert_allclose(run(content), run(content, 'cpu'), rtol=1e-4, atol=2e-6)


@pytest.mark.parametrize('name', PORTED)
def test_a_round_moves_less_than_half_a_model(models_per_round, name):
    assert models_per_round(PORTED[name]) < 0.5


@pytest.mark.parametrize('name', UNPORTED)
def test_another_component_downloads_its_inputs_once(models_per_round, name):
    work, before = UNPORTED[name]
    assert models_per_round(work) <= 1.1 * before


class Vector(nn.Module):
    def __init__(self):
        super().__init__()
        self.weight = nn.Parameter(torch.zeros(LENGTH))

    def forward(self, gradients):
        return gradients @ self.weight


def odd_vectors(kind):
    """Return nine gradients with few distinct values, so that their sums do not round."""
    vectors = np.random.default_rng(0).integers(-3, 4, (9, LENGTH)).astype(np.float32)
    if kind == 'equal vectors':
        vectors[[2, 5, 7]] = vectors[1]
    elif kind == 'zeros':
        vectors[:6] = [[0.0], [-0.0]] * 3
    elif kind == 'tiny':
        vectors *= 2.0**-40
    elif kind != 'ties':
        vectors[4, ::1000] = kind
    return torch.from_numpy(vectors)


@pytest.mark.parametrize('kind', ['ties', 'equal vectors', 'zeros', 'tiny', 3e38, np.inf, np.nan])
@pytest.mark.parametrize('name', [*RULES, 'top_k', 'alie', 'ipm'])
def test_odd_gradients_mean_the_same_as_on_the_cpu(run, monkeypatch, name, kind):
    monkeypatch.setattr(rows, 'BLOCK_ENTRIES', 200_000)  # several blocks, as with a large model
    vectors = odd_vectors(kind)

    def step(module, batch):
        gradient = vectors[int(batch[0][0, 0])].to(module.weight.device)
        # The loss is zero, and so stays finite.
        module.weight.register_hook(lambda zeros: zeros + gradient)
        return (module.weight * 0).sum()

    clients = [
        torch.utils.data.TensorDataset(torch.full((2, 1), float(index)), torch.arange(2))
        for index in range(len(vectors))
    ]
    work = server(compression=TOP_K) if name == 'top_k' else server(aggregation='trimmed_mean')
    if name in RULES:
        work = server(aggregation=RULES[name])
    if name != 'top_k':
        work |= attack({'alie': ALIE, 'ipm': 'ipm'}.get(name, 'sign_flip'))
    learning = {
        'model': Trainable(Vector(), step=step),
        'data': (clients, clients[0]),
        'batch_size': 2,
        'optimizer': {'sgd': {'lr': 1.0}},
    }
    content = digits(rounds=1, workers=len(vectors), learning=learning, **work)
    expected = run(content, 'cpu')
    scale = 2.0**-40 if kind == 'tiny' else 1
    np.testing.assert_allclose(run(content), expected, rtol=1e-5, atol=1e-5 * scale)


STATEFUL = ['nnm', 'top_k', 'scaffold', 'gossip', 'adam', 'diloco', 'centered_clipping', 'asp']


@pytest.mark.parametrize('name', STATEFUL)
def test_a_small_budget_changes_no_bit(run, monkeypatch, name):
    expected = run(scenario(PORTED[name]))
    memories = []

    def small(place, budget):
        memories.append(DeviceMemory(place, 3 * 4 * LENGTH))
        return memories[-1]

    monkeypatch.setattr(transfers, 'DeviceMemory', small)
    np.testing.assert_array_equal(run(scenario(PORTED[name])), expected)
    assert memories


@pytest.mark.parametrize(
    ('name', 'operation'),
    [
        ('median', 'gelu'),
        ('scaffold', 'gelu'),
        ('median', 'minimum'),
        ('top_k', 'topk'),
        ('built-in network', 'baddbmm'),
        ('torch.optim', 'lerp'),
    ],
)
def test_vectors_leave_a_full_gpu(run, monkeypatch, traffic, name, operation):
    from tests import standin_device

    def allocate(called, *_):
        traffic['calls'] += called.overloadpacket.__name__ == operation
        if traffic['calls'] == failing:
            traffic['calls'] += 1
            raise torch.OutOfMemoryError('CUDA out of memory. Tried to allocate 2.00 GiB.')

    monkeypatch.setattr(standin_device, 'check_devices', allocate)
    content, failing = scenario(PORTED[name], rounds=4), -1
    traffic.clear()
    expected, downloaded = run(content), traffic['downloaded']
    # Trials of an optimizer come first, before the run has any vectors.
    failing = traffic['calls'] * 2 // 3 if name == 'torch.optim' else traffic['calls'] // 2
    traffic.clear()
    np.testing.assert_array_equal(run(content), expected)
    assert traffic['calls'] > failing > 0 and traffic['downloaded'] > downloaded


@pytest.mark.parametrize('name', STATEFUL)
def test_an_interrupted_run_resumes_exactly(tmp_path, name):
    work = PORTED[name] | {'learning': PORTED[name].get('learning', {}) | {'model': 'wide'}}
    with use_plugins([], [wide]) as plugins:
        assert_resumes(scenario(work, rounds=6), tmp_path, plugins=plugins)


@pytest.mark.parametrize('name', ['nnm', 'top_k', 'scaffold', 'gossip'])
def test_a_run_is_extended_and_a_sweep_trains_once(tmp_path, name):
    def sweep(rounds, resume, out):
        vary = {'cluster.link.bandwidth': ['10 Mb/s', '1 Gb/s']}
        return counted_run(scenario(PORTED[name], rounds) | {'vary': vary, 'resume': resume}, out)

    expected, whole = sweep(8, False, tmp_path / 'whole')
    _, first = sweep(6, {'every': '1 ns'}, tmp_path / 'cut')
    folders, second = sweep(8, {'every': '1 ns'}, tmp_path / 'cut')
    assert first < 6 / 8 * whole and second < whole / 2
    for folder, trained in zip(folders, expected, strict=True):
        assert_same_results(folder, trained)


def checked_mean(vectors):
    """Average vectors that must be a NumPy array."""
    assert type(vectors) is np.ndarray
    return vectors.mean(axis=0)


@algorithm
def reading(node):
    """Trains alone, and reads the values of its vectors."""
    for _ in node.rounds():
        gradient = yield node.gradient(node.model)
        assert type(gradient.value) is type(node.model.value) is np.ndarray
        node.apply(gradient)


@pytest.mark.parametrize('work', [server(aggregation=checked_mean), {'training': reading}])
def test_a_plug_in_gets_numpy_arrays(run, work):
    content = scenario(work | {'servers': int(work['training'] is not reading)})
    np.testing.assert_allclose(run(content), run(content, 'cpu'), rtol=1e-4, atol=2e-6)


def test_a_step_that_never_fits_ends_the_run(run, monkeypatch, traffic):
    from tests import standin_device

    def allocate(called, *_):
        if called.overloadpacket.__name__ == 'topk':
            traffic['failures'] += 1
            assert traffic['failures'] < 50, 'It is repeated forever.'
            raise torch.OutOfMemoryError('CUDA out of memory. Tried to allocate 2.00 GiB.')

    monkeypatch.setattr(standin_device, 'check_devices', allocate)
    traffic.clear()
    with pytest.raises(Exception, match='out of memory'):
        run(scenario(PORTED['top_k']))
    assert 1 < traffic['failures'] < 50


def test_a_step_that_is_repeated_on_a_full_gpu_is_timed_once(tmp_path, monkeypatch, traffic):
    from tests import standin_device

    def allocate(called, *_):
        traffic['calls'] += called.overloadpacket.__name__ == 'erf'
        if traffic['calls'] == failing:
            traffic['calls'] += 1
            raise torch.OutOfMemoryError('CUDA out of memory. Tried to allocate 2.00 GiB.')

    def simulate(out):
        traffic.clear()
        content = scenario({'training': with_own_step, 'servers': 0}, rounds=1)
        with warnings.catch_warnings(action='ignore'):
            [run] = bosphorus.run(content, out=tmp_path / out, progress=False).runs
        return run.summary['simulated_seconds']

    monkeypatch.setattr(standin_device, 'check_devices', allocate)
    failing = -1
    expected, failing = simulate('fits'), traffic['calls']  # the last of a worker's steps
    assert simulate('full') == expected
    assert traffic['calls'] > failing > 0


def own_step(module, batch):
    return nn.functional.cross_entropy(module(batch[0]).erf(), batch[1])


@algorithm
def with_own_step(node):
    """Trains alone with its own loss."""
    for _ in node.rounds():
        node.model = yield node.train(node.model, 3, step=own_step)


def on_device(gpu, vectors):
    memory = DeviceMemory(torch.device(gpu), 10**9)
    return [DeviceArray.of(torch.from_numpy(row).to(gpu), memory) for row in vectors]


def test_a_median_takes_the_memory_of_one_vector(gpu):
    vectors = np.random.default_rng(0).random((9, 100), np.float32)
    result = median(rows.DeviceRows.of(on_device(gpu, vectors)))
    np.testing.assert_array_equal(np.asarray(result), np.median(vectors, axis=0))
    assert result.storage.tensor.untyped_storage().nbytes() == vectors[0].nbytes


def test_the_value_of_a_slice_is_read_only_and_downloaded_once(gpu, traffic):
    [vector] = on_device(gpu, np.arange(100, dtype=np.float32)[None])
    part = freeze_array(vector[10:20])
    traffic.clear()
    assert [np.asarray(part)[index] for index in range(10)] == [*range(10, 20)]
    assert traffic['downloaded'] == 40 and not np.asarray(part).flags.writeable
    assert np.array(part).flags.writeable


def test_the_vectors_of_a_run_are_freed_before_the_next(run, monkeypatch):
    memories = []

    def create(place, budget):
        memories.append(DeviceMemory(place, budget))
        return memories[-1]

    def age(_):
        gc.collect()  # as the collections of a long run do

    monkeypatch.setattr(transfers, 'DeviceMemory', create)
    run(scenario(PORTED['scaffold']), callbacks=[age])
    collect_previous_run()
    assert memories and not any(key() for memory in memories for key in memory._sizes)


class Branching(nn.Module):
    """One layer never has a gradient, and another has none in the second round."""

    def __init__(self):
        super().__init__()
        self.body, self.unused, self.branch = wide(None), nn.Linear(3, 3), nn.Linear(10, 10)

    def forward(self, images):
        outputs = self.body(images)
        return outputs if bosphorus.current_round() == 2 else outputs + self.branch(outputs)


@pytest.mark.parametrize('name', ['adamw', 'momentum', 'local adamw'])
def test_parameters_without_a_gradient_are_skipped_as_on_the_cpu(run, name):
    content = scenario(PORTED[name])
    content['learning']['model'] = Branching
    np.testing.assert_allclose(run(content), run(content, 'cpu'), rtol=1e-4, atol=2e-6)
