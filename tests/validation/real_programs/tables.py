"""The measured tables, and the conventions that measuring and simulating share."""

from pathlib import Path

import numpy as np
import pandas as pd

FOLDER = Path(__file__).parent
RESULTS = ['measured', 'low', 'high', 'stalled', 'sent', 'round_seconds']
WITH_SERVER = ('bsp', 'asp', 'backup')
BACKUP_WORKERS = 2
SLOW_MBPS = 10  # of host 1 in the layout `slow_link`
SEGMENT_BYTES = 32768  # of `segmented_ring`
MPI_CALLS = 4  # the first is a warm-up
DDP_LAYERS = 16
DDP_WIDTH = 128
BIN_NS = 131_072_000  # for link rates; a multiple of the bins in the simulator's traces
STATISTICS = {'mean': np.mean, 'deviation': np.std, 'p99': lambda values: np.quantile(values, 0.99)}


def read_rows(name):
    """Return a table, indexed by the comma-separated settings that begin each of its lines."""
    path = FOLDER / f'{name}.csv'
    settings = settings_of(pd.read_csv(path, dtype=str, keep_default_na=False))
    return pd.read_csv(path, keep_default_na=False).set_axis(settings.agg(','.join, axis=1))


def settings_of(rows):
    """Return the columns that describe what was run."""
    return rows.drop(columns=RESULTS, errors='ignore')


def host_count(row):
    """Return the number of hosts of a training program. A server is the last."""
    return row.workers + (row.program in WITH_SERVER)


def fault_phases(row):
    """Return the evenly spaced fractions of a round at which the faults of a row begin."""
    count = 4 if row.fault_seconds < 10 else 2
    return (np.arange(count) + 0.5) / count
