"""Every metric equals an independent recomputation from the stored traces and model.

Set `BOSPHORUS_TEST_SEED` to recompute the metrics of other runs.
"""

import os
import time
from functools import wraps

import numpy as np
import pytest
from scipy.spatial.distance import pdist
from scipy.special import softmax

from bosphorus.analysis.metrics.activity import activity_seconds
from bosphorus.simulator.results.measures import METRICS, is_measure
from tests.analysis.recomputed.stored import (
    BASE,
    LR,
    PARAMETERS,
    WORKERS,
    Stored,
    accuracy,
    angle,
    class_scores,
    gradient,
    logits,
    loss,
    write_sites,
)

pytestmark = pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning')

SEED = int(os.environ.get('BOSPHORUS_TEST_SEED', BASE['seed']))
COVERED = set()
MODEL_BYTES = 4 * PARAMETERS
ATTACKER = {'adversary': {'workers': {'nodes': [2], 'attack': 'sign_flip'}}}
STRAGGLER = {'cluster.stragglers': {'slow_nodes': {'nodes': [0], 'factor': 5}}}
MINI_BATCHES = {'learning.batch_size': 20, 'stop.rounds': 12}


def recomputes(names):
    """Declare the metrics that a test recomputes, and fail it if it leaves one out."""
    COVERED.update(names.split())

    def decorate(test):
        @wraps(test)
        def run(simulate):
            test(simulate)
            assert set(names.split()) - simulate.checked == set()

        return run

    return decorate


@pytest.fixture
def simulate(tmp_path):
    def run(training, *changes, base=BASE):
        overrides = {key: value for change in changes for key, value in change.items()}
        scenario = base | {'training': training} if training else base
        return Stored(tmp_path, scenario | {'seed': SEED}, overrides, run.checked)

    run.checked = set()
    run.folder = tmp_path
    return run


def task_seconds(stored):
    """Return the time from sending each task until its update arrived, if all arrived."""
    messages = stored.table('messages')
    arrived = messages.query("kind == 'update'")['delivered_ns'].sum()
    return (arrived - messages.query("kind == 'task'")['sent_ns'].sum()) / 1e9


def test_every_metric_has_a_recomputation():
    assert set(METRICS) == COVERED


@recomputes(
    'final_accuracy worst_accuracy final_loss train_set_loss train_loss rounds samples epochs '
    'updates messages bytes_sent busiest_link simulated_seconds time_per_round time_per_epoch '
    'throughput updates_per_second wall_seconds messages_per_wall_second peak_memory'
)
def test_gradient_descent_metrics_match_their_recomputation(simulate):
    began = time.perf_counter()
    stored = simulate('parameter_server', {'stop.rounds': 3})
    elapsed = time.perf_counter() - began
    data, model = stored.learning.data, stored.learning.initial
    for _ in range(3):
        batch_loss = np.mean([loss(model, shard) for shard in stored.shards])
        model = model - LR * np.mean([gradient(model, shard) for shard in stored.shards], axis=0)
    seconds, samples = stored.table('spans')['end_ns'].max() / 1e9, 3 * len(data.train.targets)
    stored.check(
        final_accuracy=accuracy(model, data.test),
        worst_accuracy=accuracy(model, data.test),
        final_loss=loss(model, data.test),
        train_set_loss=loss(model, data.train),
        train_loss=batch_loss,
        rounds=3,
        samples=samples,
        epochs=3,
        updates=3,
        messages=6 * WORKERS,
        bytes_sent=6 * WORKERS * MODEL_BYTES,
        busiest_link=3 * WORKERS * MODEL_BYTES,
        simulated_seconds=seconds,
        time_per_round=seconds / 3,
        time_per_epoch=seconds / 3,
        throughput=samples / seconds,
        updates_per_second=3 / seconds,
    )
    wall = stored.summary['wall_seconds']
    stored.check(wall_seconds=np.clip(wall, 1e-4, elapsed))
    stored.check(rel=0.05, messages_per_wall_second=6 * WORKERS / wall)
    # Weights, gradients, and a batch before and after the layer that flattens it
    stored = simulate('parameter_server', {'learning.batch_size': 20})
    stored.check(peak_memory=2 * MODEL_BYTES + 2 * 4 * 20 * 64)


