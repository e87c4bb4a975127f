"""A step with gradient accumulation has the time of all passes, and their mean gradient."""

import numpy as np
import pytest

from bosphorus.simulator.assembly.experiment import build_learning
from bosphorus.simulator.assembly.setup import build_setup
from bosphorus.simulator.diagnostics.errors import ScenarioError

pytestmark = pytest.mark.slow

FOUR_PASSES = 'learning.gradient_accumulation_steps=4'
NODES = 'cluster.topology.gpu_nodes'


@pytest.mark.parametrize(
    'sets',
    [
        ['training=ddp'],
        ['training=ddp', 'cluster.worker_per_node=true'],
        ['training={parameter_server: {buckets: 4}}', f'{NODES}.servers=1', 'stop.rounds=1'],
    ],
)
def test_only_the_last_pass_overlaps_with_the_exchange(run, sets):
    plain, accumulated = run(*sets), run(FOUR_PASSES, *sets)
    assert accumulated['step'] == pytest.approx(plain['step'] + 3 * 0.3, rel=1e-3)
    assert accumulated['samples'] == 4 * plain['samples']


def test_memory_is_that_of_one_pass(run):
    sets = 'learning.simulate_as=resnet50', 'cluster.device.memory=80 GB'
    assert run(FOUR_PASSES, *sets)['peak_memory_bytes'] == run(*sets)['peak_memory_bytes']


@pytest.mark.parametrize(
    'sets',
    [
        ['stop={rounds: null, epochs: 1}'],
        ['training=gossip', 'learning.model={mlp: {hidden: [8], dropout: 0.2}}'],
        ['training=fedavg', f'{NODES}.servers=1', 'training.fedavg.local_steps=2'],
        ['learning.model=cnn'],
    ],
)
def test_without_batch_norm_the_passes_train_like_one_large_batch(run, sets):
    large = run('learning.batch_size=32', *sets)
    np.testing.assert_allclose(run(FOUR_PASSES, *sets)['model'], large['model'], atol=1e-6)


@pytest.mark.parametrize('training', ['all_reduce', '{all_reduce: {local_steps: 2}}'])
def test_batch_norm_applies_to_each_pass_and_clipping_to_their_mean(run, load, training):
    sets = (
        f'{NODES}.workers=1',
        f'training={training}',
        'learning.model={mlp: {hidden: [8], batch_norm: true}}',
        'learning.optimizer={sgd: {lr: 0.5}}',
    )
    summary = run(*sets, FOUR_PASSES, 'learning.regularization.max_grad_norm=0.1')
    learning = build_learning(build_setup(load(*sets).scenario))
    parameters, running = learning.initial, learning.model.statistics
    inputs, targets = learning.data.train
    for _ in range(summary['samples'] // 32):
        gradient = 0
        for _ in range(4):
            rows, _ = learning.next_batches(0, 1)
            one = learning.model.losses_and_gradients(parameters[None], inputs[rows], targets[rows])
            gradient += one.gradients[0] / 4
            running = 0.9 * running + 0.1 * one.statistics[0]
        parameters = parameters - 0.5 * gradient * min(1, 0.1 / np.linalg.norm(gradient))
    with np.load(summary['folder'] / 'model.npz') as saved:
        np.testing.assert_allclose(saved['parameters'], parameters, atol=1e-6)
        np.testing.assert_allclose(saved['statistics'], running, atol=1e-5)


@pytest.mark.parametrize(
    ('setting', 'message'),
    [
        ('parallelism={global_batch_size: 8}', 'parallelism.micro_batch_size'),
        ('training=tensor_parallel', '`micro_batches`'),
        ('learning.batch_size=full', 'the same samples'),
        ('learning.batch_size=500000', 'found 2,000,000'),
    ],
)
def test_a_conflicting_setting_is_rejected(load, setting, message):
    with pytest.raises(ScenarioError, match=message):
        load(FOUR_PASSES, setting)
