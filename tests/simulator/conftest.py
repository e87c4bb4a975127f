"""Fixtures for all tests of the simulator."""

import hashlib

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
def lasting():
    """Return a function that maps the files under a folder to their sha256.

    It leaves out what depends on the machine's speed: files with wall-clock times, and snapshots,
    which exist only if a run was slow enough.
    """
    timed = {'manifest.json', 'summary.json', 'summary.csv'}
    snapshots = {'resume.db', '.snapshots', '.trainings'}

    def lasting(folder):
        names = (path.relative_to(folder) for path in sorted(folder.rglob('*')) if path.is_file())
        return {
            str(name): hashlib.sha256((folder / name).read_bytes()).hexdigest()
            for name in names
            if name.name not in timed and snapshots.isdisjoint(name.parts)
        }

    return lasting
