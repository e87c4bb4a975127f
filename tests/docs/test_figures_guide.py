"""The guide on figures gives the numbers of the report, in fonts that publishers accept."""

from pathlib import Path

import matplotlib as mpl
import matplotlib.pyplot as plt
import pytest

from tests.docs.manual import DOCS, blocks


@pytest.mark.slow
def test_the_panels_and_the_table_show_the_means_of_the_report(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    study, *steps = blocks(DOCS / 'guides' / 'figures.md')
    Path('study.yaml').write_text(study.code)
    names = {}
    with mpl.rc_context():
        exec('\n'.join(step.code for step in steps), names)  # noqa: S102
    plt.close('all')
    assert b'/Type3' not in Path('attacks.pdf').read_bytes()
    table = Path('attacks.tex').read_text()
    assert r'sign\_flip' in table
    rows = [line.split(' & ') for line in table.splitlines() if r'\pm' in line]
    assert [row[0] for row in rows] == ['Mean', 'Median', 'Krum']
    for column, (attack, axes) in enumerate(names['grid'].axes_dict.items(), 1):
        where = {'adversary.workers.attack': attack, 'adversary.workers.count': 3}
        ranking = names['results'].select(where).compare('final_accuracy').table()
        means = 100 * ranking.set_index('variant')['mean']
        for row, line in zip(rows, axes.lines[:3], strict=True):
            assert line.get_ydata()[-1] == pytest.approx(means[row[0]])
            assert f'{means[row[0]]:.1f} ' in row[column]
            assert ('textbf' in row[column]) == (row[0] == means.idxmax())
