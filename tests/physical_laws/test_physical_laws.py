"""Random clusters with faults obey `laws.py`, and equivalent scenarios give the same run.

`BOSPHORUS_TEST_CLUSTERS=2000` draws more of them. A failure prints the choices of its scenario.
"""

import os
from dataclasses import replace
from math import inf
from tempfile import mkdtemp

import pytest

import bosphorus
from bosphorus.simulator.keys.schema import Scenario
from bosphorus.simulator.results.traces import TABLES
from tests.physical_laws.clusters import BANDWIDTH, OPTIONS, PLANS, Draw, assign, draw
from tests.physical_laws.laws import LAWS, a_message_does_not_wait_on_an_idle_route
from tests.physical_laws.observed import Observed

pytestmark = [
    pytest.mark.slow,
    pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning'),
]

SEEDS = range(int(os.environ.get('BOSPHORUS_TEST_CLUSTERS', '150')))
# Rare combinations: several outages in a plan, unequal pods that sum, brief slowdowns, a host
# whose operations take no time, two models for a restarted GPU, and a long link behind a spine.
RARE_SEEDS = (298, 490, 578, 911, 915, 953, 1066, 1464, 1510, 1648, 1955, 5089)
RECORD_KEYS = Scenario.model_fields['record'].annotation.model_fields.keys() & TABLES.keys()


def equivalent_draws(drawn):
    """Yield the name and the choices of each scenario that must give the same run."""
    has_fixed_times = (
        not {'tcp', 'failed_spine'}.isdisjoint(drawn.options)
        or drawn.topology == 'gpu_nodes'
        or drawn.training in PLANS
    )
    if not has_fixed_times:
        yield 'time_scale', replace(drawn, time_scale=4)
    if len(drawn.faults) > 1:
        yield 'fault_order', replace(drawn, faults=drawn.faults[::-1])
    for fault in drawn.faults[:1]:
        if fault.kind != 'crash' and not fault.is_random:  # a device may restart between crashes
            middle = round((fault.at + min(fault.until, fault.at + 20)) / 2, 4)
            halves = replace(fault, until=middle), replace(fault, at=middle)
            yield 'fault_halves', replace(drawn, faults=halves + drawn.faults[1:])


def results_of(summary, time_scale=1):
    return [summary['simulated_seconds'] / time_scale, summary['bytes'], summary['test_loss'] or 0]


def violations(drawn, folder):
    """Yield a line for each law that the scenario breaks."""

    def simulate(scenario):
        return bosphorus.run(scenario, out=mkdtemp(dir=folder), progress=False).runs[0]

    try:
        run = simulate(drawn.scenario())
    except bosphorus.BosphorusError as error:
        may_stall = any(fault.kind == 'crash' and fault.until == inf for fault in drawn.faults)
        # A plan has two workers, and one can crash before the other has recovered the model.
        crashed = {fault.host // 2 for fault in drawn.faults if fault.kind == 'crash'}
        may_lose_model = drawn.training in PLANS and len(crashed) == 2
        excuses = {'stall': may_stall, 'The model is lost': may_lose_model}
        if not any(applies and text in str(error) for text, applies in excuses.items()):
            yield f'no_run: {error}'
        return
    seen = Observed(drawn, run)
    for law in LAWS:
        try:
            law(seen)
        except AssertionError as error:
            yield f'{law.__name__}: {error}'
    for name, equivalent in equivalent_draws(drawn):
        results = results_of(simulate(equivalent.scenario()).summary, equivalent.time_scale)
        if results != pytest.approx(results_of(run.summary), rel=1e-5):
            yield f'{name}: time, bytes and loss are {results}, not {results_of(run.summary)}'
    untraced = simulate(drawn.scenario() | {'record': dict.fromkeys(RECORD_KEYS, False)}).summary
    for key in sorted({*untraced, *run.summary}):
        if 'wall' not in key and untraced.get(key) != run.summary.get(key):
            yield f'no_traces: {key} is {untraced.get(key)}, not {run.summary.get(key)}'


@pytest.mark.parametrize('seed', sorted({*SEEDS, *RARE_SEEDS}))
def test_a_random_cluster_obeys_every_law(seed, tmp_path):
    drawn = draw(seed)
    if broken := list(violations(drawn, tmp_path)):
        pytest.fail('\n'.join([repr(drawn), *broken]), pytrace=False)


def test_the_sample_has_every_option():
    assert {name for seed in SEEDS for name in draw(seed).options} == OPTIONS.keys()


def test_a_very_slow_sender_does_not_block_an_idle_route(tmp_path):
    """The links of the random clusters differ too little for such blocking to break the law."""
    drawn = Draw(
        seed=0,
        training='asp',
        collective='ring',
        topology='star',
        sharing='fifo',
        latency=0.05,
        faults=(),
    )
    scenario = drawn.scenario() | {'stop': {'rounds': 100}}
    assign(scenario, 'cluster.overrides.links.2-*.bandwidth', drawn.rate(BANDWIDTH / 30))
    seen = Observed(drawn, bosphorus.run(scenario, out=tmp_path, progress=False).runs[0])
    assert (seen.delivered['source'] == 2).any()
    a_message_does_not_wait_on_an_idle_route(seen)
