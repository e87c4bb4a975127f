"""Every shipped scenario: it asks a question, is short, is right, and its first run begins well."""

import re
from importlib.util import find_spec
from pathlib import Path

import pytest

from simulator.recording import Identity, RunFolder
from simulator.registry.plugins import use_plugins
from simulator.results.checksums import checksums
from simulator.runner import execute
from simulator.scenario import RunSpec, load, load_text
from simulator.sweep.plan import plan
from tests.simulator.learning.tiny_pretrained import save_models

DOWNLOADED_MODEL = 'name: distilbert/distilgpt2'
SCENARIOS = Path(__file__).parents[2] / 'scenarios'
FILES = sorted(
    file
    for file in SCENARIOS.rglob('*.yaml')
    if file.parent.name != 'torch' or find_spec('torch')  # that one needs it
    if file.stem != 'federated_lora' or find_spec('peft')
)


def own(file):
    """Return the plug-in that a scenario comes with: the file of its name."""
    return [path for path in (file.with_suffix('.py'),) if path.exists()]


CASES = [
    pytest.param(file, marks=pytest.mark.slow if file.parent.name == 'torch' else ())
    for file in FILES
]


@pytest.fixture(params=CASES, ids=lambda file: str(file.relative_to(SCENARIOS)))
def file(request, tmp_path_factory):
    """A shipped scenario. A tiny local model replaces the one that it would download."""
    text = request.param.read_text()
    if DOWNLOADED_MODEL not in text:
        return request.param
    folder = save_models(tmp_path_factory.mktemp('pretrained'))
    copy = folder / request.param.name
    text = text.replace(DOWNLOADED_MODEL, 'path: gpt').replace('length: 32', 'length: 8')
    copy.write_text(text)
    return copy


def test_names_are_unique():
    names = re.findall('^name: (.*)', '\n'.join(file.read_text() for file in FILES), re.MULTILINE)
    assert len({*names}) == len(names) == len(FILES)


@pytest.mark.slow
def test_a_scenario_is_short_asks_a_question_and_reruns_to_the_same_bytes(file, tmp_path):
    """The assertions share one test, because loading and running a scenario is expensive."""
    lines = file.read_text().splitlines()
    assert lines[0].startswith('# ') and lines[1].startswith('#')
    assert len(lines) <= 50
    with use_plugins(own(file)) as plugins:
        spec, *_ = load(file, seed=1)  # other seeds are checked when they run
        assert '?' in spec.scenario.question

        # The resolved scenario is valid, and identifies the same run.
        [job] = plan([spec], Path('runs'), plugins)
        [again] = plan(load_text(job.identity.resolved), Path('runs'), plugins)
        assert again.identity.id == job.identity.id

        _two_rounds(spec, tmp_path / 'first')
        [stored] = load(tmp_path / 'first' / 'run' / 'scenario.yaml')
        _two_rounds(stored, tmp_path / 'second')
    first, second = (checksums(tmp_path / name / 'run') for name in ('first', 'second'))
    del first['summary.json'], second['summary.json']  # it holds the wall time
    assert first == second


def _two_rounds(spec, tmp_path):
    timeless = spec.scenario.training.properties.timeless
    if timeless:
        few = {'training': {'resilience': {**spec.resolved['training']['resilience'], 'draws': 2}}}
        spec = RunSpec.of({**spec.resolved, **few})
    elif spec.scenario.learning is not None:
        spec = RunSpec.of({**spec.resolved, 'stop': {'rounds': 2}})
    identity = Identity('0' * 12, spec.scenario.name, 'base', {}, spec.seed, spec.yaml)
    with RunFolder(tmp_path / 'run').writing(identity) as run:
        summary = run.finish(execute(spec, tmp_path / 'run'))
    assert (summary['simulated_seconds'] > 0) is not timeless
    assert summary['rounds'] >= 1
