"""A plug-in's properties are declared with a decorator, and `check` assumes the strictest ones."""

import pytest
from click.testing import CliRunner

from bosphorus.simulator.cli.check import check

BULYAN = """
import numpy as np

def own(vectors, *, f: int):
    '''Bulyan over Krum.'''
    assert len(vectors) >= 4 * f + 3
    left, chosen = list(range(len(vectors))), []
    while len(chosen) < len(vectors) - 2 * f:
        distances = np.sort(((vectors[left, None] - vectors[left]) ** 2).sum(2), axis=1)
        chosen.append(left.pop(distances[:, 1 : max(len(left) - f - 2, 1) + 1].sum(1).argmin()))
    selected = vectors[chosen]
    nearest = np.argsort(abs(selected - np.median(selected, axis=0)), axis=0)[: len(chosen) - 2 * f]
    return np.take_along_axis(selected, nearest, 0).mean(0)

BOSPHORUS = {'aggregation': {'own': own}}
"""


@pytest.mark.slow
def test_check_gives_an_undeclared_bulyan_enough_vectors(tmp_path):
    (tmp_path / 'rule.py').write_text(BULYAN)
    result = CliRunner().invoke(check, [str(tmp_path / 'rule.py')])
    assert result.exit_code == 0, result.output
