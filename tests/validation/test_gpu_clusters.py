"""Published step times of GPU clusters are predicted, and their algorithms ranked correctly."""

import math

import pandas as pd
import pytest
from click.testing import CliRunner

from bosphorus.simulator.assembly.step_range import MAX_MEASURED_EXPOSURE
from bosphorus.simulator.results.expected_errors import (
    ERROR_WITH_TCP,
    ERROR_WITHOUT_TCP,
    NETWORK_BOUND_ERROR,
    RANGE_COVERAGE,
)
from tests.validation import gpu_clusters
from tests.validation.gpu_table import HELD_OUT

ROWS = gpu_clusters.read_rows()


def test_table_has_103_usable_rows_with_45_pairs():
    measured = ROWS['measured_step_s'].astype(float)
    exact = ROWS.assign(measured=measured, predicted=measured)
    assert len(exact) == 103
    assert gpu_clusters.ranked_pairs(exact) == (45, 45)
    assert gpu_clusters.ranked_pairs(exact.assign(predicted=1.0)) == (0, 45)
    assert gpu_clusters.ranked_pairs(exact.assign(predicted=1 / measured)) == (0, 45)


@pytest.mark.parametrize(
    ('separator', 'decimal', 'encoding'),
    [(',', '.', 'utf-8-sig'), (';', ',', 'utf-8'), ('\t', '.', 'utf-16')],
)
def test_table_saved_by_a_spreadsheet_gives_the_same_rows(tmp_path, separator, decimal, encoding):
    table = pd.read_csv(gpu_clusters.MEASURED).assign(note='5 µs')
    table['overlaps_backward'] = table['overlaps_backward'].map({'yes': 'TRUE', 'no': 'FALSE'})
    table['compressor'] = table['compressor'].str.capitalize()
    table['transport'] = table['transport'].str.upper() + ' '
    text = table.to_csv(index=False, sep=separator, decimal=decimal, lineterminator='\r\n')
    path = tmp_path / 'table.csv'
    path.write_bytes(f'{text}{separator * 30}\r\n'.encode(encoding))
    assert gpu_clusters.read_rows(path).drop(columns='note').equals(ROWS.drop(columns='note'))


@pytest.mark.parametrize(
    ('column', 'value', 'message'),
    [
        ('gpus', None, 'Missing columns: gpus'),
        ('measured_step_s', '', 'table.csv:2: `measured_step_s` must be a positive number'),
    ],
)
def test_invalid_table_is_rejected_with_its_line_and_column(tmp_path, column, value, message):
    rows = ROWS.drop(columns=column) if value is None else ROWS.assign(**{column: value})
    rows.to_csv(tmp_path / 'table.csv', index=False)
    result = CliRunner().invoke(gpu_clusters.main, [str(tmp_path / 'table.csv')])
    assert result.exit_code == 2
    assert message in result.output


@pytest.mark.parametrize(
    ('column', 'value', 'default'),
    [('exchange', 'tree', 'ring'), ('overlaps_backward', 'partly', 'no'), ('servers', 'n/a', '')],
)
def test_unknown_setting_is_reported_and_gets_its_default(tmp_path, capsys, column, value, default):
    ROWS[:1].assign(**{column: value}).to_csv(tmp_path / 'table.csv', index=False)
    assert gpu_clusters.read_rows(tmp_path / 'table.csv')[column].tolist() == [default]
    assert f'table.csv:2: `{column}` must be' in capsys.readouterr().err


def test_coverage_counts_a_rejected_row_as_a_miss():
    rows = pd.DataFrame({'measured': 2, 'low': [1, 1, 3, math.nan], 'high': [3, 1.5, 6, math.nan]})
    assert gpu_clusters.coverage(rows) == (25, 2)


def test_a_row_that_states_its_accumulation_runs_in_real_memory():
    scenario = gpu_clusters.scenario_of(next(ROWS[ROWS['id'] == 84].itertuples()))
    assert scenario['learning']['gradient_accumulation_steps'] == 88
    assert scenario['learning']['batch_size'] == 96
    assert 'memory' not in scenario['cluster']['device']


