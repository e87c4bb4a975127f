"""Collective operations, represented as schedules of point-to-point transfers.

A schedule can be verified, applied to arrays, timed, and used to count traffic. Each schedule
builder is a component of `simulator.registry.COLLECTIVES`, and is defined next to its closed-form
cost and its postcondition.
"""

from __future__ import annotations

from simulator.collectives.applied import Corrupt, Reduction, apply
from simulator.collectives.counted import (
    Traffic,
    least_traffic,
    traffic,
)
from simulator.collectives.critical import critical_path
from simulator.collectives.pieces import Streamed, in_pieces
from simulator.collectives.prediction import Prediction
from simulator.collectives.ranks import Order, Ranks
from simulator.collectives.schedule import (
    Schedule,
    Steps,
    Transfers,
    chunk_sizes,
    own_chunk_sizes,
    stream,
)
from simulator.collectives.verified import Postcondition, verify

__all__ = [
    'Corrupt',
    'Order',
    'Postcondition',
    'Prediction',
    'Ranks',
    'Reduction',
    'Schedule',
    'Steps',
    'Streamed',
    'Traffic',
    'Transfers',
    'apply',
    'chunk_sizes',
    'critical_path',
    'in_pieces',
    'least_traffic',
    'own_chunk_sizes',
    'stream',
    'traffic',
    'verify',
]
