"""SCAFFOLD and FedNova: FedAvg variants for non-IID data and unequal numbers of local steps."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any

import numpy as np

from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.robust.aggregation import inputs_of
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training.algorithms.federated.cohort_bias import warn_of_cohort_bias
from bosphorus.simulator.training.algorithms.federated.declaration import federated
from bosphorus.simulator.training.algorithms.federated.options import RoundOptions
from bosphorus.simulator.training.algorithms.federated.server import Server
from bosphorus.simulator.training.basics.footprint.memory import algorithm_state
from bosphorus.simulator.training.basics.run_info import RunInfo
from bosphorus.simulator.training.runtime import Node, Steps
from bosphorus.simulator.training.runtime.compute.backlog import settle_after_round


@dataclass(frozen=True, kw_only=True)
class SgdOptions(RoundOptions):
    """Options shared by SCAFFOLD and FedNova, which assume SGD as the local optimizer."""

    def validate(self, shared: Mapping[str, Any]) -> None:
        """Reject aggregation rules that require a reference update computed by the server."""
        super().validate(shared)
        rule = shared['aggregation']
        if 'server_update' in inputs_of(rule):
            raise ValueError(
                f'aggregation: {rule.name} compares client updates with a reference update '
                'from the server, but this algorithm sends control variates or normalized '
                'updates. Use `fedavg` or another rule.'
            )

    def problems(self, info: RunInfo) -> Iterator[str]:
        """Yield an error unless the local optimizer is SGD."""
        yield from super().problems(info)
        if info.optimizer is not None and not info.optimizer.expanded.properties.is_sgd:
            yield (
                'This algorithm requires `sgd` (with or without momentum) as '
                f'`learning.optimizer`, found {info.optimizer.name}. To use an adaptive '
                'optimizer, set it as `server_optimizer`.'
            )


@dataclass(frozen=True, kw_only=True)
class ScaffoldOptions(SgdOptions):
    """Options for SCAFFOLD."""

    def defaults(self, shared: Mapping[str, Any]) -> dict[str, Any]:
        """Return the option defaults, with uniform client weights as in the paper."""
        return super().defaults(shared) | {'weighting': self.weighting or 'uniform'}


def scaffold_client(node: Node, options: ScaffoldOptions) -> Steps:
    """Run a SCAFFOLD client.

    The client trains with drift correction, and replies with the updates to the model and to its
    control variate.
    """
    disk = node.disk
    while node.running:
        task = yield node.receive('task')
        # A new c_i counts only if the server has used its update, so that c stays their mean.
        round_, proposed = disk.pop('proposed', (None, None))
        if round_ == task.last_used:
            disk['control'] = proposed
        own = disk.get('control') or task.control * 0.0
        epochs = options.draw_epochs(node)
        trained = yield node.train(
            task.model, epochs=epochs, correction=task.control - own, reset_optimizer=True
        )
        change = trained - task.model
        total_lr = node.optimizer.options['lr'] * _effective_steps_in(node, epochs)
        control_change = -task.control - change / total_lr if total_lr else own * 0.0
        if not trained.contributions:  # a rushing attacker skips its steps, so its gradient is 0
            control_change = -own
        control_change = control_change.with_statistics(None)
        received = node.compress_increment('update', 'control', control_change)
        disk['proposed'] = task.round, settle_after_round(own + received)
        node.reply(task, 'update', change=change, control=control_change)
        del task, trained, change, control_change, received, own, proposed


@federated(
    ScaffoldOptions,
    client=scaffold_client,
    sends=('change', 'control'),
    memory=algorithm_state(worker=2, server=1),  # c and c_i; c
    model_copies='one',
    objective='uniform',
    corrects=('unequal_steps', 'client_drift'),
    departures={
        'update': (
            'The paper uses plain SGD, for which nothing differs. With momentum or a schedule, '
            'the control variate divides by the effective number of steps. With a momentum of '
            "0.9, this reaches 94 % accuracy, and the paper's divisor 13 %."
        ),
    },
)
def scaffold(node: Node, options: ScaffoldOptions) -> Steps:
    """SCAFFOLD: federated averaging with control variates that correct client drift.

    A client adds c - c_i to each gradient, where c_i estimates its own gradient and c is the mean
    of all c_i (option II of the paper). With momentum, the estimate divides by the effective number
    of steps. With `compression`, a client adds to c_i exactly what the server decodes.
    Messages carry two vectors, so the traffic is twice that of FedAvg. A client's c_i survives
    crashes, and stays unchanged if its update is late or lost. It remains part of c after the
    client has left, which biases the model, and the run warns.

    The uploads are named ``change`` and ``control``. The local optimizer must be SGD. A rule other
    than the mean gives a warning, and one that trains on the server's data is rejected.

    References
    ----------
    .. [1] Karimireddy et al., "SCAFFOLD: Stochastic Controlled Averaging for Federated Learning",
       ICML 2020.

    Checked against
    ---------------
    paper
        The update rules, with option II.
    """
    server = Server(node, options)
    # The plain mean keeps c the mean of all c_i, whatever `sparse_average` is.
    control_rule = node.rule if node.rule.properties.is_mean else None
    if control_rule is None:
        warn(
            f"SCAFFOLD requires the mean of the clients' control variates, but {node.rule.name} "
            'aggregates their changes, so training can settle away from the optimum. Use `fedavg` '
            'with this rule, or `aggregation: mean`.',
            kind='biased_objective',
        )
    control = (node.model * 0.0).with_statistics(None)
    last_used: dict[int, int] = {}
    for round_ in node.rounds():
        updates = yield server.collect(
            lambda client: {'last_used': last_used.get(client, 0)},
            model=node.model,
            control=control,
        )
        if not updates:
            continue
        mean_change = yield server.average(updates)
        node.apply(mean_change)
        weights = server.weights(updates) if options.weighting == 'samples' else None
        fraction = (
            sum(weights) / server.pool.sizes.sum() if weights else len(updates) / len(node.workers)
        )
        mean = yield node.aggregate(updates, 'control', rule=control_rule, weights=weights)
        control = control + mean * fraction
        if control_rule is not None:  # another rule would report this error instead of the model's
            settle_after_round(control)
        last_used.update((update.source, round_) for update in updates)
        del updates  # or a snapshot and the next round would hold them


def effective_steps(optimizer: Choice, steps: int, lr_factors: Floats | None = None) -> float:
    """Return the effective number of local steps, a_i in the FedNova paper.

    This is the sum of the coefficients of all gradients after *steps* SGD steps.
    *lr_factors* holds the learning rate multiplier of each step, by default 1.

    Examples
    --------
    >>> from bosphorus.simulator.registry import OPTIMIZERS
    >>> effective_steps(OPTIMIZERS.read({'sgd': {'momentum': 0.5}}), 2)
    2.5
    """
    options = optimizer.expanded.options
    momentum: float = options['momentum']
    buffers = (1 - momentum ** np.arange(1, steps + 1)) / (1 - momentum)
    moves = 1 + momentum * buffers if options['nesterov'] else buffers
    return float(moves.sum() if lr_factors is None else moves @ lr_factors)


def _effective_steps_in(node: Node, epochs: float | None) -> float:
    steps = node.steps_in(epochs)
    return effective_steps(node.optimizer, steps, node.lr_factors(steps))


def fednova_client(node: Node, options: SgdOptions) -> Steps:
    """Run a FedNova client, which divides its update by its effective number of steps."""
    while node.running:
        task = yield node.receive('task')
        epochs = options.draw_epochs(node)
        trained = yield node.train(task.model, epochs=epochs, reset_optimizer=True)
        steps = _effective_steps_in(node, epochs)
        change = (trained - task.model) / (steps or 1.0)
        node.reply(task, 'update', change=change, steps=steps)
        del task, trained, change


@federated(
    SgdOptions,
    client=fednova_client,
    model_copies='one',
    objective='samples',
    corrects=('unequal_steps',),
)
def fednova(node: Node, options: SgdOptions) -> Steps:
    """FedNova: normalized averaging, so that clients with more local steps do not dominate.

    Each update is divided by its client's effective number of steps, and the average is multiplied
    by the mean of those numbers. This corrects FedAvg's bias only among the clients of one round,
    so some bias remains in small rounds, and the run warns. The local optimizer must be SGD, and a
    rule that trains on the server's data is rejected.

    References
    ----------
    .. [1] Wang et al., "Tackling the Objective Inconsistency Problem in Heterogeneous Federated
       Optimization", NeurIPS 2020.

    Checked against
    ---------------
    paper
        Section 4.1 of arXiv:2007.07481, in a text conversion.
    authors' code
        `JYWa/FedNova` at 47b4e09, `distoptim/FedNova.py`, also with momentum. Its proximal variant
        is not built in.
    """
    server = Server(node, options)
    warn_of_cohort_bias(node, options)
    for _ in node.rounds():
        updates = yield server.collect(model=node.model)
        if updates:
            steps = np.average(
                [update.steps for update in updates], weights=server.weights(updates)
            )
            direction = yield server.average(updates)
            node.apply(direction * float(steps))
        del updates  # or a snapshot and the next round would hold them
