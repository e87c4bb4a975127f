"""Warn if a biased compressor moves the optimum of training on non-IID data."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from simulator._diagnostics import Diagnostic
from simulator.catalogue import Choice
from simulator.learning import Learning
from simulator.learning.heterogeneity import is_heterogeneous

__all__ = ['compression_bias']


def compression_bias(stages: Sequence[Choice], learning: Learning) -> Iterator[str]:
    """Yield a warning if workers with different data compress their updates with a bias.

    At the optimum, their updates cancel but are not zero, so their compression errors persist.

    References
    ----------
    .. [1] Beznosikov et al., "On Biased Compression for Distributed Learning", JMLR 24, 2023.
    """
    biased = next((stage for stage in stages if stage.properties.biased), None)
    if biased is None or any(stage.properties.keeps_residual for stage in stages):
        return
    if not is_heterogeneous(learning.data, learning.shards):
        return
    remedy = 'Add `error_feedback`'
    if biased.properties.unfit(**biased.options):
        remedy = 'Use `[top_k, error_feedback]`'
    yield Diagnostic(
        f'compression: {biased.name} is biased, and the workers hold non-IID data, so training can '
        f'settle away from the optimum. {remedy} to remove the bias.',
        'biased_objective',
    )
