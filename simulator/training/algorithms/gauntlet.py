"""Gauntlet: permissionless training in which a validator rates the peers' contributions."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from math import inf
from typing import Annotated, Any

import numpy as np
from annotated_types import Ge, Gt, Le, Lt

from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.robust.aggregation import problems, unwrap_rules
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training.algorithms.all_reduce import InnerSteps
from bosphorus.simulator.training.algorithms.diloco import SPARSE
from bosphorus.simulator.training.algorithms.gauntlet_relay import Relay
from bosphorus.simulator.training.basics.run_info import RunInfo
from bosphorus.simulator.training.declaration.algorithm import algorithm
from bosphorus.simulator.training.declaration.withholding import WAITS_UNTIL_TIMEOUT
from bosphorus.simulator.training.runtime import Message, Node, Steps, Vector
from bosphorus.simulator.units import Seconds

Count = Annotated[int, Ge(1)]
INITIAL_RATING = 25.0, 25 / 3, 0.0
"""The initial rating of a peer.

It consists of the mean and standard deviation of the peer's skill, as in OpenSkill, and an own-data
score from -1 to 1. That score measures how often the peer's contribution reduces the loss more on
its assigned data than on random data.
"""
NOISE = 25 / 6  # standard deviation of one performance (beta)


def update_ratings(skills: Floats) -> Floats:
    """Update the peers' OpenSkill ratings from one ranking of their contributions.

    *skills* has shape (n, 2) and holds the mean and standard deviation of each peer's skill,
    ordered from first to last place.

    References
    ----------
    .. [1] Weng & Lin, "A Bayesian Approximation Method for Online Ranking", JMLR 12, 2011
       (Plackett-Luce).

    Examples
    --------
    >>> update_ratings(np.array([[25, 25 / 3], [25, 25 / 3]])).round(2)
    array([[27.64,  8.07],
           [22.36,  8.07]])
    """
    means, variances = skills[:, 0], skills[:, 1] ** 2
    scale = np.sqrt((variances + NOISE**2).sum())
    worth = np.exp((means - means.max()) / scale)
    left = worth[::-1].cumsum()[::-1]  # total strength of this and all lower ranks
    chances = np.tril(worth[:, None] / left)  # P(i wins once the best q are removed), q <= i
    moves = variances / scale * (1 - chances.sum(axis=1))
    shrink = (skills[:, 1] / scale) ** 3 * (chances * (1 - chances)).sum(axis=1)
    deviations = np.sqrt(variances * np.maximum(1 - shrink, 1e-4))
    return np.column_stack([means + moves, deviations])


def conservative_skills(ratings: Floats) -> Floats:
    """Return a conservative skill estimate per peer: the mean minus three standard deviations."""
    return np.asarray(ratings[:, 0] - 3 * ratings[:, 1])


def contributor(node: Node, *, inner_steps: InnerSteps = 30) -> Steps:
    """Run a Gauntlet peer, which trains locally and sends its update to the validator."""
    if node.life:
        node.send(node.servers, 'join')  # recovered from a crash
    while node.running:
        task = yield node.receive('model')
        trained = yield node.train(task.model, inner_steps)
        node.reply(task, change=trained - task.model)


class Downloads:
    """Tracks how many bytes of published updates each worker lacks to compute a server's model.

    It applies if workers compress their updates and the server has no `compression_down`.
    Otherwise the server sends its model as usual.
    """

    def __init__(self, server: Node):
        self._server = server
        self._missing = dict.fromkeys(server.workers, inf if server.life else 0.0)
        self._relay = Relay(server)

    def publish(self, updates: Sequence[Message]) -> None:
        """Record that the server has applied *updates*. Each sender already has its own."""
        sizes = {update.source: self._server.relay_bytes(update) for update in updates}
        total = sum(sizes.values())
        self._relay.check_round(total)
        for worker in self._missing:
            self._missing[worker] += total - sizes.get(worker, 0.0) if total < inf else inf

    def confirm(self, worker: int) -> None:
        """Record that *worker* has the server's current model."""
        self._missing[worker] = 0.0

    def forget(self, worker: int) -> None:
        """Record that *worker* has lost its model."""
        self._missing[worker] = inf

    def model_for(self, worker: int) -> Vector:
        """Return the server's model, at the size of the updates that *worker* lacks if smaller."""
        return self._server.relayed_model(self._missing[worker])


