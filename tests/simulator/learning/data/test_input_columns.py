"""`check` and the report list the columns that a model learns from."""

import pytest
from click.testing import CliRunner

import bosphorus
from bosphorus.simulator.cli import main

pytestmark = pytest.mark.slow

SCENARIO = """
stop: {rounds: 1}
cluster: {topology: {star: {workers: 2}}}
learning:
  data: {csv: {path: patients.csv, target: ill, drop: [ward]}}
  model: linear
  optimizer: sgd
training: all_reduce
"""


def test_an_id_that_no_test_finds_is_listed(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    rows = [f'{k * 7 % 11}.5,{k % 3},{30 + k % 9},{k % 2}\n' for k in range(40)]
    (tmp_path / 'patients.csv').write_text(''.join(['<b>file</b>,ward,age,ill\n', *rows]))
    (tmp_path / 'study.yaml').write_text(SCENARIO)
    checked = CliRunner().invoke(main, ['check', 'study.yaml'])
    assert "Input columns: '<b>file</b>', 'age'." in checked.output
    bosphorus.run('study.yaml', out=tmp_path / 'runs', progress=False)
    assert CliRunner().invoke(main, ['report', 'runs']).exit_code == 0
    [page] = tmp_path.rglob('report.html')
    assert 'input columns: &lt;b&gt;file&lt;/b&gt; and age' in page.read_text()
