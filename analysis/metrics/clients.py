"""Per-client results of a federated run."""

from __future__ import annotations

from collections.abc import Iterable

import numpy as np
import pandas as pd
import pyarrow.compute as pc
from numpy.typing import NDArray

from bosphorus.analysis.groups import Group
from bosphorus.analysis.metrics.cache import once
from bosphorus.analysis.reading.load import Run, at


def _rows(run: Run, metric: str) -> pd.DataFrame:
    return run.table('metrics', ['device', 'value'], where=pc.field('metric') == metric)


@once
def client_accuracies(run: Run) -> NDArray[np.float64]:
    """Return the final accuracy of each honest client."""
    return _rows(run, 'client_accuracy')['value'].to_numpy(float)


@once
def updates_per_client(run: Run) -> NDArray[np.float64]:
    """Return the number of updates that the server used from each client, in ascending order."""
    used = _rows(run, 'update_used').groupby('device')['value'].sum().to_numpy(float)
    never_selected = np.zeros(max(0, run.summary['clients'] - len(used)))
    return np.concatenate([never_selected, np.sort(used)])


def epsilon_of(group: Group) -> float | None:
    """Return a group's final privacy budget (epsilon), averaged over seeds.

    Returns None if any run does not report it.
    """
    epsilons = [run.summary.get('epsilon') for run in group.runs]
    return None if None in epsilons else float(np.mean(np.array(epsilons, dtype=float)))


def deltas(groups: Iterable[Group]) -> list[float]:
    """Return the distinct differential privacy deltas used by *groups*, in ascending order.

    A custom algorithm that reports epsilon without the `privacy` option has no known delta.
    """
    values = set[float]()
    for group in groups:
        training = group.first.scenario.get('training')
        if epsilon_of(group) is not None and isinstance(training, dict):
            settings = (at(options, 'privacy.delta') for options in training.values())
            values.update(float(delta) for delta in settings if isinstance(delta, int | float))
    return sorted(values)


@once
def label_counts(run: Run) -> pd.DataFrame:
    """Return the number of training samples per node (row) and class (column).

    At most 100 evenly spaced workers are included.
    """
    labels = run.summary.get('client_labels') or {}
    return pd.DataFrame(labels.get('counts'), index=labels.get('nodes'))
