"""Measure the departures of gossip protocols and rules, against programs that lack them.

Run ``python -m tests.claims.departures.gossip [WORD]`` for the comparisons whose name has WORD.
"""

import sys

import numpy as np

from bosphorus.simulator.registry import CATALOGUES
from bosphorus.simulator.signatures import Plugin, install_plugins
from bosphorus.simulator.training.algorithms.gossip.pairwise import Backlog, make_offers, passive
from bosphorus.simulator.training.runtime import Programs
from tests.claims.harness import train
from tests.papers.harness import top_k

SEEDS = range(3)
PEERS = 16
ATTACKERS = [0, 1, 2]
NON_IID = {'model': 'linear', 'partition': {'dirichlet': {'alpha': 0.5}}}
EQUAL = {'device': {'speed': '10 Mflop/s'}, 'link': {'bandwidth': '10 Mb/s', 'latency': '0.1 ms'}}
UNEVEN = EQUAL | {'stragglers': {'lognormal': {'sigma': 0.5}}}
DECAY_STEPS = 50
LONG_PERIOD = 0.013  # seconds, or six transfers of the model


def choco_from_zero(node):
    """CHOCO-SGD with 10 % top-k, whose public copies start at zero. Its traffic is not modeled."""
    copy = node.model * 0.0
    for _ in node.rounds():
        difference = node.model - copy
        copy += yield node.compute(lambda x: top_k(x, len(x) // 10), difference, kind='change')
        node.send(node.neighbors, copy=copy)
        node.model = yield node.train(node.model)
        copies = yield node.collect('copy', senders=node.neighbors)
        node.model += ((yield node.mix(copies, own=copy)) - copy) * 0.2


def epidemic_with_notices(node):
    """EL-Local as in decentralizepy: the neighbors that get no model get a notice."""
    for _ in node.rounds():
        node.model = yield node.train(node.model)
        peers = node.rng('receivers').permutation(node.neighbors).tolist()
        node.send(peers[:4], model=node.model)
        node.send(peers[4:], model=None)
        messages = yield node.collect('model', senders=node.neighbors)
        models = [message for message in messages if message.model is not None]
        node.model = yield node.mix(models, weights=[1 / (1 + len(models))] * len(models))


def bipartite_adpsgd(*, continuous: bool = False):
    """AD-PSGD on an even ring. Only even peers make offers, at most one per update by default."""

    def compute(node):
        while node.running:
            start = node.model
            trained = yield node.train(start)
            node.apply(trained - start)
            node.updated()
            if node.id % 2 == 0 and not continuous:
                node.send(node.id, 'updated')

    def offer(node):
        while node.running and node.id % 2 == 0:
            if not continuous:
                yield node.receive('updated')
                node.arrived('updated')
            own = node.model
            answer = yield node.ask(node.one_of(node.neighbors), 'offer', model=own)
            node.model += (answer.model - own) * 0.5

    def answer(node):
        while node.running:
            request = yield node.receive('offer')
            node.reply(request, model=node.model)
            node.model = (node.model + request.model) * 0.5

    return Programs((compute, offer, answer))


def adpsgd_without_backlog():
    """AD-PSGD with one offer per update on any link, as in the paper's algorithm 1."""

    def compute(node):
        while node.running:
            start = node.model
            trained = yield node.train(start)
            node.apply(trained - start)
            node.updated()
            yield from make_offers(node, Backlog(updates=1))

    return Programs((compute, passive))


def gossip_learning(*, clock: str = 'none'):
    """Push, with one training per received model. Its step shrinks with the `age` or `round`."""

    def send(node):
        yield node.sleep(node.draw() * node.round_time)
        while node.running:
            node.send(node.one_of(node.neighbors), model=node.model, age=node.memory.get('age', 0))
            yield node.sleep(node.round_time)

    def merge(node):
        while node.running:
            message = yield node.receive('model')
            age = node.memory.get('age', 0)
            weight = message.age / (age + message.age) if age + message.age else 0.5
            start = node.model * (1 - weight) + message.model * weight
            age = max(age, message.age)
            trained = yield node.train(start)
            elapsed = {'none': 0, 'age': age, 'round': node.round}[clock]
            node.model = start + (trained - start) / (1 + elapsed / DECAY_STEPS)
            node.memory['age'] = age + 1
            node.updated()

    return Programs((send, merge))


def push_pull_on_a_timer():
    """Push-pull that trains once per period, and only averages when a model arrives."""

    def exchange(node):
        yield node.sleep(node.draw() * LONG_PERIOD)
        while node.running:
            period = node.start(node.sleep(LONG_PERIOD))
            start = node.model
            node.apply((yield node.train(start)) - start)
            node.updated()
            node.send(node.one_of(node.neighbors), 'offer', model=node.model)
            yield period

    def average(node):
        while node.running:
            message = yield node.receive('offer', 'shift')
            if message.kind == 'offer':
                shift = (node.model - message.model) * 0.5
                node.send(message.source, shift=shift)
                node.model -= shift
            else:
                node.model += message.shift

    return Programs((exchange, average))


def clipping_with_oracle(node):
    """ClippedGossip on a complete graph, with the radius from the truly honest neighbors."""
    is_honest = [peer not in ATTACKERS for peer in node.neighbors]

    def clipped(own, *models):
        differences = np.array(models) - own
        norms = np.linalg.norm(differences, axis=1) + 1e-12
        radius = np.sqrt(np.sum(norms[is_honest] ** 2) / len(ATTACKERS))
        return own + np.minimum(1, radius / norms) @ differences / PEERS

    for _ in node.rounds():
        node.model = yield node.train(node.model)
        node.send(node.neighbors, model=node.model)
        messages = yield node.collect('model', senders=node.neighbors)
        models = [message.model for message in messages]
        node.model = yield node.compute(clipped, node.model, *models, pure=True)


def monna_with_first_models(node):
    """MoNNA with exactly the first n - f - 1 models of each round, and no round skipped."""
    for _ in node.rounds():
        node.model = yield node.train(node.model)
        node.send(node.neighbors, model=node.model)
        models = yield node.collect('model', PEERS - len(ATTACKERS) - 1)
        node.model = yield node.mix(models)


def attacked(attack, **setting):
    """Return a setting in which three peers run this attack."""
    return {'adversary': {'peers': {'nodes': ATTACKERS, 'attack': attack}}, **setting}


TOP_K = {'protocol': 'choco', 'overlay': 'ring', 'compression': [{'top_k': {'fraction': 0.1}}]}
SIGN = TOP_K | {'compression': ['sign']}
PAIRWISE = {'protocol': 'pairwise', 'overlay': 'ring'}
RULES = {
    'clipping': {'aggregation': 'self_centered_clipping'},
    'cs_plus': {'aggregation': {'cs_plus': {'f': 3}}},
    'monna': {'aggregation': {'nearest_neighbor_averaging': {'f': 3}}},
}
COMPARISONS = {  # our options, the paper's, and the setting
    'choco, copies': (
        TOP_K | {'protocol': {'choco': {'overlap': True}}},  # as in `choco_from_zero`
        {'protocol': 'choco_from_zero', 'overlay': 'ring'},
        {},
    ),
    'choco, step': (TOP_K, TOP_K | {'protocol': {'choco': {'consensus_step': 0.4}}}, {}),
    'epidemic, equal': ({'protocol': 'epidemic'}, {'protocol': 'epidemic_with_notices'}, {}),
    'epidemic, uneven': (
        {'protocol': 'epidemic'},
        {'protocol': 'epidemic_with_notices'},
        {'cluster': UNEVEN},
    ),
    'choco, sign': (SIGN, SIGN | {'protocol': {'choco': {'consensus_step': 0.5}}}, {}),
    'pairwise, bipartite': (
        PAIRWISE,
        PAIRWISE | {'protocol': 'bipartite_adpsgd'},
        {'cluster': UNEVEN},
    ),
    'pairwise, continuous': (
        PAIRWISE,
        PAIRWISE | {'protocol': {'bipartite_adpsgd': {'continuous': True}}},
        {'cluster': UNEVEN},
    ),
    'pairwise, slow links': (
        PAIRWISE,
        PAIRWISE | {'protocol': 'adpsgd_without_backlog'},
        {'cluster': UNEVEN | {'link': {'bandwidth': '0.5 Mb/s', 'latency': '0.1 ms'}}},
    ),
    'push, order, slow steps': (  # with this period, models rarely wait, as in the papers
        {'protocol': 'push'},
        {'protocol': {'push': {'period': '50 ms'}}},
        {},
    ),
    'push, order, fast steps': (
        {'protocol': 'push'},
        {'protocol': 'gossip_learning'},
        {'cluster': EQUAL | {'device': {'speed': '10 Gflop/s'}}},
    ),
    'push_pull, timer': (
        {'protocol': {'push_pull': {'period': f'{LONG_PERIOD} s'}}},
        {'protocol': 'push_pull_on_a_timer'},
        {'cluster': EQUAL | {'device': {'speed': '10 Gflop/s'}}},
    ),
    'push, learning rate': (
        {'protocol': {'gossip_learning': {'clock': 'round'}}},
        {'protocol': {'gossip_learning': {'clock': 'age'}}},
        {},
    ),
    'clipping, radius, alie': (
        {'aggregation': {'self_centered_clipping': {'f': 3}}},
        {'protocol': 'clipping_with_oracle'},
        attacked('alie'),
    ),
    'clipping, radius, dissensus': (
        {'aggregation': {'self_centered_clipping': {'f': 3}}},
        {'protocol': 'clipping_with_oracle'},
        attacked('dissensus'),
    ),
    'monna, order': (
        RULES['monna'],
        RULES['monna'] | {'protocol': 'monna_with_first_models'},
        attacked('alie', cluster=UNEVEN),
    ),
    **{
        f'{name}, momentum': (rule, rule | {'worker_momentum': 0.9}, attacked('alie'))
        for name, rule in RULES.items()
    },
}
PROGRAMS = (
    choco_from_zero,
    epidemic_with_notices,
    bipartite_adpsgd,
    adpsgd_without_backlog,
    gossip_learning,
    push_pull_on_a_timer,
    clipping_with_oracle,
    monna_with_first_models,
)


def describe(options, setting):
    """Return the accuracy, time and traffic of gossip with these options, over the seeds."""
    setting = {'rounds': 100, 'workers': PEERS, 'learning': NON_IID, 'cluster': EQUAL} | setting
    runs = [train({'gossip': options}, seed=seed, **setting) for seed in SEEDS]
    accuracies = [100 * run.accuracy for run in runs]
    return (
        f'{np.mean(accuracies):.1f} % (range {np.ptp(accuracies):.1f}), '
        f'{np.mean([run.seconds for run in runs]):.3g} s, '
        f'{np.mean([run.bytes for run in runs]) / 1e6:.3g} MB'
    )


def main(word=''):
    """Print each comparison whose name contains *word*."""
    plugin = Plugin(__file__, {'protocols': {program.__name__: program for program in PROGRAMS}})
    with install_plugins([plugin], CATALOGUES):
        for name, (ours, paper, setting) in COMPARISONS.items():
            if word in name:
                line = f'{name}: {describe(ours, setting)}; paper {describe(paper, setting)}'
                print(line, flush=True)  # noqa: T201


if __name__ == '__main__':
    main(*sys.argv[1:])
