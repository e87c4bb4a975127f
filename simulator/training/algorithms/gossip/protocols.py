"""Gossip protocols: which peers exchange models, and when.

Most protocols run in rounds. In `push`, `pull` and `push_pull`, models perform random walks between
peers. Start with `mix_in_rounds`, which is the loop of `dpsgd` and `choco`.
"""

from __future__ import annotations

import inspect
from collections.abc import Callable
from functools import partial
from math import ceil, log2
from typing import Annotated, Any, Literal

import numpy as np
from annotated_types import Ge, Gt, Le

from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.registry import ProtocolProperties
from bosphorus.simulator.signatures.properties import Aspect
from bosphorus.simulator.training.algorithms.gossip.run_options import check_run_options
from bosphorus.simulator.training.algorithms.gossip.shares import ShareInbox
from bosphorus.simulator.training.algorithms.gossip.uploads import UploadHistory
from bosphorus.simulator.training.algorithms.gossip.waiting import (
    collect_models,
    spare_senders,
    warn_of_lost_models,
)
from bosphorus.simulator.training.basics.lagging import warn_if_lagging
from bosphorus.simulator.training.basics.overlays.mixing import steps_first
from bosphorus.simulator.training.basics.overlays.neighbors import no_spectral_gap
from bosphorus.simulator.training.basics.overlays.weights import Weighting
from bosphorus.simulator.training.diagnoses.untuned import record_default_step
from bosphorus.simulator.training.runtime import Node, Programs, Steps
from bosphorus.simulator.units import Seconds

Duration = Annotated[Seconds, Gt(0)] | None
MIN_WEIGHT = 1e-6  # push-sum weight below which a peer stops sending shares
MIN_WEIGHT_ALONE = 0.5  # the same after a round in which it gave up on a neighbor and got nothing
# The default period of gossip learning, in rounds per model that a contact sends. Receivers are
# random, so links and peers that are busy more than a third of the time build up queues.
ROUNDS_PER_MODEL = 3
Merge = Literal['age', 'average', 'never']

MIXES_IN_ROUNDS = ('train', 'neighbors', 'send', 'collect', 'mix', 'apply')


@ProtocolProperties(
    uses=MIXES_IN_ROUNDS,
    partners=lambda peers, **_: peers,
    extra_bytes=0,
    mixes_all_neighbors=True,
    directed=True,
)
def dpsgd(
    node: Node,
    *,
    weights: Weighting = 'metropolis',
    overlap: bool = False,
    timeout: Duration = None,
) -> Steps:
    """D-PSGD: in each round, take a gradient step and average with all neighbors.

    A peer takes its local steps, sends the result to all neighbors, and mixes the received models
    with its own: x_i <- sum_j W_ij (x_j - eta G_j(x_j)). By default, W is doubly stochastic, so the
    average model changes only by the average gradient. The weight of a missing neighbor goes to the
    peer's own model. Compressed models are mixed as in `choco`, with its default consensus step
    size.

    This order is that of the baselines in the code of RelaySGD and CHOCO-SGD. For the one that Lian
    et al. analyze, set `overlap: true`.

    On a directed graph, the default is equal weights for a peer and its in-neighbors. They must be
    doubly stochastic, as they are on `exponential` and `directed_ring`.

    With `nearest_neighbor_averaging` (MoNNA), a peer does not wait for its f slowest neighbors.

    Parameters
    ----------
    weights : str, float or matrix
        Mixing weights. W_ij is 1 / (1 + the larger degree of i and j) with `metropolis`, and
        1 / (1 + the maximum degree) with `max_degree`. With `samples`, it is j's fraction of the
        samples of i and its neighbors. A number is the weight of every edge. A peer keeps the rest.
        A matrix is nested lists, an array or `{file: {path: ...}}`, with rows that sum to 1. It
        defines the graph if there is no `overlay`.
    overlap : bool
        Compute the gradient while the models travel, and apply it after mixing:
        x_i <- sum_j W_ij x_j - eta G_i(x_i). That can halve the time of a round, but is stable only
        at smaller learning rates.
    timeout : time, optional
        Time that a ready peer waits for its neighbors' models; by default there is no limit. A
        neighbor that is itself waiting gets longer. One that does not answer a probe is skipped
        until its next message arrives. On links that lose messages, it is a plain deadline.

    References
    ----------
    .. [1] Lian et al., "Can Decentralized Algorithms Outperform Centralized Algorithms? A Case
       Study for Decentralized Parallel Stochastic Gradient Descent", NeurIPS 2017,
       arXiv:1705.09056.

    Checked against
    ---------------
    authors' code
        `BaguaSys/bagua`, by the first author, for the update and the overlap. It averages pairs or
        all peers, not a graph's neighbors.
    """
    # `gossip` makes `weights` the default of `node.mix`, and `timeout` that of `node.collect`.
    check_run_options(node, weights=weights, timeout=timeout)
    record_default_step(node)
    yield from mix_in_rounds(node, overlap, skips_slowest=True)


