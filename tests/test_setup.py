"""Check the installer, the lock file and the list of deliberate bugs."""

import os
import runpy
import sys
import tomllib
from pathlib import Path

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

ROOT = Path(__file__).parents[1]
ENVIRONMENT = runpy.run_path(str(ROOT / '.ci' / 'environment.py'))


def test_the_lock_has_one_compatible_version_of_every_requirement():
    lines = (ROOT / '.ci' / 'constraints.txt').read_text().splitlines()
    pins = [Requirement(line) for line in lines if not line.startswith('#')]
    locked = {canonicalize_name(pin.name): str(pin.specifier).removeprefix('==') for pin in pins}
    assert len(locked) == len(pins)
    assert not any(pin.url for pin in pins)
    assert 'torch' not in locked
    assert not [name for name in locked if name.startswith(('nvidia', 'cuda', 'triton'))]

    about = tomllib.loads((ROOT / 'pyproject.toml').read_text())
    extras = about['project']['optional-dependencies']
    asked = [*about['build-system']['requires'], *about['project']['dependencies']]
    asked += [*extras['cluster'], *extras['dev'], *extras['docs']]
    asked += [*extras['tensorboard'], *extras['wandb'], *extras['mlflow']]
    asked += ['safetensors', 'transformers', 'peft']  # for `make test-torch`
    asked += ['lightning', 'torchmetrics', 'torch-geometric']
    for wanted in map(Requirement, asked):
        if wanted.name != 'bosphorus':
            assert wanted.specifier.contains(locked[canonicalize_name(wanted.name)]), wanted


def test_an_old_python_gets_an_error_with_the_required_version(monkeypatch, tmp_path):
    monkeypatch.setattr(sys, 'version_info', (3, 9, 18, 'final', 0))
    message = ENVIRONMENT['main'](str(tmp_path / 'made'))
    assert 'requires Python 3.11 or newer' in message
    assert '3.9.18' in message
    assert not (tmp_path / 'made').exists()


@pytest.mark.slow
def test_a_failed_installation_is_not_marked_as_ready(monkeypatch, tmp_path):
    for name in [name for name in os.environ if name.startswith('PIP_')]:
        monkeypatch.delenv(name)
    monkeypatch.setenv('PIP_CONFIG_FILE', os.devnull)
    monkeypatch.setenv('PIP_INDEX_URL', 'http://127.0.0.1:9/simple')
    monkeypatch.setenv('PIP_RETRIES', '0')
    monkeypatch.chdir(ROOT)
    (tmp_path / '.ready').touch()
    message = ENVIRONMENT['main'](str(tmp_path))
    assert 'index is unreachable' in message
    assert message.count('\n') == 0
    assert not (tmp_path / '.ready').exists()


ABSENT = 'ERROR: Could not find a version that satisfies the requirement a==2 (from versions: 1)'


@pytest.mark.parametrize(
    ('error', 'tries'), [(ABSENT, 2), ('ReadTimeoutError: Read timed out.', 1), ('', 1)]
)
def test_only_an_unavailable_locked_version_falls_back_to_the_newest(error, tries, monkeypatch):
    """A network error must not trigger the fallback."""
    asked = []

    def pip(*arguments, **settings):
        asked.append(settings)
        return error if len(asked) == 1 else ''

    monkeypatch.setitem(ENVIRONMENT['install'].__globals__, 'pip', pip)
    message = ENVIRONMENT['install']('made', '')
    assert len(asked) == tries
    assert ('try again' in message) == ('timed out' in error)


def test_every_mutant_applies_to_the_current_source():
    mutants = runpy.run_path(str(ROOT / 'tests' / 'mutants.py'))
    assert [*filter(None, map(mutants['outdated'], mutants['listed']([])))] == []


def test_every_mutant_names_tests_that_exist():
    mutants = runpy.run_path(str(ROOT / 'tests' / 'mutants.py'))['listed']([])
    paths = {test.partition('::')[0] for mutant in mutants for test in mutant.tests}
    assert {path for path in paths if path[0] != '-' and not (ROOT / path).exists()} == set()
