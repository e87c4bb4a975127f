"""`search:` in a scenario: what it draws, whom it concerns, and what is wrong with it."""

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from bosphorus.simulator.keys.sections.search import SEARCH_LAWS, Search, sample_axis
from bosphorus.simulator.scenario.reading.trials import trial_settings

RATE = '{log_uniform: {low: 0.01, high: 1}}'


def searching(over, more=''):
    return f'search: {{over: {{{over}}}{more}}}\n'


@given(st.integers(2, 500), st.integers(2, 5), st.integers(1, 6))
@settings(max_examples=50)
def test_rungs_have_fewer_trials_as_their_budget_grows(trials, keep, rungs):
    shares = Search(
        over={'learning.batch': [*range(500)]}, trials=trials, keep=keep, rungs=rungs
    ).shares()
    counts = [count for count, _ in shares]
    assert counts[0] == trials and len(counts) <= rungs
    assert counts == sorted(counts, reverse=True) and counts[-1] >= 1
    assert [share for _, share in shares] == [keep**-k for k in reversed(range(len(counts)))]


def test_sampled_values_stay_within_their_bounds():
    rng = np.random.default_rng(0)
    law = SEARCH_LAWS.read({'log_uniform': {'low': 1e-3, 'high': 10.0}})
    values = [sample_axis(law, rng) for _ in range(2000)]
    assert min(values) > 1e-3 and max(values) < 10
    # a decade is as likely as the next
    assert np.histogram(np.log10(values), bins=4, range=(-3, 1))[0].min() > 400
    law = SEARCH_LAWS.read({'integers': {'low': 2, 'high': 4}})
    assert {sample_axis(law, rng) for _ in range(100)} == {2, 3, 4}
    assert {sample_axis(['a', 'b'], rng) for _ in range(50)} == {'a', 'b'}


def test_each_run_is_tuned_over_the_keys_that_apply_to_it(runs):
    more = searching(
        f'learning.optimizer.sgd.lr: {RATE}, learning.optimizer.adam.lr: {RATE}, '
        'learning.batch: [8, 32]'
    )
    more += 'variants: {a: {}, b: {learning: {optimizer: {adam: {lr: 0.1}}}}}\n'
    one, other = runs(more)
    assert list(one.search.over) == ['learning.optimizer.sgd.lr', 'learning.batch']
    assert list(other.search.over) == ['learning.optimizer.adam.lr', 'learning.batch']
    assert 'search' not in one.resolved
    # what they share is set to the same
    mine, theirs = trial_settings(one.search), trial_settings(other.search)
    assert mine[3]['learning.batch'] == theirs[3]['learning.batch']


def test_settings_are_distinct_and_small_spaces_are_exhausted(runs):
    [spec] = runs(searching('learning.batch: [8, 32, 64, 128]', ', trials: 6'))
    settings = trial_settings(spec.search).values()
    assert sorted(setting['learning.batch'] for setting in settings) == [
        8, 32, 64, 128
    ]  # fmt: skip
    assert spec.search.shares() == [(4, 1 / 3), (2, 1.0)]
    over = 'learning.batch: {integers: {low: 1, high: 3}}, learning.optimizer.sgd.lr: [0.1, 1]'
    [spec] = runs(searching(over))
    assert len(trial_settings(spec.search)) == spec.search.count == 6


@pytest.mark.parametrize(
    ('more', 'by', 'tuned'),
    [
        ('', None, 'final_loss'),
        ('}\nevaluate: {target: 0.9', None, 'time_to_target'),
        (', by: final_accuracy', 'final_accuracy', 'final_accuracy'),
        (', by: train_loss', None, 'train_loss'),
        (', by: final_loss}\ncompare: {by: bytes_sent', 'bytes_sent', 'final_loss'),
        ('}\ncompare: {by: final_accuracy', 'final_accuracy', 'final_accuracy'),
        ('}\ncompare: {by: bytes_sent', 'bytes_sent', 'final_loss'),
    ],
)
def test_runs_are_compared_by_their_tuning_metric(runs, more, by, tuned):
    [spec] = runs(searching(f'learning.optimizer.sgd.lr: {RATE}', more))
    assert (spec.compare.get('by'), spec.search.by) == (by, tuned)


def test_the_command_line_may_change_a_search(runs):
    more = searching(f'learning.optimizer.sgd.lr: {RATE}')
    [spec] = runs(more, sets=['search.trials=5', 'search.over.learning.batch=[4, 8]'])
    assert spec.search.trials == 5
    assert list(spec.search.over) == ['learning.optimizer.sgd.lr', 'learning.batch']


def test_keys_set_on_the_command_line_are_not_tuned(runs):
    more = searching(f'learning.optimizer.sgd.lr: {RATE}, learning.batch: [4, 8]')
    [spec] = runs(more, sets=['learning.optimizer.sgd.lr=0.05'])
    assert list(spec.search.over) == ['learning.batch']
    [spec] = runs(more, sets=['learning.optimizer.sgd.lr=0.05', 'learning.batch=2'])
    assert spec.search is None


@pytest.mark.slow
@pytest.mark.parametrize(
    ('text', 'told'),
    [
        (searching(f'learning.optimizer.adam.lr: {RATE}'), 'that no variant uses'),
        (searching(f'learning.optimizer.sgd.rat: {RATE}'), 'Unknown key'),
        (searching(f'learning.optimizer.sgd.lr: {RATE}', ', minimize: best_loss'), 'final_loss'),
        (
            searching('learning.optimizer.sgd.lr: {uniform: {low: -1, high: 1}}'),
            'Expected a value of at least 0',
        ),
        (searching('learning.optimizer.sgd.lr: {uniform: {low: 2, high: 1}}'), 'must be less'),
        (searching('learning.optimizer.sgd.lr: {normal: {low: 2}}'), 'search.over'),
        (searching('learning.batch: [8]'), 'search.over.learning.batch'),
        (searching('seed: [1, 2]'), 'search.over.seed: This key cannot be tuned'),
        (searching(''), 'search.over'),
        (searching(f'learning.optimizer.sgd.lr: {RATE}', ', trials: 1'), 'search.trials'),
        (
            searching(f'learning.optimizer.sgd.lr: {RATE}', ', by: time_to_target'),
            'search.by: `time_to_target` requires a target',
        ),
        (
            searching(f'learning.optimizer.sgd.lr: {RATE}', ', by: val_loss'),
            '`val_loss` requires a validation split',
        ),
        (
            searching(f'learning.optimizer.sgd.lr: {RATE}', ', by: final_perplexity'),
            'search.by: `final_perplexity` requires a dataset for next-token prediction',
        ),
        (
            'vary: {learning.batch: [4, 8]}\n' + searching('learning.batch: [16, 32]'),
            (
                'search.over.learning.batch: This key is also in `vary`. Remove it from one of the '
                'two sections.'
            ),
        ),
        (
            searching('learning.batch: [8, 8]'),
            'search.over.learning.batch: The value 8 is listed twice',
        ),
        ('vary: {search.trials: [2, 3]}\n', 'cannot be varied'),
    ],
)
def test_search_errors_are_reported_with_their_line(small, wrong, text, told):
    found = wrong(small + text)
    assert len(found) == 1, found
    assert told in found[0]
    assert found[0].startswith(f'x.yaml:{len(small.splitlines()) + text.count(chr(10))}:')
