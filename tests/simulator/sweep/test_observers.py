"""The callbacks of `bosphorus.run`."""

import warnings
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

import bosphorus
from bosphorus.simulator import tracking
from bosphorus.simulator.recording import Identity
from bosphorus.simulator.recording.curve_points import CurvePoint
from bosphorus.simulator.results.traces import read_manifest
from bosphorus.simulator.sweep import Job, Watcher
from bosphorus.simulator.tracking.observers import Observers, observing

SCENARIO = {
    'name': 'watched',
    'stop': {'rounds': 5},
    'cluster': {'topology': {'star': {'workers': 2, 'servers': 1}}},
    'learning': {'data': 'digits', 'model': 'linear', 'optimizer': {'sgd': {'lr': 0.1}}},
    'evaluate': {'every': '2 rounds'},
    'training': 'parameter_server',
}


def run(out, **options):
    events = []
    results = bosphorus.run(SCENARIO, out=out, callbacks=[events.append], progress=False, **options)
    return results, events


def assert_events_equal_curves(results, events):
    curves = results.curves().dropna(subset='test_loss')
    events = sorted(events, key=lambda event: event.seed)
    assert len(events) == len(curves)
    for event, (_, row) in zip(events, curves.iterrows(), strict=True):
        assert (event.seed, event.round) == (row['seed'], row['rounds'])
        assert event.simulated_seconds == pytest.approx(row['seconds'], abs=1e-9)
        for name in {'test_loss', 'bytes', 'val_loss', 'consensus'} & set(row.dropna().index):
            assert event.metrics[name] == row[name]


def test_callback_gets_each_evaluation_while_the_run_is_running(tmp_path):
    statuses = []
    events = []
    callbacks = [
        events.append,
        lambda event: statuses.append(read_manifest(event.folder)['status']),
    ]
    overrides = {'vary': {'learning.batch_size': [8]}, 'seed': 3}
    results = bosphorus.run(
        SCENARIO, overrides=overrides, out=tmp_path, callbacks=callbacks, progress=False
    )
    assert [(event.index, event.round) for event in events] == [(0, 0), (1, 2), (2, 4), (3, 5)]
    assert statuses == ['running'] * 4
    assert_events_equal_curves(results, events)
    last, [stored] = events[-1], results.runs
    assert isinstance(last, bosphorus.EvaluationEvent)
    assert (last.run_id, last.scenario, last.seed, last.reused) == (stored.id, 'watched', 3, False)
    assert last.vary == {'learning.batch_size': 8}
    assert last.settings['learning']['optimizer']['sgd']['lr'] == 0.1
    assert last.metrics['train_loss'] == stored.summary['train_loss']
    assert not [name for name in last.metrics if name.startswith('axis/')]


@pytest.mark.slow
@pytest.mark.parametrize(
    'overrides',
    [
        {'training': 'gossip', 'cluster.topology': {'ring': {'workers': 3}}},
        {'stop': {'time': '1 ms'}},
        {'stop': {'accuracy': 0.2, 'rounds': 50}, 'learning.validation': {'fraction': 0.2}},
    ],
    ids=['peers', 'time', 'target'],
)
def test_reused_run_reports_the_same_evaluations(tmp_path, overrides):
    results, live = run(tmp_path, overrides=overrides)
    assert_events_equal_curves(results, live)
    _, reused = run(tmp_path, overrides=overrides)
    assert [(e.round, e.metrics, True) for e in live] == [
        (e.round, e.metrics, e.reused) for e in reused
    ]


def test_callback_does_not_need_the_metrics_table_unless_the_run_is_reused(tmp_path):
    _, events = run(tmp_path, overrides={'record.metrics': False})
    assert [event.round for event in events] == [0, 2, 4, 5]
    with pytest.warns(bosphorus.BosphorusWarning, match='no evaluations of reused runs'):
        _, events = run(tmp_path, overrides={'record.metrics': False})
    assert events == []


@pytest.mark.slow
@pytest.mark.parametrize('error', [ValueError('no disk'), SystemExit(3)])
def test_failing_callback_warns_once_and_changes_nothing(tmp_path, error):
    def vandal(event):
        event.metrics.clear()
        event.settings['learning'].clear()
        raise error

    events = []
    with pytest.warns(bosphorus.BosphorusWarning, match='`vandal` in round 0') as issued:
        results = bosphorus.run(
            SCENARIO, out=tmp_path / 'a', callbacks=[vandal, events.append], progress=False
        )
    assert [(w.message.kind, w.filename) for w in issued] == [('callback_failed', __file__)]
    assert_events_equal_curves(results, events)
    plain = bosphorus.run(SCENARIO, out=tmp_path / 'b', progress=False)
    sums = [dict(r.runs[0].manifest['sums'], **{'summary.json': None}) for r in (results, plain)]
    assert sums[0] == sums[1]


