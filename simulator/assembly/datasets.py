"""Load datasets through a cache that is keyed by the contents of their files."""

from __future__ import annotations

from collections.abc import Collection
from functools import lru_cache
from pathlib import Path
from typing import Annotated, NamedTuple

import numpy as np

from bosphorus.simulator.assembly.inputs import input_files
from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.diagnostics.notices import collect_warnings, warn
from bosphorus.simulator.files.digests import Digests, content_digests
from bosphorus.simulator.files.patterns import file_sizes, naming_total_size
from bosphorus.simulator.host.memory import refuse_above
from bosphorus.simulator.identity.generators import GeneratorWatch, report_generators
from bosphorus.simulator.keys.schema import Learning
from bosphorus.simulator.learning import Dataset
from bosphorus.simulator.learning.data.default_split import RegressionSplit, using_regression_split
from bosphorus.simulator.learning.data.downloads import (
    Lookup,
    NotDownloadedError,
    recorded_lookups,
    without_downloads,
)
from bosphorus.simulator.learning.data.window_split import UnorderedWindowsError
from bosphorus.simulator.learning.task import Task, is_channels_first
from bosphorus.simulator.seeds import Seeds
from bosphorus.simulator.signatures import Choice, Entry, Shape

CACHE_BYTES = 256 * 2**20
"""Capacity of the dataset cache, in bytes."""


class _Loaded(NamedTuple):
    """A dataset, its loader's warnings, and everything that it was loaded from.

    Attributes
    ----------
    size : int
        The estimated memory usage, in bytes.
    entry : Entry
        The loader. A plug-in gets a new entry each time it is installed.
    files : Digests
        The files that the loader's options name.
    lookups : list of Lookup
        The searches for the files of a standard dataset.
    generators : collection of str
        The global random number generators that a plug-in has used.
    """

    dataset: Dataset
    warnings: list[str]
    size: int
    entry: Entry
    files: Digests
    lookups: list[Lookup]
    generators: Collection[str] = ()

    def is_current(self, choice: Choice, files: Digests) -> bool:
        """Return whether *choice* would load the same dataset, given its current *files*."""
        return (
            self.entry is choice.entry
            and self.files == files
            and all(lookup.is_current() for lookup in self.lookups)
        )


# Datasets by seed, most recently used last. The seed is None if the loader used no randomness.
_cache: dict[tuple[Choice, RegressionSplit, int | None], _Loaded] = {}


def dataset_of(section: Learning, seed: int) -> Dataset:
    """Load the dataset of a `learning` section."""
    choice, model = section.data, section.model
    if choice.is_custom or model.is_custom:
        return load_dataset(choice, seed)
    try:
        data = load_dataset(choice, seed)
    except UnorderedWindowsError:  # the model may read them as numbers, and not as tokens
        data = load_dataset(with_options(choice, test_split=False), seed)
        if _accepts(model, data.task):
            raise
    if data.forms is not None:
        # For a model of features, such as `mlp`, the arrays are a series of numbers to forecast.
        reading = {'kind': 'values'}
    elif is_channels_first(data.task.inputs) and choice.options.get('layout', '') is None:
        reading = {'layout': 'channels_first'}
    else:
        return data
    if _accepts(model, data.task):
        return data
    return load_dataset(with_options(choice, **reading), seed)


def with_options(choice: Choice, **options: object) -> Choice:
    """Return the same dataset with some other options."""
    return choice.catalogue.read({choice.key: {**choice.options, **options}})


@lru_cache(maxsize=16)
def _accepts(model: Choice, task: Task) -> bool:
    """Return whether a built-in model can be built for *task*."""
    if model.properties.tokenizer:  # a pretrained text model, which is expensive to load
        return True
    try:
        with collect_warnings(propagate=False):
            model(task)
    except DataError:
        return False
    return True


def load_dataset(choice: Choice, seed: int, split: RegressionSplit = None) -> Dataset:
    """Load a dataset, using a cache shared by all runs.

    A dataset is loaded again if its files or its plug-in have changed. The loader's warnings are
    emitted again on each cache hit. *split* rebuilds the dataset of a stored run that records one.
    """
    key = choice, split, None if (choice, split, None) in _cache else seed
    loaded = _cache.pop(key, None)
    if loaded is None:
        _check_total_size(choice)
    files = content_digests(_named_files(choice))
    is_cacheable = True
    if loaded is None or not loaded.is_current(choice, files):
        loaded = None  # frees the outdated arrays before the new ones are allocated
        rng = Seeds(seed).stream('data')
        before = _state(rng)
        generators = GeneratorWatch()
        with (
            collect_warnings() as warnings,
            recorded_lookups() as lookups,
            using_regression_split(split),
        ):
            dataset = choice(rng)
        used = generators.used() if choice.is_plugin else set()
        loaded = _Loaded(dataset, warnings, _size(dataset), choice.entry, files, lookups, used)
        key = choice, split, None if _state(rng) == before else seed
        # A file may have changed while it was being read.
        is_cacheable = loaded.is_current(choice, content_digests(_named_files(choice)))
    report_generators(loaded.generators)
    for message in loaded.warnings:
        warn(message)
    if is_cacheable:
        _cache[key] = loaded
    while len(_cache) > 1 and sum(item.size for item in _cache.values()) > CACHE_BYTES:
        del _cache[next(iter(_cache))]
    return loaded.dataset


def finds_own_files(choice: Choice) -> bool:
    """Return whether a dataset may read files that its options do not name.

    A standard dataset searches its `root` and the default folders, a dataset with a `name` comes
    from a hub's cache, and a plug-in may open any file.
    """
    return choice.is_plugin or 'root' in choice.options or bool(choice.options.get('name'))


def local_digest(choice: Choice, seed: int, split: RegressionSplit = None) -> str | None:
    """Return the hash of a dataset, or None if it would have to be downloaded.

    Raises
    ------
    DataError
        If the dataset cannot be loaded.
    """
    try:
        with without_downloads(), collect_warnings():
            return load_dataset(choice, seed, split).sha256
    except NotDownloadedError:
        return None


def _check_total_size(choice: Choice) -> None:
    """Reject tables that together exceed the memory, before minutes are spent on hashing them."""
    shape = Shape(Annotated[Choice, choice.catalogue]).at(choice.name)
    joins_files = any(shape.at(option).takes_pattern for option in choice.options)
    if joins_files and len(files := _named_files(choice)) > 1:
        with naming_total_size(files, DataError):
            refuse_above(sum(file_sizes(files)), 'the files')


def _named_files(choice: Choice) -> list[Path]:
    """Return the files that the options of *choice* name, with their companion files."""
    return input_files(choice.plain(), Shape(Annotated[Choice, choice.catalogue]))


def _state(rng: np.random.Generator) -> str:
    return repr(rng.bit_generator.state)


def _size(data: Dataset) -> int:
    """Estimate the memory usage of a cached dataset, in bytes.

    The estimate includes 1 MiB of overhead, which limits the number of small datasets in the cache.
    """
    return 2**20 + sum(array.nbytes for part in (data.train, data.test) for array in part)
