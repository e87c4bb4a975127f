"""Runs that can't come to their end are refused before they begin."""

import pytest

from bosphorus.simulator.assembly.predictions import predict_metrics
from bosphorus.simulator.assembly.setup import build_run_info
from bosphorus.simulator.collectives import Ranks
from bosphorus.simulator.collectives.schedule import stream
from bosphorus.simulator.diagnostics.errors import ScenarioError
from bosphorus.simulator.registry import COLLECTIVES
from bosphorus.simulator.scenario import load_text
from bosphorus.simulator.scenario.checks import check
from bosphorus.simulator.scenario.checks.errors.lower_bounds import message_memory, messages_at_once

STUDY = """\
cluster: {topology: {star: {workers: 300}}, link: {bandwidth: 1 Gb/s}}
training: {collective: {algorithm: all_to_all, bytes: 1 MB}}
"""
LEARNING = """\
stop: {rounds: 1000}
cluster: {topology: {star: {workers: 4, servers: 1}}, link: {bandwidth: 1 Gb/s}}
learning: {data: xor, model: linear, optimizer: sgd}
training: {parameter_server: {sync: asp}}
"""


def refused(text, memory=None, sets=()):
    with pytest.raises(ScenarioError) as caught:
        load_text(text, sets=sets, checks=lambda scenario: check(scenario, memory=memory))
    return str(caught.value)


@pytest.mark.slow
@pytest.mark.parametrize(
    ('text', 'sets'),
    [
        (STUDY, ['cluster.link.bandwidth=1 b/s', 'training.collective.bytes=1 TB']),
        (STUDY, ['training.collective.work=1e9 Tflop', 'cluster.device.speed=1 flop/s']),
        (LEARNING, ['cluster.device.speed=1e-9 flop/s']),
    ],
)
def test_a_run_longer_than_traces_can_store_is_rejected(text, sets):
    told = refused(text, sets=sets)
    assert 'simulated years, but traces are limited to 292 years.' in told
    assert load_text(text, sets=[*sets, 'stop.time=1 d'])


def test_messages_that_exceed_memory_are_rejected_with_a_remedy():
    [spec] = load_text(STUDY)
    info = build_run_info(spec.scenario)
    needed = message_memory(spec.scenario, info, predict_metrics(spec.scenario, info))
    assert needed == 300 * 299 * (300 + 190 + 130)
    told = refused(STUDY, memory=0.9 * needed)
    assert (
        'Simulating 89,700 messages at once requires 55.61 MB of memory, but only 50.05 MB' in told
    )
    assert 'Set `record: {messages: false}` to reduce this to 38.57 MB.' in told
    assert 'Use fewer workers' in refused(STUDY, memory=0.5 * needed)
    assert load_text(STUDY, checks=lambda scenario: check(scenario, memory=1.1 * needed))


@pytest.mark.parametrize(
    ('training', 'under_way'),
    [
        ('{all_reduce: {algorithm: ring}}', 2 * 4),
        ('{all_reduce: {algorithm: all_to_all}}', 4 * 3),
        ('{parameter_server: {sync: bsp}}', 2 * 4),
        ('{gossip: {protocol: dpsgd}}', 4 * 3),
    ],
)
def test_concurrent_message_count_is_predicted(training, under_way):
    sets = [f'training={training}', 'cluster.topology={complete: {workers: 4, servers: 1}}']
    [spec] = load_text(LEARNING, sets=sets)
    info = build_run_info(spec.scenario)
    found = messages_at_once(spec.scenario, info, predict_metrics(spec.scenario, info))
    assert found.under_way == under_way


@pytest.mark.parametrize('name', COLLECTIVES)
def test_every_collective_declares_its_concurrent_messages(name):
    steps = stream(COLLECTIVES[name])(Ranks(16, groups=(0,) * 8 + (1,) * 8, nics=8))
    largest = max(len(transfers.source) for transfers in steps.transfers)
    assert largest <= steps.at_once <= 32 * largest
