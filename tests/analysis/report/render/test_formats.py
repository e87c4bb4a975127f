"""What lies beside a report, and the report in other formats."""

from __future__ import annotations

import re
import shutil
import subprocess
import unicodedata
import xml.etree.ElementTree as ET
from functools import partial

import numpy as np
import pandas as pd
import pytest

from bosphorus.analysis.figures.style import cross_row, label_crosses, look, use_report_style
from bosphorus.analysis.metrics import curve
from bosphorus.analysis.reading.load import load
from bosphorus.analysis.report import write
from bosphorus.analysis.report.figures.panels import Figure, Mark, Panel, sample, swatch
from bosphorus.analysis.report.render.escaping import latex
from bosphorus.analysis.report.render.files import standalone
from bosphorus.analysis.report.render.template import template
from bosphorus.analysis.report.tables.results import Cell, Row, Table
from bosphorus.analysis.totals import totals


@pytest.fixture(scope='module')
def data(written):
    return {path.stem: pd.read_csv(path) for path in written.parent.glob('report-data/*.csv')}


def test_runs_variants_and_curves_are_exported_as_csv(data, healthy):
    whole = data['runs'][data['runs']['status'] == 'finished']
    assert len(data['runs']) == 5  # the interrupted one too
    assert whole['seed'].tolist() == [1, 2, 1, 2]

    ring = [run for run in load(healthy).runs if 'ring' in run.variant]
    row = data['variants'].set_index('variant').loc['ring all-reduce']
    accuracies = [run.summary['test_accuracy'] for run in ring]
    assert row['final test accuracy'] == pytest.approx(np.mean(accuracies))
    assert row['final test accuracy, deviation'] == pytest.approx(np.std(accuracies, ddof=1))
    assert row['final test accuracy, seeds'] == 2

    rows = data['curves']
    own = rows[(rows['variant'] == ring[0].variant) & (rows['seed'] == ring[0].seed)]
    np.testing.assert_allclose(own['test_accuracy'], curve(ring[0])['test_accuracy'])


def test_files_beside_a_report_are_not_loaded_as_runs(make, tmp_path):
    make(tmp_path / 'runs' / 'a')
    write([tmp_path / 'runs'], tmp_path / 'runs' / 'report.html')

    again = load(tmp_path / 'runs')

    assert len(again.runs) == 1
    assert not again.skipped


@pytest.mark.slow
def test_markdown_has_its_pictures_beside_it(healthy, tmp_path):
    text = write([*healthy], tmp_path / 'report.md', form='md').read_text(encoding='utf-8')
    pictures = re.findall(r'!\[([^]]+)\]\(([^)]*)\)', text)

    assert re.search(r'\*\*Ring all-reduce\*\* had the lowest time per round.* 47\.5 ms', text)
    assert re.search(r'\| parameter server \| [^|]+ ms \|', text)
    assert re.search(r'In all rows, .*accuracy: 0\.9', text)
    assert len(pictures) > 5
    for _, path in pictures:
        root = ET.parse(tmp_path / path).getroot()  # noqa: S314 (written just now)
        assert root.tag == '{http://www.w3.org/2000/svg}svg'
        assert 'var(--' not in (tmp_path / path).read_text()


def test_latex_has_booktabs_and_vector_graphics(make_study, tmp_path):
    study = make_study(
        {'环形 & co': [1.0, 1.1, 1.2, 1.0, 1.1], 'tree_2': [3.0, 3.1, 3.2, 3.0, 3.1]}
    )
    folder = study.runs[0].folder.parent
    text = write([folder], tmp_path / 'report.tex', form='tex').read_text(encoding='utf-8')

    assert r'环形 \& co & \textbf{1.08 $\pm$ 0.08 s}' in text
    assert r'tree\_2 & 3.08 $\pm$ 0.08 s' in text
    assert text.count(r'\toprule') == text.count(r'\bottomrule') > 1
    graphics = re.findall(r'\\includegraphics.*\{(.*?)\}', text)
    assert graphics
    assert all((tmp_path / path).read_bytes().startswith(b'%PDF') for path in graphics)
    assert {text.count(sign) for sign in '{}'} == {text.count('{')}


def test_pdf_is_reproducible(make_study, tmp_path):
    study = make_study({'ring': [1.0, 1.1, 1.2, 1.0, 1.1], 'tree': [3.0, 3.1, 3.2, 3.0, 3.1]})
    folder = study.runs[0].folder.parent
    first, second = (write([folder], tmp_path / f'{k}.pdf', form='pdf') for k in (1, 2))

    assert first.read_bytes().startswith(b'%PDF')
    assert first.read_bytes() == second.read_bytes()


