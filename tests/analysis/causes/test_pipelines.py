"""A cause that is planted in a pipeline is named as such, and not as the bubble."""

import pytest

import bosphorus
from bosphorus.analysis.causes.limits import limited_by
from bosphorus.analysis.reading.load import load
from bosphorus.analysis.report.study import Study
from bosphorus.analysis.report.summary.causes.cause import cause_sentence
from bosphorus.analysis.report.tables.results import everything
from tests.analysis.causes.planted import named_causes
from tests.simulator.training.pipeline.test_schedules import (
    HIDDEN,
    LENGTH,
    SAMPLES,
    UNIT,
    WIDTH,
    ZB_H1,
    pipeline,
    plan,
)

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning')]

SLOW = {'stragglers': {'slow_nodes': {'nodes': [2], 'factor': 4}}}
PLANTS = [  # the system, its options and cluster, and the cause with its name
    (pipeline, {}, SLOW, 'slow', 'slow worker 2'),
    (plan, {}, SLOW, 'slow', 'slow GPU 2'),
    (pipeline, {'widths': [256, 256, WIDTH, WIDTH, 256]}, {}, 'stages', 'overloaded stage 2'),
    (plan, {'layers': [1, 1, 12, 1]}, {}, 'stages', 'unequal stages'),
    (pipeline, {'bandwidth': 4 * WIDTH * SAMPLES / (12 * UNIT)}, {}, 'bandwidth', 'bandwidth'),
    (plan, {'bandwidth': 2 * HIDDEN * LENGTH / 0.05}, {}, 'communication', 'pipeline comm'),
    (pipeline, {'latency': 30 * UNIT}, {}, 'latency', 'latency'),
    (plan, {'latency': 0.2}, {}, 'communication', 'pipeline communication'),
]


@pytest.mark.parametrize('schedule', ['gpipe', '1f1b', ZB_H1])
@pytest.mark.parametrize(('system', 'options', 'cluster', 'cause', 'name'), PLANTS)
def test_a_planted_cause_is_named(tmp_path, schedule, system, options, cluster, cause, name):
    scenario = system(4, 24, schedule, **options)
    scenario['cluster'] |= cluster
    [run] = bosphorus.run(scenario, out=tmp_path, progress=False).runs
    study = Study.of(load([run.folder]))
    for text in (limited_by(study.groups[0], 'time_per_round'), cause_sentence(study).striptags()):
        assert name in text
        assert named_causes(text) == {cause}, text
    idle = 3 if schedule is ZB_H1 else 9
    assert run.summary['bubble_share'] == pytest.approx(idle / (3 * 24 + idle))
    if system is plan:
        step = run.summary['parallelism']['step']
        assert sum(step.values()) == pytest.approx(run.summary['step_seconds'])
        assert step['bubble'] <= 1.001 * step['compute'] * idle / (3 * 24)


@pytest.mark.parametrize('micro_batches', [4, 8, 32])
def test_the_bubble_explains_the_lead_of_a_schedule(tmp_path, micro_batches):
    scenario = pipeline(4, micro_batches, '1f1b', latency=UNIT / 100)
    scenario['variants'] = {'1F1B': {}, 'ZB-H1': {'training': {'pipeline': {'schedule': ZB_H1}}}}
    bosphorus.run(scenario, out=tmp_path, progress=False, jobs=1)
    assert 'because of the pipeline bubble' in cause_sentence(Study.of(load([tmp_path])))


def test_the_bubble_does_not_explain_a_gap_that_links_cause(tmp_path):
    scenario = pipeline(4, 8, ZB_H1)
    slow = {'link': {'latency': f'{5 * UNIT} s'}}
    scenario['variants'] = {
        'near': {},
        'far': {'cluster': slow, 'training': {'pipeline': {'schedule': '1f1b'}}},
    }
    bosphorus.run(scenario, out=tmp_path, progress=False, jobs=1)
    text = cause_sentence(Study.of(load([tmp_path]))).striptags()
    assert named_causes(text) == {'latency'}
    assert 'bubble' not in text


def test_pipelines_can_be_compared_by_their_bubble(tmp_path):
    changes = {
        'vary': {'training.pipeline.micro_batches': [2, 8]},
        'compare': {'by': 'bubble_share'},
    }
    results = bosphorus.run(pipeline(4, 8, '1f1b') | changes, out=tmp_path, progress=False, jobs=1)
    assert results.totals()['bubble_share'].tolist() == pytest.approx([3 / 5, 3 / 11])
    assert 'bubble' in results.headline


@pytest.mark.parametrize('scenario', [pipeline(4, 8, '1f1b'), plan(4, 8, '1f1b', [1, 1, 1, 1])])
def test_the_table_of_all_metrics_has_the_bubble(tmp_path, scenario):
    bosphorus.run(scenario, out=tmp_path, progress=False)
    table = everything(Study.of(load([tmp_path])))
    [row] = table.rows
    assert row.cells[table.head.index('ideal pipeline bubble')].text == f'{3 / 11:.3f}'
