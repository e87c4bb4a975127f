"""The baselines of federated learning: every client alone, and all data on one device."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import wraps
from math import ceil
from typing import Any

from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.registry import TrainingProperties
from bosphorus.simulator.training.algorithms.federated.options import (
    ClientOptions,
    CountOrFraction,
    EpochsOrDistribution,
)
from bosphorus.simulator.training.basics.adversary import Adversary, Role
from bosphorus.simulator.training.basics.options import client_count
from bosphorus.simulator.training.basics.run_info import RunInfo
from bosphorus.simulator.training.declaration.algorithm import Algorithm
from bosphorus.simulator.training.runtime import Node, Steps
from bosphorus.simulator.training.runtime.execution.programs import Program, Programs
from bosphorus.simulator.training.runtime.node import (
    experiment_of,
    pool_client_data,
    wait_for_round,
)

WITHOUT = {
    'worker_momentum': 'No updates are sent. Use the momentum of the optimizer.',
    'compression_down': 'No models are sent.',
}
# A study can run the baselines under the attack of any other algorithm.
ATTACKERS = Role(
    'worker',
    acts_on=('values', 'data', 'time'),
    tries_rule=True,
    has_receiver=True,
    tells_apart=True,
    has_deadline=True,
    is_member=False,
    names=None,
    is_known=False,
)


def _resolve(*, local_epochs: Any, **shared: Any) -> dict[str, Any]:
    return {
        'local_epochs': ClientOptions(local_epochs=local_epochs).defaults(shared)['local_epochs']
    }


def _validate(*, local_epochs: Any, **shared: Any) -> None:
    ClientOptions(local_epochs=local_epochs).validate(shared)


def _baseline(layout: dict[str, Any], **properties: Any) -> Callable[[Program], Algorithm]:
    """Return a decorator for an algorithm that sends nothing, but has per-client results.

    *layout* holds arguments of `Programs`.
    """
    declared = TrainingProperties(
        federated=True,
        defaults={'local_steps': None},
        without=WITHOUT,
        resolve=_resolve,
        valid=_validate,
        roles=lambda **_: dict.fromkeys(('workers', 'peers', 'ranks'), ATTACKERS),
        **properties,
    )

    def decorate(main: Program) -> Algorithm:
        @wraps(main)
        def build(_: int = 0, **options: Any) -> Programs:
            return Programs(main, options=options, returns='nothing', saves_model=True, **layout)

        programs = build()
        return Algorithm(build, [main], declared, programs.calls, programs)

    return decorate


@_baseline({'uses': ('train',), 'scored': 'personal'}, objective='none')
def local(node: Node, *, local_epochs: EpochsOrDistribution | None = None) -> Steps:
    """Local training: each client trains its own model on its own data, without any traffic.

    The clients' models are evaluated as personal models. A round ends when every online client has
    trained. Models survive crashes, and the optimizer state carries over between rounds. The
    stored model is the average of the online clients' models. Byzantine clients are not evaluated.

    Parameters
    ----------
    local_epochs : float or distribution, optional
        Number of shuffled passes that a client makes over its data per round. The default is 1,
        unless `local_steps` is set.

    References
    ----------
    .. [1] Li et al., "Ditto: Fair and Robust Federated Learning Through Personalization", ICML
       2021.

    Checked against
    ---------------
    authors' code
        `litian96/ditto` at 00c1837, `flearn/trainers_MTL/ditto.py`, whose personal models train
        alone if lambda is 0. There, only a round's sampled clients train.
    """
    options = ClientOptions(local_epochs=local_epochs)
    node.personal_model = node.model
    completed = experiment_of(node).scoreboard.rounds
    node.round = max(node.round, completed + 1)  # it skips the rounds that it missed in a crash
    for round_ in node.rounds():
        yield wait_for_round(node, round_ - 1)
        if node.running:
            trained = yield node.train(node.model, epochs=options.draw_epochs(node))
            node.model = node.personal_model = trained


def _idle(node: Node) -> Steps:
    while node.running:
        yield node.receive('task')


def _check_cohort(info: RunInfo, *, clients_per_round: float, **_: Any) -> Iterator[str]:
    if (count := client_count(clients_per_round, info.workers)) > info.workers:
        yield (
            f'`clients_per_round` must be at most the number of clients ({info.workers}), found '
            f'{count}. Reduce it or specify a percentage.'
        )


@_baseline(
    {
        'worker': _idle,
        'uses': {'worker': ('receive',), 'server': ('train',)},
        'one_server': True,
    },
    check=_check_cohort,
    model_copies='one',
    objective='samples',
    corrects=('unequal_steps',),
)
def centralized(
    node: Node,
    *,
    local_epochs: EpochsOrDistribution | None = None,
    clients_per_round: CountOrFraction = 1.0,
) -> Steps:
    """Centralized training: one device trains on the pooled data of all clients, without traffic.

    A round has as many samples as FedAvg's clients would process on average with the same options.
    The device is the first server, or the first client if there is no server. It uses the batch
    size of the first client. Its model survives crashes, and its optimizer state carries over
    between rounds. The pooled data includes poisoned samples, and collecting it takes no time.
    Attacks that leave the data unchanged have no effect, and the run warns.

    Parameters
    ----------
    local_epochs : float or distribution, optional
        Number of passes that each client would make over its data per round. The default is 1,
        unless `local_steps` is set.
    clients_per_round : int or percentage
        Number of clients whose work makes up a round, such as 10 or 5%. The default is all clients.

    References
    ----------
    .. [1] McMahan et al., "Communication-Efficient Learning of Deep Networks from Decentralized
       Data", AISTATS 2017.

    Checked against
    ---------------
    paper
        The baseline of the CIFAR-10 experiments, which is SGD on the whole training set. The paper
        counts each batch as a round.
    """
    options = ClientOptions(local_epochs=local_epochs)
    experiment = experiment_of(node)
    board = experiment.scoreboard
    _warn_of_attacks_on_messages(experiment.adversary)
    fraction = client_count(clients_per_round, len(node.workers)) / len(node.workers)
    clients = [*zip(node.shard_sizes.tolist(), node.batch_sizes.tolist(), strict=True)]
    plan = experiment.round_plan  # this node's local steps are those of all clients together
    participation = fraction if plan.local_epochs else 1 / len(clients)
    experiment.round_plan = plan._replace(participation=participation)
    planned = float(board.samples)  # it is not 0 after a crash
    for round_ in node.rounds():
        work = fraction * sum(_client_samples(node, options, *client) for client in clients)
        planned += work
        if round_ == 1 or experiment.adversary:  # an attack on the data can start or end
            pool_client_data(node, max_batch_size=node.disk.setdefault('first work', ceil(work)))
        # A round ends with a whole batch, so the next one makes up for the surplus.
        passes, samples = divmod(max(1, round(planned - board.samples)), node.num_samples)
        epochs = passes + ceil(samples / node.batch_size) / node.steps_per_epoch
        node.model = yield node.train(node.model, epochs=epochs)


def _warn_of_attacks_on_messages(adversary: Adversary) -> None:
    for role, attackers in adversary.by_role.items():
        for attack in attackers.attacks:
            if not attack.properties.changes('data'):
                warn(
                    f'adversary.{role}: Centralized training receives no updates, so its model is '
                    f'that of a run without {attack.name}. Only attacks on the data, such as '
                    '`label_flip`, affect it.',
                    kind='ineffective_attack',
                )


def _client_samples(node: Node, options: ClientOptions, size: int, batch_size: int) -> int:
    """Return the samples that a client with *size* samples would process in the current round."""
    epochs = options.draw_epochs(node)
    if epochs is None:
        return node.steps * batch_size
    steps_per_epoch = ceil(size / batch_size)
    passes, steps = divmod(max(1, ceil(round(epochs * steps_per_epoch, 9))), steps_per_epoch)
    return passes * size + steps * batch_size
