"""Try a plug-in's attack on the data before the run, which may take hours to report a problem."""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Iterator

from bosphorus.simulator.assembly.learning import crop_of
from bosphorus.simulator.assembly.setup import build_setup
from bosphorus.simulator.diagnostics.errors import BosphorusError
from bosphorus.simulator.keys.schema import Byzantine, Scenario
from bosphorus.simulator.robust.attacks.composition import compose
from bosphorus.simulator.robust.attacks.defaults import Defaults
from bosphorus.simulator.seeds import Seeds
from bosphorus.simulator.signatures import Choice, Violation
from bosphorus.simulator.training.basics.poisoning import poison_shards
from bosphorus.simulator.training.basics.run_info import nodes_with


def check_poisoning(scenario: Scenario, role: str, section: Byzantine) -> Iterator[Violation]:
    """Poison the shards as the run will, if crops may move a plug-in's trigger or `dba` splits it.

    That issues the run's warnings. The adversary and the partition must be valid.
    """
    has_crops = scenario.learning is not None and crop_of(scenario.learning) is not None
    _, poisoning, split = compose(section.attacks)
    if not any(attack.is_custom for attack in poisoning) or not (has_crops or split is not None):
        return
    setup = build_setup(scenario)
    try:
        attacks = setup.adversary.attacks_by_worker(nodes_with(setup.graph, 'worker'))
        defaults = defaultdict[Choice, Defaults](Defaults)
        arguments = *setup.partition, attacks, Seeds(scenario.seed), defaults
        deque(poison_shards(*arguments, has_crops=has_crops), maxlen=0)
    except BosphorusError as error:
        yield Violation(('adversary', role, 'attack'), str(error), at_key=True)
