"""The `search` section: hyperparameter tuning for each variant.

::

    search:
      by: time_to_target
      over: {learning.optimizer.sgd.lr: {log_uniform: {low: 0.01, high: 1}}}
      trials: 27

A key of a component that a variant does not use (`sgd.lr` if the variant uses adam) does not apply
to that variant. Each key must apply to at least one variant.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from math import inf, prod
from typing import Annotated, Any, Final, Literal, TypeAlias, get_args

import numpy as np
from annotated_types import Ge, Gt, Le, MinLen
from pydantic import PlainSerializer, WrapValidator

from bosphorus.simulator.aliases import Alias, ValueAliases
from bosphorus.simulator.cluster.distributions import ValueOrLaw
from bosphorus.simulator.keys.sections.base import Section
from bosphorus.simulator.keys.sections.metric_names import MetricNames
from bosphorus.simulator.registry.metrics import rankable_metrics
from bosphorus.simulator.results.schema.entries import Best
from bosphorus.simulator.signatures import Catalogue, Choice

Figure = Literal[
    'time_to_target', 'rounds_to_target', 'bytes_to_target', 'final_accuracy', 'final_loss',
    'final_perplexity', 'train_loss', 'train_set_loss', 'val_loss', 'worst_accuracy',
]  # fmt: skip

FIGURES: Final = get_args(Figure)
_MINIMIZED: Final = {'test_loss': 'final_loss', 'test_error': 'final_accuracy'}


def _accept_listed_metric(name: Any, handler: Callable[[Any], Any]) -> Any:
    return name if name in rankable_metrics() else handler(name)


Objective = Annotated[
    Figure,
    Alias('minimize'),
    ValueAliases(_MINIMIZED),
    WrapValidator(_accept_listed_metric),
    PlainSerializer(str),  # the default, from `compare.by`, need not be a `Figure`
    MetricNames([*FIGURES, *_MINIMIZED]),
]


def uniform(rng: np.random.Generator, *, low: float, high: float) -> float:
    """Sample uniformly from an interval.

    Parameters
    ----------
    low, high : float
        Bounds of the interval.
    """
    return float(rng.uniform(low, high))


def log_uniform(
    rng: np.random.Generator, *, low: Annotated[float, Gt(0)], high: Annotated[float, Gt(0)]
) -> float:
    """Sample from a positive interval, uniformly on a logarithmic scale.

    Parameters
    ----------
    low, high : float
        Bounds of the interval.

    References
    ----------
    .. [1] Bergstra & Bengio, "Random Search for Hyper-Parameter Optimization", JMLR 13, 2012.
    """
    return float(np.exp(rng.uniform(np.log(low), np.log(high))))


def integers(rng: np.random.Generator, *, low: int, high: int) -> int:
    """Sample an integer uniformly from an inclusive range.

    Parameters
    ----------
    low, high : int
        Bounds of the range, both included.
    """
    return int(rng.integers(low, high, endpoint=True))


SEARCH_LAWS = Catalogue(
    'search distribution',
    {'log_uniform': log_uniform, 'uniform': uniform, 'integers': integers},
    closed=True,
)

Axis: TypeAlias = Annotated[
    Choice | list[Any], ValueOrLaw(Annotated[list[Any], MinLen(2)], SEARCH_LAWS)
]


class Search(Section):
    """Tune hyperparameters for each variant, by random search with successive halving.

    All trials run for a fraction of the scenario's length. The best ones continue for longer, until
    a few remain for the full length. Trials use their own seeds, so that no variant is tuned on the
    seeds it is compared on. They are scored on `learning.validation`, by default a fifth of the
    training samples, and never on the test samples.

    References
    ----------
    .. [1] Jamieson & Talwalkar, "Non-stochastic Best Arm Identification and Hyperparameter
       Optimization", AISTATS 2016 (successive halving).
    """

    by: Objective | None = None
    """Metric to optimize. It is also used to compare the runs unless `compare.by` is set.

    The default is `compare.by` if that is a score of the model or a cost to a target. Otherwise it
    is time_to_target if there is a target, else final_loss.
    `worst_accuracy` picks one setting for all varied attacks, by its lowest validation accuracy.
    Any other metric tunes separately for each attack. A metric in `evaluate.also` is valid too.
    """
    best: Best | None = None
    """Whether the `highest` or the `lowest` value of `by` is best, if it declares neither."""
    over: Annotated[dict[str, Axis], MinLen(1)]
    """The dotted keys to tune, each with a distribution or a list of values."""
    trials: Annotated[int, Ge(2), Le(10_000)] = 27
    """Number of distinct settings to try per variant, or all of them if there are fewer."""
    keep: Annotated[int, Ge(2), Le(100)] = 3
    """Reduction factor: the best 1 in `keep` trials (at least two) run `keep` times as long."""
    rungs: Annotated[int, Ge(1), Le(10)] = 3
    """Number of rounds of successive halving; 1 is plain random search."""
    seed: Annotated[int, Ge(0), Le(2**63 - 1)] = 2**31
    """Seed for sampling the settings and for the trial runs."""
    seeds: Annotated[int, Ge(1), Le(100)] = 3
    """Number of seeds per trial. Settings are ranked by their mean over these seeds."""

    def trial_seeds(self, extra: int = 0) -> list[int]:
        """Return a trial's seeds and *extra* more: `seed`, and further ones derived from it."""
        from bosphorus.simulator.seeds import Seeds

        repeats = range(1, self.seeds + extra)
        derived = (Seeds(self.seed).integer('search', repeat=k) for k in repeats)
        return [self.seed, *(2**31 + number % 2**31 for number in derived)]

    @property
    def count(self) -> int:
        """The number of hyperparameter configurations to try.

        This is `trials`, or the size of the search space if that is smaller.

        Examples
        --------
        >>> Search(over={'learning.batch_size': [8, 32]}).count
        2
        """
        return int(min(self.trials, prod(map(_size, self.over.values()))))

    def shares(self) -> list[tuple[int, float]]:
        """Return the number of trials and the budget per trial for each successive halving rung.

        The budget is a fraction of the length of a full run.

        Examples
        --------
        >>> Search(over={'learning.batch_size': list(range(1, 65))}, trials=27).shares()
        [(27, 0.1111111111111111), (9, 0.3333333333333333), (3, 1.0)]
        """
        counts = [self.count]
        while len(counts) < self.rungs and counts[-1] > self.keep:
            counts.append(max(2, counts[-1] // self.keep))  # a single trial would decide nothing
        last = len(counts) - 1
        return [(count, self.keep ** (k - last) * 1.0) for k, count in enumerate(counts)]


def sample_axis(axis: Choice | list[Any], rng: np.random.Generator) -> Any:
    """Sample a value for one tuned key from its list or distribution."""
    return axis[int(rng.integers(len(axis)))] if isinstance(axis, list) else axis(rng)


def _size(axis: Choice | list[Any]) -> float:
    """Return the number of possible values of a tuned key, or infinity if it is continuous."""
    if isinstance(axis, list):
        return len(axis)
    whole = axis.name == 'integers'
    return axis.options['high'] - axis.options['low'] + 1 if whole else inf


def ends(axis: Choice | list[Any]) -> Iterator[Any]:
    """Yield the candidate values of a hyperparameter, or the bounds of its distribution.

    If these are valid, all values that can be sampled are valid.
    """
    if isinstance(axis, list):
        yield from axis
    else:
        options: Mapping[str, Any] = axis.options
        yield from (options['low'], options['high'])
