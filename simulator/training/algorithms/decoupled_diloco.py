"""Decoupled DiLoCo: independent learners, and a synchronizer that pulls their fragments."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from statistics import median
from typing import Annotated, Any

import numpy as np
from annotated_types import Ge

from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.registry import OPTIMIZERS
from bosphorus.simulator.training.algorithms.all_reduce import Count, InnerSteps
from bosphorus.simulator.training.algorithms.all_reduce_checks import check_worker_counts
from bosphorus.simulator.training.algorithms.diloco import FAMILY, validate_fragments
from bosphorus.simulator.training.basics.prediction.sizes import Sizes, declares_sizes
from bosphorus.simulator.training.basics.run_info import RunInfo
from bosphorus.simulator.training.declaration.algorithm import algorithm
from bosphorus.simulator.training.runtime import Message, Node, Steps, Vector

MAX_DROPPED_WEIGHT = 0.1  # total variation distance from equal weights
MAX_STEPS_RATIO = 4  # of the steps in an update to `inner_steps`
MAX_LEAD = 1000
"""Maximum number of fragment intervals that a learner trains without a message from the server."""


class Learner:
    """A learner's model, and the latest fragments that it has received from the synchronizer.

    The version of a fragment is the time at which the synchronizer merged it.
    """

    def __init__(self, node: Node, fragments: int, model: Vector, version: float):
        self.node = node
        self.parts = node.parts(fragments)
        self.model = model
        self.synced = model
        self.versions = [version] * fragments
        self.steps = [0] * fragments  # steps since each fragment was replaced
        self.merged: list[Message] = []  # fragments that arrived during the current step
        self.lead = 0  # steps since the last message from the synchronizer
        self.next_message: Any = None

    def listen(self) -> Steps:
        """Answer the synchronizer's pulls at once, and queue its merged fragments."""
        node = self.node
        while node.running:
            self.next_message = node.start(node.receive('pull', 'fragment'))
            message = yield self.next_message
            self.lead = 0
            if message.kind == 'pull':
                self.answer(message)
            else:
                self.merged.append(message)

    def answer(self, pull: Message) -> None:
        """Reply with the change of a fragment, if its latest version has been trained."""
        node = self.node
        part = self.parts[pull.index]
        steps = self.steps[pull.index]
        if steps and self.versions[pull.index] >= pull.version:
            change = self.model[part] - self.synced[part]
            node.reply(pull, change=change, steps=steps, batch=node.batch_size)
        elif self.has_received(pull.index, pull.version):
            node.reply(pull, steps=0)
        else:
            node.reply(pull, 'outdated', steps=0)

    def has_received(self, index: int, version: float) -> bool:
        """Return whether this *version* of a fragment, or a later one, has arrived."""
        queued = [message.version for message in self.merged if message.index == index]
        return bool(max([self.versions[index], *queued]) >= version)

    def step(self, inner_steps: int) -> Steps:
        """Take one inner step, adopt the fragments that have arrived, and report the step."""
        node = self.node
        start = node.now
        self.model = yield node.train(self.model, 1, round_steps=inner_steps)
        self.steps = [steps + 1 for steps in self.steps]
        self.lead += 1
        for message in self.merged:
            if message.version >= self.versions[message.index]:
                self.model = self.model.put(self.parts[message.index], message.fragment)
                self.synced = self.synced.put(self.parts[message.index], message.fragment)
                self.versions[message.index] = message.version
                self.steps[message.index] = 0
        self.merged = []
        node.send(node.servers, 'progress', seconds=node.now - start)


