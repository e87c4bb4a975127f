"""`compare.reference` shows outside values next to the results, and counts those that agree."""

import json
from pathlib import Path

import pandas as pd
import pytest
from click.testing import CliRunner

import bosphorus
from bosphorus.simulator.cli import main
from bosphorus.simulator.scenario import load

pytestmark = pytest.mark.slow

# A ring of 4 sends 1.5 MB per link, which takes 120 ms and 12 ms.
RING = """
cluster: {topology: {star: {workers: 4}}, link: {latency: 0 s}, transport: ideal}
training: {collective: {algorithm: ring, bytes: 1 MB}}
vary: {cluster.link.bandwidth: [100 Mb/s, 1 Gb/s]}
compare: {by: time_per_call, reference: measured.csv}
"""
RULES = """
stop: {rounds: 4}
evaluate: {every: 2 rounds}
cluster: {topology: {star: {workers: 5, servers: 1}}}
learning: {data: iris, model: linear, optimizer: {sgd: {lr: 0.5}}}
adversary: {workers: {count: 1, attack: sign_flip}}
variants:
  mean: {training: parameter_server}
  median: {training: {parameter_server: {aggregation: median}}}
vary: {adversary.workers.attack: [nan, {ipm: {epsilon: 2}}]}
compare: {by: final_accuracy, reference: measured.csv}
"""
DATA = Path('runs/study/report-data')


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path('inputs').mkdir()


def write(scenario, reference):
    Path('inputs/study.yaml').write_text(scenario)
    Path('inputs/measured.csv').write_text(reference)
    return 'inputs/study.yaml'


def summary(file, *sets):
    return ' '.join(str(bosphorus.run(file, sets=sets)).split())


def matched_values(file, *sets):
    specs = load(file, sets=sets)
    return [[row['value'] for row in spec.compare['reference']['rows']] for spec in specs]


def test_a_report_shows_the_stored_values_without_the_file():
    rows = '100 Mb/s,110 ms\n100 Mb/s,0.14\n1000 Mb/s,20 ms\n10 Gb/s,1 ms\n'
    bosphorus.run(write(RING, f'bandwidth,value\n{rows}'))
    Path('inputs/measured.csv').unlink()
    result = CliRunner().invoke(main, ['report', 'runs/study', '--out', 'runs/study/report.html'])
    assert result.exit_code == 0, result.output
    table = pd.read_csv(DATA / 'reference.csv')
    assert table['mean'].tolist() == pytest.approx([0.12, 0.012], rel=0.01)
    assert table['reference_mean'].tolist() == [0.125, 0.02]
    assert table['agrees'].tolist() == [True, False]
    assert '1 of 2 cells agrees' in json.loads((DATA / 'answer.json').read_text())['headline']
    assert '110 ms to 140 ms' in (DATA / 'table.tex').read_text()
    page = Path('runs/study/report.html').read_text()
    assert 'reference: 125 ms' in page
    assert 'No finished run matches 1 row of the file, including line 5' in page


def test_the_larger_tolerance_applies_and_no_run_is_repeated():
    file = write(RING, 'bandwidth,value\n100 Mb/s,0.1\n1 Gb/s,0.02\n')
    for absolute, relative, count in (0, 0, 0), (0.009, 0.15, 1), (0, 0.22, 1), (0.009, 0.22, 2):
        tolerance = f'compare.tolerance={{absolute: {absolute}, relative: {relative}}}'
        assert f'{count} of 2 cells' in summary(file, tolerance)
    assert 'reference' not in summary(file, tolerance, 'compare.reference=null')
    assert len([*Path('runs').rglob('manifest.json')]) == 2


def test_a_round_is_compared_with_the_curve_and_never_with_another_round():
    file = write(RULES, '')
    only = ['variants.mean=null', 'adversary.workers.attack=ipm', 'compare.by=final_loss']
    short = bosphorus.run(file, sets=[*only, 'stop.rounds=2', 'compare=null'], out='short')
    [loss] = short.totals()['test_loss']
    write(RULES, 'round,value\n' + ''.join(f'{number},{loss}\n' for number in (2, 3, 4, 9)))
    text = summary(file, *only, 'compare.tolerance.relative=1e-6')
    assert '1 of 4 cells agrees' in text
    assert '2 cells could not be compared' in text


def test_a_diverged_run_does_not_agree():
    file = write(RULES, 'attack,round,value\nnan,4,0\nnan,4,1\n')
    text = summary(file)
    assert '1 of 2 cells agrees' in text
    assert 'diverged 0.500 0.000 to 1.000 no' in text


