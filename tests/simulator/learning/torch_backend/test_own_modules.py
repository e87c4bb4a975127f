"""Each worker keeps the state of its own module, as a process of its own would."""

import os
import subprocess
import sys
import warnings
import weakref

import pytest

import bosphorus
from bosphorus.simulator.learning.torch_backend.workers import copies
from bosphorus.simulator.results.traces import read_manifest

torch = pytest.importorskip('torch', reason='for `make test-torch`')

from tests.simulator.learning.torch_backend import stateful  # noqa: E402 - it needs torch
from tests.simulator.learning.torch_backend.test_module_runs import (  # noqa: E402
    assert_same_state,
    exported,
    total,
)

pytestmark = [
    pytest.mark.torch,
    pytest.mark.slow,
    pytest.mark.filterwarnings('error:.*(model|optimizer). :bosphorus.BosphorusWarning'),
]
ROUNDS, shard = stateful.ROUNDS, stateful.shard


@pytest.fixture
def run(tmp_path):
    def run(module, training='ddp', rounds=ROUNDS, faults=(), learning=None, **more):
        hosts = {'workers': 2, 'servers': int('fedavg' in training)}
        scenario = {
            'stop': {'rounds': rounds},
            'evaluate': {'every': '10 rounds'},
            'cluster': {'topology': {'star': hosts}, 'faults': faults},
            'learning': {
                'model': bosphorus.Trainable(module, step=lambda module, batch: module(*batch)),
                'data': ([shard(0), shard(1)], shard(2)),
                'batch_size': 'full',
                'optimizer': lambda module: module.optimizer(),
            }
            | (learning or {}),
            'training': training,
        }
        return bosphorus.run(scenario | more, out=tmp_path, progress=False)

    return run


def data_parallel(kind):
    """Train two modules on their mean gradient and the first one's buffers."""
    modules = first, second = kind(), kind()
    optimizers = [module.optimizer() for module in modules]
    for _ in range(ROUNDS):
        for source, buffer in zip(first.buffers(), second.buffers(), strict=True):
            buffer.copy_(source)
        for rank, module in enumerate(modules):
            module.zero_grad()
            if (loss := module(*shard(rank).tensors)) is not None:
                loss.backward()
        for one, other in zip(first.parameters(), second.parameters(), strict=True):
            if one.grad is not None:
                other.grad.copy_(one.grad.lerp_(other.grad, 0.5))
        for optimizer in optimizers:
            optimizer.step()
    return first


def assert_trained_like(results, module):
    assert_same_state(exported(results.folders[0]), module)
    expected = module.eval()(*shard(2).tensors).item()
    assert total(results, 'test_loss') == pytest.approx(expected, rel=1e-4)


@pytest.mark.parametrize('budget', [copies.MEMORY_BUDGET, 0], ids=['own copies', 'shared copies'])
@pytest.mark.parametrize('kind', stateful.MODULES)
def test_a_stateful_module_trains_as_in_a_plain_loop(run, monkeypatch, kind, budget):
    monkeypatch.setattr(copies, 'MEMORY_BUDGET', budget)
    module = kind()
    with warnings.catch_warnings(record=True) as cost_changes:
        warnings.filterwarnings('always', 'model: The FLOPs of a step changed')
        results = run(module)
    has_changed = any('FLOPs' in str(warning.message) for warning in cost_changes)
    assert has_changed == (kind in (stateful.Thawing, stateful.Skipping))
    assert_trained_like(results, data_parallel(kind))
    assert results.curves()['train_loss'].min() > 0  # a skipped batch has no loss
    torch.testing.assert_close(module.state_dict(), kind().state_dict(), rtol=0, atol=0)
    assert (module.steps, module.body.weight.requires_grad) == (0, True)


@pytest.mark.parametrize('name', ['torch._lazy_clone', 'torch._C._data_address'])
def test_frozen_weights_need_no_private_function(run, monkeypatch, name):
    monkeypatch.delattr(name)
    assert_trained_like(run(stateful.Target()), data_parallel(stateful.Target))


