"""Scores and probes of a model, besides its test loss."""
