"""Name the first node that sent a non-finite value, if a user's algorithm diverges.

Checking every message would slow down all runs. A run that has diverged is therefore repeated with
the check, which it can be because it is deterministic.
"""

from __future__ import annotations

from functools import partial
from typing import Any, NamedTuple

import numpy as np

from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.training.basics.usage import Usage
from bosphorus.simulator.training.experiment import Experiment
from bosphorus.simulator.training.lazy.vectors import DONE, FUSED, Vector
from bosphorus.simulator.training.measurement.monitors import Monitor
from bosphorus.simulator.training.nodes.state import NodeState

MAX_REPEATED_FLOPS = 1e12  # about a minute on one core
MAX_DELAY = 100  # rounds after which a vector that nothing has evaluated is released


class SentValue(NamedTuple):
    """A vector or array, with a description of its message and the run's round at that time."""

    value: Any
    description: str
    round: int


class DivergenceTrace(Monitor):
    """Repeats a run that has diverged, and then checks what its nodes send."""

    def __init__(self, experiment: Experiment, usage: Usage):
        self._experiment = experiment
        self._board = experiment.scoreboard
        self._usage = usage
        self.is_tracing = 'divergence' in usage.features
        self._unchecked: list[SentValue] = []
        self._first = ''
        self._has_diverged = False

    def record(self, node: NodeState, name: str, value: Any) -> None:
        """Record a value that *node* sends."""
        is_array = isinstance(value, np.ndarray) and value.dtype.kind == 'f'
        if (is_array or type(value) is Vector) and not (self._first or self._has_diverged):
            sender = f'Byzantine {node}' if node.byzantine else str(node)
            value = value.copy() if is_array else value
            self._unchecked.append(SentValue(value, f'{sender}, in `{name}`', self._board.rounds))

    def round_counted(self) -> None:
        """Check the values that the run has evaluated. Doing so earlier could change an attack."""
        waiting = []
        for sent in self._unchecked:
            if type(sent.value) is Vector:
                if sent.value.status not in (DONE, FUSED):
                    if self._board.rounds - sent.round < MAX_DELAY:
                        waiting.append(sent)
                    continue
                sent.value.graph.settle((sent.value,))
            if not self._board.observe(partial(_is_finite, sent.value)):
                self._first = sent.description  # unless one of those that are waiting precedes it
                break
        self._unchecked = waiting

    def tested(self) -> None:
        """At the first test of a non-finite model, repeat the run or report the sender."""
        if self._has_diverged or 'diverged' not in self._board.metrics:
            return
        self._has_diverged = True
        flops = 3 * self._experiment.learning.model.forward_flops * self._board.samples
        if self.is_tracing:
            self.round_counted()
            self._unchecked = []
            self._warn()
        elif self._experiment.can_restart and flops <= MAX_REPEATED_FLOPS:
            self._usage.observe('divergence')
            self._usage.restart()

    def _warn(self) -> None:
        cause = f'by round {self._board.rounds:,}, before any program sent a non-finite value'
        if self._first:
            cause = f'and the first non-finite value was sent by {self._first}'
        warn(
            f'Training diverged {cause}. Check the arithmetic before that point, or reduce the '
            'learning rate.',
            kind='non_finite_value',
        )


def _is_finite(value: Any) -> bool:
    return bool(np.isfinite(value.value if type(value) is Vector else value).all())
