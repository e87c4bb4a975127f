"""Client samplers against loops that repeat each selection and each round."""

# ruff: noqa: F811 - the tests take the imported fixture `simulate`

import numpy as np
import pytest

from bosphorus.simulator.learning import Samples
from bosphorus.simulator.seeds import Seeds
from bosphorus.simulator.training.algorithms.federated.oort import OortState
from tests.papers.harness import FLOAT_BYTES, covers
from tests.papers.test_federated import BATCH, LR, assert_follows
from tests.simulator.training.conftest import table
from tests.simulator.training.federated.conftest import CLIENTS, simulate  # noqa: F401


def loss_on(federation, model, rows):
    return federation.loss(model, Samples(federation.inputs[rows], federation.labels[rows]))


def train(federation, client, model):
    """Train for one epoch, and return the change and the mean loss per sample."""
    order = federation.orders[client].permutation(federation.shards[client])
    trained = model
    total_loss = 0.0
    for start in range(0, len(order), BATCH):
        rows = order[start : start + BATCH]
        total_loss += len(rows) * loss_on(federation, trained, rows)
        trained = trained - LR * federation.gradient(trained, rows)
    return trained - model, total_loss / len(order)


def draw(rng, clients, weights, count):
    if count >= len(clients):
        return [*clients]
    return [*rng.choice(clients, count, replace=False, p=np.divide(weights, sum(weights)))]


@covers('sampling', 'power_of_choice')
@pytest.mark.parametrize('loss', ['full', 'batch', 'last'])
def test_power_of_choice_trains_the_candidates_with_the_highest_loss(simulate, loss):
    """Cho et al. 2022: pow-d, cpow-d and rpow-d, with d = 4 and m = 2."""
    options = {'clients_per_round': 2, 'sampling': {'power_of_choice': {'loss': loss}}}
    result = simulate({'fedavg': options}, rounds=8)
    rng = Seeds(3).stream('client sampling', device=CLIENTS)
    batch_rngs = [Seeds(3).stream('polled batch', device=i) for i in range(CLIENTS)]
    last = np.full(CLIENTS, np.inf)

    def loss_of(federation, i, model):
        rows = federation.shards[i]
        if loss == 'batch':
            rows = batch_rngs[i].permutation(rows)[:BATCH]
        return last[i] if loss == 'last' else loss_on(federation, model, rows)

    def step(federation, cohort, model):
        candidates = rng.permutation(draw(rng, range(CLIENTS), federation.sizes, 4))
        ranked = sorted(candidates, key=lambda i: -loss_of(federation, i, model))
        assert sorted(cohort) == sorted(ranked[:2])
        changes, last[cohort] = zip(*(train(federation, i, model) for i in cohort), strict=True)
        return model + np.mean(changes, axis=0)

    assert_follows(result, step)
    model_bytes = FLOAT_BYTES * result.models.shape[1]
    downloads = 2 * model_bytes if loss == 'last' else 4 * (model_bytes + 8) + 2 * 8
    uploads = 2 * model_bytes + (0 if loss == 'last' else 4 * 8)
    assert result.summary['bytes'] == 8 * (downloads + uploads)


