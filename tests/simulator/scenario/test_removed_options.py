"""An option that no longer exists is rejected by name."""

import pytest

from bosphorus import ScenarioError
from bosphorus.simulator.keys.sections.profile_file import read_profile
from bosphorus.simulator.scenario.load import load_text

SCENARIO = """
stop: {rounds: 1}
cluster: {topology: {star: {clients: 4, servers: 1}}}
learning: {data: digits, model: linear, optimizer: sgd}
training: all_reduce
"""


@pytest.mark.parametrize(
    ('option', 'override'),
    [
        ('regression_split', 'learning.regression_split=every_fifth'),
        ('bypass_direct_links', 'cluster.bypass_direct_links=true'),
        ('low_precision_memory', 'parallelism.low_precision_memory=scaled'),
        ('bucket_timing', 'training.all_reduce.bucket_timing=even'),
        ('bucket_timing', 'training.bucket_timing=even'),
        ('divide_by', 'training={ddp: {wait_for: 2, late: apply, divide_by: gradients}}'),
        ('normalize', 'training={gauntlet: {normalize: scale}}'),
    ],
)
def test_a_removed_option_is_rejected_by_name(option, override):
    with pytest.raises(ScenarioError, match=rf'{option}: Unknown key'):
        load_text(SCENARIO, sets=[override])


def test_a_profile_that_an_earlier_release_calibrated_is_still_read(tmp_path):
    file = tmp_path / 'profile.yaml'
    file.write_text('name: H100\nlow_precision_activations: 0.5\nexpert_activations: 0.25\n')
    assert read_profile(str(file)).expert_activations == 0.25
