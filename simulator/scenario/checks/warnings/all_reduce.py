"""Warn if an all-reduce cannot follow the chosen `algorithm`, or the network's grid."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from bosphorus.simulator.collectives import Ranks
from bosphorus.simulator.diagnostics.messages import no_effect
from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.keys.document import Node
from bosphorus.simulator.keys.schema import Scenario
from bosphorus.simulator.registry import ALL_REDUCES
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training import RunInfo
from bosphorus.simulator.training.basics.exchange_rules import (
    resolve_exchange,
    substitute_algorithm,
)
from bosphorus.simulator.training.basics.options import DEFAULTS, Settings, rule_of
from bosphorus.simulator.training.basics.prediction.collective_plan import Collective, grid_sides

DEFAULT_ALGORITHMS = (DEFAULTS.algorithm, ALL_REDUCES.choice('auto'))


def unfollowed_algorithm(scenario: Scenario, info: RunInfo) -> Iterator[str]:
    """Yield a warning if the run ignores an `algorithm` that is no default."""
    for key, algorithm, settings in _selections(scenario.training):
        if algorithm not in DEFAULT_ALGORITHMS:
            # Without a warning, a sweep would conclude that the algorithm acts on one worker.
            ranks = Collective(info, algorithm).ranks if info.workers > 1 else Ranks(4)
            if substitute := substitute_algorithm(algorithm, settings, ranks):
                yield _message(scenario.training, key, algorithm, settings, substitute)


def unfollowed_default(scenario: Scenario, written: Node) -> Iterator[str]:
    """Yield a warning if the run ignores a default `algorithm` that the user has spelled out.

    *written* is the `training` section before defaults are filled in.
    """
    for key, algorithm, settings in _selections(scenario.training):
        is_written = algorithm in DEFAULT_ALGORITHMS and _has_key(written, key)
        if is_written and (substitute := substitute_algorithm(algorithm, settings, Ranks(4))):
            yield _message(scenario.training, key, algorithm, settings, substitute)


def warn_of_unmatched_grid(scenario: Scenario, info: RunInfo) -> None:
    """Warn if a collective's `rows` defaults to a grid that differs from the network's."""
    options = scenario.training.options
    algorithm = options.get('algorithm')
    if not isinstance(algorithm, Choice) or algorithm.is_custom or options.get('group'):
        return
    if algorithm.options.get('rows', 1) is not None or info.graph is None:
        return
    sides = grid_sides(info.graph)
    divisors = [rows for rows in range(1, info.workers) if info.workers % rows == 0]
    if sides and divisors[1:] and (sides[2:] or Collective(info, algorithm).ranks.rows is None):
        warn(
            f'{info.workers} workers do not form a 2D grid in a network of shape {sides}, so the '
            f'default `rows` of {algorithm.name} may not be the fastest. To find the best value, '
            f'vary `rows` over {divisors}.',
            kind='assumption_violated',
        )


def _selections(training: Choice) -> Iterator[tuple[str, Choice, Settings]]:
    """Yield each option that selects an all-reduce for training, its value, and the settings."""
    options = training.options
    algorithm = options.get('algorithm')
    if 'exchange' not in options or not isinstance(algorithm, Choice):
        return
    rule, compression = rule_of(options.get('aggregation')), options.get('compression') or []
    shared = {'aggregation': rule, 'compression': compression, 'exchange': options['exchange']}
    settings = replace(DEFAULTS, **shared | resolve_exchange(**shared))
    yield 'algorithm', algorithm, settings
    outer = algorithm.options.get('outer')  # a plug-in may lack it, or mean something else
    is_all_reduce = isinstance(outer, str) and outer in ALL_REDUCES
    if algorithm.properties.levels and rule.properties.is_mean and is_all_reduce:
        yield 'outer', ALL_REDUCES.choice(str(outer)), settings


def _has_key(section: Node, key: str) -> bool:
    children = section.value if isinstance(section.value, dict) else {}
    return key in children or any(_has_key(child, key) for child in children.values())


def _message(
    training: Choice, key: str, algorithm: Choice, settings: Settings, substitute: str
) -> str:
    rule = settings.aggregation
    if not rule.properties.is_mean:
        cause = f'{rule.name} requires every vector, so they are gathered in a ring'
    elif settings.exchange == 'gather':
        cause = '`exchange: gather` cannot sum packets in transit, and gathers them in a ring'
    else:
        cause = '`exchange: scatter` sends each slice directly to the member that sums it'
    return no_effect(
        f'`{key}: {algorithm.name}` has no effect on {training.name} because {cause}. The run uses '
        f'the pattern of `{substitute}`. Set `{key}: {substitute}`, also in the variants that you '
        'compare it with.',
        'training.algorithm' if key == 'algorithm' else f'training.algorithm.{key}',
    )