def collect_updates(node: Node, downloads: Downloads, timeout: float | None) -> Steps:
    """Request an update from every peer, and return the replies.

    If all peers are offline, this waits for a peer to rejoin.
    """
    while True:
        has_peers = bool(node.online)
        changes = []
        for message in node.arrived('join'):
            downloads.forget(message.source)
        asked = [
            node.start(node.ask(peer, 'model', timeout, model=downloads.model_for(peer)))
            for peer in node.workers
        ]
        for answer in asked:
            change = yield answer
            if change is not None:
                changes.append(change)
                downloads.confirm(change.source)
        if changes or has_peers:
            return changes
        request = yield node.receive('join')
        downloads.forget(request.source)


def evaluate(
    node: Node, ratings: Floats, changes: Sequence[Any], *, samples: int, memory: float
) -> Steps:
    """Measure how much each contribution reduces the loss, and update its sender's rating."""
    loss_reductions: dict[int, float] = {}
    for message in changes:
        models = [node.model, node.model + message.change]
        gains = []
        for batch in (node.samples(samples, of=message), node.samples(samples)):
            before, after = yield node.loss(models, batch)
            gains.append(float(before - after))
        is_finite = np.isfinite(gains).all()  # a huge update can overflow the loss
        loss_reductions[message.number] = gains[0] if is_finite else -np.inf
        own = np.sign(gains[0] - gains[1]) if is_finite else -1.0
        ratings[message.number, 2] = memory * ratings[message.number, 2] + (1 - memory) * own
    if loss_reductions:
        best_first = sorted(loss_reductions, key=lambda peer: -loss_reductions[peer])
        ratings[best_first, :2] = update_ratings(ratings[best_first, :2])


def best_contributions(
    ratings: Floats, changes: Sequence[Any], *, counted: int, guarded: bool
) -> list[Any]:
    """Return the contributions of the peers with the best scores."""
    own = ratings[:, 2]
    scores = conservative_skills(ratings) * (np.abs(own) if guarded else own)
    good = [message for message in changes if not guarded or own[message.number] >= 0]
    best = sorted(good, key=lambda message: -scores[message.number])[:counted]
    return sorted(best, key=lambda message: message.source)


