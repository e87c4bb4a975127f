"""Recognize library calls whose results depend on something that a run ID does not cover."""

from __future__ import annotations

import re
from enum import Enum

__all__ = ['FILE_METHODS', 'PATH_OPERATIONS', 'SEEDING', 'Effect', 'effect_of']


class Effect(Enum):
    """A reason why a component's result cannot be derived from its code, with its remedy."""

    FILES = (
        'opens files itself',
        'Read each file once, from a path that is an option of type `InputFile`',
    )
    ENVIRONMENT = ('reads the environment', 'Pass the value as an option')
    DYNAMIC = ('chooses code at run time', 'Use ordinary imports and calls')
    EXTERNAL = ('uses another program or the network', 'Store the data in an `InputFile`')
    RANDOM = ('uses a global random number generator', 'Use a seeded generator')
    CACHED = ('calls a function that cached results before an edit', 'Define that function again')
    OPAQUE = ('uses an object whose state cannot be read', 'Create the object inside the component')

    def __init__(self, description: str, remedy: str) -> None:
        self.description = description
        self.remedy = remedy


FILE_METHODS = frozenset(
    {'read_text', 'read_bytes', 'open', 'glob', 'rglob', 'iterdir', 'is_file', 'from_pretrained'}
)
"""Methods that access files, whatever object they are called on."""

PATH_OPERATIONS = frozenset(
    {'with_name', 'with_stem', 'with_suffix', 'parent', 'dirname', 'glob', 'rglob', 'iterdir'}
    | {'listdir', 'scandir', 'walk'}
)
"""Names of the operations that lead from one path to other files."""

SEEDING = frozenset({'random.seed', 'numpy.random.seed'})
"""Calls after which a global random number generator no longer depends on earlier code."""

_PATTERNS = {
    Effect.DYNAMIC: r"""
        builtins\.(eval|exec|globals|__import__) | sys\.(modules|_getframe)(\..*)?
        | (_frozen_importlib|importlib(?!\.(metadata|resources))|runpy|ctypes|cffi)(\..*)?
        | pkgutil\.resolve_name | pydoc\.locate | torch\.utils\.cpp_extension\..*
    """,
    Effect.ENVIRONMENT: r"""
        (os|posix|nt)\.(environb?|getenvb?|getcwd|cpu_count)(\..*)? | .*path\.expandvars
        | sys\.(argv|stdin)(\..*)? | builtins\.input | argparse\.ArgumentParser
    """,
    Effect.EXTERNAL: r"""
        (subprocess|_?socket|urllib\.request|http|requests|httpx|huggingface_hub|torch\.hub)(\..*)?
        | (os|posix|nt)\.(system|popen)
    """,
    Effect.RANDOM: r"""
        random\.(?!Random|seed)\w+
        | numpy\.random\.(?!default_rng|seed|bit_generator|mtrand)[a-z]\w*
    """,
    Effect.FILES: r"""
        (?!(json|_?pickle|yaml|tomllib)\.)(.*\.)(
            open | open_\w+ | load | loadtxt | loadmat | load_(npz|file|dataset|from_disk|model)
            | load_svmlight_file | read_\w+ | fromfile | from_file | genfromtxt | memmap | imread
            | mmread | listdir | scandir | FileIO | ParquetFile | fetch_\w+
        )
        | (glob|fileinput|linecache|shelve|_?sqlite3|zipfile|tarfile|h5py|zarr|configparser)\..*
        | (torchvision\.datasets|importlib\.resources|scipy\.io|pyarrow\.dataset)\..*
        | os\.walk | (os\.path|genericpath)\.(exists|isfile|getsize)
    """,
}


def effect_of(name: str) -> Effect | None:
    """Return the effect of using the library object with a dotted *name*, if it has one.

    Examples
    --------
    >>> effect_of('numpy.loadtxt').name, effect_of('numpy.linalg.norm')
    ('FILES', None)
    """
    matches = (
        effect for effect, pattern in _PATTERNS.items() if re.fullmatch(pattern, name, re.VERBOSE)
    )
    return next(matches, None)
