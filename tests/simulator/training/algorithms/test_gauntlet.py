"""Gauntlet rewards useful updates, rejects copied or harmful ones, and penalizes late ones."""

import numpy as np
import pyarrow.parquet as pq
import pytest

from bosphorus.simulator.diagnostics.errors import StalledError
from bosphorus.simulator.registry import ATTACKS, FAULTS
from bosphorus.simulator.results.traces import part_paths
from bosphorus.simulator.seeds import Seeds
from bosphorus.simulator.training.algorithms.gauntlet import update_ratings
from bosphorus.simulator.training.basics.adversary import Adversary, Attackers
from tests.simulator.training.conftest import run, short_run, write_traces

BYZANTINE = (1, 4, 6)


def test_ranked_peers_keep_their_order_and_the_sum_of_their_means():
    before = np.array([(20.0 + k, 5.0) for k in range(4)])
    after = update_ratings(before)
    gains = (after - before)[:, 0]
    assert (np.diff(gains) < 0).all()
    assert gains.sum() == pytest.approx(0.0, abs=1e-9)
    assert (after[:, 1] < 5.0).all()


@pytest.fixture
def validated(make_experiment, train):
    """Return the figures of a validated run, with a few Byzantine ones among eight."""

    def run(*attacks, byzantine=BYZANTINE, machines=None, rounds=10, **options):
        experiment = make_experiment(workers=8, stop={'rounds': rounds})
        if attacks:
            choices = tuple(map(ATTACKS.read, attacks))
            party = Attackers('workers', byzantine, choices, machines=machines)
            experiment.adversary = Adversary([party], Seeds(7))
        options = {'steps': 4, 'compression': [], 'tries': 8, 'counted': 4} | options
        run = train(experiment, 'gauntlet', **options)
        run.busy = experiment.cluster.fabric.devices['busy'].copy()
        folder = write_traces(experiment)
        metrics = pq.read_table(part_paths(folder, 'metrics')[0]).to_pandas()
        run.counted = metrics.query('metric == "counted"').groupby('device').value.mean()
        return run

    return run


@pytest.mark.slow
@pytest.mark.parametrize('attack', [{'sign_flip': {'factor': 5.0}}, 'nan', 'label_flip'])
def test_byzantine_nodes_do_not_count(validated, attack):
    assert validated(attack).summary['test_loss'] < 1.1 * validated().summary['test_loss']


def test_a_copying_peer_counts_less_than_a_working_one(validated):
    run = validated('rush', 'mimic', rounds=40, memory=0.95)
    copiers = run.counted.index.isin(BYZANTINE)
    assert run.busy[list(BYZANTINE)].tolist() == [0, 0, 0]
    assert run.counted[copiers].mean() < run.counted[~copiers].mean() / 2


@pytest.mark.slow
def test_sybils_on_one_device_take_turns(validated):
    apart, together = validated('zero'), validated('zero', machines=1)
    first, *others = BYZANTINE
    assert together.busy[first] == pytest.approx(apart.busy[list(BYZANTINE)].sum())
    assert together.busy[others].tolist() == [0, 0]
    later = together.summary['simulated_seconds'] - apart.summary['simulated_seconds']
    assert later == pytest.approx(2 * apart.busy[first], rel=0.05)  # each round waits for them


def test_a_peer_that_misses_the_deadline_is_not_waited_for(validated):
    slow = {'delay': {'by': '10 s'}}
    patient, quick = validated(slow), validated(slow, timeout='100 ms')
    assert quick.summary['simulated_seconds'] < patient.summary['simulated_seconds'] / 5


def test_a_run_in_which_no_peer_meets_the_deadline_is_reported(tmp_path):
    late, patient = (
        run(
            short_run(
                {'gauntlet': {'steps': 2, 'compression': [], **timeout}},
                {'topology': {'star': {'workers': 3, 'servers': 1}}},
                width=4,
                hidden=[4],
            ),
            tmp_path / name,
        )
        for name, timeout in (('late', {'timeout': '1 us'}), ('patient', {}))
    )
    assert late['warnings'] == [
        (
            "No worker's update was used, so the model was not trained. If the algorithm has a "
            'time limit, increase it to cover the time needed to compute and send an update.'
        )
    ]
    assert 'warnings' not in patient


def test_a_round_waits_while_all_peers_are_offline(make_experiment, train):
    """The validator asked again and again in the same instant, until no round was left."""
    away = {'churn': {'devices': '0..3', 'at': '30 ms', 'until': '2 s'}}
    experiment, whole = (make_experiment(stop={'rounds': 10}) for _ in range(2))
    FAULTS.read(away)(experiment.cluster, Seeds(7))
    trained, honest = (
        train(build, 'gauntlet', steps=4, compression=[]) for build in (experiment, whole)
    )
    assert 2 < experiment.clock.now <= 2 + whole.clock.now
    assert trained.summary['test_loss'] < 1.1 * honest.summary['test_loss']


def test_a_validator_whose_peers_have_all_left_reports_it(make_experiment, train):
    experiment = make_experiment(stop={'rounds': 10})
    FAULTS.read({'churn': {'devices': '0..3', 'at': '30 ms'}})(experiment.cluster, Seeds(7))
    with pytest.raises(
        StalledError, match=r'device 4 has been waiting for join .*device 0 has been down'
    ):
        train(experiment, 'gauntlet', steps=4)
