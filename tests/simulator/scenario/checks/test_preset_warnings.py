"""A run reports what it assumes about a preset, and about the updates of a timing-only run."""

import re

import pytest

from bosphorus.simulator.calibration.closed_form import estimate_step_seconds
from bosphorus.simulator.calibration.measurements import TrainingRow
from bosphorus.simulator.cluster.devices.presets import stack_profile
from bosphorus.simulator.learning.profiles.architecture import Architecture
from bosphorus.simulator.training.basics.gpus.plan import ParallelPlan
from tests.simulator.training.plans.test_runs import ONE_WORKER, SITES, SMALL_MODEL, spec_of

WITHOUT_PLAN = """
stop: {steps: 2}
cluster: {topology: {star: {workers: 2, servers: 1}}, device: A100}
learning: {data: digits, model: linear, optimizer: {sgd: {lr: 0.1}}, simulate_as: gpt2}
training: parameter_server
"""


def warnings_with(phrase, text, settings):
    return [message for message in spec_of(text, settings).warnings if phrase in message]


@pytest.mark.parametrize(
    ('device', 'count'),
    [
        ('H100', 1),
        ('H200', 1),
        ('B200', 1),
        ({'preset': 'H100', 'stack': 'megatron'}, 0),
        ('A100', 0),
    ],
)
def test_an_assumed_stack_is_reported_if_the_step_time_depends_on_it(device, count):
    settings = {'cluster.device': device}
    assert len(warnings_with('megatron is assumed', ONE_WORKER, settings)) == count


def test_the_note_admits_how_much_longer_metas_run_took():
    # Table 4 of the Llama 3 paper: 400 TFLOPS per GPU, which is 6.72 s per step.
    plan = ParallelPlan(
        tensor=8,
        pipeline=16,
        data=128,
        global_batch_size=2048,
        virtual_stages=8,
        zero=1,
        sequence_parallel=True,
    )
    model = Architecture(126, 16_384, 128, 8, 53_248, 128_256, 8192, gated=True)
    profile = stack_profile('h100_80gb', 'megatron')
    row = TrainingRow(model, plan, profile.name, 8, 50e9, 450e9)
    excess = 6.72 / estimate_step_seconds(row, profile) - 1
    low, high = map(int, re.search(r'(\d+) to (\d+) % longer', profile.calibration).groups())
    assert low - 5 < 100 * excess < high  # the closed form is within a few percent of a simulation


def test_no_measured_error_is_claimed_for_a_model_without_layers():
    settings = {'cluster.device': 'H100', 'learning.simulate_as': None}
    device = spec_of(WITHOUT_PLAN, settings).scenario.cluster.device
    (note,) = device.notes()
    assert 'uncalibrated' in note
    assert '%' not in note


@pytest.mark.slow
@pytest.mark.parametrize(
    ('options', 'cause'),
    [
        ({'compression': [{'threshold': {'value': 0.001}}]}, 'values of the updates'),
        ({'compression': [{'top_k': {'k': 100}}]}, 'size of the trained model'),
        (
            {'compression': [{'top_k': {'fraction': 0.1}}], 'exchange': 'merge'},
            'selections overlap',
        ),
        ({'compression': [{'top_k': {'fraction': 0.1}}], 'exchange': 'gather'}, None),
        ({'compression': ['int8']}, None),
    ],
)
def test_arbitrary_message_sizes_of_a_timing_only_run_are_reported(options, cause):
    settings = {'training': {'all_reduce': options}}
    messages = warnings_with('are arbitrary', SITES, settings)
    assert [cause in message for message in messages] == ([True] if cause else [])
    assert not warnings_with('are arbitrary', SITES, settings | SMALL_MODEL)


def test_a_timing_only_run_does_not_warn_about_the_loss_of_its_placeholder():
    settings = {'training': {'all_reduce': {'compression': [{'powersgd': {'rank': 8}}]}}}
    assert not warnings_with('trained model', SITES, settings)
