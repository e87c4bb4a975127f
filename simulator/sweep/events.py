"""What the callbacks of a sweep receive."""

from __future__ import annotations

from dataclasses import dataclass, field
from pathlib import Path
from typing import Any


@dataclass(frozen=True)
class EvaluationEvent:
    """One evaluation of a run, as passed to the `callbacks` of `run`.

    Callbacks run in the calling process, one at a time, so a slow callback slows the runs down.
    Each run's evaluations arrive in order from round 0, also if the run is resumed or extended.
    Those of parallel runs interleave. If a run restarts within the call and gives other values,
    `index` goes back to the first evaluation that differs. A reused run that was stored with
    ``record.metrics: false`` has no evaluations.

    Attributes
    ----------
    run_id, scenario, variant : str
        *variant* is '' in a scenario without variants.
    seed : int
    vary : dict
        The values of the varied keys, without the seed.
    folder : Path
        The run's folder.
    settings : dict
        The run's scenario, with all defaults filled in.
    index : int
        The number of earlier evaluations in the run.
    round : int
        Completed rounds; 0 for the initial model.
    simulated_seconds, epochs : float
    metrics : dict of str to float
        `test_loss`, `bytes` and `messages`, and the latest value of every other run-level metric
        that was recorded since the previous evaluation, such as `test_accuracy` and `train_loss`.
    reused : bool
        Whether the run was already finished, and the values were read from its folder.
    """

    run_id: str
    scenario: str
    variant: str
    seed: int
    vary: dict[str, Any]
    folder: Path
    settings: dict[str, Any] = field(repr=False)
    index: int
    round: int
    simulated_seconds: float
    epochs: float
    metrics: dict[str, float]
    reused: bool