def test_a_worst_case_is_one_cell_per_variant():
    file = write(RULES, 'variant,value\nmedian,0\nmedian,1\n')
    assert '1 of 1 cell agrees' in summary(file, 'compare.by=worst_accuracy')


@pytest.mark.parametrize(
    ('reference', 'expected'),
    [
        ('variant,attack,value\nmedian,ipm,0.5\n', [[], [], [], [0.5]]),
        ('Variant;Attack;test_accuracy\nmedian;ipm;50,5 %\n', [[], [], [], [0.505]]),
        ('variant,attack,seed,value\nmean,,7,0.5\nmean,ipm,8,0.6\n', [[0.5], [0.5, 0.6], [], []]),
        ('attack,value\n{ipm: {epsilon: 2}},0.5\n{ipm: {epsilon: 3}},0.6\n', [[], [0.5]] * 2),
        ('adversary.workers.count,value\n1.0,0.5\n2,0.6\n', [[0.5]] * 4),
    ],
)
def test_rows_select_runs_by_their_settings(reference, expected):
    assert matched_values(write(RULES, reference)) == expected


def test_an_override_of_a_varied_key_keeps_only_its_rows():
    file = write(RING, 'bandwidth,value\n100 Mb/s,0.1\n1 Gb/s,0.02\n')
    assert matched_values(file, 'cluster.link.bandwidth=1000 Mb/s') == [[0.02]]


@pytest.mark.parametrize(
    ('reference', 'message'),
    [
        ('variant,value\nkrum,0.5\n', "No row matches a run. The first run has variant 'mean'"),
        ('variant,value\n', 'has no values'),
        ('variant,value\nmean,91\n', 'measured.csv:2: Expected a fraction'),
        ('variant,value\nmean,high\n', 'measured.csv:2: Expected a finite value'),
        ('variant,round,value\nmean,1.5,0.5\n', 'measured.csv:2: Expected a round number'),
        ('variant,final_loss\nmean,0.5\n', 'compared metric `final_accuracy`'),
        ('variant,atack,value\nmean,ipm,0.5\n', "'atack' is not a setting"),
    ],
)
def test_an_invalid_file_is_rejected_before_any_run(reference, message):
    result = CliRunner().invoke(main, ['run', write(RULES, reference)])
    assert result.exit_code == 2
    assert message in ' '.join(result.output.split())
    assert not Path('runs').exists()


def test_a_tolerance_needs_a_reference_and_the_unit_of_the_metric():
    file = write(RULES, 'variant,value\nmean,0.5\n')
    with pytest.raises(bosphorus.BosphorusError, match=r'Write 0\.05'):
        load(file, sets=['compare.tolerance.absolute=5'])
    write(RULES.replace('reference: measured.csv', 'tolerance: {absolute: 0.1}'), '')
    with pytest.raises(bosphorus.BosphorusError, match='requires reference values'):
        load(file)


def test_step_times_are_not_taken_for_the_default_throughput():
    scenario = """
    cluster: {topology: {star: {workers: 2}}, device: {step_time: 200 ms}}
    learning: {simulate_as: {parameters: 1000}}
    training: ddp
    vary: {cluster.topology.star.workers: [2, 4]}
    compare: {reference: measured.csv, tolerance: {relative: 0.1}}
    """
    rows = '2,205 ms\n4,0.4\n'
    assert '1 of 2 cells agrees' in summary(write(scenario, f'workers,Step time\n{rows}'))
    for column in 'value', 'seconds':
        with pytest.raises(bosphorus.BosphorusError, match=r'`throughput`.*`time_per_round`'):
            load(write(scenario, f'workers,{column}\n{rows}'))


def test_tuning_is_advised_only_if_a_variant_has_no_reference_value():
    variants = 'variants={median: null, ASP: {training: {parameter_server: {sync: asp}}}}'
    sets = 'vary=null', 'adversary=null', 'compare.by=final_loss', variants
    advice = 'tune the learning rates'
    assert advice in summary(write(RULES, 'variant,value\nmean,0.8\n'), *sets)
    text = summary(write(RULES, 'variant,value\nmean,0.8\nASP,0.4\n'), *sets)
    assert advice not in text
    assert 'reference agrees' in text  # single values get no column for a range


