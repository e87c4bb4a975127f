"""Combine the vectors of several nodes by gossip mixing and collectives.

These operations count their attackers and their used updates. A built-in program that combines
messages with its own arithmetic must therefore call `node.record_inputs`.
"""
