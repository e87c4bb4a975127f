"""AD-PSGD: peers train without rounds, and average in pairs in the background."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from enum import auto
from typing import Any

from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.registry import ProtocolProperties
from bosphorus.simulator.training.basics.overlays.neighbors import no_spectral_gap
from bosphorus.simulator.training.diagnoses.finished_run import FinishedRun
from bosphorus.simulator.training.diagnoses.untuned import record_default_step
from bosphorus.simulator.training.measurement.tallies import Tally, reads
from bosphorus.simulator.training.runtime import Node, Programs, Steps, Vector

MAX_BACKLOG = 3  # updates that a peer applies during one averaging before it waits
MAX_UPDATES_PER_OFFER = 1.1
MIN_OFFERS = 100  # below which a run without attackers is not judged
MIN_ATTACKED_UPDATES = 50
# Peers of equal speed reject half of the offers, which already weakens a backdoor.
MAX_UPDATES_PER_AVERAGING = 2.5
MAX_ATTACKED_UPDATES_PER_AVERAGING = 1.5


@dataclass
class Backlog:
    """The number of updates that an AD-PSGD peer has applied since its last offer."""

    updates: int = 0
    is_averaging: bool = False
    resume: Callable[[], None] | None = None  # ends the training loop's wait on a full backlog


@dataclass
class PendingOffer:
    """A peer's offer that awaits its reply, with the other peers' offers that wait for it."""

    priority: float
    queued: list[Any] = field(default_factory=list)


class Averaging(Tally):
    """The tallies of AD-PSGD."""

    OFFERS = auto()
    UPDATES = auto()  # that the offers passed on
    COMPLETED = auto()  # offers that were accepted and answered


def active(node: Node) -> Steps:
    """Run the AD-PSGD training loop, and average in the background after each update."""
    node.memory.pop('pending', None)
    record_default_step(node)
    backlog = Backlog()
    while node.running:
        start = node.model
        trained = yield node.train(start)
        node.apply(trained - start)
        node.updated()
        backlog.updates += 1
        if not backlog.is_averaging:
            node.start(make_offers(node, backlog))
        if backlog.updates >= MAX_BACKLOG:
            pause = node.receive('averaging')  # traces show it as idle time
            backlog.resume = pause.finish
            yield pause


def make_offers(node: Node, backlog: Backlog) -> Steps:
    """Average with one random neighbor after another, as long as the peer has new updates."""
    backlog.is_averaging = True
    while backlog.updates:
        node.tally(Averaging.OFFERS)
        node.tally(Averaging.UPDATES, backlog.updates)
        backlog.updates = 0
        if (resume := backlog.resume) is not None:
            backlog.resume = None
            resume()
        if not node.neighbors:
            break
        neighbor = node.one_of(node.neighbors)
        priority = node.draw()  # a fixed order, as by ID, would reject the same peers every time
        node.memory['pending'] = PendingOffer(priority)
        own = node.model
        answer = yield node.ask(neighbor, 'offer', model=own, priority=priority)
        if answer is not None:
            node.metric('offer_rejected', float(answer.model is None), listed=False)
        if answer is not None and answer.model is not None:
            node.tally(Averaging.COMPLETED)
            node.record_inputs([answer], 'model')
            node.model = averaged(node, own, answer)
        for offer in node.memory.pop('pending').queued:
            average(node, offer)
    backlog.is_averaging = False


def averaged(node: Node, offered: Vector, answer: Any) -> Vector:
    """Return the peer's model after a neighbor has answered its offer of the model *offered*."""
    if answer.kind == 'offer':
        return node.model + shift_toward(node, offered, answer.model)
    if node.model is offered:
        return answer.model  # type: ignore[no-any-return]
    meanwhile = node.model - offered  # its own updates, and averagings that were undone
    return answer.model + meanwhile  # type: ignore[no-any-return]


def shift_toward(node: Node, sent: Vector, received: Vector) -> Vector:
    """Return a peer's half of a compressed averaging. Its neighbor's half is the negative."""
    return (received - node.public_copy(sent, 'offer')).blended() * (0.5 * node.consensus_step)


def passive(node: Node) -> Steps:
    """Respond to AD-PSGD averaging requests from other peers.

    While the peer awaits a reply, it queues offers with a higher priority than its own, and
    rejects the others. Priorities fall along every chain of waiting peers, so none forms a cycle.
    """
    while node.running:
        offer = yield node.receive('offer')
        pending = node.memory.get('pending')
        if pending is None:
            average(node, offer)
        elif offer.priority > pending.priority:
            pending.queued.append(offer)
        else:
            node.reply(offer, 'rejection', model=None)


