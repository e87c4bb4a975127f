"""Find the custom components that take no simulated time, because they declare no cost."""

from __future__ import annotations

from bosphorus.simulator.compression import compose_stages
from bosphorus.simulator.registry import CompressorProperties
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.signatures.hooks import selected_components
from bosphorus.simulator.training.basics.options import shared_option

_ANY_LENGTH = 1024


def uncounted_costs(training: Choice) -> list[str]:
    """Return the names of the custom rules and compressors of an algorithm that cost nothing."""
    is_encoding_timed = shared_option(training, 'encode_time') is not None
    free = (
        choice.name
        for choice in selected_components(training.options)
        if choice.is_custom
        and (_lacks_flops(choice) or (not is_encoding_timed and _is_free_compressor(choice)))
    )
    return [*dict.fromkeys(free)]


def _lacks_flops(choice: Choice) -> bool:
    """Return whether a component could declare `flops`, but has the default."""
    default = getattr(type(choice.properties), 'flops', None)
    return default is not None and choice.properties.flops is default


def _is_free_compressor(choice: Choice) -> bool:
    stands_alone = isinstance(choice.properties, CompressorProperties) and not choice.context
    return stands_alone and not compose_stages([choice]).flops(_ANY_LENGTH)
