"""Runs whose metrics are easy to misread, each with the value that a reader expects."""

from dataclasses import replace

import numpy as np
import pandas as pd
import pytest

import bosphorus
from bosphorus.analysis.causes.split import split_rounds
from bosphorus.analysis.groups import group
from bosphorus.analysis.metrics.activity import activity_seconds, timeline
from bosphorus.analysis.ranking.measures import Criterion
from bosphorus.analysis.values.run_values import bounds_of, value_of
from bosphorus.simulator.recording import Progress
from bosphorus.simulator.results.measures import CLIENT_COSTS, COSTS_TO_TARGET
from bosphorus.simulator.sweep.progress import _state
from tests.analysis.recomputed.stored import BASE, PARAMETERS, WORKERS

pytestmark = pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning')

MINI_BATCHES = {'learning.batch_size': 16}
NAN_ATTACK = {'adversary': {'workers': {'count': 1, 'attack': 'nan'}}}


@pytest.fixture
def simulate(tmp_path):
    def run(*changes, **variants):
        overrides = {key: value for change in changes for key, value in change.items()}
        scenario = BASE | {'training': 'fedavg'} | ({'variants': variants} if variants else {})
        return bosphorus.run(scenario, overrides=overrides, out=tmp_path, progress=False)

    return run


def as_released(run):
    """Return a run without the summary keys that the releases did not store."""
    added = ('scopes', 'target_bounds', 'samples_to_target', *CLIENT_COSTS.values())
    summary = {key: value for key, value in run.summary.items() if key not in added}
    return replace(run, summary=summary, memory={})


@pytest.mark.slow
def test_the_evaluation_interval_does_not_change_the_cost_to_a_target(simulate):
    changes = {'stop.rounds': 70, 'learning.optimizer.sgd.lr': 0.1, 'evaluate.target_loss': 1.6}
    intervals = {'auto': 'auto', 'rare': '1000 rounds', 'exact': '1 round'}
    variants = {name: {'evaluate': {'every': every}} for name, every in intervals.items()}
    results = simulate(changes, MINI_BATCHES, {'training': 'parameter_server'}, **variants)
    auto, rare, exact = results.runs
    assert 40 < exact.summary['rounds_to_target'] < 70
    for name in {*COSTS_TO_TARGET} - {'client_seconds_to_target'}:  # its server assigns no tasks
        low, high = bounds_of(name, rare)
        assert (low, high) == bounds_of(name, auto)
        assert low <= value_of(name, exact) <= high < 1.06 * low
    curves = results.curves('test_accuracy').query('variant == "rare"')
    assert curves['rounds'].tolist() == [0, rare.summary['rounds_to_target'], 70]


@pytest.mark.slow
def test_bounds_between_evaluations_and_after_a_miss(simulate):
    evaluate = {'every': '10 rounds', 'check_target': False}
    variants = {
        'coarse': {'evaluate': evaluate | {'target': 0.8}},
        'missed': {'evaluate': evaluate | {'target': 1.0}},
        'diverged': {'evaluate': evaluate | {'target': 0.8}} | NAN_ATTACK,
    }
    runs = simulate({'stop.rounds': 10}, MINI_BATCHES, **variants).runs
    seconds, sent = runs[0].summary['simulated_seconds'], 2 * WORKERS * 4 * PARAMETERS
    for coarse, missed, diverged in (runs, map(as_released, runs)):
        assert bounds_of('rounds_to_target', coarse) == (1, 10)
        assert bounds_of('time_to_target', coarse) == pytest.approx((seconds / 10, seconds))
        assert bounds_of('bytes_to_target', coarse).low <= sent
        assert bounds_of('samples_to_target', coarse) == (1442, 10 * 1442)  # an epoch per round
        assert bounds_of('samples_to_target', missed) == (10 * 1442, np.inf)
        assert bounds_of('rounds_to_target', missed) == (11, np.inf)
        assert bounds_of('time_to_target', missed) == (seconds, np.inf)
        assert bounds_of('bytes_to_target', missed) == (10 * sent, np.inf)
        assert bounds_of('time_to_target', diverged) == (np.inf, np.inf)


@pytest.mark.slow
@pytest.mark.parametrize('check_target', [True, False])
def test_a_time_limit_is_not_charged_to_the_target(simulate, check_target):
    [one_round] = simulate(MINI_BATCHES).runs
    seconds = one_round.summary['simulated_seconds']
    evaluate = {'every': '10 rounds', 'target': 0.3, 'check_target': check_target}
    [run] = simulate(
        MINI_BATCHES, {'stop': {'time': f'{1.7 * seconds} s', 'rounds': 99}, 'evaluate': evaluate}
    ).runs
    assert bounds_of('time_to_target', run) == (seconds, seconds)
    assert run.summary['bytes_to_target'] == one_round.summary['bytes']


