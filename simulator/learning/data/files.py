"""Read and hash dataset files: NumPy archives, and IDX files such as those of MNIST."""

from __future__ import annotations

import zipfile
import zlib
from collections.abc import Container, Iterator, Mapping, Sequence
from contextlib import contextmanager
from hashlib import sha256
from io import SEEK_END, BytesIO
from math import prod
from pathlib import Path
from tokenize import TokenError
from typing import Any, BinaryIO, Literal, TypeAlias

import numpy as np
from numpy.lib import format as npy
from numpy.typing import NDArray

from bosphorus.simulator.diagnostics.errors import DataError, as_sentence, did_you_mean
from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.files import read_bytes, report_similar
from bosphorus.simulator.files.compressed import check_expansion, gunzip
from bosphorus.simulator.host.memory import refuse_above
from bosphorus.simulator.learning.data.dataset import (
    NO_COLUMNS,
    Columns,
    Dataset,
    Samples,
    dataset,
)
from bosphorus.simulator.learning.data.targets import Kind, read_targets
from bosphorus.simulator.learning.data.token_arrays import are_token_splits, token_dataset
from bosphorus.simulator.learning.task import is_channels_first, looks_channels_first
from bosphorus.simulator.units import InputFile

IDX_TYPES = {8: 'u1', 9: 'i1', 11: '>i2', 12: '>i4', 13: '>f4', 14: '>f8'}


InputFiles: TypeAlias = InputFile | list[InputFile]
"""One file, or several that belong together."""

NAMES = (
    ('inputs', 'targets', 'test_inputs', 'test_targets'),
    ('x_train', 'y_train', 'x_test', 'y_test'),  # Keras
    ('train_images', 'train_labels', 'test_images', 'test_labels'),  # MedMNIST
)
"""Conventional names of the training inputs, training targets, test inputs and test targets."""


_DIRECTORY_ENTRY = b'PK\x01\x02'  # the signature of an entry in a zip file's directory


class Archive(Mapping[str, NDArray[Any]]):
    """A read-only mapping from names to the arrays of an .npz file.

    An array is read from the open *file* only when it is accessed. The *skipped* ones are left out,
    so they need not fit in memory.

    Attributes
    ----------
    shapes : dict of str to tuple of int
        The shape of each array, from its header.

    Raises
    ------
    DataError
        If the file is not an archive of plain arrays, or expands beyond the limit.
    """

    def __init__(self, path: str, file: BinaryIO, skipped: Container[str] = ()):
        self._path = path
        if file.read(len(npy.MAGIC_PREFIX)) == npy.MAGIC_PREFIX:
            raise DataError(
                f'{path}: The file contains no named arrays. Save the inputs and targets with '
                '`numpy.savez`.'
            )
        with self._reading():
            file_size = file.seek(0, SEEK_END)
            self._zip = zipfile.ZipFile(file)
            self._check_directory()
            members = [info for info in self._zip.infolist() if info.filename.endswith('.npy')]
            named = {info.filename.removesuffix('.npy'): info for info in members}
            self._members = {name: info for name, info in named.items() if name not in skipped}
            size = sum(info.file_size for info in self._members.values())
            check_expansion(
                path, DataError, file_size, size, 'save it uncompressed with numpy.savez'
            )
            refuse_above(size, 'the archive')
            self.shapes = {name: self._shape(info) for name, info in self._members.items()}
        if not members:
            raise DataError(
                f'{path}: The file contains no named arrays. Save the inputs and targets with '
                '`numpy.savez`.'
            )

    def __getitem__(self, name: str) -> NDArray[Any]:
        member = self._members[name]
        with self._reading(), self._zip.open(member) as file:
            array = npy.read_array(file, allow_pickle=False)
            # The CRC is checked only at the member's end, which a damaged shape does not reach.
            while file.read(2**20):
                pass
            return array

    def __contains__(self, name: object) -> bool:
        return name in self._members

    def __iter__(self) -> Iterator[str]:
        return iter(self._members)

    def __len__(self) -> int:
        return len(self._members)

    def _check_directory(self) -> None:
        """Detect damage to the zip directory, which has no checksum and could hide an array."""
        for member in self._zip.infolist():
            self._zip.open(member).close()  # compares the name with that in the member's header
            if member.comment.startswith(_DIRECTORY_ENTRY):
                raise zipfile.BadZipFile(f'the entry of {member.filename} overlaps the next one')

    def _shape(self, member: zipfile.ZipInfo) -> tuple[int, ...]:
        with self._zip.open(member) as file:
            is_first_version = npy.read_magic(file) == (1, 0)
            read = npy.read_array_header_1_0 if is_first_version else npy.read_array_header_2_0
            shape, _, dtype = read(file)
        if not dtype.hasobject and prod(shape) * dtype.itemsize > member.file_size:
            raise ValueError(f'{member.filename} is too short for an array of shape {shape}')
        return shape

    @contextmanager
    def _reading(self) -> Iterator[None]:
        try:
            yield
        except DataError:
            raise
        except MemoryError as error:
            raise DataError(
                f'{self._path}: {as_sentence(str(error))} Use a smaller file.'
            ) from None
        except (
            ValueError,
            SyntaxError,  # NumPy parses an array's header as Python
            TokenError,
            OSError,
            EOFError,
            RuntimeError,
            zipfile.BadZipFile,
            zlib.error,
        ) as error:
            raise DataError(
                f'{self._path}: The file is not a valid NumPy archive of numeric arrays ({error}).'
            ) from None


