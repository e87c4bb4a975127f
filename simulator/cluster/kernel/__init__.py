"""The numba-compiled core of the network simulator.

The module ``engine`` contains the entry points that Python calls. Kernel functions take the state
record (``state.WORLD``) as the argument ``w``, and ``s`` is the index of the slot that holds a
running task. A *gate* is a dependency counter: it opens when it reaches zero, which releases the
tasks and gates that depend on it.
"""
