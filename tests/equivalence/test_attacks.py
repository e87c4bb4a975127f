"""With `applied_to: updates`, every attack gives a parameter server's weights everywhere."""

import pytest

import bosphorus
from bosphorus.simulator.registry import ATTACKS
from tests.equivalence.byzantine_runs import (
    OTHERS,
    SERVER,
    TOLERANCE,
    Length,
    distance,
    every_choice,
    label,
    run,
    scenario,
    train,
)

pytestmark = pytest.mark.slow

OPTIONS = {  # every other attack runs with its defaults
    'gaussian': [{'std': Length(0.3)}],
    'random': [{'size': Length(0.5)}],
    'constant': [{'value': Length(0.2)}],
    'mpaf': [{'scale': Length(2)}],
    'delay': [{'by': '1 ms'}],
    'sign_flip': [{}, {'every_step': True}],
    'alie': [{}, {'z': 1.5}],
    'ipm': [{}, {'epsilon': 2}],
    'min_max': [{}, {'direction': 'sign'}, {'direction': 'unit'}],
    'min_sum': [{}, {'direction': 'unit'}],
    'agr_tailored': [{}, {'direction': 'unit'}],
}
NOT_AT_A_SERVER = {  # with words from the error
    'dissensus': 'mix incoming vectors with their own',
    'equivocate': 'only one receiver',
    'withhold': 'withh',
}
DIFFERENCES = {
    ('rush', 'gossip'): 'A rushing peer also skips waiting, and so runs ahead of the honest peers.',
}
# A rushing attacker copies the vectors known by then. Ranks leave an eager collective one by one,
# so with steps shorter than a message, the attacker would know some vectors of the next round.
CLUSTERS = {'rush': {'device': {'speed': '1 Mflop/s'}}}
CHOICES = every_choice([name for name in ATTACKS if name not in NOT_AT_A_SERVER], OPTIONS)
ON_VALUES = [choice for choice in CHOICES if ATTACKS.read(choice).properties.acts_on == 'values']
SEARCHES = [choice for choice in CHOICES if ATTACKS.read(choice).properties.tries_rule]
UNBOUNDED = [{'nan': {}}, {'infinite': {}}, *SEARCHES]  # the mean would not stay finite
CASES = [
    *((attack, 'trimmed_mean') for attack in ['none', *CHOICES]),
    # The trimmed mean hides how far out a vector lies, and the mean does not.
    *((attack, 'mean') for attack in ON_VALUES if attack not in UNBOUNDED),
    *(
        (attack, 'krum')
        for attack in [*SEARCHES, {'fang': {'against': 'krum'}}, 'min_max', 'min_sum']
    ),
]


@pytest.mark.parametrize('architecture', OTHERS)
@pytest.mark.parametrize(('attack', 'rule'), CASES, ids=label)
def test_an_attack_on_updates_is_the_same_in_every_architecture(attack, rule, architecture):
    attackers = {'attack': attack, 'applied_to': 'updates'}
    cluster = CLUSTERS.get(label(attack), {})
    runs = [train(name, rule, attackers, cluster=cluster) for name in (architecture, SERVER)]
    gap = distance(*runs)
    if reason := DIFFERENCES.get((label(attack), architecture)):
        assert gap > TOLERANCE, f'This difference no longer exists: {reason}'
    else:
        assert gap < TOLERANCE


@pytest.mark.parametrize(('attack', 'words'), NOT_AT_A_SERVER.items())
def test_a_server_rejects_the_attacks_that_are_left_out(attack, words):
    with pytest.raises(bosphorus.BosphorusError, match=words):
        train(SERVER, 'trimmed_mean', {'attack': attack, 'applied_to': 'updates'})


@pytest.mark.parametrize(
    'attackers',
    [
        {'attack': 'alie', 'knowledge': 'own'},
        {'attack': 'ipm_optimized', 'knowledge': 'own'},
        {'attack': 'fang', 'from': '1 round', 'until': '3 rounds'},
        {'attack': ['label_flip', 'neurotoxin', 'sign_flip']},
    ],
    ids=str,
)
def test_the_other_keys_of_the_adversary_keep_gossip_equal(attackers):
    attackers = {**attackers, 'applied_to': 'updates'}
    runs = [train(architecture, 'trimmed_mean', attackers) for architecture in ('gossip', SERVER)]
    assert distance(*runs) < TOLERANCE


def test_partial_sums_of_changes_are_attacked_like_those_of_gradients():
    attackers = {'attack': {'alie': {'z': 1.5}}}
    scenarios = [scenario(name, 'mean', attackers) for name in ('diloco', 'all_reduce')]
    diloco, all_reduce = (
        run(settings | {'adversary': {'ranks': settings['adversary']['workers']}})
        for settings in scenarios
    )
    assert distance(diloco, all_reduce) < TOLERANCE
    assert diloco.manifest['applied_to'] == {'ranks': {'alie': 'partial_sums'}}
