"""Split a sweep into shards that independent processes execute in a shared folder.

The assignment depends only on the scenarios, so the shards need no communication.
"""

from __future__ import annotations

import csv
import json
import shutil
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from hashlib import sha256
from pathlib import Path
from typing import NamedTuple

from bosphorus.simulator.assembly.inputs import files_named, without_folders
from bosphorus.simulator.diagnostics.errors import BosphorusError, RunFolderError
from bosphorus.simulator.recording import Identity
from bosphorus.simulator.recording.files import make_folder, plain, write_json, write_spreadsheet
from bosphorus.simulator.results.checksums import damages
from bosphorus.simulator.results.shards import FOLDER, PlannedRun, ShardPlan, plan_file, read_plan
from bosphorus.simulator.results.spreadsheet import csv_text, unescape_cell
from bosphorus.simulator.results.traces import read_summary
from bosphorus.simulator.scenario import RunSpec
from bosphorus.simulator.signatures import Plugin
from bosphorus.simulator.sweep.job import Job, Outcome
from bosphorus.simulator.sweep.plan import Planner
from bosphorus.simulator.sweep.reuse import single_use_tokens
from bosphorus.simulator.sweep.search import search_group_of
from bosphorus.simulator.sweep.table import write_summaries
from bosphorus.simulator.sweep.tune import tune


class Shard(NamedTuple):
    """Shard *number* of *total*, counted from 1."""

    number: int
    total: int


@dataclass(frozen=True)
class Part:
    """The runs of one scenario that belong to one shard.

    Attributes
    ----------
    shard : Shard
    plan : ShardPlan
        The assignment of all runs of the scenario.
    specs : list of RunSpec
        All runs of the scenario.
    jobs : list of Job
        The shard's runs, before any search.
    """

    shard: Shard
    plan: ShardPlan
    specs: list[RunSpec]
    jobs: list[Job]

    def record_plan(self) -> None:
        """Write the plan, so that a report can list the runs that are missing."""
        file = plan_file(self.plan.home)
        make_folder(file.parent)
        write_json(file, self.plan.to_json())

    def final_jobs(
        self,
        plugins: Sequence[Plugin],
        execute: Callable[[list[Job]], list[Outcome]],
        planner: Planner,
    ) -> list[Job]:
        """Run the shard's searches, if any, and return its jobs with the tuned values."""
        jobs, out = self.jobs, self.plan.home.parent
        if any(_is_searched(job.spec) for job in jobs):
            log = _trials_file(self.plan, self.shard.number)
            own = [job.spec for job in jobs]
            tuned = tune(own, out, plugins, execute, planner=planner, trials_file=log)
            by_order = dict(zip(map(_order, jobs), tuned, strict=True))
            specs = [by_order.get(order, spec) for order, spec in enumerate(self.specs)]
            jobs = [job for job in planner(specs, out, plugins) if _order(job) in by_order]
        return [_with_note(job, sweep=self.plan.sweep) for job in jobs]


def split(
    loaded: Sequence[list[RunSpec]],
    shard: Shard,
    out: Path,
    plugins: Sequence[Plugin],
    planner: Planner,
) -> list[Part]:
    """Assign the runs to the shards in turn, and return the part of each scenario for *shard*.

    Runs that are tuned by the same search stay together.

    Raises
    ------
    BosphorusError
        If a run loads a model that another run of the sweep trains, or two scenarios share a name.
    """
    _require_independent(loaded, out)
    units: dict[object, int] = {}
    parts = []
    for specs in loaded:
        runs, own = [], []
        jobs = planner(specs, out, plugins)
        for job in jobs:
            number = units.setdefault(_unit(job), len(units)) % shard.total + 1
            is_unstable = job.is_successor or single_use_tokens(job.spec, plugins)
            has_id = not (_is_searched(job.spec) or is_unstable)
            identifier = job.identity.id if has_id else None
            variant = job.folder.parent.name
            runs.append(PlannedRun(number, variant, identifier, _order(job), _label(job)))
            if number == shard.number:
                own.append(job)
        plan = ShardPlan(out / specs[0].scenario.name, _digest(jobs), shard.total, runs)
        parts.append(Part(shard, plan, specs, own))
    return parts


