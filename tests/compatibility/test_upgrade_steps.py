"""The steps of `docs/upgrading.md` give the study's answer, on the runs of a stored release."""

import json
import shutil

import pytest
from click.testing import CliRunner
from ruamel.yaml import YAML

import bosphorus
from bosphorus.plugin import MetricProperties
from bosphorus.simulator.cli import main
from bosphorus.simulator.results.formats.format13_options import OLD_BEHAVIOR
from tests.compatibility.conftest import COMMITS
from tests.compatibility.test_stored_runs import digests

pytestmark = [
    pytest.mark.slow,
    pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning'),
    pytest.mark.usefixtures('no_figures'),
]

OLD, NEW = '0.15.0', bosphorus.__version__  # the default transport has changed in between


@pytest.fixture
def project(releases, tmp_path, monkeypatch):
    """The current folder, with the scenarios and the runs of the earlier release."""
    monkeypatch.chdir(shutil.copytree(releases / COMMITS[OLD], tmp_path / 'project'))
    return tmp_path / 'project'


def report(study):
    """Write a study's report, and return its headline and its text."""
    result = CliRunner().invoke(main, ['report', str(study)])
    assert result.exit_code == 0, result.output
    answer = json.loads((study / 'report-data/answer.json').read_text('utf-8'))
    return answer['headline'], (study / 'report.html').read_text('utf-8')


def loaded_releases(study):
    return sorted(run.release for run in bosphorus.load(study).runs)


def as_dict(project, name):
    """Return a scenario as a script would pass it, which records no hash of a file."""
    return YAML(typ='safe').load(project / f'inputs/{name}.yaml')


def test_the_report_after_a_rerun_compares_the_variants_and_deletes_nothing(project):
    study = project / 'runs/tasks'
    stored = {folder: digests(folder) for folder in bosphorus.load(study).folders}
    result = CliRunner().invoke(main, ['run', 'inputs/tasks.yaml', '--no-report'])
    assert result.exit_code == 0, result.output
    headline, text = report(study)
    assert 'FedAvg' in headline
    assert 'FedBuff' in headline
    assert 'Bosphorus' not in headline
    assert 'leaves out' not in text
    assert loaded_releases(study) == [NEW, NEW]
    assert {folder: digests(folder) for folder in stored} == stored


def test_a_rerun_from_python_supersedes_runs_with_other_defaults(project):
    stored = bosphorus.load('runs/personal').runs
    repeated = bosphorus.run(as_dict(project, 'personal'), progress=False).runs
    assert stored[0].scenario['cluster'] != repeated[0].scenario['cluster']
    assert loaded_releases('runs/personal') == [NEW, NEW]


@pytest.mark.parametrize(
    ('sets', 'releases_left'), [([], [NEW, NEW]), (['learning.batch=32'], [OLD, OLD, NEW, NEW])]
)
def test_the_new_default_of_any_section_supersedes_unless_it_was_written(
    project, monkeypatch, sets, releases_left
):
    scenario = as_dict(project, 'personal')
    scenario['learning'].pop('batch_size', None)
    stored = bosphorus.load('runs/personal').runs[0].scenario['learning']['batch_size']
    assert stored != 32
    monkeypatch.setitem(OLD_BEHAVIOR, 'learning.batch_size', stored)
    bosphorus.run(scenario, sets=sets, progress=False)
    assert loaded_releases('runs/personal') == releases_left


def test_stating_the_direction_of_a_target_is_no_edit(project):
    def norm(view):
        return float(abs(view.model).sum())

    evaluate = {'also': [MetricProperties(best='lowest')(norm)], 'target': {'norm': 9}}
    scenario = as_dict(project, 'personal') | {'name': 'target', 'evaluate': evaluate}
    for folder in bosphorus.run(scenario, progress=False).folders:
        manifest = json.loads((folder / 'manifest.json').read_text('utf-8'))
        manifest |= {'format': 13, 'versions': {'bosphorus': '0.16.0'}}
        (folder / 'manifest.json').write_text(json.dumps(manifest), 'utf-8')
    assert loaded_releases('runs/target') == ['0.16.0', '0.16.0']
    bosphorus.run(scenario, sets=['evaluate.best=lowest'], progress=False)
    assert loaded_releases('runs/target') == [NEW, NEW]


def test_a_name_that_has_changed_its_meaning_is_no_edit(project):
    """The earlier release stored `ddp` as `all_reduce`."""
    bosphorus.run('inputs/assumed_tcp.yaml', progress=False)
    assert loaded_releases('runs/assumed_tcp') == [NEW, NEW]


@pytest.mark.parametrize('is_file', [True, False])
@pytest.mark.parametrize(
    'change', ['seed=7', 'stop.rounds=2', 'cluster.transport=tcp', 'cluster.scale.bandwidth=2']
)
def test_other_settings_keep_the_stored_runs_but_are_not_ranked_against_them(
    project, change, is_file
):
    scenario = 'inputs/personal.yaml' if is_file else as_dict(project, 'personal')
    bosphorus.run(scenario, sets=[change], progress=False)
    study = project / 'runs/personal'
    assert loaded_releases(study) == [OLD, OLD, NEW, NEW]
    answer = repr(bosphorus.load(study).compare())
    assert f'Bosphorus {OLD}' not in answer
    assert 'leaves out 2 runs' in ' '.join(answer.split())


def test_a_variant_that_was_not_repeated_stays_in_the_report(project):
    scenario = as_dict(project, 'personal')
    del scenario['variants']['Ditto']
    bosphorus.run(scenario, seed=7, progress=False)
    _, text = report(project / 'runs/personal')
    assert f'Ditto, Bosphorus {OLD}' in text
    assert f'FedAvg, Bosphorus {NEW}' in text
    assert f'FedAvg, Bosphorus {OLD}' not in text
    assert 'leaves out 1 run of' in text
