"""Build the model that the `learning` section describes, and check it against the samples."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from statistics import fmean

from bosphorus.simulator.diagnostics.errors import BosphorusError, DataError, PluginError
from bosphorus.simulator.keys.schema import Learning as Section
from bosphorus.simulator.keys.sections.batches import written_sizes
from bosphorus.simulator.learning import Dataset, Model
from bosphorus.simulator.learning.torch_backend.detection import is_torch_model
from bosphorus.simulator.learning.torch_backend.preparation.inputs import TrainingData, training_on
from bosphorus.simulator.learning.torch_backend.rounds import Plan

_READ_AS_TOKENS = (
    'The integer arrays were read as token ids, because each target is the next input. For a '
    'regression, pass floats, as in `inputs.astype(float)`.'
)


def build_model(
    section: Section, data: Dataset, plan: Plan = Plan(), batch_size: int | None = None
) -> Model:
    """Build the model for a dataset. A user's PyTorch module can read the other arguments.

    Raises
    ------
    DataError
        If the model does not fit the samples.
    """
    size = section.batch_size if isinstance(section.batch_size, int) else TrainingData().batch_size
    if not section.model.is_custom:
        _check_standard_samples(section, data)
    size = batch_size or min(size, len(data.train.inputs))
    is_builtin = not section.model.is_custom
    mean_size = mean_batch_size(section, data)
    with (
        training_on(TrainingData(data, size, plan, is_builtin, section.backend, mean_size)),
        naming_inferred_tokens(section, data),
    ):
        model: Model = section.model(data.task)
    if not is_torch_model(model):
        _check_standard_samples(section, data)
    return model


@contextmanager
def naming_inferred_tokens(section: Section, data: Dataset) -> Iterator[None]:
    """Add to the errors of a `with` block that a user's model got integers as token ids."""
    try:
        yield
    except Exception as error:  # a model of numbers can fail on token ids in any way
        if not (section.model.is_custom and data.forms is not None and data.task.causal):
            raise
        if not isinstance(error, BosphorusError):
            error.add_note(_READ_AS_TOKENS)
        elif isinstance(error, DataError | PluginError) and not section.data.is_custom:
            raise DataError(f'{error} {_READ_AS_TOKENS}') from error
        raise


def mean_batch_size(section: Section, data: Dataset) -> int:
    """Return the mean of the batch sizes that a section lists. `full` counts as all samples."""
    sizes = written_sizes(section.batch_size)
    return round(fmean(size if isinstance(size, int) else len(data.train.inputs) for size in sizes))


def _check_standard_samples(section: Section, data: Dataset) -> None:
    if data.raw is not None:
        raise DataError(data.raw.problem)
    if data.task.target_shape:
        raise DataError(
            f'Targets of shape {data.task.target_shape} are not supported by '
            f'`{section.model.name}` for inputs of shape {data.task.inputs}. Use a PyTorch module, '
            'or return a class label, a number or vector, or one of these per step of a sequence.'
        )
