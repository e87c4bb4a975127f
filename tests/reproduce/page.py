"""Fill the tables of cells, the manual's overview and the README's counts from recorded results."""

import re
from itertools import chain, starmap
from math import inf
from statistics import fmean, median

from packaging.version import Version

from tests.reproduce.studies import (
    AUTHORS_CODE,
    PUBLISHED,
    ROOT,
    SOURCES,
    STUDIES,
    compare_section,
    comparisons,
    format_label,
    recorded,
    recorded_seeds,
)

PAGE = ROOT / 'docs/reproduced-papers.md'
CELL_TABLES = ROOT / 'scenarios/papers/RESULTS.md'
README = ROOT / 'README.md'
SHIPPED_SEED = 0


def is_accuracy(name):
    return compare_section(name)['by'].endswith('accuracy')


def markdown_table(header, rows, text_columns=1):
    alignment = '|---' * text_columns + '|--:' * (len(header) - text_columns) + '|'
    header_line, *lines = [f'| {" | ".join(row)} |' for row in (header, *rows)]
    return '\n'.join([header_line, alignment, *lines])


def format_values(name, values):
    """Return the mean of a cell's values, and their range if there are several."""
    if not values:
        return 'not run'
    if inf in values:
        return 'failed'
    scale, digits = (100, '.1f') if is_accuracy(name) else (1, '.5g')
    mean, low, high = (f'{scale * summary(values):{digits}}' for summary in (fmean, min, max))
    return f'{mean} ({low}\N{EN DASH}{high})' if len(values) > 1 else mean


def format_versions(records):
    return ', '.join(sorted({record.version for record in records}, key=Version))


def cell_records(cells):
    return [record for cell in cells for record in cell.records]


def study_tables(name):
    """Return a table of a study's cells per source. Our values are bold where they disagree."""
    rows = {}
    for cell in comparisons(name):
        ours = format_values(name, cell.ours)
        if cell.ours and not cell.agrees:
            ours = f'**{ours}**'
        reference = format_values(name, cell.reference)
        if cell.band:
            reference += ' ({:g}\N{EN DASH}{:g})'.format(*cell.band)
        row = (cell.label, ours, reference, format_versions(cell.records))
        rows.setdefault(cell.source, []).append(row)
    return '\n\n'.join(
        markdown_table(('Cell', 'Bosphorus', source.capitalize(), 'Version'), rows[source])
        for source in SOURCES
        if source in rows
    )


def definitions_table():
    """Return the mean accuracies of the textbook rules next to those of the authors' versions."""
    rules = ('multi_krum', 'authors_multi_krum', 'bulyan', 'authors_bulyan')
    rows = []
    for attack in 'alie', 'ipm':
        for variant in 'server momentum', 'worker momentum':
            setting = {'variant': variant, 'adversary.workers.attack': attack}
            labels = [format_label({**setting, 'aggregation': rule}) for rule in rules]
            seeds = [recorded_seeds('distributed_momentum', label) for label in labels]
            values = [[record.value for record in records] for records in seeds]
            means = [f'{100 * fmean(cell):.1f}' if cell else 'not run' for cell in values]
            rows.append((format_label(setting), *means, format_versions(chain(*seeds))))
    return markdown_table(('Setting', *(f'`{rule}`' for rule in rules), 'Version'), rows)


def distance(name, cell):
    """Return the distance between the two means: in points of accuracy, or else in percent."""
    difference = 100 * abs(fmean(cell.ours) - fmean(cell.reference))
    return difference if is_accuracy(name) else difference / abs(fmean(cell.reference))


def format_tolerance(name, tolerance):
    margins = []
    if relative := tolerance.get('relative'):
        margins.append(f'{100 * relative:g} %')
    if absolute := tolerance.get('absolute'):
        margins.append(f'{100 * absolute:g} points' if is_accuracy(name) else f'{absolute:g}')
    return ' or '.join(margins) or 'none'


def format_count(cells):
    return f'{sum(cell.agrees for cell in cells)} of {len(cells)}'


