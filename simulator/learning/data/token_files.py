"""Describe a user's large dataset of token windows from a few of its samples.

Other datasets are read completely before a run. Here, the work before a run has a fixed limit:
evenly spaced samples give the task and the hash, and only a bounded test set is held in memory.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from hashlib import sha256
from itertools import islice
from types import FunctionType, ModuleType
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.files.mapped import is_mapped, mapped_view
from bosphorus.simulator.host.seeding import generator_states, preserved_generators
from bosphorus.simulator.learning.arrays import freeze_array
from bosphorus.simulator.learning.data.dataset import Dataset, Samples, fingerprint
from bosphorus.simulator.learning.data.library_types import is_tensor
from bosphorus.simulator.learning.data.on_demand import (
    IGNORE_INDEX,
    MAX_HELD_TOKENS,
    LazyInputs,
    LazyTargets,
    SampleReader,
    SampleSource,
    lazy_inputs,
    select_rows,
)
from bosphorus.simulator.learning.data.raw_samples import scan_raw
from bosphorus.simulator.learning.data.token_arrays import (
    TokenPairs,
    are_token_pairs,
    are_token_splits,
)
from bosphorus.simulator.learning.data.window_split import token_vectors
from bosphorus.simulator.learning.task import NONE, Task
from bosphorus.simulator.learning.virtual_arrays import index_range, spaced_positions

MAX_SCANNED_TOKENS = 2**22
"""A training set with more tokens is not read before the run."""

MAX_TEST_TOKENS = MAX_HELD_TOKENS
"""The limit of a test set that the user has passed."""

HELD_OUT_TOKENS = 2**18
"""The limit of a test or validation set that is split off the training set."""

_PROBED_SAMPLES = 1024
_PROBED_TOKENS = 2**19
_DEPTH = 6  # of attributes and containers, enough for a `Subset` of a `ConcatDataset`
_ITEMS = 4096  # per container


class TokenWindows(NamedTuple):
    """All samples of a large dataset and, if there is one, of its test set, still unread.

    Attributes
    ----------
    parts : list of Samples
    length : int
        Tokens per sample.
    task : Task
    digests : list of str
        The hash of each part.
    is_random : bool
        Whether reading a sample uses random numbers.
    """

    parts: list[Samples]
    length: int
    task: Task
    digests: list[str]
    is_random: bool


def probe_pairs(readers: Sequence[SampleReader]) -> TokenWindows | None:
    """Describe (input, target) pairs, unless they are few or not windows of tokens.

    The targets are the next tokens, or equal the inputs because the model shifts them itself.
    """
    inputs, targets = readers[0].first
    if inputs.dtype.kind not in 'iu' or inputs.ndim != 1 or inputs.shape != targets.shape:
        return None
    if len(readers[0]) * len(inputs) <= MAX_SCANNED_TOKENS:
        return None
    probes, is_random = zip(*map(_read_probes, readers), strict=True)
    is_causal = all(are_token_pairs(*probe) for probe in probes)
    if not is_causal and not all(map(_repeats_inputs, probes)):
        return None
    largest = max(int(array.max()) for probe in probes for array in probe)
    declared = declared_vocab_size(readers, largest)
    size = declared or max(2, largest + 1)
    task = Task(inputs.shape, size, tokens=size, steps=len(inputs), causal=is_causal)
    has_own_padding = any((probe.targets == NONE).any() for probe in probes)
    task = task._replace(is_native=True, ignore_index=NONE if has_own_padding else IGNORE_INDEX)
    parts, digests = [], []
    for reader, probe, varies in zip(readers, probes, is_random, strict=True):
        samples = _unread_samples(reader, index_range(len(reader)), is_random=varies)
        parts.append(with_token_limit(samples, declared) if declared else samples)
        digests.append(_digest(reader, fingerprint(probe)))
    return TokenWindows(parts, len(inputs), task, digests, any(is_random))


def probe_raw(sources: Sequence[SampleSource], task: Task) -> TokenWindows | None:
    """Describe samples of another structure, unless they are few or not only windows of tokens.

    As for other `RawSamples`, the inputs are the positions of the samples.
    """
    with preserved_generators():
        length = max(map(len, token_vectors(sources[0].fetch(0))), default=0)
    if len(sources[0]) * length <= MAX_SCANNED_TOKENS:
        return None
    parts, digests, is_random, start = [], [], [], 0
    for source in sources:
        source.mapped_arrays = _mapped_arrays(source)
        rows = _probed_rows(source, length)
        scan = scan_raw(source, rows[:: len(rows) // 64 or 1], rows)
        positions = SampleReader({'the positions': _Positions(range(start, start + len(source)))})
        parts.append(_unread_samples(positions, index_range(len(source)), is_random=False))
        digests.append(_digest(source, scan.digest))
        is_random.append(scan.is_random)
        start += len(source)
    return TokenWindows(parts, length, task, digests, any(is_random))


def declared_vocab_size(sources: Sequence[SampleSource], largest: int) -> int:
    """Return the `vocab_size` of the datasets, or 0 if they have none.

    Raises
    ------
    DataError
        If the *largest* id that has been read is not below it.
    """
    size = max(_dataset_vocab_size(dataset) for source in sources for dataset in source.datasets)
    if 0 < size <= largest:
        raise DataError(
            f'Expected token ids below `vocab_size` ({size}), found {largest}. Correct '
            '`vocab_size`, or check that the file has no header and is read with its own `dtype`.'
        )
    return size


def as_mapped_datasets(arrays: Sequence[NDArray[Any]]) -> Any:
    """Return large memory-mapped token pairs as a dataset or as (train, test), or else None."""
    inputs, targets = arrays[:2]
    if inputs.size <= MAX_SCANNED_TOKENS or mapped_view(inputs) is None:
        return None
    pairs = [*zip(arrays[::2], arrays[1::2], strict=True)]
    is_aligned = all(x.shape == y.shape and x.ndim == 2 for x, y in pairs)
    if not (is_aligned and are_token_splits([array[:64] for array in arrays])):
        return None
    datasets = tuple(TokenPairs(*pair) for pair in pairs)
    return datasets if len(datasets) == 2 else TokenPairs(inputs, targets)


def is_unread(samples: Samples) -> bool:
    """Return whether *samples* belong to a dataset that was only probed."""
    return isinstance(samples.targets, LazyTargets)


def stored_token_bytes(data: Dataset, datasets: Sequence[Any]) -> int:
    """Return the memory of those tokens in *data* that a token file would leave on disk.

    These are the arrays of unread *datasets* whose pages cannot be released, such as tensors, or
    the samples that were read from a mapped file because they are no next-token windows.
    """
    if is_unread(data.train):
        return sum(array.nbytes for array in _integer_arrays(datasets) if not is_mapped(array))
    if data.task.tokens and any(map(is_mapped, _integer_arrays(datasets))):
        return sum(part.nbytes for part in data.train)
    return 0


def select_samples(samples: Samples, rows: Any) -> Samples:
    """Return the *samples* at *rows*. Unread ones stay unread."""
    return Samples(*(select_rows(part, rows) for part in samples))


def read_samples(samples: Samples, rows: NDArray[np.intp]) -> Samples:
    """Read the *samples* at *rows* into memory."""
    return Samples(*(freeze_array(part[rows]) for part in samples))


def with_token_limit(samples: Samples, limit: int) -> Samples:
    """Return unread *samples* that raise a `DataError` for a token id of *limit* or more."""
    inputs, targets = (lazy_inputs(part) for part in samples)
    assert inputs is not None and targets is not None  # noqa: S101 - they are unread
    limited: list[Any] = [inputs.limited(limit), targets.limited(limit)]
    return Samples(*limited)


class _Positions:
    """A dataset whose inputs are positions in `RawSamples`, with a target that is never used."""

    def __init__(self, span: range):
        self._span = span

    def __len__(self) -> int:
        return len(self._span)

    def __getitem__(self, row: int) -> tuple[list[int], list[float]]:
        return [self._span[row]], [0.0]


def _unread_samples(reader: SampleReader, rows: Any, *, is_random: bool) -> Samples:
    parts: list[Any] = [
        kind(reader, rows, is_random=is_random, has_random_targets=is_random)
        for kind in (LazyInputs, LazyTargets)
    ]
    return Samples(*parts)


def _probed_rows(source: SampleSource, length: int) -> list[int]:
    count = min(_PROBED_SAMPLES, max(2, _PROBED_TOKENS // length))
    firsts = np.cumsum([0, *source.sizes[:-1]]).tolist()
    return sorted({*spaced_positions(len(source), count).tolist(), *firsts})


def _read_probes(reader: SampleReader) -> tuple[Samples, bool]:
    """Return evenly spaced samples, and whether reading them uses random numbers."""
    reader.mapped_arrays = _mapped_arrays(reader)
    rows = _probed_rows(reader, len(reader.first[0]))
    with preserved_generators():
        reader.check_reproducible(rows[:: len(rows) // 64 or 1])
        states = generator_states()
        probes = reader.read(rows)
        is_random = generator_states() != states
        return Samples(*(reader.read(rows, rows) if is_random else probes)), is_random


def _repeats_inputs(probe: Samples) -> bool:
    is_target = probe.targets >= 0
    is_equal = is_target.any() and (probe.inputs == probe.targets)[is_target].all()
    return bool(is_equal and probe.targets.dtype.kind in 'iu' and probe.inputs.min() >= NONE)


def _dataset_vocab_size(dataset: Any, depth: int = _DEPTH) -> int:
    """Return the `vocab_size` of a dataset, or of those in a `Subset` or `ConcatDataset`, or 0."""
    if isinstance(size := getattr(dataset, 'vocab_size', None), int | np.integer):
        return int(size)
    attributes = getattr(dataset, '__dict__', {}) if depth else {}
    parts = attributes.get('datasets')
    parts = parts if isinstance(parts, list | tuple) else [attributes.get('dataset')]
    return max((_dataset_vocab_size(p, depth - 1) for p in parts if p is not None), default=0)


def _integer_arrays(datasets: Sequence[Any]) -> Iterator[NDArray[Any]]:
    """Yield the arrays and tensors of integers that the *datasets* hold, as arrays."""
    for value in _held_values(datasets):
        is_integer_tensor = is_tensor(value) and value.is_cpu and not value.is_floating_point()
        array = value.numpy() if is_integer_tensor and not value.is_sparse else value
        if isinstance(array, np.ndarray) and array.dtype.kind in 'iu' and array.ndim:
            yield array


def _held_values(datasets: Sequence[Any]) -> Iterator[Any]:
    """Yield the datasets, and the values in their attributes and containers."""
    level, seen = [*datasets], set[int]()
    for _ in range(_DEPTH):
        level = [*{id(value): value for value in level if id(value) not in seen}.values()]
        seen.update(map(id, level))
        yield from level
        level = [item for value in level for item in islice(_items_of(value), _ITEMS)]


def _items_of(value: Any) -> Any:
    if isinstance(value, dict):
        return value.values()
    if isinstance(value, list | tuple):
        return value
    is_code = isinstance(value, type | FunctionType | ModuleType)
    return () if is_code else getattr(value, '__dict__', {}).values()


def _mapped_arrays(source: SampleSource) -> list[Any]:
    return [value for value in _held_values(source.datasets) if mapped_view(value)]


def _digest(source: SampleSource, probes: str) -> str:
    """Hash the sizes and the *probes*. A run's ID also covers the files behind the datasets."""
    return sha256(repr((source.sizes, probes)).encode()).hexdigest()
