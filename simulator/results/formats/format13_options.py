"""The options that have changed since 0.16.0, which writes run format 13.

A row also applies to runs in earlier formats. Its key is ``section.option`` or
``category:component.option``, and ``a|b`` lists several components. For plug-in algorithms,
``training:*`` stands for those that accept all shared options, and ``training:@federated`` for
those that inherit from `RoundOptions`.
"""

from typing import Any

from bosphorus.simulator.results.settings import lookup, selected_name


def _simulated_all_rounds(scenario: Any) -> bool | None:
    learning = lookup(scenario, 'learning') or {}
    is_timing_only = 'simulate_as' in learning and 'model' not in learning
    return (is_timing_only and selected_name(scenario, 'training') != 'single_worker') or None


OLD_BEHAVIOR: dict[str, Any] = {
    'record.all_rounds': _simulated_all_rounds,
    'record.personal_models': True,
    'training:collective.warmup': 0,
    'faults:bandwidth_trace.start': 'first_row',
}
"""The value with which earlier runs ran, for each changed default and each new option.

It is filled in wherever a stored scenario lacks the option, also for a rerun, so the schema must
accept it. Write it as a resolved scenario does, such as ``'0 B'`` or ``{'ring': {}}``. If it
depends on other options, give a function from the stored scenario to the value, or to None to leave
the option out. That scenario lists the run's plug-in components as ``plugin_names``.
"""

REMOVED: dict[str, Any] = {}
"""For each deleted option, the value whose behavior remains. ``training:`` is every algorithm.

That value is dropped from a stored scenario. Any other value stays, so that the run is described as
it ran, and the schema rejects its rerun.
"""
