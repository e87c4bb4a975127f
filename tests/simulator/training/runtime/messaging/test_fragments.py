"""Attacks and compressors tell masked vectors apart by their positions."""

import gc

import numpy as np
import pytest
from numpy.testing import assert_allclose

from bosphorus.plugin import Vector, algorithm

pytestmark = pytest.mark.slow
PEERS = 6
PARAMETERS = 650


def fragments(*, count=2, redraws=False, on_mix=None, on_round=None):
    """Return a program that sends *count* fragments under one name, and mixes each."""

    @algorithm
    def program(node):
        for round_ in node.rounds():
            owners = np.random.default_rng(round_ * redraws).permutation(PARAMETERS) % count
            model = yield node.train(node.model, 1)
            parts = [model[owners == index] for index in range(count)]
            for index, part in enumerate(parts):
                node.send(node.others, 'fragment', part=part, index=index)
            yield node.sleep(1)
            arrived = node.arrived('fragment')
            for index, own in enumerate(parts):
                messages = [message for message in arrived if message.index == index]
                mixed = yield node.mix(messages, 'part', own, weights=[1 / PEERS] * len(messages))
                model = model.put(owners == index, mixed)
                if on_mix and node.number == 1:
                    on_mix({message.source: message.part.value for message in messages}, own.value)
            node.model = model
            if on_round and node.number == 1:
                on_round(round_)

    return program


def attacker(attack):
    return {'peers': {'nodes': [0], 'attack': attack}}


@pytest.mark.parametrize(
    ('attack', 'formula'),
    [
        ({'ipm': {'epsilon': 2.0}}, lambda honest: -2 * honest.mean(0)),
        ({'alie': {'z': 1.0}}, lambda honest: honest.mean(0) + honest.std(0)),
    ],
)
def test_an_attack_is_forged_from_the_same_fragment(simulate, attack, formula):
    errors = []

    def compare(parts, own):
        forged = parts.pop(0)
        errors.append(abs(forged - formula(np.array([own, *parts.values()]))).max())

    learning = {'model': {'linear': {'init': 'zeros'}}}  # so a model equals its update
    program = fragments(on_mix=compare)
    simulate(program, adversary=attacker(attack), learning=learning, stop={'rounds': 1})
    assert_allclose(errors[-2:], [0, 0], atol=1e-6)


def test_dissensus_cancels_the_mixing_of_each_fragment(simulate):
    errors = []

    def compare(parts, own):
        errors.append(abs(np.mean([own, *parts.values()], 0) - own).max())

    adversary = attacker({'dissensus': {'epsilon': 1.0}})
    simulate(fragments(on_mix=compare), adversary=adversary, stop={'rounds': 2})
    assert_allclose(errors[-4:], [0] * 4, atol=1e-6)


@pytest.mark.parametrize('redraws', [False, True])
def test_int8_sends_a_byte_per_entry_of_a_fragment(simulate, redraws):
    program = fragments(count=5, redraws=redraws)
    plain, small = (simulate(program, {'compression': stages}) for stages in ([], ['int8']))
    assert 0.25 < small.summary['bytes'] / plain.summary['bytes'] < 0.3
    assert_allclose(small.model, plain.model, atol=2e-3)


def test_changing_masks_warn_that_top_k_has_no_copy_to_update(simulate):
    options = {'compression': [{'top_k': {'fraction': 0.1}}]}
    for redraws in (False, True):
        run = simulate(fragments(redraws=redraws), options, stop={'rounds': 8})
        assert any('kept changing' in text for text in run.warnings) == redraws


@pytest.mark.parametrize(
    ('options', 'sections'),
    [
        ({'compression': ['int8']}, {}),
        ({'compression': [{'top_k': {'fraction': 0.1}}, 'error_feedback']}, {}),
        ({'aggregation': 'centered_clipping'}, {'adversary': attacker({'alie': {'z': 1}})}),
    ],
)
def test_memory_stays_flat_if_the_masks_change_in_every_round(simulate, options, sections):
    counts = {}

    def count_vectors(round_):
        if round_ in (10, 30):
            gc.collect()
            counts[round_] = sum(type(item) is Vector for item in gc.get_objects())

    program = fragments(redraws=True, on_mix=lambda *_: None, on_round=count_vectors)
    simulate(program, options, stop={'rounds': 30}, **sections)
    assert counts[30] - counts[10] < 20  # a leak would add at least one per round
