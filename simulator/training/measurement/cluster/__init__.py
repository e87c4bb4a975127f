"""Measure a run's round times, traffic, latency and lost messages, and find their extremes.

The counters always run, so the metrics do not depend on `record`.
"""
