"""Runs with `NUMBA_DISABLE_JIT=1`, which numba reads only when a process starts."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

HERE = Path(__file__).parent

pytestmark = pytest.mark.slow


def run_without_jit(*arguments):
    environment = {**os.environ, 'NUMBA_DISABLE_JIT': '1', 'BOSPHORUS_GOLDEN': ''}
    command = [sys.executable, '-m', *map(str, arguments)]
    result = subprocess.run(
        command, cwd=HERE.parents[1], env=environment, capture_output=True, text=True, check=False
    )
    assert result.returncode == 0, result.stdout + result.stderr


def test_interpreted_kernels_give_the_golden_traces_and_weights():
    run_without_jit('pytest', '-q', HERE / 'test_golden.py', HERE / 'test_weights.py')


def test_command_line_trains_models_that_have_simd_kernels(tmp_path):
    scenario = tmp_path / 'models.yaml'
    scenario.write_text("""
        stop: {rounds: 1}
        cluster: {topology: {star: {workers: 2}}}
        learning: {data: digits, model: cnn, optimizer: sgd, batch_size: 2}
        training: all_reduce
        variants:
          cnn: {}
          lstm: {learning: {model: {lstm: {hidden: [4]}}}}
    """)
    run_without_jit('bosphorus', 'run', scenario, '--out', tmp_path, '--jobs', '1', '--no-report')
    assert len([*tmp_path.rglob('model.npz')]) == 2
