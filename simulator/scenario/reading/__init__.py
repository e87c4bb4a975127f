"""Turn the text of a scenario into a list of runs."""
