"""Follow the training loss of a run, to notice setbacks and divergence."""

from __future__ import annotations

from collections.abc import Sequence

from bosphorus.simulator.diagnostics.notices import warn

DIVERGED_LOSS = 1e15  # a loss that overflows float32 within a few steps
HIDDEN_RATIO = 1e6  # by which the test loss must be lower for the divergence to go unnoticed
EXPLODED_RATIO = 100  # of a round's mean training loss to that of the first round
MAX_LOST_PROGRESS = 0.1  # fraction of the decrease from the first training loss to the lowest
SMOOTHING = 0.1  # weight of the latest round in the moving average of the training loss


class LossTrend:
    """Follows the mean training loss of each round, to detect a setback.

    Examples
    --------
    >>> trend = LossTrend()
    >>> for loss in [2.3] + [0.3, 0.7] * 50:
    ...     trend.record(loss)
    >>> trend.has_setback
    False
    >>> for loss in [2.3] * 3:
    ...     trend.record(loss)
    >>> trend.has_setback
    True
    """

    def __init__(self) -> None:
        self._first = 0.0
        self._average = 0.0
        self._lowest = 0.0
        self._has_exploded = False

    def record(self, loss: float) -> None:
        """Record the mean training loss of a round."""
        if not self._first:
            self._first = self._average = self._lowest = loss
        self._average += SMOOTHING * (loss - self._average)
        self._lowest = min(self._lowest, self._average)
        self._has_exploded |= not loss <= EXPLODED_RATIO * abs(self._first)  # also true for NaN

    @property
    def has_halved(self) -> bool:
        """Whether the loss is now at most half of the first one."""
        return self._first - self._average >= abs(self._first) / 2

    @property
    def has_setback(self) -> bool:
        """Whether the loss has ever exploded, or has now doubled or lost a part of its progress."""
        progress = self._first - self._lowest
        max_rise = min(MAX_LOST_PROGRESS * progress, abs(self._lowest))
        return self._has_exploded or self._average - self._lowest > max_rise


class DivergedUpdates:
    """Counts the honest workers' updates whose training loss diverged."""

    def __init__(self) -> None:
        self._updates = 0
        self._diverged = 0
        self._first_round = 0

    def record(self, round_: int, losses: Sequence[float]) -> None:
        """Record the training losses of the updates that were used in a round."""
        self._updates += len(losses)
        if not sum(losses) < DIVERGED_LOSS:  # also true for NaN
            self._diverged += sum(not loss < DIVERGED_LOSS for loss in losses)
            self._first_round = self._first_round or round_

    def warn_if_hidden(self, test_loss: float) -> None:
        """Warn if updates have diverged, but the final *test_loss* does not show it."""
        if self._diverged and test_loss < DIVERGED_LOSS / HIDDEN_RATIO:
            warn(
                f'Local training diverged in {self._diverged:,} of {self._updates:,} honest '
                f'updates, first in round {self._first_round}. The model stayed finite only '
                'because these updates were discarded or clipped. Reduce the learning rate.',
                kind='diverged_updates',
            )
