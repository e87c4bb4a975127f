"""Render a report as a PDF with fpdf2, embedding the figures as vector graphics."""

from __future__ import annotations

import io
from collections.abc import Iterator, Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

import matplotlib as mpl
from fpdf import FPDF, FontFace
from markupsafe import Markup
from matplotlib.font_manager import FontProperties, findfont, get_font

from bosphorus.analysis.figures.style import (
    INK,
    MUTED,
    RULE,
    fit,
    font_families,
    panel,
    use_report_style,
)
from bosphorus.analysis.report.figures.panels import Figure, Panel, color_of
from bosphorus.analysis.report.render.escaping import fragments
from bosphorus.analysis.report.render.page import Content, Section
from bosphorus.analysis.report.tables.display import fold_equal_columns, with_measurement_rows
from bosphorus.analysis.report.tables.results import Table

MARGIN: Final = 48.0  # points
TABLE_FONT_SIZE: Final = 7.0
CELL_PADDING: Final = 3.0
MAX_COLUMN_WIDTH: Final = 130.0  # longer cells wrap
MAX_CELL_LENGTH: Final = 600  # characters; a table row cannot span pages

_FONT: Final = 'DejaVu Sans'
_CODE_FONT: Final = 'DejaVu Sans Mono'


def write_pdf(report: Content, path: Path) -> None:
    """Write a report as a PDF file.

    The output is reproducible: the same runs give the same bytes.
    """
    pdf = _document(report)
    _paragraph(pdf, report.setup, 9, MUTED)
    _paragraph(pdf, report.title, 16, bold=True)
    for question in report.questions:
        _paragraph(pdf, question, 10, MUTED)
    for sentence in report.brief.opening():
        _paragraph(pdf, sentence.striptags(), 11)
    if report.figure is not None:
        _figure(pdf, report.figure)
    _table(pdf, report.table)
    _paragraph(pdf, report.hint.striptags(), 9)
    _paragraph(pdf, report.notice.striptags(), 9, bold=True)
    for note in report.notes:
        _note(pdf, note)
    if report.what_if:
        _keep_together(pdf, 90)
        _paragraph(pdf, 'What if', 13, bold=True)
        _paragraph(pdf, ' '.join(sentence.striptags() for sentence in report.what_if), 11)
    if report.what_if_table is not None:
        _table(pdf, report.what_if_table)
    if report.what_if_figure is not None:
        _figure(pdf, report.what_if_figure)
    for section in report.sections:
        _section(pdf, section)
    path.write_bytes(pdf.output())


def _section(pdf: FPDF, section: Section) -> None:
    _keep_together(pdf, 30 + (_height(pdf, section.figures[0]) if section.figures else 90))
    pdf.start_section(section.title)
    _paragraph(pdf, section.title, 13, bold=True)
    for note in section.notes:
        _note(pdf, note)
    for figure in section.figures:
        _figure(pdf, figure)
    for table in section.tables:
        _keep_together(pdf, 70)
        _paragraph(pdf, table.title if table.title != section.title else '', 9, bold=True)
        _table(pdf, table)


def _document(report: Content) -> FPDF:
    pdf = FPDF(unit='pt', format='A4')
    pdf.set_margin(MARGIN)
    pdf.c_margin = 0
    pdf.alias_nb_pages('')  # otherwise '{nb}' in a name would become the page count
    pdf.set_creation_date(datetime(2000, 1, 1, tzinfo=UTC))
    pdf.set_title(report.title)
    pdf.set_creator('Bosphorus')  # marks the file as one that a later report may replace
    for style, weight in (('', 'normal'), ('B', 'bold')):
        pdf.add_font(_FONT, style, findfont(FontProperties(family=[_FONT], weight=weight)))
    pdf.set_fallback_fonts([*_fallback_fonts(pdf, report)], exact_match=False)
    pdf.add_page()
    return pdf


def _fallback_fonts(pdf: FPDF, report: Content) -> Iterator[str]:
    """Register fallback fonts for characters that the main font lacks, and yield their names."""
    tables = [report.table, *(table for section in report.sections for table in section.tables)]
    texts = [report.title, *report.questions, *report.brief.opening(), *report.notes]
    texts += [text for table in tables for row in _rows(table) for text in row]
    missing = {ord(character) for text in texts for character in text}
    for family in font_families():
        file = findfont(FontProperties(family=[family]))
        covered = missing & get_font(file).get_charmap().keys()
        missing -= covered
        if covered and family != _FONT:
            pdf.add_font(family, '', file)
            yield family
        if not missing:
            return


def _keep_together(pdf: FPDF, height: float) -> None:
    """Start a new page if less than *height* points of vertical space remain."""
    if pdf.will_page_break(height) and pdf.y > MARGIN:
        pdf.add_page()


def _paragraph(pdf: FPDF, text: str, size: float, color: str = INK, *, bold: bool = False) -> None:
    if text:
        pdf.set_font(_FONT, 'B' if bold else '', size)
        pdf.set_text_color(color)
        pdf.multi_cell(0, 1.35 * size, text, align='L', new_x='LMARGIN', new_y='NEXT')
        pdf.ln(0.6 * size)


def _note(pdf: FPDF, sentence: str, size: float = 8) -> None:
    """Write a note in small type, with variant names in bold and code in a monospaced font."""
    if not sentence:
        return
    pdf.set_font(_FONT, '', size)
    pdf.set_text_color(MUTED)
    style = ''
    with pdf.text_columns(line_height=1.35) as column:
        for kind, text in fragments(sentence):
            if kind == 'code':
                if _CODE_FONT.lower() not in pdf.fonts:
                    pdf.add_font(_CODE_FONT, '', findfont(FontProperties(family=[_CODE_FONT])))
                pdf.set_font(_CODE_FONT, '', size)
                column.write(text)
            elif kind == 'text':
                pdf.set_font(_FONT, style, size)
                column.write(text)
            else:
                style = 'B' if kind == '<b>' else ''
    pdf.set_x(pdf.l_margin)
    pdf.ln(0.6 * size)


