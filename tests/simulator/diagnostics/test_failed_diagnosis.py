"""A diagnosis or prediction that fails after the last round does not cost the run."""

import signal
import subprocess
import sys
import warnings
from functools import wraps
from unittest import mock

import numpy as np
import pytest

import bosphorus
from bosphorus.plugin import RoundOptions, Server, algorithm, federated
from bosphorus.simulator.registry import KINDS
from bosphorus.simulator.signatures.guard import STRICT_VARIABLE, warn_on_failure
from bosphorus.simulator.training.basics.journal.journal import CannotResumeError
from bosphorus.simulator.training.basics.usage import RestartNeededError

pytestmark = pytest.mark.slow

SCENARIO = {
    'stop': {'rounds': 3},
    'cluster': {'topology': {'star': {'workers': 5, 'servers': 1}}},
    'learning': {'data': 'iris', 'model': 'linear', 'batch_size': 8, 'optimizer': 'sgd'},
    'training': 'gossip',
    'adversary': {'workers': {'count': 1, 'attack': 'sign_flip'}},
}

STEPS_AFTER_A_RUN = [
    'runner.randomness_notes',
    'runner.margin_summary',
    'runner.note_network_assumptions',
    'runner.predict_metrics',
    'runner.formulas',
    'scenario.checks.run_checks.warn_about_training',
    'scenario.checks.run_checks.warn_about_schedule',
    'scenario.checks.run_checks.warn_of_nominal_rates',
    'scenario.checks.run_checks.transport_summary',
    'training.basics.adversary.Adversary.warn_of_harmless_defaults',
    'training.diagnoses.after_run.tolerance_warnings',
    'training.measurement.cluster.overbooking.Overbooking.round_counted',
    'training.diagnoses.split_overlay.SplitOverlay.after_scoring',
    'training.diagnoses.split_overlay.SplitOverlay.warnings',
    'training.declaration.run._attack_warnings',
    'training.diagnoses.during_run.ineffective_options',
    'training.diagnoses.during_run.summarize_inputs',
    'training.measurement.updates.step_size.StepSize.result',
]


@pytest.fixture
def lenient(monkeypatch):
    monkeypatch.delenv(STRICT_VARIABLE)


def run(out, **changes):
    with warnings.catch_warnings():
        warnings.simplefilter('ignore', bosphorus.BosphorusWarning)
        bosphorus.run(SCENARIO | changes, out=out, progress=False)
        [stored] = bosphorus.load(out).runs
    return stored


def failures(stored):
    summary = stored.summary
    pairs = zip(summary.get('warning_kinds', ()), summary.get('warnings', ()), strict=True)
    return [message for kind, message in pairs if kind == 'diagnosis_failed']


def fail(*_, **__):
    raise TypeError('Out of\norder')


@pytest.fixture(scope='module')
def intact(tmp_path_factory):
    return run(tmp_path_factory.mktemp('intact'))


@pytest.mark.usefixtures('lenient')
@pytest.mark.parametrize('step', STEPS_AFTER_A_RUN)
def test_the_run_is_stored_with_a_warning(step, intact, tmp_path):
    with mock.patch(f'bosphorus.simulator.{step}', fail):
        stored = run(tmp_path)
    [message] = failures(stored)
    assert 'test_failed_diagnosis.py:' in message
    assert 'TypeError: Out of order.' in message
    for key in ('status', 'rounds', 'test_loss', 'simulated_seconds', 'bytes'):
        assert stored.summary[key] == intact.summary[key]
    with (
        np.load(stored.folder / 'model.npz') as model,
        np.load(intact.folder / 'model.npz') as same,
    ):
        np.testing.assert_equal(dict(model), dict(same))


@pytest.mark.usefixtures('lenient', 'no_figures')
def test_the_report_shows_the_warning_if_every_step_fails(tmp_path, monkeypatch):
    for step in STEPS_AFTER_A_RUN:
        monkeypatch.setattr(f'bosphorus.simulator.{step}', fail)
    run(tmp_path / 'runs')
    page = bosphorus.load(tmp_path / 'runs').report(tmp_path / 'report')
    assert 'TypeError: Out of order.' in page.read_text(encoding='utf-8')


@pytest.mark.usefixtures('lenient')
@pytest.mark.parametrize('is_inherited', [False, True])
def test_a_built_in_hook_only_warns(is_inherited, tmp_path):
    built_in = KINDS.entry('gossip').function

    @wraps(built_in)
    def mine(experiment, **options):
        return built_in(experiment, **options)

    mine.__name__ = 'mine'
    training = {mine if is_inherited else 'gossip': {}}
    with mock.patch(
        'bosphorus.simulator.training.diagnoses.finished_run.FinishedRun.tallies', property(fail)
    ):
        stored = run(tmp_path, training=training)
    assert f'The diagnosis of {"mine" if is_inherited else "gossip"} (' in ' '.join(
        failures(stored)
    )


def serve(node, options):
    server = Server(node, options)
    for _ in node.rounds():
        updates = yield server.collect(model=node.model)
        node.apply((yield server.average(updates)))


def program(node):
    for _ in node.rounds():
        node.apply((yield node.all_reduce((yield node.contribution(node.model)))))


@pytest.mark.usefixtures('lenient')
@pytest.mark.parametrize(
    'training', [algorithm(diagnose=fail)(program), federated(RoundOptions, diagnose=fail)(serve)]
)
def test_the_hook_of_a_plugin_can_still_reject_a_run(training, tmp_path):
    with pytest.raises(bosphorus.BosphorusError, match=r'diagnosis.py:\d+: `diagnose` of '):
        run(tmp_path, training=training)


def test_the_failure_is_an_error_in_the_tests(tmp_path):
    with (
        mock.patch('bosphorus.simulator.runner.formulas', fail),
        pytest.raises(bosphorus.BosphorusError, match='TypeError'),
    ):
        run(tmp_path)


def test_the_failure_is_an_error_in_their_subprocesses():
    code = (
        "from bosphorus.simulator.signatures.guard import *\nwith warn_on_failure('check'): 1 / 0"
    )
    process = subprocess.run([sys.executable, '-c', code], capture_output=True, check=False)
    assert b'ZeroDivisionError' in process.stderr


@pytest.mark.usefixtures('lenient')
@pytest.mark.parametrize('request_type', [CannotResumeError, RestartNeededError, KeyboardInterrupt])
def test_a_request_to_restart_or_stop_is_not_a_failure(request_type):
    with pytest.raises(request_type), warn_on_failure('check'):
        raise request_type('Now.')


@pytest.mark.usefixtures('lenient')
def test_the_exception_of_a_signal_handler_is_not_a_failure():
    before = signal.signal(signal.SIGUSR1, fail)
    try:
        with pytest.raises(TypeError), warn_on_failure('check'):
            signal.raise_signal(signal.SIGUSR1)
    finally:
        signal.signal(signal.SIGUSR1, before)
