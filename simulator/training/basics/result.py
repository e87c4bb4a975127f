"""The result of a run, from which its summary and the last entries of its manifest are made."""

from __future__ import annotations

from collections import ChainMap
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from bosphorus.simulator.diagnostics.notices import summarize_warnings

WARNINGS_KEY = 'warnings'  # in the dictionary that an algorithm returns
NOTE_KEYS = ('promises', 'default_aggregation')  # an algorithm returns them for the manifest


@dataclass
class RunResult:
    """Everything that a finished run reports. Each stage fills its own fields, in any order.

    Attributes
    ----------
    metrics : dict
        The metrics of the training algorithm.
    warnings : list of str
    notes : dict
        Entries for the manifest.
    measured : dict
        The built-in scores of the model, and the costs of the run.
    estimates : dict
        What the cost model adds, such as the peak memory and the expected error of the times.
    user_metrics : dict
        The metrics of a `Trainable`, and those in `evaluate.also`.
    predictions : dict
        The closed-form time and traffic, with their formulas.
    """

    metrics: dict[str, Any] = field(default_factory=dict)
    warnings: list[str] = field(default_factory=list)
    notes: dict[str, Any] = field(default_factory=dict)
    measured: dict[str, Any] = field(default_factory=dict)
    estimates: dict[str, Any] = field(default_factory=dict)
    user_metrics: dict[str, Any] = field(default_factory=dict)
    predictions: dict[str, Any] = field(default_factory=dict)

    @classmethod
    def from_algorithm_output(cls, output: Mapping[str, Any] | None) -> RunResult:
        """Read the dictionary that a training algorithm returns.

        Examples
        --------
        >>> result = RunResult.from_algorithm_output({'updates': 3, 'warnings': 'Mind the step.'})
        >>> result.metrics, result.warnings
        ({'updates': 3}, ['Mind the step.'])
        """
        metrics = dict(output or {})
        warnings = metrics.pop(WARNINGS_KEY, None) or ()
        notes = {key: metrics.pop(key) for key in NOTE_KEYS if key in metrics}
        return cls(metrics, [warnings] if isinstance(warnings, str) else [*warnings], notes)

    def as_algorithm_output(self) -> dict[str, Any]:
        """Return the dictionary that callers of an algorithm get, such as a plug-in's wrapper."""
        return self.metrics | {WARNINGS_KEY: self.warnings} | self.notes

    @property
    def builtin_metrics(self) -> ChainMap[str, Any]:
        """One view of the algorithm's metrics, the measurements and the estimates, by priority."""
        return ChainMap(self.metrics, self.measured, self.estimates)

    def summary(self) -> dict[str, Any]:
        """Return the run's summary. A user's metric replaces a built-in entry of the same name."""
        warnings = summarize_warnings(self.warnings)
        return {**warnings, **self.builtin_metrics, **self.user_metrics, **self.predictions}
