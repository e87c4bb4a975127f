"""`bosphorus calibrate`: its readers, its fits, and its predictions against measurements."""

import json
from dataclasses import replace
from itertools import product
from pathlib import Path

import numpy as np
import pytest
from click.testing import CliRunner

from bosphorus.simulator.calibration.calibrate import calibrate, read_file
from bosphorus.simulator.calibration.closed_form import estimate_step_seconds
from bosphorus.simulator.calibration.fit import fit_step_times
from bosphorus.simulator.calibration.measurements import CollectiveRow, TrainingRow
from bosphorus.simulator.calibration.predict import predict_collective, predict_training
from bosphorus.simulator.calibration.tables import Overrides
from bosphorus.simulator.cli import main
from bosphorus.simulator.cluster.devices.presets import GPUS
from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.keys.sections.profile_file import read_profile
from bosphorus.simulator.learning.profiles.architecture import Architecture
from bosphorus.simulator.training.basics.gpus.plan import ParallelPlan

MEGATRON = Path(__file__).with_name('megatron_a100.csv')
RECIPES = Path(__file__).with_name('megatron_recipes.csv')
ALL_REDUCE = Path(__file__).with_name('all_reduce_gh200.csv')
A100, H100 = GPUS['a100_80gb'], GPUS['h100_80gb']
MODEL = Architecture(16, 2048, 32, 32, 8192, 131_072, 4096, gated=True, tied_embeddings=True)


def row_of(model=MODEL, device='h100_80gb', **plan):
    return TrainingRow(model, ParallelPlan(**plan), device, 8, 50e9, 450e9)


def read(tmp_path, text, name='measured.csv', **overrides):
    (tmp_path / name).write_text(text)
    return read_file(str(tmp_path / name), Overrides(**overrides))


def test_the_a100_preset_predicts_runs_that_it_was_not_fitted_to():
    for row in read_file(str(MEGATRON), Overrides())[:4]:
        prediction = predict_training(row, A100)
        assert prediction.step_seconds == pytest.approx(row.step_seconds, rel=0.15)
        assert prediction.fits


def test_small_layers_are_bound_by_kernel_launches():
    model = Architecture(20, 1024, 16, 16, 4096, 50_257, 1024, tied_embeddings=True)
    plan = {'tensor': 4, 'global_batch_size': 2, 'recompute': 'full', 'flash_attention': False}
    seconds = predict_training(row_of(model, 'a100_80gb', **plan), A100).step_seconds
    assert seconds == pytest.approx(0.146, rel=0.1)  # measured by VIA-Research/vTrain


def test_memory_includes_the_logits_and_the_reserve():
    prediction = predict_training(row_of(data=8, global_batch_size=256), H100)
    assert prediction.peak_memory_bytes / 2**30 == pytest.approx(36.67, rel=0.1)  # nanotron


@pytest.mark.parametrize(
    'plan',
    [
        {'data': 16, 'zero': 3},
        {'tensor': 4, 'data': 4, 'zero': 1},
        {'tensor': 2, 'pipeline': 4, 'data': 2, 'recompute': 'full'},
    ],
)
def test_the_closed_form_follows_the_simulation(plan):
    row = row_of(global_batch_size=64, **plan)
    simulated = predict_training(row, H100).step_seconds
    assert estimate_step_seconds(row, H100) == pytest.approx(simulated, rel=0.05)


def test_a_fit_recovers_a_different_software_stack():
    truth = replace(H100, gemm_efficiency=0.4, launch_seconds=3e-3, logits_factor=2.0)
    rows = []
    for tensor, size, recompute in product((1, 2, 8), (1, 4), ('none', 'full')):
        row = row_of(tensor=tensor, micro_batch_size=size, global_batch_size=4, recompute=recompute)
        seconds, memory, _ = predict_training(row, truth)
        rows.append(replace(row, step_seconds=seconds, memory_bytes=memory, fits=True))
    result = calibrate(rows, Overrides())
    time, memory = result.accuracies
    assert time.median_before > 0.2
    assert max(time.mean, memory.mean) < 0.03
    unseen = row_of(tensor=4, micro_batch_size=2, global_batch_size=8)
    expected = predict_training(unseen, truth)
    assert predict_training(unseen, result.profile) == pytest.approx(expected, rel=0.03)


def test_calibrated_collectives_predict_other_sizes_and_clusters():
    result = calibrate(read_file(str(ALL_REDUCE), Overrides()), Overrides())
    assert result.bandwidths.network == 25e9
    for gpus, size, measured in [(64, 1024, 70e-6), (8, 2**32, 47.5e-3)]:
        row = CollectiveRow('all_reduce', gpus, 4, size)
        seconds = predict_collective(row, result.profile, result.bandwidths)
        assert seconds == pytest.approx(measured, rel=0.15)


@pytest.mark.slow
def test_the_command_writes_a_profile_and_predicts_rows_in_order(tmp_path):
    header, *rows = MEGATRON.read_text().splitlines()[1:4]
    too_large = rows[0].replace('full', 'none').replace(',4,4,8,', ',64,64,8,')
    lines = [line.rpartition(',')[0] for line in (header, *rows, too_large)]
    (tmp_path / 'plans.csv').write_text('\n'.join(lines))
    out, plans = str(tmp_path / 'profile.yaml'), str(tmp_path / 'plans.csv')
    arguments = ['calibrate', str(MEGATRON), '--out', out, '--predict', plans, '--json']
    predicted = json.loads(CliRunner().invoke(main, arguments).stdout)['rows']
    np.testing.assert_allclose([row['step_seconds'] for row in predicted[:2]], [1.42, 1.1], 0.05)
    assert [row['fits'] for row in predicted] == [True, True, False]
    assert predicted[2]['step_seconds'] > 10
    assert 'cross-validated' in read_profile(out).calibration