def test_totals_are_a_frame_with_units_and_categories(make, tmp_path):
    for size in ('1 kB', '1 MB'):
        vary = {'vary': {'training.collective.bytes': size, 'seed': 1}, 'variant': 'ring'}
        make(tmp_path / size[:3], manifest=vary, summary={'bytes': 5, 'predicted': {'bytes': 5}})

    frame = totals(load(tmp_path).runs)

    assert frame['training.collective.bytes'].tolist() == ['1 MB', '1 kB']  # by folder
    assert isinstance(frame['variant'].dtype, pd.CategoricalDtype)
    assert frame['bytes'].tolist() == [5.0, 5.0]
    assert frame['test_accuracy'].isna().all()
    assert frame.attrs['units']['bytes'] == 'byte'
    assert 'predicted' not in frame


def test_a_separate_figure_contains_its_title_and_legend():
    legend = [Mark(sample(1), '_ring', 1), Mark(swatch('down'), 'down')]
    subplot = Panel('key', partial(lambda ax: ax.plot([0, 1])), title='first panel')
    with use_report_style():
        canvas = standalone(Figure('key', 'Title', '', [subplot], legend), subplot)
        drawn = canvas.axes[0].get_legend()
        box = drawn.get_window_extent()
    assert [text.get_text() for text in drawn.get_texts()] == ['_ring', 'down']
    assert drawn.get_title().get_text() == 'first panel'
    assert drawn.legend_handles[0].get_color() == look(1).colour
    assert canvas.bbox.contains(*box.min)
    assert canvas.bbox.contains(*box.max)


def test_a_standalone_legend_does_not_cover_the_missed_target_markers():
    def draw(ax):
        cross_row(ax, 0.5, {1: 'ring'})
        label_crosses(ax, 'target missed')

    subplot = Panel('key', draw)
    with use_report_style():
        figure = Figure('key', 'Title', '', [subplot], [Mark(sample(1), 'ring', 1)])
        [ax] = standalone(figure, subplot).axes
        box = ax.get_legend().get_window_extent()
        assert all(artist.get_window_extent().y1 < box.y0 for artist in (*ax.lines, *ax.texts))
    assert ax.figure.bbox.contains(*box.max)


def test_a_long_latex_table_continues_in_further_floats():
    rows = [Row(None, f'row {k}', [Cell('1')]) for k in range(90)]
    text = template('table.tex.j2').module.grid(Table('T', 'a', ['b'], rows, 'A note.'), '')
    assert (text.count(r'\begin{table}'), text.count('T (continued)')) == (3, 2)
    assert (text.count('row '), text.count('A note.')) == (90, 1)


def test_a_wide_latex_table_repeats_its_first_column():
    table = Table('T', 'a', [*'bcd'], [Row(None, 'row', [*map(Cell, '123')])])
    text = template('table.tex.j2').module.grid(table, '', max_columns=2)
    assert re.findall(r'^(.* & .*) \\\\$', text, re.MULTILINE) == [
        'a & b & c', 'row & 1 & 2', 'a & d', 'row & 3',
    ]  # fmt: skip


MODERN_GREEK = ''.join(filter(str.isalpha, map(chr, range(0x386, 0x3CF))))


@pytest.mark.parametrize('form', ['NFC', 'NFD'])
def test_every_modern_greek_letter_becomes_a_latex_command(form):
    assert latex(unicodedata.normalize(form, MODERN_GREEK)).isascii()
    assert latex(unicodedata.normalize(form, 'Κώς')) == r'$\mathrm{K}$$\acute{\omega}$$\varsigma$'


@pytest.mark.slow
def test_the_main_table_fits_one_of_two_columns(make_study, tmp_path):
    if not has_latex_packages():
        pytest.skip('needs pdflatex and adjustbox')
    make_study({MODERN_GREEK[:35]: [1.0], MODERN_GREEK[35:]: [2.0]})
    write([tmp_path / 'runs'], tmp_path / 'report.md', form='md')
    (tmp_path / 'paper.tex').write_text(
        r'\documentclass[twocolumn]{article}\usepackage{booktabs,adjustbox}'
        r'\begin{document}\input{report-data/table}\end{document}'
    )
    command = ['pdflatex', '-interaction=nonstopmode', '-halt-on-error', 'paper.tex']
    log = subprocess.run(command, cwd=tmp_path, capture_output=True, check=True).stdout
    assert b'Overfull' not in log


def has_latex_packages():
    if not (shutil.which('pdflatex') and shutil.which('kpsewhich')):
        return False
    return subprocess.run(['kpsewhich', 'adjustbox.sty'], capture_output=True, check=False).stdout


@pytest.mark.slow
def test_pdflatex_compiles_a_report_without_overflow(healthy, make_study, tmp_path):
    if not has_latex_packages():
        pytest.skip('needs pdflatex and adjustbox')
    make_study({f'ε={k}, λ≈μ_Δ & 5%': [1.0 + k] for k in range(5)}, beside={'warnings': ['`a_b`']})
    for name, folders in (('trained', healthy), ('greek', [tmp_path / 'runs'])):
        write([*folders], tmp_path / f'{name}.tex', form='tex')
        command = ['pdflatex', '-interaction=nonstopmode', '-halt-on-error', f'{name}.tex']
        log = subprocess.run(command, cwd=tmp_path, capture_output=True, check=True).stdout
        assert not re.search(rb'Overfull|Float too large', log)
