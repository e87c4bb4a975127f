"""The README shows the quickstart that ships, and a custom method that works."""

import shlex

import pytest
from click.testing import CliRunner

import bosphorus
from bosphorus.simulator.cli import main
from tests.docs.headlines import HEADER, headline_versions, stale_headlines
from tests.docs.manual import ROOT, blocks

BLOCKS = blocks(ROOT / 'README.md')


def test_the_scenario_is_the_shipped_quickstart():
    [shown] = [block.code for block in BLOCKS if block.language == 'yaml']
    _, shipped = (ROOT / 'scenarios/quickstart.yaml').read_text('utf-8').split('\n', 1)
    assert shown == shipped


def test_every_headline_names_its_version():
    versions = headline_versions((ROOT / 'README.md').read_text('utf-8'))
    assert {'Accuracy', 'Speed of the simulator'} <= versions.keys()
    assert all(versions.values())


def test_a_headline_is_stale_unless_it_rests_on_this_version_alone():
    rows = [
        '| [Current](a.md) | Faster than 0.9.0 | <!-- versions -->0.16.0<!-- end --> |',
        '| Mixed | 3 % | 0.7.0, 0.16.0 |',
        '| Unnamed | 3 % | soon |',
    ]
    assert stale_headlines('\n'.join([HEADER, '|---|---|---|', *rows, '', 'Text']), '0.16.0') == [
        'README.md: Expected version 0.16.0 for "Mixed", found 0.7.0, 0.16.0. Measure it again.',
        'README.md: Expected version 0.16.0 for "Unnamed", found none. Measure it again.',
    ]


@pytest.mark.slow
def test_the_custom_method_trains_like_the_built_in_local_sgd(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    [method] = [block for block in BLOCKS if 'file' in block.directives]
    (tmp_path / method.directives['file']).write_text(method.code, encoding='utf-8')
    [command] = [block.code for block in BLOCKS if '--plugin' in block.code]
    _, *arguments = shlex.split(command)
    arguments += ['--seed', '1', '--set', 'stop.rounds=10', '--no-report']
    arguments += ['--set', 'variants.ours.training={all_reduce: {local_steps: 5}}']

    result = CliRunner().invoke(main, [*arguments, '--out', 'runs'])

    assert result.exit_code == 0, result.output
    losses = bosphorus.load('runs').totals().set_index('variant')['test_loss']
    assert losses['mine'] == pytest.approx(losses['ours'], rel=1e-4)
