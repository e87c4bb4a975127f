"""The names under which earlier releases shipped the variants of built-in scenarios."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

__all__ = ['RENAMED_VARIANTS', 'SWEPT_VARIANTS', 'current_variants', 'released_labels']

RENAMED_VARIANTS = {
    'byzantine-rank': {'ring, nobody lies': 'ring, no attack'},
    'clocks-and-stragglers': {'BSP, 10 x the rate': 'BSP, 10x learning rate'},
    'delays': {'BSP, nobody delays': 'BSP, no attack'},
    'dissensus': {'nearest neighbours': 'nearest neighbors'},
    'distillation': {'student, taught': 'student, distilled'},
    'exploding gradients': {'no clipping': 'unclipped'},
    'gossip-compressed': {
        'CHOCO, a tenth': 'CHOCO, 10 % top-k',
        'D-PSGD, a tenth': 'D-PSGD, 10 % top-k',
    },
    'gossip-node-dies': {'undisturbed': 'D-PSGD, no crash'},
    'gpu-boxes': {
        'box by box': 'hierarchical',
        'box by box, pipelined': 'hierarchical, pipelined',
        'rows of 8': '2D torus',
    },
    'guanyu': {
        'GuanYu, nobody lies': 'GuanYu, no attack',
        'one server that lies': 'one Byzantine server',
    },
    'local-steps': {'two classes a worker': 'two classes per worker'},
    'my-compressor': {'a byte an entry': 'one byte per entry'},
    'network-cards': {
        'a card each, double trees': 'NIC per GPU, double trees',
        'a card each, eight rings': 'NIC per GPU, eight rings',
        'a card each, one ring': 'NIC per GPU, one ring',
        'one card a box': 'NIC per node',
    },
    'node-dies': {
        'BSP waits': 'BSP',
        'ASP goes on': 'ASP',
        'a server dies, its replica takes over': 'replicated server, one crashes',
        'ring waits': 'ring',
        'ring is rebuilt': 'ring with a timeout',
        'gossip goes on': 'gossip',
    },
    'one Byzantine worker in eight': {'no defence': 'no defense'},
    'overfitting': {'no cure': 'no regularization'},
    'overlap': {
        'a bucket a layer': 'one bucket per layer',
        'after the backward pass': 'no overlap',
    },
    'pipeline-boxes': {
        '2 stages in a box': '2 stages per node',
        '4 replicas in a box': '4 replicas per node',
        '4 stages in a box': '4 stages per node',
    },
    'quantization-and-bandwidth': {'float16, added on the way': 'float16, all-reduced'},
    'rush': {
        'attack in step': 'ALIE',
        'attack that rushes': 'rushing ALIE',
        'nobody lies': 'no attack',
        'liars in step': 'ALIE',
        'liars that rush': 'rushing ALIE',
    },
    'streaming': {'not waited for': 'overlapped', 'not waited for, 4 bits': 'overlapped, 4 bits'},
    'tensor-boxes': {
        '4 stages over boxes': '4 stages across nodes',
        'in a box, replicas over boxes': 'tensor parallel within nodes',
        'over boxes, replicas in a box': 'tensor parallel across nodes',
    },
}
"""The current name of each renamed variant, by the `name` of its scenario."""

SWEPT_VARIANTS: dict[str, dict[str, tuple[str, dict[str, Any]]]] = {
    'batch normalization, non-iid': {
        'plain, iid': ('plain', {'learning.partition': 'iid'}),
        'plain, two digits each': ('plain', {'learning.partition': 'shards'}),
        'batch norm, iid': ('batch normalization', {'learning.partition': 'iid'}),
        'batch norm, two digits each': ('batch normalization', {'learning.partition': 'shards'}),
    },
    'bottleneck': {
        'nobody lies': ('plain mixing', {'adversary.peers.count': 0}),
        'plain mixing': ('plain mixing', {'adversary.peers.count': 2}),
        'clipping': ('clipping', {'adversary.peers.count': 2}),
    },
    'one-byzantine-worker': {
        'mean, all honest': ('mean', {'adversary.workers.count': 0}),
        'mean, one lies': ('mean', {'adversary.workers.count': 1}),
        'median, all honest': ('median', {'adversary.workers.count': 0}),
        'median, one lies': ('median', {'adversary.workers.count': 1}),
    },
}
"""The variants that became one point of a sweep: their current variant and varied values."""


def current_variants(scenario: str) -> dict[str, str]:
    """Map the released variant names of a scenario to the variants that replace them."""
    swept = {old: variant for old, (variant, _) in SWEPT_VARIANTS.get(scenario, {}).items()}
    return swept | RENAMED_VARIANTS.get(scenario, {})


def released_labels(label: str, scenario: str, variant: str, vary: Mapping[str, Any]) -> set[str]:
    """Return the labels that other releases give to a group of runs with this *label*.

    Examples
    --------
    >>> sorted(released_labels('no regularization, lr 0.1', 'overfitting', 'no regularization', {}))
    ['no cure, lr 0.1', 'no regularization, lr 0.1']
    """
    renamed = RENAMED_VARIANTS.get(scenario, {})
    current = renamed.get(variant, variant)
    names = {current, *(old for old, new in renamed.items() if new == current)}
    prefix = f'{scenario}, ' if label.startswith(f'{scenario}, {variant}') else ''
    labels = {prefix + label.removeprefix(prefix).replace(variant, name, 1) for name in names}
    for old, (new, point) in SWEPT_VARIANTS.get(scenario, {}).items():
        if new == variant and point == vary:
            labels.add(prefix + old)
    return labels
