"""Pair the runs of a study with runs that lack an attack, a fault or a bottleneck."""
