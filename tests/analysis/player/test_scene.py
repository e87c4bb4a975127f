"""What the player shows is what the run recorded: every message and activity, at its time."""

import json
import re
from itertools import accumulate

import numpy as np
import pytest

import bosphorus
from bosphorus.analysis.groups import group
from bosphorus.analysis.metrics import round_ends
from bosphorus.analysis.player.scene import NODES, ROUNDS, end_of, scene
from bosphorus.analysis.reading.load import load, read_run
from bosphorus.analysis.report.render.player import write
from bosphorus.simulator.diagnostics.errors import RunFolderError

PLENTY = 10**9


@pytest.fixture(params=[0, 2], ids=['parameter server', 'ring'])
def run(healthy, request):
    return read_run(healthy[request.param])


def test_scene_shows_as_many_whole_rounds_as_fit(run):
    ends = np.rint(round_ends(run).to_numpy() * 1e9).astype(int)
    assert end_of(run, PLENTY) == ends[ROUNDS - 1]
    sent, begun = run.table('messages')['sent_ns'], run.table('spans')['start_ns']
    rows = max((times < ends[2]).sum() for times in (sent, begun))
    assert end_of(run, rows) == ends[2]
    assert end_of(run, rows - 1) == ends[1]
    assert end_of(run, 5) == min(np.sort(times)[5] for times in (sent, begun))  # of a round, a part


@pytest.mark.slow
def test_scene_has_every_message_at_its_time(run):
    until = end_of(run, PLENTY)
    shown = scene(run, until, 'a')['messages']
    recorded = run.table('messages')
    recorded = recorded[recorded['sent_ns'] < until].sort_values(['sent_ns', 'message'])
    sent = np.array(list(accumulate(shown['sent'])))
    assert sent.tolist() == recorded['sent_ns'].tolist()
    started = sent + shown['queued']
    assert started.tolist() == recorded['started_ns'].tolist()
    assert (started + shown['travel']).tolist() == recorded['delivered_ns'].tolist()
    for column in ('source', 'target', 'bytes', 'step'):
        assert shown[column] == recorded[column].tolist()
    assert [shown['names']['kind'][kind] for kind in shown['kind']] == recorded['kind'].tolist()


def test_a_complete_scene_has_all_bytes_of_the_run(healthy):
    run = read_run(healthy[0])
    shown = scene(run, 2**62, 'a')['messages']
    assert sum(shown['bytes']) == run.summary['bytes']
    assert len(shown['bytes']) == run.summary['messages']


@pytest.mark.slow
def test_scene_has_every_activity_at_its_time(run):
    until = end_of(run, PLENTY)
    shown = scene(run, until, 'a')['spans']
    recorded = run.table('spans')
    recorded = recorded[recorded['start_ns'] <= until]
    start = np.array(list(accumulate(shown['start'])))
    found = zip(
        shown['device'],
        [shown['names']['activity'][activity] for activity in shown['activity']],
        start.tolist(),
        (start + shown['lasting']).tolist(),
        strict=True,
    )
    columns = ['device', 'activity', 'start_ns', 'end_ns']
    assert sorted(found) == sorted(recorded[columns].itertuples(index=False, name=None))


@pytest.mark.slow
@pytest.mark.parametrize('messaging', ['eager', 'rendezvous'])
def test_chunks_are_followed_although_ranks_are_in_different_steps(tmp_path, messaging):
    scenario = {
        'cluster': {'topology': {'multi_site': {'gpus_per_site': 3}}, 'messaging': messaging},
        'training': {'collective': {'algorithm': 'ring', 'bytes': '6 kB'}},
    }
    [run] = bosphorus.run(scenario, out=tmp_path, progress=False, jobs=1).runs
    shown = scene(run, end_of(run, PLENTY), 'a')
    step, source, travel = (
        np.array(shown['messages'][key]) for key in ('step', 'source', 'travel')
    )
    assert len(step) == 60
    assert shown['chunks']['chunk'] == ((source - step) % 6).tolist()
    assert travel[source % 3 == 2] == pytest.approx(20e6, rel=0.01)  # without the notice


def test_on_a_ring_each_chunk_visits_every_rank_but_one_twice(healthy):
    run = read_run(healthy[2])
    shown = scene(run, end_of(run, PLENTY), 'a')
    chunk, ranks = np.array(shown['chunks']['chunk']), shown['chunks']['ranks']
    assert ranks == 4
    step, source = np.array(shown['messages']['step']), np.array(shown['messages']['source'])
    assert (chunk == (source - step) % ranks).all()
    assert scene(read_run(healthy[0]), 10**9, 'a')['chunks'] == {}


def test_messages_follow_their_routes(healthy):
    run = read_run(healthy[0])
    shown = scene(run, end_of(run, PLENTY), 'a')
    switch, server = 5, 4
    assert shown['routes']['0>4'] == [0, switch, server]
    assert [0, switch] in shown['links']
    assert set(shown['routes']) == {f'{w}>4' for w in range(4)} | {f'4>{w}' for w in range(4)}


def test_lost_messages_are_marked_and_travel_part_of_their_route(small, tmp_path):
    shown = scene(small(tmp_path / 'a'), 1000, 'a')
    assert shown['messages']['lost'] == [0, 1]
    assert shown['messages']['travel'] == [110, 110]
    assert shown['messages']['bytes'] == [100, 100.5]
    assert shown['rounds'] == []


def test_nodes_show_model_quality_and_distance_from_the_mean(small, tmp_path):
    metrics = {
        'time_ns': [0, 0, 0, 2000],
        'step': [0, 0, 0, 1],
        'epoch': [0.0] * 4,
        'device': [-1, 1, 1, 1],
        'metric': ['consensus', 'consensus', 'test_accuracy', 'consensus'],
        'value': [0.5, 0.25, 0.75, 0.1],
    }
    shown = scene(small(tmp_path / 'a', metrics=metrics), 1000, 'a')
    for figure, value in (('distance', 0.25), ('accuracy', 0.75)):
        assert [shown[figure][key] for key in ('time', 'device', 'value')] == [[0], [1], [value]]


def test_byzantine_nodes_show_their_attack(small, tmp_path):
    byzantine = {'workers': {'nodes': [1], 'attack': [{'sign_flip': {}}, 'delay']}}
    shown = scene(small(tmp_path / 'a', byzantine=byzantine), 1000, 'a')
    assert shown['nodes']['attack'] == ['', 'sign flip, delay', '']


def test_runs_that_cannot_be_animated_are_rejected(make, small, tmp_path):
    with pytest.raises(RunFolderError, match='The cluster has 65 nodes, but at most 64'):
        scene(small(tmp_path / 'large', hosts=NODES + 1), 1000, 'a')
    with pytest.raises(RunFolderError, match='it recorded no nodes or messages'):
        scene(read_run(make(tmp_path / 'empty', summary={})), 1000, 'a')


def test_player_page_is_self_contained_and_small(study, tmp_path):
    page = write(group(load(study).runs)[:2], tmp_path / 'watch.html').read_text()
    assert 'http:' not in page.replace('http://www.w3.org/2000/svg', '')
    assert 'https:' not in page
    assert len(page) < 400_000
    [data] = re.findall(r'id="scenes">(.*?)</script>', page)
    scenes = json.loads(data)['scenes']
    assert [scene['name'] for scene in scenes] == ['parameter server', 'ring all-reduce']
    assert scenes[0]['until'] == scenes[1]['until']
