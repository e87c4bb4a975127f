"""Name a study's metric, its best value and its failures in headings and sentences."""

from __future__ import annotations

import re
from typing import Final

from bosphorus.analysis.ranking.metric import Metric
from bosphorus.analysis.values.scored_data import is_tested_on_training_set, with_actual_data
from bosphorus.simulator.results.measures import measure_of

_AVERAGED: Final = re.compile('(final |highest )test accuracy')


class MetricNames:
    """The words for a *metric*, whose title ends in *under*. Sentences use *brief* ones.

    Attributes
    ----------
    unit : str
        The unit that follows a value of the kind `number`, or ''.
    averaged : bool
        Whether nodes hold different models, so that accuracy is the mean over the honest nodes.
    """

    def __init__(self, metric: Metric, under: str = '', *, brief: bool = False):
        self.under = under
        self.unit = 'tokens/s' if metric.counts_tokens else metric.measure.unit
        self.averaged = any('lowest_accuracy' in g.first.summary for g in metric.groups)
        self._metric = metric
        self._is_brief = brief
        self._measure = measure = metric.measure
        if brief and measure.brief and not any(map(is_tested_on_training_set, metric.groups)):
            wins = f'had the {measure.best} {measure.brief}'
            self._measure = measure._replace(title=measure.brief, wins=wins)

    @property
    def title(self) -> str:
        """The name of the metric."""
        return self.titled(self._metric.by) + self.under

    def titled(self, by: str, target: str = '') -> str:
        """Return the display name of a metric, including the target value if it has one."""
        measure = self._measure if by == self._metric.by else measure_of(by)
        return self._filled(measure.title, target)

    @property
    def heading(self) -> str:
        """The name of the metric, capitalized."""
        return self.title[:1].upper() + self.title[1:]

    @property
    def axis_label(self) -> str:
        """The axis label for this metric. It includes a unit only for a rate."""
        return f'{self.title} ({self.unit})' if self.unit.endswith('/s') else self.title

    @property
    def subject(self) -> str:
        """The name of the metric as the singular subject of a sentence."""
        is_plural = self.title.startswith(('bytes ', 'rounds '))
        return 'the number of ' * is_plural + self.title.replace(', σ', ' (in σ)')

    @property
    def capitalized_subject(self) -> str:
        """The `subject` for the start of a sentence."""
        return self.subject[:1].upper() + self.subject[1:]

    @property
    def superlative(self) -> str:
        """The best value as a noun phrase, such as 'lowest number of bytes sent'."""
        if self._measure.superlative:
            return self._measure.superlative + self.under
        return f'{self._measure.best} {self.subject.removeprefix("the ")}'

    @property
    def wins(self) -> str:
        """The verb phrase for the winning variant in a report, such as 'took the least time'."""
        return self._filled(self._measure.wins) + self.under

    @property
    def arrives(self) -> str:
        """The phrase that reports use to describe a successful run, such as 'converged'."""
        return f'reached {self._target_name}' if self._measure.to_target else 'converged'

    @property
    def failure(self) -> str:
        """The label of a run that diverged or missed the target."""
        return 'target missed' if self._measure.to_target else 'diverged'

    @property
    def fails(self) -> str:
        """The phrase that reports use for a run that diverged or missed the target."""
        return 'missed the target' if self._measure.to_target else 'diverged'

    @property
    def all_failed(self) -> str:
        """The sentence for a study in which every run diverged or missed the target."""
        to_target = self._measure.to_target
        return f'No variant {self.arrives}.' if to_target else 'Every variant diverged.'

    def _filled(self, text: str, target: str = '') -> str:
        text = text.replace('{target}', target or self._target_name)
        names_mean = self.averaged and not self._is_brief
        text = _AVERAGED.sub(r'\1mean test accuracy', text) if names_mean else text
        return with_actual_data(text, self._metric.groups)

    @property
    def _target_name(self) -> str:
        target = self._metric.target
        if target is None or target.is_custom or not self._is_brief:
            return str(target or 'the target')
        is_loss = target.figure == 'test_loss'
        return f'loss {target.value:g}' if is_loss else f'{100 * target.value:g} % accuracy'