@pytest.mark.slow
@recomputes(
    'target target_loss target_resolution time_to_target rounds_to_target bytes_to_target '
    'samples_to_target'
)
def test_costs_to_a_target_match_their_recomputation(simulate):
    dense = simulate('parameter_server', MINI_BATCHES, {'evaluate.every': '1 round'})
    for key, metric, value in (('target', 'test_accuracy', 0.6), ('target_loss', 'test_loss', 1.7)):
        rows, sign = dense.rows(metric), 1 if key == 'target' else -1
        rounds = rows['step'][sign * rows['value'] >= sign * value].min()
        evaluate = {'evaluate': {'every': '100 rounds', key: value}}
        simulate('parameter_server', MINI_BATCHES, evaluate).check(
            **{key: value},
            target_resolution=1,
            rounds_to_target=rounds,
            time_to_target=dense.round_ends[rounds],
            bytes_to_target=rounds * 2 * WORKERS * MODEL_BYTES,
            samples_to_target=rounds * WORKERS * 20,
        )


@pytest.mark.slow
@recomputes(
    'client_time_to_target client_rounds_to_target client_bytes_to_target client_samples_to_target '
    'client_seconds_to_client_target client_seconds_to_target'
)
def test_costs_to_a_target_on_the_clients_splits_match_their_recomputation(simulate):
    splits = {'learning.client_test_fraction': 0.25}
    shorter = [simulate('fedavg', splits, {'stop.rounds': rounds}) for rounds in (1, 2)]
    first, second = (
        np.mean([loss(stored.model, split) for split in stored.learning.held_out.client_tests])
        for stored in shorter
    )
    evaluate = {'every': '100 rounds', 'target_loss': float(first + 99 * second) / 100}
    stored = simulate('fedavg', splits, {'stop.rounds': 4, 'evaluate': evaluate})
    stored.check(
        client_rounds_to_target=2,
        client_time_to_target=shorter[1].summary['simulated_seconds'],
        client_bytes_to_target=2 * 2 * WORKERS * MODEL_BYTES,
        client_samples_to_target=2 * len(stored.learning.data.train.targets),
        client_seconds_to_client_target=task_seconds(shorter[1]),
    )
    assert stored.summary['rounds_to_target'] != 2  # the test set gives another loss
    evaluate['target_loss'] = shorter[1].summary['test_loss'] + 1e-6
    stored = simulate('fedavg', splits, {'stop.rounds': 4, 'evaluate': evaluate})
    stored.check(client_seconds_to_target=task_seconds(shorter[1]))


@recomputes('lowest_accuracy average_model_accuracy average_model_loss consensus spectral_gap')
def test_ring_gossip_metrics_match_their_recomputation(simulate):
    stored = simulate({'gossip': {'overlay': 'ring', 'protocol': {'dpsgd': {'overlap': True}}}})
    models, test = stored.learning.initial - LR * stored.first_gradients, stored.learning.data.test
    scores = [accuracy(model, test) for model in models]
    stored.check(
        final_accuracy=np.mean(scores),
        final_loss=np.mean([loss(model, test) for model in models]),
        lowest_accuracy=min(scores),
        average_model_accuracy=accuracy(models.mean(axis=0), test),
        average_model_loss=loss(models.mean(axis=0), test),
        consensus=np.linalg.norm(models - models.mean(axis=0), axis=1).mean(),
        spectral_gap=1 - (1 + 2 * np.cos(2 * np.pi / WORKERS)) / 3,
    )


@recomputes(
    'personal_accuracy personal_loss lowest_personal_accuracy global_model_accuracy '
    'client_accuracy client_loss client_accuracy_std worst_tenth_accuracy'
)
def test_personal_model_metrics_match_their_recomputation(simulate):
    stored = simulate('ditto', {'learning.client_test_fraction': 0.25})
    models = stored.learning.initial - LR * stored.first_gradients
    pairs = list(zip(models, stored.learning.held_out.client_tests, strict=True))
    scores, losses = [accuracy(*pair) for pair in pairs], [loss(*pair) for pair in pairs]
    stored.check(
        final_accuracy=np.mean(scores),
        personal_accuracy=np.mean(scores),
        personal_loss=np.mean(losses),
        lowest_personal_accuracy=min(scores),
        global_model_accuracy=accuracy(stored.model, stored.learning.data.test),
        client_accuracy=np.mean(scores),
        client_loss=np.mean(losses),
        client_accuracy_std=np.std(scores),
        worst_tenth_accuracy=min(scores),
    )


