"""GPU presets predict published training steps, and the manual says how well."""

import json
import re
from pathlib import Path

import pytest
from click.testing import CliRunner

from bosphorus.simulator.assembly.margins import FORMULA_ERROR
from bosphorus.simulator.assembly.step_range import PRESET_STEP
from bosphorus.simulator.scenario.load import load_text
from tests.validation import single_gpu

pytestmark = pytest.mark.slow


def resolved_step_seconds(row):
    """Return the step time that follows from the resolved scenario, without running it."""
    [spec] = load_text(json.dumps(single_gpu.scenario(row)))
    model = spec.scenario.learning.simulate_as()
    return 3 * model.flops * row.batch / spec.scenario.cluster.device.speed


@pytest.fixture(scope='module')
def rows():
    return single_gpu.compare(single_gpu.read_rows(), resolved_step_seconds)


def test_presets_meet_the_error_targets(rows):
    assert len(rows) == 135
    assert rows['error'].median() <= 0.15
    assert rows['error'].quantile(0.9) <= 0.55


def test_the_range_of_a_preset_contains_four_of_five_steps(rows):
    ratios = rows['batch'] / rows['samples_per_s'] / rows['predicted']
    assert ratios.between(*PRESET_STEP).mean() >= 0.8


def test_the_manual_has_the_current_errors(rows):
    manual = Path(__file__).with_name('README.md').read_text('utf-8')
    assert single_gpu.table(rows, 'model') in manual
    assert single_gpu.summary(single_gpu.without_gpt(rows)) in manual


def test_runs_state_the_error_of_the_formula(rows):
    errors = 100 * single_gpu.without_gpt(rows)['error']
    stated = [int(number) for number in re.findall(r'(\d+) %', FORMULA_ERROR)]
    assert stated[:2] == errors.quantile([0.5, 0.9]).round().tolist()


def test_the_command_simulates_the_rows_of_a_table_that_have_a_preset(rows, tmp_path):
    header, *lines = single_gpu.MEASURED.read_text().splitlines()
    path = tmp_path / 'table.csv'
    path.write_text('\n'.join([header, lines[0], *lines[-2:]]))
    result = CliRunner().invoke(single_gpu.main, [str(path)])
    expected = single_gpu.summary(rows[rows['source'] == 'bluefog'])
    assert result.output.splitlines()[-1] == expected


@pytest.mark.parametrize('text', ['', 'gpu\nv100\n', ','.join(single_gpu.COLUMNS) + '\n'])
def test_the_command_rejects_a_table_without_measurements(text, tmp_path):
    (path := tmp_path / 'table.csv').write_text(text)
    assert CliRunner().invoke(single_gpu.main, [str(path)]).exit_code == 2