def read(path: str) -> bytes:
    """Return the contents of a file.

    Raises
    ------
    DataError
        If the file cannot be read.
    """
    return read_bytes(path, DataError)


def read_parts(*parts: InputFiles | None) -> list[list[tuple[str, bytes]]]:
    """Read the files of each split, skipping splits that are None.

    Each split becomes a list of (path, contents) pairs.
    """
    named = ([part] if isinstance(part, str) else part for part in parts if part is not None)
    return [[(name, read(name)) for name in names] for names in named]


def digest(*raw: bytes) -> str:
    """Return the SHA-256 hash of the concatenated byte strings."""
    return sha256(b''.join(raw)).hexdigest()


def npz(
    _rng: np.random.Generator | None = None,
    *,
    path: InputFile,
    inputs: str | None = None,
    targets: str | None = None,
    test_inputs: str | None = None,
    test_targets: str | None = None,
    kind: Kind | None = None,
    layout: Literal['channels_first', 'channels_last'] | None = None,
    standardize: bool = False,
    test_split: bool | None = None,
) -> Dataset:
    """Dataset from a NumPy archive (.npz).

    Bytes are scaled to [0, 1]. Integer arrays in which each target is the next input are token ids,
    unless `kind` is set or a built-in model needs features. Other arrays with one value per sample
    become columns that the ``column`` partition can use. An array such as ``test_site`` continues
    the column ``site`` for the test samples, so that each client is tested on its own.

    Parameters
    ----------
    path : str
        The file.
    inputs : str
        Name of the array of training samples, shape (N, ...). By default, the names `inputs`,
        `targets`, `test_inputs` and `test_targets` are tried, then those of Keras (`x_train`, ...)
        and of MedMNIST (`train_images`, ...).
    targets : str
        Name of the training targets, shape (N,) or (N, k).
    test_inputs : str
        Name of the test samples. Without them, a fifth of each class is held out.
    test_targets : str
        Name of the test targets.
    kind : str
        Whether targets are ``classes`` (in sorted order) or ``values``. By default, strings,
        integers and one-hot rows are classes.
    layout : str
        How the file stores images: ``channels_first`` is (N, C, H, W), and ``channels_last`` is
        (N, H, W, C). A PyTorch module then gets the channels first, and a built-in model last. By
        default, arrays are left as stored.
    standardize : bool
        Scale inputs (and regression targets) to mean 0 and standard deviation 1.
    test_split : bool
        If false, train on all samples, and measure the test scores on the training set.
    """
    raw = read(path)
    if (test_inputs is None) != (test_targets is None):
        raise DataError(
            f'{path}: `test_inputs` and `test_targets` must be set together. Set both or neither.'
        )
    stored = Archive(path, BytesIO(raw))
    names = [inputs or 'inputs', targets or 'targets']
    if test_inputs is not None and test_targets is not None:
        names += [test_inputs, test_targets]
    elif inputs is None and targets is None:
        names = _detect_array_names(stored) or names
    for name in names:
        if name not in stored:
            raise DataError(f'{path}: Unknown array {name!r}{did_you_mean(name, stored)}')
    arrays = [stored[name] for name in names]
    arrays[::2] = [_channels_last(path, images, layout) for images in arrays[::2]]
    columns = {
        name: stored[name]
        for name, shape in stored.shapes.items()
        if name != names[0] and shape == arrays[0].shape[:1]
    }
    has_test = test_split is not False
    may_be_tokens = kind is None and not standardize and (has_test or len(arrays) == 2)
    if may_be_tokens and are_token_splits(arrays):
        data = token_dataset(Path(path).name, arrays, digest(raw), columns, test_split=has_test)
    else:
        data = dataset_from_arrays(
            path, arrays, digest(raw), columns, kind, standardize=standardize, test_split=has_test
        )
    if len(arrays) == 4:
        tested = (key for key in columns if stored.shapes.get(f'test_{key}') == arrays[2].shape[:1])
        data = data._replace(test_columns={key: stored[f'test_{key}'] for key in tested})
        names += [f'test_{key}' for key in data.test_columns]
    if unused := ', '.join(sorted(stored.keys() - columns.keys() - {*names})):
        data = data._replace(notes=(*data.notes, f'The following arrays are not used: {unused}.'))
        warn(f'{data.name}: The following arrays are not used: {unused}.', kind='skipped_input')
    return data._replace(has_known_layout=layout is not None)