def mix_in_rounds(
    node: Node,
    overlap: bool,
    *,
    step: float | None = None,
    first_step: float | None = None,
    skips_slowest: bool = False,
) -> Steps:
    """Run the rounds of D-PSGD or CHOCO-SGD, with the consensus step size *step*.

    Until compression starts, the step size is *first_step*. With *skips_slowest*, the peer does not
    wait for the neighbors that its rule can spare.
    """
    if overlap and steps_first(node.mixing_rule):
        warn(
            f'{node.mixing_rule.name} is defined on models that include the local step of their '
            'round, but with `overlap: true` it gets those from before the step. Remove `overlap`.',
            kind='assumption_violated',
        )
    for round_ in node.rounds():
        start = node.model
        if overlap:
            node.send(node.neighbors, model=start)
        trained = yield node.train(start)
        change = trained - start
        if not overlap:
            node.apply(change)
            node.send(node.neighbors, model=node.model)
        spare = spare_senders(node) if skips_slowest else 0
        models = yield from collect_models(node, node.in_neighbors, spare=spare)
        is_early = first_step != step and node.precedes_compression(node.round)
        node.model = yield node.mix(models, step=first_step if is_early else step)
        if overlap:
            node.apply(change)
        if node.round > round_:  # it has skipped ahead, and neighbors may wait for this round
            node.send(node.neighbors, model=node.model)
        del start, trained, change, models  # or a snapshot and the next round would hold them


@ProtocolProperties(
    uses=MIXES_IN_ROUNDS,
    partners=lambda peers, **_: peers,
    extra_bytes=0,
    consensus_step_option='consensus_step',
    departures={
        'update': (
            'The public copies start at the initial model instead of zero. This moves accuracy by '
            '0.1 points, and changes neither time nor traffic.'
        ),
        'defaults': (
            'The papers tune the consensus step size. On a non-IID ring, the default is within 2 '
            "points of the authors' 0.5 for `sign`. With 10 % top-k, it reaches 61 % in 100 rounds "
            'and 0.4 reaches 71 % in the same time, so a default below 0.5 warns on non-IID data.'
        ),
    },
)
def choco(
    node: Node,
    *,
    consensus_step: Annotated[float, Gt(0), Le(1)] | None = None,
    weights: Weighting = 'metropolis',
    overlap: bool = False,
    timeout: Duration = None,
) -> Steps:
    """CHOCO-SGD: decentralized SGD in which peers exchange compressed model differences.

    In each round, a peer takes its local steps, and sends the compressed difference between its
    model and its public copy x-hat. It then moves toward its neighbors' copies:
    x_i <- x_i + gamma sum_j W_ij (x-hat_j - x-hat_i). The sums cancel across peers, so the average
    model changes only by gradients, regardless of the compression error.

    Parameters
    ----------
    consensus_step : float, optional
        Consensus step size (gamma). The default is the compressor's contraction factor delta, with
        ||x - C(x)||^2 <= (1 - delta) ||x||^2. For a biased compressor, it is 3/4 of the contraction
        on random vectors if that is larger: 0.2 for 10 % `top_k`, and 0.56 for `sign`. The papers
        tune it like the learning rate. A larger value mixes faster, until the models diverge.
    weights : str, float or matrix
        Mixing weights, as in `dpsgd`: `metropolis`, `max_degree`, `samples`, a number or a matrix.
    overlap : bool
        Compute the gradient while the differences travel, as in [2]_. That can halve the time of a
        round, but is stable only at smaller learning rates. The default is the order of [1]_.
    timeout : time, optional
        Time that a ready peer waits for its neighbors; by default there is no limit.

    References
    ----------
    .. [1] Koloskova, Stich & Jaggi, "Decentralized Stochastic Optimization and Gossip Algorithms
       with Compressed Communication", ICML 2019, arXiv:1902.00340.
    .. [2] Koloskova et al., "Decentralized Deep Learning with Arbitrary Communication
       Compression", ICLR 2020, arXiv:1907.09356.

    Checked against
    ---------------
    paper
        Algorithm 1 of [2]_, in a text conversion of the submitted version.
    authors' code
        `epfml/ChocoSGD` at 3cb976a: `parallel_choco.py` for the overlap, and `convex_code`, also
        run.
    """
    check_run_options(node, weights=weights, timeout=timeout)
    step = consensus_step or node.consensus_step
    if consensus_step is None:
        record_default_step(node)
    yield from mix_in_rounds(node, overlap, step=step, first_step=consensus_step)


