"""Test several pairs of features in one run.

A run with five features contains ten pairs. If it reaches its optimum, all of them pass. If not,
each is run on its own, so a pair never fails because of a third feature.
"""

from itertools import combinations

from simulator.contracts.optimum.features import FEATURES, NOISY, QUICK
from simulator.contracts.optimum.verdict import Verdict, check_optimum
from tests.combinations.cells import feature_sets, label, names_of, optimum_cell
from tests.combinations.exemptions import exemption_for, expected_warnings
from tests.combinations.subjects import SUBJECTS

MOST_FEATURES = 5
MOST_ROUNDS = 4 * NOISY

# These would hide a fault in another pair, because they make the workers' weights unobservable,
# remove the workers that other features act on, or change what those features promise.
HIDING = {'adam', 'biased_top_k', 'trimmed_mean', 'deadline', 'client_drift'}
# The second features of these sets override or remove what the first ones are meant to test.
OVERRIDES = [
    ({'sampling', 'min_clients', 'by_size', 'privacy'}, {'other_weighting'}),
    ({'momentum', 'nesterov', 'weight_decay', 'adam'}, {'server_momentum'}),
    (
        {'weighted', 'sampling', 'min_clients', 'by_size', 'other_weighting'},
        {'wide_clipping', 'attacker', 'attacker_training'},
    ),
]
# Momentum at several levels, and stale updates, need smaller steps and so longer runs.
MOMENTUM = {'momentum', 'nesterov', 'worker_momentum', 'server_momentum'}


def stands_for(subject, batch, pair):
    """Return whether a run with the features *batch* is as strict as a run with *pair* alone."""
    batch, pair = names_of(batch), names_of(pair)
    others = batch - pair
    return (
        pair <= batch
        and HIDING.isdisjoint(others)
        and not any(first & pair and second & others for first, second in OVERRIDES)
        and not expected_warnings(subject, batch)
        and exemption_for(subject, batch) == exemption_for(subject, pair)
    )


def can_join(batch, feature):
    """Return whether *feature* fits in *batch* without making its run much longer."""
    return not any(
        other.group == feature.group
        or min(other.rounds, feature.rounds) > QUICK
        or {other.name, feature.name} <= MOMENTUM
        for other in batch
    )


def build_batch(subject, first, pending):
    """Extend the pair *first* greedily. Return the features, and the pending pairs they test."""

    def tested_by(batch):
        ordered = [feature for feature in FEATURES.values() if feature in batch]
        pairs = (pair for pair in combinations(ordered, 2) if pair in pending)
        return [pair for pair in pairs if stands_for(subject, batch, pair)]

    batch, tested = first, [first]
    while len(batch) < MOST_FEATURES:
        larger = [(*batch, item) for item in FEATURES.values() if can_join(batch, item)]
        options = [(option, pairs) for option in larger if first in (pairs := tested_by(option))]
        best = max(options, key=lambda option: len(option[1]), default=None)
        if best is None or len(best[1]) <= len(tested):
            break
        batch, tested = best
    return batch, tested


def check_pairs(lab, name, is_selected):
    """Yield (cell name, verdict) for each selected pair of features of the subject *name*."""
    subject = SUBJECTS[name]

    def cell_name(pair):
        return f'optimum/{name}/{label(pair)}'

    pairs = [pair for pair in feature_sets(2, subject) if is_selected(cell_name(pair))]
    used = {feature for pair in pairs for feature in pair}
    rejected = {feature for feature in used if lab.rejects(subject, [feature])}
    pending = {}
    # Pairs with noise come first, because the others can share their longer runs.
    for pair in sorted(pairs, key=lambda pair: -sum(feature.rounds for feature in pair)):
        if rejected.isdisjoint(pair) and not expected_warnings(name, names_of(pair)):
            pending[pair] = None
        else:
            yield cell_name(pair), optimum_cell(name, pair)(lab)
    while pending:
        batch, tested = build_batch(name, next(iter(pending)), pending)
        verdict = Verdict('wrong')
        if len(tested) > 1:
            exemption = exemption_for(name, names_of(batch))
            verdict = check_optimum(lab, subject, batch, exemption, most_rounds=MOST_ROUNDS)
        for pair in tested:
            del pending[pair]
            if verdict.outcome in ('right', 'exempt'):
                yield cell_name(pair), verdict._replace(detail=f'{label(batch)}: {verdict.detail}')
            else:
                yield cell_name(pair), optimum_cell(name, pair)(lab)
