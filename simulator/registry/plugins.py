"""Install plug-ins in the registries for the duration of a `with` block."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from simulator.catalogue import Plugin, install_plugins, load_plugin, packaged_plugins
from simulator.errors import PluginError, exit_called
from simulator.registry import CATALOGUES
from simulator.registry.interactive import Component, in_memory

__all__ = ['use_plugins']


@contextmanager
def use_plugins(
    files: Sequence[Path] = (), functions: Sequence[Callable[..., Any] | Component] = ()
) -> Iterator[list[Plugin]]:
    """Register plug-ins for the duration of a `with` block, and yield them as a list.

    The plug-ins come from installed packages, *files* and *functions*.

    Raises
    ------
    PluginError
        If a plug-in cannot be loaded, conflicts with an existing component, or calls `exit`.
    """
    plugins = [*packaged_plugins(), *(load_plugin(file) for file in files)]
    if functions:
        plugins.append(in_memory(functions))
    with install_plugins(plugins, CATALOGUES):
        try:
            yield plugins
        except SystemExit as error:
            raise PluginError(exit_called(error)) from error
