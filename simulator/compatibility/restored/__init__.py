"""Legacy public APIs from the first release (5acbe13), kept for backward compatibility.

They are imported from their old locations, through `simulator.compatibility.moved_names`.
"""