def test_quantiles_are_those_of_the_absolute_errors():
    errors = pd.DataFrame({'error': [-0.1, 0.2, -0.3, 0.4, 0.5, 0.6, 0.7, 0.8, -0.9, math.inf]})
    assert gpu_clusters.quantiles(errors) == pytest.approx((55, 90))


@pytest.mark.slow
def test_command_scores_the_selected_rows_of_another_table(tmp_path):
    """Rows 0 and 2 are ResNet-50 on 10 Gb/s, without and with overlap."""
    path = tmp_path / 'table.csv'
    ROWS.assign(model='unknown', gpu='unknown').to_csv(path, index=False)
    result = CliRunner().invoke(gpu_clusters.main, [str(path), '--where', 'id in (0, 2)'])
    words = result.output.splitlines()[-1].split()
    assert result.output.splitlines()[-2].startswith('range covers 100.0 % of rows, median width')
    assert words[0] == 'median'
    assert float(words[1]) < 15
    assert words[-4:] == ['1', 'of', '1', 'pairs']


@pytest.mark.slow
@pytest.mark.parametrize('exchange', ['ring', 'gather', 'scatter', 'servers', 'gossip'])
@pytest.mark.parametrize(
    ('compressor', 'setting', 'share'),
    [('onebit', '', 1 / 32), ('top_k', 0.01, 0.02), ('powersgd', 1, 0.002)],
)
def test_compression_speeds_up_every_exchange_on_a_slow_network(
    exchange, compressor, setting, share
):
    dense = ROWS[ROWS['id'] == 2].assign(
        model='unknown',
        gpus=8,
        gpus_per_machine=2,
        network_gbit_per_s_per_machine=1,
        exchange=exchange,
    )
    small = dense.assign(
        compressor=compressor, compressor_setting=setting, share_of_bytes_sent=share
    )
    slow, fast = (gpu_clusters.predict(next(rows.itertuples())) for rows in (dense, small))
    assert fast < slow / 2


@pytest.fixture(scope='module')
def held_out():
    return gpu_clusters.compared(gpu_clusters.read_rows(HELD_OUT))


@pytest.mark.slow
def test_the_quoted_errors_are_those_of_the_held_out_clusters(held_out):
    def errors(rows):
        return tuple(map(round, gpu_clusters.quantiles(rows)))

    is_tcp = held_out['transport'] == 'tcp'
    assert errors(held_out[is_tcp]) == ERROR_WITH_TCP
    assert errors(held_out[~is_tcp]) == ERROR_WITHOUT_TCP
    assert errors(gpu_clusters.regimes(held_out)['Network-bound'])[0] == NETWORK_BOUND_ERROR
    exposure = 1 - held_out['single_gpu_step_s'] / held_out['predicted']
    assert 0.1 < exposure[~is_tcp].max() < MAX_MEASURED_EXPOSURE
    assert f'{gpu_clusters.coverage(held_out)[0]:.0f} %' == RANGE_COVERAGE
    assert errors(gpu_clusters.after_one_step(held_out)) == (12, 35)  # docs/validation.md


@pytest.mark.slow
def test_errors_ranking_and_range_meet_their_targets(held_out):
    rows = gpu_clusters.compared(ROWS)
    median, tail = gpu_clusters.quantiles(rows)
    assert median <= 9
    assert tail <= 40
    assert gpu_clusters.ranked_pairs(rows)[0] >= 38
    assert gpu_clusters.quantiles(rows[rows['exchange'] == 'servers'])[0] <= 15

    both = pd.concat([rows, held_out])
    (covered, wide), (_, narrow) = map(gpu_clusters.coverage, gpu_clusters.regimes(both).values())
    assert gpu_clusters.coverage(both)[0] >= 80
    assert covered >= 75
    assert wide <= 2.5
    assert narrow <= 1.3
