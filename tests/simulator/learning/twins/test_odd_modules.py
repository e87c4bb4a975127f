"""A module trains as in PyTorch's loop: up to rounding with a twin, and bitwise without one."""

from importlib import reload

import pytest

from tests.simulator.learning.twins.runs import assert_same_outcome, scenario, train

pytest.importorskip('torch', reason='for `make test-torch`')

from tests.simulator.learning.twins import odd_modules

pytestmark = pytest.mark.torch


@pytest.mark.parametrize('name', odd_modules.CASES)
def test_an_odd_module_trains_as_in_pytorch(tmp_path, name):
    def run(**learning):
        model, _, settings = reload(odd_modules).CASES[name]
        return train(tmp_path, scenario(tmp_path, model, **settings, **learning))

    outcome, expected = run(), run(backend='torch')
    assert expected.used_loop
    assert_same_outcome(outcome, expected, tolerance=0 if outcome.used_loop else 1e-5)
    assert outcome.used_loop != odd_modules.CASES[name].has_twin
