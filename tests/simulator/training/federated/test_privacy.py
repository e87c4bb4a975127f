"""The epsilon of DP-FedAvg, and when none is reported."""

import math
from itertools import pairwise

import pytest

from bosphorus import BosphorusError
from bosphorus.simulator.training.algorithms.federated import privacy
from tests.simulator.training.federated.conftest import scenario

PRIVATE = {'clients_per_round': 4, 'privacy': {'clip': 0.5, 'noise_multiplier': 1.5}}
BATCH_NORM = {'model': {'mlp': {'hidden': [4], 'batch_norm': True}}, 'partition': 'iid'}


def epsilon_at_integer_orders(q, z, rounds, delta):
    """Mironov et al. 2019, section 3.3, converted as in Balle et al. 2020, theorem 21."""
    bounds = []
    for a in range(2, 30):
        terms = (
            math.comb(a, k) * (1 - q) ** (a - k) * q**k * math.exp((k * k - k) / (2 * z * z))
            for k in range(a + 1)
        )
        divergence = rounds * math.log(sum(terms)) / (a - 1)
        bounds.append(divergence + math.log(1 - 1 / a) - math.log(delta * a) / (a - 1))
    return min(bounds)


@pytest.mark.slow
def test_epsilon_grows_with_the_rounds_as_the_renyi_bound_does(simulate):
    pytest.importorskip('dp_accounting')
    result = simulate({'fedavg': PRIVATE})
    rows = result.metrics.query('metric == "epsilon"')
    expected = [epsilon_at_integer_orders(0.5, 1.5, rounds, 1e-5) for rounds in (1, 2, 3, 4)]
    assert [*rows['step']] == [1, 2, 3, 4]
    assert [*rows['value']] == pytest.approx(expected, rel=0.02)
    assert result.summary['epsilon'] == rows['value'].iloc[-1]
    assert not result.warnings


@pytest.mark.slow
@pytest.mark.parametrize(
    ('options', 'learning', 'reason'),
    [
        ({'sampling': 'uniform'}, {}, 'assumes `sampling: poisson`'),
        ({'over_selection': 1.5}, {}, 'over_selection'),
        ({'aggregation': 'median'}, {}, 'not to median'),
        ({'privacy': {'clip': 1, 'noise_multiplier': 0}}, {}, 'only clipped'),
        ({}, BATCH_NORM, 'batch-norm statistics'),
    ],
)
def test_no_epsilon_where_the_analysis_does_not_hold(simulate, options, learning, reason):
    result = simulate({'fedavg': PRIVATE | options}, learning=learning, rounds=2)
    assert 'epsilon' not in result.summary
    assert reason in result.warnings


@pytest.mark.slow
def test_local_batch_norm_layers_leak_no_statistics(simulate):
    pytest.importorskip('dp_accounting')
    options = PRIVATE | {'local_layers': ['normalization']}
    assert simulate({'fedavg': options}, learning=BATCH_NORM, rounds=2).summary['epsilon'] > 0


def test_a_missing_privacy_extra_gives_installation_instructions(simulate, monkeypatch):
    monkeypatch.setattr(privacy, 'find_spec', lambda _: None)
    with pytest.raises(BosphorusError, match='pip install dp-accounting'):
        simulate({'fedavg': PRIVATE}, rounds=1)


def test_the_server_clips_what_an_attacker_sends(simulate):
    options = {'privacy': {'clip': 0.01, 'noise_multiplier': 0}}
    adversary = {'workers': {'count': 3, 'attack': {'sign_flip': {'factor': 1e6}}}}
    models = simulate({'fedavg': options}, adversary=adversary, rounds=2).models
    assert 0 < math.dist(*models) <= 0.01


@pytest.mark.slow
@pytest.mark.parametrize(
    'compression',
    [
        [{'top_k': {'count': 1}}],
        [{'random_k': {'count': 1}}],
        [{'top_k': {'count': 1}}, 'error_feedback'],
        ['terngrad'],
        ['sign'],
        ['powersgd'],
    ],
    ids=str,
)
def test_no_compressor_lifts_a_round_above_the_sensitivity_bound(simulate, compression):
    clip = 1e-3
    options = {'privacy': {'clip': clip, 'noise_multiplier': 0}, 'compression': compression}
    models = simulate({'fedavg': options}, rounds=3).models
    for before, after in pairwise(models):
        assert 0 < math.dist(before, after) <= 1.001 * clip


def test_a_round_without_updates_still_adds_noise(simulate):
    result = simulate({'fedavg': PRIVATE | {'deadline': '1 us'}}, rounds=2)
    assert result.summary['used_updates'] == 0
    assert math.dist(*result.models) > 0
    assert 'no client update was applied' in result.warnings


@pytest.mark.parametrize('algorithm', ['fedavg', 'fedprox', 'ditto'])
@pytest.mark.parametrize(
    'options',
    [
        {'weighting': 'samples'},
        {'sparse_average': 'senders', 'compression': [{'top_k': {'count': 1}}]},
    ],
    ids=['weighting', 'sparse_average'],
)
def test_privacy_rejects_unequal_weights(algorithm, options):
    with pytest.raises(ValueError, match='equal client weights'):
        scenario({algorithm: PRIVATE | options})


@pytest.mark.slow
@pytest.mark.parametrize(('percentage', 'rate'), [('5%', 0.05), ('1%', 0.01)])
def test_a_percentage_is_the_exact_poisson_rate(simulate, percentage, rate):
    """With 30 clients, these are 1.5 and 0.3 clients per round."""
    import dp_accounting

    privacy = {'clip': 1.0, 'noise_multiplier': 1.0}
    options = {'clients_per_round': percentage, 'local_steps': 1, 'privacy': privacy}
    result = simulate({'fedavg': options}, clients=30, rounds=200, learning={'partition': 'iid'})
    event = dp_accounting.PoissonSampledDpEvent(rate, dp_accounting.GaussianDpEvent(1.0))
    expected = dp_accounting.rdp.RdpAccountant().compose(event, 200).get_epsilon(1e-5)
    assert result.summary['epsilon'] == pytest.approx(expected)
    mean = 200 * 30 * rate
    assert result.summary['used_updates'] == pytest.approx(mean, abs=3 * mean**0.5)