@pytest.mark.slow
@recomputes('val_loss val_accuracy best_round')
def test_final_values_describe_the_stored_model(simulate):
    attack = {'count': 2, 'attack': {'sign_flip': {'factor': 10}}, 'from': '4 rounds'}
    for keep, round_ in (('best', 4), ('last', 6)):
        changes = {'stop.rounds': 6, 'evaluate.every': '1 round', 'adversary.workers': attack}
        stored = simulate(
            'fedavg', changes, {'learning.validation': {'fraction': 0.1, 'keep': keep}}
        )
        losses = stored.rows('val_loss').set_index('step')['value']
        assert 0 < losses.idxmin() < 6
        kept = losses.idxmin() if keep == 'best' else round_
        check_scores(stored)
        stored.check(
            best_round=losses.idxmin(),
            train_loss=stored.rows('train_loss').set_index('step')['value'][kept],
        )


def check_scores(stored):
    """Check the scores of a run that delivers one model."""
    model, data = stored.model, stored.learning.data
    stored.check(final_accuracy=accuracy(model, data.test), final_loss=loss(model, data.test))
    stored.check(train_set_loss=loss(model, data.train))
    if data.validation is not None:
        stored.check(
            val_loss=loss(model, data.validation), val_accuracy=accuracy(model, data.validation)
        )
    if stored.summary.get('client_accuracy_source') == 'label_mix':
        from sklearn.metrics import recall_score  # takes two seconds

        predictions = logits(model, data.test.inputs).argmax(axis=1)
        recalls = recall_score(data.test.targets, predictions, average=None)
        attackers = stored.summary.get('byzantine', {}).get('workers', ())
        honest = [shard for client, shard in enumerate(stored.shards) if client not in attackers]
        scores = [recalls[labels].mean() for _, labels in honest]
        stored.check(
            client_accuracy=np.mean(scores),
            client_accuracy_std=np.std(scores),
            worst_tenth_accuracy=min(scores),
        )


@recomputes(
    'aggregate_distance aggregate_angle variance_to_norm byzantine_share detection_precision '
    'detection_recall honest_kept rounds_per_second'
)
def test_krum_metrics_under_attack_match_their_recomputation(simulate):
    stored = simulate({'parameter_server': {'aggregation': {'krum': {'f': 1}}}}, ATTACKER)
    honest = np.delete(stored.first_gradients, 2, axis=0)
    aggregate, mean = (stored.learning.initial - stored.model) / LR, honest.mean(axis=0)
    assert np.linalg.norm(honest - aggregate, axis=1).min() < 1e-5  # Krum chose an honest one
    variance = honest.var(axis=0, ddof=1).sum()
    stored.check(
        aggregate_distance=np.linalg.norm(aggregate - mean),
        aggregate_angle=angle(aggregate, mean),
        variance_to_norm=variance / (mean @ mean - variance / len(honest)),
        byzantine_share=0,
        detection_precision=1 / (WORKERS - 1),
        detection_recall=1,
        honest_kept=1 / len(honest),
        rounds_per_second=1 / stored.round_ends[1],
    )


@recomputes('attack_success_rate robust_accuracy diverged')
def test_model_attack_metrics_match_their_recomputation(simulate):
    flip = {'count': 3, 'attack': {'label_flip': {'source': 1, 'target': 7}}}
    stored = simulate('parameter_server', {'adversary.workers': flip, 'stop.rounds': 10})
    inputs, labels = stored.learning.data.test
    rate = accuracy(stored.model, (inputs[labels == 1], 7))
    assert 0 < rate < 1
    stored.check(attack_success_rate=rate)
    stored.check(robust_accuracy=accuracy(stored.model, (inputs[labels == 1], 1)))
    stored = simulate('parameter_server', {'adversary.workers': {'count': 1, 'attack': 'nan'}})
    stored.check(diverged=1)


