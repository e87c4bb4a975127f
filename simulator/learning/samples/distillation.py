"""Knowledge distillation: train a student on a teacher's outputs instead of labels."""

from __future__ import annotations

from copy import copy

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.learning.arrays import DIVERGENCE, Floats, freeze_array
from bosphorus.simulator.learning.data import Dataset, Samples
from bosphorus.simulator.learning.models import Model
from bosphorus.simulator.learning.models.losses import CROSS_ENTROPY, Loss, Targets
from bosphorus.simulator.learning.models.network import Network
from bosphorus.simulator.learning.task import NONE, Task

SAMPLES = 64
"""Batch size of the teacher's forward pass."""
MAX_TEACHER_OUTPUTS = 2**28
"""Limit on the total number of values in the teacher's outputs."""


def prepare_distillation(
    data: Dataset,
    student: Model,
    teacher: Model,
    parameters: Floats,
    statistics: Floats | None = None,
    *,
    temperature: float = 2.0,
) -> tuple[Dataset, Model]:
    """Prepare a dataset and a student model for training on the teacher's outputs.

    Training labels are not used. For classification, the targets are softmax(outputs /
    temperature). The student's loss is the cross-entropy at the same temperature, times
    temperature^2, which keeps its gradients at the scale of a plain cross-entropy. For regression,
    the targets are the teacher's outputs. Test and validation samples are unchanged.

    Parameters
    ----------
    data : Dataset
    student : Model
        A built-in neural network.
    teacher : Model
    parameters : array, shape (d,)
        The teacher's parameters.
    statistics : array, shape (s,), optional
        The teacher's running statistics.
    temperature : float
        Values above 1 give more weight to the classes that the teacher finds unlikely.

    Raises
    ------
    DataError
        If the teacher was trained on other data, or the student does not support distillation.

    References
    ----------
    .. [1] Hinton, Vinyals & Dean, "Distilling the Knowledge in a Neural Network",
       arXiv:1503.02531, 2015.
    """
    learner = copy(check_student(data.task, student, teacher))
    train = Samples(
        data.train.inputs, _soft_targets(data, teacher, parameters, statistics, temperature)
    )
    if data.task.labels:
        learner.training_loss = distillation_loss(temperature)
    return data._replace(train=train), learner


def check_student(task: Task, student: Model, teacher: Model) -> Network:
    """Check that the student and the teacher support distillation, and return the student.

    Raises
    ------
    DataError
        If the student is not a built-in network, or either model has no softmax output.

    Examples
    --------
    >>> from bosphorus.simulator.learning.models.linear import linear
    >>> task = Task((4,), 2)
    >>> check_student(task, linear(task), linear(task, loss='binary_cross_entropy'))
    Traceback (most recent call last):
    bosphorus.simulator.diagnostics.errors.DataError: The teacher must have a softmax output. \
Use a model with `loss: cross_entropy`.
    """
    if not isinstance(student, Network):
        raise DataError(
            'Distillation requires a built-in neural network as the student. Use a model '
            'such as `mlp` or `cnn`.'
        )
    for role, loss in (('student', student.loss), ('teacher', getattr(teacher, 'loss', None))):
        if task.labels and loss not in (None, CROSS_ENTROPY):
            raise DataError(
                f'The {role} must have a softmax output. Use a model with `loss: cross_entropy`.'
            )
    return student


def distillation_loss(temperature: float) -> Loss:
    """Return the distillation loss, a temperature-scaled cross-entropy with soft targets.

    Examples
    --------
    >>> outputs, wanted = np.array([[[2.0, 0.0]]]), np.array([[[0.5, 0.5]]])
    >>> plain, soft = distillation_loss(1.0), distillation_loss(4.0)
    >>> plain.slopes(outputs, wanted)[1].round(2).tolist()
    [[[0.38, -0.38]]]
    >>> soft.slopes(outputs, wanted)[1].round(2).tolist()
    [[[0.49, -0.49]]]
    """

    def slopes(outputs: Floats, targets: Targets) -> tuple[Floats, Floats]:
        degree = outputs.dtype.type(temperature)
        values, gradients = CROSS_ENTROPY.slopes(outputs / degree, targets)
        return values * degree * degree, gradients * degree

    return Loss(lambda outputs, targets: slopes(outputs, targets)[0], slopes)


@DIVERGENCE
def _soft_targets(
    data: Dataset,
    teacher: Model,
    parameters: Floats,
    statistics: Floats | None,
    temperature: float,
) -> NDArray[np.float32]:
    """Compute the teacher's soft targets for all training samples.

    Time steps without a target are set to NaN.
    """
    inputs, targets = data.train
    _check_size(data)
    parts = []
    for start in range(0, len(inputs), SAMPLES):
        batch = inputs[None, start : start + SAMPLES]
        outputs = teacher.outputs(parameters[None], batch, statistics)[0]
        parts.append(_softmax(outputs / temperature) if data.task.labels else outputs)
    soft_targets = np.concatenate(parts).astype(np.float32)
    if data.task.steps and data.task.labels:
        soft_targets[targets == NONE] = np.nan
    return freeze_array(soft_targets)


def _check_size(data: Dataset) -> None:
    size = len(data.train.inputs) * max(1, data.task.steps) * data.task.outputs
    if size > MAX_TEACHER_OUTPUTS:
        raise DataError(
            f"distillation: The teacher's outputs would contain {size:,} values, which "
            f'exceeds the limit of {MAX_TEACHER_OUTPUTS:,}. Use fewer samples or a smaller '
            'vocabulary.'
        )


def _softmax(outputs: Floats) -> Floats:
    probabilities: Floats = np.exp(outputs - outputs.max(axis=-1, keepdims=True))
    probabilities /= probabilities.sum(axis=-1, keepdims=True)
    return probabilities
