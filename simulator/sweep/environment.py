"""Identify the library versions and plug-in code that go into a run's ID."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from bosphorus.simulator.identity.torch_state import torch_state
from bosphorus.simulator.recording.identity import numerical_versions
from bosphorus.simulator.scenario import RunSpec
from bosphorus.simulator.scenario.tools.plugins import plugin_components
from bosphorus.simulator.signatures import Plugin


class Environment(NamedTuple):
    """The library versions and plug-in code hashes on the machine that executes the runs.

    It holds only plain data, so that a Dask worker can send it to the client.

    Attributes
    ----------
    versions, versions_with_torch, versions_with_transformers : str
        Versions of Python and the numerical libraries, as in ``'python 3.12.1 numpy 2.1.0'``.
    plugins : mapping
        For each plug-in source, the digest of each component. A digest covers the component's
        code and the versions of the libraries it imports.
    torch_state : str
        A hash of the default dtype, global hooks and patches of PyTorch, if there are any.
    """

    versions: str
    versions_with_torch: str
    plugins: Mapping[str, Mapping[str, str]]
    versions_with_transformers: str = ''
    torch_state: str = ''

    @classmethod
    def local(cls, plugins: Sequence[Plugin], *, inspect_torch: bool = True) -> Environment:
        """Return the library versions of this process and the digests of *plugins*.

        Searching PyTorch for patches takes longer than a small run. Set *inspect_torch* to false
        if `may_use_torch` holds for none of the runs.
        """
        digests = {plugin.source: dict(plugin.code) for plugin in plugins}
        return cls(
            numerical_versions().decode(),
            numerical_versions('torch').decode(),
            digests,
            numerical_versions('torch', 'transformers', 'tokenizers', 'peft').decode(),
            torch_state() if inspect_torch else '',
        )

    def renamed(self, files: Mapping[Path, Path]) -> Environment:
        """Return a copy with the plug-in paths remapped according to *files*."""
        names = {str(old): str(new) for old, new in files.items()}
        digests = {names.get(source, source): code for source, code in self.plugins.items()}
        return self._replace(plugins=digests)

    def component_hashes(self, spec: RunSpec) -> dict[str, str]:
        """Return the digest of each plug-in component that the run *spec* uses, by its name."""
        return {
            name: self.plugins.get(source, {}).get(name, '')
            for source, name in sorted(plugin_components(spec))
        }

    def fingerprint(self, spec: RunSpec) -> tuple[str, ...]:
        """Return the library versions and plug-in digests that the run *spec* depends on.

        The first item lists the versions, and each further item describes one plug-in component
        or the state of PyTorch.
        """
        learning = spec.scenario.learning
        uses_torch = _needs_torch(spec)
        components = sorted(
            f'{name} {self.plugins.get(source, {}).get(name, "not installed")}'
            for source, name in plugin_components(spec)
        )
        is_pretrained = learning is not None and learning.model.properties.tokenizer
        if self.torch_state and may_use_torch(spec):
            components.append(f'torch {self.torch_state}')
        if learning and (is_pretrained or learning.data.options.get('tokenizer')):
            return self.versions_with_transformers, *components
        return self.versions_with_torch if uses_torch else self.versions, *components


def may_use_torch(spec: RunSpec) -> bool:
    """Return whether a run has the PyTorch backend, a built-in module or a plug-in component."""
    return _needs_torch(spec) or bool(plugin_components(spec))


def _needs_torch(spec: RunSpec) -> bool:
    learning = spec.scenario.learning
    return bool(learning and (learning.backend == 'torch' or learning.model.properties.needs_torch))
