"""The bytes, time, error, dropouts and refusals of secure aggregation."""

import json
from pathlib import Path

import numpy as np
import pandas as pd
import pytest

from bosphorus.simulator.diagnostics.errors import ScenarioError
from bosphorus.simulator.diagnostics.notices import collect_warnings
from bosphorus.simulator.scenario.load import load_text
from bosphorus.simulator.training.algorithms.federated.secure_aggregation import (
    Cohort,
    quantized_mean,
)
from bosphorus.simulator.training.algorithms.federated.secure_settings import SecureAggregation
from tests.simulator.training.conftest import table
from tests.simulator.training.federated.conftest import scenario

pytestmark = pytest.mark.slow

MEASURED = pd.read_csv(Path(__file__).parents[3] / 'validation/secure_aggregation.csv', comment='#')
SUCCEEDED = MEASURED[(MEASURED.status == 'ok') & (MEASURED.modulus == 2**32)]
STAGES = ['setup', 'public_keys', 'share_keys', 'key_shares', 'task', 'update']
STAGES += ['unmask', 'unmask_shares']
COLUMNS = [f'{direction}{stage}' for stage in '1234' for direction in ('down', 'up')]


def secure(options=(), **settings):
    return {'fedavg': {'secure_aggregation': settings, **dict(options)}}


def crash(devices, at):
    return {'faults': [{'churn': {'devices': devices, 'at': f'{at:.6f} s'}}]}


def start_of(result, kind):
    messages = table(result.folder, 'messages')
    return messages[messages.kind == kind].sent_ns.min() / 1e9


def test_flower_sizes_match_every_measured_round():
    settings = SecureAggregation(encoding='flower')
    for row in SUCCEEDED.itertuples():
        dropped = row.shares * (row.clients - row.summed) / row.clients
        sizes = np.ravel([settings.traffic(stage, row.shares, dropped) for stage in (1, 2, 3, 4)])
        sizes[4:6] += 4 * row.length, 8 * row.length
        np.testing.assert_allclose(sizes, [getattr(row, name) for name in COLUMNS], rtol=0.03)


def test_flower_error_of_the_mean_matches_every_measured_round():
    rng = np.random.default_rng(0)
    for row in SUCCEEDED.itertuples():
        settings = SecureAggregation(encoding='flower', clipping_range=row.clip, levels=row.levels)
        changes = rng.normal(0, row.value_sd, (row.summed, 5000)).astype(np.float32)
        factors = np.full(row.summed, row.weight / 1000)
        mean = quantized_mean(settings, row.modulus, factors, [True] * row.summed, rng, *changes)
        error = np.sqrt(np.mean((mean - changes.mean(axis=0, dtype=float)) ** 2))
        assert error == pytest.approx(row.rms_error, rel=0.1)


def test_a_simulated_large_model_has_the_measured_messages_and_times(simulate):
    [row] = SUCCEEDED.query('clients == 10 and shares == 9 and dropped == 0').itertuples()
    learning = {'simulate_as': {'size': {'parameters': row.length}}, 'partition': 'iid'}
    training = secure(encoding='flower', shares=9, threshold=6)
    result = simulate(training, clients=10, rounds=1, learning=learning)
    sizes = table(result.folder, 'messages').groupby('kind', observed=True)['bytes'].mean()
    np.testing.assert_allclose(sizes[STAGES], [getattr(row, name) for name in COLUMNS], rtol=0.03)
    spans = table(result.folder, 'spans').query('activity != "wait"')
    spans = spans[spans.operation.isin([*STAGES, 'mask'])]
    seconds = (spans.end_ns - spans.start_ns).groupby(spans.device).sum() / 1e9
    assert seconds[0] == pytest.approx((2 + 3.5 * 9 + 0.24 * 54 + 80 + 2.2 * 9) / 1e3)
    assert seconds[10] == pytest.approx((90 * (2.3 + 0.068 * 9) + 47) / 1e3)


def test_flower_scales_updates_by_a_thousandth_of_the_samples(simulate):
    learning = {'partition': 'iid', 'model': {'mlp': {'hidden': [256]}}}
    plain, masked = (
        simulate(training, rounds=1, learning=learning)
        for training in ('fedavg', secure(encoding='flower'))
    )
    weight = len(plain.setup.shards[0]) / 1000
    error = np.sqrt(np.mean((masked.models[0] - plain.models[0]) ** 2))
    assert error == pytest.approx(16 / (2**22 * weight * np.sqrt(6 * 8)), rel=0.15)


@pytest.mark.parametrize(
    ('kind', 'threshold', 'used'),
    [
        ('setup', 6, 6),
        ('share_keys', 6, 6),
        ('task', 6, 6),
        ('unmask', 6, 8),
        ('setup', 7, 0),
        ('task', 7, 0),
        ('unmask', 7, 0),
    ],
)
def test_two_dropouts_fail_a_round_only_below_the_threshold(simulate, kind, threshold, used):
    training = secure(shares=8, threshold=threshold)
    at = start_of(simulate(training, rounds=1), kind) + 1e-4
    result = simulate(training, rounds=1, cluster=crash('0..1', at))
    summary = result.summary
    assert (summary['used_updates'], summary['failed_rounds']) == (used, int(not used))
    assert summary['used_updates'] + summary['late_updates'] + summary['lost_updates'] == 8
    assert ('Reduce its `threshold`' in result.warnings) == (not used)


