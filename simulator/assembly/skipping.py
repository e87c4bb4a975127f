"""Decide whether a timing-only run may skip its equal rounds."""

from __future__ import annotations

from collections.abc import Iterator

from bosphorus.simulator.assembly.randomness import sizes_depend_on_values
from bosphorus.simulator.keys.schema import Scenario
from bosphorus.simulator.training import RunInfo


def obstacle_to_skipping(scenario: Scenario, info: RunInfo) -> str:
    """Return a clause that says why a run simulates every round, or '' if it may skip some."""
    if not scenario.timing_only:
        return 'it trains a model'
    if scenario.record.all_rounds:
        return '`record.all_rounds` is set'
    return next(_training_obstacles(scenario), '') or next(_cluster_obstacles(scenario, info), '')


def _training_obstacles(scenario: Scenario) -> Iterator[str]:
    training, options = scenario.training, scenario.training.options
    if not training.properties.repeats_rounds(**options):
        yield f'the rounds of `{training.name}` can overlap or differ with these options'
    if scenario.adversary:
        yield 'it has an `adversary`'
    if options.get('local_growth', 1) != 1:
        yield '`local_growth` changes the rounds'
    if options.get('start_compression_iter'):
        yield '`start_compression_iter` changes the rounds'
    if (rule := options.get('aggregation')) and not rule.properties.is_mean:
        yield f'the time of the rule `{rule.name}` can depend on the values'
    for stage in options.get('compression') or ():
        if not stage.properties.repeats_packets(**stage.options):
            yield f'the packets of `{stage.name}` can change in size'
    if sizes_depend_on_values(**options):
        yield 'the size of the packets depends on the values'


def _cluster_obstacles(scenario: Scenario, info: RunInfo) -> Iterator[str]:
    cluster = scenario.cluster
    is_constant = cluster.stragglers.properties.is_constant
    if not (is_constant(**cluster.stragglers.options) if callable(is_constant) else is_constant):
        yield 'its stragglers change from step to step'
    if info.graph is not None and info.graph.graph.keys() & {'profiles', 'contacts'}:
        yield 'the profiles or contacts of its topology change speeds over time'
    if info.graph is not None and info.graph.graph.get('input_samples_per_second'):
        yield 'the data loaders work ahead of the rounds'
    if cluster.link.jitter is not None or cluster.sharing_spread:
        yield 'its links delay messages at random'
    if info.network is not None and info.network.loss.any():
        yield 'its links lose messages at random'
    if cluster.sharing_tolerance:
        yield '`cluster.sharing_tolerance` rounds the times differently in each round'
    for fault in cluster.faults:
        if not fault.properties.changes_at_timers:
            yield f'the fault `{fault.name}` can act in any round'
    if cluster.faults and scenario.parallelism is None and scenario.record.messages is True:
        yield 'its report explains the faults from all rounds, unless `record.messages` is false'
