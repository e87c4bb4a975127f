"""FedProto against a loop that follows the authors' `update_weights_het`."""

from functools import partial

from tests.methods import torch_loops as loops
from tests.methods.torch_loops import BATCH, CLASSES, COHORT, FLOAT, INPUTS, STEPS

pytestmark = loops.marks
WIDTH = 8


def fedproto_loss(net, batch, *, prototypes):
    inputs, labels = batch
    features = net[:2](inputs)
    distance = sum(
        ((row - prototypes[label]) ** 2).sum()
        for row, label in zip(features, labels.tolist(), strict=True)
        if label in prototypes
    )
    return loops.cross_entropy(net[2](features), labels) + distance / features.numel()


@loops.with_attacks
def test_fedproto_matches_its_loop(tmp_path, attack):
    options = COHORT | {'clients_per_round': 4}
    run = loops.Run(tmp_path, 'fedproto', options, {'fedproto_net': {'width': WIDTH}}, attack)
    template = loops.mlp(INPUTS, WIDTH, CLASSES)

    nets = [loops.loaded(template, run.start) for _ in loops.WORKERS]
    prototypes = {}
    for cohort in run.cohorts():
        updates, costs = {}, {}
        for client in cohort:
            run.train(client, nets[client], partial(fedproto_loss, prototypes=prototypes))
            inputs, labels = run.data(client)
            features = nets[client][:2](inputs).detach()
            updates[client] = {k: features[labels == k].mean(0) for k in set(labels.tolist())}
            flops = STEPS * BATCH * 3 * loops.forward_flops(template)
            flops += len(inputs) * loops.forward_flops(template[:2])
            down, up = (FLOAT * WIDTH * len(sent) for sent in (prototypes, updates[client]))
            costs[client] = down or loops.NUMBER, flops, up  # an empty message has 8 bytes
        run.count_tasks(costs)
        prototypes |= run.average_by_key(updates)

    run.assert_personal_loss(nets[client] for client in run.honest)
    run.assert_costs()