def overview_table(finished):
    """Return a row per source and study, with its count and its distances."""
    rows = []
    for source in SOURCES:
        for name, study_cells in finished.items():
            if cells := [cell for cell in study_cells if cell.source == source]:
                distances = [distance(name, cell) for cell in cells]
                unit = ' points' if is_accuracy(name) else ' %'
                spread = [f'{summary(distances):.1f}{unit}' for summary in (median, max)]
                tolerance = format_tolerance(name, cells[0].tolerance)
                versions = format_versions(cell_records(cells))
                rows.append(
                    (f'`{name}`', source, format_count(cells), tolerance, *spread, versions)
                )
    header = ('Study', 'Reference', 'Agree', 'Tolerance', 'Median distance', 'Largest', 'Version')
    return markdown_table(header, rows, text_columns=2)


def misses_table(finished):
    """Return a row per cell that disagrees, with the value that the shipped scenario gives."""
    rows = []
    for name, cells in finished.items():
        for cell in cells:
            if not cell.agrees:
                shipped = recorded(name).get((cell.label, SHIPPED_SEED))
                columns = [shipped.value] if shipped else [], cell.ours, cell.reference
                values = [format_values(name, column) for column in columns]
                rows.append((f'`{name}`', cell.label, *values))
    header = ('Study', 'Cell', 'Shipped seed', 'All recorded seeds', 'Reference')
    return markdown_table(header, rows, text_columns=2)


def count_sentence(finished, pending):
    cells = [cell for study_cells in finished.values() for cell in study_cells]
    published = format_count([cell for cell in cells if cell.source == PUBLISHED])
    from_code = format_count([cell for cell in cells if cell.source == AUTHORS_CODE])
    sentence = (
        f'{published} cells agree with published values, '
        f"and {from_code} with output of the authors' code"
    )
    return f'{sentence}; {pending} more are not yet run' if pending else sentence


def distance_sentence(finished):
    cells = [(name, cell) for name in filter(is_accuracy, finished) for cell in finished[name]]
    if not cells:
        return 'No accuracy is recorded'
    distances = [distance(name, cell) for name, cell in cells]
    agreeing = [distance(name, cell) for name, cell in cells if cell.agrees]
    return (
        f'Accuracies are a median of {median(distances):.1f} points from the reference mean, '
        f'at most {max(agreeing, default=0):.1f} where they agree, '
        f'and {max(distances):.1f} in the worst cell'
    )


def headline_sentence(finished):
    cells = [(name, cell) for name in finished for cell in finished[name]]
    published = format_count([cell for _, cell in cells if cell.source == PUBLISHED])
    accuracies = [(name, cell) for name, cell in cells if is_accuracy(name)]
    single_runs = [
        (name, cell._replace(records=[record]))
        for name, cell in accuracies
        for record in cell.records
    ]
    worst_mean, worst_run = (
        f'{max(starmap(distance, pairs), default=0):.0f}' for pairs in (accuracies, single_runs)
    )
    sentence = (
        f'We match {published} published values. The worst miss is {worst_run} accuracy points'
    )
    if worst_mean == worst_run:
        return sentence
    return f'{sentence} for one seed, and {worst_mean} for a mean of seeds'


def pages():
    """Return the text of each page, with current content between `<!-- NAME -->` and its end."""
    cells = {name: comparisons(name) for name in STUDIES}
    finished = {name: [cell for cell in cells[name] if cell.ours] for name in STUDIES}
    pending = sum(len(cells[name]) - len(finished[name]) for name in STUDIES)
    tables = {name: study_tables(name) for name in STUDIES}
    tables |= {'overview': overview_table(finished), 'definitions': definitions_table()}
    tables['misses'] = misses_table(finished)
    blocks = {name: f'\n\n{table}\n\n' for name, table in tables.items()}
    blocks |= {'count': count_sentence(finished, pending), 'distance': distance_sentence(finished)}
    blocks['headline'] = headline_sentence(finished)
    blocks['versions'] = format_versions(cell_records(chain(*finished.values())))
    pattern = re.compile(rf'(<!-- ({"|".join(blocks)}) -->).*?(?=<!-- end -->)', re.DOTALL)
    return {
        page: pattern.sub(lambda match: match[1] + blocks[match[2]], page.read_text('utf-8'))
        for page in (PAGE, CELL_TABLES, README)
    }
