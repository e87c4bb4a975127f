"""A device with a measured step takes exactly that long, whatever the model."""

import pytest

from bosphorus.simulator.diagnostics.errors import ScenarioError
from bosphorus.simulator.recording import Identity, RunFolder
from bosphorus.simulator.runner import execute
from bosphorus.simulator.scenario.load import load_text

SCENARIO = """
stop: {rounds: 2}
cluster:
  topology: {star: {workers: 2}}
  link: {bandwidth: 1000000000 Gb/s, latency: 0 s}
  transport: ideal
learning: {data: digits, model: mlp, optimizer: sgd, batch_size: 16}
training: all_reduce
"""
MEASURED = 'cluster.device.samples_per_second=80'


def step_seconds(folder, *sets):
    [spec] = load_text(SCENARIO, sets=sets)
    assert not spec.warnings
    with RunFolder(folder).writing(Identity('0' * 12, 'a', 'base', {}, 0, '')):
        return execute(spec, folder)['simulated_seconds'] / 2


@pytest.mark.parametrize(
    'sets',
    [
        [MEASURED],
        ['cluster.device.step_time=200 ms'],
        [MEASURED, 'cluster.device.preset=V100', 'learning.simulate_as=vgg16', 'training=ddp'],
        [MEASURED, 'learning.simulate_as={parameters: 25M}'],
        [MEASURED, 'learning.simulate_as={bert_base: {seq_length: 128, lora: {rank: 8}}}'],
        [MEASURED, 'training=gossip'],
        [MEASURED, 'training=parameter_server', 'cluster.topology.star.servers=1'],
        ['cluster.overrides.devices.1.step_time=200 ms'],
        ['cluster.device.step_time=9 s', 'cluster.overrides.devices.*.samples_per_second=80'],
    ],
)
def test_a_step_takes_its_measured_time(tmp_path, sets):
    assert step_seconds(tmp_path, *sets) == pytest.approx(16 / 80, rel=2e-3)


def test_an_override_with_a_speed_replaces_the_measurement(tmp_path):
    model = 'learning.simulate_as={parameters: 1M, flops: 1 Gflop}'
    slow = 'cluster.overrides.devices.0.speed=48 Gflop/s'
    assert step_seconds(tmp_path, MEASURED, model, slow) == pytest.approx(3 * 16 / 48)


def test_a_slow_step_does_not_slow_down_compression(tmp_path):
    sets = ('learning.simulate_as={parameters: 25M}', 'training.all_reduce.compression=[qsgd]')
    fast = step_seconds(tmp_path / 'fast', 'cluster.device.step_time=1 s', *sets)
    slow = step_seconds(tmp_path / 'slow', 'cluster.device.step_time=9 s', *sets)
    assert fast > 1
    assert slow - 9 == pytest.approx(fast - 1)


@pytest.mark.parametrize(
    ('sets', 'message'),
    [
        (['cluster.device={samples_per_second: 9, step_time: 1 s}'], 'cannot both be set'),
        (['cluster.device.step_time=1 s', 'learning.batch_size=[8, 16]'], 'samples_per_second'),
        (['cluster.device.samples_per_second=0'], 'samples_per_second'),
        ([MEASURED, 'parallelism.global_batch_size=8'], 'calibrate'),
    ],
)
def test_an_unusable_measurement_is_rejected(sets, message):
    with pytest.raises(ScenarioError, match=message):
        load_text(SCENARIO, sets=sets)


def test_bert_has_the_flops_of_its_sequence_and_the_same_parameters():
    [spec] = load_text(SCENARIO, sets=['learning.simulate_as={bert_large: {seq_length: 128}}'])
    profile = spec.scenario.learning.simulate_as()
    assert profile.parameters == 335_141_888
    per_block = 24 * 128 * 1024**2 + 4 * 128**2 * 1024  # Narayanan et al., SC 2021, appendix
    assert profile.flops == pytest.approx(24 * per_block, rel=0.01)
