"""Pack the simulator's source and the user's plug-ins for remote workers."""

from __future__ import annotations

import io
import sys
import zipfile
from collections.abc import Iterator, Mapping, Sequence
from hashlib import sha256
from importlib.util import find_spec
from pathlib import Path
from typing import Any, NamedTuple

from bosphorus.simulator.identity.dependencies import modules_beside
from bosphorus.simulator.recording.identity import PACKAGES, source_digest

PLUGINS = 'plugins.txt'
"""The file in the archive that lists its plug-ins, one per line."""

_EXCLUDED = {'__pycache__', 'py.typed'}
_FIXED_DATE = (1980, 1, 1, 0, 0, 0)


class CodeArchive(NamedTuple):
    """A zip file of the simulator and plug-in code, which is unpacked once per machine.

    Attributes
    ----------
    digest : str
        Hash of the content, used to name the folder it is unpacked into.
    archive : bytes
        A zip file.
    """

    digest: str
    archive: bytes

    @classmethod
    def of(cls, plugins: Sequence[Path] = ()) -> CodeArchive:
        """Create an archive of the simulator, the *plugins* and the local modules they import."""
        files = {'source.txt': source_digest().hex().encode(), **dict(_sources())}
        names = plugin_names(plugins)
        for name, plugin in zip(names, plugins, strict=True):
            folder = name.rpartition('/')[0]
            for path in (plugin, *modules_beside(plugin).values()):
                files[f'{folder}/{path.relative_to(plugin.parent).as_posix()}'] = path.read_bytes()
        files[PLUGINS] = '\n'.join(names).encode()
        archive = pack_files(files)
        return cls(sha256(archive).hexdigest()[:16], archive)


def plugin_names(plugins: Sequence[Path]) -> list[str]:
    """Return the path of each plug-in file inside the archive."""
    return [f'plugins/{number:03d}/{path.name}' for number, path in enumerate(plugins)]


def _facade() -> Iterator[tuple[str, bytes]]:
    """Yield the files of the `bosphorus` package, which plug-ins import."""
    for path in sorted(Path(str(sys.modules['bosphorus'].__file__)).parent.glob('*.py')):
        yield f'bosphorus/{path.name}', path.read_bytes()


def _sources() -> Iterator[tuple[str, bytes]]:
    yield from _facade()
    for package in PACKAGES:
        spec = find_spec(f'bosphorus.{package}')
        for place in (spec and spec.submodule_search_locations) or ():
            for path in sorted(Path(place).rglob('*')):
                if path.is_file() and not _EXCLUDED & set(path.relative_to(place).parts):
                    yield (
                        f'bosphorus/{package}/{path.relative_to(place).as_posix()}',
                        path.read_bytes(),
                    )


def pack_files(files: Mapping[str, bytes]) -> bytes:
    """Build a reproducible zip archive from a mapping of file names to contents.

    Examples
    --------
    >>> unpack_files(pack_files({'a/b.txt': b'text'}))
    {'a/b.txt': b'text'}
    """
    out = io.BytesIO()
    with zipfile.ZipFile(out, 'w', zipfile.ZIP_DEFLATED) as archive:
        for name, content in files.items():
            archive.writestr(zipfile.ZipInfo(name, _FIXED_DATE), content, zipfile.ZIP_DEFLATED)
    return out.getvalue()


def unpack_files(archive: bytes) -> dict[str, Any]:
    """Read a zip archive into a dict that maps file names to contents."""
    with zipfile.ZipFile(io.BytesIO(archive)) as inside:
        return {name: inside.read(name) for name in inside.namelist()}
