"""The SQLite file that holds what a run needs to resume: named values with checksums."""

from __future__ import annotations

import sqlite3
import zlib
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import closing, suppress
from itertools import count
from math import inf
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np

from bosphorus.simulator.device_arrays import DeviceMemory
from bosphorus.simulator.host.disk import free_disk
from bosphorus.simulator.recording.encoding import decode, split_arrays
from bosphorus.simulator.recording.lock import has_record_locks
from bosphorus.simulator.units import Bytes, format_quantity

STORE = 'resume.db'
"""The file's name in a run folder."""

_PAGE_BYTES = 4096
_PART_BYTES = 2**20  # SQLite copies a row twice in memory, and rejects one of more than 1 GB
LARGE_BYTES = 256e6  # a smaller store is overwritten in about a second
_LOCK_SECONDS = 60.0  # another run may be copying the file
_SHRINKS, _KEEPS_FREE_PAGES = 1, 2  # values of SQLite's `auto_vacuum`
_NO_SPACE = sqlite3.SQLITE_FULL, sqlite3.SQLITE_IOERR_WRITE  # a quota gives the second


class StoreError(Exception):
    """A store cannot be read or written. The message is a clause that gives the reason."""


class StoreFullError(StoreError):
    """A store has reached its size limit."""


class DiskFullError(StoreError):
    """The disk has no room for a write, which may succeed later."""


class Space(NamedTuple):
    """The disk space that a store may use.

    Attributes
    ----------
    limit : float
        The maximum size of the file in bytes.
    may_double : bool
        Whether a large file may exceed *limit* by the values that a write replaces. It then keeps
        their space for the next write. That is three times as fast as overwriting them, for which
        SQLite first copies them to its journal.
    reserve : float
        The bytes that a large write must leave free on the disk.
    """

    limit: float = inf
    may_double: bool = False
    reserve: float = 0.0


class _Item(NamedTuple):
    name: str
    structure: bytes
    arrays: list[np.ndarray]

    @property
    def size(self) -> int:
        return len(self.structure) + sum(array.nbytes for array in self.arrays)


