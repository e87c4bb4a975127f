"""Compute the workers' gradients and local steps, for many of them at once."""
