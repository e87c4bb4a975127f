"""Measure the workers' updates: whether they arrive, how stale they are, and what they weigh."""
