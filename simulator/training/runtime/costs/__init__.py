"""The simulated time that the work of a node takes."""
