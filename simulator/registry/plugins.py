"""Install plug-ins in the registries for the duration of a `with` block."""

from __future__ import annotations

import sys
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from pkgutil import resolve_name
from typing import Any

from bosphorus.simulator.diagnostics.errors import PluginError, exit_called
from bosphorus.simulator.files.digests import content_digests
from bosphorus.simulator.host.process import process_wide, raised_by_handler
from bosphorus.simulator.identity.opened_files import observing_lookups
from bosphorus.simulator.identity.shared_state import StateWatch
from bosphorus.simulator.registry import CATALOGUES
from bosphorus.simulator.registry.interactive import Component, in_memory
from bosphorus.simulator.registry.learning import MODELS, MODULE_OPTIMIZER, OPTIMIZERS
from bosphorus.simulator.signatures import Plugin, install_plugins, load_plugin, packaged_plugins
from bosphorus.simulator.signatures.plugins import components_by_name

Key = tuple[str, str]
"""The source and the name of a component."""

_SHARED = (
    '`{component}` reads {variables}, which an earlier run in this process has changed, or this '
    'run before it had to start again. Its result would depend on what ran before. Move the '
    'component to a plug-in file, which starts afresh in each run, or use the `rng` that it '
    "receives. Keep state in a local variable, a rule's `state` or an attack's `view.memory`, and "
    'cache constants with `functools.cache`.'
)
_installations: list[_Installation] = []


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
    with ExitStack() as stack:
        # Loading a file appends its folder, so that its functions can import local modules lazily.
        for folder in {str(Path(file).parent.resolve()) for file in files}.difference(sys.path):
            stack.callback(_remove_from_path, folder)
        installation = _Installation(files, functions)
        stack.callback(installation.uninstall)
        installation.install()
        plugins = [*installation.plugins]
        if any(reach.functions for plugin in plugins for reach in plugin.reach.values()):
            _installations.append(installation)
            stack.callback(_installations.remove, installation)
            stack.enter_context(_shared_lookups())
        try:
            yield plugins
        except SystemExit as error:
            if raised_by_handler(error):
                raise
            raise PluginError(exit_called(error)) from error


def refresh_plugins(components: Collection[Key]) -> bool:
    """Give the *components* of a run the state that they would have if it were the only one.

    Return whether they have been loaded again since the study began.

    Raises
    ------
    PluginError
        If an earlier run has changed a variable that they read, and that no plug-in file creates.
    """
    for installation in reversed([*_installations]):
        if own := [key for key in components if key in installation.components]:
            installation.refresh(own)
            return installation.is_reloaded
    return False


def have_changed_state(components: Collection[Key]) -> bool:
    """Return whether the current run has changed a variable or a log of its *components*."""
    return any(installation.have_changed(components) for installation in _installations)


class _Installation:
    """The plug-ins of one `use_plugins` block, whose files can be loaded again."""

    def __init__(self, files: Sequence[Path], functions: Sequence[Callable[..., Any] | Component]):
        self._files = {str(file): Path(file).absolute() for file in files}
        self.plugins = [*packaged_plugins(), *map(load_plugin, files)]
        if functions:
            self.plugins.append(in_memory(functions))
        self.is_reloaded = False
        self._digests = self._file_digests()
        self._registered = ExitStack()
        self._watches: dict[Key, StateWatch] = {}
        self._errors: dict[Key, str] = {}  # a new watch would take the changed state as initial
        self._has_run = False
        self._watch(self._files)

    @property
    def components(self) -> dict[Key, list[Callable[..., Any]]]:
        """The components that have user code."""
        return {
            (plugin.source, name): components
            for plugin in self.plugins
            for name, components in components_by_name(plugin).items()
            if plugin.reach[name].functions
        }

    def install(self) -> None:
        """Add the components to the registries."""
        self._registered.enter_context(install_plugins(self.plugins, CATALOGUES))
        self._registered.enter_context(install_plugins(_module_optimizer(self.plugins), CATALOGUES))

    def uninstall(self) -> None:
        """Remove the components from the registries."""
        self._registered.close()

    def refresh(self, keys: Sequence[Key]) -> None:
        """Prepare the components *keys* for a run. See `refresh_plugins`."""
        is_first, self._has_run = not self._has_run, True
        if is_first:  # a script's variables are never reset, so its first run defines their state
            self._watch({plugin.source for plugin in self.plugins}.difference(self._files))
        changed = {key: self._watches[key].changed() for key in keys}
        in_files = [key for key in keys if key[0] in self._files]
        if any(changed[key] or self._watches[key].caches_mutable_values() for key in in_files):
            self._reload()
            for key in in_files:  # a module in another folder keeps its state
                changed[key] = dict(changed[key].items() & self._watches[key].initial.items())
        for key, variables in changed.items():
            if variables and not is_first:
                names = ', '.join(sorted({f'`{name}`' for _, name in variables}))
                self._errors[key] = _SHARED.format(component=key[1], variables=names)
        for key in keys:
            if key in self._errors:
                raise PluginError(self._errors[key])

    def have_changed(self, keys: Collection[Key]) -> bool:
        """Return whether a variable of one of the components *keys* has changed."""
        return any(self._watches[key].differs_now() for key in keys if key in self._watches)

    def _reload(self) -> None:
        if self._file_digests() != self._digests:
            raise PluginError(
                "A plug-in file was edited after the run's ID was computed. Run the scenario again "
                'to use the new code.'
            )
        self.plugins = [
            load_plugin(plugin.source) if plugin.source in self._files else plugin
            for plugin in self.plugins
        ]
        self.uninstall()
        self.install()
        self.is_reloaded = True
        self._watch(self._files)

    def _watch(self, sources: Collection[str]) -> None:
        for key, components in self.components.items():
            if key[0] in sources:
                self._watches[key] = StateWatch(key[1], components)

    def _file_digests(self) -> dict[str, str]:
        modules = [path for plugin in self.plugins for path in plugin.modules.values()]
        return dict(content_digests([*self._files.values(), *modules]))


def _module_optimizer(plugins: Sequence[Plugin]) -> list[Plugin]:
    """Return the default optimizer of custom models, as part of the last plug-in that has one."""
    sources = [plugin.source for plugin in plugins if MODELS in map(CATALOGUES.get, plugin.entries)]
    if not sources or MODULE_OPTIMIZER in OPTIMIZERS:
        return []
    function = resolve_name(
        'bosphorus.simulator.learning.torch_backend.optimizers.components:from_module'
    )
    return [Plugin(sources[-1], {'optimizers': {MODULE_OPTIMIZER: function}})]


def _remove_from_path(folder: str) -> None:
    if folder in sys.path:
        sys.path.remove(folder)


@process_wide
def _shared_lookups() -> Iterator[None]:
    """Observe file lookups until the last of all concurrent studies has ended."""
    with observing_lookups():
        yield
