"""Members that `Design` had before its wording moved to `analysis.wording.grammar`."""

from analysis.arrangement.design import Design
from analysis.wording import grammar

axis_noun = property(grammar.axis_noun)
csv_names = property(grammar.csv_names)


def at(self: Design, condition: int) -> str:
    """Call `grammar.at`."""
    return grammar.at(self, condition)


def between(self: Design, low: float, high: float) -> str:
    """Call `grammar.between`."""
    return grammar.between(self, low, high)


def heading(self: Design, condition: int) -> str:
    """Call `grammar.heading`."""
    return grammar.heading(self, condition)


def on(self: Design, value: str) -> str:
    """Call `grammar.on`."""
    return grammar.on(self, value)


def phrase(self: Design, condition: int) -> str:
    """Call `grammar.phrase`."""
    return grammar.phrase(self, condition)


def where(self: Design, condition: int) -> str:
    """Call `grammar.where`."""
    return grammar.where(self, condition)
