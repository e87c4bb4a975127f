"""Warn about merges of compressed models that lose training."""

from __future__ import annotations

from bosphorus.simulator.diagnostics.notices import warn

NEARLY_LOSSLESS = 0.9  # contraction parameter above which a copy hardly lags


def can_lag(contraction: float | None) -> bool:
    """Return whether a compressor with this contraction parameter can lose much of a vector."""
    return contraction is None or contraction < NEARLY_LOSSLESS


def warn_if_dropped(contraction: float | None) -> None:
    """Warn that nodes have averaged compressed models without keeping the compression error."""
    if can_lag(contraction):
        warn(
            'Nodes all-reduced models with a biased compressor and no error feedback, so the part '
            'of the training that was not sent was lost. Add `error_feedback` to `compression`.',
            kind='lagging_copies',
        )


def warn_if_lagging(contraction: float | None) -> None:
    """Warn that a node has merged compressed copies into its exact model, if they can lag much."""
    if can_lag(contraction):
        warn(
            'Nodes continued from the compressed models of other nodes. These copies lag behind '
            'their senders, so part of the training was lost. Use milder compression such as '
            '`int8`, or an algorithm in which a node sends its model before each merge.',
            kind='lagging_copies',
        )