def test_warning_as_an_error_does_not_lose_the_run(tmp_path):
    with warnings.catch_warnings(), pytest.raises(bosphorus.BosphorusWarning):
        warnings.simplefilter('error', bosphorus.BosphorusWarning)
        bosphorus.run(SCENARIO, out=tmp_path, callbacks=[lambda event: 1 / 0], progress=False)
    assert bosphorus.load(tmp_path).runs[0].finished


def test_resumed_run_reports_its_whole_curve(tmp_path):
    def interrupt(event):
        if event.round == 4:
            raise KeyboardInterrupt

    overrides = {'resume': {'every': '1 ns'}}
    with pytest.raises(KeyboardInterrupt):
        bosphorus.run(SCENARIO, overrides=overrides, out=tmp_path, callbacks=[interrupt])
    results, events = run(tmp_path, overrides=overrides)
    assert results.runs[0].manifest['resumed_from']['round'] >= 2
    assert [event.round for event in events] == [0, 2, 4, 5]
    assert_events_equal_curves(results, events)


def test_search_trials_are_not_reported(tmp_path):
    search = {'over': {'learning.optimizer.sgd.lr': [0.1, 0.2]}, 'trials': 2, 'seeds': 1}
    results, events = run(tmp_path, overrides={'search': search})
    assert {event.folder for event in events} == set(results.folders)


def test_restarted_run_repeats_only_evaluations_that_changed():
    job = Job(SimpleNamespace(resolved={}), Path('run'), Identity('0', 'demo', '', {}, 1, ''))
    nan = float('nan')
    events = []
    with observing(Watcher(), Observers([events.append]), progress=False) as watcher:
        for losses in ([nan, 2.0], [nan, 2.0, 1.0], [nan, 5.0, 1.0]):
            for index, loss in enumerate(losses):
                watcher.evaluated(job, CurvePoint(index, index, 0.0, 0.0, {'test_loss': loss + 0}))
    assert [event.index for event in events] == [0, 1, 2, 1, 2]


@pytest.mark.parametrize(
    ('options', 'message'),
    [
        ({'callbacks': print}, '`callbacks` must be a list'),
        ({'callbacks': ['print']}, '`callbacks` must be a list'),
        ({'track': True}, '`track` must be a name'),
        ({'track': 'tensorbord'}, 'tensorboard'),
        ({'track': 'wandb'}, 'pip install wandb'),
    ],
)
def test_bad_observers_are_rejected_before_any_run(tmp_path, monkeypatch, options, message):
    monkeypatch.setattr(tracking, 'find_spec', lambda name: None)
    with pytest.raises(bosphorus.BosphorusError, match=message):
        bosphorus.run(SCENARIO, out=tmp_path, **options)
    assert not list(tmp_path.iterdir())


# Without the table, the events cannot come from the run's folder.
PARALLEL = {'vary': {'seed': [1, 2]}, 'record.metrics': False}


def assert_same_events_as_serial(events, out):
    _, serial = run(out, overrides=PARALLEL)
    assert len(serial) == 8
    events = sorted(events, key=lambda event: event.seed)
    assert [(e.run_id, e.round, e.metrics) for e in events] == [
        (e.run_id, e.round, e.metrics) for e in serial
    ]


@pytest.mark.slow
def test_callbacks_with_several_jobs(tmp_path):
    _, events = run(tmp_path / 'parallel', overrides=PARALLEL, jobs=2)
    assert_same_events_as_serial(events, tmp_path / 'serial')


@pytest.mark.slow
@pytest.mark.usefixtures('quiet_dask', 'installed_on_workers')
def test_callbacks_on_dask(tmp_path):
    from distributed import LocalCluster

    with LocalCluster(
        n_workers=1,
        threads_per_worker=1,
        host='127.0.0.1',
        dashboard_address=None,
        scheduler_kwargs={'dashboard_address': '127.0.0.1:0'},
        worker_dashboard_address=None,
    ) as cluster:
        _, events = run(tmp_path / 'dask', overrides=PARALLEL, on=cluster.scheduler_address)
    assert_same_events_as_serial(events, tmp_path / 'serial')


@pytest.mark.parametrize('retry_seconds', [0, 240])
@pytest.mark.parametrize('failing', ['open', 'write', 'close'])
def test_a_failed_tracker_is_given_up(tmp_path, monkeypatch, failing, retry_seconds):
    clock = Mock(return_value=0)

    def fail(*_):
        clock.return_value += retry_seconds
        raise RuntimeError('The request failed.')

    monkeypatch.setattr('bosphorus.simulator.tracking.observers.monotonic', clock)
    writer = Mock(**{f'{failing}.side_effect': fail})
    monkeypatch.setattr(tracking, 'writer_class', lambda name: Mock(return_value=writer))
    with pytest.warns(bosphorus.BosphorusWarning, match='export --track mlflow'):
        results, _ = run(tmp_path, track='mlflow', overrides={'vary.seed': [1, 2, 3]})
    assert [run.finished for run in results.runs] == [True] * 3
    assert getattr(writer, failing).call_count == 1
    if failing == 'write':
        assert writer.close.called == (retry_seconds == 0)
