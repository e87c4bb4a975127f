"""Train several workers at once on a GPU, each with a CUDA graph on a stream of its own.

A small model is limited by the launches of its kernels. A graph launches a whole pass at once, but
runs no Python and repeats the branch that its capture took. `proof` therefore admits only modules
in which no code of the user's can behave differently later. Every other module trains eagerly.
"""