@recomputes('lie_spread lie_error')
def test_byzantine_rank_metrics_match_their_recomputation(simulate):
    training = {'all_reduce': {'aggregation': 'median'}}
    stored = simulate(training, {'adversary.ranks': {'nodes': [2], 'attack': 'sign_flip'}})
    gradients = stored.first_gradients
    truth = np.median(gradients, axis=0)
    attacked = np.median(gradients * np.where(np.arange(WORKERS) == 2, -1, 1)[:, None], axis=0)
    pieces = zip(*(np.array_split(v, WORKERS) for v in (attacked - truth, truth)), strict=True)
    errors = np.array([np.linalg.norm(error) / np.linalg.norm(piece) for error, piece in pieces])
    stored.check(lie_spread=np.mean(errors > 1e-4), lie_error=errors.mean())


@recomputes('balanced_accuracy macro_f1 worst_class_accuracy')
def test_class_measures_match_scikit_learn(simulate):
    stored = simulate('parameter_server', MINI_BATCHES)
    inputs, labels = stored.learning.data.test
    stored.check(**class_scores(labels, logits(stored.model, inputs).argmax(axis=1)))


@recomputes('roc_auc rmse')
def test_scores_of_outputs_match_scikit_learn(simulate):
    from sklearn.datasets import load_diabetes
    from sklearn.metrics import roc_auc_score, root_mean_squared_error

    binary = {'learning.data': 'breast_cancer', 'evaluate.also': ['roc_auc']}
    stored = simulate('parameter_server', MINI_BATCHES, binary)
    inputs, labels = stored.learning.data.test
    outputs = inputs @ stored.model[:-2].reshape(-1, 2)
    stored.check(roc_auc=roc_auc_score(labels, outputs[:, 1] - outputs[:, 0]))
    regression = {'learning.data': 'diabetes', 'learning.partition': 'iid'}
    stored = simulate('parameter_server', MINI_BATCHES, regression)
    targets = load_diabetes().target
    train = np.delete(targets, slice(4, None, 5))
    outputs = stored.learning.data.test.inputs @ stored.model[:-1] + stored.model[-1]
    stored.check(rmse=root_mean_squared_error(targets[4::5], train.mean() + train.std() * outputs))


@recomputes('server_distance byzantine_in_quorums')
def test_replicated_server_metrics_match_their_recomputation(simulate):
    cluster = {'cluster.topology.star.servers': 3, 'cluster.stragglers': 'exponential'}
    link = {'cluster.link.jitter': {'exponential': {'mean': '20 ms'}}}
    training = {'guanyu': {'aggregation': 'median', 'quorum': {'workers': 5}}}
    stored = simulate(training, cluster, link, ATTACKER)
    quorums = stored.table('quorums')
    honest = quorums[quorums['node'] != 2]
    shares = (honest['source'] == 2).groupby([honest[key] for key in ('node', 'kind', 'step')])
    stored.check(byzantine_in_quorums=shares.mean().mean())
    stored = simulate({'guanyu': training['guanyu'] | {'gather_every': 10}}, cluster, link)
    quorums = stored.table('quorums').query('kind == "gradient" and step == 1')
    steps = [
        LR * np.median(stored.first_gradients[rows['source']], axis=0)
        for _, rows in quorums.groupby('node')
    ]
    assert pdist(steps).max() > 0
    stored.check(server_distance=pdist(steps).max())


@recomputes('mean_offer_rejected')
def test_the_rejected_offers_match_the_replies_without_a_model(simulate):
    stored = simulate({'gossip': {'protocol': 'pairwise'}}, MINI_BATCHES)
    replies = stored.table('messages').query('kind in ("model", "rejection") and delivered_ns >= 0')
    fraction = (replies['bytes'] < MODEL_BYTES).mean()
    assert 0 < fraction < 1
    stored.check(mean_offer_rejected=fraction)


