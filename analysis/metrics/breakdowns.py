"""The breakdowns of time, traffic and memory that the run of a parallel plan stores."""

from __future__ import annotations

from typing import Final

import numpy as np

from bosphorus.analysis.groups import Group

STEP_LABELS: Final = {
    'compute': 'compute',
    'slow_gpus': 'slow GPUs',
    'optimizer': 'optimizer',
    'bubble': 'pipeline bubble',
    'imbalance': 'unequal stages',
    'tensor': 'tensor-parallel communication',
    'pipeline': 'pipeline communication',
    'data': 'data-parallel communication',
    'context': 'context-parallel communication',
    'expert': 'expert all-to-all',
    'left_out': 'workers left out of rounds',
    'outside': 'inter-worker synchronization and faults',
}


def mean_parts(group: Group, key: str) -> dict[str, float]:
    """Return a group's mean breakdown of step time, traffic, memory or total time.

    *key* is `step`, `step_bytes`, `memory` or `seconds`. Runs without that breakdown are ignored.
    """
    section = 'checkpoints' if key == 'seconds' else 'parallelism'
    sections = [run.summary.get(section) or {} for run in group.runs]
    preferred = 'step_by_cause' if key == 'step' else key  # only runs that lost time have it
    runs = [parts for values in sections if (parts := values.get(preferred) or values.get(key))]
    names = dict.fromkeys(name for parts in runs for name in parts)
    return {name: float(np.mean([parts.get(name, 0.0) for parts in runs])) for name in names}
