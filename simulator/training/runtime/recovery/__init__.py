"""Crash handling and recovery strategies.

`membership.Membership` reacts to crashes and picks a strategy: `restart_round` for workers that
call collectives, `copy_from_peer` for other nodes, and `failover` for servers that keep the model.
"""
