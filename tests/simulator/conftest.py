"""Fixtures for all tests of the simulator."""

import hashlib
from pathlib import Path

import numpy as np
import pytest


@pytest.fixture
def rng():
    """Return a new generator. A shared one would make a test's inputs depend on earlier tests."""
    return np.random.default_rng(0)


@pytest.fixture
def no_optimum_features(monkeypatch):
    """Make `bosphorus check` test an algorithm's optimum once, and not again with each feature.

    For an algorithm that declares no objective, those long runs cannot fail the check.
    """
    monkeypatch.setattr('bosphorus.simulator.contracts.optimum.findings.FEATURES', {})


@pytest.fixture(scope='module')
def baselines():
    """Keep the results of `run_once` until the end of a test file."""
    return {}


@pytest.fixture
def run_once(baselines, request):
    """Return a function that calls another, and shares the result between a test's cases."""

    def call(function, *arguments, **options):
        key = repr((request.node.originalname, function.__name__, arguments, options))
        if key not in baselines:
            baselines[key] = function(*arguments, **options)
        return baselines[key]

    return call


@pytest.fixture(scope='session')
def digests():
    """Return the sha256 of every file under a folder, by its path in there."""

    def digests(folder):
        return {
            str(path.relative_to(folder)): hashlib.sha256(path.read_bytes()).hexdigest()
            for path in sorted(folder.rglob('*'))
            if path.is_file()
        }

    return digests


@pytest.fixture(scope='session')
def lasting(digests):
    """Like `digests`, but without the files that depend on the machine's speed.

    Some contain wall-clock times, and snapshots exist only if a run was slow enough.
    """
    timed = {'manifest.json', 'summary.json', 'summary.csv'}
    snapshots = {'resume.db', '.snapshots', '.trainings'}

    def lasting(folder):
        return {
            path: digest
            for path, digest in digests(folder).items()
            if Path(path).name not in timed and snapshots.isdisjoint(Path(path).parts)
        }

    return lasting
