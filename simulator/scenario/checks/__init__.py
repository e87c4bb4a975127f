"""Find conflicts between the sections of a scenario before a run starts."""

from simulator.scenario.checks.consistency import check

__all__ = ['check']
