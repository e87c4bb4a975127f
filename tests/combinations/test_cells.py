"""The part of the combination test that `make test` runs. `make test-combinations` runs it all."""

import random

import pytest

from simulator.contracts.optimum.lab import open_lab
from tests.combinations.cells import list_cells
from tests.combinations.known_failures import is_known_failure

PLAIN = list_cells(0)
WITH_FEATURES = list_cells(1) | list_cells(2)
SAMPLE_SIZE = 10  # of single-feature cells, and of pairs


@pytest.fixture(scope='module')
def lab():
    with open_lab() as lab:
        yield lab


def seeded_sample(names):
    """Return a sample that changes little when cells are added."""
    usable = [name for name in names if not is_known_failure(name)]
    return sorted(usable, key=lambda name: random.Random(name).random())[:SAMPLE_SIZE]


@pytest.mark.parametrize('name', [name for name in PLAIN if not name.startswith('optimum')])
def test_exact_checks_hold_without_features(lab, name):
    assert PLAIN[name](lab) == ('right', '')


@pytest.mark.parametrize(
    'name',
    seeded_sample(name for name in WITH_FEATURES if '+' not in name)
    + seeded_sample(name for name in WITH_FEATURES if '+' in name),
)
def test_sampled_cell_is_right_or_says_why_not(lab, name):
    verdict = WITH_FEATURES[name](lab)
    assert verdict.outcome != 'wrong', verdict.detail
