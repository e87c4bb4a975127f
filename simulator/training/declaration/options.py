"""The options of one training algorithm, and their translation into the names of `Settings`."""

from __future__ import annotations

import inspect
from collections.abc import Mapping
from typing import Any

from bosphorus.simulator.aliases import Spellings
from bosphorus.simulator.registry import TrainingProperties
from bosphorus.simulator.training.basics.options import common_options, rule_of
from bosphorus.simulator.training.basics.usage import Calls


class AlgorithmOptions:
    """The algorithm-specific and the shared options that an algorithm accepts.

    Attributes
    ----------
    own : mapping of str to Parameter
    shared : dict of str to Parameter
        By their names in `Settings`. A parameter has the name that scenarios use.
    mixes : bool
        Whether the algorithm declares `mix`, so that its `aggregation` is a gossip aggregation.
    """

    def __init__(
        self,
        own: Mapping[str, inspect.Parameter],
        calls: Calls | None,
        properties: TrainingProperties,
    ):
        self.own = own
        self.shared = common_options(calls, own, properties)
        self.parameters = [*own.values(), *self.shared.values()]
        self.mixes = calls is not None and any('mix' in names for names in calls.values())
        self._spellings = Spellings({option.name: option.annotation for option in self.parameters})
        self._settings_names = {option.name: name for name, option in self.shared.items()}

    def split(self, options: Mapping[str, Any]) -> tuple[dict[str, Any], dict[str, Any]]:
        """Return the algorithm-specific and the shared options of a call, which may use aliases."""
        renamed = self._renamed(self._spellings.standardize(options))
        own = {name: value for name, value in renamed.items() if name in self.own}
        return own, self.only_shared(renamed)

    def only_shared(self, options: Mapping[str, Any]) -> dict[str, Any]:
        """Return *options* without the algorithm-specific ones."""
        return {name: value for name, value in options.items() if name not in self.own}

    def normalize(self, options: Mapping[str, Any]) -> dict[str, Any]:
        """Return *options* as callbacks such as `check` and `predict` receive them.

        Shared options get their `Settings` field names, and `aggregation` is converted to an
        aggregation rule unless the algorithm declares `mix`.
        """
        normalized = self._renamed(options)
        if 'aggregation' in normalized and not self.mixes:
            normalized['aggregation'] = rule_of(normalized['aggregation'])
        return normalized

    def _renamed(self, options: Mapping[str, Any]) -> dict[str, Any]:
        return {self._settings_names.get(name, name): value for name, value in options.items()}
