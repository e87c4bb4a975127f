"""Recognize the data files of a report from before 0.15.0, which kept no inventory of them."""

from __future__ import annotations

from pathlib import Path
from typing import Final

from bosphorus.analysis.files import HTML_MARK
from bosphorus.simulator.host.atomic import is_replaceable

# How each file starts. The figures have no such mark.
_STARTS: Final = {
    'answer.json': rb'\A\{',
    'curves.csv': rb'\Aseconds,rounds,.*,variant,(.*,)?seed\b',
    'curves.js': rb'\Awindow\.bosphorusCurves = ',
    'plotly.min.js': rb'\A/\*\*\s+\* plotly\.js v',
    'reference.csv': rb'\Avariant,round,mean,seeds,reference_mean,',
    'runs.csv': rb'\Ascenario,variant,id,status,seed,',
    'table.tex': rb'\A\\begin\{table\}\[!htbp\]\s+\\centering\\small\s+\\caption.*\s+\\smallskip',
    'variants.csv': rb'\A.*, deviation",".*, seeds"',
    'watch.html': HTML_MARK,
    'what_if.csv': rb'\Achange,variant,(.*,)?baseline,value\s',
}


def is_unlisted_report_file(file: Path) -> bool:
    """Return whether such a report wrote *file*, which is in the data folder of a report."""
    return file.name in _STARTS and is_replaceable(file, _STARTS[file.name])
