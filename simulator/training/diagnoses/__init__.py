"""Checks that warn about a run, from what its measurements have recorded.

Call a new one from `after_run`. If it must watch the run, attach it in `during_run`.
"""
