"""Warn if compression raised the traffic of a run."""

from __future__ import annotations

from collections.abc import Iterator
from math import inf

from bosphorus.simulator.diagnostics.messages import Diagnostic
from bosphorus.simulator.training.basics.exchange_rules import fits_exchange
from bosphorus.simulator.training.basics.options import Settings
from bosphorus.simulator.training.runtime.messaging.channel import Channel

MAX_GROWTH = 1.01  # the headers of a compressor that keeps every entry are not worth a warning


def traffic_warnings(settings: Settings, channel: Channel) -> Iterator[str]:
    """Yield a warning for each direction whose measured compression ratio is below 1."""
    ratios = channel.ratios()
    for option in ('compression', 'compression_down'):
        ratio = ratios.get(f'{option}_ratio', inf)
        if ratio * MAX_GROWTH < 1:
            is_all_reduce = option == 'compression' and channel.counts_all_reduces
            remedy = _all_reduce_remedy(settings, channel) if is_all_reduce else ''
            remedy = remedy or f'Send fewer entries or bits, or remove `{option}`.'
            yield Diagnostic(
                f'`{option}` raised the traffic to {1 / ratio:.3g} times the uncompressed bytes. '
                f'{remedy}',
                'ineffective_compression',
            )


def _all_reduce_remedy(settings: Settings, channel: Channel) -> str:
    """Return the cause and a remedy if small packets were gathered, or else ''."""
    if settings.exchange != 'gather' or not channel.has_smaller_packets:
        return ''
    cause = "In this all-reduce, each worker receives every other worker's packet."
    for stage in settings.compression:
        option = stage.properties.merge_option
        if stage.options.get(option) is False and _fits('merge', settings):
            return (
                f'{cause} To sum them in transit, set `{option}: true` in `{stage.name}`, and '
                'leave `exchange` at `auto`.'
            )
    for exchange in ('scatter', 'merge'):
        if _fits(exchange, settings):
            return f'{cause} To sum them in transit, set `exchange: {exchange}`.'
    return f'{cause} Send fewer entries or bits, or use a parameter server.'


def _fits(exchange: str, settings: Settings) -> bool:
    if settings.averaged_over_senders is not None:  # it needs each sender's packet
        return False
    try:
        fits_exchange(
            exchange=exchange, compression=settings.compression, aggregation=settings.aggregation
        )
    except ValueError:
        return False
    return True
