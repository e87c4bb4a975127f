"""GuanYu: training with replicated servers, where both servers and workers may be Byzantine."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Annotated, Any

from annotated_types import Ge

from bosphorus.simulator.registry import RULES
from bosphorus.simulator.registry.formula import Formula
from bosphorus.simulator.robust.aggregation import problems, tolerance
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.signatures.options import Options
from bosphorus.simulator.training.basics.run_info import ELEMENT, RunInfo
from bosphorus.simulator.training.declaration.algorithm import algorithm
from bosphorus.simulator.training.runtime import Node, Steps

MEDIAN = RULES.choice('median')


class PerRole(Options):
    """An option with one value for servers and another for workers.

    An omitted value is derived from the topology.
    """

    servers: Annotated[int, Ge(0)] | None = None
    """The count for servers."""
    workers: Annotated[int, Ge(0)] | None = None
    """The count for workers."""


def numbers_of(
    nodes: int, role: str, byzantine: PerRole | None = None, quorum: PerRole | None = None, **_: Any
) -> tuple[int, int]:
    """Return the Byzantine tolerance f and the quorum size q of the servers or the workers.

    Both default to their maximum.
    """
    declared, wanted = getattr(byzantine, role, None), getattr(quorum, role, None)
    f = max(0, (nodes - 3) // 3) if declared is None else declared
    return f, nodes - f if wanted is None else wanted


def default_f(info: RunInfo, **options: Any) -> tuple[int, str]:
    """Return the default `f` of the rule that aggregates the workers' gradients."""
    f, _ = numbers_of(info.workers, 'workers', **options)
    return f, 'the number of Byzantine workers that the quorums allow for'


def check(info: RunInfo, *, aggregation: Choice, **options: Any) -> Iterator[str]:
    """Yield an error for each violated GuanYu requirement on node counts and quorums."""
    for role, n in (('servers', info.servers), ('workers', info.workers)):
        f, q = numbers_of(n, role, **options)
        if n < 3 * f + 3:
            remedy = f' or set `byzantine: {{{role}: {n // 3 - 1}}}`' if n >= 3 else ''
            yield (
                f'guanyu requires n >= 3f + 3 {role}, found n={n} and f={f}. Add {role}{remedy}.'
            )
        elif not 2 * f + 3 <= q <= n - f:
            yield (
                f'guanyu requires 2f + 3 <= q <= n - f for {role}, found q={q}, f={f} and n={n}. '
                f'Set `quorum: {{{role}: {min(max(q, 2 * f + 3), n - f)}}}`.'
            )
    if any(problems(aggregation, q)):  # the general check reports these
        return
    name, tolerated, declared = (
        aggregation.name,
        tolerance(aggregation, q),
        aggregation.options.get('f'),
    )
    if tolerated is not None and tolerated < f:
        yield (
            f'{name} tolerates {tolerated} Byzantine gradients in a quorum of q={q}, but must '
            f'tolerate f={f}. Use another rule or set `byzantine: {{workers: {tolerated}}}`.'
        )
    if declared is not None and declared < f:
        yield (
            f'{name} is configured with f={declared}, but must tolerate {f} Byzantine workers. '
            f'Set `{name}: {{f: {f}}}` or `byzantine: {{workers: {declared}}}`.'
        )


def predict(info: RunInfo, *, gather_every: int, **options: Any) -> dict[str, float]:
    """Predict the total bytes and messages of a GuanYu run with a known number of rounds.

    The last step is assumed to complete. Each step sends n_ps * n_wr models and as many gradients.
    Each exchange between servers sends n_ps * (n_ps - 1) models.
    """
    compressed = options.get('compression') or options.get('compression_down')
    if info.rounds is None or info.parameters is None or compressed:
        return {}
    exchanges = info.rounds // gather_every
    messages = 2 * info.rounds * info.servers * info.workers
    messages += exchanges * info.servers * (info.servers - 1)
    size = info.parameters * ELEMENT * info.scale.bytes
    return {'bytes': messages * size, 'messages': float(messages)}


def worker(node: Node, *, byzantine: PerRole | None = None, quorum: PerRole | None = None) -> Steps:
    """Run a GuanYu worker.

    In each step, the worker takes the median of a quorum of server models, computes a gradient at
    that model, and sends the gradient to all servers.
    """
    _, servers = numbers_of(len(node.servers), 'servers', byzantine, quorum)
    if node.life:  # after a crash, its last gradient and the models sent since may be lost
        node.round -= 1
        node.send(node.servers, 'join')
    while node.running:
        models = yield node.collect('model', servers, later=True)
        model = yield node.aggregate(models, rule='builtin:median')
        gradient = yield node.contribution(model)
        node.send(node.servers, gradient=gradient)
        node.round += 1


def welcome(node: Node) -> Steps:
    """Send the current model to workers that rejoin, since servers may be waiting for them."""
    while node.running:
        request = yield node.receive('join')
        node.send(request.source, model=node.model)


