"""Name `--tune` where a comparison may hinge on the learning rate, and report where it failed."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from math import isclose, isnan
from typing import Final

from markupsafe import Markup

from bosphorus.analysis.groups import Group
from bosphorus.analysis.metrics.tuning import can_tune, rate_walk
from bosphorus.analysis.report.study import Study
from bosphorus.analysis.report.summary.caveats.relevance import depends_on_learning
from bosphorus.analysis.report.summary.notes import variant_names
from bosphorus.analysis.report.summary.sentence import compose, render
from bosphorus.analysis.values.run_values import value_of

_SAME_LOSS: Final = 1e-3  # training amplifies the rounding of sums in another order

_OUTCOMES: Final = {
    'limit': 'Tuning found no best learning rate for {}, and kept the given one',
    'no_effect': 'The learning rate had no effect on {}, so tuning kept the given one',
    'by_loss': 'The validation loss chose the learning rate of {}, because no trial had a result',
}


def offer_tuning(study: Study) -> Markup:
    """Return one line for under the table, or '' if tuning cannot matter."""
    if study.has_reference or study.unfinished or not can_tune(study.groups):
        return Markup('')
    design = study.design
    rivals = [design.under(condition) for condition in range(len(design.conditions))]
    if study.swept and design.has_contest:
        rivals = [study.swept]
    matters = any(depends_on_learning(study, group) for group in study.groups)
    if not matters or not any(map(_learn_differently, rivals)):
        return Markup('')
    return render(
        compose(
            'This comparison can depend on the learning rate. To give each {} its best one, run '
            'with `--tune` (`tune=True` in Python)',
            'setting' if study.swept else 'variant',
        )
    )


def _learn_differently(groups: Sequence[Group]) -> bool:
    """Return whether two groups ended with different models from the same seed."""
    first: dict[int, float] = {}
    return any(
        not isclose(first.setdefault(seed, loss), loss, rel_tol=_SAME_LOSS)
        for group in groups
        for seed, loss in group.by_seed(partial(value_of, 'final_loss')).items()
        if not isnan(loss)
    )


def tuning_notices(study: Study) -> list[Markup]:
    """Return a sentence for each way in which the metric did not choose a variant's rate."""
    return [
        render(compose(template, variant_names(study, groups)))
        for outcome, template in _OUTCOMES.items()
        if (groups := [g for g in study.groups if rate_walk(g).get('outcome') == outcome])
    ]
