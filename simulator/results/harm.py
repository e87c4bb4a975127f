"""Compare the scores by which an attack's harm is measured."""

from __future__ import annotations

from collections.abc import Mapping
from math import isfinite


def main_score(scores: Mapping[str, float | None]) -> str:
    """Return the key of the accuracy, or that of the loss if the task has no accuracy."""
    accuracy = scores.get('test_accuracy')
    return 'test_accuracy' if accuracy is not None and isfinite(accuracy) else 'test_loss'


def is_worse(key: str, value: float | None, reference: float | None, margin: float) -> bool:
    """Return whether a score has diverged, or is worse than a finite *reference* by *margin*.

    The margin is relative for the loss.

    Examples
    --------
    >>> is_worse('test_accuracy', 0.85, 0.9, 0.02), is_worse('test_loss', 10.1, 10.0, 0.02)
    (True, False)
    """
    if reference is None or not isfinite(reference):
        return False
    if value is None or not isfinite(value):
        return True
    harm = reference - value if key == 'test_accuracy' else value - reference
    return harm > margin * (abs(reference) if key == 'test_loss' else 1.0)
