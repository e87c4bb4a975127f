"""Simulate how often a report makes a false claim, and how often it finds a real winner.

Run this file to print the tables of `README.md`. The claims are read from the tests behind the
headline, and from the tables that a report would print.
"""

from __future__ import annotations

import sys
from dataclasses import dataclass, field
from typing import Any

import numpy as np
import pandas as pd

from bosphorus.analysis.arrangement.design import Condition, Design
from bosphorus.analysis.groups import Group
from bosphorus.analysis.metrics.curves import curve
from bosphorus.analysis.ranking.verdict import verdicts
from bosphorus.analysis.report.study import Study
from bosphorus.analysis.report.summary.headline import answer_of, headline
from bosphorus.analysis.report.tables.results import crossings

SEEDS = 5
CONDITIONS = 4
NO_CURVE = pd.DataFrame()


@dataclass(eq=False)
class FakeRun:
    """A run that has a value for the deciding metric and nothing else."""

    seed: int
    manifest: dict[str, Any]
    memory: dict[str, Any]
    summary: dict[str, Any]
    id: str = ''
    name: str = ''
    finished: bool = True
    recency: tuple[int, str] = (0, '')
    scopes: dict[str, Any] = field(default_factory=dict)
    scenario: dict[str, Any] = field(default_factory=dict)
    vary: dict[str, Any] = field(default_factory=dict)


def fake_run(by, seed, value):
    """Return a run with an exact value. If that is infinite, the run was stopped very late."""
    bounds = {by: [min(value, 1e9), value]}
    summary = {'target': 0.9, by: value, 'target_bounds': bounds, 'test_loss': 1.0}
    summary['test_accuracy'] = value
    memory = {by: value, f'{curve.__module__}.curve()': NO_CURVE}  # as `once` caches it
    return FakeRun(seed, {'compare': {'by': by}}, memory, summary)


def study_of(values, by='time_to_target', **design):
    """Return the study of an array of shape (variants, conditions, seeds)."""
    cells = {
        (v, c): Group(
            f'v{v}', tuple(fake_run(by, seed, x) for seed, x in enumerate(values[v, c].tolist())), v
        )
        for v, c in np.ndindex(values.shape[:2])
    }
    names = tuple(f'v{v}' for v in range(len(values)))
    conditions = tuple(Condition(str(c), float(c)) for c in range(values.shape[1]))
    study = Study(tuple(cells.values()), (), ())
    vars(study)['design'] = Design(names, conditions, cells, **design)
    return study


def text_of(values, **options):
    return ' '.join(str(sentence) for sentence in headline(study_of(values, **options)))


def times(rng, variants, conditions=1):
    """Return log-normal times with an effect of the seed that all variants share."""
    shared = rng.normal(0, 0.1, SEEDS)
    return np.exp(shared + rng.normal(0, 0.1, (variants, conditions, SEEDS)))


def claims(values, **options):
    """Return the pairs (ahead, behind) of variants that a report separates."""
    study = study_of(values, **options)
    if 'baseline' in options or 'reference' in options:
        pairs = answer_of(study).comparisons
        return {(a.index, b.index) for a, b, test in pairs if test.significant}
    rankings = verdicts(study.criterion, study.design)
    if not study.compared:  # of several conditions, the headline names only winners
        rankings = [verdict for verdict in rankings if verdict.winner]
    return {(v.order[0].index, g.index) for v in rankings for g in v.beaten} | {
        (g.index, v.order[0].index) for v in rankings for g in v.contested
    }


def ranking(rng, variants):
    return bool(claims(times(rng, variants)))


def tied_leaders(rng, variants):
    """Half of the variants, but at least two, are tied; the others are three times slower."""
    tied = max(2, variants // 2)
    values = times(rng, variants)
    values[tied:] *= 3
    return any(behind < tied for _, behind in claims(values))


def unequal_variances(rng, variants):
    scales = np.geomspace(0.02, 0.3, variants)[:, None, None]
    return bool(claims(np.exp(scales * rng.normal(size=(variants, 1, SEEDS)))))


def censored(rng, variants):
    values = times(rng, variants)
    return bool(claims(np.where(rng.random(values.shape) < 0.3, np.inf, values)))


def discrete(rng, variants):
    """The target is reached at the second or the third evaluation."""
    return bool(claims(rng.choice([2.0, 3.0], (variants, 1, SEEDS))))


def bimodal(rng, variants):
    """Half of all runs get stuck and take three times as long, which violates normality."""
    values = times(rng, variants)
    return bool(claims(values * rng.choice([1.0, 3.0], values.shape)))


def along_an_axis(rng, variants):
    return bool(claims(times(rng, variants, CONDITIONS), axis='size'))


def by_condition(rng, variants):
    return bool(claims(times(rng, variants, CONDITIONS)))


def baseline_variant(rng, variants):
    return bool(claims(times(rng, variants, CONDITIONS), axis='size', baseline=0))


def baseline_condition(rng, variants):
    """A variant is said to differ from itself under the baseline condition."""
    pairs = claims(times(rng, variants, 2), axis='size', reference=0)
    return any(ahead == behind for ahead, behind in pairs)


def winner_with_a_baseline_condition(rng, variants):
    """The remaining claims of such a study, which have a sentence of their own."""
    pairs = claims(times(rng, variants, 2), axis='size', reference=0)
    return any(ahead != behind for ahead, behind in pairs)


def winner_or_baseline_condition(rng, variants):
    """Either family has a false claim. Each has its own 5 %, so their rates add up."""
    return bool(claims(times(rng, variants, 2), axis='size', reference=0))


def retained_accuracy(rng, variants):
    """The true accuracy stays that of the baseline value, so any stated change is false."""
    values = rng.normal(0.72, 0.01, (variants, CONDITIONS, SEEDS))
    text = text_of(values, by='final_accuracy', axis='size', reference=0)
    has_pair = 'versus' in text or 'ranged' in text
    return (has_pair and 'not significant' not in text) or ' lost ' in text


def crossing_table(rng, variants):
    return bool(crossings(study_of(times(rng, variants, CONDITIONS), axis='size')))


FALSE_CLAIMS = [
    ranking,
    tied_leaders,
    unequal_variances,
    censored,
    discrete,
    along_an_axis,
    by_condition,
    baseline_variant,
    baseline_condition,
    winner_with_a_baseline_condition,
    retained_accuracy,
    crossing_table,
]


def finds_winner(lead):
    """Return a trial in which one variant leads by *lead* standard deviations of a run."""

    def trial(rng, variants):
        values = times(rng, variants)
        values[0] *= np.exp(-0.1 * lead)
        return text_of(values).startswith('<b>v0</b> reached 90 % accuracy first')

    trial.__name__ = f'winner found, lead of {lead} standard deviations'
    return trial


def rate(trial, variants, studies):
    """Return the fraction of simulated studies in which *trial* is true."""
    rng = np.random.default_rng([variants, studies])
    return sum(trial(rng, variants) for _ in range(studies)) / studies


if __name__ == '__main__':
    studies = int(sys.argv[1]) if sys.argv[1:] else 1000
    beyond_the_promise = [winner_or_baseline_condition, bimodal]
    for trial in [*FALSE_CLAIMS, *beyond_the_promise, finds_winner(3), finds_winner(5)]:
        rates = ' | '.join(f'{100 * rate(trial, k, studies):.1f} %' for k in (2, 5, 10))
        print(f'| {trial.__name__} | {rates} |', flush=True)  # noqa: T201
