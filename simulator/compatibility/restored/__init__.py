"""Legacy public APIs from earlier releases, kept for backward compatibility.

They are imported from their old locations, through `simulator.compatibility.moved_names`.
"""
