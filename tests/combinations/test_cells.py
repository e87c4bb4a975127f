"""The part of the combination test that `make test` runs. `make test-combinations` runs it all."""

import pytest

from simulator.contracts.optimum.lab import open_lab
from tests.combinations.cells import list_cells, seeded_sample

PLAIN, SINGLES, PAIRS = map(list_cells, range(3))
EXACT = [name for name in PLAIN if name.startswith(('same/', 'unchanged/'))]
SAMPLE = seeded_sample(SINGLES, 8) + seeded_sample(PAIRS, 6)


@pytest.fixture(scope='module')
def lab():
    with open_lab() as lab:
        yield lab


@pytest.mark.parametrize('name', EXACT)
def test_exact_checks_hold_without_features(lab, name):
    assert PLAIN[name](lab) == ('right', '')


@pytest.mark.parametrize('name', SAMPLE)
def test_sampled_cell_is_right_or_says_why_not(lab, name):
    verdict = (SINGLES | PAIRS)[name](lab)
    assert verdict.outcome != 'wrong', verdict.detail
