"""Fixtures for the tests of the PyTorch backend."""

import pytest

from bosphorus.simulator.learning.torch_backend.engines import selection


@pytest.fixture(autouse=True, scope='module')
def _without_twins():
    """Keep plain chains of layers in PyTorch's loop. `../twins` tests them in the kernels."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(selection, 'find_twin', lambda *_: (None, 'the test requires it'))
        yield
