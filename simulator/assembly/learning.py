"""Build the dataset, data shards and model that the `learning` section describes."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from bosphorus.simulator.assembly.datasets import dataset_of, load_dataset
from bosphorus.simulator.assembly.trained import Trained
from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.keys.schema import Distillation
from bosphorus.simulator.keys.schema import Learning as Section
from bosphorus.simulator.keys.sections.batches import batch_sizes
from bosphorus.simulator.learning import Dataset, Learning, Model, Regularization
from bosphorus.simulator.learning import regularization as regularization_
from bosphorus.simulator.learning.gradients.fresh_batches import CropAndFlip
from bosphorus.simulator.learning.learning import deal
from bosphorus.simulator.learning.models.network import Network, evaluate_in_threads
from bosphorus.simulator.learning.partitions import Shards
from bosphorus.simulator.learning.samples.augmentation import Augmentation
from bosphorus.simulator.learning.samples.client_validation import with_validation_as_test
from bosphorus.simulator.learning.samples.distillation import check_student, prepare_distillation
from bosphorus.simulator.learning.samples.held_out import with_borrowers
from bosphorus.simulator.learning.torch_backend.detection import is_torch_model
from bosphorus.simulator.seeds import Seeds
from bosphorus.simulator.training import Scale

__all__ = [
    'assemble_learning',
    'convert_to_backend',
    'crop_of',
    'load_and_partition',
    'load_dataset',
    'regularization_of',
    'scale_of',
    'teacher_of',
]


def load_and_partition(
    section: Section, seed: int, workers: int, borrowers: Sequence[int] = ()
) -> tuple[Dataset, Shards]:
    """Load the dataset and partition its training samples among the workers.

    Workers listed in *borrowers* are excluded from the partition; see `with_borrowers`.

    Raises
    ------
    DataError
        If the dataset cannot be loaded or partitioned.
    """
    data = dataset_of(section, seed)
    is_declared = section.data.properties.partition or section.partition.properties.by_column
    if data.is_split_by_client and not is_declared:
        raise DataError(
            f'{section.data.name} returns one dataset per client, which the partition '
            f'`{section.partition.name}` would mix. Set `partition: {{column: {{name: client, '
            'in_order: true}}`, or return one `ConcatDataset`.'
        )
    data, shards = deal(
        data,
        section.partition,
        workers=workers - len(borrowers),
        seeds=Seeds(seed),
        validation=(section.validation and section.validation.fraction) or None,
        augmentation=augmentation_of(section),
        server_samples=section.server_samples,
        client_test_fraction=section.client_test_fraction,
    )
    if section.validation and section.validation.as_test:
        data = with_validation_as_test(data, shards)
    return with_borrowers(data, shards, borrowers, Seeds(seed))


def assemble_learning(
    section: Section,
    seed: int,
    data: Dataset,
    shards: Shards,
    model: Model,
    gpus: Sequence[int] = (),
) -> Learning:
    """Initialize the model and the workers' batches.

    *gpus* is as in `batch_sizes`.

    Raises
    ------
    DataError
        If the teacher or the backend does not fit the model.
    ScenarioError
        If the batch sizes do not match the workers.
    """
    if section.distillation is not None:
        data, model = distill(section.distillation, data, model, seed)
    model, batches = (
        convert_to_backend(section, model),
        batch_sizes(section.batch_size, len(shards), gpus),
    )
    if section.eval_batch_size and isinstance(model, Network):
        model.eval_batch_size = section.eval_batch_size
    elif section.eval_batch_size and is_torch_model(model):
        model.scorer.eval_batch_size = section.eval_batch_size
    elif is_torch_model(model):
        largest = max(size or len(shard) for size, shard in zip(batches, shards, strict=True))
        model.scorer.use_default_batch_sizes(largest)
    if not section.model.is_custom:  # a user's layer or loss may keep state between calls
        evaluate_in_threads(model)
    return Learning(
        data,
        model,
        shards,
        Seeds(seed),
        batch=batches,
        regularization=regularization_of(section),
        crop=crop_of(section),
        passes_per_step=section.passes_per_step,
    )


def convert_to_backend(section: Section, model: Model) -> Model:
    """Convert *model* to the backend selected by `learning.backend`.

    Raises
    ------
    DataError
        If the backend is not installed, or does not support this model.
    """
    if section.backend == 'numpy':
        return model
    from bosphorus.simulator.learning.torch_backend.networks.network import by_torch

    return by_torch(model)


def distill(how: Distillation, data: Dataset, model: Model, seed: int) -> tuple[Dataset, Model]:
    """Return the dataset relabeled with a teacher's outputs, and the student model.

    Raises
    ------
    DataError
        If the teacher cannot be loaded, or was trained on different data.
    """
    try:
        teacher = teacher_of(how, data, model, seed)
    except DataError as error:
        raise DataError(f'learning.distillation.teacher: {error}') from error
    return prepare_distillation(
        data,
        model,
        teacher.model,
        teacher.parameters,
        teacher.statistics,
        temperature=how.temperature,
    )


def teacher_of(how: Distillation, data: Dataset, model: Model, seed: int) -> Trained:
    """Load the teacher for knowledge distillation and check that it matches *model*.

    Raises
    ------
    DataError
        If it cannot be loaded, was trained on different data, or does not match the model.
    """
    teacher = Trained.of(Path(how.teacher), seed)
    check_teacher(teacher.data, data)
    check_student(data.task, model, teacher.model)
    return teacher


def check_teacher(known: Dataset, data: Dataset) -> None:
    """Check that the teacher was trained on the same task and vocabulary as this run.

    Raises
    ------
    DataError
        If the task or the vocabulary differs.
    """
    if known.task != data.task:
        raise DataError(
            f'The teacher was trained for {known.task}, but the task of this run is '
            f'{data.task}. Use a teacher that was trained on the same dataset.'
        )
    if known.vocabulary_digest != data.vocabulary_digest:
        raise DataError(
            'The teacher was trained on a different vocabulary. Use the same text and '
            'dataset options.'
        )


def augmentation_of(section: Section) -> Augmentation | None:
    """Return the settings of the augmented copies, or None if there are none."""
    how = section.augmentation
    if how is None or not how.copies:
        return None
    return Augmentation(how.copies, how.shift, how.rotate, how.resize)


def crop_of(section: Section) -> CropAndFlip | None:
    """Return the random crop and flip of each batch, or None if there is neither."""
    how = section.augmentation
    return CropAndFlip(how.crop, how.flip) if how and (how.crop or how.flip) else None


def regularization_of(section: Section) -> Regularization:
    """Build the weight penalties and gradient clipping from `learning.regularization`."""
    return regularization_(**section.regularization.model_dump(exclude_none=True))


def scale_of(section: Section | None, model: Model | None) -> Scale:
    """Return the factors that scale compute, traffic and memory costs to the simulated model.

    `learning.simulate_as` specifies the simulated model.
    """
    if section is None or model is None:
        return Scale()
    if section.simulate_as is None:
        return Scale.own_size(model)
    return Scale.of(section.simulate_as(), model)