def _require_independent(loaded: Sequence[list[RunSpec]], out: Path) -> None:
    names = [specs[0].scenario.name for specs in loaded]
    if repeated := [name for name in names if names.count(name) > 1]:
        raise BosphorusError(
            f'--shard: Several scenarios have the name `{repeated[0]}`. Give each its own `name`.'
        )
    homes = {(out / name).resolve(): name for name in names}
    for name, specs in zip(names, loaded, strict=True):
        for path in {path for spec in specs for path in files_named(spec.resolved)}:
            if producers := sorted(homes.keys() & {path, *path.parents}):
                raise BosphorusError(
                    f'--shard: `{name}` loads a model from `{homes[producers[0]]}`, which is part '
                    'of the same command, and shards do not wait for each other. Train that model '
                    'with a separate command first.'
                )


def _is_searched(spec: RunSpec) -> bool:
    return spec.search is not None and bool(spec.search.over)


def _unit(job: Job) -> object:
    """Return a key that is shared by the runs that one shard must execute together."""
    if not _is_searched(job.spec):
        return job.folder
    return job.folder.parent, json.dumps(search_group_of(job.spec), default=str)


def _order(job: Job) -> int:
    return int(job.identity.notes['order'])


def _label(job: Job) -> str:
    return json.dumps(plain([job.spec.variant, job.spec.cell, job.spec.seed]))


def _digest(jobs: Sequence[Job]) -> str:
    """Hash the settings and input files of all runs, including their searches."""
    settings = [
        [
            job.spec.variant,
            {**without_folders(job.spec.resolved), 'resume': None},  # it changes no result
            list(job.identity.notes.get('files', {}).values()),
            job.spec.search and job.spec.search.model_dump(),
        ]
        for job in jobs
    ]
    return sha256(json.dumps(plain(settings)).encode()).hexdigest()[:12]


def _with_note(job: Job, **notes: str) -> Job:
    return replace(job, identity=replace(job.identity, notes={**job.identity.notes, **notes}))


def _trials_file(plan: ShardPlan, number: int) -> Path:
    return plan.home / FOLDER / f'search-{plan.sweep}-{number}-of-{plan.shards}.csv'


def forget_shards(home: Path, outcomes: Iterable[Outcome]) -> None:
    """Delete a scenario's shard plan if a sweep without shards has covered all of its runs."""
    with suppress(RunFolderError):  # the report names a damaged plan
        if (plan := read_plan(home)) is not None:
            labels = {_label(outcome.job) for outcome in outcomes}
            if labels >= {run.label for run in plan.runs} or not plan.describe_missing():
                shutil.rmtree(home / FOLDER, ignore_errors=True)


def merge_tables(plan: ShardPlan) -> None:
    """Write `summary.csv` and `search.csv` for the runs that the shards have stored so far."""
    outcomes = []
    for _, folder, manifest in plan.stored_runs():
        names = {key: manifest[key] for key in ('id', 'scenario', 'variant', 'vary', 'seed')}
        job = Job(None, folder, Identity(**names, resolved=''))
        summary = {'status': manifest['status']}
        is_damaged = 'sums' in manifest and any(damages(folder, manifest['sums'], 'summary.json'))
        with suppress(RunFolderError):  # the run has not ended
            summary = {'status': 'damaged'} if is_damaged else read_summary(folder)
        outcomes.append(Outcome(job, manifest['status'], summary))
    write_summaries(plan.home / 'summary.csv', outcomes)
    logs = [_trials_file(plan, number) for number in sorted({run.shard for run in plan.runs})]
    rows = [row for log in logs if log.is_file() for row in _read_rows(log)]
    if rows:
        columns = list(dict.fromkeys(name for row in rows for name in row))
        write_spreadsheet(plan.home / 'search.csv', csv_text(columns, rows))


def _read_rows(path: Path) -> list[dict[str, str]]:
    with path.open(encoding='utf-8', errors='replace', newline='') as file:
        rows = list(csv.DictReader(file))
    return [{name: unescape_cell(cell) for name, cell in row.items()} for row in rows]
