"""Secure aggregation: its four stages, its dropouts and its quantization.

Masks cancel in the sum, so none is generated, and there is no cryptography. The simulation gives
the protocol's time, traffic and rounding error, and proves nothing about security.

References
----------
.. [1] Bonawitz et al., "Practical Secure Aggregation for Privacy-Preserving Machine Learning",
   CCS 2017.
.. [2] Bell et al., "Secure Single-Server Aggregation with (Poly)Logarithmic Overhead", CCS 2020.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass
from functools import partial
from math import ceil, sqrt

import numpy as np

from bosphorus.simulator.diagnostics.errors import ScenarioError
from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.training.algorithms.federated.client import Workload
from bosphorus.simulator.training.algorithms.federated.options import RoundOptions
from bosphorus.simulator.training.algorithms.federated.round_checks import Rounds
from bosphorus.simulator.training.algorithms.federated.secure_settings import (
    DEFAULT_LEVELS,
    MIN_THRESHOLD,
    SecureAggregation,
    SecureCosts,
    Traffic,
)
from bosphorus.simulator.training.algorithms.federated.server import Replies, Server, Task
from bosphorus.simulator.training.basics.journal import marks
from bosphorus.simulator.training.runtime import Message, Node, Steps, Vector
from bosphorus.simulator.training.runtime.node import is_byzantine

REPLIES = {'setup': 'public_keys', 'share_keys': 'key_shares', 'unmask': 'unmask_shares'}
"""The kind of the reply to each request of stages 1, 2 and 4."""
FLOWER_MAX_WEIGHT = 1000  # the number of samples that Flower maps to a factor of 1
MAX_MEASURED_SHARES = 31
MAX_CLIPPED_FRACTION = 0.01  # of an update's L2 norm
MAX_ROUNDING_FRACTION = 0.5  # of the root mean square of an update
NEGLIGIBLE_ROUNDING = 1e-4  # per entry; the updates of a converged model fall below any error


def answer_key_requests(node: Node) -> Steps:
    """Run a client's side of the three stages that exchange keys."""
    while node.running:
        request = yield node.receive(*REPLIES)
        yield node.occupy(request.workload.seconds, request.kind)
        node.reply_with_size(request, REPLIES[request.kind], request.workload.size)


@dataclass
class Cohort:
    """The clients of one round, on a ring on which each has *shares* - 1 neighbors.

    Attributes
    ----------
    active : dict of int to int
        The clients that have not dropped out, each with its `Node.life` when it was selected.
    """

    ring: Sequence[int]
    shares: int
    threshold: int
    active: dict[int, int]

    @property
    def active_shares(self) -> float:
        """The mean number of active clients in a neighborhood."""
        return self.shares * len(self.active) / len(self.ring)

    def keep(self, clients: Collection[int]) -> None:
        """Drop all other clients."""
        self.active = {client: life for client, life in self.active.items() if client in clients}

    def can_recover_keys(self) -> bool:
        """Return whether every neighborhood has at least `threshold` active clients."""
        is_active = [client in self.active for client in self.ring]
        wrapped = is_active + is_active[: self.shares - 1]
        counts = np.convolve(wrapped, np.ones(self.shares, int), 'valid')
        return bool(counts.min() >= self.threshold)


