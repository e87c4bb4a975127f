"""The interactive chart, in a real browser, against curves that are known in closed form."""

import json
import re
from itertools import product

import numpy as np
import pytest
from matplotlib.figure import Figure

from bosphorus.analysis.figures import learning
from bosphorus.analysis.reading.load import load
from bosphorus.analysis.report import write
from bosphorus.analysis.report.figures.chart import chart_data
from bosphorus.analysis.report.study import Study
from bosphorus.simulator.recording.folder import note

pytestmark = pytest.mark.slow

NAME = '<a href="x">b</a> &amp; %{y} $x$</script>'
WORKERS, RATE = 'cluster.topology.star.workers', 'cluster.link.bandwidth'
OPEN = """
const chart = document.querySelector('#chart');
const [form, plot, note] = chart.children;
const pause = () => new Promise((resolve) => setTimeout(resolve, 500));
const texts = (selector) => [...chart.querySelectorAll(selector)].map((e) => e.textContent);
const lines = (name) => plot.data.filter((t) => t.legendgroup === name).map((t) => [t.x, t.y]);
const choose = async (...choices) => {
  for (const text of choices) {
    [...form.querySelectorAll('option')].find((option) => option.text === text).selected = true;
  }
  form.dispatchEvent(new Event('change'));
  await pause();
};
seen.blocked = [];
document.addEventListener('securitypolicyviolation', (e) => seen.blocked.push(e.blockedURI));
chart.scrollIntoView({behavior: 'instant'});
dispatchEvent(new Event('scroll')); // without frames, a headless browser sends none
do await pause(); while (note.textContent.startsWith('Loading'));
seen.note = note.textContent;
"""
EXPLORE = """
const mouse = (element, type, clientX, clientY) => element.dispatchEvent(
  new MouseEvent(type, {clientX, clientY, bubbles: true, buttons: 1, view: window}));
seen.selectors = [...form.querySelectorAll('select')].map((s) => s.previousSibling.data);
seen.legend = texts('.legendtext');
seen.links = chart.querySelectorAll('svg a').length;
seen.colors = plot.data.filter((t) => t.showlegend).map((t) => t.line.color);
await choose('4 workers', 'bandwidth 2 Gb/s', 'simulated time');
seen.by_time = lines('ring');
await choose('2 workers', 'Test loss', 'seed 2');
for (const axis of ['epochs', 'bytes sent', 'rounds']) {
  await choose(axis);
  seen[axis] = lines('ring');
}
Plotly.Fx.hover(plot, {xval: 1.2});
seen.hover = texts('.hoverlayer .legendtext');
seen.unzoomed = [[...plot.layout.xaxis.range], [...plot.layout.yaxis.range]];
for (let i = 0; i < 2; i++) chart.querySelector('[data-title="Zoom in"]').click();
await pause();
seen.zoomed_y = [...plot.layout.yaxis.range];
await choose('each seed');
seen.zoomed = [...plot.layout.xaxis.range];
for (const type of ['mousedown', 'mouseup']) mouse(chart.querySelector('.legendtoggle'), type);
await pause();
form.elements.logX.click();
form.elements.logY.click();
await pause();
seen.first_on_log_axis = Math.min(...plot.data.flatMap((trace) => trace.x));
seen.scales = [plot.layout.xaxis.type, plot.layout.yaxis.type];
seen.shown = [...new Set(plot.data.filter((t) => t.visible === true).map((t) => t.legendgroup))];
await choose('all');
seen.all = texts('.infolayer .legendtext');
seen.scripts = [...document.scripts].map((script) => script.src).filter(Boolean);
"""