@recomputes(
    'clients participation_share used_updates late_updates lost_updates failed_rounds '
    'mean_update_used wasted_samples wasted_share bytes_up bytes_down client_seconds '
    'wasted_time_share'
)
def test_over_selection_metrics_match_their_recomputation(simulate):
    training = {'fedavg': {'clients_per_round': 5, 'over_selection': 1.2, 'local_steps': 2}}
    stored = simulate(training, STRAGGLER, {'learning.batch_size': 200})
    straggler = stored.summary['simulated_seconds']  # its task lasts the whole run
    stored.check(  # all six clients train, and the straggler is late
        client_seconds=task_seconds(stored) + straggler,
        wasted_time_share=straggler / (task_seconds(stored) + straggler),
        clients=6,
        participation_share=5 / 6,
        used_updates=5,
        late_updates=1,
        lost_updates=0,
        failed_rounds=0,
        mean_update_used=5 / 6,
        wasted_samples=400,
        wasted_share=1 / 6,
        bytes_up=5 * MODEL_BYTES,
        bytes_down=6 * MODEL_BYTES,
    )


@pytest.mark.slow
@recomputes(
    'client_roc_auc client_rmse client_balanced_accuracy client_macro_f1 '
    'client_worst_class_accuracy'
)
def test_scores_on_the_clients_splits_match_their_recomputation(simulate):
    from sklearn.metrics import roc_auc_score

    sites = write_sites(simulate.folder)
    best = {'learning.validation': {'fraction': 0.2, 'keep': 'best'}, 'evaluate.every': '1 round'}
    late_attack = {'nodes': [2], 'attack': {'sign_flip': {'factor': 50}}, 'from': '2 rounds'}
    for changes, honest in [({}, 3), (best | {'adversary.workers': late_attack}, 2)]:
        stored = simulate('fedavg', changes, {'evaluate.also': ['roc_auc']}, base=sites('ill'))
        assert stored.summary.get('best_round', 0) < stored.summary['rounds']
        inputs, labels = zip(*stored.learning.held_out.client_tests[:honest], strict=True)
        outputs = [softmax(logits(stored.model, rows, 2), 1)[:, 1] for rows in inputs]
        weights = np.concatenate([np.full(len(rows), 1 / len(rows)) for rows in labels])
        scores = class_scores(np.concatenate(labels), np.concatenate(outputs) > 0.5, weights)
        scores['roc_auc'] = np.mean([*map(roc_auc_score, labels, outputs)])
        stored.check(**{f'client_{name}': value for name, value in scores.items()})

        stored = simulate('fedavg', changes, base=sites('cost'))
        splits = stored.learning.held_out.client_tests[:honest]
        errors = [np.mean((logits(stored.model, rows, 1) - costs) ** 2) for rows, costs in splits]
        [(_, deviation)] = stored.learning.data.target_scales
        stored.check(client_rmse=deviation * np.mean(errors) ** 0.5)


@recomputes('epsilon')
def test_gaussian_mechanism_privacy_matches_its_recomputation(simulate):
    privacy = {'clip': 1.0, 'noise_multiplier': 2.0, 'delta': 1e-5}
    training = {'fedavg': {'privacy': privacy, 'clients_per_round': WORKERS}}
    stored = simulate(training, {'stop.rounds': 3})
    # Renyi DP of order a, converted as in Canonne, Kamath & Steinke (2020), proposition 12
    a = np.linspace(1.01, 64, 10_000)
    epsilons = 3 * a / (2 * 2.0**2) + np.log1p(-1 / a) - np.log(1e-5 * a) / (a - 1)
    stored.check(rel=1e-3, epsilon=epsilons.min())


@recomputes('p99_message_latency node_bytes_per_round link_utilization')
def test_traffic_and_latency_match_their_recomputation(simulate):
    random = {'cluster.stragglers': {'lognormal': {'sigma': 1.0}}}
    stored = simulate('parameter_server', MINI_BATCHES, random)
    messages = stored.table('messages')
    latencies = (messages['delivered_ns'] - messages['sent_ns']) / 1e9
    stored.check(rel=0.008, p99_message_latency=np.percentile(latencies, 99, method='inverted_cdf'))
    stored.check(
        node_bytes_per_round=WORKERS * MODEL_BYTES,
        link_utilization=8 * 12 * WORKERS * MODEL_BYTES / (100e6 * stored.round_ends[12]),
    )


@recomputes('median_time_per_round p99_time_per_round longest_stall')
def test_round_times_match_their_recomputation(simulate):
    random = {'cluster.stragglers': {'pareto': {'shape': 2}}, 'stop.rounds': 130}
    stored = simulate('parameter_server', MINI_BATCHES, random)
    seconds = np.diff(stored.round_ends, prepend=0)
    stored.check(
        median_time_per_round=np.median(seconds),
        p99_time_per_round=np.percentile(seconds, 99),
        longest_stall=seconds.max(),
    )


