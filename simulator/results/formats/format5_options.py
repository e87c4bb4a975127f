"""Option values that describe the behavior of 0.5.0 to 0.8.0, which write run format 5.

The table is complete. `format13_options` describes its keys and values.
"""

from typing import Any

__all__ = ['OLD_BEHAVIOR']

OLD_BEHAVIOR: dict[str, Any] = {
    'cluster.scale': None,
    'resume.every': None,  # a stored `resume` section lists both, and they change no result
    'resume.limit': None,
}
