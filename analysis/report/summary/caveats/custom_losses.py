"""The premise that users' code computes the same loss for each model. Nothing can verify it."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from bosphorus.analysis.groups import Group
from bosphorus.analysis.reading.load import at
from bosphorus.analysis.report.study import Study
from bosphorus.analysis.report.summary.outcomes import Comparison, leads_and_ties
from bosphorus.analysis.report.summary.sentence import Phrase, with_code

_BUILT_IN: Final = (None, 'cross_entropy', 'binary_cross_entropy', 'squared_error', 'perceptron')


def same_custom_loss(study: Study, comparisons: Sequence[Comparison]) -> Iterator[Phrase]:
    """Point out a ranking by a custom loss, or by a target on one, of different models."""
    if study.obstacle or not study.criterion.scored_metric.endswith(('_loss', '_perplexity')):
        return
    for groups in (*study.cases, *leads_and_ties(comparisons)):
        models = [*map(_identify_model, groups)]
        if any(map(_has_custom_loss, groups)) and any(model != models[0] for model in models):
            yield with_code(
                'The comparison assumes that all models have the same loss function; check their '
                'custom losses, or set `compare.by` to another metric'
            )
            return


def _identify_model(group: Group) -> tuple[object, ...]:
    """Return the model's options, and the hash that tells objects of one name apart.

    Both cover its loss, which is a part of `learning.model`.
    """
    model = at(group.scenario, 'learning.model')
    hashes = group.first.manifest.get('component_hashes') or {}
    return model, *map(hashes.get, model if isinstance(model, dict) else [model])


def _has_custom_loss(group: Group) -> bool:
    model = group.first.manifest.get('model') or {}
    return bool(model.get('has_custom_loss')) or model.get('loss_name') not in _BUILT_IN
