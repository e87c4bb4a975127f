"""What the commands print about a scenario, apart from its results."""