@pytest.mark.skipif(sys.platform != 'linux', reason='forks, and names the loopback interface')
def test_buffers_follow_distributed_data_parallel(run, tmp_path):
    environment = os.environ | {'GLOO_SOCKET_IFNAME': 'lo', 'OMP_NUM_THREADS': '1'}
    subprocess.run(
        [sys.executable, stateful.__file__, tmp_path], env=environment, check=True, timeout=300
    )
    for kind in stateful.WITH_BUFFERS:
        module = kind()
        results = run(module)
        module.load_state_dict(torch.load(tmp_path / kind.__name__))
        assert_trained_like(results, module)


@pytest.mark.parametrize('options', [{'buckets': 1}, {'buckets': 'layers'}, {'wait_for': 2}])
def test_the_buckets_do_not_change_the_buffers(run, options):
    assert_trained_like(run(stateful.Queue(), {'ddp': options}), data_parallel(stateful.Queue))


def test_federated_clients_keep_their_modules_between_rounds(run):
    clients = [stateful.Replaying(), stateful.Replaying()]
    results = run(clients[0], {'fedavg': {'local_steps': 3}}, 10)
    for _ in range(10):
        for rank, client in enumerate(clients):
            optimizer = client.optimizer()
            for _ in range(3):
                optimizer.zero_grad()
                client(*shard(rank).tensors).backward()
                optimizer.step()
        for one, other in zip(*(client.parameters() for client in clients), strict=True):
            other.data.copy_(one.data.lerp_(other.data, 0.5))
    assert_trained_like(results, clients[0])


@pytest.mark.parametrize('kind', [stateful.Replaying, stateful.Teacher])
def test_a_resumed_run_continues_each_module(run, kind):
    run(kind(), rounds=10, resume={'every': '1 ms'})
    results = run(kind(), resume={'every': '1 ms'})
    assert read_manifest(results.folders[0])['resumed_from']['round'] >= 9
    assert_trained_like(results, data_parallel(kind))


def test_a_crashed_worker_continues_with_the_module_of_a_peer(run):
    seconds = total(run(stateful.Target()), 'simulated_seconds')
    crash = {'churn': {'devices': 1, 'at': f'{seconds * 0.41} s', 'until': f'{seconds / 2} s'}}
    results = run(stateful.Target(), faults=[crash])
    assert total(results, 'simulated_seconds') != seconds
    assert_trained_like(results, data_parallel(stateful.Target))


class Spoiling(stateful.Target):
    def features(self, inputs):
        if self.training and self.steps == 25:
            self.target.bias.fill_(50)
        return super().features(inputs)


def test_the_best_model_is_exported_with_its_own_frozen_weights(run):
    module = Spoiling()
    results = run(module, learning={'validation': {'fraction': 0.25, 'keep': 'best'}})
    module.load_state_dict(exported(results.folders[0]))
    assert not module.target.weight.equal(Spoiling().target.weight)
    assert module.target.bias.max() < 50
    assert_trained_like(results, module)


def test_a_late_hook_writes_to_the_user_s_own_logs(run, monkeypatch):
    monkeypatch.setattr(copies, 'MEMORY_BUDGET', 0)
    in_closure, in_default = [], []

    class Logging(stateful.Base):
        def features(self, inputs):
            def record(*_, log=in_default):
                if self.training:
                    in_closure.append(self.steps)
                    log.append(self.steps)

            if self.training and self.steps == 20:
                self.body.register_forward_hook(record)
            return self.body(inputs)

    run(Logging(), rounds=22)
    assert in_closure == in_default == [20, 20, 21, 21, 22, 22]


@pytest.mark.parametrize('hold', [weakref.ref, lambda layer: (layer for _ in range(9))])
def test_a_late_object_that_cannot_follow_its_module_is_rejected(run, hold):
    class Holding(stateful.Base):
        def features(self, inputs):
            if self.training and self.steps == 10:
                self.held = [hold(self.body)]
            return self.body(inputs)

    with pytest.raises(bosphorus.BosphorusError, match='read the wrong copy'):
        run(Holding(), rounds=11)


class DroppingLate(stateful.Base):
    def features(self, inputs):
        is_active = self.training and self.steps > 12
        return torch.nn.functional.dropout(self.body(inputs), training=is_active)


def test_sampling_that_begins_late_is_seeded(run):
    module, losses = DroppingLate(), set()
    for seed in (1, 2):
        torch.manual_seed(seed)
        losses.add(total(run(module, rounds=15, name=f'study-{seed}'), 'test_loss'))
    assert len(losses) == 1
