"""Lazy vectors: arithmetic is recorded, and computed in batches when a value is needed.

A new operation on several vectors must set `Vector.steps`, the total weight of the gradients in its
result, from which the step size is measured. An operation that bypasses the graph must call
`Vector.mark_used`, because samples count only once their result is used.

The time of a gradient does not depend on its value, so many gradients are pending when one is
needed. One call computes them along a worker axis, in chunks that fit the cache. Chunks can run in
parallel threads, but BLAS uses one thread, and the worker axis is never folded into a matrix
product. The result of a built-in model is thus bit-identical to that of a single worker. A server's
mean is a chain of partial sums, which `stages.py` evaluates a few workers at a time. A function
passed as ``step=`` or to `node.call` is not lazy, because its time depends on its FLOPs.

Keep vectors out of reference cycles: the garbage collector counts objects, so it hardly runs with a
large model. ``tests/long_runs`` checks this.
"""