@covers('sampling', 'oort')
@pytest.mark.parametrize('options', [{}, {'pacer_step': 2, 'exploration': 0.5}])
def test_oort_selects_by_utility_staleness_and_duration(simulate, options):
    """Lai et al. 2021, as in FedScale's selector, with mean losses."""
    result = simulate(
        {'fedavg': {'clients_per_round': 3, 'sampling': {'oort': options}}}, rounds=14
    )
    rng = Seeds(3).stream('client sampling', device=CLIENTS)
    messages = table(result.folder, 'messages')
    sent = messages[messages.kind == 'task'].set_index(['step', 'target']).sent_ns
    arrived = messages[messages.kind == 'update'].set_index(['step', 'source']).delivered_ns
    sizes = np.array([len(shard) for shard in result.setup.shards])
    transfer = 2e-3 + FLOAT_BYTES * result.models.shape[1] / 1.25e6
    duration = 3 * sizes * result.setup.model.forward_flops / 1e5 + 2 * transfer
    utility = sizes.astype(float)
    last_round = np.zeros(CLIENTS, int)
    window = options.get('pacer_step', 20)
    history = [0.0]
    percentiles = [30]

    def step(federation, cohort, model):
        round_ = len(history)
        if round_ >= 2 * window and round_ % window == 0:
            before, after = sum(history[-2 * window : -window]), sum(history[-window:])
            if abs(after - before) <= 0.1 * before:
                percentiles.append(percentiles[-1] + 5)
            elif abs(after - before) >= 5 * before:
                percentiles.append(percentiles[-1] - 5)
        preferred = sorted(duration)[CLIENTS * percentiles[-1] // 100]
        penalty = np.minimum(1, preferred / duration) ** 2
        cap = sorted(utility)[int(0.9 * CLIENTS)]
        score = {
            i: penalty[i]
            * (
                (min(utility[i], cap) - utility.min()) / (utility.max() - utility.min())
                + np.sqrt(0.1 * np.log(round_) / last_round[i])
            )
            for i in np.flatnonzero(last_round)
        }
        prior = {i: sizes[i] * penalty[i] for i in np.flatnonzero(last_round == 0)}
        epsilon = max(0.3, options.get('exploration', 0.9) * 0.98**round_)
        places = min(3 - min(int(3 * epsilon), len(prior)), len(score))
        tried = sorted(score, key=score.get, reverse=True)  # fewer than ten per place
        exploited = draw(rng, tried, [score[i] for i in tried], places)
        untried = sorted(prior, key=prior.get, reverse=True)[: 5 * (3 - places)]
        explored = draw(rng, untried, [prior[i] for i in untried], 3 - places)
        assert sorted(cohort) == sorted(exploited + explored)

        changes, losses = zip(*(train(federation, i, model) for i in cohort), strict=True)
        utility[cohort] = sizes[cohort] * losses
        last_round[cohort] = round_
        duration[cohort] = [(arrived[round_, i] - sent[round_, i]) / 1e9 for i in cohort]
        history.append(utility[exploited].mean() if exploited else 0.0)
        return model + np.average(changes, axis=0, weights=sizes[cohort])

    assert_follows(result, step)
    assert (len(percentiles) > 1) == bool(options)


@pytest.mark.parametrize(
    ('utility', 'before', 'after'),
    [(1.05, 30, 35), (1.05, 98, 100), (1.2, 30, 30), (5.9, 30, 30), (6.0, 30, 25), (6.0, 7, 5)],
)
def test_the_pacer_of_oort_moves_the_percentile_in_both_directions(utility, before, after):
    """It rises if the utility changes by at most 10 %, and falls after a fivefold change."""
    history = [1.0, 1.0, utility, utility]
    state = OortState(np.ones(2), np.zeros(2, int), before, exploited_utilities=history)
    state.pace(window=2, delta=5)
    assert state.percentile == after


@covers('sampling', 'fixed_attackers')
@pytest.mark.parametrize('attack', ['sign_flip', 'none'])
def test_fixed_attackers_matches_its_reference_loop(simulate, attack):
    attackers = [1, 4, 6]
    sampler = {'fixed_attackers': {'count': 2, 'every': 3}}
    result = simulate(
        {'fedavg': {'clients_per_round': 4, 'local_epochs': 2, 'sampling': sampler}},
        adversary={'workers': {'nodes': attackers, 'attack': attack}},
        rounds=7,
    )
    rng = Seeds(result.scenario.seed).stream('client sampling', device=CLIENTS)
    counts = iter([0, 0, 2, 0, 0, 2, 0])

    def step(federation, cohort, model):
        byzantine = rng.choice(attackers, next(counts), replace=False)
        honest = rng.choice([0, 2, 3, 5, 7], 4 - len(byzantine), replace=False)
        assert sorted(cohort) == sorted([*byzantine, *honest])
        changes = federation.changes(cohort, model)
        if attack == 'sign_flip':
            changes[np.isin(cohort, attackers)] *= -1
        return model + np.average(changes, axis=0, weights=federation.sizes[cohort])

    assert_follows(result, step)
