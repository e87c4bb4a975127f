"""Fill the tables of cells, the manual's overview and the README's counts from recorded results."""

import re
from math import inf
from statistics import fmean, median

from tests.reproduce.studies import (
    AUTHORS_CODE,
    PUBLISHED,
    ROOT,
    SOURCES,
    STUDIES,
    compare_section,
    comparisons,
    format_label,
    recorded_seeds,
)

PAGE = ROOT / 'docs/reproduced-papers.md'
CELL_TABLES = ROOT / 'scenarios/papers/RESULTS.md'
README = ROOT / 'README.md'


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
        row = (cell.label, ours, reference)
        rows.setdefault(cell.source, []).append(row)
    return '\n\n'.join(
        markdown_table(('Cell', 'Bosphorus', source.capitalize()), rows[source])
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
            means = [f'{100 * fmean(values):.1f}' if values else 'not run' for values in seeds]
            rows.append((format_label(setting), *means))
    return markdown_table(('Setting', *(f'`{rule}`' for rule in rules)), rows)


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
                rows.append((f'`{name}`', source, format_count(cells), tolerance, *spread))
    header = ('Study', 'Reference', 'Agree', 'Tolerance', 'Median distance', 'Largest')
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
    worst = max((distance(name, cell) for name, cell in cells if is_accuracy(name)), default=0)
    miss = f'{worst:.0f} accuracy points'
    return f'We match {published} published values, and the worst miss is {miss}'


def pages():
    """Return the text of each page, with current content between `<!-- NAME -->` and its end."""
    cells = {name: comparisons(name) for name in STUDIES}
    finished = {name: [cell for cell in cells[name] if cell.ours] for name in STUDIES}
    pending = sum(len(cells[name]) - len(finished[name]) for name in STUDIES)
    tables = {name: study_tables(name) for name in STUDIES}
    tables |= {'overview': overview_table(finished), 'definitions': definitions_table()}
    blocks = {name: f'\n\n{table}\n\n' for name, table in tables.items()}
    blocks |= {'count': count_sentence(finished, pending), 'distance': distance_sentence(finished)}
    blocks['headline'] = headline_sentence(finished)
    pattern = re.compile(rf'(<!-- ({"|".join(blocks)}) -->).*?(?=<!-- end -->)', re.DOTALL)
    return {
        page: pattern.sub(lambda match: match[1] + blocks[match[2]], page.read_text('utf-8'))
        for page in (PAGE, CELL_TABLES, README)
    }
