"""BTARD: Byzantine-tolerant all-reduce without a trusted server."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from functools import partial
from typing import Annotated, Any

import numpy as np
from annotated_types import Ge, Gt

from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.registry.message_load import MessageLoad
from bosphorus.simulator.robust.aggregation import clean_vectors
from bosphorus.simulator.training.basics.prediction.exchange_load import scatter_traffic
from bosphorus.simulator.training.basics.prediction.tcp_time import Traffic
from bosphorus.simulator.training.basics.run_info import ELEMENT, RunInfo
from bosphorus.simulator.training.declaration.algorithm import algorithm
from bosphorus.simulator.training.runtime import Message, Node, Steps, Vector, joined

HASH_BYTES = 32  # SHA-256
PRODUCT_BYTES = 8  # one projection onto the random vector
MAX_ITERATIONS = 10_000  # iteration limit of centered clipping
PRECISION = 1e-6  # of its fixed point, relative to a radius below 1


def centered_clip(radius: float, *parts: Floats) -> Floats:
    """Aggregate gradient slices with centered clipping.

    The result is the fixed point of v <- v + mean_i min(1, radius / |g_i - v|) (g_i - v). That
    iteration moves by at most *radius* per step, so the fixed point is found as in Weiszfeld's
    algorithm: starting at the coordinate-wise median, take the mean weighted by the clipping
    factors.

    Examples
    --------
    >>> centered_clip(1.0, *np.float32([[0.0], [0.2], [0.1], [50.0]])).round(3)
    array([0.433], dtype=float32)
    """
    vectors = clean_vectors(parts).astype(np.float64)
    center = np.median(vectors, axis=0)
    for _ in range(MAX_ITERATIONS):
        differences = vectors - center
        factors = radius / np.maximum(np.linalg.norm(differences, axis=1), radius)
        clipped = factors @ differences / len(vectors)
        center += clipped / factors.mean()
        if not np.linalg.norm(clipped) > PRECISION * min(1.0, radius):
            break
    else:
        warn(
            f'Centered clipping did not converge within {MAX_ITERATIONS:,} iterations, so some '
            'aggregates are approximate. Increase `radius`.',
            kind='limit_reached',
        )
    return center.astype(np.float32)


def verified_aggregate(centers: Sequence[Message], forgers: Collection[int]) -> Vector:
    """Join the published slices of the aggregate, with zeros for those of the *forgers*."""
    slices = []
    for message in centers:
        center = message.centre
        if message.source in forgers:
            center = center.put(slice(0, len(center)), 0.0)
        slices.append(center)
    return joined(slices)


def checks(peers: Sequence[int], validators: int, rng: np.random.Generator) -> dict[int, int]:
    """Select random validators, and map each validator to the peer that it checks.

    Examples
    --------
    >>> checks(range(5), 2, np.random.default_rng(0))
    {2: 1, 4: 0}
    """
    shuffled = rng.permutation(peers).tolist()
    count = min(validators, len(peers) // 2)
    return dict(zip(shuffled[:count], reversed(shuffled), strict=False))


def validate(node: Node, message: Message | None) -> Steps:
    """Recompute a peer's gradient slice, and return a list with that peer if it was forged."""
    if message is None or node.byzantine:
        return []
    expected = yield node.recompute(message)
    is_honest = np.allclose(message.part.value, expected.value, atol=1e-6)
    return [] if is_honest else [message.source]


def warn_of_honest_ban(node: Node) -> None:
    """Warn if a peer that must leave the run is honest, which only a timeout can cause."""
    if not node.byzantine:
        warn(
            'btard excluded honest peers for the rest of the run, because gradient slices were '
            'lost or missed the `timeout`. Increase `timeout` beyond the longest delay, including '
            'retransmissions.',
            kind='short_timeout',
        )


def check(info: RunInfo, *, validators: int, **_: Any) -> Iterator[str]:
    """Yield an error if there are fewer than two workers per validator."""
    if 2 * validators > info.workers:
        yield (
            f'`validators: {validators}` requires at least {2 * validators} workers, found '
            f'{info.workers}. Reduce `validators` or add workers.'
        )


def traffic(info: RunInfo, **_: Any) -> Iterator[Traffic]:
    """Yield the steps of a round: the hashes, the slices, their centers and the verdicts."""
    if info.parameters is None or info.workers < 2:
        return
    peers = np.array(info.hosts)
    slice_bytes = info.parameters * ELEMENT * info.scale.bytes / len(peers)

    def all_gather(size: float) -> Traffic:
        return Traffic(len(peers) - 1, peers, np.roll(peers, -1), np.full(len(peers), size))

    yield all_gather(HASH_BYTES * len(peers))
    yield scatter_traffic(info, slice_bytes)
    yield all_gather(slice_bytes)
    yield all_gather(PRODUCT_BYTES * len(peers))


def message_load(info: RunInfo, _predicted: float, **_: Any) -> MessageLoad:
    """Return the load of one slice per pair of peers and three all-gathers per round."""
    slices = info.workers * (info.workers - 1) * (info.rounds or 0)
    return MessageLoad(point_to_point=slices, collective=3 * slices)


