"""Record the finished cells of `scenarios/papers` from the results folders RUNS.

Only runs with the shipped settings count, with any seed. They are merged into `results/`, where
each cell keeps the values of its latest version. scenarios/papers/RESULTS.md, the overview in
docs/reproduced-papers.md and the README's counts are then rewritten.
"""

import csv
from math import isnan
from pathlib import Path

import click
from packaging.version import Version

from bosphorus.analysis.groups import group, split_superseded
from bosphorus.analysis.metrics.curves import curve
from bosphorus.analysis.ranking.measures import Criterion
from bosphorus.analysis.ranking.reference import seed_values
from bosphorus.analysis.reading.load import load as load_runs
from bosphorus.simulator.assembly.inputs import without_folders
from bosphorus.simulator.learning.data.downloads import without_downloads
from bosphorus.simulator.registry.plugins import use_plugins
from bosphorus.simulator.scenario import load
from bosphorus.simulator.scenario.tools.differences import drop_default_options
from bosphorus.simulator.shipped import with_shipped_plugins
from tests.reproduce.curve_cells import CURVE_CELLS
from tests.reproduce.page import pages
from tests.reproduce.studies import (
    RESULTS,
    STUDIES,
    Record,
    compare_section,
    format_label,
    recorded,
    reference_rows,
)


def settings(scenario):
    return {key: scenario[key] for key in scenario.keys() - {'seed', 'question', 'resume'}}


def cell_rounds(spec, rows):
    """Return the round of each cell of a run by its label, or None for the end of the run."""
    if matches := spec.compare['reference']['rows']:
        return {format_label(rows[match['line']]): match['round'] for match in matches}
    # A run without reference values gets the label that a row with its settings would have.
    row = {'variant': spec.variant}
    for column in rows[min(rows)]:
        for key, value in spec.cell.items():
            if f'.{key}'.endswith(f'.{column}'):
                row[column] = next(iter(value)) if isinstance(value, dict) else str(value)
    return {format_label(row): None}


def measured(name, folder):
    """Return the records of the finished runs that have the shipped settings, by cell and seed."""
    rows = reference_rows(name)
    with use_plugins(with_shipped_plugins([STUDIES[name]], ())), without_downloads():
        shipped = [
            (settings(drop_default_options(without_folders(spec.resolved))), spec)
            for spec in load(STUDIES[name], checks=lambda run: ())
        ]
    runs, _ = split_superseded(run for run in load_runs(folder).runs if run.finished)
    records = {}
    for run in runs:
        spec = next((own for key, own in shipped if key == settings(run.manifest['chosen'])), None)
        if spec is None or 'dataset_size' in run.summary.get('warning_kinds', ()):
            click.echo(f'{run.folder}: Skipped, because it has other settings or data.')
            continue
        version = run.manifest['versions']['bosphorus']
        groups = group([run])
        criterion = Criterion(groups, compare_section(name)['by'])
        for label, number in cell_rounds(spec, rows).items():
            [value] = seed_values(groups[0], criterion, number)
            if isnan(value):
                click.echo(f'{run.folder}: Skipped {label}, because it has no value.')
            else:
                records[label, run.seed] = Record(value, version)
        for cell in CURVE_CELLS.get(name, ()):
            if cell.describes(spec):
                records[cell.label, run.seed] = Record(cell.statistic(curve(run)), version)
    return records


def merge_records(stored, new):
    """Return the records of each cell's latest version, so that no mean mixes versions."""
    records = sorted([*stored.items(), *new.items()], key=lambda item: Version(item[1].version))
    latest = {cell: version for (cell, _), (_, version) in records}
    return {key: record for key, record in records if record.version == latest[key[0]]}


def record(name, folder):
    records = merge_records(recorded(name), measured(name, folder))
    rows = [(*key, f'{value:.6g}', version) for key, (value, version) in sorted(records.items())]
    header = ('cell', 'seed', 'value', 'version')
    with (RESULTS / f'{name}.csv').open('w', encoding='utf-8', newline='') as file:
        csv.writer(file, lineterminator='\n').writerows([header, *rows])


@click.command(help=__doc__)
@click.argument('runs', nargs=-1, type=click.Path(exists=True, file_okay=False, path_type=Path))
def main(runs):
    for folder in runs:
        names = [name for name in STUDIES if any((folder / name).rglob('summary.json'))]
        if not names:
            raise click.UsageError(f'{folder} has no results of {", ".join(STUDIES)}.')
        for name in names:
            record(name, folder / name)
    for page, text in pages().items():
        page.write_text(text, encoding='utf-8')


if __name__ == '__main__':
    main()
