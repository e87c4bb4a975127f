"""The manual's examples are valid and run. CONTRIBUTING.md describes the conventions."""

import ast
import json
import shlex
import sys
from pathlib import Path

import click
import pytest
from jsonschema import Draft7Validator

import bosphorus
from bosphorus.simulator.cli import main
from bosphorus.simulator.keys.document import parse
from bosphorus.simulator.registry.plugins import use_plugins
from bosphorus.simulator.scenario import load_text
from bosphorus.simulator.scenario.reading.expand import SHAPE
from bosphorus.simulator.scenario.tools.editors import scenario_schema
from tests.docs.manual import ROOT, WRITTEN_PAGES, blocks, name_of, shipped_validator

BASE = {
    'stop': {'rounds': 2},
    'cluster': {'topology': {'star': {'workers': 8, 'servers': 1}}},
    'learning': {'data': 'digits', 'model': 'linear', 'optimizer': {'sgd': {'lr': 0.1}}},
    'training': 'parameter_server',
}
SHELLS = ('sh', 'bash', 'shell', 'console', '')


def check_page(page, *, run, torch=False):
    """Check the blocks of a page in order, in the working directory; with *run*, execute them."""
    namespace = {'__name__': '__main__'} if run else None
    plugins = []
    for block in blocks(page):
        try:
            if block.language in SHELLS:
                check_commands(block.code)
            if 'not run' in block.directives or ('needs' in block.directives and not torch):
                check_syntax(block)
            else:
                plugins += [file for file in prepare_files(block) if file not in plugins]
                is_fragment = 'fragment' in block.directives
                check_block(block, page, plugins, None if is_fragment else namespace)
        except Exception as error:
            error.add_note(f'in the example at {page}:{block.line}')
            raise


def check_syntax(block):
    if block.language == 'python':
        ast.parse(block.code)  # unlike compile, this allows a fragment to yield or return
    elif block.language == 'yaml':
        parse(block.code)


def prepare_files(block):
    """Save a block that names a file, and yield the plug-ins that it adds."""
    if 'plugin' in block.directives:
        yield ROOT / block.directives['plugin']
    if 'file' in block.directives:
        file = Path(block.directives['file'])
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(block.code, encoding='utf-8')
        if file.suffix == '.py' and 'BOSPHORUS' in block.code:
            yield file


def check_block(block, page, plugins, namespace):
    """Validate a block, and also execute it if there is a *namespace*."""
    check_syntax(block)
    if block.language == 'yaml':
        check_yaml(block, plugins, execute=namespace is not None)
    elif block.language == 'python' and namespace is not None:
        code = '\n' * block.line + block.code  # tracebacks then have the page's line numbers
        exec(compile(code, page, 'exec'), namespace)  # noqa: S102


def check_yaml(block, plugins, *, execute):
    data = parse(block.code).plain()
    for key in reversed([key for key in block.directives.get('fragment', '').split('.') if key]):
        data = {key: data}
    complete = 'cluster' in data and bool({'training', 'variants', 'parallelism'} & data.keys())
    if not complete or 'fragment' in block.directives:
        data = completed(data)
    if complete and execute:
        file = Path(block.directives.get('file', f'example-{block.line}.yaml'))
        file.write_text(block.code, encoding='utf-8')
        assert not bosphorus.run(file, plugins=plugins, progress=False).failed
    with use_plugins(plugins):
        load_text(json.dumps(data), 'example.yaml', checks=lambda scenario: ())
        if not plugins:
            shipped_validator().validate(data)
        elif execute:  # generating a schema takes a second
            Draft7Validator(scenario_schema()).validate(data)


def completed(fragment):
    """Fill in the sections, and the keys of `cluster` and `learning`, that a fragment lacks."""
    scenario = {**BASE, **fragment}
    for section in ('cluster', 'learning'):
        given = SHAPE.at(section).rename(fragment.get(section, {}))
        scenario[section] = {**BASE[section], **given}
    return scenario


def check_commands(code):
    for line in code.replace('\\\n', ' ').splitlines():
        command_line = line.strip().removeprefix('$ ').removeprefix('.venv/bin/')
        if not command_line.startswith('bosphorus '):
            continue
        _, name, *words = shlex.split(command_line, comments=True)
        if name.startswith('-'):
            continue
        command = main.get_command(click.Context(main), name)
        assert command is not None, f'unknown command in: {line}'
        known = {'--help', *(flag for item in command.params for flag in item.opts)}
        known |= {flag for item in command.params for flag in item.secondary_opts}
        flags = {word.partition('=')[0] for word in words if word.startswith('--')}
        assert flags <= known, f'unknown option in: {line}'


@pytest.fixture(autouse=True)
def working_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / 'scenarios').symlink_to(ROOT / 'scenarios')
    monkeypatch.setattr(sys, 'path', [str(tmp_path), *sys.path])
    monkeypatch.setenv('MPLBACKEND', 'agg')


def pages_with(condition):
    return [page for page in WRITTEN_PAGES if any(map(condition, blocks(page)))]


@pytest.mark.parametrize('page', pages_with(bool), ids=name_of)
def test_examples_are_valid(page):
    check_page(page, run=False)


@pytest.mark.slow
@pytest.mark.parametrize(
    'page', pages_with(lambda block: block.language in ('python', 'yaml')), ids=name_of
)
def test_examples_run(page):
    check_page(page, run=True)


@pytest.mark.torch
@pytest.mark.parametrize('page', pages_with(lambda block: 'needs' in block.directives), ids=name_of)
def test_examples_run_with_torch(page):
    pytest.importorskip('torch')
    check_page(page, run=True, torch=True)


@pytest.mark.parametrize(
    ('text', 'message'),
    [
        ('```python\nx = 0\n```\n```python\n1 / x\n```', 'division by zero'),
        ('<!-- not run: slow -->\n```python\n1 +\n```', 'invalid syntax'),
        ('```yaml\nlearning: {batch_sise: 3}\n```', 'batch_sise'),
        ('<!-- fragment: learning.optimizer -->\n```yaml\nsgd: {lr: -1}\n```', 'lr'),
        ('```sh\nbosphorus run x --job 2\n```', 'unknown option'),
        ('<!-- skip -->\n```python\n```', 'unknown comment'),
    ],
)
def test_a_wrong_example_is_noticed(tmp_path, text, message):
    (tmp_path / 'page.md').write_text(text)
    with pytest.raises(Exception, match=message):
        check_page(tmp_path / 'page.md', run=True)
