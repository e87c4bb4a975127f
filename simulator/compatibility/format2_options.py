"""Option values that reproduce the behavior of 0.2.0, which stored its runs in format 2.

Add a line when you add an option or change a default. It also applies to runs in format 1.

A key is ``section.option`` or ``category:component.option``; ``a|b`` lists several components.
The value is the one that gives the old behavior, written as in a resolved scenario (``'0 B'``,
``{'ring': {'order': 'as_given'}}``). It is filled in wherever a stored scenario lacks the option.
None means that leaving the option out gives the old behavior. New components need no entry.

``training:*.option`` is a shared option of the plug-in algorithms that accept all shared options.
"""

from typing import Any

__all__ = ['OLD_BEHAVIOR']

OLD_BEHAVIOR: dict[str, Any] = {
    'training:fedavg|fedprox|scaffold|fednova|ditto|hierarchical_fedavg.min_clients': 1,
}
