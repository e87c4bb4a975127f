"""Equal parts of a round, such as the edge rounds in one round of the cloud."""

from __future__ import annotations

from typing import NamedTuple


class Subround(NamedTuple):
    """Part *number*, counted from 0, of a round that has *parts* equal parts."""

    number: int
    parts: int

    def progress(self, fraction: float) -> float:
        """Return the completed fraction of the round after *fraction* of this part.

        Examples
        --------
        >>> Subround(1, 2).progress(0.5)
        0.75
        """
        return (self.number + fraction) / self.parts


WHOLE_ROUND = Subround(0, 1)
