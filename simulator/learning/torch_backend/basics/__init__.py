"""The compute device, and how to recognize and read the objects of PyTorch's libraries."""
