"""IFCA against a loop that follows the authors' MNIST experiment."""

import numpy as np

from tests.methods import torch_loops as loops
from tests.methods.torch_loops import BATCH, COHORT, FLOAT, STEPS

pytestmark = loops.marks
CLUSTERS = 2


@loops.with_attacks
def test_ifca_matches_its_loop(tmp_path, attack):
    options = COHORT | {'clients_per_round': 4}
    run = loops.Run(tmp_path, 'ifca', options, loops.small_mlp, attack)
    template = loops.small_mlp(None)
    models = run.starts[:CLUSTERS]
    size = FLOAT * len(run.start)

    def best_cluster(client):
        nets = [loops.loaded(template, model) for model in models]
        return int(np.argmin([loops.loss_on(net, run.data(client)).item() for net in nets]))

    for cohort in run.cohorts():
        updates, costs = {}, {}
        for client in cohort:
            j = best_cluster(client)
            updates[client] = {j: run.train(client, loops.loaded(template, models[j])) - models[j]}
            passes = CLUSTERS * run.sizes[client] + 3 * STEPS * BATCH
            costs[client] = CLUSTERS * size, passes * loops.forward_flops(template), size
        run.count_tasks(costs)
        for j, change in run.average_by_key(updates).items():
            models[j] = models[j] + change

    clusters = [best_cluster(client) for client in run.honest]
    assert len(set(clusters)) == CLUSTERS
    run.assert_weights(models[0])
    run.assert_personal_loss(loops.loaded(template, models[j]) for j in clusters)
    run.assert_costs()
