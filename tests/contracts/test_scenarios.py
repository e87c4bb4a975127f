"""Every shipped scenario: it is short, asks a question, gets a report, and is reproducible."""

import json
import re
from dataclasses import replace
from importlib.util import find_spec
from pathlib import Path

import numpy as np
import pytest

from bosphorus.simulator.diagnostics.messages import kind_of
from bosphorus.simulator.registry.plugins import use_plugins
from bosphorus.simulator.results.checksums import checksums
from bosphorus.simulator.runner import execute
from bosphorus.simulator.scenario import RunSpec, load, load_text
from bosphorus.simulator.sweep import sweep
from bosphorus.simulator.sweep.plan import plan
from tests.analysis.report.test_nonsense import check_report
from tests.simulator.learning.data.standard_files import CIFAR10, write
from tests.simulator.learning.tiny_pretrained import save_models

DOWNLOADED_MODEL = 'name: distilbert/distilgpt2'
SCENARIOS = Path(__file__).parents[2] / 'scenarios'
SEARCHES = ('simulated_annealing', 'random_search', 'learned')
SHORT_SEARCHES = {name: {'executions': 20} for name in SEARCHES}
SHORT_GRAPHS = {'recurrent': {'steps': 4}, 'encoder_decoder': {'steps': 4}}
SMALL_SIZES = {
    'Checkpoint interval': {
        'gpu_nodes': {'workers': 256},
        'parallelism': {'global_batch_size': 32},
    },
    'cifar10': {'resnet20': {'width': 2}, 'star': {'workers': 2}},
    'language models': {'text': {'samples': 400}},
    'n-grams': {'text': {'samples': 800, 'vocab_size': 16}},
    'placement-learned': SHORT_SEARCHES,
    'placement-learned-large': SHORT_SEARCHES | SHORT_GRAPHS,
    'placement-methods': SHORT_SEARCHES | SHORT_GRAPHS,
    'placement-optimum': SHORT_SEARCHES | {'layered': {'levels': 2}},
    'resnet18': {'resnet18': {'width': 16}, 'star': {'workers': 2}},
    'text by topic': {'text': {'length': 6}},
}
"""Per scenario name, the options to replace in each component or section that it uses."""


def needs_torch(file):
    return file.parent.name == 'torch' or 'Needs PyTorch.' in file.read_text()


FILES = sorted(
    file
    for file in SCENARIOS.rglob('*.yaml')
    if not needs_torch(file) or find_spec('torch')
    if file.parent.name != 'papers'  # tests/scenarios/test_papers.py runs them without a download
    if file.stem != 'federated_lora' or find_spec('peft')
)


def own(file):
    """Return the plug-in that a scenario comes with: the file of its name."""
    return [path for path in (file.with_suffix('.py'),) if path.exists()]


@pytest.fixture(params=FILES, ids=lambda file: str(file.relative_to(SCENARIOS)))
def file(request, tmp_path_factory):
    """A shipped scenario. A tiny local model or dataset replaces the one that it would download."""
    text = request.param.read_text()
    if 'cifar10: {' in text:
        copy = tmp_path_factory.mktemp('cifar') / 'torch' / request.param.name
        write(copy.parent / 'data', CIFAR10)
        text = text.replace('cifar10: {', 'cifar10: {root: data, ')
        copy.write_text(text.replace('batch_size: 32', 'batch_size: 2'))
        return copy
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


def test_scenarios_are_short_and_start_with_a_comment():
    """The benchmark needs many attacks, so its list entries do not count."""
    for file in FILES:
        text = file.read_text()
        lines = text.splitlines()
        length = len(lines)
        if file.parent.name == 'byzantine' and file.stem == 'benchmark':
            length -= len(re.findall(r'(?m)^ +- ', text.partition('\nvary:')[2]))
        assert lines[0].startswith('# ') and lines[1].startswith('#'), file
        assert length <= 50, file


@pytest.mark.slow
def test_a_scenario_asks_a_question_gets_a_headline_and_reruns_to_the_same_bytes(file, tmp_path):
    """The assertions share one test, because loading and running a scenario is expensive.

    The runs are cut short, so the headline need not give the right answer.
    """
    with use_plugins(own(file)) as plugins:
        specs = select_runs(file)
        assert '?' in specs[0].scenario.question
        is_timeless = specs[0].scenario.training.properties.timeless

        # The resolved scenario is valid, and identifies the same run.
        [job] = plan(specs[:1], Path('runs'), plugins)
        stored = load_text(job.identity.resolved, str(job.folder / 'scenario.yaml'))
        [again] = plan(stored, Path('runs'), plugins)
        assert again.identity.id == job.identity.id

        first = run_all(map(shorten, specs), tmp_path / 'runs', plugins)
        second = run_all(load(first / 'scenario.yaml'), tmp_path / 'again', plugins)
    assert check_report(tmp_path / 'runs')

    summary = json.loads((first / 'summary.json').read_text())
    assert (summary['simulated_seconds'] > 0) is not is_timeless
    assert summary['rounds'] >= 1
    ignored = {'summary.json': None}  # it holds the wall time
    assert checksums(first) | ignored == checksums(second) | ignored


def select_runs(file):
    """Return up to twelve of a scenario's variants and conditions, with two seeds if at most four.

    Return only the first run if the scenario needs PyTorch, or the results of another scenario.
    The same goes for the course, whose variants test_course.py runs. Of an example method, return
    only the last run, which uses its plug-in.
    """
    checked = load(file, seed=1)
    assert 'missed_option' not in {kind_of(text) for spec in checked for text in spec.warnings}
    if file.parent.name == 'methods':
        return checked[-1:]
    needs_results = re.search(r'(teacher|start): \.\./', file.read_text())
    if needs_results or file.parent.name == 'torch' or file.is_relative_to(SCENARIOS / 'course'):
        return checked[:1]
    if len(checked) <= 4:
        return load(file, sets=['vary.seed=[1, 2]'], checks=lambda run: ())
    kept = np.linspace(0, len(checked) - 1, 12).round()
    return [spec for index, spec in enumerate(checked) if index in kept]


def shorten(spec):
    """Limit a run to two rounds, or to two draws, and reduce its expensive sizes."""
    limit = {'stop': {'rounds': 2}} if spec.scenario.learning else {}
    if 'resilience' in (training := spec.resolved['training']):
        limit = {'training': {'resilience': {**training['resilience'], 'draws': 2}}}
    sizes = SMALL_SIZES.get(spec.scenario.name, {})
    short = RunSpec.of(resize({**spec.resolved, **limit}, sizes), spec.variant, spec.vary)
    return replace(short, compare=spec.compare)


def resize(section, sizes):
    """Return *section* with the options in *sizes*, at whatever depth their component appears."""
    return {
        key: resize(value, sizes) | sizes.get(key, {}) if isinstance(value, dict) else value
        for key, value in section.items()
    }


def run_all(specs, folder, plugins):
    """Run *specs*, and return the folder of the first."""
    jobs = plan(list(specs), folder, plugins)
    sweep(jobs, execute)
    return jobs[0].folder
