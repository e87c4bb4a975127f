"""The ways to compute a module's requests. `selection` chooses among them."""
