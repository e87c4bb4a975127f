"""The hooks through which a run is observed, and the order in which its monitors are called."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import TYPE_CHECKING, Any

from bosphorus.simulator.signatures.guard import warn_on_failure

if TYPE_CHECKING:
    from bosphorus.simulator.training.lazy.vectors import Contribution, Vector
    from bosphorus.simulator.training.nodes.state import NodeState


class Monitor:
    """Observes a run. A round calls the hooks in the order in which they are defined here.

    Only algorithms that are made of node programs call `before_scoring`, `after_scoring`,
    `rounds_skipped` and `rolled_back`.

    Attributes
    ----------
    guarded_task : str
        If the monitor only prepares warnings, a name for that task. Its failure is then a warning.
    """

    guarded_task = ''

    def before_scoring(self, models: Sequence[Vector], /) -> None:
        """Observe the nodes' *models* at the end of a round that has not been counted yet."""

    def round_counted(self) -> None:
        """Observe the run after its rounds, steps and samples have been counted."""

    def tested(self) -> None:
        """Add metrics to each test of the model, including the checks for a target."""

    def evaluated(self) -> None:
        """Add metrics to each scheduled evaluation, after its test and validation."""

    def after_scoring(self, contributions: Sequence[Contribution], /) -> None:
        """Observe the *contributions* that a round has used, after its evaluation."""

    def rounds_skipped(self, seconds: float, /) -> None:
        """Observe that rounds have been counted which take the next *seconds*."""

    def rolled_back(self, round_: int, node: NodeState | None, /) -> None:
        """Observe that *node*, or every node if it is None, has lost its work from *round_* on."""

    def finished(self) -> None:
        """Observe the model that the run ends with, once, after the last evaluation.

        The summary has already been collected, so a value that is added to it here is lost. Record
        final values in `evaluated`.
        """


class Hooks:
    """For each hook of `Monitor`, the methods that implement it, in the order of the monitors."""

    def __init__(self) -> None:
        self.before_scoring: list[Callable[[Sequence[Vector]], None]] = []
        self.round_counted: list[Callable[[], None]] = []
        self.tested: list[Callable[[], None]] = []
        self.evaluated: list[Callable[[], None]] = []
        self.after_scoring: list[Callable[[Sequence[Contribution]], None]] = []
        self.rounds_skipped: list[Callable[[float], None]] = []
        self.rolled_back: list[Callable[[int, NodeState | None], None]] = []
        self.finished: list[Callable[[], None]] = []

    def add(self, monitors: Iterable[Monitor | None]) -> None:
        """Append the hooks of *monitors*. None stands for a monitor that this run does not need."""
        for monitor in filter(None, monitors):
            for name, methods in vars(self).items():
                if getattr(type(monitor), name) is not getattr(Monitor, name):
                    method = getattr(monitor, name)
                    task = monitor.guarded_task
                    methods.append(_guarded(method, task) if task else method)


def _guarded(method: Callable[..., None], task: str) -> Callable[..., None]:
    def call(*arguments: Any) -> None:
        try:
            method(*arguments)
        except Exception:  # entering the guard in every round would slow down small runs
            with warn_on_failure(task):
                raise

    return call
