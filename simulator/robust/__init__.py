"""Byzantine-robust aggregation rules and attacks, implemented in NumPy."""
