"""Sum the needs of a study's runs, and warn if they exceed this machine's memory or disks."""

from __future__ import annotations

import os
import tempfile
from collections.abc import Hashable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from heapq import nlargest
from math import ceil, inf
from pathlib import Path
from typing import Any

from bosphorus.simulator.assembly.setup import RunSetup, build_setup
from bosphorus.simulator.diagnostics.errors import ScenarioError
from bosphorus.simulator.host.disk import free_disk
from bosphorus.simulator.host.memory import total_memory
from bosphorus.simulator.keys.schema import Scenario
from bosphorus.simulator.learning import Model
from bosphorus.simulator.learning.data.downloads import NotDownloadedError
from bosphorus.simulator.scenario import RunSpec
from bosphorus.simulator.sweep.parallelism import MEMORY_FRACTION
from bosphorus.simulator.sweep.resources import Resources, run_resources
from bosphorus.simulator.units import format_bytes


@dataclass(frozen=True)
class StudyNeeds:
    """The peak needs in bytes, if *processes* of the *runs* write into the folder *out* at once.

    *lent* is the peak size of the snapshots that runs keep only for later runs to replay.
    """

    runs: Sequence[Resources]
    processes: int
    out: Path
    lent: float = 0.0

    @property
    def memory(self) -> float:
        """The memory of all processes."""
        return self._at_once(run.process_memory for run in self.runs)

    @property
    def disk(self) -> float:
        """The results, the snapshots and the temporary files."""
        return sum(run.results for run in self.runs) + self._snapshots + self._offloaded

    @property
    def _snapshots(self) -> float:
        kept = sum(run.snapshot for run in self.runs if run.snapshot <= run.max_kept)
        running = self._at_once(run.snapshot for run in self.runs if run.snapshot > run.max_kept)
        return kept + max(running, self.lent)

    @property
    def _offloaded(self) -> float:
        return self._at_once(run.offloaded for run in self.runs)

    def _at_once(self, sizes: Iterable[float]) -> float:
        return sum(nlargest(self.processes, sizes))

    def describe_machine(self) -> str:
        """Describe this machine's memory and free disk space."""
        memory, disk = rough_bytes(total_memory()), rough_bytes(_free_disk(self.out))
        return f'{memory} of memory and {disk} of free disk space'

    def memory_warning(self) -> str | None:
        """Return a message with a remedy if this machine has too little memory."""
        if self.memory <= (available := total_memory()):
            return None
        return (
            f'The study needs about {rough_bytes(self.memory)} of memory, but this machine has '
            f'{rough_bytes(available)}. {self._memory_remedy(available)}'
        )

    def warnings(self) -> Iterator[str]:
        """Yield a message with a remedy for each resource that is too small."""
        if message := self.memory_warning():
            yield message
        temporary = Path(tempfile.gettempdir())
        needed = self.disk
        offloaded = self._offloaded
        if offloaded > (free := _free_disk(temporary)):
            yield (
                f'Idle clients need about {rough_bytes(offloaded)} in {temporary}, which has '
                f'{rough_bytes(free)} free. Set `TMPDIR` to a folder on a larger disk.'
            )
        if offloaded > free or temporary.stat().st_dev != _existing(self.out).stat().st_dev:
            needed -= offloaded
        if needed > (free := _free_disk(self.out)):
            fits_without = needed - self._snapshots <= free
            remedy = ', or turn off snapshots with `--set resume=false`' if fits_without else ''
            yield (
                f'The study needs about {rough_bytes(needed)} of disk space, but '
                f'{rough_bytes(free)} is free. Run it with `--out` on a larger disk{remedy}.'
            )

    def _memory_remedy(self, available: float) -> str:
        run = max(self.runs, key=lambda run: run.process_memory)
        budget = MEMORY_FRACTION * available
        if run.process_memory <= available:
            return f'Use `--jobs {max(1, int(budget / run.process_memory))}`.'
        remedies = {
            run.data: 'Use a dataset that is {} times smaller, or one that is read on demand.',
            run.activations: 'Divide `learning.batch_size` by {}, and make up for it with '
            '`learning.gradient_accumulation_steps`.',
            run.vectors: 'Use fewer workers, or a model with {} times fewer parameters. '
            '`learning.simulate_as` keeps the time and traffic of the large one.',
        }
        largest = max(remedies)
        room = budget - (run.process_memory - largest)
        if room <= 0:
            return 'Use a machine with more memory, or reduce the workers, model and dataset.'
        remedy = remedies[largest].format(ceil(largest / room))
        return f'{remedy} Also use `--jobs 1`.' if self.processes > 1 else remedy


def study_needs(
    specs: Sequence[RunSpec], processes: int = 1, described: Iterable[Mapping[str, Any]] = ()
) -> StudyNeeds | None:
    """Return the needs of one scenario's runs, or None if a dataset is missing.

    Runs that differ only in their seed have the same needs. *described* has the `variant`, `vary`
    and `resources` of runs that are already estimated.
    """

    def key_of(variant: str, vary: Mapping[str, Any]) -> str:
        return repr((variant, {name: value for name, value in vary.items() if name != 'seed'}))

    known = {key_of(run['variant'], run['vary']): run['resources'] for run in described}
    resources, models = [], dict[Hashable, Model]()
    for spec in specs:
        key = key_of(spec.variant, spec.vary)
        try:
            known[key] = known.get(key) or run_resources(_setup_of(spec.scenario, models))
        except NotDownloadedError:
            return None
        resources.append(known[key])
    return StudyNeeds(resources, processes, Path('runs'))


def require_disk_for_personal_models(specs: Sequence[RunSpec], folder: Path) -> None:
    """Reject runs whose personal models could not be saved in *folder* after their training.

    Raises
    ------
    ScenarioError
        If they need more than the free disk space.
    """
    needs = study_needs(specs)
    needed = sum(run.results for run in needs.runs) if needs else 0.0
    if needed > (free := _free_disk(folder)):
        raise ScenarioError(
            f'{specs[0].scenario.name}: The personal models need about {rough_bytes(needed)} of '
            f'disk space, but {rough_bytes(free)} is free. Use `--out` on a larger disk, or write '
            '`record: {personal_models: false}` to keep only their scores.'
        )


def _setup_of(scenario: Scenario, models: dict[Hashable, Model]) -> RunSetup:
    """Return a setup that reuses the model cached in *models*, because building one is slow."""
    setup = build_setup(scenario)
    if (section := scenario.learning) is not None and not scenario.timing_only:
        key = section.model, section.data, section.backend
        if key not in models:
            models.clear()  # several large models may not fit at once
            models[key] = setup.model
        setup.model = models[key]
    return setup


def rough_bytes(size: float) -> str:
    """Format a size with two significant digits.

    Examples
    --------
    >>> rough_bytes(1_234_567)
    '1.2 MB'
    """
    return format_bytes(float(f'{size:.2g}')) if size < inf else 'an unknown amount'


def _existing(folder: Path) -> Path:
    folder = folder.absolute()
    return next(path for path in (folder, *folder.parents, Path.cwd()) if os.access(path, os.F_OK))


def _free_disk(folder: Path) -> float:
    return free_disk(_existing(folder))
