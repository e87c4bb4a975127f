"""Test the models of a run, and record the metrics that its scenario asks for."""
