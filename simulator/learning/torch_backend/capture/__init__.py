"""Train several workers at once on a GPU, each with a CUDA graph on a stream of its own.

A small model is limited by the launches of its kernels. A graph launches a whole pass at once, but
runs no Python and repeats the branch that its capture took. It therefore serves only modules for
which `has_fixed_operations` holds. Every other module trains eagerly.
"""