def average(node: Node, offer: Any) -> None:
    """Average the peer's model with a neighbor's model, and reply with the result.

    A compressed average would not arrive intact, so the reply is then a counteroffer of the peer's
    own model. The averaging is undone if the reply is lost.
    """
    node.record_inputs([offer], 'model')
    own = node.model

    def undo(_: Any) -> None:
        node.model = node.model + (own - middle).blended()

    if node.kept_fraction < 1 and not node.precedes_compression(max(node.round, offer.round)):
        node.reply(offer, 'offer', lost=undo, model=own)
        node.model = middle = own + shift_toward(node, own, offer.model)
    else:
        node.model = middle = (offer.model + own) * 0.5
        node.reply(offer, lost=undo, model=middle)


@reads(Averaging)
def warn_of_rare_averaging(run: FinishedRun, /, **_: Any) -> None:
    """Warn if peers averaged less often than they trained, under attack or on non-IID data."""
    updates, offers = run.tallies[Averaging.UPDATES], run.tallies[Averaging.OFFERS]
    ratio = updates / max(1, run.tallies[Averaging.COMPLETED])
    is_slow = updates > MAX_UPDATES_PER_OFFER * offers
    effects = []
    if offers >= MIN_OFFERS and (is_slow or ratio > MAX_UPDATES_PER_AVERAGING) and run.is_non_iid:
        effects.append('lowers the accuracy per round on their non-IID data')
    is_attacked = run.info.byzantine and not run.timing_only and updates >= MIN_ATTACKED_UPDATES
    if is_attacked and ratio > MAX_ATTACKED_UPDATES_PER_AVERAGING:
        effects.append('slows the spread of poisoned updates, which can weaken an attack')
    if not effects:
        return
    cause = 'Averaging took longer than a step' if is_slow else 'Many offers were not accepted'
    warn(
        f'{cause}, so peers averaged once per {ratio:.1f} updates, where AD-PSGD assumes once per '
        f'update. This {" and ".join(effects)}. Use `dpsgd`, or make steps much longer than an '
        'exchange (`batch_size`, `cluster.device.speed`) and vary their times with '
        '`cluster.stragglers: {lognormal: {sigma: 0.1}}`.',
        kind='assumption_violated',
    )


@ProtocolProperties(
    uses=('train', 'neighbors', 'ask', 'receive', 'send', 'apply'),
    spectral_gap=no_spectral_gap,
    pair_weights={'offer': 0.5, 'model': 1.0},  # a reply holds the average, which is adopted
    diagnose=warn_of_rare_averaging,
    without={'aggregation': 'always averages pairs of peers'},
    departures={
        'order': (
            'The paper avoids deadlock with a bipartite graph of active and passive peers. Here '
            'every peer makes offers, on any graph. A busy peer queues an offer, or rejects it '
            'after the upload. Among eight equal peers whose averaging is slower than a step, '
            'about 60 % of the offers are rejected. The report gives that fraction with the '
            'traffic. On a non-IID ring with stragglers, the bipartite scheme takes the same time, '
            'sends 44 % less and loses 2.7 points, within the spread of seeds.'
        ),
        'traffic': (
            "A peer makes one offer per update, as in the paper's algorithm 1. If averaging is "
            'slower than a step, it makes one per two or three updates. On a non-IID ring, that '
            'loses 19 points in 100 rounds, with a third of the time and traffic. From 100 '
            'exchanges on, a non-IID run warns above 1.1 updates per offer or 2.5 per completed '
            'averaging. An attacked run warns above 1.5 updates per completed averaging.'
        ),
    },
)
def pairwise() -> Programs:
    """AD-PSGD: asynchronously average with one random neighbor after each gradient.

    A peer applies a gradient and offers its model to a random neighbor, which replies with the
    average of the two. Both adopt the average, and keep the updates that they have applied since.
    Meanwhile the peer computes its next gradient. It waits only if it has finished three gradients
    during one averaging.

    Averaging is atomic: a peer that awaits a reply does not average with any other. To avoid
    deadlock, each offer carries a random priority of 8 bytes. A waiting peer queues the offers with
    a higher priority than its own, and rejects the others. If a reply is lost, the averaging is
    undone. The sum of all models therefore changes only by gradients.

    A rejected offer has already been uploaded, because asking first would add a round trip to every
    averaging. The summary gives the rejected fraction as `mean_offer_rejected`.

    With compression, the two peers exchange their public copies and move toward each other as in
    `choco`, with its default consensus step size.

    References
    ----------
    .. [1] Boyd et al., "Randomized Gossip Algorithms", IEEE Transactions on Information Theory
       52(6), 2006.
    .. [2] Lian et al., "Asynchronous Decentralized Parallel Stochastic Gradient Descent", ICML
       2018, arXiv:1710.06952.

    Checked against
    ---------------
    third party
        `facebookresearch/stochastic_gradient_push` at e682064, `ad_psgd.py`. It also averages while
        it computes, but does so continuously. Neither the papers' full text nor their authors' code
        for pairs was found.
    """
    return Programs((active, passive))
