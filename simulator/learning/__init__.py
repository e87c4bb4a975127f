"""Datasets, partitions, models, optimizers, and batched gradients for many workers.

This package is pure NumPy and independent of simulated time and networks. `Learning` bundles what a
training algorithm needs; the components are listed in `simulator.registry`.
"""

from simulator.learning.arrays import freeze_array
from simulator.learning.batches import Batches
from simulator.learning.data import Dataset, Samples
from simulator.learning.learning import Learning
from simulator.learning.models import Evaluation, Gradients, Model
from simulator.learning.optimizers import Optimizer
from simulator.learning.pool import GradientPool, Pending
from simulator.learning.regularization import Regularization, regularization
from simulator.learning.schedules import Schedule
from simulator.learning.task import Task

__all__ = [
    'Batches',
    'Dataset',
    'Evaluation',
    'GradientPool',
    'Gradients',
    'Learning',
    'Model',
    'Optimizer',
    'Pending',
    'Regularization',
    'Samples',
    'Schedule',
    'Task',
    'freeze_array',
    'regularization',
]
