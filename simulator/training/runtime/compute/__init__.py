"""Gradients, local steps and updates on a node."""
