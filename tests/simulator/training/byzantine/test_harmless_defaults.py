"""A backdoor's success says nothing about the defaults of another attack in the run."""

from bosphorus.simulator.diagnostics.notices import collect_warnings
from bosphorus.simulator.registry import ATTACKS
from bosphorus.simulator.training.basics.adversary import Adversary


def test_a_successful_backdoor_silences_only_its_own_warning():
    adversary = Adversary()
    for name in 'backdoor', 'alie':
        adversary.defaults[ATTACKS.read(name)].warnings['option'] = name
    with collect_warnings() as messages:
        adversary.warn_of_harmless_defaults(success_rate=1.0)
    assert messages == ['alie']