def test_variants_are_ranked_on_the_same_data(simulate):
    changes = {
        'learning.client_test_fraction': 0.25,
        'learning.model': {'mlp': {'hidden': [8]}},
        'evaluate.target': 0.9,
    }
    runs = simulate(changes, avg={}, per={'training': {'fedavg': {'local_layers': ['head']}}}).runs
    assert runs[0].summary['client_accuracy'] != runs[0].summary['test_accuracy']
    for groups in (group(runs), group([*map(as_released, runs)])):
        criterion = Criterion(groups, 'test_accuracy')
        assert [criterion.mean(g) for g in groups] == [r.summary['client_accuracy'] for r in runs]
        assert "clients' test splits" in criterion.names.title
        assert not criterion.unlike(groups)
    assert 'evaluation data differ' in Criterion(groups, 'time_to_target').unlike(groups)
    criterion = Criterion(group(runs), 'test_loss')
    assert [criterion.figure(run) for run in runs] == [run.summary['client_loss'] for run in runs]


@pytest.mark.slow
def test_distances_in_different_units_are_not_ranked(simulate):
    server = {'training': {'parameter_server': {'aggregation': 'median'}}}
    fed_sgd = {'training': {'fedavg': {'aggregation': 'median', 'local_steps': 1}}}
    runs = simulate(server=server, fed_sgd=fed_sgd).runs
    for groups in (group(runs), group([*map(as_released, runs)])):
        assert 'units differ' in Criterion(groups, 'aggregate_distance').unlike(groups)
        assert not Criterion(groups, 'aggregate_angle').unlike(groups)
        assert Criterion(groups, 'clients').unlike(groups)


def test_asynchronous_rounds_of_another_size_are_not_ranked(simulate):
    buffered = {'training': {'fedbuff': {'buffer_size': 2}}}
    groups = group(simulate({'stop': {'rounds': 4, 'accuracy': 1.0}}, avg={}, buff=buffered).runs)
    assert 'samples_to_target' in Criterion(groups, 'rounds_to_target').unlike(groups)
    assert not Criterion(groups, 'samples_to_target').unlike(groups)


def test_a_diverged_variant_is_last_under_every_metric(simulate):
    changes = {'learning.validation': {'fraction': 0.1, 'keep': 'last'}, 'stop.rounds': 2}
    results = simulate(changes, diverged=NAN_ATTACK, learned={})
    groups = diverged, learned = group(results.runs)
    for by in results.totals().select_dtypes('number').dropna(axis=1).columns.drop('seed'):
        criterion = Criterion(groups, by)
        if not criterion.unlike(groups):
            assert criterion.failed_seeds(diverged), by
            assert not criterion.better(criterion.score(diverged), criterion.score(learned)), by
    for by in ('train_loss', 'train_set_loss', 'val_loss', 'client_accuracy_std', 'throughput'):
        assert Criterion(groups, by).ranked(groups) == [learned, diverged], by
    cost = Criterion(groups, 'bytes', as_measured=True)
    assert cost.mean(diverged) == cost.mean(learned)


@pytest.mark.slow
def test_the_training_set_loss_does_not_reward_drift(simulate):
    changes = {
        'stop.rounds': 8,
        'learning.partition': {'labels_per_worker': {'k': 2}},
        'evaluate.also': ['train_set_loss'],
    }
    variants = {name: {'training': {name: {'local_steps': 20}}} for name in ('fedavg', 'scaffold')}
    results = simulate(changes, **variants, sgd={'training': 'parameter_server'})
    groups = fedavg, scaffold, _ = group(results.runs)
    assert Criterion(groups, 'train_set_loss').ranked(groups)[0] is scaffold
    batch_loss = Criterion(groups, 'train_loss')
    assert batch_loss.names.title == 'final batch loss'
    assert batch_loss.unlike(groups)
    assert not batch_loss.unlike((fedavg, scaffold))
    last = results.curves('train_set_loss').query('rounds == 8')['train_set_loss']
    assert last.tolist() == results.totals()['train_set_loss'].tolist()


@pytest.mark.slow
def test_attackers_count_toward_epochs_in_every_algorithm(simulate):
    changes = {
        'stop': {'epochs': 1, 'rounds': 99},
        'adversary.workers': {'count': 2, 'attack': 'label_flip'},
    }
    names = ('parameter_server', 'all_reduce', 'gossip')
    results = simulate(changes, {'learning.batch_size': 32}, **{n: {'training': n} for n in names})
    assert results.totals()['rounds'].tolist() == [np.ceil(1442 / (WORKERS * 32))] * 3


def test_peak_memory_includes_the_state_of_the_algorithm(simulate):
    variants = {name: {'training': name} for name in ('fedavg', 'ditto', 'scaffold')}
    peaks = [value_of('peak_memory', run) for run in simulate(MINI_BATCHES, **variants).runs]
    assert np.diff(peaks).tolist() == [4 * PARAMETERS] * 2


