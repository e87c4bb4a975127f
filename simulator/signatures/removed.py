"""Options that no longer exist, which are rejected by name instead of as a misspelling."""

from __future__ import annotations

import re
from collections.abc import Sequence

# By the version that removed it: the last keys of each option's path, and what applies without it.
_REMOVED = {
    '0.15.0': {
        'learning.regression_split': 'Regression data is tested on a random row of each five.',
        'cluster.bypass_direct_links': 'Two hosts that share a link do not relay through a third.',
        'parallelism.low_precision_memory': (
            'FP8 and FP4 shrink the inputs of matrix products, and add copies of the weights.'
        ),
        'bucket_timing': 'A bucket is ready once the backward pass has passed its layers.',
        'divide_by': 'With `late: apply`, the sum is divided by the number of workers.',
        'gauntlet.normalize': 'Each parameter array is clipped to its median norm.',
    },
}


def removal_message(place: Sequence[str | int]) -> str | None:
    """Return the error message for the unknown key at *place* if it is a removed option."""
    path = ''.join(f'.{key}' for key in place)
    if re.fullmatch(r'\.cluster\.(link|overrides\.links\..+)\.loss', path):
        return (
            '`loss` is ambiguous. Write `message_loss`, its name since 0.15.0, to lose whole '
            'messages, or `packet_loss` with `cluster.transport: tcp`.'
        )
    for version, options in _REMOVED.items():
        for option, behavior in options.items():
            if path.endswith(f'.{option}'):
                return (
                    f'The option `{place[-1]}` was removed in {version}. {behavior} Remove the '
                    'key, or use an earlier version to repeat a run that needs it.'
                )
    return None