def _rows(table: Table) -> list[list[str]]:
    rows = [[table.first, *table.head]]
    rows += [
        ['   ' * row.is_indented + row.name, *(cell.text + cell.suffix for cell in row.cells)]
        for row in table.rows
    ]
    limit = MAX_CELL_LENGTH
    return [[text if len(text) <= limit else f'{text[:limit]}…' for text in row] for row in rows]


def _table(pdf: FPDF, table: Table) -> None:
    """Write a table to the PDF, splitting it if it is wider than the page.

    Each part repeats the first column.
    """
    table = with_measurement_rows(fold_equal_columns(table))
    rows = _rows(table)
    pdf.set_font(_FONT, 'B', TABLE_FONT_SIZE)
    widths = [_column_width(pdf, column) for column in zip(*rows, strict=True)]
    pdf.set_font(_FONT, '', TABLE_FONT_SIZE)
    pdf.set_text_color(INK)
    pdf.set_draw_color(RULE)
    for columns in _column_blocks(widths, pdf.epw):
        with pdf.table(
            width=sum(widths[column] for column in columns),
            col_widths=[widths[column] for column in columns],
            align='LEFT',
            text_align=['LEFT', *['RIGHT'] * (len(columns) - 1)],
            v_align='TOP',
            borders_layout='HORIZONTAL_LINES',
            headings_style=FontFace(color=MUTED),
            line_height=1.3 * TABLE_FONT_SIZE,
            padding=CELL_PADDING,
        ) as block:
            block.row([rows[0][column] for column in columns])
            for source, texts in zip(table.rows, rows[1:], strict=True):
                row = block.row()
                for column in columns:
                    best = column > 0 and source.cells[column - 1].best
                    row.cell(texts[column], style=FontFace(emphasis='B') if best else None)
        pdf.ln(TABLE_FONT_SIZE)
    _note(pdf, Markup(' ').join([table.caption, table.protocol]).strip())


def _column_width(pdf: FPDF, column: Sequence[str]) -> float:
    """Return the width that a table column needs to fit each cell on one line.

    The heading may wrap between words. The width is capped at `MAX_COLUMN_WIDTH` plus padding.
    """
    heading, *cells = column
    widest = max(map(pdf.get_string_width, ['–', *heading.split(), *cells]))
    return min(MAX_COLUMN_WIDTH, widest) + 2 * CELL_PADDING + 1


def _column_blocks(widths: Sequence[float], available: float) -> list[list[int]]:
    """Split a table's columns into blocks that fit the page width.

    Every block repeats the first column.
    """
    blocks = [[0]]
    for column in range(1, len(widths)):
        if sum(widths[index] for index in (*blocks[-1], column)) > available:
            blocks.append([0])
        blocks[-1].append(column)
    return blocks


def _figure(pdf: FPDF, figure: Figure) -> None:
    _keep_together(pdf, _height(pdf, figure))
    _paragraph(pdf, figure.title, 9, bold=True)
    _legend(pdf, figure)
    for panels in _panel_rows(figure):
        scale = _scale(pdf, panels)
        height = max(subplot.size[1] for subplot in panels) * scale
        _keep_together(pdf, height)
        left = pdf.l_margin
        for subplot in panels:
            width = subplot.size[0] * scale
            pdf.image(_svg(subplot), left, pdf.y, width, subplot.size[1] * scale)
            left += width
        pdf.ln(height + 4)
    _paragraph(pdf, figure.caption, 8, MUTED)


def _legend(pdf: FPDF, figure: Figure) -> None:
    pdf.set_font(_FONT, '', 8)
    for mark in figure.legend:
        pdf.set_text_color(color_of(mark))
        pdf.write(11, '■\N{NO-BREAK SPACE}')
        pdf.set_text_color(INK)
        pdf.write(11, f'{mark.name}    '.replace(' ', '\N{NO-BREAK SPACE}') + ' ')
    if figure.legend:
        pdf.ln(14)


def _panel_rows(figure: Figure) -> list[Sequence[Panel]]:
    """Arrange a figure's panels in rows of two, or of one if they are wide.

    If the panels differ only in their x axis, only the first is kept.
    """
    panels = figure.panels[:1] if figure.panels[0].axis else figure.panels
    count = 1 if figure.is_wide else 2
    return [panels[start : start + count] for start in range(0, len(panels), count)]


def _scale(pdf: FPDF, panels: Sequence[Panel]) -> float:
    width = sum(subplot.size[0] for subplot in panels)
    height = max(subplot.size[1] for subplot in panels)
    return min(0.85, pdf.epw / width, (pdf.eph - 120) / height)


def _height(pdf: FPDF, figure: Figure) -> float:
    """Return the height of a figure's first row of panels, with its title, legend and caption."""
    panels = _panel_rows(figure)[0]
    return max(subplot.size[1] for subplot in panels) * _scale(pdf, panels) + 70


def _svg(subplot: Panel) -> io.BytesIO:
    """Draw a panel as SVG, with its text converted to outlines."""
    buffer = io.BytesIO()
    with use_report_style(), mpl.rc_context({'svg.fonttype': 'path'}):
        canvas, ax = panel(*subplot.size)
        subplot.draw(ax)
        if subplot.title and not subplot.axis:
            ax.set_title(subplot.title)
        fit(ax)
        metadata = dict.fromkeys(('Date', 'Creator', 'Format', 'Type'))
        canvas.savefig(buffer, format='svg', metadata=metadata)
    buffer.seek(0)
    return buffer