def test_csv_clients_are_tested_on_their_own_rows(simulate, tmp_path):
    x, user = np.random.default_rng(0).normal(size=1200), np.repeat(np.arange(WORKERS), 200)
    path = tmp_path / 'users.csv'
    pd.DataFrame({'user': user, 'x': x, 'y': (x > 0) ^ (user == 0)}).astype({'y': int}).to_csv(
        path, index=False
    )
    changes = {
        'learning.data': {'csv': {'path': str(path), 'target': 'y', 'drop': ['user']}},
        'learning.partition': {'column': {'name': 'user'}},
        'stop.rounds': 5,
    }
    [run] = simulate(changes, MINI_BATCHES).runs
    assert run.summary['worst_tenth_accuracy'] < 0.1 < 0.7 < run.summary['test_accuracy']


def test_curves_of_one_metric_have_one_row_per_evaluation(simulate):
    results = simulate({'stop.rounds': 4, 'evaluate.every': '2 rounds'})
    assert results.curves('test_accuracy')['rounds'].tolist() == [0, 2, 4]
    assert results.curves()['rounds'].tolist() == [0, 1, 2, 3, 4]
    with pytest.raises(bosphorus.BosphorusError, match='test_accuracy'):
        results.curves('test_acuracy')


def test_a_paused_device_is_not_computing(simulate):
    changes = {'training': 'all_reduce', 'cluster.device.speed': '1 Mflop/s'} | MINI_BATCHES
    pause = {'device_down': {'devices': 1, 'at': '10 ms', 'until': '10 s'}}
    [run] = simulate(changes, {'cluster.faults': [pause]}).runs
    seconds = activity_seconds(run)
    assert seconds.loc[1, 'down'] == pytest.approx(9.99)
    assert seconds.loc[1, 'compute'] == pytest.approx(seconds.loc[0, 'compute'])
    spans = timeline(run, 20).query('device == 1 and activity == "compute"')
    assert (spans['end'] - spans['start']).sum() == pytest.approx(seconds.loc[0, 'compute'])


@pytest.mark.slow
def test_the_critical_path_has_all_of_a_stragglers_computing(simulate):
    changes = {
        'stop.rounds': 10,
        'training': {'all_reduce': {'algorithm': 'tree'}},
        'cluster.stragglers': {'slow_nodes': {'nodes': [0], 'factor': 10}},
    }
    [run] = simulate(changes, MINI_BATCHES).runs
    spans = run.table('spans').query('device == 0 and operation == "gradient"')
    share = (spans['end_ns'] - spans['start_ns']).median() / spans['start_ns'].diff().median()
    fractions = split_rounds(group([run])[0]).fractions
    assert fractions['compute'] + fractions['straggler'] == pytest.approx(share, abs=2e-3)


def test_a_progress_line_names_the_round_of_an_old_accuracy():
    progress = Progress(7, 1.0, 0, loss=0.5, accuracy=0.1, accuracy_round=0)
    assert _state(progress)[-1] == 'accuracy 10.0% in round 0'
    assert _state(replace(progress, accuracy_round=7))[-1] == 'accuracy 10.0%'


@pytest.mark.slow
@pytest.mark.parametrize('workers', [1, 2])
def test_goodput_accounts_for_a_pause(tmp_path, workers):
    scenario = {
        'stop': {'rounds': 4},
        'cluster': {
            'topology': {'gpu_nodes': {'workers': 8 * workers}},
            'link': {'bandwidth': '400 Gb/s'},
            'device': {'preset': 'H100'},
        },
        'learning': {'simulate_as': 'llama3_8b'},
        'parallelism': {'tensor': 8, 'data': 1, 'global_batch_size': 4 * workers},
        'training': 'all_reduce' if workers > 1 else 'single_worker',
    }
    pause = {'device_down': {'devices': 3, 'at': '100 ms', 'until': '100 s'}}
    variants = {'healthy': {}, 'paused': {'cluster': {'faults': [pause]}}}
    totals = bosphorus.run(scenario | {'variants': variants}, out=tmp_path, progress=False).totals()
    healthy, paused = totals['simulated_seconds']
    assert totals['goodput'][1] == pytest.approx(healthy / paused, rel=0.01)


@pytest.mark.slow
@pytest.mark.parametrize('start', [0, 1e-6])
def test_goodput_of_a_pipeline_whose_link_fails_before_its_first_message(simulate, start):
    def outage(link):
        fault = {'link_down': {'links': link, 'at': f'{start} s', 'until': '100 s'}}
        return {'cluster': {'faults': [fault]}}

    changes = {
        'stop.rounds': 2,
        'training': {'pipeline': {'stages': 2}},
        'cluster.topology': {'star': {'workers': 2, 'servers': 1}},
        'cluster.device.speed': '1 Mflop/s',
        'learning.model': {'mlp': {'hidden': [8]}},
    }
    unused, used = simulate(changes, MINI_BATCHES, unused=outage('2-3'), used=outage('1-3')).runs
    assert 'goodput' not in unused.summary
    elapsed = used.summary['simulated_seconds']
    assert used.summary['goodput'] == pytest.approx((elapsed - (100 - start)) / elapsed)
