"""A plan of an earlier release has the traffic within its workers, or no traffic at all."""

import json

import pytest

import bosphorus
from bosphorus.analysis.metrics import curve
from tests.compatibility.conftest import COMMITS

pytestmark = pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning')


@pytest.mark.parametrize(
    ('version', 'study', 'worker_steps'),
    [('0.4.0', 'memory_verdicts', 2), ('0.3.0', 'experts', 2), ('0.2.0', 'parallelism', 2 * 4)],
)
def test_the_traffic_includes_every_step_of_every_worker(releases, version, study, worker_steps):
    results = bosphorus.load(releases / COMMITS[version] / 'runs' / study)
    for run, total in zip(results.runs, results.totals()['bytes'], strict=True):
        stored = json.loads((run.folder / 'summary.json').read_text())
        within = worker_steps * sum(stored['parallelism']['step_bytes'].values())
        assert total == pytest.approx(stored['bytes'] + within)


def test_the_traffic_of_a_plan_that_repeated_steps_is_not_recorded(releases):
    results = bosphorus.load(releases / COMMITS['0.2.0'] / 'runs/checkpoint')
    [run] = results.runs
    assert 'bytes' not in results.totals().dropna(axis=1)
    assert 'before version 0.16.0' in run.why_absent('bytes')


@pytest.mark.slow
def test_a_rerun_has_the_derived_traffic(releases, tmp_path):
    [run] = bosphorus.load(releases / COMMITS['0.4.0'] / 'runs/memory_verdicts/fits').runs
    [again] = bosphorus.run(run.folder / 'scenario.yaml', out=tmp_path, progress=False).runs
    assert run.summary['bytes'] == pytest.approx(again.summary['bytes'], rel=1e-3)


@pytest.mark.slow
@pytest.mark.usefixtures('no_figures')
@pytest.mark.parametrize('stop', [{'rounds': 4}, {'rounds': 4, 'time': '1 h'}], ids=str)
def test_the_curve_and_the_cost_to_a_target_follow_the_total(tmp_path, stop):
    """No release has stored a plan with a curve, so this one gets the number of an old format."""
    scenario = {
        'stop': stop,
        'evaluate': {'every': '1 round', 'target': 0.3},
        'cluster': {'topology': {'gpu_nodes': {'workers': 2}}, 'device': 'a100_80gb'},
        'learning': {'data': 'digits', 'model': 'linear', 'simulate_as': 'gpt2'},
        'parallelism': {'data': 2, 'global_batch_size': 16},
    }
    scenario['learning']['optimizer'] = {'sgd': {'lr': 0.5}}
    [new] = bosphorus.run(scenario, out=tmp_path, progress=False).runs
    file = new.folder / 'manifest.json'
    file.write_text(json.dumps(json.loads(file.read_text()) | {'format': 12}))
    results = bosphorus.load(new.folder)
    [old] = results.runs
    results.report(tmp_path / 'report.md')
    if 'time' in stop:
        assert not {'bytes', 'bytes_to_target'} & {*old.summary, *curve(old)}
        return
    # The only worker sends nothing else, so the stored traffic equals the added one.
    for key in ('bytes', 'bytes_to_target'):
        assert old.summary[key] == pytest.approx(2 * new.summary[key]), key
        assert old.summary[key] > 0
    assert [*curve(old)['bytes']] == pytest.approx([*2 * curve(new)['bytes']])
