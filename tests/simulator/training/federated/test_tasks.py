"""The table `tasks`, and the results that derive from it, against an event loop."""

import re

import numpy as np
import pytest

import bosphorus
from bosphorus.plugin import RoundOptions, Server, algorithm, federated
from tests.simulator.training.federated.event_loop import (
    INPUTS,
    LABELS,
    Loop,
    least_selected,
    simulate,
)

pytestmark = [
    pytest.mark.slow,
    pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning'),
    pytest.mark.usefixtures('no_figures'),
]
ROUNDS = 40
COHORT = {'clients_per_round': 2, 'over_selection': 2, 'sampling': least_selected}


def client(node):
    while node.running:
        task = yield node.receive('task')
        trained = yield node.train(task.model, epochs=1, reset_optimizer=True)
        node.reply(task, 'update', change=trained - task.model)


@algorithm(worker=client, federated=True)
def by_hand(node, *, max_staleness: int = 0):
    busy, selected = set(), []
    for round_ in node.rounds():
        waiting = set(sorted(sorted(set(node.online) - busy), key=selected.count)[:4])
        node.assign(sorted(waiting), 'task', model=node.model)
        busy |= waiting
        selected += waiting
        updates = []
        while waiting and sum(update.round == round_ for update in updates) < 2:
            message = yield node.receive('update', 'lost')
            busy.discard(message.source)
            waiting.discard(message.source)
            if message.kind == 'update' and round_ - message.round <= max_staleness:
                updates.append(message)
        node.use(())
        if updates:
            node.apply((yield node.aggregate(updates)))


@federated(RoundOptions)
def with_late_updates(node, options):
    server = Server(node, options)
    for _ in node.rounds():
        updates = yield server.collect(model=node.model)
        if updates := updates + server.late_updates(max_staleness=2):
            node.apply((yield server.average(updates)))


def test_a_round_that_uses_only_late_updates_has_not_failed(tmp_path):
    scenario = {
        'stop': {'rounds': 10},
        'cluster': {
            'topology': {'star': {'clients': 4, 'servers': 1}},
            'device': {'step_time': '1 s'},
        },
        'learning': {'data': 'iris', 'model': 'linear', 'optimizer': 'sgd', 'batch_size': 4},
        'training': {'with_late_updates': {'deadline': '0.7 s', 'local_steps': 1}},
    }
    [run] = bosphorus.run(scenario, out=tmp_path, plugins=[with_late_updates], progress=False).runs
    assert run.summary['used_updates'] == 20
    assert run.summary['failed_rounds'] == 1  # no update can arrive in the first round
    assert 'empty_rounds' not in run.summary.get('warning_kinds', ())


def loop_of_rounds(max_staleness):
    loop = Loop()
    for round_ in range(1, ROUNDS + 1):
        fresh, stale = loop.collect(loop.least_selected(4), 2)
        loop.end_round(fresh + [task for task in stale if round_ - task['round'] <= max_staleness])
    return loop


@pytest.mark.parametrize(
    ('training', 'max_staleness'),
    [
        ({'fedavg': COHORT}, 0),
        ('by_hand', 0),
        ({'by_hand': {'max_staleness': 2}}, 2),
        ({'with_late_updates': COHORT}, 2),
    ],
)
def test_the_tasks_of_rounds_match_the_loop(tmp_path, training, max_staleness):
    plugins = [by_hand, with_late_updates]
    results = simulate(tmp_path, training, ROUNDS, plugins)
    assert {'used', 'late', 'lost'} <= {*results.table('tasks').outcome}
    loop_of_rounds(max_staleness).assert_matches(results)
    assert ('mean_staleness' in results.runs[0].summary) == bool(max_staleness)


def test_client_time_to_the_target_ranks_a_study_and_is_an_axis(tmp_path):
    sections = {
        'evaluate': {'every': '1 round', 'target': 0.4},
        'compare': {'by': 'client_seconds_to_target'},
        'vary': {'training.fedavg.over_selection': [2, 1]},
    }
    results = simulate(tmp_path, {'fedavg': COHORT}, ROUNDS, **sections)
    loop = loop_of_rounds(0)
    run = results.select({'training.fedavg.over_selection': 2})
    summary = run.runs[0].summary
    expected = loop.client_seconds(loop.round_ends[summary['rounds_to_target'] - 1])
    assert summary['client_seconds_to_target'] == pytest.approx(expected)
    spent = run.curves('test_accuracy').client_seconds
    np.testing.assert_allclose(spent, [*map(loop.client_seconds, [0, *loop.round_ends])], atol=1e-4)
    assert 'client time to' in str(results).lower()