class Store:
    """A file of named values, which is created by the first write.

    Each write is one transaction, so a killed process leaves the previous contents.

    Parameters
    ----------
    path : Path
    is_foreign : bool
        Whether the file belongs to a run whose folder this process has not locked.

    Attributes
    ----------
    space : Space
        It applies to the next writes.

    Examples
    --------
    >>> import tempfile
    >>> store = Store(Path(tempfile.mkdtemp()) / STORE)
    >>> store.write({'rounds': 3})
    >>> store.read('rounds')
    3
    >>> store.remove()
    """

    def __init__(self, path: Path, *, is_foreign: bool = False):
        self.path = path
        self._is_foreign = is_foreign
        self.space = Space()
        self._connection: sqlite3.Connection | None = None

    @property
    def size(self) -> int:
        """The size of the file in bytes, or 0 if there is none."""
        try:
            return self.path.stat().st_size
        except OSError:
            return 0

    def names(self) -> list[str]:
        """Return the names of all values."""
        return [str(name) for (name,) in self._select('SELECT name FROM item')]

    def content_bytes(self, names: Iterable[str]) -> int:
        """Return the total size of the arrays in the values called *names*."""
        query = (
            'SELECT (SELECT total(length(contents)) FROM item WHERE name=:name)'
            ' + (SELECT total(length(contents)) FROM part WHERE name=:name)'
        )
        return sum(int(self._select(query, {'name': name})[0][0]) for name in names)

    def read(self, name: str, memory: DeviceMemory | None = None) -> Any:
        """Return the value called *name*. Its device arrays belong to *memory*."""
        pieces = self._checked_pieces(name)
        structure, contents = next(pieces), bytearray()
        for part in pieces:
            contents += part
        try:
            return decode(zlib.decompress(structure).decode(), contents, memory)
        except (ValueError, zlib.error) as error:
            raise StoreError(f'{STORE} holds a value that cannot be loaded ({error})') from error

    def verify(self, names: Iterable[str]) -> None:
        """Raise `StoreError` unless the values called *names* are present and intact."""
        for name in names:
            for _ in self._checked_pieces(name):
                pass

    def write(self, values: Mapping[str, Any], obsolete: Iterable[str] = ()) -> None:
        """Delete the values called *obsolete* and store *values*, or else change nothing."""
        try:
            items = [_encoded(name, value) for name, value in values.items()]
        except (TypeError, OverflowError) as error:
            raise StoreError(str(error)) from error
        obsolete = [name for name in obsolete if name not in values]
        added_bytes, limit = sum(item.size for item in items), self.space.limit
        if added_bytes > limit:
            raise StoreFullError(f'{STORE} has reached its size limit')
        doubles = self.space.may_double and max(self.size, added_bytes) > LARGE_BYTES
        try:
            connection = self._connect(create=True)
            self._check_disk(added_bytes)
            limit += self.content_bytes(obsolete) if doubles else 0
            _set_pages(connection, limit, _KEEPS_FREE_PAGES if doubles else _SHRINKS)
            with connection:
                _delete(connection, [*values] if doubles else [*values, *obsolete])
                for item in items:
                    _insert(connection, item)
                _delete(connection, obsolete if doubles else [])
        except sqlite3.Error as error:
            self.close()  # the next connection completes a rollback that has failed too
            code = getattr(error, 'sqlite_errorcode', None)
            upper_bound = 1.1 * added_bytes + 2 * _PAGE_BYTES * (len(items) + 2)
            if code == sqlite3.SQLITE_FULL and self._has_reached(limit, upper_bound):
                raise StoreFullError(f'{STORE} has reached its size limit') from error
            kind = DiskFullError if code in _NO_SPACE else StoreError
            raise kind(f'{STORE} cannot be written ({error})') from error

    def copy_from(self, source: Store) -> None:
        """Replace the contents by those of *source*, which another process may be writing."""
        self.remove()
        try:
            with closing(source):
                source._connect().backup(self._connect(create=True))
        except sqlite3.Error as error:
            self.remove()
            raise StoreError(f'{STORE} cannot be copied ({error})') from error

    def close(self) -> None:
        """Close the file. The next access opens it again."""
        if self._connection is not None:
            self._connection.close()
            self._connection = None

    def move(self, target: Path) -> bool:
        """Move the file to *target*, which leaves this store empty. Return whether that worked."""
        self.close()
        try:
            self.path.replace(target)
        except OSError:
            return False
        return True

    def remove(self) -> None:
        """Delete the file, if it exists."""
        self.close()
        with suppress(OSError):
            self.path.unlink(missing_ok=True)
            self.path.with_name(f'{self.path.name}-journal').unlink(missing_ok=True)

    def _connect(self, *, create: bool = False) -> sqlite3.Connection:
        if self._connection is None:
            is_new = not self.size
            mode = 'rwc' if create else 'rw'
            if not has_record_locks(self.path.parent):
                # The folder's lock admits one writer, and no reader may roll back its transaction.
                mode = f'{"ro" if self._is_foreign else mode}&nolock=1'
            address = f'{_sqlite_uri(self.path.absolute())}?mode={mode}'
            self._connection = sqlite3.connect(address, timeout=_LOCK_SECONDS, uri=True)
            self._connection.execute('PRAGMA trusted_schema=OFF')
            # Some builds overwrite deleted values, although the file is truncated anyway.
            self._connection.execute('PRAGMA secure_delete=OFF')
            if create and is_new:
                self._connection.executescript(
                    f'PRAGMA page_size={_PAGE_BYTES}; PRAGMA auto_vacuum={_SHRINKS};'
                )
        if create:  # a full disk may have interrupted an earlier attempt
            self._connection.executescript(
                'CREATE TABLE IF NOT EXISTS item'
                ' (name TEXT PRIMARY KEY, checksum, structure, contents);'
                'CREATE TABLE IF NOT EXISTS part'
                ' (name TEXT, number INTEGER, contents, PRIMARY KEY (name, number));'
            )
        return self._connection

    def _select(self, query: str, values: Sequence[Any] | Mapping[str, Any] = ()) -> list[Any]:
        """Return all rows at once, because a signal handler may write while a cursor is open."""
        try:
            return self._connect().execute(query, values).fetchall()
        except (sqlite3.Error, UnicodeError) as error:
            raise StoreError(f'{STORE} is damaged or unreadable ({error})') from error

    def _checked_pieces(self, name: str) -> Iterator[bytes]:
        """Yield a value's structure and the parts of its contents, and then test its checksum."""
        match self._select('SELECT checksum, structure, contents FROM item WHERE name=?', [name]):
            case [(expected, bytes(structure), bytes(first))]:
                yield structure
                checksum = _initial_checksum(name, structure)
                for part in self._stored_parts(name, first):
                    checksum = zlib.crc32(part, checksum)
                    yield part
                if checksum == expected:
                    return
        raise StoreError(f'{STORE} is damaged (a value is missing or does not match its checksum)')

    def _stored_parts(self, name: str, first: bytes) -> Iterator[bytes]:
        yield first
        if len(first) < _PART_BYTES:
            return
        query = 'SELECT contents FROM part WHERE name=? AND number=?'
        for number in count(1):
            match self._select(query, (name, number)):
                case [(bytes(part),)]:
                    yield part
                case _:
                    return

    def _check_disk(self, added_bytes: int) -> None:
        """Reject a write that would fill the disk, which could end this run and others."""
        [(free_pages,)] = self._connect().execute('PRAGMA freelist_count').fetchall()
        new_bytes = 1.01 * added_bytes - free_pages * _PAGE_BYTES  # 1 % for SQLite's own data
        needed = new_bytes + min(new_bytes, self.space.reserve)
        if (free := free_disk(self.path.parent)) < needed:
            raise DiskFullError(
                f'{STORE} needs {format_size(needed)} of free disk space, but there is '
                f'{format_size(free)}'
            )

    def _has_reached(self, limit: float, added_bytes: float) -> bool:
        """Return whether *limit* has stopped a write, and not the disk or a quota."""
        return self.size + min(added_bytes, free_disk(self.path.parent)) > limit


