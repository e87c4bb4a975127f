"""The built-in networks in PyTorch, and the ResNets."""