@algorithm(
    uses=('contribution', 'all_gather', 'send', 'collect', 'recompute', 'apply'),
    vector_names={'worker': ('part', 'centre')},
    check=check,
    traffic=traffic,
    message_load=message_load,
    without={
        'aggregation': (
            'btard always uses centered clipping, because its verification holds only for '
            'that rule.'
        ),
        'compression': (
            'btard does not support compression, because validators compare the received '
            'gradients with exact recomputations.'
        ),
    },
    objective='uniform',
    departures={
        'update': (
            'The slice of an aggregator that fails verification is discarded, which loses 1 / n of '
            "one step per ban. No attack lies about its projections, so the paper's third "
            'verification would never apply.'
        ),
        'traffic': (
            'Validators still aggregate a slice, which adds 1 % with one among eight peers. '
            'Signatures, published norms and shared random numbers cost nothing; they would add '
            '0.1 % with a million parameters and 16 peers.'
        ),
    },
)
def btard(
    node: Node, *, radius: Annotated[float, Gt(0)] = 1.0, validators: Annotated[int, Ge(0)] = 1
) -> Steps:
    """BTARD: Byzantine-tolerant all-reduce with centered clipping and random validators.

    Peers first publish the hashes of their gradient slices, so that they cannot change them later.
    Peer j receives slice j of every gradient and returns the clipped mean. The clipped differences
    from that mean, projected onto a random vector, must sum to 0; otherwise the aggregator has
    cheated: it is banned, and its slice is left out of the step. Random validators compute no
    gradient of their own. They recompute another peer's gradient of the previous step from the
    public seed of its batch, and a mismatch leads to a ban. Byzantine validators never accuse a
    peer. A slice that misses the `timeout` also gets its sender banned. The run warns if that
    sender is honest.

    The implementation makes two simplifications that do not affect the traffic. A validator
    compares only the slice that it received itself. The projections sum to 0 only for the true
    clipped mean, so a published slice is compared with that mean directly.

    Parameters
    ----------
    radius : float
        Clipping radius of a slice (tau). A large radius gives the mean.
    validators : int
        Number of validators per step. Each checks one other peer instead of training.

    References
    ----------
    .. [1] Gorbunov, Borzunov, Diskin & Ryabinin, "Secure Distributed Training at Scale", ICML
       2022, arXiv:2106.11257.

    Checked against
    ---------------
    authors' code
        For the aggregate. The verification and its order were not compared with the paper's text.
    """
    previous: dict[int, Message] = {}  # the slices of the previous step, by sender
    for _ in node.rounds():
        peers = node.members
        if node.id not in peers:
            return
        candidates = [peer for peer in node.memory.get('senders', ()) if peer in peers]
        suspects = checks(candidates, validators, node.common_rng('validators'))
        senders = [peer for peer in peers if peer not in suspects]
        if node.id in suspects:
            banned = yield from validate(node, previous.get(suspects[node.id]))
            yield node.all_gather(hashes=bytes(HASH_BYTES * len(peers)))
        else:
            banned = []
            own = yield node.contribution(node.model)
            yield node.all_gather(hashes=bytes(HASH_BYTES * len(peers)))
            for peer, part in zip(peers, node.parts(len(peers)), strict=True):
                node.send(peer, 'part', part=own[part])
        messages = yield node.collect('part', senders=senders)
        if not messages:  # a validator that has timed out on all peers
            warn_of_honest_ban(node)
            return
        previous = {message.source: message for message in messages}
        node.record_inputs(messages, rule='builtin:centered_clipping')
        parts = [message.part for message in messages]
        flops = 6.0 * len(parts) * len(parts[0]) * 10  # about ten iterations of clipping
        center = yield node.compute(partial(centered_clip, radius), *parts, flops=flops, pure=True)
        center.combine_statistics(partial(centered_clip, radius), parts)
        center.steps = sum(part.steps for part in parts) / len(parts)  # as for any robust rule
        centers = yield node.all_gather(centre=center)  # `adversary.vectors` uses this name

        published = next(message.centre for message in centers if message.source == node.id)
        silent = [peer for peer in senders if peer not in previous]
        banned += silent
        has_cheated = not np.array_equal(published.value, center.value)
        if has_cheated or (node.byzantine and silent):  # an attacker did not wait for them
            banned = [node.id]
        accused = np.array(banned, np.int64).tobytes()
        verdicts = yield node.all_gather(
            accused=accused, products=bytes(PRODUCT_BYTES * len(peers))
        )
        accusations = {
            verdict.source: np.frombuffer(verdict.accused, np.int64).tolist()
            for verdict in verdicts
        }
        # A failed verification appears as the aggregator's accusation of itself.
        forgers = {peer for peer, named in accusations.items() if peer in named}
        node.apply(verified_aggregate(centers, forgers))
        node.memory['senders'] = senders
        for peer in sorted(set[int]().union(*accusations.values())):
            if peer == node.id:
                warn_of_honest_ban(node)
            node.exclude(peer)
            if node.id == peers[0]:
                node.metric('ban', node.round, of=peer)
