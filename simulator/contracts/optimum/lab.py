"""Run scenarios on the known problem, and keep only what the checks read."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from math import log
from pathlib import Path
from shutil import rmtree
from tempfile import TemporaryDirectory
from typing import Any

import numpy as np

from bosphorus.simulator.contracts.optimum.features import QUICK, Feature, set_up
from bosphorus.simulator.contracts.optimum.problem import Weights
from bosphorus.simulator.contracts.optimum.setup import Setup, Subject
from bosphorus.simulator.contracts.runs import run_spec
from bosphorus.simulator.diagnostics.errors import ScenarioError
from bosphorus.simulator.diagnostics.messages import kind_of
from bosphorus.simulator.diagnostics.notices import collect_warnings
from bosphorus.simulator.keys.document import Node
from bosphorus.simulator.recording.folder import reason
from bosphorus.simulator.scenario import RunSpec
from bosphorus.simulator.scenario.checks import check
from bosphorus.simulator.scenario.reading.expand import expand

PROBE_TRAVEL = 0.1


@dataclass(frozen=True)
class Outcome:
    """The result of one run.

    Attributes
    ----------
    refusal, failure : str
        Why the scenario was rejected, or why the run did not finish.
    warnings : mapping of str to str
        One warning per kind.
    model : mapping of str to array
        The arrays of the stored model.
    """

    refusal: str = ''
    failure: str = ''
    warnings: Mapping[str, str] = field(default_factory=dict)
    summary: Mapping[str, Any] = field(default_factory=dict)
    model: Mapping[str, Weights] = field(default_factory=dict)


class Lab:
    """Runs setups in *folder*. Only the last run's files are kept, in `last_run`."""

    def __init__(self, folder: Path, seed: int = 0) -> None:
        self.folder = folder
        self.seed = seed
        self.last_run = folder / 'run'
        self._gains: dict[Subject, float] = {}

    def run(self, setup: Setup) -> Outcome:
        """Run the scenario of *setup*."""
        rmtree(self.last_run, ignore_errors=True)
        with collect_warnings(propagate=False) as messages:
            try:
                summary = run_spec(self._load(setup), self.last_run)
            except ScenarioError as error:
                return Outcome(refusal=error.messages)
            except Exception as error:  # noqa: BLE001  # third-party code can raise anything
                return Outcome(failure=reason(error))
        warnings = {kind_of(message): str(message) for message in messages}
        if summary['rounds'] < setup.rounds:
            failure = f'Only {summary["rounds"]} of {setup.rounds} rounds finished in time.'
            return Outcome(failure=failure, warnings=warnings)
        if not (self.last_run / 'model.npz').exists():
            return Outcome(failure='The run stored no model.', warnings=warnings)
        with np.load(self.last_run / 'model.npz') as model:
            return Outcome(warnings=warnings, summary=summary, model=dict(model))

    def rejects(self, subject: Subject, features: Collection[Feature]) -> bool:
        """Return whether the scenario of *subject* with *features* is rejected before it runs."""
        try:
            self._load(set_up(subject, features, QUICK))
        except ScenarioError:
            return True
        return False

    def _load(self, setup: Setup) -> RunSpec:
        [spec] = expand(as_document(setup.scenario(self.folder) | {'seed': self.seed}), (), check)
        return spec

    def calibrated(self, subject: Subject) -> Subject:
        """Return *subject* with its `gain`, which is measured if it is not known."""
        if subject.gain is not None:
            return subject
        if subject not in self._gains:
            self._gains[subject] = self._measure_gain(subject)
        return replace(subject, gain=self._gains[subject], is_measured=True)

    def _measure_gain(self, subject: Subject) -> float:
        """Measure how far a model moves from zero in a run with small steps."""
        setup = set_up(subject, (), QUICK)
        setup.travel = PROBE_TRAVEL
        setup.learning['model'] = {'linear': {'init': 'zeros'}}
        if not (model := self.run(setup).model):
            return 1.0
        progress = (
            setup.problem.prediction(model['parameters']).mean() / setup.problem.targets.mean()
        )
        return -log(1 - progress) / PROBE_TRAVEL if 0 < progress < 1 else 1.0


def as_document(value: Any) -> Node:
    """Convert plain data to a parsed scenario. Going through YAML would take a fifth of a run."""
    if isinstance(value, Mapping):
        return Node({str(key): as_document(child) for key, child in value.items()})
    return Node(list(map(as_document, value)) if isinstance(value, list) else value)


@contextmanager
def open_lab(seed: int = 0) -> Iterator[Lab]:
    """Return a `Lab` in a temporary folder."""
    with TemporaryDirectory() as folder:
        yield Lab(Path(folder), seed)
