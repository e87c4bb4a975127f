"""The study of resilience: full gradients, honest steps, attacks, and what is published."""

import numpy as np
import pytest

from bosphorus.simulator.contracts.runs import SMALL, figures
from bosphorus.simulator.registry import RULES
from bosphorus.simulator.training.algorithms.workloads.resilience import (
    check,
    full_gradient,
    gradients,
    predict,
)
from bosphorus.simulator.training.basics.run_info import RunInfo


def study(make_experiment, train, **options):
    return train(make_experiment(workers=9, servers=0, stop={}), 'resilience', **options)


def test_the_full_gradient_is_the_mean_over_all_samples(make_experiment):
    learning = make_experiment(workers=4).learning
    model, (inputs, targets) = learning.model, learning.data.train
    whole = full_gradient(learning, learning.initial)
    alone = [
        model.losses_and_gradients(learning.initial[None], x[None, None], y[None, None]).gradients
        for x, y in zip(inputs, targets, strict=True)
    ]
    np.testing.assert_allclose(whole, np.concatenate(alone).mean(axis=0), atol=1e-6)


def test_honest_steps_are_those_of_synchronous_training(make_experiment, train):
    trained = train(make_experiment(workers=4, stop={'rounds': 6}), 'parameter_server')
    studied = train(make_experiment(workers=4), 'resilience', aggregation='mean', steps=6, draws=2)
    np.testing.assert_allclose(studied.model, trained.model, rtol=1e-4, atol=1e-6)


def test_the_mean_is_unbiased_without_byzantine_nodes(make_experiment, train):
    found = study(make_experiment, train, aggregation='mean', draws=200).summary['resilience']
    assert found['distance'] < 4 * found['distance_error']
    assert found['angle'] < 0.2
    assert found['holds'] is None
    assert np.isnan(found['bound'])


def test_the_published_bound_is_reported_next_to_the_measurement(make_experiment, train):
    told = study(
        make_experiment,
        train,
        aggregation={'krum': {'f': 3}},
        attack='sign_flip',
        byzantine=3,
        draws=50,
    )
    found, eta = told.summary['resilience'], told.predicted['constant']
    assert found['bound'] == pytest.approx(eta * found['deviation'])
    assert found['distance'] <= found['bound']
    assert found['holds'] is bool(found['bound'] < found['norm'])
    assert (found['liars'], found['draws']) == (3, 50)


def test_byzantine_nodes_reverse_the_mean_but_not_the_median(make_experiment, train):
    byzantine = {'attack': {'scaled': {'factor': -1.0}}, 'byzantine': 1, 'draws': 30}
    mean, median = (
        study(make_experiment, train, aggregation=rule, **byzantine).summary['resilience']
        for rule in ('mean', 'median')
    )
    assert mean['angle'] > np.pi / 2 > median['angle']


def test_samples_are_counted_and_estimates_recorded(make_experiment, train):
    one, same = (study(make_experiment, train, aggregation='median', draws=11) for _ in range(2))
    assert repr(one.summary) == repr(same.summary)  # a nan is not equal to itself
    assert one.summary['rounds'] == 11
    assert one.summary['simulated_seconds'] == 0
    assert one.summary['bytes'] == 0


def test_workers_sample_independently(make_experiment):
    learning = make_experiment(workers=4).learning
    first, second = (gradients(learning, learning.initial, 4) for _ in range(2))
    assert len(np.unique(np.concatenate([first, second]), axis=0)) == 8


@pytest.mark.parametrize(
    ('options', 'message'),
    [
        ({'aggregation': {'krum': {'f': 4}}}, 'krum requires n >= 2f + 3, found n=9 and f=4'),
        ({'byzantine': 2}, '`byzantine: 2` requires an attack'),
        ({'attack': 'zero'}, 'zero requires at least one Byzantine worker'),
        (
            {'attack': 'zero', 'byzantine': 9},
            '`byzantine` must be less than the number of workers (9), found 9',
        ),
        ({'attack': 'label_flip', 'byzantine': 1}, 'label_flip acts on data'),
        ({'attack': 'rush', 'byzantine': 1}, 'rush acts on time'),
        ({'attack': 'dissensus', 'byzantine': 1}, 'dissensus requires several receivers, but'),
        ({'attack': 'equivocate', 'byzantine': 1}, 'equivocate requires several receivers, but'),
    ],
)
def test_an_invalid_study_is_rejected_with_the_numbers(options, message):
    from bosphorus.simulator.registry import KINDS

    choice = KINDS.read({'resilience': {'aggregation': 'mean', **options}})
    (told,) = check(RunInfo(workers=9), **choice.options)
    assert told.startswith(message)


def test_a_constant_is_predicted_only_for_rules_that_have_one():
    from bosphorus.simulator.registry import KINDS

    for name, expected in (('mean', {}), ('median', {'constant': np.sqrt(5)})):
        choice = KINDS.read({'resilience': {'aggregation': name}})
        assert choice.properties.predict(RunInfo(workers=9), **choice.options) == expected
    assert RULES.entry('mean').properties.constant is None


def test_the_published_constant_is_predicted():
    krum = RULES.read({'krum': {'f': 5}})
    found = predict(RunInfo(workers=25), aggregation=krum, byzantine=5)
    assert found['constant'] == pytest.approx(11.27, abs=0.005)


def test_a_resilience_study_does_not_warn_of_unused_gradients(tmp_path):
    study = {'aggregation': 'median', 'draws': 10, 'steps': 3}
    cluster = {'topology': {'star': {'workers': 8}}}
    scenario = {**SMALL, 'cluster': cluster, 'training': {'resilience': study}}
    del scenario['stop'], scenario['evaluate']
    assert 'warnings' not in figures(scenario, tmp_path / 'run')
