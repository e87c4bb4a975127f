"""FedSAM against a loop with the ascent and descent steps of the authors' `SAM`."""

import pytest

from tests.methods import torch_loops as loops
from tests.methods.torch_loops import BATCH, CLASSES, COHORT, FLOAT, INPUTS, ROUNDS, STEPS, torch

pytestmark = loops.marks
WIDTH = 8
RHO = 0.1


def train_with_sam(net, batches):
    optimizer = torch.optim.SGD(net.parameters(), **loops.SGD)
    for batch in batches:
        optimizer.zero_grad()
        loops.loss_on(net, batch).backward()
        norm = torch.cat([weight.grad.flatten() for weight in net.parameters()]).norm()
        ascent = {weight: RHO / norm * weight.grad for weight in net.parameters()}
        for weight, step in ascent.items():
            weight.data += step
        optimizer.zero_grad()
        loops.loss_on(net, batch).backward()
        for weight, step in ascent.items():
            weight.data -= step
        optimizer.step()
    return loops.flat(net)


@pytest.mark.parametrize(
    ('attack', 'swa_start'), [('none', None), ('none', 3), ('ipm', 3), ('label_flip', None)]
)
def test_fedsam_matches_its_loop(tmp_path, attack, swa_start):
    options = COHORT | {'swa_start': swa_start}
    run = loops.Run(tmp_path, 'fedsam', options, {'fedsam_net': {'width': WIDTH}}, attack)
    template = loops.mlp(INPUTS, WIDTH, CLASSES)
    flops = STEPS * BATCH * 2 * 3 * loops.forward_flops(template)

    x = run.start
    history = []
    for cohort in run.cohorts():
        changes = {}
        for client in cohort:
            batches = [run.next_batch(client) for _ in range(STEPS)]
            changes[client] = train_with_sam(loops.loaded(template, x), batches) - x
        run.count_tasks(dict.fromkeys(cohort, (FLOAT * len(x), flops, FLOAT * len(x))))
        x = x + run.average(changes, run.sizes)
        history.append(x)

    scored = torch.stack(history[(swa_start or ROUNDS) - 1 :]).mean(0)
    run.assert_weights(scored)
    run.assert_test_loss(loops.loaded(template, scored))
    run.assert_costs()
    assert run.summary['samples'] == ROUNDS * COHORT['clients_per_round'] * STEPS * BATCH
