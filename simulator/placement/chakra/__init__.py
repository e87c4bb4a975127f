"""Read Chakra execution traces.

The modules `binary` and `nodes` decode trace files, and `ranks` matches communication across ranks.
"""