class SecureServer(Server):
    """A `Server` that learns only the sum of a round's updates.

    Parameters
    ----------
    like : Vector
        A template with the dimension of an update. It has running statistics if updates carry them.
    """

    def __init__(
        self, node: Node, options: RoundOptions, settings: SecureAggregation, like: Vector
    ):
        super().__init__(node, options)
        self._settings = settings
        scale = node.info.scale
        statistics = scale.statistics if like.has_statistics else 0.0
        self._entries = round(len(like) * (scale.parameters + statistics))
        self._modulus = 0  # of the current round
        if like.has_statistics and settings.levels < DEFAULT_LEVELS:
            warn(
                'secure_aggregation: Batch-norm statistics are averaged without rounding, so the '
                'accuracy omits a part of the error of few `levels`. Use the default `levels`, or '
                'a model without batch normalization.',
                kind='assumption_violated',
            )

    def average(self, updates: Sequence[Message], name: str = 'change') -> Steps:
        """Return the weighted mean of the updates after clipping and rounding."""
        node = self._node
        exact = yield super().average(updates, name)  # it shows the weights to attacks
        weights = np.array(self.weights(updates) or [1] * len(updates), float)
        as_in_flower = self._settings.encoding == 'flower' and self._options.weighting == 'samples'
        factors = weights / max(weights.max(), FLOWER_MAX_WEIGHT if as_in_flower else 0)
        is_honest = [not is_byzantine(node, update.source) for update in updates]
        rng = node.rng('secure rounding')
        mean = partial(quantized_mean, self._settings, self._modulus, factors, is_honest, rng)
        changes = [getattr(update, name) for update in updates]
        marks.marked(mean, marks.Drawing(rng))
        return exact.graph.derive(mean, *changes, like=exact, pure=False)

    @property
    def _min_available(self) -> int:
        threshold = self._settings.threshold
        needed = threshold if isinstance(threshold, int) else MIN_THRESHOLD
        return max(self._options.min_clients, needed)

    def _train(self, selected: Sequence[int], task: Task) -> Steps:
        """Run the four stages. There are no updates if too many clients drop out of any."""
        if not selected:
            return Replies([], by_deadline=False)
        cohort = self._form_cohort(selected)
        traffic = self._settings.traffic
        costs = self._settings.costs
        sharing = costs.sharing_seconds(cohort.shares, cohort.threshold)
        for stage, kind, seconds in ((1, 'setup', costs.client_setup), (2, 'share_keys', sharing)):
            asked = self._request(cohort, kind, traffic(stage, cohort.active_shares), seconds)
            replies = yield self._wait_for(asked, len(asked))
            self.pool.record('lost', self._keep_repliers(cohort, replies))
            if not cohort.can_recover_keys():
                return self._abandon([*cohort.active], by_deadline=replies.by_deadline)

        masked = len(cohort.active)
        updates = yield self._collect_masked(cohort, task)
        if len(updates.messages) < self._options.min_clients:
            return updates
        senders = [update.source for update in updates.messages]
        if not cohort.can_recover_keys():
            return self._abandon(senders, by_deadline=updates.by_deadline)

        dropped = masked - len(senders)
        dropped_neighbors = cohort.shares * dropped / len(selected)
        asked = self._request(cohort, 'unmask', traffic(4, cohort.shares, dropped_neighbors))
        replies = yield self._wait_for(asked, len(asked), records_missing=False)
        cohort.keep({reply.source for reply in replies.messages})
        if not cohort.can_recover_keys():
            return self._abandon(senders, by_deadline=replies.by_deadline)
        seconds = costs.unmasking_seconds(cohort.shares, self._entries, len(senders), dropped)
        yield self._node.occupy(seconds, 'unmask', 'aggregate')
        return updates

    def _form_cohort(self, selected: Sequence[int]) -> Cohort:
        settings = self._settings
        if message := settings.overflow(len(selected)):  # a sampler may select more than planned
            raise ScenarioError(f'secure_aggregation: {message}')
        self._modulus = settings.modulus_for(len(selected))
        shares = settings.share_count(len(selected))
        if shares > MAX_MEASURED_SHARES and settings.costs == SecureCosts():
            warn(
                'secure_aggregation: The default computation times were measured for at most '
                f'{MAX_MEASURED_SHARES} shares, and are extrapolated. Set `costs` to your own '
                'measurements, or reduce `shares`.',
                kind='approximate_costs',
            )
        threshold = settings.threshold_count(shares, self._options.over_selection)
        ring = self._node.rng('secure neighbors').permutation(selected).tolist()
        lives = {client: self._node.life_of(client) for client in selected}
        return Cohort(ring, shares, threshold, lives)

    def _request(
        self, cohort: Cohort, kind: str, traffic: Traffic, seconds: float = 0.0
    ) -> list[int]:
        """Start a stage that exchanges keys, and return the clients that take part."""
        asked = [*cohort.active]
        workload = Workload(seconds, traffic.up)
        self.pool.request(asked, kind, REPLIES[kind], traffic.down, workload=workload)
        return asked

    def _collect_masked(self, cohort: Cohort, task: Task) -> Steps:
        """Run stage 3, in which the clients train and send their masked updates."""
        settings = self._settings
        down, up = settings.traffic(3, cohort.active_shares)
        size = up + ceil(self._entries * settings.entry_bits(len(cohort.ring)) / 8)
        masking = Workload(settings.costs.masking_seconds(cohort.shares, self._entries), size)
        masked_task = task._replace(content=task.content | {'masking': masking}, size=down)
        updates = yield super()._train([*cohort.active], masked_task)
        self._keep_repliers(cohort, updates)
        return updates

    def _keep_repliers(self, cohort: Cohort, replies: Replies) -> list[int]:
        """Drop the clients that did not reply, or have lost their keys in a crash since.

        Returns the latter.
        """
        cohort.keep({reply.source for reply in replies.messages})
        restarted = [
            client for client, life in cohort.active.items() if self._node.life_of(client) != life
        ]
        cohort.keep(cohort.active.keys() - restarted)
        return restarted

    def _abandon(self, clients: Sequence[int], *, by_deadline: bool) -> Replies:
        """End a round whose sum cannot be unmasked, in which *clients* took part in vain."""
        self._node.tally(Rounds.BELOW_THRESHOLD)
        self.pool.record('late', clients)
        return Replies([], by_deadline)


