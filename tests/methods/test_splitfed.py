"""SplitFed against a loop that follows the authors' SFLV1."""

import heapq
from collections import OrderedDict
from copy import deepcopy

import pytest

import bosphorus
from tests.methods import torch_loops as loops
from tests.methods.folder import plugin_of
from tests.methods.torch_loops import (
    BATCH,
    CLASSES,
    COHORT,
    FLOAT,
    INPUTS,
    NUMBER,
    SERVER,
    SPEEDS,
    STEPS,
    nn,
    torch,
    transfer_seconds,
)

pytestmark = loops.marks
CUT = 8
WIDTH = 12
BODY = nn.Sequential(nn.Linear(INPUTS, CUT), nn.BatchNorm1d(CUT), nn.ReLU())
HEAD = nn.Sequential(nn.BatchNorm1d(CUT, affine=False), *loops.mlp(CUT, WIDTH, CLASSES))
BODY_WEIGHTS = (INPUTS + 3) * CUT
BODY_BYTES = FLOAT * (BODY_WEIGHTS + 2 * CUT)  # with its running statistics
REQUEST_BYTES = BATCH * (FLOAT * CUT + NUMBER) + NUMBER  # activations, labels and progress
REPLY_BYTES = BATCH * FLOAT * CUT  # their gradient


def round_seconds(cohort):
    """Return when the last body arrives. The server answers one request at a time."""
    forward = {client: BATCH * loops.forward_flops(BODY) / SPEEDS[client] for client in cohort}
    request = {client: forward[client] + transfer_seconds(REQUEST_BYTES) for client in cohort}
    arrivals = sorted((transfer_seconds(BODY_BYTES) + request[c], c, 1) for c in cohort)
    server_free = end = 0.0
    while arrivals:
        arrival, client, step = heapq.heappop(arrivals)
        service = 3 * BATCH * loops.forward_flops(HEAD) / SPEEDS[SERVER]
        server_free = max(server_free, arrival) + service
        stepped = server_free + transfer_seconds(REPLY_BYTES) + 2 * forward[client]
        if step < STEPS:
            heapq.heappush(arrivals, (stepped + request[client], client, step + 1))
        else:
            end = max(end, stepped + transfer_seconds(BODY_BYTES))
    return end


def train_split(body, head, batches):
    optimizers = [torch.optim.SGD(part.parameters(), **loops.SGD) for part in (body, head)]
    for inputs, labels in batches:
        activations = body(inputs)
        smashed = activations.detach().requires_grad_()
        loops.descend(optimizers[1], loops.cross_entropy(head(smashed), labels))
        optimizers[0].zero_grad()
        activations.backward(smashed.grad)
        optimizers[0].step()


def normalized(task):
    """A model with running statistics on both sides of the cut."""
    net = nn.Sequential(OrderedDict(body=deepcopy(BODY), head=deepcopy(HEAD)))
    for layer in net.modules():
        if isinstance(layer, nn.Linear):
            layer.reset_parameters()
    return net


@loops.with_attacks
def test_splitfed_matches_its_loop(tmp_path, attack):
    run = loops.Run(
        tmp_path, 'splitfed', COHORT, normalized, attack, vectors=['change'], cluster=loops.IDEAL
    )
    x_body, x_head = run.start.tensor_split([BODY_WEIGHTS])
    statistics = loops.statistics(nn.Sequential(BODY, HEAD)).double()
    for cohort in run.cohorts():
        bodies, heads, new_statistics = {}, {}, {}
        for client in cohort:
            body, head = loops.loaded(BODY, x_body), loops.loaded(HEAD, x_head)
            net = loops.load_statistics(nn.Sequential(body, head), statistics)
            train_split(body, head, [run.next_batch(client) for _ in range(STEPS)])
            bodies[client] = loops.flat(body) - x_body
            heads[client] = loops.flat(head)
            new_statistics[client] = loops.statistics(net)
        run.bytes += len(cohort) * (2 * BODY_BYTES + STEPS * (REQUEST_BYTES + REPLY_BYTES))
        run.seconds += round_seconds(cohort) + 2 * len(cohort) * len(x_head) / SPEEDS[SERVER]
        x_body = x_body + run.average(bodies, run.sizes)
        x_head = loops.mean(heads, run.sizes)
        statistics = loops.mean(new_statistics, run.sizes)

    run.assert_weights(torch.cat([x_body, x_head]))
    run.assert_statistics(statistics)
    run.assert_costs()
    assert run.summary['samples'] == loops.ROUNDS * COHORT['clients_per_round'] * STEPS * BATCH


def test_a_model_without_a_body_is_rejected(tmp_path):
    with pytest.raises(bosphorus.ScenarioError, match=r"holds: .* found 'body'"):
        loops.Run(tmp_path, 'splitfed', COHORT, loops.small_mlp)


def test_a_client_needs_memory_only_for_the_body(tmp_path):
    def run(memory):
        cluster = {'topology': {'star': {'clients': 2, 'servers': 1}}, **loops.IDEAL}
        cluster['overrides'] = {'devices': {'0..1': {'memory': memory}}}
        model = {'splitfed_net': {'cut': 16, 'width': 4096}}  # the head alone has 442 kB
        learning = {'data': 'digits', 'model': model, 'batch_size': 49, 'optimizer': 'adam'}
        scenario = {'stop': {'rounds': 1}, 'cluster': cluster, 'learning': learning}
        scenario['training'] = {'splitfed': {'local_steps': 1}}
        return bosphorus.run(scenario, plugins=[plugin_of('splitfed')], out=tmp_path)

    assert run('100 kB').runs[0].summary['rounds'] == 1
    # The body has 4,160 bytes of weights, and as much again for the gradient and each moment.
    with pytest.raises(bosphorus.ScenarioError, match='each worker that holds body'):
        run('16 kB')
