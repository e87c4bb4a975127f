"""Resume an interrupted run, or extend a shorter one, from its snapshot."""

from simulator.resume.resumption import Resumption

__all__ = ['Resumption']
