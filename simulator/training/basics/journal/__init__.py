"""Record a run's arithmetic, so that a replay of the run can skip it.

New code keeps runs resumable as follows:

- Mark each function of the lazy graph in one of the ways in `marks.py`, with its side effects. An
  unmarked function runs again, and all its inputs are stored.
- If a marked function captures a value from a program instead of getting it as an operand, pass
  that value to `Graph.check_arguments`.
- If a marked function or a measurement reads an attribute that timing or the cluster can affect,
  return it from `__bound_values__`. A run whose marked functions use an object without that method
  trains on every cluster, unless `trusted.py` lists its class. See `bindings.py`.
- Add each side effect of a marked function to the mark's `effects`, or keep it in a `State` that
  the mark lists. Built-in rules and attacks must satisfy `no_hidden_state`.
- A count or a log that marked functions fill for a warning at the end goes into `Diagnostics`.
- Effects are stored forever. An array whose size depends on the model must be a `Byproduct`.
- A metric that reads a model gets it from `Evaluations.scored_models`, and is computed inside
  `Scoreboard.observe`. Otherwise each model is stored.
- Code that reads `stop` during a run calls `Scoreboard.on_stop` before it changes anything.
"""
