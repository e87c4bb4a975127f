"""EF-VFL: vertical learning, in which each party has some features and compresses its embeddings.

Valdeira et al., "Communication-efficient Vertical Federated Learning via Compressed Error
Feedback", 2025. This is the variant with private labels, which only the server has.

Authors' code: Valdeira/EF-VFL at a481963. Differences:

- A party has a block of consecutive features. Their parties have the quadrants of an image.
- Each batch is sampled independently, from a seed that all nodes share.
- The server returns a gradient to each party, although these are equal if it averages embeddings.

The module needs one of its `bottoms` per party, and a `head` that takes all their embeddings.
"""

from math import prod
from typing import Annotated

import numpy as np
from annotated_types import Ge
from torch import nn

from bosphorus.plugin import algorithm, compressed


class Bottom(nn.Sequential):
    """A party's layers, which read only its own `columns`."""

    def forward(self, inputs):
        """Return the embeddings."""
        return super().forward(inputs.flatten(1)[:, self.columns])


class Head(nn.Linear):
    """The server's layer."""

    def forward(self, *embeddings):
        """Return the logits of the mean embedding."""
        return super().forward(sum(embeddings) / len(embeddings))


class VerticalNet(nn.Module):
    """One sigmoid layer per party, and a linear layer on the server.

    Parameters
    ----------
    parties : int
        Number of parties, which must equal the number of workers.
    cut : int
        Number of values in the embedding of a sample.
    """

    def __init__(
        self, task, *, parties: Annotated[int, Ge(1)] = 4, cut: Annotated[int, Ge(1)] = 16
    ):
        super().__init__()
        self.bottoms = nn.ModuleList()
        for columns in np.array_split(range(prod(task.inputs)), parties):
            self.bottoms.append(Bottom(nn.Linear(len(columns), cut), nn.Sigmoid()))
            self.bottoms[-1].columns = slice(columns[0], columns[-1] + 1)
        self.head = Head(cut, task.outputs)

    def forward(self, inputs):
        """Return the logits."""
        return self.head(*[bottom(inputs) for bottom in self.bottoms])


def check_partition(info, **_):
    """Yield an error unless all parties have the same samples."""
    if info.partition.name != 'shared':
        yield 'Every party needs its features of all samples. Set `learning.partition: shared`.'


def sample_rows(node):
    """Return the samples of this round, which are the same on all nodes."""
    return node.common_rng('rows').choice(node.shard_sizes[0], node.batch_sizes[0], replace=False)


def new_table(node, embeddings):
    """Return the initial estimates of a party's embeddings, one row per sample."""
    return np.zeros((node.shard_sizes[0], len(embeddings) // node.batch_sizes[0]), 'float32')


def estimate(table, rows, difference, feedback):
    """Return the embeddings that the server uses, and keep them in *table* under error feedback."""
    embeddings = table[rows] + difference.value.reshape(len(rows), -1)
    if feedback:
        table[rows] = embeddings
    return embeddings


def party(node, *, feedback: bool = True):
    """Send the embeddings' difference from the server's estimates, and train the bottom."""
    table = None
    for _ in node.rounds():
        rows = sample_rows(node)
        bottom = yield node.forward(f'bottoms.{node.number}', rows)
        table = new_table(node, bottom.output) if table is None else table
        difference = compressed(bottom.output - table[rows].ravel(), contractive=feedback)
        node.send(node.servers, difference=difference)
        estimate(table, rows, difference, feedback)
        reply = yield node.receive('upstream')
        gradient, _ = yield bottom.backward(reply.upstream)
        node.apply(gradient)


@algorithm(
    worker=party,
    counts={'server': 1},
    holds={'worker': 'bottoms.{number}', 'server': 'head'},
    without={'timeout': 'The head needs the embeddings of all parties.'},
    check=check_partition,
    check_with={'model': {VerticalNet: {'parties': 8}}, 'partition': 'shared'},
)
def ef_vfl(node, *, feedback: bool = True):
    """Train the head on the estimated embeddings, and return their gradients to the parties.

    Parameters
    ----------
    feedback : bool
        Compress the difference from each sample's previous estimate. Otherwise, compress the
        embeddings directly.
    """
    tables = []
    for _ in node.rounds():
        rows = sample_rows(node)
        messages = yield node.collect('difference', senders=node.workers)
        node.record_inputs(messages, rule='mean')
        tables = tables or [new_table(node, message.difference) for message in messages]
        embeddings = [estimate(tables[m.number], rows, m.difference, feedback) for m in messages]
        loss = yield node.forward('head', *embeddings, labels=rows)
        gradient, upstreams = yield loss.backward()
        node.apply(gradient)
        for message, upstream in zip(messages, upstreams, strict=True):
            node.reply(message, upstream=upstream)


BOSPHORUS = {'training': {'ef_vfl': ef_vfl}, 'models': {'vertical_net': VerticalNet}}