@recomputes('mean_staleness max_staleness mean_dropped_staleness')
def test_staleness_matches_its_recomputation(simulate):
    stored = simulate({'parameter_server': {'sync': 'asp'}}, MINI_BATCHES, STRAGGLER)
    pushes = stored.table('messages').query('kind == "gradient"').sort_values('delivered_ns')
    fetched, ages = {}, []
    for update, worker in enumerate(pushes['source'][: stored.summary['updates']]):
        ages.append(update - fetched.get(worker, 0))
        fetched[worker] = update + 1
    stored.check(mean_staleness=np.mean(ages), max_staleness=max(ages))
    backup = {'parameter_server': {'sync': {'backup': {'wait_for': 5}}}}
    stored = simulate(backup, STRAGGLER, {'stop.rounds': 12})
    late = stored.table('messages').query('kind == "gradient" and source == 0')
    updates = np.searchsorted(stored.round_ends, late['delivered_ns'] / 1e9)
    stored.check(mean_staleness=0, mean_dropped_staleness=np.diff(updates, prepend=0).mean())
    stored.check(max_staleness=0)


@pytest.mark.slow
@recomputes('compression_ratio compression_down_ratio')
def test_compression_reduces_traffic_by_its_ratio(simulate):
    def sent(stored, by):
        return stored.table('messages').query(by)['bytes'].sum()

    top_k = [{'top_k': {'k': 65}}]
    options = {'compression': top_k, 'compression_down': top_k}
    dense, sparse = (simulate({'parameter_server': o}, {'stop.rounds': 4}) for o in ({}, options))
    up, down = f'source < {WORKERS}', f'source == {WORKERS}'
    sparse.check(
        compression_ratio=sent(dense, up) / sent(sparse, up),
        compression_down_ratio=sent(dense, down) / sent(sparse, down),
    )
    dense = simulate('all_reduce')
    for exchange in ('gather', 'scatter', 'merge'):
        sparse = simulate({'all_reduce': {'compression': top_k, 'exchange': exchange}})
        sparse.check(compression_ratio=sent(dense, up) / sent(sparse, up))


@recomputes('gradient_error gradient_angle leeway')
def test_median_resilience_matches_its_recomputation(simulate):
    study = {'aggregation': 'median', 'attack': 'sign_flip', 'byzantine': 1, 'draws': 2}
    base = {key: value for key, value in BASE.items() if key != 'stop'}
    cluster = {'cluster': {'topology': {'star': {'workers': WORKERS}}}}
    stored = simulate({'resilience': study}, base=base | cluster)
    vectors = stored.first_gradients
    full = gradient(stored.learning.initial, stored.learning.data.train)
    aggregate = np.median([*vectors[:-1], -vectors[-1]], axis=0)
    stored.check(
        gradient_error=np.linalg.norm(aggregate - full) / np.linalg.norm(full),
        gradient_angle=np.degrees(angle(aggregate, full)),
        leeway=np.abs(aggregate - full).max() / np.sqrt(np.mean((vectors - full) ** 2)),
    )


@recomputes('first_layer_gradient')
def test_hidden_layer_gradient_norms_match_their_recomputation(simulate):
    changes = {'learning.model': {'mlp': {'hidden': [8]}}, 'evaluate.also': ['gradient_norms']}
    stored = simulate('parameter_server', changes)
    inputs, labels = stored.learning.data.train
    rows = np.linspace(0, len(labels) - 1, 256).astype(int)
    inputs, labels = inputs[rows].reshape(256, -1), labels[rows]
    weights, bias, head = np.split(stored.learning.initial, [512, 520])
    hidden = np.maximum(inputs @ weights.reshape(64, 8) + bias, 0)
    errors = (softmax(logits(head, hidden), 1) - np.eye(10)[labels]) / 256
    back = errors @ head[:80].reshape(8, 10).T * (hidden > 0)
    first = np.r_[(inputs.T @ back).ravel(), back.sum(axis=0)]
    last = gradient(head, (hidden, labels))
    stored.check(first_layer_gradient=np.linalg.norm(first) / np.linalg.norm(last))


