"""Attacks on timing, as features. `bosphorus check` does not hold custom algorithms to them."""

from simulator.contracts.optimum.features import Feature
from simulator.contracts.optimum.problem import WORKERS


def add_attack(setup, attack):
    """Give *attack* to the attacker of another feature, or else to the last worker."""
    adversary = setup.sections.setdefault('adversary', {'workers': {'nodes': [WORKERS - 1]}})
    attackers = adversary['workers']
    attackers['attack'] = [attackers['attack'], attack] if 'attack' in attackers else [attack]


def delay(setup):
    """Let a worker send its true updates half a step late."""
    add_attack(setup, {'delay': {'by': setup.seconds(0.5)}})


def flood(setup):
    """Let a worker send each true update three times. It must count once."""
    add_attack(setup, {'flood': {'copies': 2}})


def rush(setup):
    """Let a worker reply at once without computing. All workers get the same target.

    It sends the mean of the honest updates known by then, so its weight depends on the timing.
    """
    add_attack(setup, 'rush')
    setup.vary_problem(shared=True)


def can_be_attacked(subject):
    return not subject.properties.splits_model


TIMING_ATTACKS = {
    enable.__name__: Feature(enable.__name__, 'timing', enable, needs=can_be_attacked)
    for enable in (delay, flood, rush)
}
