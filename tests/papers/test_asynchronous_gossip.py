"""Gossip without rounds. The order of events is read from the run's traces.

The schedule advances by one step per n updates. A peer learns of this with its own updates.
"""

import numpy as np
import pytest

from tests.papers.harness import UNEVEN, Problem, covers, timed_cluster
from tests.papers.optimizers import FULL, PLAIN
from tests.papers.two_layers import TwoLayerProblem, recording_two_layers

NUMBER_BYTES = 8  # of an age, a priority, a request or a rejection
APPLY, RECEIVE, REPLY, SEND, READ = range(5)  # events, in their order within one instant


def in_order(events):
    """Sort (time, event, row) triples, and yield the pairs (event, row) of those that happened."""
    for time, event, row in sorted(events, key=lambda item: item[:2]):
        if time >= 0:
            yield event, row


@covers('protocols', 'pairwise')
@pytest.mark.parametrize(('setting', 'transfer'), [(PLAIN, 0.1), (FULL, 0.6)])
def test_adpsgd_matches_its_reference_loop(simulate, setting, transfer):
    """Lian et al. 2018, with the two threads of the paper's appendix.

    The computation thread reads the model, corrects it by the gradients in the buffer, and adds
    its gradient to the buffer. The communication thread alone writes the model: it empties the
    buffer, and averages atomically.
    """
    problem = TwoLayerProblem()
    cluster = timed_cluster(problem, gradient=1, transfer=transfer) | UNEVEN
    speeds = {i: {'speed': f'{300 + 400 * i} flop/s'} for i in range(problem.n)}
    cluster['overrides'] = {'devices': speeds}
    run = simulate(
        problem,
        {'gossip': {'protocol': 'pairwise'}},
        setting,
        rounds=12,
        cluster=cluster,
        learning={'model': recording_two_layers},
    )
    offers = run.messages.query('kind == "offer"')
    replies = run.messages.query('kind in ("model", "rejection")')
    spans = run.table('spans').query('operation == "gradient"')

    def offer_arrival(reply):
        earlier = offers[(offers.source == reply.target) & (offers.sent_ns < reply.sent_ns)]
        return earlier.delivered_ns.max()

    accepted = sorted(replies[replies.kind == 'model'].itertuples(), key=offer_arrival)
    events = [
        *((row.start_ns, READ, row) for row in spans.itertuples()),
        *((row.end_ns, APPLY, row) for row in spans.itertuples()),
        *((row.sent_ns, SEND, row) for row in offers.itertuples()),
        *((row.sent_ns, REPLY, row) for row in accepted),
        *((row.delivered_ns, RECEIVE, row) for row in replies.itertuples()),
    ]
    steps = [setting.optimizer() for _ in range(problem.n)]

    x = run.starts.copy()
    buffer = np.zeros_like(x)
    update, average = {}, {}
    averaging = set()
    t = np.zeros(problem.n, int)
    k = 0
    for event, row in in_order(events):
        if event == READ:
            i = row.device
            x_hat = x[i] - buffer[i]
            update[i] = steps[i](problem.gradient(i, x_hat), x_hat, t[i])
        elif event == APPLY:
            buffer[row.device] += update.pop(row.device)
            k += 1
            t[row.device] = k // problem.n
        elif event == SEND:
            averaging.add(row.source)
        elif event == REPLY:
            i, j = row.target, row.source
            assert j not in averaging, 'Averaging must be atomic.'
            x[j] = average[i] = (x[i] + x[j]) / 2
        else:
            x[row.target] = average.pop(row.target, x[row.target])
            averaging.remove(row.target)
        for i in set(range(problem.n)) - averaging:
            x[i] -= buffer[i]
            buffer[i] = 0

    # The traces lack the replies that were in transit when the run ended.
    complete_until = spans.end_ns.max() - problem.n * transfer * 1e9
    for i, points in run.points.items():
        del points[(spans[spans.device == i].start_ns < complete_until).sum() :]
    run.assert_matches(skips=True)
    assert len(accepted) > problem.n
    assert len(run.points[0]) < len(run.points[5]) / 2
    assert k / 4 <= len(offers) <= k
    assert {*offers.bytes} == {problem.model_bytes + NUMBER_BYTES}
    assert {row.bytes for row in accepted} == {problem.model_bytes}


@pytest.mark.parametrize('transfer', [0.2, 0.5])
def test_adpsgd_computes_while_it_averages(simulate, transfer):
    """It is therefore at least as fast as D-PSGD, which also hides its communication."""
    problem = Problem(8)
    cluster = timed_cluster(problem, gradient=1, transfer=transfer)
    cluster['topology'] = {'ring': {'workers': problem.n}}
    adpsgd, dpsgd = (
        simulate(problem, {'gossip': {'protocol': name}}, rounds=20, cluster=cluster)
        for name in ('pairwise', {'dpsgd': {'overlap': True}})
    )
    assert adpsgd.summary['simulated_seconds'] <= dpsgd.summary['simulated_seconds']
    if transfer < 0.25:
        adpsgd.assert_round_seconds(1)


@covers('protocols', 'push', 'pull', 'push_pull')
@pytest.mark.slow
@pytest.mark.parametrize(('setting', 'merge', 'steps'), [(PLAIN, 'age', 1), (FULL, 'average', 2)])
@pytest.mark.parametrize('name', ['push', 'pull', 'push_pull'])
def test_gossip_learning_matches_its_reference_loop(simulate, name, setting, merge, steps):
    """Hegedus et al. 2021: merge each received model into the own one, then train.

    The period is long, so that no model arrives during training.
    """
    problem = Problem()
    options = {'protocol': {name: {'merge': merge, 'period': '10 s'}}, 'local_steps': steps}
    run = simulate(problem, {'gossip': options}, setting)
    models = run.messages.query('kind != "request"')
    events = [
        *((row.sent_ns, SEND, row) for row in models.itertuples()),
        *((row.delivered_ns + 1, RECEIVE, row) for row in models.itertuples()),  # after the reply
    ]
    optimizers = [setting.optimizer() for _ in range(problem.n)]

    x = run.starts.copy()
    ages = np.zeros(problem.n)
    t = np.zeros(problem.n, int)
    in_transit = {}
    k = 0
    for event, row in in_order(events):
        if event == SEND:
            in_transit[row.Index] = x[row.source].copy(), ages[row.source]
        elif row.delivered_ns >= 0:
            i = row.target
            received, age = in_transit.pop(row.Index)
            a = age / (age + ages[i]) if merge == 'age' and age + ages[i] else 0.5
            x[i] = (1 - a) * x[i] + a * received
            ages[i] = max(age, ages[i]) + steps
            for _ in range(steps):
                x[i] -= optimizers[i](problem.gradient(i, x[i]), x[i], t[i])
            k += 1
            t[i] = k // problem.n

    run.assert_matches(skips=True)
    assert set(models.bytes) == {problem.model_bytes + NUMBER_BYTES}
    models_per_period = problem.n * (2 if name == 'push_pull' else 1)
    periods = run.summary['simulated_seconds'] / 10
    assert len(models) == pytest.approx(periods * models_per_period, abs=models_per_period)
