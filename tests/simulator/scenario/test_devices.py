"""Device presets and profile files."""

from dataclasses import replace

import pytest

from bosphorus.simulator.assembly.cluster import build_devices, build_graph, device_profile_of
from bosphorus.simulator.cluster.devices.presets import GPUS, preset_name, stack_profile
from bosphorus.simulator.diagnostics.errors import ScenarioError
from bosphorus.simulator.keys.schema import Scenario
from bosphorus.simulator.keys.sections.profile_file import format_profile, read_profile
from bosphorus.simulator.scenario import RunSpec
from bosphorus.simulator.scenario.load import load_text
from bosphorus.simulator.seeds import Seeds

GIB = 2**30
SCENARIO = """
stop: {rounds: 1}
cluster: {topology: {star: {workers: 3}}, device: %s}
learning: {data: digits, model: {mlp: {hidden: [4]}}, optimizer: {sgd: {lr: 0.1}}}
training: all_reduce
"""


def spec_with(device, *sets):
    (spec,) = load_text(SCENARIO % device, sets=sets)
    return spec


def devices(spec):
    cluster = spec.scenario.cluster
    return build_devices(cluster, build_graph(cluster, Seeds(0)), Seeds(0))


@pytest.mark.parametrize(
    ('written', 'name'),
    [
        ('A100', 'a100_80gb'),
        ('A100-40GB', 'a100_40gb'),
        ('NVIDIA A100-SXM4-80GB', 'a100_80gb'),
        ('NVIDIA H100 80GB HBM3', 'h100_80gb'),
        ('H100 SXM', 'h100_80gb'),
        ('Tesla V100-SXM2-32GB', 'v100'),
        ('RTX 4090', 'rtx_4090'),
        ('H100 PCIe', None),
    ],
)
def test_common_device_name_spellings_are_accepted(written, name):
    assert preset_name(written) == name


def test_a_preset_supplies_speed_and_memory():
    spec = spec_with('A100')
    assert devices(spec).speed.tolist() == [80e12] * 3  # TF32 has half the peak of bfloat16
    assert devices(spec).memory.tolist() == [80 * GIB] * 3
    assert not spec.warnings
    assert Scenario.model_validate(spec.resolved).cluster == spec.scenario.cluster


@pytest.mark.parametrize(
    ('device', 'settings', 'tflops'),
    [
        ('A100', ['learning.simulate_as={parameters: 1M, flops: 1 Gflop}'], [80, 80, 80]),
        (
            'A100',
            ['learning.simulate_as={parameters: 1M, flops: 1 Gflop, precision: bfloat16}'],
            [160, 160, 160],
        ),
        ('V100', [], [64 * 15.7 / 125] * 3),  # its data sheet's FP32 and tensor peaks
        ('{preset: A100, speed: 160 TFLOPS}', [], [160, 160, 160]),
        ('{speed: 1 TFLOPS}', ['cluster.overrides.devices={1: H100}'], [1, 200, 1]),
        ('A100', ['cluster.overrides.devices={0..1: {preset: H100, speed: 9 TFLOPS}}'], [9, 9, 80]),
    ],
)
def test_a_preset_has_the_speed_of_the_models_precision(device, settings, tflops):
    spec = spec_with(device, *settings)
    assert (devices(spec).speed / 1e12).tolist() == pytest.approx(tflops, rel=0.005)
    assert RunSpec.of(spec.resolved).resolved == spec.resolved


def test_setting_one_key_keeps_the_preset():
    cluster = spec_with('H100', 'cluster.device.memory=32 GiB').scenario.cluster
    assert device_profile_of(cluster) == replace(
        stack_profile('h100_80gb', 'megatron'), memory=32 * GIB
    )
    assert cluster.device.speed == 200e12


def test_the_stack_selects_the_constants_and_an_assumed_one_is_named():
    mixed = spec_with('{preset: H100, stack: mixed}').scenario.cluster
    assert device_profile_of(mixed) == GPUS['h100_80gb']
    (note,) = spec_with('H100').scenario.cluster.device.notes(has_plan=True)
    assert 'stack megatron assumed' in note
    assert 'median error' in note
    with pytest.raises(ScenarioError, match='`stack` selects the constants of a preset'):
        spec_with('{stack: fsdp}')


def test_an_override_takes_a_preset():
    spec = spec_with('A100', 'cluster.overrides.devices={1: RTX 4090}')
    assert (devices(spec).memory / GIB).tolist() == [80, 24, 80]


@pytest.mark.parametrize('name', ['v100', 'h200', 'l40s', 'rtx_4090'])
def test_data_sheet_presets_are_marked(name):
    (note,) = spec_with(name).scenario.cluster.device.notes()
    assert 'uncalibrated' in note
    assert 'Tflop/s sustained' in note


def test_unknown_devices_and_kinds_point_to_the_presets():
    with pytest.raises(ScenarioError, match=r"Unknown device 'MI300'.*a100_80gb"):
        spec_with('MI300')
    (warning,) = spec_with('{kind: H100}').warnings
    assert warning.endswith('`device: H100`.')


def test_a_profile_file_round_trips_and_supplies_the_device(tmp_path):
    profile = replace(GPUS['h100_80gb'], name='mine: "a"', sustained_flops=3e14, hop_seconds=1e-5)
    path = tmp_path / 'profile.yaml'
    path.write_text(format_profile(profile))
    spec = spec_with(f'{{profile: {path}}}')
    assert device_profile_of(spec.scenario.cluster) == profile
    assert devices(spec).speed[0] == 1.5e14
    path.unlink()
    assert Scenario.model_validate(spec.resolved).cluster.device.speed == 1.5e14


@pytest.mark.parametrize(
    ('text', 'message'),
    [
        ('name: a100\ngemm_eficiency: 0.5', r':2:.*gemm_efficiency'),
        ('name: a100\ngemm_efficiency: 80', 'no greater than 1, found 80'),
        ('name: a100\nnetwork_efficiency: 0', 'positive'),
        ('name: a100\nhop_seconds: 3 GB', 'hop_seconds'),
        (
            'name: mi300x\nmemory: 192 GB',
            'must specify sustained_flops, peak_flops, memory_bandwidth',
        ),
        ('- 1', 'Expected a device profile'),
    ],
)
def test_bad_profile_files_are_rejected(tmp_path, text, message):
    (tmp_path / 'profile.yaml').write_text(text)
    with pytest.raises(ScenarioError, match=message):
        read_profile(str(tmp_path / 'profile.yaml'))
