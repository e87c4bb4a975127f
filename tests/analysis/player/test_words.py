"""In a real browser, the player's words about every node agree with the trace at many times."""

import json
import re

import pytest
from click.testing import CliRunner

import bosphorus
from bosphorus.analysis.groups import group
from bosphorus.analysis.metrics import round_ends
from bosphorus.analysis.report.render.player import write
from bosphorus.simulator.cli import main

pytestmark = [pytest.mark.browser, pytest.mark.slow]

WORKERS, SLOW = 5, 2
SCENARIO = {
    'stop': {'rounds': 30},
    'cluster': {
        'topology': {'star': {'workers': WORKERS, 'servers': 1}},
        'link': {'bandwidth': '200 Mb/s', 'latency': '50 us'},
        'device': {'speed': '1 Gflop/s'},
        'stragglers': {'slow_nodes': {'nodes': [SLOW], 'factor': 5}},
    },
    'learning': {
        'data': 'digits',
        'model': {'mlp': {'hidden': [64]}},
        'optimizer': {'sgd': {'lr': 0.1}},
    },
    'variants': {
        'server': {'training': {'parameter_server': {'sync': 'bsp'}}},
        'ring': {'training': {'all_reduce': {'algorithm': 'ring'}}},
        'gossip': {'training': {'gossip': {'protocol': 'pairwise'}}},
        'slow server': {
            'training': {'parameter_server': {'sync': 'bsp'}},
            'cluster': {'link': {'bandwidth': '4 Mb/s'}},
        },
    },
}
UNITS = {'s': 1e9, 'ms': 1e6, 'µs': 1e3, 'ns': 1}
VERBS = {'aggregate': 'aggregating', 'reduce': 'reducing', 'compute': 'computing'}

DRIVER = """
const all = (selector, root = document) => [...root.querySelectorAll(selector)];
const slider = document.querySelector('input');
const {instants, shares, scenes} = JSON.parse(document.getElementById('scenes').textContent);
const press = (element, key) => element.dispatchEvent(
  new KeyboardEvent('keydown', {key, bubbles: true}));
const go = (share) => { slider.value = share; slider.dispatchEvent(new Event('input')); };
seen.until = scenes.map((scene) => scene.until);
seen.frames = Array.from({length: 61}, (_, frame) => {
  const share = frame / 60;
  go(share);
  const i = Math.min(shares.findLastIndex((value) => value <= share), shares.length - 2);
  const part = (share - shares[i]) / (shares[i + 1] - shares[i] || 1);
  const stages = all('.stage').map((stage) => ({
    state: stage.querySelector('.state').textContent,
    nodes: all('.node', stage).slice(0, -1).map((node) => {
      node.dispatchEvent(new PointerEvent('pointerenter'));
      return stage.querySelector('.told').textContent;
    }),
  }));
  return {now: Math.round(instants[i] + part * (instants[i + 1] - instants[i])), stages};
});
seen.slow = all('.stage').map((stage) => all('.node', stage).flatMap(
  (node, i) => (node.querySelector('.slow') ? [i] : [])));
seen.controls = document.querySelector('.controls').getBoundingClientRect().top;
[seen.panels, seen.legend] = ['.stages', '.legend'].map(
  (selector) => document.querySelector(selector).getBoundingClientRect().bottom);
seen.explained = all('.legend li').map((entry) => entry.textContent);
seen.height = innerHeight;
seen.back = document.querySelector('a').getAttribute('href');
seen.steps = [slider, document.body].map((element) => {
  go(0);
  press(element, 'ArrowRight');
  return Number(slider.value);
});
const [node] = all('.node');
seen.pinned = [1, 2].map(() => {
  press(node, 'Enter');
  node.dispatchEvent(new FocusEvent('blur'));
  return node.classList.contains('chosen');
});
"""


@pytest.fixture(scope='module')
def runs(tmp_path_factory):
    out = tmp_path_factory.mktemp('runs')
    results = bosphorus.run(SCENARIO, out=out, progress=False, jobs=1)
    return [next(run for run in results.runs if run.variant == v) for v in SCENARIO['variants']]


@pytest.fixture(scope='module')
def seen(runs, drive, tmp_path_factory):
    groups = [group([run])[0] for run in runs]
    out = tmp_path_factory.mktemp('player') / 'watch.html'
    page = write(groups, out, report='../a report.html')
    return drive(page, DRIVER, '--window-size=1280,800', fragment='#0')


def frames(seen, stage):
    """Yield the time of each frame of a panel, its status line and the words about each host."""
    for frame in seen['frames']:
        shown = frame['stages'][stage]
        yield min(frame['now'], seen['until'][stage]), shown['state'], shown['nodes']


def active(spans, node, now):
    return [s for s in spans if s.device == node and s.start_ns <= now < s.end_ns]


def nanoseconds(pattern, text):
    value, unit = re.search(pattern + r' ([\d.]+) (\w+)', text).groups()
    return pytest.approx(float(value) * UNITS[unit], rel=0.006)  # three digits


