"""A calibration changes only the constants that its measurements determine."""

from dataclasses import asdict, replace
from itertools import product
from pathlib import Path

import pytest

from bosphorus.simulator.calibration.calibrate import calibrate, read_file
from bosphorus.simulator.calibration.fit import fit_step_times
from bosphorus.simulator.calibration.measurements import TrainingRow
from bosphorus.simulator.calibration.predict import predict_training
from bosphorus.simulator.calibration.tables import Overrides
from bosphorus.simulator.cluster.devices.presets import GPUS
from bosphorus.simulator.keys.sections.devices import Device
from bosphorus.simulator.keys.sections.profile_file import format_profile, read_profile
from bosphorus.simulator.learning.profiles.architecture import Architecture
from bosphorus.simulator.training.basics.gpus.plan import ParallelPlan

H100 = Overrides(device='h100_80gb', network_bandwidth=50e9)


def all_reduces(tmp_path, gpus, bus_bandwidth):
    """Return large all-reduces on nodes of eight GPUs."""
    rows = [
        f'all_reduce,{gpus},8,{size},{2e6 * (gpus - 1) / gpus * size / bus_bandwidth}'
        for size in range(2**30, 11 * 2**30, 2**30)
    ]
    path = tmp_path / 'calls.csv'
    path.write_text('\n'.join(['operation,gpus,gpus_per_node,bytes,time_us', *rows]))
    return read_file(str(path), H100)


def changed(profile, preset):
    before = asdict(Device(preset=preset).device_profile())
    return {key for key, value in asdict(profile).items() if value != before[key]} - {'calibration'}


@pytest.mark.parametrize(
    ('gpus', 'constant', 'value'),
    [(8, 'intra_node_efficiency', 200 / 450 / 1.4), (64, 'network_efficiency', 200 / 400)],
)
def test_large_all_reduces_change_the_efficiency_of_their_links(gpus, constant, value, tmp_path):
    profile = calibrate(all_reduces(tmp_path, gpus, 200e9), H100).profile
    assert changed(profile, 'H100') - {'node_bandwidth'} == {constant}
    assert profile.node_bandwidth == (400e9 if gpus > 8 else 0)
    assert getattr(profile, constant) == pytest.approx(value, rel=0.05)


@pytest.mark.slow
def test_step_times_change_neither_memory_nor_measured_links(tmp_path):
    overrides = Overrides(device='a100_80gb')
    runs = read_file(str(Path(__file__).with_name('megatron_a100.csv')), overrides)
    calls = all_reduces(tmp_path, 8, 150e9)
    alone, both = (calibrate(rows, overrides).profile for rows in (calls, [*calls, *runs]))
    assert both.intra_node_efficiency == alone.intra_node_efficiency
    assert not {key for key in changed(both, 'A100') if key.endswith(('_factor', '_copies'))}


@pytest.mark.slow
def test_measured_ddp_keeps_its_measured_overlap(tmp_path):
    """The stack overlaps nothing, with or without tensor parallelism, as Megatron-DeepSpeed."""
    model, gpu = Architecture(12, 1024, 16, 16, 4096, 32_000, 1024), GPUS['a100_80gb']
    rows = []
    for tensor, data, batch in product((1, 2), (16, 32), (2, 4, 8)):
        plan = ParallelPlan(tensor, 1, data, data * batch, batch)
        row = TrainingRow(model, plan, gpu.name, 8, 1e9, 300e9, fits=True)
        without_overlap = replace(row, plan=replace(plan, ddp_buckets=False))
        rows.append(replace(row, step_seconds=predict_training(without_overlap, gpu).step_seconds))
    fit = fit_step_times(rows, gpu)
    assert fit.before.min() < 0.9
    (tmp_path / 'gpu.yaml').write_text(format_profile(fit.profile))
    profile = read_profile(str(tmp_path / 'gpu.yaml'))
    predicted = [predict_training(row, profile).step_seconds for row in rows]
    assert predicted == pytest.approx([row.step_seconds for row in rows], rel=0.01)
