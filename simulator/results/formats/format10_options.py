"""Option values that describe the behavior of 0.13.0, which writes run format 10.

The table is complete. `format13_options` describes its keys and values.
"""

from typing import Any

__all__ = ['OLD_BEHAVIOR']

OLD_BEHAVIOR: dict[str, Any] = {
    'data:csv.standardize': True,
    'attacks:dba|model_replacement|neurotoxin.target': 0,
    'attacks:dba|model_replacement|neurotoxin.fraction': 0.5,
    'optimizers:momentum|nesterov.weight_decay': 0.0,
}