@pytest.mark.slow
@recomputes('final_perplexity tokens')
def test_unigram_perplexity_matches_its_recomputation(simulate):
    learning = {
        'data': {'text': {'samples': 120, 'length': 8}},
        'model': {'ngram': {'n': 1, 'smoothing': 'additive', 'amount': 1}},
        'batch_size': 'full',
        'optimizer': {'sgd': {'lr': WORKERS}},
    }
    stored = simulate('parameter_server', base=BASE | {'learning': learning})
    train, test = stored.learning.data.train.targets, stored.learning.data.test.targets
    counts = 1 + np.bincount(train[train >= 0], minlength=stored.learning.data.task.outputs)
    stored.check(final_perplexity=np.exp(-np.log(counts / counts.sum())[test[test >= 0]].mean()))
    stored.check(tokens=stored.summary['rounds'] * (train >= 0).sum())


@recomputes('time_per_call bus_bandwidth makespan')
def test_metrics_of_workloads_without_a_model_match_their_recomputation(simulate):
    link = {'bandwidth': '1 MB/s', 'latency': '1 ms'}
    cluster = {'topology': {'star': {'workers': 4}}, 'link': link, 'transport': 'ideal'}
    base = {'name': 'w', 'cluster': cluster}
    stored = simulate({'collective': {'algorithm': 'ring', 'bytes': '1 MB'}}, base=base)
    seconds = 6 * (0.25 + 2e-3)
    stored.check(time_per_call=seconds, bus_bandwidth=1.5e6 / seconds)
    graph = {'model': {'model': {'mlp': {'hidden': [8]}}, 'inputs': [8], 'batch': 4}}
    stored = simulate({'placement': {'graph': graph, 'method': 'single'}}, base=base)
    work = stored.table('spans').query('activity == "compute"')
    stored.check(makespan=work['end_ns'].max() / 1e9 / stored.summary['rounds'], rel=1e-2)


@recomputes('bubble_share')
def test_the_bubble_matches_the_closed_form_of_gpipe(simulate):
    model = {'mlp': {'inputs': 64, 'hidden': [64, 64, 64], 'outputs': 64}}
    base = {
        'cluster': {'topology': {'star': {'workers': 4}}},
        'learning': {'simulate_as': model, 'global_batch_size': 32},
    }
    stages, micro_batches = 4, 8
    pipeline = {'stages': stages, 'micro_batches': micro_batches, 'schedule': 'gpipe'}
    stored = simulate({'pipeline': pipeline}, base=base)
    stored.check(bubble_share=(stages - 1) / (micro_batches + stages - 1))


@recomputes('samples_per_second')
def test_steady_throughput_matches_the_steps_of_the_sixth_round(simulate):
    base = {
        'cluster': {'topology': {'star': {'workers': 2}}},
        'learning': {'simulate_as': 'resnet50', 'batch_size': 8},
    }
    stored = simulate('all_reduce', base=base)
    ends = stored.table('spans').groupby('step')['end_ns'].max() / 1e9
    stored.check(samples_per_second=2 * 8 / (ends[6] - ends[5]))


@recomputes('step_seconds tokens_per_second mfu goodput peak_memory_bytes')
def test_plan_metrics_through_a_link_outage_match_their_recomputation(simulate):
    base = {
        'name': 'plan',
        'stop': {'steps': 4},
        'cluster': {
            'topology': {'gpu_nodes': {'workers': 16}},
            'link': {'bandwidth': '400 Gb/s', 'latency': '2 us'},
            'device': {'preset': 'H100'},
        },
        'learning': {'simulate_as': 'llama3_8b'},
        'parallelism': {'tensor': 2, 'zero': 1, 'global_batch_size': 8, 'recompute': 'full'},
    }
    healthy = simulate(None, base=base)
    step = healthy.table('spans')['end_ns'].max() / 4e9
    outage = {'link_down': {'links': '3-18', 'at': f'{step / 2} s', 'until': f'{step / 2 + 100} s'}}
    stored = simulate(None, {'cluster.faults': [outage]}, base=base)
    # Llama 3 8B has 32 layers of width 4096, and 7.505e9 weights besides its embedding.
    tokens, flops = 8 * 8192, 6 * 7.505e9 + 12 * 32 * 4096 * 8192
    healthy.check(
        rel=2e-3, tokens_per_second=tokens / step, mfu=tokens * flops / step / 16 / 989e12
    )
    stored.check(step_seconds=step + 100 / 4, goodput=4 * step / (4 * step + 100))
    memory = healthy.summary['parallelism']['memory']
    assert memory['parameters'] == pytest.approx(2 * 8.03e9 / 2, rel=1e-3)
    healthy.check(peak_memory_bytes=sum(memory.values()))


