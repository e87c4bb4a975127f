"""The messages that a training algorithm declares, from which `check` estimates the CPU time."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, kw_only=True)
class MessageLoad:
    """The messages of a whole run, for the warning `many_messages`.

    Attributes
    ----------
    point_to_point : float
        Number of messages that the programs send themselves, as with `Node.send`.
    collective : float
        Number of messages within collectives, which are about 50 times faster to simulate.
    concurrent_flows : int
        Number of point-to-point messages that share links but start at different times, so that
        each changes the rates of the others.
    remedy : str
        An imperative sentence that names a setting with fewer messages.
    """

    point_to_point: float = 0.0
    collective: float = 0.0
    concurrent_flows: int = 0
    remedy: str = 'Simulate fewer workers or rounds'

    @property
    def messages(self) -> float:
        """The total number of messages."""
        return self.point_to_point + self.collective
