"""Functions and classes kept only for backward compatibility with release 5acbe13.

They are imported from their old locations, through `simulator.compatibility.moved_names`.
"""