ALGORITHMS = {
    'bsp': 'parameter_server',
    'asp': {'parameter_server': {'sync': {'asp': {'damped': True}}}},
    'backup': {'parameter_server': {'sync': {'backup': {'wait_for': 4}}}},
    'ring': 'all_reduce',
    'partial': {'all_reduce': {'wait_for': 4}},
    'local_sgd': {'all_reduce': {'local_steps': 4}},
    'diloco': {'diloco': {'inner_steps': 4}},
    'gossip': {'gossip': {'overlay': 'ring'}},
    'pairwise': {'gossip': {'protocol': 'pairwise'}},
    'fedavg': {'fedavg': {'clients_per_round': 4, 'over_selection': 1.25}},
    'scaffold': 'scaffold',
    'fedbuff': {'fedbuff': {'buffer_size': 3}},
    'ditto': 'ditto',
}
VALIDATION = {'fraction': 0.1, 'patience': 2, 'by': 'accuracy'}
EARLY = {'stop.rounds': 40, 'evaluate.every': '1 round'}
OUTAGE = {'devices': 1, 'at': '5 ms', 'until': '15 ms'}
CONDITIONS = {
    'straggler': STRAGGLER,
    'pause': {'cluster.faults': [{'device_down': OUTAGE}]},
    'attacker': ATTACKER,
    'keep_best': EARLY | {'learning.validation': VALIDATION},
    'keep_last': EARLY | {'learning.validation': VALIDATION | {'keep': 'last'}},
    'time_limit': STRAGGLER
    | {'stop': {'time': '130 ms', 'rounds': 999}, 'evaluate.every': '1000 rounds'},
}


@pytest.mark.slow
@pytest.mark.parametrize('condition', CONDITIONS)
@pytest.mark.parametrize('algorithm', ALGORITHMS)
def test_summaries_agree_with_the_traces(simulate, algorithm, condition):
    evaluate = {'evaluate.every': '2 rounds', 'evaluate.target': 0.6}
    stored = simulate(ALGORITHMS[algorithm], MINI_BATCHES, evaluate, CONDITIONS[condition])
    summary, messages = stored.summary, stored.table('messages')
    numbers = [name for name, value in summary.items() if isinstance(value, int | float)]
    assert [name for name in numbers if not is_measure(name)] == []
    kept = summary['best_round' if condition == 'keep_best' else 'rounds']
    is_global = summary['scopes']['test_loss']['model'] == 'global'
    if is_global:
        check_scores(stored)
    else:
        score = accuracy(stored.model, stored.learning.data.test)
        stored.check_reported(average_model_accuracy=score, global_model_accuracy=score)
    for name in ('train_loss', 'consensus', 'lowest_accuracy', 'test_accuracy', 'val_loss'):
        if len(rows := stored.rows(name).query(f'step == {kept}')):
            stored.check(**{name: rows['value'].iloc[-1]})
    if len(met := stored.rows('test_accuracy').query('value >= 0.6')):
        rounds, time_ns = met[['step', 'time_ns']].iloc[0]
        seconds = stored.round_ends[rounds] if is_global else time_ns / 1e9
        stored.check(rounds_to_target=rounds, time_to_target=seconds)
    stored.check(messages=len(messages), rounds=len(stored.round_ends))
    if condition != 'pause':  # a message that a fault cuts counts in part
        up, down = (
            messages['bytes'][messages[end] < WORKERS].sum() for end in ('source', 'target')
        )
        stored.check(bytes=messages['bytes'].sum(), bytes_up=up, bytes_down=down)
    seconds = activity_seconds(stored.run).drop(columns='role').sum(axis=1)
    assert seconds.to_numpy() == pytest.approx(summary['simulated_seconds'], rel=1e-2)
