"""Choose the rates that `--tune` tries: the given one times consecutive powers of two.

A best rate between two worse ones does not end the walk, because rates that destroy the model
score alike, and so do rates that hardly move it. The lowest rate must also be shown to be too low.
"""

from __future__ import annotations

from collections.abc import Sequence
from math import inf, isfinite, log2
from typing import TYPE_CHECKING, Any, Final

from pydantic import ValidationError

from bosphorus.simulator.keys.sections.search import Search
from bosphorus.simulator.keys.spelling import split_key
from bosphorus.simulator.results.learning_rates import WalkOutcome
from bosphorus.simulator.results.measures import measure_of
from bosphorus.simulator.scenario import RunSpec
from bosphorus.simulator.sweep.rates.runoff import select_finalists, select_tied

if TYPE_CHECKING:
    from bosphorus.simulator.sweep.search import Trial

MAX_FACTOR: Final = 1024
"""The largest ratio between a tried rate and the given one, in either direction."""

TYPICAL_RATES: Final = 5
"""The length of a walk that starts near the best rate, for estimates."""

_CLEAR_COST: Final = 1.2  # over the least cost; seeds alone cause smaller ratios
_CLEAR_LOSS: Final = 0.02  # fraction of the loss; a smaller gain is hardly training


class RateSearch(Search):
    """A search with one key, the learning rate, whose list of values grows."""

    given: float
    """The scenario's rate."""
    outcome: WalkOutcome | None = None
    """How the walk ended."""
    scores: tuple[dict[str, Any], ...] = ()
    """Each tried `lr` with its mean `value`, its `loss`, and its `seeds` and `failed` counts."""

    @property
    def key(self) -> str:
        """The dotted key of the learning rate."""
        return next(iter(self.over))

    def next_rate(self, ranked: Sequence[Trial]) -> float | None:
        """Return the rate to try after the *ranked* trials, or None if the walk has ended."""
        if _are_identical(ranked):
            return None
        low, high = self.given / MAX_FACTOR, self.given * MAX_FACTOR
        return next((rate for rate in self._open_ends(ranked) if low <= rate <= high), None)

    def finalists(self, ranked: Sequence[Trial]) -> list[Trial]:
        """Return the trials that need more seeds after the walk, or none if the choice is clear."""
        finalists = select_finalists(ranked)
        return finalists if len(finalists) > 1 and not self._failure(ranked) else []

    def conclude(self, ranked: Sequence[Trial]) -> tuple[Trial, RateSearch]:
        """Return the chosen trial of a search that has ended, and this search with its results."""
        failure = self._failure(ranked)
        chosen = min(ranked if failure else select_tied(ranked), key=self._distance)
        outcome = failure or ('by_loss' if chosen.figure is None else 'best')
        scores = tuple(
            {
                'lr': self._rate(trial),
                'value': trial.figure,
                'loss': trial.loss,
                'seeds': len(trial.per_seed),
                'failed': trial.failed,
            }
            for trial in sorted(ranked, key=self._rate)
        )
        over = {self.key: [score['lr'] for score in scores]}
        return chosen, self.model_copy(update={'over': over, 'outcome': outcome, 'scores': scores})

    def _rate(self, trial: Trial) -> float:
        return float(trial.values[self.key])

    def _distance(self, trial: Trial) -> float:
        """Return the number of doublings between a trial's rate and the given one."""
        return abs(log2(self._rate(trial) / self.given))

    def _failure(self, ranked: Sequence[Trial]) -> WalkOutcome | None:
        """Return the reason why a walk ended without a best rate, if it did."""
        if ranked[0].extra_seeds:  # only a successful walk has a runoff
            return None
        if _are_identical(ranked):
            return 'no_effect'
        return 'limit' if self._open_ends(ranked) else None

    def _open_ends(self, ranked: Sequence[Trial]) -> list[float]:
        """Return the next higher and the next lower rate, if a better one may lie that way."""
        best, by_rate = ranked[0], sorted(ranked, key=self._rate)
        lowest, highest = by_rate[0], by_rate[-1]
        if measure_of(str(self.by)).to_target and not best.failed:
            # The trials have stopped at the target, so their losses say little.
            goes_up = False
            goes_down = not lowest.failed and _cost(lowest) < _CLEAR_COST * _cost(best)
        else:
            goes_up = all(_loss(highest) < _loss(trial) for trial in by_rate[:-1])
            goes_down = not _starts_too_low(by_rate)
        rates = []
        if goes_up or (highest is best and _loss(best) < inf):
            rates.append(self._rate(highest) * 2)
        if goes_down or lowest is best:
            rates.append(self._rate(lowest) / 2)
        return [rate for rate in rates if accepts_rate(best.spec, self.key, rate)]


def accepts_rate(spec: RunSpec, key: str, rate: float) -> bool:
    """Return whether a rate is within the range that the run's optimizer declares."""
    try:
        spec.with_values({tuple(split_key(key)): rate})
    except ValidationError:
        return False
    return True


def _starts_too_low(by_rate: Sequence[Trial]) -> bool:
    """Return whether doubling the lowest rate reduces the loss, twice and with every seed.

    The losses of destroyed models are erratic, and hardly ever do that.
    """
    if len(by_rate) < 3:
        return False
    seeds = zip(*(map(_loss, trial.per_seed) for trial in by_rate[:3]), strict=True)
    is_falling = all(inf > first > second > third for first, second, third in seeds)
    least = min(map(_loss, by_rate))
    return is_falling and _loss(by_rate[0]) - least > _CLEAR_LOSS * abs(least)


def _are_identical(trials: Sequence[Trial]) -> bool:
    """Return whether the rate changed nothing, as when a program takes its own steps."""
    # With `keep: best`, all trials may end with the initial model; their batch losses still differ.
    results = {
        tuple(
            (run.figure, run.loss, (run.summary or {}).get('train_loss')) for run in trial.per_seed
        )
        for trial in trials
    }
    has_diverged = any('diverged' in (run.summary or {}) for run in trials[0].per_seed)
    return len(results) == 1 and _loss(trials[0]) < inf and not has_diverged


def _loss(trial: Trial) -> float:
    loss = trial.loss
    return loss if loss is not None and isfinite(loss) else inf


def _cost(trial: Trial) -> float:
    return inf if trial.figure is None else trial.figure
