"""The parameter server's arguments of `@algorithm`. See `TrainingProperties` for each."""

from __future__ import annotations

from typing import Any

from bosphorus.simulator.training.algorithms.server import checks

PROPERTIES: dict[str, Any] = {
    # What the programs do
    'uses': {
        'worker': ('receive', 'contribution', 'send'),
        'server': ('receive', 'aggregate', 'apply', 'send'),
    },
    'vector_names': {'worker': ('gradient',), 'server': ()},
    'sharded': True,
    'model_copies': 'one',
    'objective': 'uniform',
    # Which workers an update waits for
    'server_policy': checks.server_policy,
    'asynchronous': checks.is_asynchronous,
    'waits_for_all': checks.waits_for_all,
    'aggregated': checks.gradients_per_update,
    'tolerates_withheld': checks.tolerates_withheld,
    # Errors, warnings and their remedies
    'valid': checks.validate_buckets,
    'check': checks.check,
    'if_withheld': checks.if_withheld,
    'without': {
        'timeout': (
            'Only `sync: bsp` supports a timeout. Set it there, for example `sync: {bsp: '
            '{timeout: 1 s}}`.'
        )
    },
    'too_few': (
        'Aggregate more gradients per update (set `buffer` for `asp` and `ssp`, or '
        '`wait_for` for `backup`).'
    ),
    # Predicted traffic
    'predict': checks.predict,
    'message_load': checks.message_load,
    'bytes_formulas': checks.bytes_formulas,
}
