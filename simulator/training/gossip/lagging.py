"""Warn about merges of compressed models that lose training."""

from __future__ import annotations

from simulator.notices import warn

__all__ = ['warn_if_lagging']

NEARLY_LOSSLESS = 0.9  # contraction parameter above which a copy hardly lags


def warn_if_lagging(contraction: float | None) -> None:
    """Warn that a node has merged compressed copies into its exact model, if they can lag much."""
    if contraction is None or contraction < NEARLY_LOSSLESS:
        warn(
            'Nodes merged compressed models into their own exact models. These copies lag behind '
            'their senders, so part of the training was lost. Use milder compression such as '
            '`int8`, or an algorithm in which a node sends its model before each merge.',
            kind='lagging_copies',
        )
