"""Option values that describe the behavior of 0.15.0, which writes run format 12.

The tables are complete. `format13_options` describes their keys and values.
"""

from typing import Any

from bosphorus.simulator.results.settings import lookup


def _stack_of_zero_3(scenario: Any) -> str | None:
    has_default = lookup(scenario, 'parallelism.zero') == 3
    return 'megatron' if has_default and lookup(scenario, 'cluster.device.preset') else None


OLD_BEHAVIOR: dict[str, Any] = {
    'cluster.device.stack': _stack_of_zero_3,
}

REMOVED: dict[str, Any] = {}