def _channels_last(path: str, images: NDArray[Any], layout: str | None) -> NDArray[Any]:
    """Convert channels-first images to channels-last.

    If *layout* is not set, square images are converted once a built-in image model needs that.
    Other shapes that may be channels-first get a warning.
    """
    shape = images.shape[1:]
    if layout is None and looks_channels_first(shape) and not is_channels_first(shape):
        warn(
            f'{Path(path).name}: Samples of shape {images.shape[1:]} appear to be '
            'channels-first, but were not converted. Set `layout: channels_first` to use '
            'them with the built-in image models.',
            kind='assumed_format',
        )
    if layout != 'channels_first':
        return images
    if images.ndim != 4:
        raise DataError(
            f'{path}: `layout: channels_first` requires shape (N, C, H, W), found {images.shape}.'
        )
    return np.ascontiguousarray(np.moveaxis(images, 1, -1))


def idx(
    _rng: np.random.Generator | None = None,
    *,
    images: InputFile,
    labels: InputFile,
    test_images: InputFile | None = None,
    test_labels: InputFile | None = None,
) -> Dataset:
    """Images from IDX files, the format of MNIST. The files may be gzipped.

    Bytes are scaled to [0, 1].

    Parameters
    ----------
    images : str
        The training images.
    labels : str
        The training labels.
    test_images : str
        The test images. By default a fifth of each class is held out.
    test_labels : str
        The test labels.

    References
    ----------
    .. [1] LeCun, Cortes & Burges, "The MNIST database of handwritten digits", 1998.
    """
    if (test_images is None) != (test_labels is None):
        raise DataError(
            f'{images}: `test_images` and `test_labels` must be set together. Set both or neither.'
        )
    paths = [path for path in (images, labels, test_images, test_labels) if path is not None]
    raw = [read(path) for path in paths]
    arrays = [parse_idx(path, part) for path, part in zip(paths, raw, strict=True)]
    for path, array in zip(paths[1::2], arrays[1::2], strict=True):
        if array.ndim != 1 or array.dtype.kind not in 'iu':
            raise DataError(
                f'{path}: Expected one integer label per sample, found {array.dtype} values '
                f'of shape {array.shape}.'
            )
    data = dataset_from_arrays(images, arrays, digest(*raw), kind='classes')
    return data._replace(has_known_layout=len(data.task.inputs) == 2)  # gray, as in MNIST


