"""Test whether a training algorithm reaches the optimum that it promises.

`problem` defines a convex problem whose final model shows the weight that each worker had. `setup`
builds its scenario, `features` changes that scenario and the promised weights, `lab` runs it, and
`verdict` compares the two. `bosphorus check` tests a plug-in with one feature at a time, and
`tests/combinations` tests the built-in algorithms with all pairs.
"""