@pytest.mark.parametrize('stage', range(4), ids=SCENARIO['variants'])
def test_the_words_about_each_node_agree_with_the_trace(runs, seen, stage):
    spans, messages = ([*runs[stage].table(name).itertuples()] for name in ('spans', 'messages'))
    explained = 0
    for now, _, texts in frames(seen, stage):
        for node, text in enumerate(texts):
            current = active(spans, node, now)
            if work := [s for name in VERBS for s in current if s.activity == name]:
                assert f'is {VERBS[work[0].activity]} (' in text
                assert work[0].end_ns - work[0].start_ns == nanoseconds('for', text)
                continue
            if not current:
                assert re.search('is idle|finishes no further step', text)
                continue
            parts = current
            if node == WORKERS:  # the server waits once per round, however many spans record that
                key = node, 'wait', current[0].step
                parts = [s for s in spans if (s.device, s.activity, s.step) == key]
            end = parts[-1].end_ns
            assert end == nanoseconds('until', text)
            due = [m for m in messages if m.target == node and now < m.delivered_ns <= end]
            if not due:
                assert 'has all its messages' in text
                continue
            last = max(due, key=lambda message: message.delivered_ns)
            count, senders = re.search(r'for (\d+) .*? from ([^;]*)', text).groups()
            sender = senders.split()[-1]
            assert int(count) == sum(message.kind == last.kind for message in due)
            assert last.delivered_ns in {m.delivered_ns for m in due if m.source == int(sender)}
            explained += 1
            if holder := re.search(r'held up by \w+ (\d+), which is (\w+)', text):
                assert holder[2] in {
                    VERBS.get(s.activity) for s in active(spans, int(holder[1]), now)
                }
    assert explained > 20


def test_the_server_waits_for_the_missing_gradients_and_last_for_the_slow_worker(seen):
    waiting = [texts[WORKERS] for *_, texts in frames(seen, 0) if 'is waiting' in texts[WORKERS]]
    assert len(waiting) > 20
    awaited = {re.search('for ([^;]*)', text)[1] for text in waiting}
    assert all(text.endswith(f'worker {SLOW}') for text in awaited)
    assert awaited >= {
        f'{WORKERS} gradient messages, the last from worker {SLOW}',
        f'1 more gradient message from worker {SLOW}',
    }


def test_a_rejected_offer_is_not_called_a_model(runs, seen):
    sizes = runs[2].table('messages').groupby('kind', observed=True)['bytes']
    assert sizes.min()['model'] == 4 * (65 * 64 + 65 * 10)  # the weights and biases of both layers
    assert 'message: rejection, 8 B' in seen['explained']


@pytest.mark.parametrize('stage', [0, 1], ids=['server', 'ring'])
def test_all_nodes_are_held_up_by_the_slow_worker_while_it_computes(runs, seen, stage):
    spans = [*runs[stage].table('spans').query('activity == "compute"').itertuples()]
    waiting = [
        text
        for now, _, texts in frames(seen, stage)
        if active(spans, SLOW, now)
        for text in texts
        if 'is waiting' in text
    ]
    assert len(waiting) > 10
    assert all(f'held up by worker {SLOW}, which is computing' in text for text in waiting)
    assert seen['slow'][stage] == [SLOW]


@pytest.mark.parametrize('stage', range(4), ids=SCENARIO['variants'])
def test_each_variant_names_the_round_in_progress_and_finishes_one(runs, seen, stage):
    ends = (round_ends(runs[stage]) * 1e9).round()
    for now, state, _ in frames(seen, stage):
        assert f'round {1 + (ends <= now).sum()} ·' in state
    assert seen['until'][stage] >= ends.min()
    assert state.startswith('shown until') == (stage < 3)


def test_a_laptop_window_shows_all_panels_the_legend_and_a_link_back(seen):
    assert seen['panels'] <= seen['controls'] < seen['legend'] <= seen['height']
    assert seen['back'] == '../a%20report.html'


def test_arrow_keys_move_the_slider_in_small_steps_and_enter_pins_a_node(seen):
    on_slider, on_page = seen['steps']
    assert 0 < on_slider < on_page / 5
    assert seen['pinned'] == [True, False]


def test_the_player_has_the_winner_and_names_the_variants_left_out(tmp_path):
    names = ['master_worker', 'all_to_all_reduce', 'tree', 'round_robin', 'butterfly', 'ring']
    scenario = {
        'name': 'many',
        'cluster': {'topology': {'star': {'workers': 6}}, 'link': {'bandwidth': '10 Gb/s'}},
        'variants': {
            name: {'training': {'collective': {'algorithm': name, 'bytes': '100 MB'}}}
            for name in names
        },
    }
    bosphorus.run(scenario, out=tmp_path, progress=False, jobs=1)
    assert CliRunner().invoke(main, ['watch', str(tmp_path / 'many')]).exit_code == 0
    page = (tmp_path / 'many' / 'watch.html').read_text(encoding='utf-8')
    scenes = json.loads(re.search('id="scenes">(.*?)</script>', page)[1])['scenes']
    assert [scene['name'] for scene in scenes] == [*names[:3], 'ring']
    assert 'Not shown: round_robin; butterfly.' in page