def write_runs(make, folder, names, workers, rates, seeds, evaluations):
    """Write runs whose rounds take `seed` seconds, and whose accuracy rises linearly."""
    rounds = np.arange(evaluations)
    for order, (name, count, rate, seed) in enumerate(product(names, workers, rates, seeds)):
        accuracy = count * rate / 100 * rounds * 2 / rounds[-1]
        curves = {'test_accuracy': accuracy, 'test_loss': 1 - accuracy, 'bytes': 1e3 * rounds}
        steps = np.tile(rounds, len(curves))
        metrics = {
            'time_ns': steps * seed * 10**9,
            'step': steps,
            'epoch': steps / 4,
            'device': np.full(len(steps), -1),
            'metric': np.repeat([*curves], evaluations),
            'value': np.concatenate([*curves.values()]),
        }
        varied = {WORKERS: count, RATE: f'{rate} Gb/s'}
        summary = {key: values[-1] for key, values in curves.items()}
        make(
            folder / f'{order:03}',
            scenario=json.dumps({'seed': seed, 'training': {'gossip': {'name': name, **varied}}}),
            manifest={'variant': name, 'vary': varied, 'seed': seed, 'order': order},
            summary=summary | ({'diverged': 2} if seed == 0 else {}),
            tables={'metrics': metrics},
        )
    return folder


@pytest.fixture(scope='module')
def page(make, tmp_path_factory):
    folder = tmp_path_factory.mktemp('chart')
    runs = write_runs(make, folder / 'runs', ('ring', NAME), (2, 4), (1, 2), (0, 1, 2), 3)
    return write([runs], folder / 'my #1.html')


@pytest.fixture(scope='module')
def seen(page, drive):
    return drive(page, OPEN + EXPLORE, '--window-size=1200,3000', with_data=True)


@pytest.mark.browser
def test_the_mean_interpolates_the_seeds_that_did_not_diverge(seen):
    expected = [
        [[0, 1, 2], [0, 0.06, 0.12]],  # the mean of 0.08 t and 0.04 t
        [[0, 1, 2], [0, 0.04, 0.08]],
        [[0, 1, 2], [0, 0.08, 0.16]],
        [[2, 4], [0.08, 0.16]],  # the slower seed continues
        [[0, 0], [0, 0.08]],  # seed 0 until it diverged
        [[0], [0.08]],
    ]
    for line, points in zip(seen['by_time'], expected, strict=True):
        np.testing.assert_allclose(line, points, rtol=1e-6)


@pytest.mark.browser
def test_selectors_choose_the_metric_the_axis_the_condition_and_the_seed(seen):
    assert seen['selectors'] == ['metric', 'over', 'number of workers', 'bandwidth', 'seeds']
    for axis, step in {'rounds': 1, 'epochs': 0.25, 'bytes sent': 1000}.items():
        np.testing.assert_allclose(seen[axis], [[[0, step, 2 * step], [1, 0.96, 0.92]]], rtol=1e-6)
    assert len(set(seen['all'])) == 4


@pytest.mark.browser
def test_names_stay_text_and_keep_their_colors(seen):
    assert seen['legend'] == ['ring', NAME]
    assert seen['hover'] == [f'{name}, seed 2: 0.96 at 1 rounds' for name in ('ring', NAME)]
    assert seen['links'] == 0
    assert seen['colors'] == ['#0072b2', '#d55e00']


@pytest.mark.browser
def test_the_chart_zooms_and_hides_a_variant(seen):
    x_range, y_range = seen['unzoomed']
    assert seen['zoomed'] == pytest.approx([end / 4 for end in x_range])  # the curves start at 0
    assert seen['zoomed_y'] == y_range
    assert seen['scales'] == ['log', 'log']
    assert seen['first_on_log_axis'] == 1
    assert seen['shown'] == [NAME]


@pytest.mark.browser
def test_the_chart_loads_only_local_files(seen):
    assert [address.partition(':')[0] for address in seen['scripts']] == ['file'] * 3
    assert seen['blocked'] == []