def learner(node: Node, *, inner_steps: InnerSteps = 24, fragments: Count = 24) -> Steps:
    """Run a Decoupled DiLoCo learner, which trains without waiting for the synchronizer."""
    if node.life:  # the model was lost in a crash
        node.send(node.servers, 'join')
        reply = yield node.receive('model')
        state = Learner(node, fragments, reply.model, reply.version)
    else:
        state = Learner(node, fragments, node.initial, 0.0)
    node.start(state.listen())
    while node.running:
        yield from state.step(inner_steps)
        if state.lead >= MAX_LEAD * (inner_steps // fragments):
            warn(
                f'A learner trained for {MAX_LEAD:,} fragment intervals without a reply '
                'from the server, and then waited for it. Increase `inner_steps`.',
                kind='limit_reached',
            )
            yield state.next_message


class Synchronizer:
    """Tracks the learners' progress, and pulls, merges and publishes one fragment per turn.

    Attributes
    ----------
    steps : dict of int to int
        Each learner's steps since the previous turn. A learner that missed that turn restarts at
        -1, so that its late step does not also count toward the next one.
    reported : set of int
        The learners that have finished a step since the previous turn.
    uploads, downloads : dict
        The latest transfer of each fragment from and to each learner.
    """

    def __init__(
        self, node: Node, fragments: int, interval: int, delay: int, quorum: int, margin: float
    ):
        self.node = node
        self.parts = node.parts(fragments)
        self.interval = interval
        self.delay = delay
        self.quorum = quorum
        self.margin = margin
        self.versions = [0.0] * fragments
        self.steps = dict.fromkeys(node.workers, 0)
        self.reported: set[int] = set()
        self.step_seconds: dict[int, float] = {}
        self.sync_seconds = 0.0
        self.next_index = 0
        self.unmerged: dict[int, list[Any]] = {worker: [] for worker in node.workers}
        self.uploads: dict[tuple[int, int], Any] = {}
        self.downloads: dict[tuple[int, int], Any] = {}
        self.next_report: Any = None

    def listen(self) -> Steps:
        """Count the steps that the learners report."""
        node = self.node
        while node.running:
            self.next_report = node.start(node.receive('progress'))
            report = yield self.next_report
            if self.idle([report.source], self.next_index):
                self.steps[report.source] += 1
            else:  # the transfer will overwrite this step, so the fragment needs H more
                self.steps[report.source] = self.interval * (1 - len(self.parts))
            self.reported.add(report.source)
            self.step_seconds[report.source] = report.seconds
            self.unmerged[report.source].append(report.contributions)

    def idle(self, learners: Iterable[int], index: int) -> list[int]:
        """Return the learners that are neither uploading nor downloading a fragment."""
        return [
            learner
            for learner in learners
            if is_done(self.uploads.get((learner, index)))
            and has_arrived(self.downloads.get((learner, index)))
        ]

    def ready(self, index: int) -> list[int]:
        """Return the learners that have taken all the steps before a fragment's turn."""
        learners = [learner for learner, steps in self.steps.items() if steps >= self.interval]
        return self.idle(learners, index)

    def overlap_seconds(self, learners: Iterable[int]) -> float:
        """Return the time of the steps that a synchronization may overlap."""
        return self.delay * median(self.step_seconds[learner] for learner in learners)

    def await_turn(self, index: int) -> Steps:
        """Wait for a quorum and the grace window, and return the learners that are on time."""
        node = self.node
        while len(ready := self.ready(index)) < self.quorum:
            yield self.next_report
        slack = self.overlap_seconds(ready) - self.sync_seconds
        # The part of the window that has passed, if the quorum is ahead of the synchronizer.
        lead = sorted(self.steps[learner] for learner in ready)[-self.quorum] - self.interval
        passed = self.overlap_seconds(ready) * lead / self.delay
        window = node.start(node.sleep(max(0.0, self.margin * slack - passed)))
        while not window.done and len(self.ready(index)) < len(node.workers):
            yield node.first(self.next_report, window)
        on_time = self.idle(sorted(self.reported.union(self.ready(index))), index)
        self.reported = set()
        self.next_index = (index + 1) % len(self.parts)
        for learner, steps in self.steps.items():
            self.steps[learner] = min(max(steps - self.interval, -1), self.delay)
        return on_time

    def pull(self, index: int, learners: Sequence[int]) -> Steps:
        """Return the updates of a fragment: a quorum, and those that follow it soon enough."""
        node = self.node
        start = node.now
        requests = self.request(index, learners)
        while len(updates := updates_of(requests)) < self.quorum:
            if len(updates) + len(pending(requests)) >= self.quorum:
                yield node.first(*pending(requests))
                continue
            yield self.next_report  # learners have crashed, or have no update yet
            senders = {update.source for update in updates_of(requests)}
            missing = [learner for learner in node.online if learner not in senders]
            self.resend_fragment(index, self.idle(missing, index))
            requests += self.request(index, self.idle(missing, index))
        seconds = node.now - start
        self.sync_seconds = 2 * seconds  # the download takes about as long
        patience = node.start(node.sleep(max(seconds, self.overlap_seconds(learners))))
        while pending(requests) and not patience.done:
            yield node.first(patience, *pending(requests))
        return updates_of(requests)

    def resend_fragment(self, index: int, learners: Sequence[int]) -> None:
        """Send a fragment to those *learners* that have missed it, and so cannot join a quorum."""
        for learner in learners:
            request = self.uploads.get((learner, index))
            reply = None if request is None else request.result
            if reply is not None and reply.kind == 'outdated' and reply.round == self.node.round:
                del self.uploads[learner, index]
                self.send_fragment(index, [learner], self.node.round)

    def request(self, index: int, learners: Sequence[int]) -> list[Any]:
        """Ask learners for their update of a fragment, and return the requests."""
        node = self.node
        for learner in learners:
            request = node.ask(learner, 'pull', index=index, version=self.versions[index])
            self.uploads[learner, index] = node.start(request)
        return [self.uploads[learner, index] for learner in learners]

    def synchronize(self, index: int, learners: Sequence[int]) -> Steps:
        """Pull a fragment from *learners*, take an outer step, and send the result to all."""
        node = self.node
        updates = yield from self.pull(index, learners)
        node.metric('learners', len(updates))
        warn_of_long_rounds(updates, self.interval * len(self.parts))
        for update in updates:
            node.use(*self.unmerged[update.source])
            self.unmerged[update.source] = []
        change = yield from merge(node, updates)
        node.apply(change)
        self.publish(index, node.round + (index + 1 == len(self.parts)))

    def publish(self, index: int, next_round: int) -> None:
        """Send a fragment to all learners, except those that still download its last version."""
        self.versions[index] = self.node.now
        self.send_fragment(index, self.node.online, next_round)

    def send_fragment(self, index: int, learners: Iterable[int], round_: int) -> None:
        """Send the latest version of a fragment to those *learners* that are not downloading it."""
        node = self.node
        fragment = node.model[self.parts[index]]
        version = self.versions[index]
        for learner in learners:
            if has_arrived(self.downloads.get((learner, index))):
                self.downloads[learner, index] = node.send(
                    learner, round=round_, fragment=fragment, index=index, version=version
                )


def is_done(transfer: Any) -> bool:
    """Return whether a transfer has ended, or is None."""
    return transfer is None or transfer.done


def has_arrived(download: Any) -> bool:
    """Return whether a sent fragment has arrived or is lost, or *download* is None."""
    return download is None or download.has_arrived


def pending(requests: Sequence[Any]) -> list[Any]:
    """Return the requests that still await their reply."""
    return [request for request in requests if not request.done]


def updates_of(requests: Sequence[Any]) -> list[Message]:
    """Return the replies to *requests* that hold an update, sorted by sender."""
    replies = [request.result for request in requests if request.done]
    updates = [reply for reply in replies if reply is not None and reply.steps]
    return sorted(updates, key=lambda update: update.source)


def welcome(node: Node) -> Steps:
    """Send the current model to learners that rejoin after a crash."""
    while node.running:
        request = yield node.receive('join')
        node.send(request.source, model=node.model, version=node.now)


def warn_of_long_rounds(updates: Sequence[Message], inner_steps: int) -> None:
    """Warn if all learners took far more than *inner_steps* steps between two synchronizations."""
    if min(update.steps for update in updates) > MAX_STEPS_RATIO * inner_steps:
        warn(
            f'Learners took over {MAX_STEPS_RATIO} times `inner_steps` steps in a round, because '
            'they keep training during a synchronization. Increase `inner_steps`, or use slower '
            'devices or faster links.',
            kind='assumption_violated',
        )


def warn_of_dropped_weights(rule: str, weights: Sequence[int]) -> None:
    """Warn if the equal weights of a robust *rule* differ materially from *weights*."""
    fractions = np.array(weights) / sum(weights)
    if np.abs(fractions - 1 / len(weights)).sum() / 2 > MAX_DROPPED_WEIGHT:
        warn(
            f'aggregation: {rule} weights all learners equally, so the weights of '
            'decoupled_diloco (samples^2 / steps) were dropped, although they differed. Use '
            '`mean`, or give the learners equal speeds and batch sizes.',
            kind='biased_objective',
        )


def merge(node: Node, updates: Sequence[Message]) -> Steps:
    """Aggregate the learners' updates of one fragment."""
    weights = [update.steps * update.batch**2 for update in updates]  # samples^2 / steps
    if node.rule.properties.is_mean:
        return (yield node.aggregate(updates, weights=weights))
    warn_of_dropped_weights(node.rule.name, weights)  # an attacker could claim any weight
    return (yield node.aggregate(updates))


def check(info: RunInfo, **options: Any) -> Iterator[str]:
    """Yield an error unless there is exactly one server and enough workers for the quorum."""
    if info.servers != 1:
        yield (
            'decoupled_diloco requires exactly one server (the synchronizer), but the '
            f'topology has {info.servers} servers.'
        )
    yield from check_worker_counts(info, **options)


@declares_sizes(lambda *, fragments, **_: Sizes(pieces=fragments))
@algorithm(
    **FAMILY,
    worker=learner,
    uses={
        'worker': ('train', 'send', 'receive'),
        'server': ('ask', 'receive', 'aggregate', 'apply', 'send'),
    },
    vector_names={'worker': ('change',), 'server': ('fragment',)},
    valid=validate_fragments,
    check=check,
    aggregated=lambda _, *, quorum, **__: quorum,
    tolerates_withheld=lambda info, *, quorum, **_: info.workers - quorum,
    if_withheld=lambda **_: 'Reduce `quorum`.',
    too_few='Increase `quorum`, the minimum number of learners per update.',
    defaults={'server_optimizer': OPTIMIZERS.choice('nesterov', lr=0.7, momentum=0.9)},
    model_copies='one',
    objective='uniform',
    departures={
        'update': (
            'Fragments are slices of the flat vector, and are merged by a weighted mean. The '
            "paper's fragments of whole arrays cost 0.2 points of accuracy on the digits, and its "
            'radial-directional averaging 1.0 more. Seeds differ by 1.0 to 1.7.'
        ),
        'order': (
            'The paper also subtracts the time to reach the quorum from the slack, so its grace '
            'window lies between ours and none. With random stragglers and a quorum of two among '
            'four, `margin: 0` saves 6 % of the time, and moves accuracy by 0.1 points.'
        ),
        'weights': (
            'A robust rule weights all learners equally. With two of four learners 1.5 times '
            'slower, accuracy differs by 0.1 points, and by 0.7 between seeds. The run warns if '
            'over 10 % of the weight moves.'
        ),
    },
)
def decoupled_diloco(
    node: Node,
    *,
    inner_steps: InnerSteps = 24,
    fragments: Count = 24,
    fragment_sync_delay: Count = 2,
    quorum: Count = 1,
    margin: Annotated[float, Ge(0)] = 0.5,
) -> Steps:
    """Decoupled DiLoCo: learners train without blocking while a synchronizer merges fragments.

    Learners report every step. A fragment's turn comes when a quorum of them has taken H / P more
    steps, and the synchronizer then waits for the others for a part of the slack time. It pulls the
    fragment from the learners that have finished a step since the previous turn, and leaves out the
    late ones. It weights the updates by samples^2 / steps, takes an outer step, and sends the
    fragment to all learners, where it replaces the local copy. Slow or crashed learners do not
    block the others.

    An upload is also left out if it trails the quorum's by more than tau steps, and takes more
    than twice as long. If a synchronization takes more than tau steps, rounds have more than H.
    If a pull lacks its quorum, the learners that have missed the fragment receive it again.

    Parameters
    ----------
    inner_steps : int
        Number of local steps during which each fragment is synchronized once (H).
    fragments : int
        Number of nearly equal slices of the model (P).
    fragment_sync_delay : int
        Steps that the synchronization of a fragment may overlap (tau). The slack is their time,
        minus that of the transfers.
    quorum : int
        Minimum number of learners per update (K).
    margin : float
        Fraction of the slack time for which the synchronizer waits for further learners.

    References
    ----------
    .. [1] "Decoupled DiLoCo for Resilient Distributed Pre-training", 2026, arXiv:2604.21428.

    Checked against
    ---------------
    paper
        Algorithms 1 and 2 and equation 3, in a text conversion. The weights, the quorum and the
        overwriting agree.
    third party
        Summaries and implementations.
    """
    interval = inner_steps // fragments
    synchronizer = Synchronizer(node, fragments, interval, fragment_sync_delay, quorum, margin)
    node.start(welcome(node))
    node.start(synchronizer.listen())
    if node.life:  # the learners may hold fragments that were lost in the crash
        for index in range(fragments):
            synchronizer.publish(index, node.round)
    for _ in node.rounds():
        merges = []
        for index in range(fragments):
            learners = yield from synchronizer.await_turn(index)
            merges.append(node.start(synchronizer.synchronize(index, learners)))
        while unfinished := pending(merges):
            yield unfinished[0]
