"""Follow a run: count its rounds, evaluate its model, and decide when it stops."""
