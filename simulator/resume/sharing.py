"""Find the stored runs that differ only in their cluster, to replay their training.

Such runs may belong to other variants or scenarios, so each training has an index in the results
folder. It only suggests snapshots: the journal proves a replay, and a lost index costs only time.
"""

from __future__ import annotations

import json
import os
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from secrets import token_hex
from typing import NamedTuple

from bosphorus.simulator.diagnostics.errors import RunFolderError
from bosphorus.simulator.results.traces import read_manifest

FOLDER = '.trainings'
"""The folder of the indexes, in the results folder."""

MAX_FAILURES = 2  # more than the successes, after which a change of the cluster is not tried again


class Entry(NamedTuple):
    """A finished run in an index.

    Attributes
    ----------
    folder : str
        Relative to the results folder.
    key : str
        Its resume key.
    layout : int
        A checksum of the nodes' ids, data shards and roles.
    cluster : mapping of str to str
        A hash of each key of its `cluster`.
    store : str
        The file of its snapshot, likewise, if other runs may replay it.
    tried : sequence of str, optional
        The keys of `cluster` in which it differs from the run that it has tried to replay.
    has_replayed : bool
    arithmetic : int, optional
        A checksum of the steps that it has computed.
    """

    folder: str
    key: str
    layout: int
    cluster: Mapping[str, str]
    store: str = ''
    tried: Sequence[str] | None = None
    has_replayed: bool = False
    arithmetic: int | None = None


class Offer(NamedTuple):
    """A run whose snapshot is in *store*, with the keys of `cluster` in which it differs."""

    folder: Path
    store: Path
    key: str
    differences: frozenset[str]


class SharedTraining(NamedTuple):
    """A run's place among the runs that have the same scenario apart from `cluster`.

    Attributes
    ----------
    index_file : Path
        The file that lists those that have finished, with one `Entry` per line.
    cluster : mapping of str to str
        A hash of each key of this run's `cluster`.
    loans : Path, optional
        A folder, if the command has more such runs. A snapshot that the run would not keep may be
        *lent* to them: it stays in that folder until `release`.
    """

    index_file: Path
    cluster: Mapping[str, str]
    loans: Path | None = None

    def offers(self, layout: int) -> Iterator[Offer]:
        """Yield the runs that are worth trying: the most similar cluster, then the latest run."""
        entries = [entry for entry in self._entries() if entry.layout == layout]
        trials = [
            (set(item.tried), item.has_replayed) for item in entries if item.tried is not None
        ]
        offered = [entry for entry in reversed(entries) if entry.store]
        for entry in sorted(offered, key=lambda entry: len(self._differences(entry))):
            differences = self._differences(entry)
            outcomes = [has_replayed for tried, has_replayed in trials if tried <= differences]
            if _has_failed_often(outcomes):
                continue
            folder, store = self._path_of(entry.folder), self._path_of(entry.store)
            if os.path.isfile(store) and _is_finished(folder):  # noqa: PTH113 - it raises no error
                yield Offer(folder, store, entry.key, differences)

    def is_worth_a_loan(self, own: Entry, *, depends_on_timing: bool) -> bool:
        """Return whether later runs can be expected to replay the run with the entry *own*.

        If timing may change what is learned, there must be earlier runs, all with the same
        arithmetic. In an asynchronous sweep, two similar clusters often agree by chance.
        """
        earlier = [entry for entry in self._entries() if entry.layout == own.layout]
        checksums = {entry.arithmetic for entry in earlier} - {None}
        if depends_on_timing and checksums != {own.arithmetic}:
            return False
        trials = [entry for entry in (*earlier, own) if entry.tried is not None]
        return not _has_failed_often([entry.has_replayed for entry in trials])

    def new_loan(self) -> Path | None:
        """Return an unused path for a lent store."""
        return self.loans and self.loans / f'{self.index_file.stem}.{token_hex(8)}.db'

    def add(self, folder: Path, store: Path | None, entry: Entry) -> None:
        """List the run in *folder*, which offers the snapshot in *store*."""
        with suppress(OSError, ValueError):  # the other runs then train
            offered = '' if store is None else self._relative(store)
            entry = entry._replace(folder=self._relative(folder), store=offered)
            self.index_file.parent.mkdir(exist_ok=True)
            with self.index_file.open('a', encoding='utf-8') as file:
                file.write(f'{json.dumps(entry)}\n')

    def end_loans(self) -> None:
        """Delete the stores that the command has lent for this training."""
        with suppress(OSError):
            for store in [*self.loans.glob(f'{self.index_file.stem}.*')] if self.loans else ():
                store.unlink()

    def release(self) -> None:
        """End the loans, and delete the index unless it lists another snapshot."""
        self.end_loans()
        with suppress(OSError, ValueError):
            stores = (self._path_of(entry.store) for entry in self._entries() if entry.store)
            if not any(map(Path.exists, stores)):
                self.index_file.unlink()
                self.index_file.parent.rmdir()  # unless it has other files

    def forget(self) -> None:
        """Delete the index, so that the next run trains."""
        with suppress(OSError):
            self.index_file.unlink()

    def _relative(self, path: Path) -> str:
        return Path(os.path.relpath(path, self.index_file.parent.parent)).as_posix()

    def _path_of(self, relative: str) -> Path:
        return self.index_file.parent.parent / relative

    def _differences(self, entry: Entry) -> frozenset[str]:
        return frozenset(key for key, _ in self.cluster.items() ^ entry.cluster.items())

    def _entries(self) -> list[Entry]:
        entries = []
        with suppress(OSError):
            for line in self.index_file.read_bytes().splitlines():
                with suppress(ValueError, TypeError):  # a killed process leaves half a line
                    entries.append(_parse_entry(line))
        return entries


def _has_failed_often(outcomes: Sequence[bool]) -> bool:
    return outcomes.count(False) - outcomes.count(True) >= MAX_FAILURES


def _is_finished(folder: Path) -> bool:
    """Return whether a run has passed its last checks, such as that of its inputs."""
    try:
        return bool(read_manifest(folder)['status'] == 'finished')
    except (RunFolderError, KeyError):
        return False


def _parse_entry(line: bytes) -> Entry:
    folder, key, layout, cluster, store, tried, has_replayed, arithmetic = json.loads(line)
    hashes = {name: str(value) for name, value in dict(cluster).items()}
    keys = None if tried is None else [*map(str, tried)]
    return Entry(str(folder), key, layout, hashes, str(store), keys, has_replayed, arithmetic)
