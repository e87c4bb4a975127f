"""Load a pretrained model or tokenizer from the Hugging Face Hub or from a folder."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from importlib import import_module
from pathlib import Path
from typing import Annotated, Any

from annotated_types import MinLen
from pydantic import ConfigDict, Field, model_validator

from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.files import read_json
from bosphorus.simulator.learning.data.downloads import (
    NotDownloadedError,
    downloads_allowed,
    is_offline,
)
from bosphorus.simulator.signatures.options import AliasedModel
from bosphorus.simulator.units import InputFile

ADAPTER_CONFIG = 'adapter_config.json'

_SUFFIXES = frozenset({'.json', '.safetensors', '.bin', '.txt', '.model'})


def check_source(*, name: str | None, path: str | None, revision: str | None, **_: object) -> None:
    """Raise a `ValueError` unless the options select exactly one model."""
    if (name is None) == (path is None):
        raise ValueError('Specify either `name` (a model on the Hub) or `path` (a folder).')
    if revision is not None and name is None:
        raise ValueError('`revision` only applies to models on the Hub. Remove it.')
    if name and (Path(name).is_absolute() or name.startswith(('.', '~')) or Path(name).is_dir()):
        raise ValueError(
            f'`name` is for models on the Hub, but {name!r} is a local path. Use `path` instead.'
        )


class Source(AliasedModel):
    """A model on the Hugging Face Hub or on disk."""

    model_config = ConfigDict(extra='forbid', strict=True, frozen=True)

    name: Annotated[Annotated[str, MinLen(1)] | None, Field(description='Name on the Hub.')] = None
    path: Annotated[
        InputFile | None, Field(description='A folder written by `save_pretrained`.')
    ] = None
    revision: Annotated[str | None, Field(description='Branch, tag or commit on the Hub.')] = None

    @model_validator(mode='after')
    def _check(self) -> Source:
        check_source(name=self.name, path=self.path, revision=self.revision)
        return self

    @property
    def title(self) -> str:
        """The name to use in messages."""
        return str(self.name or self.path)

    def base(self) -> Source:
        """Return the base model if this is the folder of a PEFT adapter, and otherwise itself.

        Raises
        ------
        DataError
            If the adapter does not name a base model that exists.
        """
        if self.path is None or not _is_adapter(Path(self.path)):
            return self
        config = read_adapter_config(Path(self.path))
        name = str(config.get('base_model_name_or_path') or '')
        base = os.path.expanduser(name)  # noqa: PTH111 - keeps an unknown ~user
        # An export names its base model relative to the project, which is one of these folders.
        for start in (Path(), Path(self.path), *Path(self.path).parents):
            folder = start / base
            if name and (folder / 'config.json').is_file():
                return Source(path=str(folder.resolve()))
        with suppress(ValueError):  # no name, or a local path
            return Source(name=name, revision=config.get('revision'))
        raise DataError(
            f'{self.path}: The folder holds a PEFT adapter, but its base model was not found '
            f'(`base_model_name_or_path` is {name or None!r}). Correct that key in '
            f'{ADAPTER_CONFIG}. Or set `path` to the base model, add `lora`, and set '
            "`learning.start` to the adapter's .safetensors file."
        )

    def load(self, class_name: str, **options: Any) -> Any:
        """Call `from_pretrained` on a class of `transformers`. Code from the Hub is never run.

        Raises
        ------
        NotDownloadedError
            If downloads are disabled and the files are not in the cache.
        DataError
            If the files cannot be found or read.
        """
        if self.path is not None and _is_adapter(Path(self.path)):
            if not Path(self.path, 'tokenizer_config.json').is_file():
                return self.base().load(class_name, **options)
        elif self.path is not None and not pretrained_files(Path(self.path)):
            raise DataError(
                f'{self.path}: Expected a folder written by `save_pretrained`, with a config.json.'
            )
        transformers = import_library('transformers')
        is_local = self.path is not None or is_offline() or not downloads_allowed()
        try:
            with _quiet(transformers):
                return getattr(transformers, class_name).from_pretrained(
                    self.title,
                    revision=self.revision or 'main',
                    local_files_only=is_local,
                    trust_remote_code=False,
                    **options,
                )
        except Exception as error:  # noqa: BLE001 - network, authentication and format errors
            raise self._error(class_name, error) from None

    def _error(self, class_name: str, error: Exception) -> DataError:
        is_unreachable = self.name is not None and isinstance(error, OSError)
        if is_unreachable and not downloads_allowed():
            return NotDownloadedError(
                f'{self.name} is not in the Hugging Face cache and will be downloaded by the first '
                'run.'
            )
        reason = ' '.join(str(error).split())[:300]
        remedy = (
            ' Check the name. To work offline, call `save_pretrained(FOLDER)` on the model and its '
            'tokenizer on another machine, and set `path: FOLDER` instead of `name`.'
        )
        return DataError(
            f'{self.title}: `{class_name}` could not be loaded ({type(error).__name__}: {reason}).'
            f'{remedy if is_unreachable else ""}'
        )


def pretrained_files(folder: Path) -> list[Path]:
    """List the files of a model, a tokenizer, or an adapter and its base model in *folder*."""
    configs = ('config.json', 'tokenizer_config.json', ADAPTER_CONFIG)
    if not any((folder / name).is_file() for name in configs):
        return []
    files = sorted(file for file in folder.iterdir() if file.suffix in _SUFFIXES and file.is_file())
    if _is_adapter(folder):
        with suppress(DataError):  # loading the model reports it
            if base := Source(path=str(folder)).base().path:
                files += pretrained_files(Path(base))
    return files


def read_adapter_config(folder: Path) -> dict[str, Any]:
    """Return the settings that `peft` has saved in *folder*."""
    config = read_json(str(folder / ADAPTER_CONFIG), DataError)
    if not isinstance(config, dict):
        raise DataError(
            f'{folder / ADAPTER_CONFIG}: Expected a JSON object, found {type(config).__name__}. '
            'Save the adapter again.'
        )
    return config


def _is_adapter(folder: Path) -> bool:
    return (folder / ADAPTER_CONFIG).is_file() and not (folder / 'config.json').is_file()


def import_library(name: str) -> Any:
    """Import an optional library, or raise a `DataError` that says how to install it."""
    try:
        return import_module(name)
    except ImportError as error:
        raise DataError(
            f'huggingface: The `{error.name or name}` package is not installed. Install it with '
            '`pip install torch transformers peft`.'
        ) from None


@contextmanager
def _quiet(transformers: Any) -> Iterator[None]:
    """Hide the library's progress bars and loading reports, which every run would repeat."""
    logging = transformers.utils.logging
    verbosity, has_bars = logging.get_verbosity(), logging.is_progress_bar_enabled()
    logging.set_verbosity_error()
    logging.disable_progress_bar()
    try:
        yield
    finally:
        logging.set_verbosity(verbosity)
        if has_bars:
            logging.enable_progress_bar()
