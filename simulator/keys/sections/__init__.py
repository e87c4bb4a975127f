"""The keys of a scenario, with their units, bounds and defaults."""
