"""Per-client results of a federated run."""

from __future__ import annotations

import numpy as np
import pandas as pd
import pyarrow.compute as pc
from numpy.typing import NDArray

from analysis.load import Run
from analysis.metrics.memory import once

__all__ = ['client_accuracies', 'label_counts', 'updates_per_client']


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


def label_counts(run: Run) -> pd.DataFrame:
    """Return the number of training samples per client (row) and class (column).

    At most 100 evenly spaced clients are included.
    """
    labels = run.summary.get('client_labels') or {}
    return pd.DataFrame(labels.get('counts'), index=labels.get('clients'))
