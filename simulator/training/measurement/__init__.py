"""Everything that measures a run. The runtime tells it what happens, mostly through `Monitor`.

`progress` counts the rounds and stops the run, `scores` tests the models, `updates` follows what
the workers contribute, and `cluster` measures time and traffic.

To add a per-round metric:

1. Write a `Monitor` like `AttackSuccess` in ``scores/attack_success.py``, and list it in
   ``assembly/metrics.py``. Call `Evaluations.record` from `round_counted` for a value per round, or
   from `evaluated` for one per evaluation. A node may be ahead of the round that is scored, so read
   from `evaluated` for one per evaluation. A node may be ahead of the round that is scored, so read
   its model from `NodeState.reported`. A program needs no monitor, and calls `node.report`.
2. Add its entry to the file of its topic in ``results/schema/``, and run ``make reference``. A
   curve with a title gets a figure. If `node.metric` records the metric ``drift``, name the entry
   ``mean_drift``, and set the curve's `per_node`.
3. Add its recomputation to ``tests/analysis/recomputed/test_metrics.py``.

`Experiment` lists the monitors of every run, and `Runtime` those that read the nodes.
"""
