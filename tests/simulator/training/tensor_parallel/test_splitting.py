"""Splitting layers across devices: parameters, FLOPs and collectives per device."""

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from bosphorus.simulator.diagnostics.errors import PlacementError
from bosphorus.simulator.learning.models import Task
from bosphorus.simulator.learning.profiles import LayerProfile, Operator, Profile, profile_of
from bosphorus.simulator.learning.profiles.images import mlp
from bosphorus.simulator.registry import MODELS, PROFILES
from bosphorus.simulator.training.algorithms.parallel.tensor import Call, split_over

WAYS = ['columns', 'rows', 'alternating']
TEXT = Task((6,), 11, tokens=11, steps=6, causal=True)
ROWS = Task((4, 3), 5)


def split(name, task, devices, way='alternating', **options):
    return split_over(profile_of(MODELS[name](task, **options), task.inputs), devices, way)


def calls(found, way=None):
    return [phase.call for phase in found.phases if phase.call and way in (None, phase.way)]


def sums(count):
    return Call('all_reduce', (count,))


def test_a_pair_of_layers_declares_the_collectives_it_needs():
    """Columns, then rows, by hand: what each device lacks are the others' shares of two sums."""
    rng, devices = np.random.default_rng(0), 3
    samples, upstream = rng.normal(size=(7, 5)), rng.normal(size=(7, 4))
    first, second = rng.normal(size=(5, 6)), rng.normal(size=(6, 4))
    hidden = samples @ first
    below = (upstream @ second.T) * (hidden > 0)
    forward, backward = [], []
    for units in np.array_split(np.arange(6), devices):
        mine = np.maximum(samples @ first[:, units], 0)
        forward.append(mine @ second[units])
        slopes = (upstream @ second[units].T) * (mine > 0)
        backward.append(slopes @ first[:, units].T)
    np.testing.assert_allclose(sum(forward), np.maximum(hidden, 0) @ second)
    np.testing.assert_allclose(sum(backward), below @ first.T)
    norm = LayerProfile('norm', (Operator('whole', ((5,),), outputs=5),), 5)
    pair = Profile((norm, *mlp(inputs=5, hidden=[6], outputs=4).layers), 5)
    found = split_over(pair, devices, 'alternating')
    assert calls(found, 'forward') == [sums(forward[0].shape[1])]
    assert calls(found, 'backward') == [sums(backward[0].shape[1])]


@pytest.mark.slow
@given(
    st.sampled_from(WAYS),
    st.integers(1, 5),
    st.sampled_from(['mlp', 'transformer', 'linear', 'window_mlp']),
)
def test_split_layers_are_held_and_computed_exactly_once(way, devices, name):
    task = TEXT if name in ('transformer', 'window_mlp') else Task((5,), 3)
    model = MODELS[name](task)
    found = split(name, task, devices, way)
    flops = sum(phase.flops for phase in found.phases if phase.way == 'forward')
    assert model.forward_flops * (1 - 1e-9) <= flops.sum()
    assert flops.max() <= model.forward_flops * (1 + 1e-9)
    back = sum(phase.flops for phase in found.phases if phase.way == 'backward')
    np.testing.assert_allclose(back, 2 * flops)
    assert found.held.sum() >= model.dimension >= found.held.max()
    if devices == 1:
        assert found.held.tolist() == [model.dimension]
        assert flops.tolist() == pytest.approx([model.forward_flops])
        assert not calls(found)


@pytest.mark.parametrize('name', ['cnn', 'rnn', 'lstm', 'gru', 'ngram'])
def test_unsupported_matrix_products_are_rejected(name):
    with pytest.raises(PlacementError, match=r'convolutional or recurrent.*Use a dense model'):
        split(name, TEXT if name == 'ngram' else Task((8, 8), 3), 2, 'columns')


def test_pairs_need_half_the_calls():
    found = {way: calls(split('mlp', Task((16,), 16), 4, way, hidden=[64, 16, 64])) for way in WAYS}
    # four layers, but for the gradient by the inputs
    assert [len(found[way]) for way in WAYS] == [7, 7, 3]
    # a pair's hidden units are never sent
    assert set(found['alternating']) == {sums(16)}


@pytest.mark.parametrize(('inputs', 'units'), [(16, 4), (4, 16)])
def test_a_first_layer_left_over_is_split_by_columns(inputs, units):
    [call] = calls(split('linear', Task((inputs,), units), 2))
    assert call == Call('all_gather', (units // 2, units // 2))


@pytest.mark.parametrize(
    ('last', 'kinds'), [(3, ['all_reduce', 'all_gather']), (30, ['all_gather', 'all_reduce'])]
)
def test_an_unpaired_later_layer_takes_the_split_with_less_traffic(last, kinds):
    found = split('mlp', Task((6,), last), 2, hidden=[8, 8])
    forward, backward = kinds
    assert [call.kind for call in calls(found, 'forward')] == ['all_reduce', forward]
    assert [call.kind for call in calls(found, 'backward')] == [backward]


def test_activation_memory_shrinks_with_the_degree():
    alone, pair = (split('mlp', Task((4,), 4), p, hidden=[12]) for p in (1, 2))
    # inputs, and once more flattened; hidden units before and after the activation
    assert alone.kept.tolist() == [4 + 4 + 12 + 12]
    assert pair.kept.tolist() == [4 + 4 + 6 + 6] * 2
    assert alone.held.tolist() == [4 * 12 + 12 + 12 * 4 + 4]
    assert pair.held.tolist() == [(4 * 12 + 12 + 12 * 4) // 2 + 4] * 2


@pytest.mark.parametrize('devices', [1, 2, 4, 8])
def test_activation_memory_of_a_block_matches_the_published_formula(devices):
    """Korthikanti et al. 2023: sbh(10 + 24/t) bytes per layer in FP16, without attention scores.

    Two of the 10 are dropout masks, which this model does not have.
    """
    two, one = (
        split_over(
            PROFILES['transformer'](
                num_layers=blocks, hidden_size=512, num_heads=8, vocab_size=800, seq_length=64
            ),
            devices,
            'alternating',
        )
        for blocks in (2, 1)
    )
    assert 2 * (two.kept - one.kept) == pytest.approx(64 * 512 * (8 + 24 / devices))


def test_heads_that_share_keys_stay_together():
    shape = {'num_layers': 1, 'hidden_size': 64, 'num_heads': 8, 'vocab_size': 80, 'seq_length': 4}
    profile = PROFILES['transformer'](num_kv_heads=2, **shape)
    attention = 64 * 64 * 2 + 2 * 64 * 16
    found = split_over(profile, 2, 'alternating')
    rest = split_over(PROFILES['transformer'](**shape), 2, 'alternating')
    assert (rest.held - found.held).tolist() == [(4 * 64 * 64 - attention) // 2] * 2
