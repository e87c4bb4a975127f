"""Repeat the runs of a scenario with one change at a time."""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from bosphorus.simulator.diagnostics.messages import Diagnostic
from bosphorus.simulator.diagnostics.notices import collect_warnings, show_warning
from bosphorus.simulator.recording.files import make_folder, write_json
from bosphorus.simulator.results.what_if import CHANGES, FOLDER, index_file
from bosphorus.simulator.scenario import RunSpec
from bosphorus.simulator.scenario.checks import check
from bosphorus.simulator.scenario.reading.comparison import compared_metric
from bosphorus.simulator.scenario.tools.changes import changed_runs
from bosphorus.simulator.signatures import Plugin
from bosphorus.simulator.sweep.inputs import is_finished
from bosphorus.simulator.sweep.job import Job, Outcome
from bosphorus.simulator.sweep.plan import Planner, plan
from bosphorus.simulator.sweep.search import search_group_of


def describe_extra_runs(specs: Sequence[RunSpec]) -> str:
    """Return a line with the number of runs that a what-if analysis adds to a scenario."""
    metric = compared_metric(specs)
    changes, runs = set[str](), set[tuple[str, str]]()
    for spec in specs:
        changed = changed_runs(spec, metric)
        changes.update(changed)
        runs.update((_key(run), _search_key(spec)) for run in changed.values())
    if not changes:
        return 'what-if: 0 extra runs, because no change can affect the compared metric'
    count = len(runs - {(_key(spec), _search_key(spec)) for spec in specs})
    bound = 'up to ' * (len({search for _, search in runs}) > 1)  # searches may agree
    names = ', '.join(change for change in CHANGES if change in changes)
    return f'what-if: {bound}{count} extra run{"s" * (count != 1)} ({names})'


def _key(spec: RunSpec) -> str:
    return json.dumps([spec.variant, spec.resolved])


def _search_key(spec: RunSpec) -> str:
    return str(search_group_of(spec)) if spec.search else ''


@dataclass(frozen=True)
class WhatIfPlan:
    """The changed runs of one scenario.

    Attributes
    ----------
    jobs : list of Job
        The distinct runs that the scenario does not have itself.
    indexes : mapping
        For the folder of each original run, the folder of its run per change.
    """

    jobs: list[Job]
    indexes: Mapping[Path, Mapping[str, Path]]

    @classmethod
    def of(
        cls, originals: Sequence[Job], plugins: Sequence[Plugin], planner: Planner = plan
    ) -> WhatIfPlan:
        """Plan the changed runs for the jobs of one scenario."""
        metric = compared_metric([job.spec for job in originals])
        out = originals[0].folder.parent.parent / FOLDER
        folders = {_key(job.spec): job.folder for job in originals}
        jobs: list[Job] = []
        indexes: dict[Path, dict[str, Path]] = {job.folder: {} for job in originals}
        for original in originals:
            for change, spec in changed_runs(original.spec, metric).items():
                if (key := _key(spec)) not in folders:
                    [job] = planner([spec], out, plugins)
                    jobs.append(_beside(job, original))
                    folders[key] = jobs[-1].folder
                indexes[original.folder][change] = folders[key]
        return cls(jobs, indexes)

    def run(
        self, execute: Callable[[list[Job]], list[Outcome]], *, progress: bool = True
    ) -> list[Outcome]:
        """Store the indexes and execute the valid jobs. Warn about changes that give no result."""
        self._write_indexes()
        errors = {job.folder: validation_error(job) for job in self.jobs if not is_finished(job)}
        valid = [job for job in self.jobs if not errors.get(job.folder)]
        outcomes = execute(valid) if valid else []
        errors |= {outcome.job.folder: outcome.error or '' for outcome in outcomes}
        failed = (job for job in self.jobs if errors[job.folder])
        for change, job in {job.spec.vary['what_if']: job for job in failed}.items():
            message = (
                f'what-if: Runs with `{change}` have no result. To examine this change, edit the '
                f'scenario instead. The error was: {errors[job.folder].splitlines()[0]}'
            )
            show_warning(Diagnostic(message, 'assumption_violated'), progress=progress)
        return outcomes

    def _write_indexes(self) -> None:
        for original, folders in self.indexes.items():
            file, home = index_file(original), original.parent.parent
            index = {change: run.relative_to(home).as_posix() for change, run in folders.items()}
            make_folder(file.parent)
            write_json(file, index)


def _beside(job: Job, original: Job) -> Job:
    """Let a changed run look for its training in the results folder of the *original*."""
    if job.shared is None or original.shared is None:
        return job
    index = original.shared.index_file.with_name(job.shared.index_file.name)
    return replace(job, shared=job.shared._replace(index_file=index))


def validation_error(job: Job) -> str:
    """Return why a derived run is invalid, or '' if it is valid."""
    with collect_warnings():  # they repeat the original's, or concern the change itself
        return ' '.join(violation.message for violation in check(job.spec.scenario))
