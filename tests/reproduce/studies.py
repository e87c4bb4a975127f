"""The studies of `scenarios/papers`: their cells, reference values and recorded results."""

import csv
from functools import cache
from pathlib import Path
from statistics import fmean
from typing import NamedTuple

from ruamel.yaml import YAML

from bosphorus.analysis.ranking.reference import agrees
from tests.reproduce.curve_cells import AUTHORS_CODE, CURVE_CELLS, PUBLISHED

ROOT = Path(__file__).parents[2]
RESULTS = Path(__file__).with_name('results')
STUDIES = {file.stem: file for file in sorted((ROOT / 'scenarios/papers').glob('*.yaml'))}

SOURCES = (PUBLISHED, AUTHORS_CODE)
"""The values of a reference file's column `source`. Without that column, all rows are published."""

LABELS = {
    'aggregation': '`{}`',
    'variant': '{}',
    'adversary.workers.attack': '`{}`',
    'adversary.peers.attack': '`{}`',
    'cluster.topology.star.workers': '{} clients',
    'bucketing.size': 'bucket size {}',
    'start': 'start {}',
    'lr': 'learning rate {}',
    'round': 'round {}',
}
"""The format of each column of a reference file that names a cell, in the order of the label."""


class Record(NamedTuple):
    """The value of one cell and seed, and the version of Bosphorus that computed it."""

    value: float
    version: str


class Comparison(NamedTuple):
    """A cell's reference values, and our records, one per seed.

    A published `band` takes the place of the range of the reference values.
    """

    label: str
    source: str
    reference: list[float]
    records: list[Record]
    tolerance: dict[str, float]
    band: tuple[float, ...] = ()

    @property
    def ours(self):
        return [record.value for record in self.records]

    @property
    def agrees(self):
        reference = self.band or self.reference
        return bool(self.ours) and agrees(fmean(self.ours), reference, self.tolerance)


def read_rows(file):
    return list(csv.DictReader(file.read_text('utf-8').splitlines())) if file.exists() else []


@cache
def compare_section(name):
    return YAML(typ='safe').load(STUDIES[name])['compare']


def reference_rows(name):
    """Return the rows of a study's reference file by line, without a round that all rows share."""
    rows = read_rows(STUDIES[name].with_suffix('.csv'))
    if len({row.get('round') for row in rows}) == 1:
        rows = [{column: row[column] for column in row if column != 'round'} for row in rows]
    return dict(enumerate(rows, start=2))


def format_label(row):
    return ', '.join(LABELS[column].format(row[column]) for column in LABELS if row.get(column))


def recorded(name):
    """Return the records of a study, by cell and seed."""
    rows = read_rows(RESULTS / f'{name}.csv')
    return {
        (row['cell'], int(row['seed'])): Record(float(row['value']), row['version']) for row in rows
    }


def recorded_seeds(name, label):
    return [record for (cell, _), record in recorded(name).items() if cell == label]


def comparisons(name):
    """Return the cells of a study that have reference values, in the order of its file."""
    compare = compare_section(name)
    references = {}
    for row in reference_rows(name).values():
        source = row.get('source', PUBLISHED)
        if source not in SOURCES:
            raise ValueError(f'{name}.csv: Expected a source in {SOURCES}, found {source!r}.')
        references.setdefault((format_label(row), source), []).append(float(row[compare['by']]))
    cells = [
        Comparison(label, source, values, recorded_seeds(name, label), compare['tolerance'])
        for (label, source), values in references.items()
    ]
    for cell in CURVE_CELLS.get(name, ()):
        ours = recorded_seeds(name, cell.label)
        cells.append(
            Comparison(cell.label, cell.source, [cell.reference], ours, cell.tolerance, cell.band)
        )
    return cells
