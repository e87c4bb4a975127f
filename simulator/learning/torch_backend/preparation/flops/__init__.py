"""Count the FLOPs of PyTorch code, in the same way on every device and in every version.

This is the project's only counter, and it has its own formulas.
"""
