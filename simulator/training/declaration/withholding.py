"""Declare how many workers can withhold their messages in algorithms with a `timeout`."""

from __future__ import annotations

from typing import Any

from bosphorus.simulator.training.basics.run_info import RunInfo


def _tolerates_withheld(_: RunInfo, *, timeout: float | None = None, **__: Any) -> int | None:
    return 0 if timeout is None else None


WAITS_UNTIL_TIMEOUT: dict[str, Any] = {
    'tolerates_withheld': _tolerates_withheld,
    'if_withheld': lambda **_: 'Set `timeout`.',
}
"""The properties of an algorithm that waits for every sender unless `timeout` is set."""
