"""With every algorithm, a global batch is the same run as the equal local batches.

The other cells therefore hold for `learning.global_batch_size` too.
"""

import json

import pytest

from bosphorus.simulator.assembly.setup import build_setup
from bosphorus.simulator.contracts.optimum.features import QUICK, set_up
from bosphorus.simulator.contracts.optimum.setup import BATCH
from bosphorus.simulator.scenario import load_text
from tests.combinations.subjects import SUBJECTS


@pytest.mark.slow
@pytest.mark.parametrize('name', SUBJECTS)
def test_a_global_batch_equals_the_sum_of_the_local_batches(name, tmp_path):
    scenario = set_up(SUBJECTS[name], (), QUICK).scenario(tmp_path)
    [local] = load_text(json.dumps(scenario), checks=lambda _: ())
    total = BATCH * len(build_setup(local.scenario).partition[1])
    divided = local.with_values({('learning', 'global_batch_size'): total})
    assert 'batch_size' not in divided.resolved['learning']
    settings = divided.scenario.model_dump()
    settings['learning']['global_batch_size'] = None
    assert settings == local.scenario.model_dump()
