"""The course says what its reports say."""

import json
import re
from html import unescape
from os.path import normpath
from pathlib import Path

import pytest
from click.testing import CliRunner

from analysis.report import answer_file
from simulator.cli import main
from simulator.scenario import load

COURSE = Path(__file__).parents[2] / 'scenarios' / 'course'
QUOTED = re.compile(r'\]\((\S+?\.yaml)\)[^"\[]{0,40}"([^"]+)"')
CLAIMS = [
    (Path(normpath(page.parent / link)), sentence)
    for page in sorted(COURSE.glob('*/README.md'))
    for link, sentence in QUOTED.findall(page.read_text())
]


def claim(sentence):
    """What a sentence says, whatever the figures, which differ a little between processors."""
    return re.sub(r'[\d.,:;−*\s]+|e-\d+', ' ', sentence).strip().lower()


def headline(file, runs):
    """What the report on a scenario says first."""
    [first, *_] = load(file, checks=lambda run: ())
    said = json.loads(answer_file(runs / first.scenario.name / 'report.html').read_text())
    return unescape(re.sub('<[^>]*>', '', said['headline']))


def test_each_scenario_of_the_course_has_its_claim():
    assert {file for file, _ in CLAIMS} >= set(COURSE.rglob('*.yaml'))


@pytest.mark.slow
def test_each_report_makes_its_claim(tmp_path):
    result = CliRunner().invoke(main, ['run', str(COURSE), '--out', str(tmp_path), '--jobs', '2'])
    assert result.exit_code == 0, result.stderr
    assert Path(result.stdout.splitlines()[-1]) == tmp_path / 'index.html'
    said = {file: claim(headline(file, tmp_path)) for file, _ in CLAIMS}
    # an ellipsis skips text, such as a difference that is not significant, whose sign may vary
    patterns = {
        file: '[^(]*'.join(re.escape(claim(part)) for part in sentence.split('…'))
        for file, sentence in CLAIMS
    }
    assert {file: said[file] for file in said if not re.match(patterns[file], said[file])} == {}
