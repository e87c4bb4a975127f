"""The time and the memory of a training step on one GPU, on a machine, or under a parallel plan.

A plan makes a group of GPUs one worker. `ParallelPlan` holds the degrees and the rank layout, and
`costs.py` and `gpu_memory.py` give durations and sizes. `graph.py` turns them into one step of
computations and flows, which runs on a separate fabric. The run charges that time to the group's
first GPU (`group.py`), which is all that a training algorithm sees of the group.
"""
