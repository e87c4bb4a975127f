"""The types of the schema's entries."""

from __future__ import annotations

import math
from collections.abc import Mapping
from typing import Any, Final, Literal, NamedTuple

Kind = Literal['seconds', 'bytes', 'bytes_per_second', 'bus_bandwidth', 'share', 'number']
Best = Literal['lowest', 'highest']
Direction = Literal['lowest', 'highest', 'neither']
Basis = Literal['', 'timing', 'traffic', 'work', 'gradients', 'selection', 'training', 'host']
Score = Literal['', 'accuracy', 'loss', 'perplexity', 'error', 'quality']
Timing = Literal['', 'total', 'round', 'sample']
ScoredModel = Literal['', 'global', 'node_mean', 'personal', 'local']
ScoredData = Literal[
    '',
    'test_set',
    'client_splits',
    'label_mix',
    'validation_set',
    'client_validation',
    'training_set',
    'training_batches',
]

ON_TEST_SET: Final[Mapping[str, Any]] = {'model': 'global', 'data': 'test_set'}
ON_CLIENTS: Final[Mapping[str, Any]] = {'model': 'global', 'data': 'client_splits'}
OF_PERSONAL: Final[Mapping[str, Any]] = {'model': 'personal', 'data': 'client_splits'}
ON_VALIDATION: Final[Mapping[str, Any]] = {'model': 'global', 'data': 'validation_set'}


class Subject(NamedTuple):
    """The column of a metric that a report's main table shows if it differs between the rows.

    A measurement `of_attack` is shown whenever the study has attackers.
    """

    heading: str
    unit: Literal['number', 'percent', 'degrees', 'score'] = 'number'
    of_attack: bool = False


class Curve(NamedTuple):
    """The definition of a name in the table `metrics`.

    Attributes
    ----------
    meaning : str
        What one value is. By default, it is the metric at one evaluation.
    title, caption : str
        Those of its figure in a report. Without a title, it has no figure.
    label : str
        The label of its axis, by default its name.
    is_main : bool
        Whether it is the main figure of a study that is ranked by its metric.
    is_fraction : bool
        Whether its axis shows fractions. That is implied if its metric is of the kind `share`.
    is_angle : bool
        Whether it is recorded in radians. Figures show it in degrees, as tables do.
    of_aggregation : bool
        Whether its figure belongs with those of the workers' updates.
    per_node : bool
        Whether `node.metric` records it, which adds ``mean_<name>`` to the summary.
    """

    meaning: str = ''
    title: str = ''
    caption: str = ''
    label: str = ''
    is_main: bool = False
    is_fraction: bool = False
    of_aggregation: bool = False
    per_node: bool = False
    is_angle: bool = False


class Requirement(NamedTuple):
    """A *key* of the summary that a metric needs, and what a run requires to have its value.

    *if_absent* applies to a run without the key, and *if_null* to a run in which it is null.
    """

    key: str
    if_absent: str
    if_null: str = ''