def format_size(size: float) -> str:
    """Return a number of bytes for a message."""
    return format_quantity(size, Bytes, digits=3)


def _encoded(name: str, value: Any) -> _Item:
    structure, arrays = split_arrays(value)
    return _Item(name, zlib.compress(structure.encode(), 1), arrays)


def _sqlite_uri(path: Path) -> str:
    """Return the URI of a database. SQLite accepts a share's server only as part of the path."""
    uri = path.as_uri()
    return uri if uri.startswith('file:///') else uri.replace('file://', 'file:////', 1)


def _set_pages(connection: sqlite3.Connection, limit: float, auto_vacuum: int) -> None:
    pages = max(8, int(min(limit / _PAGE_BYTES, 2**31)))
    connection.execute(f'PRAGMA max_page_count={pages}').fetchall()
    if connection.execute('PRAGMA auto_vacuum').fetchall() != [(auto_vacuum,)]:
        connection.execute(f'PRAGMA auto_vacuum={auto_vacuum}')  # a transaction of its own


def _delete(connection: sqlite3.Connection, names: Sequence[str]) -> None:
    connection.executemany('DELETE FROM item WHERE name=?', zip(names))
    connection.executemany('DELETE FROM part WHERE name=?', zip(names))


def _insert(connection: sqlite3.Connection, item: _Item) -> None:
    """Store an item with the first part of its contents, and the other parts separately."""
    parts = _split_contents(item.arrays)
    first = next(parts)
    checksum = zlib.crc32(first, _initial_checksum(item.name, item.structure))
    for number, part in enumerate(parts, 1):
        checksum = zlib.crc32(part, checksum)
        connection.execute('INSERT INTO part VALUES (?,?,?)', (item.name, number, part))
    row = item.name, checksum, item.structure, first
    connection.execute('INSERT INTO item VALUES (?,?,?,?)', row)


def _split_contents(arrays: Iterable[np.ndarray]) -> Iterator[bytes]:
    """Yield the bytes of *arrays* in parts of `_PART_BYTES`, and a last part that is shorter."""
    pending: list[memoryview] = []
    room = _PART_BYTES
    for array in arrays:
        data = np.asarray(array).ravel().view(np.uint8).data
        while len(data) >= room:
            yield b''.join([*pending, data[:room]])
            data = data[room:]
            pending = []
            room = _PART_BYTES
        pending.append(data)
        room -= len(data)
    yield b''.join(pending)


def _initial_checksum(name: str, structure: bytes) -> int:
    return zlib.crc32(structure, zlib.crc32(name.encode()))
