"""Datasets, partitions, models, optimizers, and batched gradients for many workers.

This package is pure NumPy and independent of simulated time and networks. `Learning` bundles what a
training algorithm needs; the components are listed in `bosphorus.simulator.registry`.
"""

from bosphorus.simulator.learning.arrays import freeze_array
from bosphorus.simulator.learning.data import Dataset, Samples
from bosphorus.simulator.learning.gradients.pool import GradientPool
from bosphorus.simulator.learning.gradients.regularization import Regularization, regularization
from bosphorus.simulator.learning.learning import Learning
from bosphorus.simulator.learning.models import Evaluation, Gradients, Model
from bosphorus.simulator.learning.optimizers import Optimizer
from bosphorus.simulator.learning.optimizers.schedules import Schedule
from bosphorus.simulator.learning.task import Task

__all__ = [
    'Dataset',
    'Evaluation',
    'GradientPool',
    'Gradients',
    'Learning',
    'Model',
    'Optimizer',
    'Regularization',
    'Samples',
    'Schedule',
    'Task',
    'freeze_array',
    'regularization',
]
