"""Option values that describe the behavior of 0.9.0, which writes run format 6.

The table is complete. `format13_options` describes its keys and values.
"""

from typing import Any

__all__ = ['OLD_BEHAVIOR']

OLD_BEHAVIOR: dict[str, Any] = {
    'cluster.retransmit.max_timeout': '2 s',
}
