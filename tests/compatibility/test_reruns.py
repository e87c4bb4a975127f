"""A stored scenario runs with the defaults of its release, unless it needs a deleted option."""

import json
import shutil
from fnmatch import fnmatchcase
from pathlib import Path

import pytest

import bosphorus
from bosphorus.analysis.groups import flatten
from bosphorus.analysis.reading.load import load
from bosphorus.simulator.diagnostics.errors import ScenarioError
from bosphorus.simulator.results.formats.format13_options import OLD_BEHAVIOR
from bosphorus.simulator.results.settings import lookup
from bosphorus.simulator.scenario.load import load as load_scenario
from tests.compatibility.conftest import COMMITS, LATEST, stored_studies

pytestmark = pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning')

CORRECTED = Path(__file__).with_name('corrected.txt')
NOT_RESULTS = {'wall_seconds', 'messages_per_wall_second'}
STUDIES = [
    *('canceled', 'ddp', 'fragments', 'only_tree', 'pairwise', 'token_plan'),
    pytest.param('holds', marks=pytest.mark.torch),
]
DELETED = (
    *('cluster.bypass_direct_links', 'learning.regression_split'),
    *('parallelism.low_precision_memory', 'training.gauntlet.normalize'),
)


def is_corrected(run, key):
    lines = (line.partition('#')[0].split() for line in CORRECTED.read_text('utf-8').splitlines())
    return any(
        fnmatchcase(name, runs) and fnmatchcase(key, pattern)
        for runs, *patterns in filter(None, lines)
        for pattern in patterns
        for name in (run.name, f'{run.name}/{run.variant}')
    )


@pytest.mark.slow
@pytest.mark.parametrize('study', STUDIES)
def test_the_latest_release_reruns_with_its_results(releases, tmp_path, study):
    runs = load(releases / LATEST / 'runs' / study).runs
    assert runs
    for run in runs:
        options = {'plugins': [run.folder / file for file in run.plugins], 'progress': False}
        [again] = bosphorus.run(run.folder / 'scenario.yaml', out=tmp_path, **options).runs
        results = flatten(again.summary)
        changed = {
            key: (value, results.get(key))
            for key, value in flatten(run.summary).items()
            if isinstance(value, int | float) and key not in NOT_RESULTS
            if results.get(key) != pytest.approx(value, rel=1e-4, nan_ok=True)
            if not is_corrected(run, key)
        }
        assert not changed, (
            f'If this is intended, add to {CORRECTED.name}, and describe it in CHANGELOG.md:\n'
            f'{run.name}/{run.variant}  {" ".join(changed)}  # REASON'
        )


@pytest.mark.slow
def test_a_stored_scenario_is_accepted_or_names_its_deleted_option(release):
    for run in load(stored_studies(release)).runs:
        if run.plugins:
            continue
        deleted = [key.rpartition('.')[2] for key in DELETED if lookup(run.scenario, key)]
        if deleted:
            with pytest.raises(ScenarioError, match=deleted[0]):
                load_scenario(run.folder / 'scenario.yaml', checks=lambda scenario: ())
        else:
            [spec] = load_scenario(run.folder / 'scenario.yaml', checks=lambda scenario: ())
            assert spec.seed == run.seed


def test_a_rerun_keeps_the_default_of_its_release(release, monkeypatch):
    monkeypatch.setitem(OLD_BEHAVIOR, 'cluster.link.upload', '1 Gb/s')
    run = next(run for run in load(release / 'runs').runs if not run.plugins)
    [spec] = load_scenario(run.folder / 'scenario.yaml', checks=lambda scenario: ())
    assert lookup(run.scenario, 'cluster.link.upload') == '1 Gb/s'
    assert lookup(spec.resolved, 'cluster.link.upload') == '1 Gb/s'


@pytest.mark.slow
@pytest.mark.parametrize(
    ('version', 'study'),
    [
        ('0.14.0', 'messaging'),
        ('0.14.0', 'launches'),
        ('0.11.0', 'applied_to'),
        ('0.11.0', 'choco_overlap'),
        ('0.2.0', 'gossip'),
    ],
)
def test_an_earlier_release_reruns_with_its_results(releases, tmp_path, version, study):
    for run in load(releases / COMMITS[version] / 'runs' / study).runs:
        [again] = bosphorus.run(run.folder / 'scenario.yaml', out=tmp_path, progress=False).runs
        keys = [key for key in ('simulated_seconds', 'bytes', 'test_loss') if run.summary[key]]
        stored, repeated = ([item.summary[key] for key in keys] for item in (run, again))
        assert repeated == pytest.approx(stored, rel=1e-3)


@pytest.mark.slow
def test_the_report_of_an_earlier_run_names_its_release_beside_the_command(releases, tmp_path):
    report = bosphorus.load(releases / COMMITS['0.14.0'] / 'runs/messaging').report
    section = report(tmp_path / 'report.md').read_text('utf-8').rpartition('\n## ')[2]
    assert 'scenario.yaml' in section
    assert 'keeps the defaults of Bosphorus 0.14.0' in section


@pytest.mark.parametrize(
    ('key', 'remaining', 'deleted'),
    [
        ('cluster.bypass_direct_links', False, True),
        ('learning.regression_split', None, 'every_fifth'),
        ('training.all_reduce.bucket_timing', 'layers', 'even'),
        ('training.all_reduce.divide_by', 'workers', 'gradients'),
        ('training.gauntlet.normalize', 'clip', 'scale'),
        ('parallelism.low_precision_memory', 'counted', 'scaled'),
    ],
)
def test_a_deleted_option_is_rejected_unless_its_behavior_remains(
    releases, tmp_path, key, remaining, deleted
):
    [stored] = load(releases / COMMITS['0.14.0'] / 'runs/messaging/ring').runs
    file = shutil.copytree(stored.folder, tmp_path / 'run') / 'scenario.yaml'
    manifest = file.with_name('manifest.json')
    # Without its checksums, the edited scenario does not count as damaged.
    manifest.write_text(json.dumps(json.loads(manifest.read_text()) | {'sums': {}}))
    scenario = dict(stored.scenario)
    if 'gauntlet' in key:
        scenario['training'] = {'gauntlet': {}}
    if 'parallelism' in key:
        scenario = {
            'stop': {'rounds': 1},
            'cluster': {'topology': {'gpu_nodes': {'workers': 8}}, 'device': 'H100'},
            'learning': {'simulate_as': 'gpt2'},
            'parallelism': {'data': 8, 'global_batch_size': 8, 'precision': 'fp8'},
        }
    path, _, option = key.rpartition('.')

    def store(value):
        lookup(scenario, path)[option] = value
        file.write_text(json.dumps(scenario))
        return load(file.parent).runs[0]

    assert lookup(store(remaining).scenario, key) is None
    [spec] = load_scenario(file, checks=lambda scenario: ())
    assert lookup(spec.resolved, key) is None
    assert lookup(store(deleted).scenario, key) == deleted
    with pytest.raises(ScenarioError, match=option):
        load_scenario(file)
