"""List the cells of the test. A cell is named ``check/subject/features``."""

from functools import partial
from itertools import combinations

from simulator.contracts.optimum.features import FEATURES
from simulator.contracts.optimum.verdict import check_optimum
from tests.combinations.exact import SAME, check_same, check_unchanged
from tests.combinations.exemptions import exemption_for, expected_warnings
from tests.combinations.subjects import SPECIAL_CASES, SUBJECTS


def feature_sets(size, *subjects):
    """Yield the sets of *size* features that apply to all *subjects* and do not conflict."""
    usable = [item for item in FEATURES.values() if all(map(item.applies, subjects))]
    for features in combinations(usable, size):
        if len({feature.group for feature in features}) == size:
            yield features


def label(features):
    return '+'.join(feature.name for feature in features) or 'plain'


def optimum_cell(name, features):
    names = {feature.name for feature in features}
    return partial(
        check_optimum,
        subject=SUBJECTS[name],
        features=features,
        exemption=exemption_for(name, names),
        warns=expected_warnings(name, names),
    )


def list_cells(size):
    """Return the cells with *size* features, as a dict from name to ``check(lab) -> Verdict``.

    Pairs of features have only `optimum` cells.
    """
    cells = {}
    for name, subject in SUBJECTS.items():
        for features in feature_sets(size, subject):
            cells[f'optimum/{name}/{label(features)}'] = optimum_cell(name, features)
            if size < 2:
                arguments = {'name': name, 'subject': subject, 'features': features}
                cells[f'unchanged/{name}/{label(features)}'] = partial(check_unchanged, **arguments)
    if size < 2:
        cells |= same_cells(size)
    return cells


def same_cells(size):
    known = SUBJECTS | SPECIAL_CASES
    return {
        f'same/{first}={second}/{label(features)}': partial(
            check_same, first=known[first], second=known[second], features=features
        )
        for first, second, differ_under in SAME
        for features in feature_sets(size, known[first], known[second])
        if differ_under.isdisjoint(feature.name for feature in features)
    }