def lower_median(norms: Floats) -> float:
    """Return the median, or the smaller of the two middle values."""
    return float(np.sort(norms)[(len(norms) - 1) // 2])


def _rescaled(message: Message, factor: Any) -> Message:
    """Scale an update. Like a robust rule, this leaves the measured step size alone."""
    change = message.change * factor
    change.steps = message.change.steps
    return message.replace(change=change)


def clip_to_median(node: Node, changes: Sequence[Message]) -> list[Message]:
    """Clip each parameter array of each contribution to the lower median of that array's norms.

    Sparse contributions often leave a small array empty. A limit of 0 would freeze that array, so
    the median norm of the whole contributions is used instead.
    """
    values = np.stack(node.values(message.change for message in changes))
    whole_limit = lower_median(np.linalg.norm(values, axis=1))
    factors = np.ones_like(values)
    for part in node.parameter_slices:
        norms = np.linalg.norm(values[:, part], axis=1)
        limit = lower_median(norms) or whole_limit
        is_long = norms > limit
        factors[is_long, part] = limit / norms[is_long, None]
    return [_rescaled(message, row) for message, row in zip(changes, factors, strict=True)]


def warn_if_rule_needs_norms(aggregation: Choice) -> None:
    """Warn if the aggregation rule relies on the norms that clipping removes."""
    for rule in unwrap_rules(aggregation):
        if rule.properties.selects_by_norm:
            warn(
                f'aggregation: {rule.name} selects updates by their norms, but gauntlet first '
                'clips them to the median norm, so the rule cannot find an attacker. Use a rule '
                'that compares directions, such as `multi_krum`.',
                kind='rule_bypassed',
            )


def check(info: RunInfo, **_: Any) -> Iterator[str]:
    """Yield an error unless the topology has exactly one server, which is the validator."""
    if info.servers != 1:
        yield (
            'gauntlet requires exactly one server (the validator), but the topology has '
            f'{info.servers} servers.'
        )


@algorithm(
    worker=contributor,
    uses={
        'worker': ('receive', 'train', 'send'),
        'server': ('ask', 'receive', 'aggregate', 'apply'),
    },
    steps_option='inner_steps',
    vector_names={'worker': ('change',), 'server': ()},
    check=check,
    **WAITS_UNTIL_TIMEOUT,
    aggregated=lambda info, *, counted, **_: min(counted, info.workers),
    too_few='Increase `counted`.',
    filters_updates=lambda guarded=True, **_: guarded,
    defaults={'compression': SPARSE, 'sparse_average': 'senders'},
    model_copies='one',
    objective='uniform',
    assumes_iid='it selects updates by their loss reduction and clips the larger ones',
    departures={
        'weights': (
            "Ratings use OpenSkill's default noise and no drift, and omit the authors' score for "
            'being in sync. Their noise, `memory` and `tries` change accuracy by 0.5 points, and '
            'seeds by 1.0. Compression departs as in `sparse_loco`.'
        ),
        'traffic': (
            "Updates pass through the validator instead of cloud storage. With 20 peers, a peer's "
            'link makes rounds 5.8 times as long, and the run warns; 20 times that link costs '
            'nothing. A peer downloads the whole model if that is smaller, or after a crash.'
        ),
        'defaults': "`memory` is 0.8 and `tries` is 5. The authors' code uses 0.95 and 20.",
    },
)
def gauntlet(
    node: Node,
    *,
    tries: Count = 5,
    counted: Count = 20,
    samples: Count = 64,
    memory: Annotated[float, Ge(0), Lt(1)] = 0.8,
    late: Annotated[float, Gt(0), Le(1)] = 0.75,
    timeout: Annotated[Seconds, Gt(0)] | None = None,
    guarded: bool = True,
) -> Steps:
    """Gauntlet: rate peers by how much their contributions reduce the loss, and aggregate the best.

    In each round, the validator tests a sample of the contributions on the data assigned to their
    senders and on random data. It ranks them by the loss reduction on the assigned data, and
    updates the peers' skill ratings from that ranking. A peer whose contributions usually reduce
    the loss more on random data is considered to be copying or harmful, and is rejected. A peer's
    score is its skill multiplied by how often it reduces the loss more on its own data. The
    contributions of the best peers are clipped to their median norm, array by array, and
    aggregated. Peers download these compressed contributions, and apply them to their own copies
    of the model.

    Parameters
    ----------
    inner_steps : int
        Local steps per round at each peer (H).
    tries : int
        Number of randomly chosen contributions that are tested per round.
    counted : int
        Maximum number of contributions that are aggregated.
    samples : int
        Number of assigned samples, and of random samples, on which a contribution is tested.
    memory : float
        Decay of the moving average that tracks whether a peer uses its own data.
    late : float
        Factor by which the skill of a peer is multiplied when it is late or sends non-finite
        values.
    timeout : time, optional
        Time to wait for contributions. By default, the validator waits until each peer replies or
        crashes.
    guarded : bool
        Reject peers whose own-data score is negative. Otherwise two negative factors multiply to a
        high score, so the peer that most increases the loss on its own data ranks first. A public
        run was exploited this way.

    References
    ----------
    .. [1] "Covenant-72B", report on a public run of 72B parameters, 2026, arXiv:2603.08163.

    Checked against
    ---------------
    authors' code
        The repository `templar`, except for the ratings.
    """
    warn_if_rule_needs_norms(node.rule)
    ratings = node.memory.setdefault('ratings', np.tile(INITIAL_RATING, (len(node.workers), 1)))
    downloads = Downloads(node)
    for _ in node.rounds():
        changes = yield from collect_updates(node, downloads, timeout)
        if not changes:
            continue
        values = node.values(message.change for message in changes)
        good = [
            message
            for message, value in zip(changes, values, strict=True)
            if np.isfinite(np.linalg.norm(value))
        ]
        failed = np.delete(np.arange(len(ratings)), [message.number for message in good])
        ratings[failed, 0] -= (1 - late) * np.abs(conservative_skills(ratings[failed]))
        tried = [good[place] for place in node.rng('tries').permutation(len(good))[:tries]]
        yield from evaluate(node, ratings, tried, samples=samples, memory=memory)
        best = best_contributions(ratings, good, counted=counted, guarded=guarded)
        for message in good:
            node.metric('counted', float(message in best), of=message.source)
        if best and any(problems(node.rule, len(best))):
            warn(
                f'In some rounds, the validator accepted too few contributions for {node.rule.name}'
                ', so it applied no update. Reduce `f`, or increase `timeout`.',
                kind='empty_rounds',
            )
            best = []
        rejected = [message for message in changes if message not in best]
        node.record_inputs(rejected, 'change', used=False)
        if best:
            update = yield node.aggregate(clip_to_median(node, best))
            node.apply(update)
            downloads.publish(best)
