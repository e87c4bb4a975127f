"""The player in a real browser: it plays, steps and tells what nodes do, by pointer and by key."""

import re

import pytest

import bosphorus
from bosphorus.analysis.groups import group
from bosphorus.analysis.reading.load import load
from bosphorus.analysis.report.render.player import write

pytestmark = pytest.mark.browser

DRIVER = """
const all = (selector, root = document) => [...root.querySelectorAll(selector)];
const key = (name) => document.body.dispatchEvent(
  new KeyboardEvent('keydown', {key: name, bubbles: true}));
const text = (selector) => document.querySelector(selector).textContent;
const [play, slider] = [document.querySelector('.play'), document.querySelector('input')];
seen.half = [text('output'), text('.state'), all('.stage')[0].querySelectorAll('.message').length];
seen.computing = all('[data-activity="compute"]', all('.stage')[0]).length;
key('ArrowRight');
seen.after = [text('output'), text('.state')];
key('ArrowLeft');
key('ArrowLeft');
seen.start = text('output');
play.click();
seen.playing = play.textContent;
key(' ');
seen.paused = play.textContent;
key('+');
seen.speed = text('.speed');
slider.value = 1;
slider.dispatchEvent(new Event('input'));
seen.end = text('output');
slider.value = 0.03;
slider.dispatchEvent(new Event('input'));
const server = all('.node', all('.stage')[0])[4];
server.dispatchEvent(new PointerEvent('pointerenter'));
seen.server = text('.told');
server.dispatchEvent(new PointerEvent('pointerleave'));
all('.node')[0].focus();
seen.worker = text('.told');
const stops = all('a, button, input, [tabindex]');
seen.first_stop = stops[0].textContent;
seen.outlines = stops.map((stop) => {
  stop.focus({focusVisible: true});
  return getComputedStyle(stop).outlineStyle;
});
const bounds = (element) => element.getBoundingClientRect();
document.documentElement.style.scrollBehavior = 'auto';
seen.hidden_pixels = all('.stage').map((stage) => {
  scrollTo(0, 0);
  stage.querySelector('.node').dispatchEvent(new MouseEvent('click'));
  const told = stage.querySelector('.told');
  const covered = bounds(told).bottom - bounds(document.querySelector('.controls')).top;
  return Math.max(covered, told.scrollHeight - told.clientHeight);
});
seen.wide = document.documentElement.scrollWidth - document.documentElement.clientWidth;
"""


@pytest.fixture(scope='module')
def seen(study, drive, tmp_path_factory):
    page = write(group(load(study).runs)[:2], tmp_path_factory.mktemp('player') / 'watch.html')
    return drive(page, DRIVER, '--window-size=500,900', fragment='#0.02')


@pytest.mark.slow
def test_player_opens_at_the_time_in_the_url(seen):
    assert seen['half'][1].startswith('round 1')
    assert seen['half'][2] == 0
    assert seen['computing'] == 4


@pytest.mark.slow
def test_a_worker_exchanges_sums_with_the_switches(drive, tmp_path):
    scenario = {
        'cluster': {
            'topology': {'star': {'workers': 3}},
            'in_network_reduction': True,
            'transport': 'ideal',
        },
        'training': {'collective': {'algorithm': 'auto', 'bytes': '100 MB'}},
    }
    runs = bosphorus.run(scenario, out=tmp_path, progress=False).runs
    script = """
    document.querySelector('.node').dispatchEvent(new PointerEvent('pointerenter'));
    seen.worker = document.querySelector('.told').textContent;
    """
    seen = drive(write(group(runs), tmp_path / 'watch.html'), script, fragment='#0.01')
    assert 'for the sum from the switches; is sending to the switches' in seen['worker']


@pytest.mark.slow
def test_a_run_without_spans_calls_no_node_idle(small, drive, tmp_path):
    script = """
    document.querySelector('.node').dispatchEvent(new PointerEvent('pointerenter'));
    seen.worker = document.querySelector('.told').textContent;
    """
    page = write(group([small(tmp_path / 'run')]), tmp_path / 'watch.html')
    assert 'has no recorded activity' in drive(page, script, fragment='#0')['worker']


def test_player_steps_by_rounds(seen):
    assert seen['after'][1].startswith('round 2')
    assert seen['start'].startswith('0 s of ')


def test_player_plays_pauses_and_changes_speed(seen):
    assert [seen['playing'], seen['paused'], seen['speed']] == ['Pause', 'Play', '2×']
    now, until = seen['end'].split(' of ')
    assert now == until


def test_nodes_show_their_activity(seen):
    # No message ends this wait of the made-up run, so none is named.
    assert re.match(
        r'server 4 is waiting \(wait\) until [\d.]+ ms$',
        seen['server'],
    )
    assert seen['worker'].startswith('worker 0 is computing (compute) for ')


def test_play_is_the_first_tab_stop_and_every_stop_shows_its_focus(seen):
    assert seen['first_stop'] == 'Play'
    assert 'none' not in seen['outlines']


def test_a_tap_on_a_node_brings_its_whole_text_above_the_controls(seen):
    assert len(seen['hidden_pixels']) == 2
    assert max(seen['hidden_pixels']) <= 1


@pytest.mark.slow
def test_huge_tiny_and_infinite_values_are_readable(small, drive, tmp_path):
    values = [4.1e22, 4.56e-7, 12346.0, float('inf'), float('nan')]
    metrics = {
        'time_ns': [0] * 6,
        'step': [0] * 6,
        'epoch': [0.0] * 6,
        'device': [0, 1, 2, 3, 4, -1],
        'metric': ['consensus'] * 5 + ['train_loss'],
        'value': [*values, 4.1e22],
    }
    script = """
    seen.nodes = [...document.querySelectorAll('.node')].map((node) => {
      node.dispatchEvent(new PointerEvent('pointerenter'));
      return document.querySelector('.told').textContent.match(/model is (.*) from/)[1];
    });
    seen.state = document.querySelector('.state').textContent;
    """
    page = write(group([small(tmp_path / 'run', 5, metrics)]), tmp_path / 'watch.html')
    seen = drive(page, script, fragment='#0')
    assert seen['nodes'] == ['4.1e+22', '4.56e-7', '12,350', 'not finite', 'not finite']
    assert 'batch loss 4.1e+22 ·' in seen['state']


def test_nothing_is_cut_off_on_a_narrow_screen(seen):
    assert seen['wide'] <= 0