def test_copies_of_a_run_do_not_test_each_other():
    """One model is 1.5 times as slow as any constants predict, which only its own rows reveal."""
    rows = []
    for hidden, data in product((1024, 2048, 3072), (1, 2, 4, 8)):
        model = replace(MODEL, hidden_size=hidden, num_layers=2)
        row = row_of(model, data=data, global_batch_size=8 * data)
        seconds = estimate_step_seconds(row, H100) * (1.5 if hidden == 3072 else 1)
        rows.append(replace(row, step_seconds=seconds, fits=True))
    held_out = fit_step_times(rows, H100).held_out
    np.testing.assert_allclose(held_out[-4:], 1 / 1.5, rtol=0.05)


def test_the_presets_predict_published_runs_without_measurements():
    result = CliRunner().invoke(main, ['calibrate', '--predict', str(RECIPES), '--json'])
    assert (result.exit_code, result.stderr) == (0, '')
    predicted = json.loads(result.stdout)['rows']
    measured = [row.step_seconds for row in read_file(str(RECIPES), Overrides())]
    np.testing.assert_allclose([row['step_seconds'] for row in predicted], measured, rtol=0.15)
    assert all(row['fits'] for row in predicted)


def test_the_output_never_replaces_an_input():
    result = CliRunner().invoke(main, ['calibrate', str(MEGATRON), '--out', str(MEGATRON)])
    assert (result.exit_code, 'is one of the input' in result.stderr) == (2, True)


def test_a_table_from_a_european_spreadsheet_is_read(tmp_path):
    text = MEGATRON.read_text().partition('\n')[2].replace(',', ';').replace('.', ',')
    assert read(tmp_path, text) == read_file(str(MEGATRON), Overrides())


@pytest.mark.parametrize(
    ('old', 'new', 'message'),
    [
        (',1.42', ',fast', r":3: `step_seconds` must be a positive number, found 'fast'"),
        ('full', 'some', ':3: `recompute` must be one of none, selective, full'),
        ('a100_80gb,8,', 'tpu,8,', ':3: `device` must be one of'),
        ('a100_80gb,8,', 'a100_80gb,12,', ':3: `gpus` must equal `tp` x `pp` x `dp` = 8'),
        (',4,4,8,', ',4,3,8,', ':3: global_batch_size: The batch size must be a multiple'),
        ('num_layers', 'depth', "'num_layers' is missing"),
    ],
)
def test_bad_tables_name_the_line_and_the_column(tmp_path, old, new, message):
    with pytest.raises(DataError, match=message):
        read(tmp_path, MEGATRON.read_text().replace(old, new, 1))


def test_a_table_of_several_clusters_needs_a_choice(tmp_path):
    with pytest.raises(DataError, match=r"--system.*'a', 'b'"):
        read(tmp_path, 'system,gpus,gpus_per_node,bytes,time_us\na,8,8,8,9\nb,8,8,8,9\n')


RANKS = '# Using devices\n' + ''.join(
    f'#  Rank {rank} Group 0 Pid 7 on host{rank // 2} device {rank % 2} [0x07] NVIDIA H200\n'
    for rank in range(4)
)


@pytest.mark.parametrize(
    ('header', 'line', 'operation'),
    [
        ('', '1000000 250000 float sum -1 100.0 10.0 15.0 0 99.0 10.1 15.2 0', 'all_reduce'),
        ('', '1000000 250000 float sum 100.0 10.0 15.0 2e-07 99 10 15 2e-07', 'all_reduce'),
        ('', '[1,0]<stdout>: 1000000 9 half sum -1 100 10 15 N/A 99 10 15 N/A', 'all_reduce'),
        ('', '1000000 62500 float sum -1 100.0 10.0 7.5 0 99.0 10.1 7.6 0', 'reduce_scatter'),
        ('', '1000000 250000 float sum -1 100.0 10.0 10.0 0 99 10 10 N/A', 'sendrecv or reduce'),
        (
            '# Collective test starting: all_gather_perf\n',
            '1000000 62500 float none -1 100.0 10.0 7.5 0 99.0 10.1 7.6 0',
            'all_gather',
        ),
    ],
)
def test_nccl_logs_of_old_and_new_versions_are_read(tmp_path, header, line, operation):
    rows = read(tmp_path, f'{header}{RANKS}NCCL INFO noise\n{line}\n', 'test.log')
    assert rows == [CollectiveRow(operation, 4, 2, 1e6, 100 * 1e-6, device='NVIDIA H200')]


def test_a_send_receive_log_is_rejected_by_name(tmp_path):
    log = tmp_path / 'test.log'
    log.write_text(
        '# nThread 1 nGpus 1\n1000000 250000 float sum -1 100.0 10.0 10.0 0 99 10 10 N/A\n'
    )
    overrides = Overrides(gpus=16, gpus_per_node=8)
    with pytest.raises(DataError, match=r'sendrecv or reduce.* not modeled'):
        calibrate(read_file(str(log), overrides), overrides)


def test_a_log_without_ranks_needs_the_gpu_count(tmp_path):
    line = '8 2 float sum -1 30.9 0.00 0.00 0 30.7 0.00 0.00 0\n'
    with pytest.raises(DataError, match='Pass --gpus and --gpus-per-node'):
        read(tmp_path, line, 'test.log')
    (row,) = read(tmp_path, line, 'test.log', gpus=16, gpus_per_node=4)
    assert (row.operation, row.gpus, row.gpus_per_node) == ('all_reduce', 16, 4)