@algorithm(
    worker=worker,
    returns='nothing',
    uses={
        'worker': ('collect', 'aggregate', 'contribution', 'send'),
        'server': ('collect', 'receive', 'aggregate', 'apply', 'send'),
    },
    vector_names={'worker': ('gradient',), 'server': ('exchange',)},
    center=MEDIAN,
    defaults={'aggregation': MEDIAN},
    without={'timeout': 'guanyu has no timeout, because each node waits only for a quorum.'},
    notes_quorums=True,
    check=check,
    predict=predict,
    aggregated=lambda info, **options: numbers_of(info.workers, 'workers', **options)[1],
    too_few=(
        'Enlarge the worker quorum (`quorum.workers`, at most the number of workers minus '
        '`byzantine.workers`).'
    ),
    bytes_formulas=lambda **_: [
        Formula('R (2 n s + s (s − 1)) N', lambda R, n, s, N: R * (2 * n * s + s * (s - 1)) * N)
    ],
    default_f=default_f,
    tolerates_withheld=lambda info, **options: (
        info.workers - numbers_of(info.workers, 'workers', **options)[1]
    ),
    if_withheld=lambda **_: 'Increase `byzantine.workers`, or reduce `quorum.workers`.',
    objective='uniform',
    departures={
        'defaults': (
            'The rule F is the median. GuanYu uses `multi_krum`, and ByzSGD minimum-diameter '
            'averaging (`brute`). Under a sign flip, they are 1.7 and 2.3 points more accurate '
            'after 50 steps. Seeds span 2 points.'
        ),
        'bounds': (
            'The bounds are those of GuanYu, also with `gather_every`. ByzSGD requires only '
            '3f + 2 servers and 3f + 1 workers. This changes no result of a run that is accepted.'
        ),
    },
)
def guanyu(
    node: Node,
    *,
    byzantine: PerRole | None = None,
    quorum: PerRole | None = None,
    gather_every: Annotated[int, Ge(1)] = 1,
) -> Steps:
    """GuanYu: replicate the model on several servers to tolerate Byzantine servers and workers.

    In each step, every server sends its model to all workers. A worker takes the coordinate-wise
    median of the first q_ps models, computes a gradient there, and sends it to all servers. A
    server aggregates the first q_wr gradients with the rule F and applies the result. It then sends
    its model to all servers and takes the median of the first q_ps models, including its own. No
    node waits for more than a quorum, so silent nodes and slow links do not block a step. Different
    servers may use different quorums.

    For n nodes of a role with f Byzantine, n >= 3f + 3 and 2f + 3 <= q <= n - f must hold. F must
    tolerate f Byzantine gradients among q_wr. The `adversary` section sets how many nodes are
    actually Byzantine.

    Late nodes skip ahead. A worker continues with the latest step for which it has enough models. A
    server that receives enough server models from a later step takes their median. A server that
    recovers from a crash does the same, and counts toward f until then. A worker that recovers
    receives the servers' models.

    The evaluated model is the coordinate-wise median of the honest servers' models.
    `server_distance` is the largest L2 distance between two of them.

    Parameters
    ----------
    byzantine : {servers, workers}
        Number of Byzantine nodes to tolerate, f. Defaults to the maximum, (n - 3) / 3.
    quorum : {servers, workers}
        Number of messages from servers or workers that a node waits for, q. Defaults to n - f.
    gather_every : int
        Steps between model exchanges among the servers. In between, only the workers' medians keep
        the servers close.

    References
    ----------
    .. [1] El-Mhamdi, Guerraoui, Guirguis & Rouault, "SGD: Decentralized Byzantine Resilience",
       2019, the first version of arXiv:1905.03853 (GuanYu and its bounds).
    .. [2] El-Mhamdi, Guerraoui, Guirguis, Hoang & Rouault, "Genuinely Distributed Byzantine
       Machine Learning", PODC 2020 (ByzSGD, the later version; `gather_every`).

    Checked against
    ---------------
    authors' code
        `LPD-EPFL/Garfield`: ByzSGD for the order of steps and the default quorums of n - f, and
        `Garfield_legacy` for the minimum of 2f + 3. ByzSGD's rule for models is an option; ours is
        the median. That no quorum may exceed n - f, from which n >= 3f + 3 follows, was checked
        against neither a paper nor code.
    """
    _, servers = numbers_of(len(node.servers), 'servers', byzantine, quorum)
    _, workers = numbers_of(len(node.workers), 'workers', byzantine, quorum)
    if node.life:  # the model was lost in a crash, so recover it from a quorum of servers
        models = yield node.collect('exchange', servers, later=True)
        node.model = yield node.aggregate(models, rule='builtin:median')
        node.follow(models)
        node.finish()
    node.start(welcome(node))
    for number in node.rounds():
        node.send(node.workers, model=node.model)
        ahead = node.collect('exchange', servers, later=True, since=number + 1)
        messages = yield node.first(node.collect('gradient', workers), ahead)
        if messages.kind == 'gradient':
            gradient = yield node.aggregate(messages)
            node.apply(gradient)
            if number % gather_every:
                continue
            node.send(node.others, 'exchange', model=node.model)
            ahead = node.collect('exchange', servers, later=True, since=number + 1)
            messages = yield node.first(node.collect('exchange', servers - 1), ahead)
        own = node.model if messages.round == number else None  # else the others are ahead
        node.model = yield node.aggregate(messages, rule='builtin:median', own=own)
        node.follow(messages)
