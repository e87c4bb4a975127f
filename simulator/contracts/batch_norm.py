"""Try a training algorithm on a model with batch normalization."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import numpy as np

from bosphorus.simulator.assembly.experiment import build_learning
from bosphorus.simulator.assembly.model_files import MODEL, read_model
from bosphorus.simulator.assembly.setup import build_setup
from bosphorus.simulator.contracts.check import Finding
from bosphorus.simulator.contracts.runs import AS_IT_IS, run_spec, scenario_with, without_defaults
from bosphorus.simulator.diagnostics.errors import ScenarioError
from bosphorus.simulator.diagnostics.notices import stored_warnings
from bosphorus.simulator.recording.folder import reason
from bosphorus.simulator.scenario import RunSpec, load_text
from bosphorus.simulator.scenario.spec import to_yaml
from bosphorus.simulator.signatures import Choice

LEARNING = {
    'model': {'mlp': {'hidden': [8], 'batch_norm': True}},
    'optimizer': {'sgd': {'lr': 0.02}},  # so that the statistics can keep up with the weights
}
ROUNDS = 24  # with one batch per round, 8 % of the initial statistics remain
MAX_ERROR = 0.5  # relative to that of the initial statistics


def batch_norm_finding(
    kind: str, choice: Choice, required: Mapping[str, Any] = AS_IT_IS
) -> Finding:
    """Report whether the final running statistics fit the final weights.

    *required* holds the algorithm's own `learning` settings. A problem is only a note, because an
    algorithm need not support such models.
    """
    scenario = scenario_with(kind, without_defaults(choice), {**LEARNING, **required})
    try:
        [spec] = load_text(to_yaml(scenario | {'stop': {'rounds': ROUNDS}}), 'trial')
        problem = _problem(spec)
    except Exception as error:  # noqa: BLE001  # third-party code can raise anything
        problem = error.messages if isinstance(error, ScenarioError) else reason(error)
    if problem:
        return Finding('note', f'batch norm: {problem}')
    return Finding('ok', 'With batch norm, the running statistics follow the model.')


def _problem(spec: RunSpec) -> str:
    with TemporaryDirectory() as folder:
        summary = run_spec(spec, Path(folder, 'run'))
        saved = read_model(Path(folder, 'run', MODEL), with_personal_models=True)
    for text in stored_warnings(summary):
        if text.kind == 'detached_statistics':
            return text
    parameters = saved.get('scored_parameters', saved['parameters'][None])[:1]
    statistics = saved.get('scored_statistics', saved['statistics'][None])[0]
    learning = build_learning(build_setup(spec.scenario))
    assert learning is not None  # noqa: S101 - the scenario has that section
    model = learning.model
    train = learning.data.train
    exact = model.losses_and_gradients(
        parameters, train.inputs[None], train.targets[None]
    ).statistics
    error = np.linalg.norm(statistics - exact) / np.linalg.norm(model.statistics - exact)
    if error <= MAX_ERROR:
        return ''
    return (
        f'After {ROUNDS} rounds, the running statistics have {error:.0%} of their initial error, '
        'so test scores can be too low. If the program rebuilds an update from arrays, attach them '
        'with `step.with_statistics(update)`.'
    )