def test_neighborhoods_wrap_around_the_ring():
    def survives(*dropped):
        active = dict.fromkeys(set(range(9)) - set(dropped), 0)
        return Cohort(range(9), 3, 2, active).can_recover_keys()

    assert survives(0, 3, 6)
    assert not survives(8, 1)


@pytest.mark.parametrize('clients', [10, 26, 130, 1300])
def test_the_defaults_rarely_fail_with_over_selection(clients):
    settings = SecureAggregation()
    shares = settings.share_count(clients)
    threshold = settings.threshold_count(shares, 1.3)
    rng = np.random.default_rng(0)
    survivors = (rng.permutation(clients)[: int(0.7 * clients)].tolist() for _ in range(200))
    cohorts = (
        Cohort(range(clients), shares, threshold, dict.fromkeys(ids, 0)) for ids in survivors
    )
    assert np.mean([cohort.can_recover_keys() for cohort in cohorts]) >= 0.98


@pytest.mark.parametrize(
    ('name', 'options', 'sections'),
    [
        ('ditto', {}, {}),
        ('fedavg', {'local_layers': ['head'], 'sampling': 'power_of_choice'}, {}),
        ('fedavg', {'server_optimizer': {'sgd': {'lr': 0.5, 'momentum': 0.9}}}, {}),
        ('fedavg', {'sampling': 'by_size', 'compression_down': ['float16']}, {}),
        ('fedprox', {'partial_work': True, 'deadline': '1 h'}, {}),
        ('fedavg', {}, {'adversary': {'workers': {'count': 2, 'attack': 'sign_flip'}}}),
    ],
)
def test_the_default_levels_give_the_model_of_plain_averaging(simulate, name, options, sections):
    learning = {'model': {'mlp': {'hidden': [4], 'batch_norm': True}}}
    plain, masked = (
        simulate({name: {'clients_per_round': 4, **options, **more}}, learning=learning, **sections)
        for more in ({}, {'secure_aggregation': {}})
    )
    np.testing.assert_allclose(masked.models, plain.models, atol=1e-3)
    assert not np.array_equal(masked.models, plain.models)


@pytest.mark.parametrize(
    ('training', 'reason'),
    [
        (secure({'aggregation': 'median'}), 'median needs each one'),
        (secure({'compression': ['qsgd']}), 'Remove `compression`'),
        (secure({'privacy': {'clip': 1, 'noise_multiplier': 1}}), 'the server clips each one'),
        ({'fedbuff': {'secure_aggregation': {}}}, 'fixed cohort'),
        ({'scaffold': {'secure_aggregation': {}}}, 'available only in'),
    ],
)
def test_whatever_needs_a_single_update_is_rejected(training, reason):
    content = scenario('fedavg').resolved() | {'training': training}
    with pytest.raises(ScenarioError, match=reason):
        load_text(json.dumps(content))


@pytest.mark.parametrize(
    ('settings', 'cohort', 'reason'),
    [
        ({'encoding': 'flower', 'modulus': 2**25}, 10, 'can overflow'),
        ({'shares': 4}, 10, 'Use 5'),
        ({'shares': 5, 'threshold': 6}, 10, 'at most `shares`'),
        ({'threshold': 8}, 7, 'Every round would fail'),
        ({}, 1, 'at least 2'),
    ],
)
def test_settings_that_cannot_work_are_rejected(settings, cohort, reason):
    [problem] = SecureAggregation(**settings).problems(10, cohort, 10 / cohort)
    assert reason in problem


@pytest.mark.parametrize(
    ('settings', 'selected', 'cohort', 'advice', 'mended'),
    [
        ({'shares': '10%'}, 10, 10, 'Increase `shares` to 3', {'shares': 3}),
        ({'shares': '50%'}, 2, 2, 'Increase `shares` to 2', {'shares': 2}),
        ({'shares': 3}, 10, 5, 'Reduce `over_selection`, or increase `shares`.', {'shares': 5}),
        ({'threshold': 8}, 10, 7, 'Reduce `threshold` or `over_selection`.', {'threshold': 7}),
        ({'modulus': 8}, 10, 10, '8. Increase `modulus`.', {'modulus': 2**32}),
    ],
)
def test_an_error_gives_only_advice_that_can_be_followed(
    settings, selected, cohort, advice, mended
):
    counts = selected, cohort, selected / cohort
    [message] = SecureAggregation(**settings).problems(*counts)
    assert advice in message
    assert not list(SecureAggregation(**mended).problems(*counts))


@pytest.mark.parametrize('encoding', ['protocol', 'flower'])
@pytest.mark.parametrize(
    ('options', 'size', 'is_ruined'),
    [
        ({}, 1e-2, False),
        ({}, 1e-9, False),  # a converged model
        ({'clipping_range': 1e3}, 1e-2, False),
        ({'clipping_range': 1e6}, 1e-2, True),
        ({'clipping_range': 1e6, 'levels': 2**32}, 1e-2, False),
        ({'clipping_range': 1e30}, 1e-2, True),
        ({'levels': 16}, 1e-2, True),
    ],
)
def test_rounding_warns_if_it_ruins_the_mean(encoding, options, size, is_ruined):
    rng = np.random.default_rng(0)
    updates = rng.normal(0, size, (4, 500))
    settings = SecureAggregation(encoding=encoding, **options)
    with collect_warnings() as warnings:
        mean = quantized_mean(settings, 2**52, np.ones(4), [True] * 4, rng, *updates)
    assert (np.abs(mean - updates.mean(axis=0)).mean() > 1e-3) == is_ruined
    assert ('Reduce `clipping_range`' in ' '.join(warnings)) == is_ruined