def quantized_mean(
    settings: SecureAggregation,
    modulus: int,
    factors: Floats,
    is_honest: Sequence[bool],
    rng: np.random.Generator,
    *changes: Floats,
) -> Floats:
    """Return the weighted mean that the server decodes from the sum of the quantized *changes*.

    The server cannot check a masked update. A Byzantine client therefore does not clip, and can
    make the sum wrap around.
    """
    limit = settings.clipping_range
    step = 2 * limit / settings.top_level
    total = np.zeros(len(changes[0]))  # integers are exact in float64, which also keeps NaN
    magnitude = 0.0
    for change, factor, clips in zip(changes, factors, is_honest, strict=True):
        weighted = factor * change.astype(np.float64)
        if clips:
            weighted = _clip(weighted, limit)
        magnitude += sqrt(np.square(weighted).mean())
        total += np.floor((weighted + limit) / step + rng.random(len(change)))
    # Stochastic rounding has a mean variance of step^2 / 6 per update.
    _check_rounding(settings, step * sqrt(len(changes) / 6), magnitude, factors.sum())
    decoded = total % modulus * step - len(changes) * limit
    return np.asarray(decoded / factors.sum(), np.float32)


def _check_rounding(
    settings: SecureAggregation, error: float, magnitude: float, weight: float
) -> None:
    """Warn if the rounding *error* of a sum rivals the *magnitude* of its weighted updates."""
    if error > max(MAX_ROUNDING_FRACTION * magnitude, NEGLIGIBLE_ROUNDING * weight):
        warn(
            f'secure_aggregation: With {settings.levels:,} levels for a range of '
            f'±{settings.clipping_range:g}, the rounding error exceeded half the size of the '
            'updates, which can ruin the model. Reduce `clipping_range`, or increase `levels`.',
            kind='limit_reached',
        )


def _clip(update: Floats, limit: float) -> Floats:
    clipped = update.clip(-limit, limit)
    if np.linalg.norm(update - clipped) > MAX_CLIPPED_FRACTION * np.linalg.norm(clipped):
        warn(
            f'secure_aggregation: Updates had entries beyond {limit:g} and were clipped, which '
            'biases the mean. Increase `clipping_range`, or reduce the learning rate.',
            kind='limit_reached',
        )
    return np.asarray(clipped)
