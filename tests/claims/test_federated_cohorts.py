"""The claims of Oort, power-of-choice and secure aggregation."""

import numpy as np
import pytest

from bosphorus.simulator.training.algorithms.federated.secure_settings import SecureAggregation
from tests.claims.harness import ADAM, SGD, train
from tests.papers.harness import covers

pytestmark = pytest.mark.slow

PHONES = {
    'cluster': {'topology': {'phones': {'clients': 100}}, 'device': {'speed': '1 Tflop/s'}},
    'learning': {
        'partition': {'dirichlet': {'alpha': 0.5, 'min_size': 4}},
        'batch_size': 8,
        'simulate_as': {'size': {'parameters': 100_000, 'flops': '100 Mflop'}},
    },
}


@covers('sampling', 'oort')
def test_oort_reaches_the_target_sooner_than_uniform_sampling(seed=0):
    """Lai et al. 2021: Oort shortens the time to accuracy at least 1.2-fold on uneven devices."""
    options = {'clients_per_round': 20, 'over_selection': 1.3}
    stop = {'rounds': 300, 'accuracy': 0.9}
    uniform, oort = (
        train({'fedavg': options | {'sampling': name}}, every=1, stop=stop, seed=seed, **PHONES)
        for name in ('uniform', 'oort')
    )
    assert oort.accuracy >= 0.9
    assert uniform.seconds > 1.2 * oort.seconds


@covers('sampling', 'power_of_choice')
@pytest.mark.parametrize('optimizer', [SGD, ADAM], ids=['sgd', 'adam'])
def test_power_of_choice_converges_in_fewer_rounds(optimizer, seed=0):
    """Cho et al. 2022: on non-IID data, clients with a high loss speed up convergence."""
    learning = {'partition': {'labels_per_worker': {'k': 1}}, 'optimizer': optimizer}
    options = {'clients_per_round': 3, 'local_steps': 3}
    setting = {'workers': 40, 'servers': 1, 'rounds': 40, 'every': 1, 'learning': learning}
    by_size, power = (
        train({'fedavg': options | {'sampling': name}}, seed=seed, **setting)
        for name in ('by_size', 'power_of_choice')
    )
    assert power.curve('test_loss').mean() < by_size.curve('test_loss').mean()


@pytest.mark.parametrize(('n', 'd', 'expansion'), [(2**10, 2**20, 1.73), (2**14, 2**24, 1.98)])
def test_secure_aggregation_has_the_published_expansion(n, d, expansion):
    """Bonawitz et al. 2017: with 16-bit inputs, a client's traffic grows 1.73- and 1.98-fold."""
    settings = SecureAggregation(levels=2**16)
    keys = np.sum([settings.traffic(stage, n) for stage in (1, 2, 3, 4)])
    assert (8 * keys + d * settings.entry_bits(n)) / (16 * d) == pytest.approx(expansion, rel=0.01)


def test_secure_aggregation_keeps_the_accuracy_despite_dropouts():
    """Bell et al. 2020: a logarithmic number of neighbors recovers the sum after dropouts."""
    options = {'clients_per_round': 20, 'over_selection': 1.3}
    plain, secure = (
        train({'fedavg': options | more}, rounds=15, **PHONES)
        for more in ({}, {'secure_aggregation': {}})
    )
    assert secure.summary['late_updates'] > 0
    assert secure.summary['failed_rounds'] == 0
    assert secure.accuracy > plain.accuracy - 0.1
