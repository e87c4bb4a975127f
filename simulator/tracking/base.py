"""The description of a tracked run, and the interface of the trackers' writers."""

from __future__ import annotations

import json
import re
from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from hashlib import sha256
from pathlib import Path
from typing import Any

from bosphorus.simulator.recording.curve_points import CurvePoint
from bosphorus.simulator.recording.files import plain
from bosphorus.simulator.results.traces import Status


@dataclass(frozen=True)
class RunDescription:
    """The identity and settings of a run.

    Attributes
    ----------
    id, scenario, variant : str
        *variant* is '' in a scenario without variants.
    vary : mapping
        The values of the varied keys, without the seed.
    seed : int
    settings : mapping
        The resolved scenario.
    label : str
        A name to show in place of the variant's.
    """

    id: str
    scenario: str
    variant: str
    vary: Mapping[str, Any]
    seed: int
    settings: Mapping[str, Any]
    label: str = ''

    @property
    def key(self) -> str:
        """The tracked run's ID. Variants with equal settings share a run ID, but not this key."""
        return f'{self.id}-{sha256(self.variant.encode()).hexdigest()[:4]}'

    @property
    def group(self) -> str:
        """The variant's name, or the scenario's if it has no variants."""
        return self.label or self.variant or self.scenario

    @property
    def cell(self) -> str:
        """The varied values and the seed, as in `lr=0.1, seed=2`."""
        values = {**self.vary, 'seed': self.seed}
        return ', '.join(f'{key.rpartition(".")[2]}={value}' for key, value in values.items())

    @property
    def name(self) -> str:
        """The tracked run's display name."""
        return f'{self.group}, {self.cell}'

    @property
    def config(self) -> dict[str, Any]:
        """The settings, with the run's ID and variant."""
        config: dict[str, Any] = plain(self.settings)
        return {**config, 'run_id': self.id, 'variant': self.group}


class Writer(ABC):
    """Writes one run to a tracker, which keeps its local files in *folder*.

    The writer receives the run's points from the first one, also if an earlier process has logged
    some of them. It must leave each point in the tracker once.
    """

    def __init__(self, run: RunDescription, folder: Path) -> None:
        self.run = run
        self.folder = folder

    @abstractmethod
    def is_complete(self) -> bool:
        """Return whether the tracker is known to hold the whole finished run."""

    @abstractmethod
    def open(self) -> None:
        """Create the tracked run, or continue it."""

    @abstractmethod
    def write(self, points: Sequence[CurvePoint]) -> None:
        """Log the next points."""

    @abstractmethod
    def close(self, status: Status, summary: Mapping[str, Any]) -> None:
        """Log the run's summary and status, and release all resources."""

    @abstractmethod
    def location(self) -> str:
        """Return where the user finds the tracked runs."""


def values_of(point: CurvePoint) -> dict[str, float]:
    """Return a point's metrics, together with the values that can serve as its x axis."""
    axes = {'round': point.round, 'simulated_seconds': point.simulated_seconds}
    return {**point.metrics, **axes, 'epochs': point.epochs}


def final_values(summary: Mapping[str, Any]) -> dict[str, float]:
    """Return the numbers in a run's summary.

    Their prefix keeps them apart from the curves, which need not end at the reported model.
    """
    return {
        f'final/{name}': float(value)
        for name, value in summary.items()
        if isinstance(value, int | float)
    }


def flatten(settings: Mapping[str, Any], prefix: str = '') -> dict[str, str | float | bool]:
    """Flatten settings to dotted keys, for trackers that accept only scalars.

    A section with a single key, such as a component, also gets that key as its value.

    Examples
    --------
    >>> flatten({'rule': {'krum': {'f': 2}}, 'hidden': [8], 'start': None})
    {'rule': 'krum', 'rule.krum.f': 2, 'hidden': '[8]', 'start': 'null'}
    """
    flat: dict[str, str | float | bool] = {}
    for key, value in settings.items():
        name = f'{prefix}{key}'
        if isinstance(value, Mapping):
            if len(value) == 1 and isinstance(next(iter(value.values())), Mapping):
                flat[name] = next(iter(value))
            flat |= flatten(value, f'{name}.')
        else:
            flat[name] = value if isinstance(value, str | int | float) else json.dumps(value)
    return flat


def safe_name(text: str, also: str = '', limit: int = 60) -> str:
    """Replace all but letters, digits, spaces, `_.-` and the characters in *also*, and shorten.

    Examples
    --------
    >>> safe_name('bandwidth=1 Gb/s', also='=')
    'bandwidth=1 Gb_s'
    """
    return re.sub(rf'[^\w .{re.escape(also)}-]', '_', text)[:limit].strip(' .') or '_'
