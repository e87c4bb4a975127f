"""Point out a lead that may rest on seeds in which no cohort had too many attackers."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from math import ceil, log
from statistics import fmean
from typing import Final

from bosphorus.analysis.groups import Group
from bosphorus.analysis.metrics.robustness import promises
from bosphorus.analysis.ranking.significance import ALPHA, MAX_SEEDS
from bosphorus.analysis.report.study import Study
from bosphorus.analysis.report.summary.caveats.relevance import depends_on_learning
from bosphorus.analysis.report.summary.headline import answer_of
from bosphorus.analysis.report.summary.outcomes import Comparison, leads, name_and_place
from bosphorus.analysis.report.summary.sentence import Phrase, compose

_MIN_RISK: Final = 0.001  # a rarer collapse does not change the three digits of a mean accuracy
_MIN_SEEDS: Final = 20  # a t-test needs several collapses, and the risk is only an estimate


def seeds_cover_sampling(study: Study, comparisons: Sequence[Comparison]) -> Iterator[Phrase]:
    """Name each leader whose tolerance client sampling can exceed, but did in none of its seeds."""
    named = {group.first for group in answer_of(study).named}
    for group in dict.fromkeys(ahead for ahead, _ in leads(comparisons) if ahead.first in named):
        risk = _unseen_risk(group)
        if risk >= _MIN_RISK and depends_on_learning(study, group):
            yield compose(
                'Client sampling can exceed the tolerance of {}{}, which no seed showed, so other '
                'seeds may collapse; use {}',
                *name_and_place(study, group),
                _advise_seeds(risk, len({run.seed for run in group.runs})),
            ).about('client sampling')


def _unseen_risk(group: Group) -> float:
    """Return the probability that a run has an excess, or 0 if one of the group's runs had one."""
    risks = [run.manifest.get('sampling_risk') or {} for run in group.runs]
    if any(risk.get('exceeded') for risk in risks) or promises(group.first).get('filtered'):
        return 0.0
    return fmean(risk.get('probability', 0.0) for risk in risks)


def _advise_seeds(risk: float, seeds: int) -> str:
    """Ask for enough further seeds that all of them miss the excess with at most `ALPHA`."""
    needed = max(_MIN_SEEDS, seeds + ceil(-log(ALPHA) / risk))
    return f'more seeds (at least {needed})' if needed <= MAX_SEEDS else 'many more seeds'
