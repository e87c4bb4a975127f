"""Warn if gossip that weights peers by their samples misses the weighted mean."""

from __future__ import annotations

from typing import Any

import numpy as np

from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training.basics.overlays.mixing import uses_weights
from bosphorus.simulator.training.basics.overlays.neighbors import first_round
from bosphorus.simulator.training.basics.overlays.weight_checks import weights_of
from bosphorus.simulator.training.diagnoses.finished_run import FinishedRun

MAX_MISPLACED_WEIGHT = 0.1  # total variation distance from the sample-weighted objective


def warn_of_sample_weights(
    run: FinishedRun, *, protocol: Choice, overlay: Choice | None, aggregation: Choice, **_: Any
) -> None:
    """Warn if `weights: samples` misses the sample-weighted mean of non-IID peers.

    In the consensus, a peer counts with its samples times those of its whole neighborhood.
    """
    if weights_of(protocol) != 'samples' or not uses_weights(aggregation) or not run.is_non_iid:
        return
    near = first_round(run.info, overlay)
    sizes = np.array(run.shard_sizes, float)
    weights = sizes * [sizes[[peer, *near.sources(peer)]].sum() for peer in range(len(sizes))]
    misplaced = np.abs(weights / weights.sum() - sizes / sizes.sum()).sum() / 2
    if misplaced > MAX_MISPLACED_WEIGHT:
        warn(
            f'On this graph, `weights: samples` moves {misplaced:.0%} of the weight to peers whose '
            'neighborhoods hold more data. The peers hold non-IID data, so gossip can settle away '
            'from the sample-weighted optimum. Use a denser `overlay`, or remove `weights`.',
            kind='biased_objective',
        )
