"""Checkpoint and restart settings for crash recovery."""

from __future__ import annotations

from typing import NamedTuple


class Checkpointing(NamedTuple):
    """The settings in the `checkpoint` section of a scenario, with times in seconds.

    Attributes
    ----------
    seconds, steps : optional
        The training time or the number of steps between checkpoints. If neither is set, Young's
        optimal interval is used.
    """

    save: float
    restart: float = 0.0
    spare_nodes: int = 0
    seconds: float | None = None
    steps: int | None = None

    def interval(self, failure_rate: float) -> float:
        """Return the training time between checkpoints, in seconds.

        *failure_rate* is the number of failures per second in the whole cluster. The result is
        infinite if the checkpoint interval is specified in steps.

        Examples
        --------
        >>> Checkpointing(save=50.0).interval(1e-4)
        1000.0
        """
        if self.seconds is not None:
            return self.seconds
        if self.steps is not None or not failure_rate:
            return float('inf')
        return float((2 * self.save / failure_rate) ** 0.5)
