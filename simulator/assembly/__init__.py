"""Turn one validated scenario into the objects of a run. Start at `setup`.

The checks, the predictions, the default `f` and the runner all read a `RunSetup`. Its `info` is the
only `RunInfo` made from a scenario, so every callback sees the same values. After a run, `predict`
is called again with the rounds that were completed. The runner builds a setup of its own, because a
run changes the network and records which random streams it has used.
"""
