"""`bosphorus export --track`: log stored runs to an experiment tracker."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

import click
import pyarrow.compute as pc

from bosphorus.analysis.groups import split_superseded, variant_labels
from bosphorus.analysis.reading.load import Run
from bosphorus.simulator.diagnostics.errors import BosphorusError, as_sentence
from bosphorus.simulator.recording.folder import reason
from bosphorus.simulator.tracking import FOLDER, writer_class
from bosphorus.simulator.tracking.base import RunDescription
from bosphorus.simulator.tracking.stored import COLUMNS, export_run, points_of


def export_to_tracker(name: str, runs: Sequence[Run]) -> list[str]:
    """Log the latest finished *runs* to the tracker called *name*, and return where they are.

    Raises
    ------
    BosphorusError
        If no run has finished, or the tracker is not installed or fails.
    """
    create_writer = writer_class(name)
    latest, superseded = split_superseded(runs)
    # An unfinished run may be logging live, and its folder lags behind its tracker.
    unfinished = [
        (run.folder, f'The run did not finish (status: {run.status}).')
        for run in latest
        if not run.finished
    ]
    for folder, cause in (*superseded, *unfinished):
        click.echo(f'{folder}: skipped: {cause}', err=True)
    if len(unfinished) == len(latest):
        raise BosphorusError(f'--track {name}: There are no finished runs to export.')
    locations = []
    finished = [run for run in latest if run.finished]
    for run, label in zip(finished, variant_labels(finished), strict=True):
        rows = run.table('metrics', list(COLUMNS), where=pc.field('device') == -1)
        points = points_of(rows.itertuples(index=False))
        if not points and run.summary.get('samples'):
            click.echo(f'{run.folder}: No curves were recorded; exporting the summary.', err=True)
        description = RunDescription(
            run.id, run.name, run.variant, run.vary, run.seed, run.scenario, label
        )
        try:
            writer = create_writer(description, _results_folder(run) / FOLDER / name)
            export_run(writer, points, run.summary)
        except Exception as error:
            raise BosphorusError(
                f'--track {name}: Cannot log {run.folder}: {as_sentence(reason(error))} Repeat the '
                'command to continue.'
            ) from error
        locations.append(writer.location())
    return list(dict.fromkeys(locations))


def _results_folder(run: Run) -> Path:
    """Return the `--out` folder of a run, or the folder that holds it if it was moved."""
    variant = run.folder.resolve().parent
    return variant.parent.parent if variant.parent.name == run.name else variant
