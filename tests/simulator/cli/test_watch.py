"""`bosphorus watch` says where its page is, and why there is none."""

import json
import re
import shlex

import pytest
from click.testing import CliRunner

from bosphorus.analysis.metrics import round_ends
from bosphorus.analysis.reading.load import load
from bosphorus.simulator.cli import main

SCENARIO = """\
name: watched
stop: {rounds: 1}
cluster: {topology: {star: {workers: 2, servers: 1}}, link: {bandwidth: 1 Gb/s}}
learning: {data: xor, batch: 4, model: linear, optimizer: {sgd: {lr: 0.2}}}
training: {parameter_server: {sync: bsp}}
"""


@pytest.fixture(scope='module')
def place(tmp_path_factory):
    folder = tmp_path_factory.mktemp('watched')
    (folder / 'watched.yaml').write_text(SCENARIO)
    words = ['run', str(folder / 'watched.yaml'), '--out', str(folder / 'runs'), '--no-report']
    vary = 'vary.learning.batch=[1, 2, 3, 4, 5]'
    assert CliRunner().invoke(main, [*words, '--set', vary]).exit_code == 0
    return folder / 'runs'


@pytest.mark.slow
def test_the_page_is_written_into_the_folder_of_the_run(place):
    run = next(place.glob('watched/*/[!.]*'))
    result = CliRunner().invoke(main, ['watch', str(run)])
    assert result.exit_code == 0, result.output
    assert result.stdout == f'{run / "watch.html"}\n'
    assert 'gradient' in (run / 'watch.html').read_text()


@pytest.mark.slow
def test_a_sweep_is_played_under_the_condition_of_its_report(tmp_path):
    file = tmp_path / 'sweep.yaml'
    file.write_text(
        f'{SCENARIO}variants: {{server: {{}}, ring: {{training: all_reduce}}}}\n'
        'vary: {cluster.link.bandwidth: [2 Gb/s, 10 Gb/s, 40 Gb/s]}\n'
    )
    assert CliRunner().invoke(main, ['run', str(file), '--out', str(tmp_path)]).exit_code == 0
    [of_report] = tmp_path.rglob('watch.html')
    page = tmp_path / 'page.html'
    result = CliRunner().invoke(main, ['watch', str(tmp_path / 'watched'), '--out', str(page)])
    assert result.exit_code == 0, result.output
    [condition] = re.findall(r'Showing server.*; ring( \(.*Gb/s.*\))\.', result.stderr)
    assert f'ring{condition}' in page.read_text()
    without_link = re.sub('</b> <span.*Back to the report</a>', '</b>', of_report.read_text())
    assert page.read_text() == without_link


@pytest.mark.slow
def test_the_player_of_a_single_variant_or_run_names_its_condition(tmp_path):
    file = tmp_path / 'sweep.yaml'
    file.write_text(f'{SCENARIO}vary: {{cluster.link.bandwidth: [2 Gb/s, 10 Gb/s]}}\n')
    assert CliRunner().invoke(main, ['run', str(file), '--out', str(tmp_path)]).exit_code == 0
    [of_report] = tmp_path.rglob('watch.html')
    run = min(tmp_path.rglob('manifest.json')).parent
    assert CliRunner().invoke(main, ['watch', str(run)]).exit_code == 0
    for page in (of_report, run / 'watch.html'):
        [title] = re.findall('class="figure-title">(.*?)<', page.read_text())
        assert title.count('Gb/s') == 1


def test_too_many_selected_variants_are_named(place):
    result = CliRunner().invoke(main, ['watch', *map(str, place.glob('watched/*/[!.]*'))])
    assert result.exit_code == 2
    assert 'Found 5 variants, but at most 4 can be shown at once' in result.output
    assert result.output.count('\n  ') == 5


@pytest.mark.slow
def test_selected_variants_are_shown_side_by_side(place, tmp_path):
    """What `watch` and `export --gif` ask for, where there are too many, both take."""
    folder = place / 'of two words'  # which a shell takes for three
    folder.mkdir()
    for run in sorted(place.glob('watched/*/[!.]*')):
        (folder / run.name).symlink_to(run)
    picture = tmp_path / 'round.gif'
    refused = CliRunner().invoke(
        main, ['export', *map(str, folder.iterdir()), '--gif', str(picture)]
    )
    named = [shlex.split(line)[0] for line in refused.output.splitlines()[1:]]
    result = CliRunner().invoke(main, ['export', *named[:2], '--gif', str(picture)])
    assert result.output == f'{picture}\n'


def test_a_folder_without_runs_is_named(tmp_path):
    result = CliRunner().invoke(main, ['watch', str(tmp_path)])
    assert result.exit_code == 2
    assert 'There are no runs to watch' in result.output


@pytest.fixture(scope='module')
def long_run(tmp_path_factory):
    folder = tmp_path_factory.mktemp('long')
    (folder / 'long.yaml').write_text(SCENARIO.replace('rounds: 1', 'rounds: 50'))
    words = ['run', str(folder / 'long.yaml'), '--out', str(folder / 'runs'), '--no-report']
    assert CliRunner().invoke(main, words).exit_code == 0
    [run] = load(folder / 'runs').runs
    return run


@pytest.mark.parametrize('by_round', [True, False])
def test_the_player_starts_at_a_round_or_a_time(long_run, by_round):
    ends = [round(1e9 * end) for end in round_ends(long_run)]
    since = '25 rounds' if by_round else f'{ends[24]}ns'
    result = CliRunner().invoke(main, ['watch', str(long_run.folder), '--since', since])
    assert result.exit_code == 0, result.output
    page = (long_run.folder / 'watch.html').read_text()
    data = json.loads(re.search('id="scenes">(.*?)</script>', page)[1])
    [scene] = data['scenes']
    assert (data['instants'][0], data['instants'][-1]) == (ends[24], ends[44])
    assert (scene['before']['rounds'], scene['rounds']) == (25, ends[25:45])
    messages = long_run.table('messages')
    sent = messages.loc[messages['sent_ns'] < ends[44], 'bytes'].sum()
    assert scene['before']['bytes'] + sum(scene['messages']['bytes']) == sent
    assert scene['before']['bytes'] == pytest.approx(sent * 25 / 45, rel=0.05)


@pytest.mark.parametrize(
    ('since', 'error'),
    [
        ('50 rounds', 'the runs have at most 50 rounds'),
        ('1 h', 'cannot start at 60 min'),
        ('1e9 s', 'cannot start at'),
        *((value, 'Expected a value such as 20ms') for value in ('30', '-1 s', 'soon', '')),
    ],
)
def test_a_start_outside_the_run_is_rejected(long_run, since, error):
    result = CliRunner().invoke(main, ['watch', str(long_run.folder), '--since', since])
    assert result.exit_code == 2
    assert error in result.output
