"""A cause that a report names survives the experiment of removing it."""

import pytest

from tests.analysis.causes.generated import ALGORITHMS, run_experiment


def test_larger_updates_are_not_blamed_if_communication_takes_the_time(tmp_path):
    outcome = run_experiment(1071, tmp_path)  # FedAvg with three local steps, and SSP
    assert 'more work' not in outcome.named
    assert outcome.closed >= 1 / 3


@pytest.mark.slow
def test_removing_a_named_cause_closes_a_third_of_the_gap(tmp_path):
    outcomes = [run_experiment(seed, tmp_path / str(seed)) for seed in range(2 * len(ALGORITHMS))]

    assert all(outcome.sentence for outcome in outcomes)
    assert [outcome for outcome in outcomes if outcome.named and outcome.closed < 1 / 3] == []
    assert sum(len(outcome.named) != 1 for outcome in outcomes) <= len(outcomes) / 4
