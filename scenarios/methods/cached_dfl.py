"""Cached-DFL: mobile peers pass on the models that they have met, and average with all of them.

Wang et al., "Decentralized Federated Learning with Model Caching on Mobile Agents", AAAI 2025.

Authors' code: shawnxiaoyuwang/Cached-DFL at 095f637. Differences:

- An exchange takes time, and is canceled if its contact ends first. Their exchanges are instant.
- A peer first trains, and then offers its cache once per contact for a fixed time.
- Among equally old models, a full cache keeps those of the lowest ids. Their code picks at random.
- All models have the same weight. Their code weights each by the samples of its peer.
"""

from typing import Annotated

from annotated_types import Ge, Gt

from bosphorus.plugin import Seconds, algorithm


def offer(node, peer, end, cache):
    """Send the cached models to a peer, until the *end* of the contact."""
    rounds = {owner: trained_in for owner, (trained_in, _) in cache.items()}
    models = {owner: model for owner, (_, model) in cache.items()}
    sent = node.send(peer, 'cache', models=models, rounds=rounds)
    yield node.first(sent, node.sleep(max(end - node.now, 0)))
    sent.cancel()


def refresh(node, cache, size, max_age):
    """Return the newest models of other peers, among those that are cached or have arrived."""
    for message in node.arrived('cache'):
        node.record_inputs([message], rule='mean')
        for owner, trained_in in message.rounds.items():
            if owner != node.id and trained_in > cache.get(owner, (0,))[0]:
                cache[owner] = trained_in, message.models[owner]
    newest = sorted(cache, key=lambda owner: (-cache[owner][0], owner))[:size]
    return {owner: cache[owner] for owner in newest if cache[owner][0] > node.round - max_age}


@algorithm(objective='none')  # the weight of a peer depends on its contacts
def cached_dfl(
    node,
    *,
    cache_size: Annotated[int, Ge(1)] = 10,
    max_age: Annotated[int, Ge(1)] = 5,
    period: Annotated[Seconds, Gt(0)] = 120.0,
    relay: bool = True,
):
    """Train, exchange caches at each contact, and average with the cache at the end of the round.

    Without a contact plan, a peer meets its neighbors in every round.

    Parameters
    ----------
    cache_size : int
        Number of other peers' models that a peer keeps.
    max_age : int
        Number of rounds after which a cached model is dropped.
    period : time
        Time for which a peer exchanges models after training.
    relay : bool
        Pass on the cached models. Otherwise, a peer sends only its own.
    """
    cache = {}
    for number in node.rounds():
        model = yield node.train(node.model)
        deadline = node.now + period
        for start, end, peer in node.contacts or [(0, deadline, peer) for peer in node.neighbors]:
            if end > node.now and start < deadline:
                yield node.sleep(max(start - node.now, 0))
                cache = refresh(node, cache, cache_size, max_age)
                own = {node.id: (number, model)}
                node.start(offer(node, peer, end, cache | own if relay else own))
        yield node.sleep(max(deadline - node.now, 0))
        cache = refresh(node, cache, cache_size, max_age)
        node.model = (model + sum(other for _, other in cache.values())) / (1 + len(cache))


BOSPHORUS = {'training': {'cached_dfl': cached_dfl}}