@pytest.mark.browser
def test_the_chart_loads_when_it_comes_into_view(page, drive):
    script = """
    await new Promise((resolve) => setTimeout(resolve, 2000));
    seen.is_loaded_early = Boolean(window.Plotly);
    """
    seen = drive(page, script + OPEN, '--window-size=1200,300', with_data=True)
    assert not seen['is_loaded_early']
    assert 'Drag to zoom' in seen['note']


@pytest.mark.browser
def test_no_two_lines_look_alike(make, drive, tmp_path):
    runs = write_runs(make, tmp_path / 'runs', 'abcdefgh', range(1, 7), (1,), (1,), 3)
    script = """
    await choose('all');
    seen.looks = plot.data.map((t) => JSON.stringify([t.line, t.mode, t.marker]));
    """
    page = write([runs], tmp_path / 'report.html')
    seen = drive(page, OPEN + script, with_data=True)
    assert len(set(seen['looks'])) == len(seen['looks']) == 48


@pytest.mark.browser
def test_a_page_that_is_copied_alone_keeps_a_static_curve(page, drive):
    script = (
        "seen.heights = [plot, document.querySelector('#figure-widest-gap .panel > svg')]"
        '.map((element) => element.clientHeight);'
    )
    seen = drive(page, OPEN + script)
    assert 'folder my #1-data next to the page' in seen['note']
    assert [height > 0 for height in seen['heights']] == [False, True]


@pytest.mark.browser
def test_the_chart_marks_the_start_and_the_end_of_an_attack(make, drive, tmp_path):
    runs = write_runs(make, tmp_path / 'runs', 'ab', (2,), (1,), (1, 2), 11)
    for run in load(runs).runs:
        until = {'rounds': 8 if run.variant == 'a' else 99}  # b ends before its attack does
        role = {'nodes': [1], 'attack': 'sign_flip', 'from': {'seconds': 4}, 'until': until}
        note(run.folder, byzantine={'workers': role})
    script = """
    for (const choice of ['simulated time', 'rounds', 'seed 2']) {
      await choose(choice);
      seen[choice] = plot.layout.shapes.filter((s) => s.label).map((s) => s.x0);
    }
    seen.labels = texts('.shape-label-text');
    seen.colors = plot.layout.shapes.filter((s) => s.label).map((s) => s.line.color);
    """
    seen = drive(write([runs], tmp_path / 'report.html'), OPEN + script, with_data=True)
    assert seen['labels'] == ['attack', 'end of attack']
    assert [color == '#0072b2' for color in seen['colors']] == [False, True]
    assert seen['simulated time'] == [4, 12]
    assert seen['rounds'] == [3, 8]
    assert seen['seed 2'] == [2, 8]


@pytest.mark.browser
@pytest.mark.parametrize('with_data', [True, False])
def test_links_into_the_data_folder_are_shown_only_if_it_is_there(written, drive, with_data):
    script = """
    await new Promise((resolve) => setTimeout(resolve, 2000));
    seen.hidden = [...document.links].filter((link) => link.href.includes('report-data/'))
      .map((link) => Boolean(link.closest('[hidden]')));
    """
    assert drive(written, script, with_data=with_data)['hidden'] == [not with_data] * 4


@pytest.mark.browser
def test_a_swipe_over_the_chart_is_left_to_the_browser(page, drive):
    script = """
    const target = plot.querySelector('.nsewdrag');
    const touches = [new Touch({identifier: 1, target, clientX: 200, clientY: 200})];
    seen.is_free = ['touchstart', 'touchmove'].map((type) => target.dispatchEvent(
      new TouchEvent(type, {touches, changedTouches: touches, bubbles: true, cancelable: true})));
    """
    phone = '--touch-events=enabled', '--blink-settings=primaryPointerType=2'
    assert drive(page, OPEN + script, *phone, with_data=True)['is_free'] == [True, True]