@pytest.mark.parametrize(
    'reference',
    [
        ',bandwidth,value\n0,100 Mb/s,0.12\n1,1 Gb/s,0.012\n',
        'Unnamed: 0,bandwidth,value\n7,100 Mb/s,0.12\n3,1 Gb/s,0.012\n',
        'Bandwidth (Mb/s);Value [ms]\n100;120,0\n1 Gb/s;0,012 s\n',
        'bandwidth,time_per_call_ms\n100 Mb/s,120\n1 Gb/s,12\n',
    ],
)
def test_a_saved_index_and_units_in_headings_are_read_without_a_warning(reference):
    file = write(RING, reference)
    assert matched_values(file) == [[0.12], [0.012]]
    assert not load(file)[0].warnings


@pytest.mark.parametrize(
    'reference',
    [
        'variant,value\nMedian,0.5\n',
        ',value\nmedian,0.5\n',
        'variant,Final accuracy (%)\nMEDIAN,50\n',
    ],
)
def test_a_variant_is_found_in_any_case_and_in_the_index(reference):
    assert matched_values(write(RULES, reference)) == [[], [], [0.5], [0.5]]


def test_variants_that_differ_only_in_case_keep_their_own_rows():
    file = write(RULES.replace('  median:', '  Mean:'), 'variant,value\nmean,0.5\nMean,0.6\n')
    assert matched_values(file) == [[0.5], [0.5], [0.6], [0.6]]


def test_unmatched_rows_and_further_columns_are_named():
    file = write(RULES, 'variant,date,value,value (std)\nmean,May,0.5,0.1\nkrum,June,0.6,0.1\n')
    assert matched_values(file) == [[0.5], [0.5], [], []]
    warnings = ' '.join(load(file)[0].warnings)
    assert "No run matches 1 row: line 3 (variant 'krum')" in warnings
    assert "Ignored the columns 'date', 'value (std)'" in warnings


def test_a_tolerance_may_have_a_unit_of_the_metric():
    file = write(RING, 'bandwidth,value\n100 Mb/s,0.1\n1 Gb/s,0.02\n')
    assert '1 of 2 cells' in summary(file, 'compare.tolerance.absolute=9 ms')
    for wrong in '9 MB', '5%', '-1 ms':
        with pytest.raises(bosphorus.BosphorusError, match='in a unit of `time_per_call`'):
            load(file, sets=[f'compare.tolerance.absolute={wrong}'])
    [spec, *_] = load(write(RULES, 'value\n0.5\n'), sets=['compare.tolerance.absolute=5%'])
    assert spec.compare['tolerance']['absolute'] == 0.05


def means_by_round(scenario, metric):
    rows = ''.join(f'{number},1\n' for number in (1, 3, 4, 5))
    results = bosphorus.run(write(scenario, f'round,value\n{rows}'), sets=[f'compare.by={metric}'])
    results.report('runs/study/report.md')
    return pd.read_csv(DATA / 'reference.csv')['mean'].tolist()


@pytest.mark.parametrize(
    ('metric', 'expected'),
    [
        ('time_per_round', [1, 1, 4]),
        ('throughput', [20, 20, 5]),
        ('simulated_seconds', [1, 3, 7]),
    ],
)
@pytest.mark.usefixtures('no_figures')
def test_a_time_for_one_round_is_compared_with_that_round(metric, expected):
    """Two workers take a second per batch of 10, and one takes four in the last round."""
    scenario = """
    stop: {rounds: 4}
    cluster:
      topology: {star: {workers: 2}}
      device: {step_time: 1 s}
      faults: [{slow_device: {devices: 0, factor: 4, at: 3 s}}]
    learning: {data: iris, model: linear, batch_size: 10, optimizer: sgd}
    training: all_reduce
    compare: {reference: measured.csv}
    """
    *means, unmeasured = means_by_round(scenario, metric)
    assert means == pytest.approx(expected, rel=0.01)
    assert pd.isna(unmeasured)


def test_a_time_for_one_call_is_compared_with_that_call():
    """From the fourth call on, the ring's links have half of their bandwidth."""
    scenario = """
    cluster:
      topology: {star: {workers: 4}}
      link: {latency: 0 s, bandwidth: 100 Mb/s}
      transport: ideal
      faults: [{slow_link: {links: 0-4, factor: 2, at: 360 ms}}]
    training: {collective: {algorithm: ring, bytes: 1 MB, repeat: 5}}
    compare: {reference: measured.csv}
    """
    expected = [0.12, 0.12, 0.24, 0.24]
    assert means_by_round(scenario, 'time_per_call') == pytest.approx(expected, rel=0.01)
