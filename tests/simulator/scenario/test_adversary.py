"""The adversary section: parsing, sampling Byzantine nodes, and rerunning a resolved scenario."""

from itertools import pairwise

import pytest

from bosphorus.simulator.assembly.adversary import adversary_of
from bosphorus.simulator.diagnostics.errors import QuantityError, ScenarioError
from bosphorus.simulator.keys.schema import Byzantine, Scenario
from bosphorus.simulator.keys.sections.attack_time import format_attack_time, parse_attack_time
from bosphorus.simulator.registry import TOPOLOGIES
from bosphorus.simulator.scenario.checks import check
from bosphorus.simulator.seeds import Seeds
from bosphorus.simulator.training.basics.adversary import AttackTime


def scenario(**section):
    return Scenario.model_validate(
        {
            'name': 'attacks',
            'stop': {'rounds': 2},
            'cluster': {'topology': {'star': {'workers': 9, 'servers': 1}}},
            'training': {'parameter_server': {}},
            'adversary': {'workers': {'attack': 'zero', **section}},
        }
    )


def devices(seed=7, **section):
    graph = TOPOLOGIES['star'](workers=9, servers=1)
    found = adversary_of(scenario(**section), graph, Seeds(seed)).by_role
    return found['workers'].devices if found else ()


def test_raising_the_byzantine_count_keeps_the_earlier_nodes():
    drawn = [set(devices(count=count)) for count in range(10)]
    assert [len(nodes) for nodes in drawn] == list(range(10))
    assert all(fewer < more for fewer, more in pairwise(drawn))


def test_byzantine_nodes_depend_on_the_seed_unless_listed():
    assert len({devices(seed, count=3) for seed in range(9)}) > 1
    assert devices(nodes=['1..2', 5]) == (1, 2, 5)


def test_adversary_section_round_trips():
    attack = [{'gaussian': {'std': 2.0}}, 'zero']
    section = {'count': 2, 'from': '3 rounds', 'until': '5 s', 'attack': attack}
    plain = scenario(**section).resolved()['adversary']['workers']
    assert plain.items() >= {**section, 'knowledge': 'all'}.items()
    assert Byzantine.model_validate(plain).attacks[0].name == 'gaussian'


@pytest.mark.parametrize('text', ['0 rounds', '1 round', '20 rounds', '5 ms', '2 s', '7.5%'])
def test_attack_start_and_end_points_round_trip(text):
    assert format_attack_time(parse_attack_time(text)) == text


@pytest.mark.parametrize('wrong', [3, '3', '2 epochs', '1.5 rounds', '-1 s', '', '101%'])
def test_invalid_attack_start_and_end_points_are_rejected(wrong):
    with pytest.raises(QuantityError):
        parse_attack_time(wrong)


def test_attack_rounds_must_be_integers():
    assert parse_attack_time('2 rounds') == AttackTime(2, 'rounds')


def test_sybils_share_devices_only_if_they_send_just_to_a_server():
    made = scenario(count=4, devices=2)
    graph = TOPOLOGIES['star'](workers=9, servers=1)
    adversary = adversary_of(made, graph, Seeds(7))
    first, second, third, fourth = adversary.by_device
    assert adversary.hosts == {first: first, second: second, third: first, fourth: second}
    plain = made.resolved()
    for training, message in (
        ('parameter_server', []),
        (
            'all_reduce',
            [
                (
                    'The workers of all_reduce communicate with each other, so they cannot '
                    'share devices. Remove `devices`.'
                )
            ],
        ),
    ):
        found = check(Scenario.model_validate(plain | {'training': {training: {}}}))
        assert [problem.message for problem in found if 'adversary' in problem.place] == message


@pytest.mark.parametrize('training', ['parameter_server', 'all_reduce', 'gossip'])
def test_decentralized_training_requires_an_honest_worker(training):
    plain = scenario(count=9).resolved() | {'training': {training: {}}}
    told = [
        problem.message
        for problem in check(Scenario.model_validate(plain))
        if 'count' in problem.place
    ]
    message = (
        'All 9 workers are Byzantine. At least one must be honest, because accuracy is '
        'measured on honest models.'
    )
    assert told == ([] if training == 'parameter_server' else [message])


def test_fraction_is_rounded_down_and_picks_the_same_nodes_as_count():
    assert devices(fraction='40%') == devices(fraction=1 / 3) == devices(count=3)
    assert devices(fraction=0) == ()
    with pytest.raises(ScenarioError, match=r'`fraction: 0\.1` selects none of the'):
        devices(fraction=0.1)
