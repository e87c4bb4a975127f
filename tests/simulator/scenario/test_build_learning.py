"""Data of a run, built for as many runs as may share them."""

import pytest

from simulator.registry.learning import DATA
from simulator.scenario.build.learning import load_dataset


@pytest.mark.parametrize(('options', 'shared'), [({}, True), ({'shuffled': True}, False)])
def test_seeds_share_data_in_which_chance_has_no_part(options, shared):
    choice = DATA.choice('digits', **options)
    first = load_dataset(choice, 1)
    assert (load_dataset(choice, 2) is first) == shared
    assert load_dataset(choice, 1) is first