def run_on_star(tmp_path, training, stop, clients=8, plugins=(), learning=None, **cluster):
    scenario = {
        'stop': stop,
        'cluster': {
            'topology': {'star': {'clients': clients, 'servers': 1}},
            'device': {'speed': '10 kflop/s'},
            'transport': 'ideal',
            **cluster,
        },
        'learning': {
            'data': (INPUTS, LABELS, INPUTS[::2] + 0.01, LABELS[::2]),
            'partition': 'consecutive',
            'model': 'linear',
            'batch_size': 'full',
            'optimizer': {'sgd': {'lr': 0.1}},
            **(learning or {}),
        },
        'training': training,
    }
    return bosphorus.run(scenario, out=tmp_path, plugins=plugins, progress=False)


def warnings_of(results):
    return ' '.join(results.runs[0].summary.get('warnings', ()))


@pytest.mark.parametrize('training', ['fedavg', {'parameter_server': {'sync': 'asp'}}])
def test_a_cut_transfer_counts_as_far_as_it_got(tmp_path, training):
    learning = {'simulate_as': {'size': {'parameters': 2_500_000, 'flops': '1 flop'}}}
    results = run_on_star(
        tmp_path,
        training,
        {'time': '25 s'},
        clients=2,
        learning=learning,
        link={'bandwidth': '1000 Gb/s', 'latency': '0 s'},
        overrides={'links': {'0..1-3': {'bandwidth': '1 MB/s'}}},
        faults=[{'churn': {'devices': 0, 'at': '11 s'}}],
    )
    summary = results.runs[0].summary
    assert summary['bytes_up'] % 1e7 == pytest.approx(
        1e6 * (1 - 60 * 3 / 10_000), rel=1e-3
    )  # training
    assert summary['bytes_up'] + summary['bytes_down'] == pytest.approx(summary['bytes'])


@pytest.mark.parametrize(
    ('cluster', 'favored'),
    [
        (
            {'faults': [{'churn': {'devices': '4..7', 'at': '0 s', 'until': '25 s'}}]},
            'online longer',
        ),
        ({'stragglers': {'slow_nodes': {'nodes': [4, 5, 6, 7], 'factor': 9}}}, 'faster ones'),
    ],
)
def test_a_statement_on_bias_names_the_measured_cause(tmp_path, cluster, favored):
    training = {'fedbuff': {'concurrency': 6, 'buffer_size': 2}}
    text = warnings_of(run_on_star(tmp_path, training, {'time': '30 s'}, **cluster))
    assert re.findall('online longer|faster ones|faster', text) == [favored]


def test_clients_that_came_online_late_count_among_those_that_trained_in_vain(tmp_path):
    results = run_on_star(
        tmp_path,
        by_hand,
        {'rounds': 150},
        clients=4,
        stragglers={'slow_nodes': {'nodes': [0, 1], 'factor': 8}},
        faults=[{'churn': {'devices': 0, 'at': '0 s', 'until': '1 s'}}],
    )
    assert '2 of 4 clients trained' in warnings_of(results)


def test_polls_take_client_time_but_are_no_updates(tmp_path):
    training = {'fedavg': {'clients_per_round': 2, 'sampling': 'power_of_choice'}}
    results = run_on_star(tmp_path, training, {'rounds': 3})
    tasks, summary = results.table('tasks'), results.runs[0].summary
    assert (tasks.kind == 'poll').sum() > 6
    assert (summary['used_updates'], summary['wasted_time_share']) == (6, 0)
    assert summary['client_seconds'] == pytest.approx((tasks.end_ns - tasks.start_ns).sum() / 1e9)


def test_a_private_run_does_not_advise_min_clients(tmp_path):
    options = {'clients_per_round': 10, 'privacy': {'clip': 1.0, 'noise_multiplier': 1.0}}
    faults = [{'churn': {'devices': '0..14', 'at': '0 s'}}]
    text = warnings_of(
        run_on_star(tmp_path, {'fedavg': options}, {'rounds': 10}, 20, faults=faults)
    )
    assert 'requested updates' in text
    assert 'min_clients' not in text