@pytest.fixture(scope='module')
def exploding(make, tmp_path_factory):
    """Two runs, of which one has a huge but finite loss."""
    folder = tmp_path_factory.mktemp('exploding') / 'runs'
    for name, losses in {'calm': [2.0, 1.0, 0.5], 'wild': [2.0, 1e12, 1e37]}.items():
        curves = {'test_loss': losses, 'test_accuracy': [0.4, 0.5, 0.6]}
        curves['aggregate_angle'] = [np.pi / 2] * 3
        steps = np.tile([0, 1, 2], len(curves))
        metrics = {
            'time_ns': steps * 10**9,
            'step': steps,
            'epoch': steps / 4,
            'device': np.full(len(steps), -1),
            'metric': np.repeat([*curves], 3),
            'value': np.concatenate([*curves.values()]),
        }
        make(
            folder / name,
            scenario=json.dumps({'training': {'gossip': {'name': name}}}),
            manifest={'variant': name},
            summary={key: values[-1] for key, values in curves.items()},
            tables={'metrics': metrics},
        )
    return folder


@pytest.mark.browser
def test_the_axis_fits_converging_runs_fractions_and_degrees(exploding, drive):
    script = """
    for (const metric of ['Test loss', 'Test accuracy', 'Angle to the honest mean (degrees)']) {
      await choose(metric);
      seen[metric.split(' ')[1]] = [...plot.layout.yaxis.range];
    }
    seen.angles = lines('calm')[0][1];
    """
    page = write([exploding], exploding.with_name('report.html'))
    seen = drive(page, OPEN + script, with_data=True)
    assert seen['loss'] == pytest.approx([0, 2], abs=0.2)
    assert seen['accuracy'] == pytest.approx([0, 1], abs=0.05)
    assert seen['angles'] == pytest.approx([90] * 3)


def test_static_curves_have_the_same_axes(exploding):
    groups = Study.of(load(exploding)).groups
    loss, accuracy, angle = (
        learning(Figure().add_subplot(), groups, y=metric)
        for metric in ('test_loss', 'test_accuracy', 'aggregate_angle')
    )
    assert loss.get_ylim() == pytest.approx((0.5, 2), abs=0.2)
    assert accuracy.get_ylim() == pytest.approx((0, 1), abs=0.05)
    assert angle.lines[0].get_ydata() == pytest.approx(90)


def test_exports_keep_the_curves_that_the_page_leaves_to_the_chart(page, tmp_path):
    write([page.with_name('runs')], tmp_path / 'report.md', form='md')
    assert (tmp_path / 'report-data/test-accuracy.svg').exists()
    assert not [*tmp_path.rglob('*.js')]
    assert not re.search('id="figure-test-(loss|accuracy)"', page.read_text(encoding='utf-8'))


def test_a_single_variant_starts_with_all_values_of_its_first_key(make, tmp_path):
    runs = write_runs(make, tmp_path, ('',), (2, 4), (1, 2), (1,), 3)
    selectors = chart_data(Study.of(load(runs)))['selectors']
    assert [selector['initial'] is None for selector in selectors] == [True, False]


def test_a_study_without_learning_has_no_chart(make_study, tmp_path):
    make_study({'ring': [1.0], 'tree': [2.0]}, by='time_per_call')
    page = write([tmp_path / 'runs'], tmp_path / 'report.html')
    assert 'id="chart"' not in page.read_text(encoding='utf-8')
    assert [file.name for file in tmp_path.rglob('*.js')] == ['present.js']


@pytest.mark.browser
def test_the_chart_draws_500_runs_of_1000_evaluations(make, drive, tmp_path):
    runs = write_runs(make, tmp_path / 'runs', 'abcde', (2, 4, 8, 16), (1,), range(1, 26), 1000)
    script = """
    await choose('all', 'each seed');
    seen.points = plot.data.map((trace) => trace.x.length);
    seen.drawn = plot.querySelectorAll('.scatterlayer .js-line').length;
    """
    seen = drive(write([runs], tmp_path / 'report.html'), OPEN + script, with_data=True)
    assert seen['points'] == [1000] * 500
    assert seen['drawn'] == 500
