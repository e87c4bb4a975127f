"""Every warning reaches the summary through one channel, with a kind."""

import ast
import json
import pickle
from pathlib import Path

import numpy as np
import pytest

import bosphorus
from bosphorus import simulator
from bosphorus.plugin import warn
from bosphorus.simulator.diagnostics.kinds import WARNING_KINDS
from bosphorus.simulator.diagnostics.notices import collect_warnings, stored_warnings

SCENARIO = {
    'stop': {'rounds': 2},
    'cluster': {'topology': {'star': {'workers': 2, 'servers': 1}}},
    'learning': {'data': 'digits', 'model': 'linear', 'optimizer': {'sgd': {'lr': 0.1}}},
    'training': 'parameter_server',
}


def run_and_read_summary(out, overrides):
    with pytest.warns(bosphorus.BosphorusWarning) as issued:
        bosphorus.run(SCENARIO, overrides=overrides, out=out, jobs=1, progress=False)
    [file] = out.rglob('summary.json')
    summary = json.loads(file.read_text())
    assert [str(warning.message) for warning in issued] == summary['warnings']
    assert [warning.message.kind for warning in issued] == summary['warning_kinds']
    return summary


def test_kinds_of_plugin_runtime_and_validator_warnings(tmp_path):
    def careless(view):
        """Send NaN."""
        warn('Mind the step.', kind='step')
        warn('Mind the gap.')
        return np.full(650, np.nan, np.float32)

    summary = run_and_read_summary(
        tmp_path, {'adversary.workers': {'count': 1, 'attack': careless}}
    )
    assert summary['warning_kinds'] == ['step', 'other', 'suspicious_result']
    assert summary['warnings'][:2] == ['Mind the step.', 'Mind the gap.']


def test_warning_of_the_runtime_keeps_its_kind(tmp_path):
    summary = run_and_read_summary(
        tmp_path, {'training': {'gauntlet': {'steps': 2, 'timeout': '1 us'}}}
    )
    assert summary['warning_kinds'] == ['no_updates']


def test_option_without_effect(tmp_path):
    summary = run_and_read_summary(tmp_path, {'training.parameter_server.weighted': True})
    assert summary['warning_kinds'] == ['no_effect']


def test_a_plugin_can_add_a_warning_to_the_results_of_a_built_in(tmp_path):
    from bosphorus.simulator.registry import CATALOGUES

    def wrapper(experiment):
        """Train with a parameter server and add a warning."""
        results = CATALOGUES['training'].read('parameter_server')(experiment)
        results['warnings'].append('Mind the step.')
        return results

    summary = run_and_read_summary(tmp_path, {'training': wrapper})
    assert (summary['warnings'], summary['warning_kinds']) == (['Mind the step.'], ['other'])
    assert (summary['warnings'], summary['warning_kinds']) == (['Mind the step.'], ['other'])


def test_kind_survives_pickling_and_a_replay_from_a_cache():
    with collect_warnings() as cached:
        warn('Mind the step.', kind='step')
    with collect_warnings() as replayed:
        warn(pickle.loads(pickle.dumps(cached[0])))  # noqa: S301
    assert [message.kind for message in replayed] == ['step']


def test_run_stored_without_kinds():
    [warning] = stored_warnings({'warnings': ['Mind the step.']})
    assert (warning, warning.kind) == ('Mind the step.', 'other')


def test_kind_must_be_an_identifier():
    with pytest.raises(ValueError, match='`kind` must be an identifier'):
        warn('step', 'Mind the step.')


# Modules whose `Diagnostic` messages are errors or progress notices, or whose `warn` is Python's.
NOT_WARNINGS = (
    'simulator/api.py',
    'simulator/diagnostics/',
    'simulator/results/',
    'simulator/resume/',
    'simulator/signatures/problems.py',
    'simulator/training/diagnoses/stalls.py',
)


def undeclared_kinds(source):
    """Return the lines that create a warning without a kind from the table, or without its key."""
    keyless = set(WARNING_KINDS) - {'no_effect'}
    lines = []
    for call in ast.walk(ast.parse(source)):
        if not isinstance(call, ast.Call) or ast.unparse(call.func) not in ('warn', 'Diagnostic'):
            continue
        message, *kinds = [*call.args, *(keyword.value for keyword in call.keywords)]
        if isinstance(message, ast.Call) and ast.unparse(message.func) == 'no_effect':
            is_declared = True
        elif not kinds:
            is_declared = isinstance(message, ast.Name) and message.id == 'message'  # forwarded
        else:
            is_declared = not isinstance(kinds[0], ast.Constant) or kinds[0].value in keyless
        if not is_declared:
            lines.append(call.lineno)
    return lines


@pytest.mark.slow
def test_every_builtin_warning_has_a_declared_kind():
    root = Path(simulator.__file__).parents[1]
    offenders = []
    for file in [*root.glob('simulator/**/*.py'), *root.glob('topologies/**/*.py')]:
        name, source = file.relative_to(root).as_posix(), file.read_text(encoding='utf-8')
        if ('warn(' in source or 'Diagnostic(' in source) and not name.startswith(NOT_WARNINGS):
            offenders += [f'{name}:{line}' for line in undeclared_kinds(source)]
    assert not offenders, 'Pass a kind from simulator/diagnostics/kinds.py, or call `no_effect`.'


def test_undeclared_kinds_are_detected():
    source = "warn('A.', 'rule_bypassed')\nwarn('B.')\nwarn('C.', 'new')\nDiagnostic('D.', 'new')"
    assert undeclared_kinds(source) == [2, 3, 4]


def test_a_warning_of_no_effect_needs_its_key():
    source = "warn(no_effect('A.', 'a'))\nwarn('B.', 'no_effect')\nDiagnostic('C.', 'no_effect')"
    assert undeclared_kinds(source) == [2, 3]
