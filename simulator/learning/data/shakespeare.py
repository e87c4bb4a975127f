"""Loader for TensorFlow Federated's Shakespeare dataset, with its URL and checksum."""

from __future__ import annotations

from importlib import import_module
from io import BytesIO
from typing import Annotated

import numpy as np
from annotated_types import Ge, Le
from numpy.typing import NDArray

from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.learning.data.corpus import MARKS
from bosphorus.simulator.learning.data.dataset import Dataset, Samples
from bosphorus.simulator.learning.data.downloads import Download, Source, read_files
from bosphorus.simulator.learning.data.files import digest
from bosphorus.simulator.learning.data.pretrained_source import Source as Pretrained
from bosphorus.simulator.learning.data.sequences import sequences
from bosphorus.simulator.learning.data.tokenizer import Tokenizer
from bosphorus.simulator.learning.task import NONE, Task
from bosphorus.simulator.registry import DataProperties
from bosphorus.simulator.units import InputFile

SOURCE = Source(
    'shakespeare',
    (
        Download(
            'shakespeare.tar.bz2',
            ('https://storage.googleapis.com/tff-datasets-public/shakespeare.tar.bz2',),
            'sha256:0285be9906cb5f268092eee4edeeacfc2af4574f2941f7cc2f08a321d7f5c707',
        ),
    ),
    'a few MB',
)

START, END = '<start>', '<end>'

Speeches = list[tuple[str, str]]
"""A list of (speaking role, passage) pairs."""


@DataProperties(
    partition={'builtin:column': {'name': 'role'}}, next_token=True, accepts_tokenizer=True
)
def shakespeare(
    _rng: np.random.Generator | None = None,
    *,
    length: Annotated[int, Ge(2), Le(10_000)] = 80,
    root: InputFile | None = None,
    tokenizer: Pretrained | None = None,
) -> Dataset:
    """Shakespeare: next-character prediction with one client per role. Downloaded on first use.

    This is TensorFlow Federated's version, with 715 roles and a test split within each role. Each
    passage gets a start and an end token and is cut into windows; the last one is padded. By
    default, samples are partitioned by the column ``role``, so that each worker gets whole roles.

    Parameters
    ----------
    length : int
        Characters per window, or tokens with a `tokenizer`. The model predicts the next one at
        every position.
    root : str
        Folder to search first.
    tokenizer : mapping, optional
        A pretrained tokenizer, as `{name, revision}` or `{path}`. A `huggingface` model sets it to
        its own.

    References
    ----------
    .. [1] McMahan et al., "Communication-Efficient Learning of Deep Networks from Decentralized
       Data", AISTATS 2017.
    .. [2] Caldas et al., "LEAF: A Benchmark for Federated Settings", arXiv:1812.01097, 2018.
    """
    _require_h5py()  # before the download
    files = read_files(SOURCE, ['shakespeare_train.h5', 'shakespeare_test.h5'], root)
    train_speeches, test_speeches = (_read_speeches(path, raw) for path, raw in files)
    if tokenizer is not None:
        return _tokenize(train_speeches, test_speeches, Tokenizer(tokenizer), length)
    characters = set(''.join(passage for _, passage in train_speeches + test_speeches))
    vocabulary = (*MARKS, START, END, *sorted(characters))
    train, roles = _windows(train_speeches, vocabulary, length)
    test, _ = _windows(test_speeches, vocabulary, length)
    task = Task((length,), len(vocabulary), tokens=len(vocabulary), steps=length, causal=True)
    return sequences(
        'shakespeare',
        task,
        train,
        test,
        sha256=digest(*(raw for _, raw in files)),
        columns={'role': roles},
        vocabulary=vocabulary,
    )


def _tokenize(train: Speeches, test: Speeches, tokenizer: Tokenizer, length: int) -> Dataset:
    (train_windows, owners), (test_windows, _) = (
        tokenizer.next_token_windows([passage for _, passage in speeches], length)
        for speeches in (train, test)
    )
    roles = np.array([role for role, _ in train])[owners]
    task = tokenizer.next_token_task(length)
    data = sequences('shakespeare', task, train_windows, test_windows, columns={'role': roles})
    return data._replace(tokenizer=tokenizer.digest)


def _require_h5py() -> None:
    try:
        import_module('h5py')
    except ImportError:
        raise DataError(
            'shakespeare: This dataset requires h5py. Install it with `pip install h5py`, or use '
            'Python 3.14 or older if that fails.'
        ) from None


def _read_speeches(path: str, raw: bytes) -> Speeches:
    import h5py

    try:
        with h5py.File(BytesIO(raw), 'r') as file:
            return [
                (role, passage.decode())
                for role, group in sorted(file['examples'].items())
                for passage in group['snippets'][()]
            ]
    except (OSError, KeyError, ValueError, TypeError, AttributeError) as error:
        raise DataError(
            f'{path}: Expected an HDF5 file with UTF-8 text in examples/ROLE/snippets '
            f'({error}). For a plain text file, use the `text` dataset.'
        ) from None


def _windows(
    speeches: Speeches, vocabulary: tuple[str, ...], length: int
) -> tuple[Samples, NDArray[np.str_]]:
    """Split passages into fixed-length token windows, and return them with their speaking roles."""
    token_ids = {token: index for index, token in enumerate(vocabulary)}
    inputs, targets, roles = list[int](), list[int](), list[str]()
    for role, passage in speeches:
        tokens = [token_ids[token] for token in (START, *passage, END)]
        padding = [NONE] * (-(len(tokens) - 1) % length)
        inputs += tokens[:-1] + padding
        targets += tokens[1:] + padding
        roles += [role] * (len(inputs) // length - len(roles))
    samples = Samples(*(np.array(flat, np.int32).reshape(-1, length) for flat in (inputs, targets)))
    return samples, np.array(roles)
