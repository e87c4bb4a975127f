"""Detect inherited options that a user-defined federated algorithm accepts but never uses."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import fields
from typing import Any

from bosphorus.simulator.diagnostics.errors import AlgorithmError
from bosphorus.simulator.diagnostics.messages import no_effect
from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.training.algorithms.federated.options import UNIFORM, ClientOptions
from bosphorus.simulator.training.basics.options import Settings, is_set
from bosphorus.simulator.training.basics.usage import Usage

COLLECT = 'Run each round with `yield server.collect(...)`'
REMEDIES = {
    'local_epochs': 'Pass `epochs=options.draw_epochs(node)` to `node.train`',
    'local_steps': 'Pass `epochs=options.draw_epochs(node)` to `node.train`',
    'sampling': COLLECT,
    'clients_per_round': COLLECT,
    'min_clients': COLLECT,
    'over_selection': COLLECT,
    'deadline': COLLECT,
    'weighting': 'Combine the updates with `server.average`, or use `server.weights`',
    'aggregation': 'Combine the updates with `server.average` or `node.aggregate`',
    'server_optimizer': 'Update the model with `node.apply`',
}
SHARED = ('aggregation', 'server_optimizer')
MAX_EPOCH_SURPLUS = 0.05  # less hardly changes a comparison by time

# Values that `defaults` fills in. The stored scenario states them even if the user did not.
IMPLIED = {'local_epochs': (1.0,), 'sampling': (UNIFORM,), 'weighting': ('samples', 'uniform')}


def is_builtin(definition: Any) -> bool:
    """Return whether a function or class is part of the built-in federated algorithms."""
    return str(getattr(definition, '__module__', '')).rpartition('.')[0] == __package__


def builtin_base(options_type: type[ClientOptions]) -> type[ClientOptions]:
    """Return the nearest built-in class among *options_type* and its bases."""
    return next(filter(is_builtin, options_type.__mro__))


class OptionUsage:
    """Records which options the programs of one run read.

    Attributes
    ----------
    options : ClientOptions
        The options to pass to the programs.
    """

    def __init__(self, options_type: type[ClientOptions], values: Mapping[str, Any]):
        self._values = values
        self._read = read = set[str]()
        inherited = {field.name for field in fields(builtin_base(options_type))} | {'privacy'}
        self._defaults = {
            field.name: field.default for field in fields(options_type) if field.name in inherited
        }

        def record_read(options: ClientOptions, name: str) -> Any:
            read.add(name)
            return object.__getattribute__(options, name)

        recording = type(options_type.__name__, (options_type,), {'__getattribute__': record_read})
        self.options: ClientOptions = recording(**values)
        read.clear()  # validation in `__post_init__` is not a use

    def check(
        self, accepted: Collection[str], settings: Settings, usage: Usage, updates: int
    ) -> None:
        """Reject a finished run that ignored an option, or warn if the option has its default.

        *accepted* names the options that scenarios can set, and *updates* is the number of client
        updates that the server used.
        """
        if 'deadline' in self._read and not updates:
            return  # every round was empty, so there was nothing to weight or aggregate
        ignored = [
            name
            for name in SHARED
            if is_set(name, getattr(settings, name))
            and name not in usage.applied | usage.bypassed  # a bypassed option has its own warning
        ]
        sets_steps = 'local_epochs' in accepted and self._values['local_epochs'] is None
        if sets_steps and 'local_steps' not in usage.applied:
            ignored.append('local_steps')
        for name, default in self._defaults.items():
            value = self._values.get(name, default)
            if name not in accepted or name in self._read or value == default:
                continue
            if value in IMPLIED.get(name, ()):
                warn(no_effect(_describe_ignored(name), f'training.{name}'))
            else:
                ignored.append(name)
        if ignored:
            raise AlgorithmError(' '.join(map(_describe_ignored, ignored)))


def warn_of_long_epochs(surplus: float) -> None:
    """Warn if the clients' epochs had this fraction more samples than their data."""
    if surplus > MAX_EPOCH_SURPLUS:
        warn(
            f'`local_epochs`: The clients took {surplus:.0%} more samples per epoch than they '
            'hold, and more time than in `fedavg`, because each step of `node.steps_in` took a '
            'whole batch. Set `local_steps` in all variants instead, or pass batches of '
            '`node.local_samples()` to `node.gradient`.',
            kind='assumption_violated',
        )


def _describe_ignored(name: str) -> str:
    remedy = REMEDIES.get(name, f'Implement `options.{name}`')
    return (
        f'`{name}` had no effect, because the algorithm never used it. {remedy}, or declare '
        f"`@federated(..., without={{'{name}': 'the reason'}})`."
    )