def sample_receivers(node: Node, most: int, rng: np.random.Generator) -> tuple[Any, Any]:
    """Sample up to *most* receivers for every peer, for one round.

    Return two mappings, from each peer to its receivers and from each peer to its senders.
    """
    neighbors = {peer: node.neighbors_of(peer) for peer in node.workers}
    targets = {
        peer: [others[k] for k in rng.permutation(len(others))[:most].tolist()]
        for peer, others in neighbors.items()
    }
    sources: dict[int, list[int]] = {peer: [] for peer in neighbors}
    for peer, receivers in targets.items():
        for target in receivers:
            sources[target].append(peer)
    return targets, sources


def receiver_count(peers: int, *, receivers: int | None = None, **_: Any) -> int:
    """Return the number of receivers per peer in Epidemic Learning.

    The default is log2 of the number of peers, as the paper recommends.
    """
    return receivers or max(1, ceil(log2(peers)))


@ProtocolProperties(
    uses=('train', 'send', 'collect', 'mix', 'apply'),
    directed=True,
    partners=receiver_count,
    receivers_option='receivers',
    extra_bytes=0,
    spectral_gap=no_spectral_gap,
    too_few='Increase `receivers`.',
    diagnose=warn_of_lost_models,
    departures={
        'order': (
            'This is EL-Local, except that a peer knows who sends to it in each round, and waits '
            "for exactly those models. The notices of the authors' code add 1 % of traffic and up "
            'to 4 % of time, and move accuracy by 0.3 points.'
        )
    },
)
def epidemic(
    node: Node, *, receivers: Annotated[int, Ge(1)] | None = None, timeout: Duration = None
) -> Steps:
    """Epidemic Learning: each peer trains, sends its model to random neighbors, and averages.

    In each round, a peer takes its local steps, sends the result to s random neighbors, and
    averages its model with all received ones, using equal weights. The receivers follow from a
    shared seed, so each peer knows which models to wait for. Compressed models are mixed as in
    `choco`. A peer that receives too few models for a robust rule keeps its own.

    Parameters
    ----------
    receivers : int, optional
        Number of receivers per peer (s), capped at its number of neighbors, with a warning if that
        affects most peers. The default is log2 of the number of peers, as the paper recommends.
    timeout : time, optional
        Time that a ready peer waits for the other models; by default there is no limit.

    References
    ----------
    .. [1] De Vos et al., "Epidemic Learning: Boosting Decentralized Learning with Randomized
       Communication", NeurIPS 2023, arXiv:2310.01972.

    Checked against
    ---------------
    authors' code
        EL-Local in `decentralizepy`.
    """
    check_run_options(node, timeout=timeout)
    record_default_step(node)
    draw = partial(sample_receivers, node, receiver_count(len(node.workers), receivers=receivers))
    for _ in node.rounds():
        targets, sources = node.common('receivers', draw)
        trained = yield node.train(node.model)
        node.apply(trained - node.model)
        node.send(targets[node.id], model=node.model)
        models = yield from collect_models(node, sources[node.id])
        share = 1 / (1 + len(models))
        node.model = yield node.mix(models, weights=[share] * len(models))


