"""The small form of `make gpu`, so that the command works when someone has a GPU."""

import pytest

pytest.importorskip('torch', reason='for `make test-torch`')

from tests.benchmarks.gpu.__main__ import main
from tests.benchmarks.gpu.works import WORKS

pytestmark = [pytest.mark.torch, pytest.mark.usefixtures('traffic')]


@pytest.mark.parametrize('work', WORKS)
def test_a_work_is_timed_beside_its_loop(work, capsys):
    main(['--device', 'standin', work])
    name, _, own, _, loop, _, speedup, _ = capsys.readouterr().out.splitlines()[-1].split()
    assert name == work
    assert float(speedup) == pytest.approx(float(loop) / float(own), abs=0.02)
