"""Linear models."""

from __future__ import annotations

from math import prod

from simulator.learning.models.dense import dense
from simulator.learning.models.initialization import Initialization
from simulator.learning.models.layer import flatten
from simulator.learning.models.losses import LossName, head
from simulator.learning.models.network import Network
from simulator.learning.task import Task, check_non_sequential


def linear(
    task: Task, *, loss: LossName | None = None, init: Initialization = 'glorot_uniform'
) -> Network:
    """Linear model: softmax regression, logistic regression or least squares.

    Parameters
    ----------
    task : Task
    loss : str
        Loss function: ``cross_entropy`` (the default for classification), ``binary_cross_entropy``
        (one output for two classes), or ``squared_error`` (the default for regression). On XOR,
        which is not linearly separable, squared error converges to weights 0 and output 1/2.
    init : str
        Weight initialization. Biases start at 0, except with ``torch``.

    Returns
    -------
    Network

    Examples
    --------
    >>> model = linear(Task((8, 8), 10))
    >>> model.dimension, model.forward_flops
    (650, 1280.0)
    """
    check_non_sequential('linear', task)
    end = head(loss, task)
    chain = [flatten(task.inputs), dense(prod(task.inputs), end.units, init)]
    return Network(chain, end.loss)