@ProtocolProperties(
    uses=('train', 'neighbors', 'send', 'collect', 'apply'),
    directed=True,
    partners=lambda peers, **_: peers,
    extra_bytes=8,
    splits_equally=True,
    vectors=lambda *, staleness, **_: 1 if staleness <= 1 else None,
    without={
        'aggregation': 'sums shares instead of aggregating models',
        'compression': 'sums shares, which must arrive uncompressed',
    },
)
def push_sum(
    node: Node, *, staleness: Annotated[int, Ge(0)] = 0, timeout: Duration = None
) -> Steps:
    """Stochastic Gradient Push: push-sum averaging over a directed graph.

    Each peer has a sum x and a weight w, and its model is z = x / w. In each round, it adds its
    local steps from z to x, splits x and w equally among its out-neighbors and itself, and adds up
    the shares it receives. The total of all x changes only by gradients, so z converges to the true
    average on any strongly connected graph. A late share is added when it arrives, and a lost share
    returns to its sender. Unreachable neighbors get empty shares, so that no mass is lost, and a
    peer with almost no weight sends only empty shares. So does a peer with less than half a unit of
    weight that receives nothing after a timeout, because its steps grow with 1 / w. A crash loses
    the peer's sum and weight; a recovered peer starts from a neighbor's model with weight 1.

    As in the paper, the graph is an input. Its experiments send to one peer per round, which is
    `overlay: {exponential: {one_peer: true}}` with `redraw_every: 1`.

    Parameters
    ----------
    staleness : int
        Number of rounds by which the shares may lag. With 0, a peer waits for those of the current
        round; larger values overlap communication with computation. A share is added after the step
        during which it arrives. Above 1, a peer whose last shares are still in transit keeps its
        weight, and sends only an 8-byte notice.
    timeout : time, optional
        Time that a ready peer waits for shares; by default there is no limit.

    References
    ----------
    .. [1] Kempe, Dobra & Gehrke, "Gossip-Based Computation of Aggregate Information", FOCS 2003.
    .. [2] Assran et al., "Stochastic Gradient Push for Distributed Deep Learning", ICML 2019,
       arXiv:1811.10792.

    Checked against
    ---------------
    authors' code
        `facebookresearch/stochastic_gradient_push` at e682064. It does not overlap by default
        either.
    """
    check_run_options(node, timeout=timeout)
    total, weight = node.model, 1.0
    min_weight = MIN_WEIGHT
    lost: list[Any] = []  # undelivered shares, returned to this peer
    inbox = ShareInbox(node, staleness)
    sent: Any = None  # the result of the last `send` of shares
    for _ in node.rounds():
        start = node.model
        trained = yield node.train(start)
        node.apply(trained - start)
        total = total + (node.model - start)
        in_transit = staleness > 1 and sent is not None and not sent.has_arrived
        if in_transit:  # splitting again would shrink w geometrically
            node.send(node.neighbors, share=None, weight=0.0)
        else:
            gone = node.gone
            reached = [peer for peer in node.neighbors if peer not in gone and weight > min_weight]
            others = [peer for peer in node.neighbors if peer not in reached]
            total, weight = total / (1 + len(reached)), weight / (1 + len(reached))
            sent = node.send(reached, share=total, weight=weight, lost=lost.append)
            node.send(others, share=total * 0.0, weight=0.0)
        messages = yield inbox.take()
        shares = [message for message in messages if message.share is not None]
        is_alone = bool(node.gone) and not any(message.weight for message in shares)
        min_weight = MIN_WEIGHT_ALONE if is_alone else MIN_WEIGHT
        node.record_inputs([message for message in shares if message.weight], 'share')
        shares += lost
        lost.clear()
        if shares:
            yield node.busy(2.0 * (1 + len(shares)) * len(total), 'add')
        total = sum((message.share for message in shares), start=total)
        weight += sum(message.weight for message in shares)
        node.model = total * (1 / weight)


def walk(node: Node, *, period: float | None, how: str) -> Steps:
    """Periodically contact a random neighbor to push, pull or exchange models.

    *how* is the kind of message to send, as in `random_walk_protocol`.
    """
    models_per_contact = 2 if how == 'exchange' else 1
    wait = period or ROUNDS_PER_MODEL * models_per_contact * node.round_time
    uploads = UploadHistory(node)
    yield from sleep_in_phase(node, node.draw() * wait, wait)  # a random offset
    while node.running:
        others = node.in_neighbors if how == 'request' else node.neighbors
        kind = how if others else 'model'  # an isolated peer sends the model to itself
        content = {} if kind == 'request' else model_payload(node)
        sent = node.send(node.one_of(others or [node.id]), kind, **content)
        if content:
            uploads.record(sent)
        yield from sleep_in_phase(node, wait, wait)


def sleep_in_phase(node: Node, seconds: float, period: float) -> Steps:
    """Sleep for *seconds*, and skip the whole periods that a pause of the device interrupts.

    Peers that resume together would otherwise send at the same instants from then on.
    """
    due = node.now + seconds
    yield node.sleep(seconds)
    if node.now > due:
        yield node.sleep((due - node.now) % period)


def model_payload(node: Node) -> dict[str, Any]:
    """Return the message payload: the peer's model and its age in local steps."""
    return {'model': node.model, 'age': node.memory.get('age', 0)}


def respond(node: Node) -> Steps:
    """Reply to pull and push-pull requests with the peer's current model.

    This runs concurrently with training.
    """
    uploads = UploadHistory(node)
    while node.running:
        request = yield node.receive('request', 'exchange')
        uploads.record(node.reply(request, **model_payload(node)))
        if request.kind == 'exchange':
            node.pass_on(request, 'model')


