"""The registry of the metrics that `evaluate.also` can list."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Literal

from bosphorus.simulator.signatures import Catalogue, Properties

if TYPE_CHECKING:
    from collections.abc import Callable


@dataclass(frozen=True, kw_only=True)
class MetricProperties(Properties):
    """Properties that a metric can declare.

    Attributes
    ----------
    best : {'lowest', 'highest'}, optional
        The direction in which the metric improves. Without it, a scenario must state `best` beside
        a target, a ranking or a search that uses the metric.
    data : {'training_set', 'test_set'}
        The samples that the metric reads. A search replaces the test set by validation samples.
    """

    best: Literal['lowest', 'highest'] | None = None
    data: Literal['training_set', 'test_set'] = 'training_set'

    def __post_init__(self) -> None:
        super().__post_init__()
        if self.best not in ('lowest', 'highest', None):
            raise ValueError(
                f"MetricProperties: `best` must be 'lowest' or 'highest', found {self.best!r}."
            )
        if self.data not in ('training_set', 'test_set'):
            raise ValueError(
                "MetricProperties: `data` must be 'training_set' or 'test_set', found "
                f'{self.data!r}.'
            )


@dataclass(frozen=True, kw_only=True)
class ScoreProperties(MetricProperties):
    """Marks a built-in test score, which `METRICS` describes.

    Attributes
    ----------
    lacks : callable
        ``(data)``: returns what the score requires and the dataset lacks, or ''.
    is_fraction : bool
        Whether the score is between 0 and 1.
    """

    lacks: Callable[..., str]
    is_fraction: bool = True
    best: Literal['lowest', 'highest'] = 'highest'
    data: Literal['training_set', 'test_set'] = 'test_set'


@dataclass(frozen=True, kw_only=True)
class ProbeProperties(MetricProperties):
    """Marks a built-in metric that returns several curves, and adds nothing to the summary.

    Attributes
    ----------
    check_model : callable, optional
        ``(model, data)``: raises `DataError` if the model lacks what the metric measures.
    has_layer_norms : bool
        Whether the curves include the gradient norm of each layer.
    """

    check_model: Callable[..., object] | None = None
    has_layer_norms: bool = False


_BUILTIN = 'bosphorus.simulator.training.measurement.scores.components'
_UNDER_ATTACK = 'Remove it, because runs with a targeted attack, such as `backdoor`, record it.'

RUN_METRICS = Catalogue(
    'metric',
    {
        'objective': f'{_BUILTIN}:objective',
        'squared_gradient_norm': f'{_BUILTIN}:squared_gradient_norm',
        'balanced_accuracy': f'{_BUILTIN}:balanced_accuracy',
        'macro_f1': f'{_BUILTIN}:macro_f1',
        'worst_class_accuracy': f'{_BUILTIN}:worst_class_accuracy',
        'roc_auc': f'{_BUILTIN}:roc_auc',
        'rmse': f'{_BUILTIN}:rmse',
        'train_set_loss': f'{_BUILTIN}:train_set_loss',
        'gradient_norms': f'{_BUILTIN}:gradient_norms',
        'dead_units': f'{_BUILTIN}:dead_units',
        'grams': f'{_BUILTIN}:grams',
    },
    MetricProperties,
    returns='bosphorus.simulator.registry.validators:a_number',
    hints={
        'attack_success_rate': _UNDER_ATTACK,
        'robust_accuracy': _UNDER_ATTACK,
        'honest_kept': 'Remove it, because every run whose rule selects updates records it.',
    },
)
"""``(view, **options) -> float``, where *view* is a `RunView`."""


def rankable_metrics() -> list[str]:
    """Return the names of the installed metrics that have one final value."""
    return [
        name
        for name in RUN_METRICS
        if not isinstance(RUN_METRICS.entry(name).properties, ProbeProperties)
    ]
