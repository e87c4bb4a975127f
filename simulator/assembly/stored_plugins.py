"""Keep a built-in component from replacing the plug-in of the same name that a stored run used."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from pathlib import Path

from bosphorus.simulator.diagnostics.errors import PluginError
from bosphorus.simulator.keys.schema import Scenario
from bosphorus.simulator.registry import CATALOGUES
from bosphorus.simulator.results.traces import read_manifest, stored_format
from bosphorus.simulator.signatures.hooks import selected_components
from bosphorus.simulator.signatures.names import BUILTIN


def require_stored_plugins(
    file: Path, scenarios: Iterable[Scenario], overrides: Sequence[str] = ()
) -> None:
    """Check the *scenarios* that were read from *file*, if it belongs to a stored run.

    Raises
    ------
    PluginError
        If the name of one of the run's plug-ins now selects a built-in component, and *overrides*
        do not ask for that.
    """
    if stored_format(file) is None:
        return
    installed = {name for registry in CATALOGUES.values() for name in registry.plugin_sources}
    missing = {
        name: source
        for source, names in (read_manifest(file.parent).get('plugins') or {}).items()
        for name in names
        if name not in installed and not any(BUILTIN + name in text for text in overrides)
    }
    for choice in selected_components([*scenarios]):
        for name, source in missing.items():
            if choice.catalogue.resolve(name) == choice.key:
                raise PluginError(
                    f'{file}: This run used the {choice.kind} {name!r} from {source}, not the '
                    'built-in one. Pass that plug-in with --plugin (`plugins=` in Python).'
                )
