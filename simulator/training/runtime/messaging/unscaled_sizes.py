"""Warn if a user's program declares message sizes that `simulate_as` does not scale."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import fields
from functools import cached_property
from typing import Any

from bosphorus.simulator.diagnostics.messages import Diagnostic
from bosphorus.simulator.training.basics.run_info import RunInfo
from bosphorus.simulator.training.experiment import Experiment

MAX_CONTROL_BYTES = 64  # a hash or a few numbers, which do not grow with the model


class _WatchedInfo(RunInfo):
    """A `RunInfo` that records whether its `scale` was read."""

    is_scale_read = False

    def __getattribute__(self, name: str) -> Any:
        if name == 'scale':
            self.is_scale_read = True
        return super().__getattribute__(name)


class UnscaledSizes:
    """Records the `size` of messages. A program that reads `node.info.scale` scales its own."""

    def __init__(self, experiment: Experiment):
        self._experiment = experiment
        self._is_checked = experiment.has_custom_programs and experiment.scale.is_proxy
        self._kinds: set[str] = set()

    @cached_property
    def info(self) -> RunInfo:
        """The value of `Node.info`."""
        info = self._experiment.info
        if not self._is_checked:
            return info
        return _WatchedInfo(**{field.name: getattr(info, field.name) for field in fields(info)})

    def record(self, kind: str, size: float) -> None:
        """Record a declared *size*, which is negative if `reply_with_size` shrinks a reply."""
        if self._is_checked and abs(size) > MAX_CONTROL_BYTES:
            self._kinds.add(kind)

    def warnings(self) -> Iterator[str]:
        """Yield a warning if the program has declared sizes without knowing the scale."""
        if self._kinds and isinstance(self.info, _WatchedInfo) and not self.info.is_scale_read:
            yield Diagnostic(
                f'The `size` of the message {min(self._kinds)!r} is charged as given, although '
                '`learning.simulate_as` multiplies the length of vectors by '
                f'{self._experiment.scale.parameters:,.6g}. If the content grows with the model, '
                'multiply `size` by `node.info.scale.parameters`. Otherwise send it as `bytes`, '
                'such as `array.tobytes()`, without `size`.',
                'approximate_costs',
            )