def archive(path: str, raw: bytes) -> dict[str, NDArray[Any]]:
    """Load a NumPy archive (.npz) into a dictionary of arrays.

    Raises
    ------
    DataError
        If the file is not an archive of plain arrays.
    """
    return dict(Archive(path, BytesIO(raw)))


def dataset_from_arrays(
    path: str,
    arrays: Sequence[NDArray[Any]],
    sha: str | None,
    columns: Columns = NO_COLUMNS,
    kind: Kind | None = None,
    *,
    standardize: bool = False,
    test_split: bool = True,
) -> Dataset:
    """Build a `Dataset` from input and target arrays that were loaded from a file.

    Parameters
    ----------
    path : str
        The source file.
    arrays : sequence of two or four arrays
        Training inputs and targets, optionally followed by test inputs and targets.
    sha : str
        Hash of the file. With None, the arrays are hashed.
    columns : mapping of str to array, shape (N,)
    kind : str, optional
        See `read_targets`.
    standardize, test_split : bool
        See `dataset`.
    """
    inputs, notes = _scale_uint8(arrays[::2])
    targets, classes = read_targets(path, arrays[1::2], kind)
    test = Samples(inputs[1], targets[1]) if len(arrays) > 2 else None
    name = Path(path).name
    report_similar(f'{name}: Some labels', classes)
    for note in notes:
        warn(f'{name}: {note}', kind='assumed_format')
    data = dataset(
        name,
        inputs[0],
        targets[0],
        test,
        sha,
        columns,
        standardize=standardize,
        test_split=test_split,
    )
    return data._replace(classes=classes, notes=notes)


def _detect_array_names(arrays: Mapping[str, Any]) -> list[str]:
    """Detect the archive's naming convention, and return its input and target array names."""
    for names in NAMES:
        if {*names[:2]} <= arrays.keys():
            return list(names if {*names} <= arrays.keys() else names[:2])
    return []


def _scale_uint8(parts: Sequence[NDArray[Any]]) -> tuple[list[NDArray[Any]], tuple[str, ...]]:
    """Scale uint8 inputs to [0, 1], and return them with a message that reports the divisor.

    The divisor is the smallest ``2**bits - 1`` that is at least the largest value. Arrays of other
    dtypes are returned unchanged.
    """
    if any(part.dtype != np.uint8 for part in parts):
        return list(parts), ()
    bits = max(int(part.max(initial=1)) for part in parts).bit_length()
    divisor = 2**bits - 1
    note = f'Byte values were divided by {divisor}.'
    return [part / np.float32(divisor) for part in parts], (note,)


def parse_idx(path: str, raw: bytes) -> NDArray[Any]:
    """Return the array in an IDX file, which may be gzipped."""
    if raw[:2] == b'\x1f\x8b':
        raw = gunzip(path, raw, DataError)
    if len(raw) < 4 or raw[:2] != b'\0\0' or raw[2] not in IDX_TYPES or not raw[3]:
        first_bytes = raw[:4].hex(' ') or 'an empty file'
        raise DataError(
            f'{path}: The file is not in the IDX format used by MNIST. Expected it to start '
            f'with 00 00, a type code and the number of axes, found {first_bytes}.'
        )
    start = 4 + 4 * raw[3]
    if len(raw) < start:
        raise DataError(
            f'{path}: The IDX header is truncated. Expected {start} bytes, found {len(raw)}.'
        )
    shape = tuple(int(size) for size in np.frombuffer(raw[4:start], '>u4'))
    dtype = np.dtype(IDX_TYPES[raw[2]])
    expected = prod(shape) * dtype.itemsize
    if len(raw) - start != expected:
        raise DataError(
            f'{path}: The header declares {expected} bytes of data, but the file contains '
            f'{len(raw) - start}.'
        )
    return np.frombuffer(raw, dtype, offset=start).reshape(shape)
