"""`--tune`: the `search` over the learning rate, its walk, and the YAML of its result."""
