"""DivShare: peers never wait, and send each fragment of their model to other random peers.

Biswas et al., "Boosting Asynchronous Decentralized Learning with Model Fragmentation", WWW 2025.

Authors' code: sacs-epfl/divshare at c1f2942. Differences:

- The fragments partition the whole model at random. Their code partitions each tensor.
- Canceling a send keeps its connection. Their code discards its queues by reconnecting.
- A layer takes its running statistics from the fragment with the newest ones. Their code cuts
  the statistics too.
- Sending continues while a peer averages.
"""

from typing import Annotated

import numpy as np
from annotated_types import Ge

from bosphorus.plugin import algorithm


@algorithm(asynchronous=True, objective='none')  # the weight of a peer depends on its link
def divshare(
    node,
    *,
    fragments: Annotated[int, Ge(1)] = 10,
    degree: Annotated[int, Ge(1)] = 4,
    discard: bool = True,
):
    """Train, replace the send queue, and average each fragment with those that have arrived.

    Parameters
    ----------
    fragments : int
        Number of fragments into which a model is cut.
    degree : int
        Number of peers that get each fragment, or all of them if there are fewer.
    discard : bool
        Cancel the fragments that have not left when the next model is ready.
    """
    owners = np.random.default_rng(node.info.seed).permutation(len(node.initial)) % fragments
    masks = [owners == index for index in range(fragments)]
    rng, queue = node.rng('receivers'), []
    for _ in node.rounds():
        model = yield node.train(node.model)
        parts = [model[mask] for mask in masks]
        for sent in queue if discard else ():
            sent.cancel()
        pairs = [
            (i, peer) for i in range(fragments) for peer in rng.permutation(node.others)[:degree]
        ]
        queue = [
            node.send(peer, 'fragment', part=parts[index], index=index)
            for index, peer in rng.permutation(pairs).tolist()
        ]
        newest = {(message.source, message.index): message for message in node.arrived('fragment')}
        for index, mask in enumerate(masks):
            if messages := [message for message in newest.values() if message.index == index]:
                weights = [1 / (len(messages) + 1)] * len(messages)
                mean = yield node.mix(messages, 'part', own=parts[index], weights=weights)
                model = model.put(mask, mean)
        node.model = model


BOSPHORUS = {'training': {'divshare': divshare}}
