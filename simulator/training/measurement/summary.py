"""Accumulate metrics for the run summary."""

from __future__ import annotations

from typing import Any

from bosphorus.simulator.training.measurement.counters import Counters


class Summary:
    """Accumulates the values, means and counters that are reported in a run's summary."""

    def __init__(self) -> None:
        self.values: dict[str, Any] = {}
        self.sums: dict[str, tuple[float, int]] = {}  # total and count of each mean
        self.byzantine_sums: dict[str, tuple[float, int]] = {}
        self.expected: set[str] = set()  # means that are None if they never get a value
        self.computed_samples = 0  # by workers, whether or not the results were used
        self.counters = Counters()

    def average(self, name: str, value: float) -> None:
        """Add *value* to the running mean called *name*."""
        self.pool(name, value, 1)

    def average_byzantine(self, name: str, value: float) -> None:
        """Like `average`, for a value that counts only if no honest node has one."""
        total, count = self.byzantine_sums.get(name, (0.0, 0))
        self.byzantine_sums[name] = total + value, count + 1

    def honest_metrics(self) -> list[str]:
        """Return the names of the metrics whose means leave out values of Byzantine nodes."""
        return [key.removeprefix('mean_') for key in self.byzantine_sums if key in self.sums]

    def pool(self, name: str, total: float, count: int) -> None:
        """Update the running mean called *name* with *count* values whose sum is *total*."""
        if count:
            previous_total, previous_count = self.sums.get(name, (0.0, 0))
            self.sums[name] = previous_total + total, previous_count + count

    def result(self) -> dict[str, Any]:
        """Return all accumulated metrics as a dictionary."""
        sums = self.byzantine_sums | self.sums
        means = {name: total / count for name, (total, count) in sums.items()}
        return dict.fromkeys(sorted(self.expected - means.keys())) | means | self.values