class Measure(NamedTuple):
    """The definition of a metric.

    Attributes
    ----------
    title : str
        Its name in reports; ``{target}`` is replaced by the target loss or accuracy.
    wins : str
        The phrase that follows the winner's name in a report. It is in the past tense, so that it
        also fits plural names.
    kind : str
        Its unit: seconds, bytes, bytes_per_second, bus_bandwidth, share (a fraction) or number.
    best : {'lowest', 'highest', 'neither'}
        A metric without a direction is shown but not ranked.
    model, data : str
        The model that it describes and the data that it is measured on, or '' if there is none.
        Where these depend on the run, the run stores them in the `scopes` of its summary.
    column : str
        Its key in the summary and its column in `totals()`, if that differs from its name.
    primary : bool
        Whether comparisons and reports list it without being asked to.
    timing : {'', 'total', 'round', 'sample'}
        The simulated time that determines it: that of all rounds, of one round or call, or per
        sample. It is '' if the metric is neither a time nor a rate.
    subject : Subject, optional
        Its column beside the result of a study that varies what it measures.
    to_target : bool
        Whether it is what a run spent until it reached the target. Such a metric requires a
        target, and is infinite for a run that missed it.
    meaning : str
        Its definition in the reference.
    is_derived : bool
        Whether the analysis computes it, so that it is not a key of the summary.
    curve : Curve, optional
        Its values during a run, which the table `metrics` has under its `curve_name`.
    basis : str
        What determines it: the `timing` of events, a count of `traffic` or of `work`, the values of
        `gradients`, a rule's `selection` among them, the course of `training`, or the speed of the
        real `host`.
    score : str
        Its type, if it scores the trained model. An `error` is in the units of the targets, and a
        `quality` is a fraction other than an accuracy.
    source : {'', 'classes', 'outputs'}
        Whether a score is computed from the predicted classes or from the model's outputs. It then
        has a curve only if `evaluate.also` lists it.
    on_clients : str
        The metric that measures the same on the clients' test splits.
    substitute : str
        The column that it equals if all nodes hold the same model.
    grows_as : str
        If it grows with the length of a run, the cost to a target that it follows.
    fixed_by : str
        The key of `stop` that determines its value in a run that it ends.
    measured_in : tuple of str
        If an algorithm must declare that it records the metric, the built-in ones that do.
    meter : {'', 'rounds', 'network', 'staleness'}
        What the run meters for it. Runs have such metrics from format 6 on.
    tail : {'', 'maximum', 'percentile'}
        The statistic, if it tends to grow with the number of random rounds.
    needs_attack : bool
        Whether only runs with attackers have it.
    per_round : bool
        Whether it depends on the size of a round.
    by_ratio : bool
        Whether it is compared by ratio although it has no unit.
    decays : bool
        Whether it falls geometrically toward 0, so that positive values are compared by ratio.
    is_continuous : bool
        Whether its values have no resolution, although it is not an error.
    is_volume : bool
        Whether it is a total of the traffic, which the manifest's `volume_drawn` describes.
    is_worst_case : bool
        Whether a variant is ranked by its worst result across conditions.
    of_divergence : bool
        Whether it describes the divergence itself, so that a diverged run keeps its value.
    in_samples : str
        If it is a number of rounds, the metric that counts their samples instead.
    unit : str
        The unit that follows a value of the kind `number`.
    superlative : str
        Its best value as a noun phrase, if that is not `best` followed by the title.
    requires : tuple of Requirement
        The conditions under which a run has it. A report names the first that is not met.
    brief : str
        A shorter title for sentences.
    heading : str
        Its heading in the table "All metrics", which shows it if it is positive. A metric that is
        primary or has a figure needs none.
    beside : str
        The metric that a table shows next to it.
    place : str
        The heading for the node or link behind its value.
    terms : str
        Words that users write for it, although its name lacks them.
    axis : str
        For a cost to a target, the axis of the learning curves along which it grows.
    """

    title: str
    wins: str
    kind: Kind
    best: Direction
    model: ScoredModel = ''
    data: ScoredData = ''
    column: str = ''
    primary: bool = False
    timing: Timing = ''
    subject: Subject | None = None
    to_target: bool = False
    meaning: str = ''
    is_derived: bool = False
    curve: Curve | None = None
    basis: Basis = ''
    score: Score = ''
    source: Literal['', 'classes', 'outputs'] = ''
    on_clients: str = ''
    substitute: str = ''
    grows_as: str = ''
    fixed_by: str = ''
    measured_in: tuple[str, ...] = ()
    meter: Literal['', 'rounds', 'network', 'staleness'] = ''
    tail: Literal['', 'maximum', 'percentile'] = ''
    needs_attack: bool = False
    per_round: bool = False
    by_ratio: bool = False
    brief: str = ''
    heading: str = ''
    beside: str = ''
    place: str = ''
    terms: str = ''
    axis: Literal['', 'seconds', 'rounds', 'bytes', 'epochs', 'client_seconds'] = ''
    decays: bool = False
    is_continuous: bool = False
    is_volume: bool = False
    is_worst_case: bool = False
    of_divergence: bool = False
    in_samples: str = ''
    unit: Literal['', 'rounds', 'updates', 'samples/s'] = ''
    superlative: str = ''
    requires: tuple[Requirement, ...] = ()

    @property
    def counts_bytes(self) -> bool:
        """Whether it is a number of bytes that were sent."""
        return self.basis == 'traffic' and self.kind == 'bytes'

    @property
    def is_error(self) -> bool:
        """Whether it is a continuous score that training should reduce."""
        return self.score in ('loss', 'perplexity', 'error')

    @property
    def needs_gradients(self) -> bool:
        """Whether it depends on the values of gradients, which a timing-only run lacks."""
        return self.basis in ('gradients', 'selection')

    @property
    def diverged(self) -> float | None:
        """The value by which a diverged run is ranked: the worst, or None without a direction."""
        if self.best == 'highest':
            return 0.0 if self.kind == 'share' else -math.inf
        return math.inf if self.best == 'lowest' else None


def define_measure(
    title: str, kind: Kind = 'number', best: Direction = 'lowest', wins: str = '', **fields: Any
) -> Measure:
    """Return a `Measure` whose winner by default "had the lowest" or "had the highest" value."""
    extreme = 'lowest' if best == 'neither' else best
    return Measure(title, wins or f'had the {extreme} {title}', kind, best, **fields)