def merge_and_train(node: Node, *, merge: Merge) -> Steps:
    """Merge each received model into the peer's model, then train the merged model."""
    warn_if_lagging(node.kept_fraction)
    memory = node.memory
    while node.running:
        first = yield node.receive('model')
        messages = [first, *node.arrived('model')]
        model, age = node.model, memory.get('age', 0)
        for message in messages:
            total_age = age + message.age
            if merge == 'never' or model is message.model:
                node.record_inputs([message], 'model')
                model, age = message.model, message.age
                continue
            weight = message.age / total_age if total_age and merge == 'age' else 0.5
            model = yield node.mix([message], own=model, weights=[weight], step=1.0)
            age = max(age, message.age)
        steps = node.steps
        trained = yield node.train(model)
        node.model = model  # until now, replies carried the previous trained model and its age
        node.apply(trained - model)
        memory['age'] = age + steps
        node.updated()


_PUSH_SOURCE = """authors' code
    `ormandi/Gossip-Learning-Framework` at c8e47f1: `LearningProtocol`,
    `PushPullLearningProtocol` and `LinearModel`. The push protocol and the merge by age
    agree, except that ages count samples there, and optimizer states are merged too.
"""
_PULL_SOURCE = """third party
    An implementation of all three protocols, which we follow for `pull` and `push_pull`. No
    protocol that only pulls was found in the authors' code.
"""


def random_walk_protocol(how: str, summary: str, **properties: Any) -> Callable[..., Programs]:
    """Create a gossip learning protocol in which models perform random walks.

    *how* is the kind of message that peers send: 'model' (push), 'request' (pull) or 'exchange'
    (push-pull).
    """

    def protocol(*, period: Duration = None, merge: Merge = 'age') -> Programs:
        """Each peer merges the models that it receives into its own model.

        The merged model is trained and becomes the peer's model. Models that arrive during training
        are merged afterward. A model's age is the number of local steps that went into it. A
        request takes 8 bytes.

        A training is `local_steps` batches. One step is the setting of [1]_, in which a peer has a
        single sample. For that of [2]_, set it to the number of batches in a peer's data.

        Parameters
        ----------
        period : time, optional
            Time between a peer's sends; each peer starts at a random offset. The default is three
            times the sum of the slowest peer's local steps and one model transfer over the slowest
            link, or six times for `push_pull`.
        merge : {'age', 'average', 'never'}
            How models are merged: weighted by age, with equal weights, or not at all. With `never`,
            the received model replaces the peer's own, which gives a pure random walk.

        References
        ----------
        .. [1] Ormandi, Hegedus & Jelasity, "Gossip learning with linear models on fully distributed
           data", Concurrency and Computation: Practice and Experience 25(4), 2013, arXiv:1109.1396.
        .. [2] Hegedus, Danner & Jelasity, "Decentralized learning works: An empirical comparison of
           gossip learning and federated learning", Journal of Parallel and Distributed Computing
           148, 2021 (ages).
        """
        contact = partial(walk, period=period, how=how)
        return Programs((contact, partial(merge_and_train, merge=merge), respond))

    sources = _PULL_SOURCE if how == 'request' else _PUSH_SOURCE + _PULL_SOURCE
    description = inspect.cleandoc(str(protocol.__doc__))
    protocol.__doc__ = f'{summary}\n\n{description}\n\nChecked against\n---------------\n{sources}'
    without = {'timeout': 'never waits for a specific peer'}
    uses = ('train', 'neighbors', 'send', 'receive', 'mix', 'apply')
    departures: dict[Aspect, str] = {
        'update': (
            "The round sets the learning rate, where the papers use the model's age. This moves "
            'accuracy by 2 points, which is within the spread of seeds, and takes the same time.'
        ),
        'order': (
            'Training takes no time in the papers. Here, models that arrive during training are '
            'merged together, and share one training. At the default `period`, that is '
            'about one model in twenty.'
        ),
        'traffic': (
            "`push_pull` trains once per received model. The authors' push-pull trains once per "
            'period, so 100 rounds take twice the time and traffic, and gain 4 points.'
        ),
    }
    declared = ProtocolProperties(
        uses=uses,
        partners=lambda *_, **__: 1,
        spectral_gap=no_spectral_gap,
        without=without,
        departures=departures,
        **properties,
    )
    return declared(protocol)


push = random_walk_protocol(
    'model',
    'Gossip learning: each peer periodically sends its model to a random neighbor.',
    directed=True,
)
pull = random_walk_protocol(
    'request',
    'Gossip learning: each peer periodically requests the model of a random neighbor.',
    directed=True,
)
push_pull = random_walk_protocol(
    'exchange',
    'Gossip learning: each peer periodically exchanges models with a random neighbor.',
)
