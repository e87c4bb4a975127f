"""Bosphorus from Python: the same runs as from the command line, as frames and figures."""

import json
import re
import shutil

import numpy as np
import pytest
from matplotlib.figure import Figure

from bosphorus.plugin import coded, plugin
from bosphorus.simulator.api import load, run
from bosphorus.simulator.diagnostics.errors import (
    BosphorusError,
    PluginError,
    RunFolderError,
    ScenarioError,
)
from bosphorus.simulator.registry import CATALOGUES, CLOCKS
from bosphorus.simulator.registry.interactive import KIND_BY_PARAMETER, known_elsewhere
from bosphorus.simulator.scenario import Scenario, load_text

SCENARIO = {
    'name': 'from-python',
    'stop': {'rounds': 3},
    'cluster': {'topology': {'star': {'workers': 2, 'servers': 1}}},
    'learning': {
        'data': 'xor', 'batch': 4, 'model': 'linear', 'optimizer': {'sgd': {'lr': 0.1}}
    },
    'training': {'parameter_server': {'aggregation': 'mean'}},
    'variants': {'few': {}, 'many': {'cluster': {'topology': {'star': {'workers': 4}}}}},
    'vary': {'seed': [1, 2]},
}  # fmt: skip


@pytest.fixture(scope='module')
def found(tmp_path_factory):
    return run(SCENARIO, out=tmp_path_factory.mktemp('api'), progress=False)


def test_frames_name_the_run_of_each_row(found):
    totals = found.totals()
    assert list(zip(totals['variant'], totals['seed'], strict=True)) == [
        ('few', 1), ('few', 2), ('many', 1), ('many', 2)
    ]  # fmt: skip
    assert list(totals.columns[:5]) == ['scenario', 'variant', 'id', 'status', 'seed']
    assert totals['messages'].tolist() == [12, 12, 24, 24]
    curves = found.curves()
    assert list(curves.columns[:3]) == ['variant', 'seed', 'seconds']
    assert curves.groupby(['variant', 'seed'])['rounds'].max().tolist() == [3, 3, 3, 3]
    assert found.table('messages', ['bytes']).groupby('variant').size().to_dict() == {
        'few': 24, 'many': 48
    }  # fmt: skip
    assert 'few' in found._repr_html_()


def test_frames_show_non_numeric_varied_values_as_text(tmp_path):
    models = ['linear', {'mlp': {'hidden': [4, 2]}}]
    varied = {**SCENARIO, 'vary': {'learning.model': models, 'learning.batch': [4, [2, 3]]}}
    found = run(varied, out=tmp_path, sets=['variants=null'], progress=False)
    for frame in (found.totals(), found.curves(), found.table('messages')):
        pairs = frame[['learning.model', 'learning.batch']].drop_duplicates()
        assert pairs.astype(str).to_numpy().tolist() == [
            [model, batch]
            for model in ('linear', 'mlp: {hidden: [4, 2]}')
            for batch in ('4', '[2, 3]')
        ]


@pytest.mark.slow
def test_results_provide_figures_reports_and_comparisons(found, tmp_path):
    assert found.plot(x='bytes', y='test_loss').get_xlabel()
    assert found.report(tmp_path / 'report.html').read_text().startswith('<!')
    assert set(found.compare().table()['variant']) == {'few', 'many'}


@pytest.mark.parametrize(
    ('ask', 'told'),
    [
        (lambda found: found.plot(x='byte'), "Unknown axis 'byte'. Did you mean 'bytes'"),
        (
            lambda found: found.plot(y='acuracy'),
            "Unknown metric 'acuracy'. Did you mean 'test_accuracy'",
        ),
        (
            lambda found: found.heat_map('variant', 'variant', by='loss'),
            "Unknown measure 'loss'. Did you mean 'test_loss'",
        ),
        (
            lambda found: found.compare().difference('loss', 'few', 'many'),
            "Unknown measure 'loss'. Did you mean 'test_loss'",
        ),
        (lambda found: found.table('mesages'), "Unknown table 'mesages'. Did you mean 'messages'"),
        (lambda found: found.table('messages', ['byte']), "messages 'byte'. Did you mean 'bytes'"),
        (lambda found: run(SCENARIO, jobs=0), r'`jobs` must be a positive .*, found 0'),
    ],
)
def test_unknown_names_raise_errors_that_list_the_valid_ones(found, ask, told):
    with pytest.raises(BosphorusError, match=told):
        ask(found)


def test_a_second_call_reuses_the_runs(found, tmp_path):
    out = found.folders[0].parents[2]
    before = [folder.stat().st_mtime_ns for folder in found.folders]
    assert run(SCENARIO, out=out, progress=False).folders == found.folders
    assert [folder.stat().st_mtime_ns for folder in found.folders] == before
    assert (out / 'from-python' / 'summary.csv').exists()


def test_a_file_a_scenario_object_and_a_dict_give_the_same_runs(found, tmp_path):
    [spec, *_] = load_text('name: x\n' + ONE)
    assert isinstance(spec.scenario, Scenario)
    (tmp_path / 'x.yaml').write_text(ONE)
    one = run(spec.scenario, out=tmp_path / 'a', progress=False)
    other = run(tmp_path / 'x.yaml', out=tmp_path / 'b', sets=['name=x'], progress=False)
    assert [f.name for f in one.folders] == [f.name for f in other.folders]


ONE = """\
cluster: {topology: {star: {workers: 2}}}
training: {collective: {algorithm: ring, bytes: 1 kB}}
"""


def test_earlier_runs_load_from_their_folder(found, tmp_path):
    earlier = load(found.folders[0].parents[1])
    assert earlier.totals()['messages'].sum() == found.totals()['messages'].sum()
    with pytest.raises(RunFolderError, match='No runs were found'):
        load(tmp_path)


@pytest.mark.slow
@pytest.mark.usefixtures('no_figures')
def test_overrides_of_separate_calls_distinguish_runs(tmp_path):
    for batch in (4, 8):
        run(SCENARIO, out=tmp_path, sets=[f'learning.batch={batch}'], progress=False)
    found = load(tmp_path)
    for frame in (found.totals(), found.curves()):
        assert set(frame['learning.batch']) == {4, 8}
    labels = {f'{name}, batch size {batch}' for name in ('few', 'many') for batch in (4, 8)}
    assert set(found.compare().table()['variant']) == labels
    told = found.report(tmp_path / 'report.md').read_text()
    assert '| few | ' in told and 'batch' in told


def test_the_latest_of_repeated_runs_is_loaded(found, tmp_path):
    first = found.folders[0]
    for name, started in (('older', '2000-01-01T00:00:00Z'), ('newer', '2001-01-01T00:00:00Z')):
        shutil.copytree(first, tmp_path / name)
        manifest = json.loads((first / 'manifest.json').read_text())
        told = json.dumps(manifest | {'id': name, 'started': started})
        (tmp_path / name / 'manifest.json').write_text(told)
    assert load(tmp_path).folders == (tmp_path / 'newer',)


@pytest.mark.slow
@pytest.mark.usefixtures('no_figures')
def test_functions_can_be_passed_as_plugins(tmp_path):
    factor = 1

    def middle(vectors):
        return factor * vectors[len(vectors) // 2]

    @plugin('optimizer')
    def patient(*, rate: float = 0.1):
        from bosphorus.plugin import sgd

        return sgd(lr=rate)

    def runs():
        keys = ['learning.optimizer=patient', 'training.parameter_server.aggregation=middle']
        plugins = [middle, patient]
        return run(SCENARIO, plugins=plugins, sets=keys, seed=1, out=tmp_path, progress=False)

    once = runs()
    assert runs().folders == once.folders
    assert 'plugins=[middle, patient])' in once.report(tmp_path / 'r.md').read_text()
    factor = 2  # what a function uses counts for which runs are done again
    assert not set(runs().folders) & set(once.folders)


def test_a_synchronization_policy_can_be_passed_as_a_function(tmp_path):
    def wait_for_all(workers):
        return CLOCKS.choice('bsp')(workers)

    scenario = {
        'stop': {'rounds': 2},
        'cluster': {'topology': {'star': {'workers': 2, 'servers': 1}}},
        'learning': {'data': 'iris', 'model': 'linear', 'optimizer': 'sgd'},
        'training': 'parameter_server',
        'vary': {'training.sync': ['bsp', 'wait_for_all']},
    }
    results = run(scenario, plugins=[wait_for_all], out=tmp_path, progress=False)
    builtin, custom = results.totals()['test_loss']
    assert custom == builtin


def test_every_inferred_kind_is_a_category():
    assert set(KIND_BY_PARAMETER.values()) <= set(CATALOGUES)


def test_functions_of_unknown_kind_are_rejected():
    def unknown(*, rate: float = 0.1): ...

    with pytest.raises(PluginError, match=r"unknown: Cannot infer .*@plugin\('optimizer"):
        run(SCENARIO, plugins=[unknown])
    with pytest.raises(PluginError, match='Move them to a file'):
        run(SCENARIO, plugins=[unknown], on='inproc://unused')


def test_invalid_scenarios_raise_errors(tmp_path):
    with pytest.raises(ScenarioError, match=r'training\.collective'):
        run({'name': 'x', 'cluster': {'topology': 'star'}, 'training': {'collective': {}}})


def test_runs_that_fail_are_named(tmp_path):
    crash = {**SCENARIO, 'cluster': {
        'topology': {'star': {'workers': 2, 'servers': 1}},
        'faults': [{'churn': {'devices': 2, 'at': '1 us'}}],
    }, 'variants': {'dies': {}, 'lives': {'cluster': {'faults': []}}}, 'vary': {}}  # fmt: skip
    del crash['vary']
    found = run(crash, out=tmp_path, progress=False)
    assert len(found.failed) == 1 and len(found.totals()) == 1
    assert 'Device 2 crashed' in next(iter(found.failed.values()))
    with pytest.raises(RunFolderError, match='The run failed: Device 2 crashed'):
        run(crash, out=tmp_path, sets=['variants.lives=null'], progress=False)


def test_a_metric_can_be_plotted_as_a_heat_map(tmp_path):
    found = run(
        {
            'name': 'map',
            'cluster': {'topology': {'star': {'workers': 4}}},
            'training': {'collective': {'algorithm': 'ring', 'bytes': '1 MB'}},
            'vary': {
                'training.collective.algorithm': ['ring', 'tree'],
                'training.collective.bytes': ['1 kB', '1 MB'],
            },
        },
        out=tmp_path,
        progress=False,
    )
    keys = ('training.collective.algorithm', 'training.collective.bytes')
    with pytest.raises(
        BosphorusError, match=r"'bytes' is not listed under `vary`\. Valid keys: variant,"
    ):
        found.heat_map('variant', 'bytes')
    first, second = (found.heat_map(*keys, by='time_per_call') for _ in range(2))
    assert first.figure is not second.figure
    with pytest.raises(BosphorusError, match='No run has a value for the makespan'):
        found.heat_map(*keys, by='makespan')
    ax = found.heat_map(*keys, by='time_per_call', ax=Figure().add_subplot())
    assert [label.get_text() for label in ax.get_yticklabels()] == ['ring', 'tree']
    assert len(ax.patches) == 4


def test_a_heat_map_omits_variants_without_the_option(tmp_path):
    found = run(
        {
            'name': 'map',
            'cluster': {'topology': {'star': {'workers': 3}}},
            'training': {'collective': {'bytes': '1 MB'}},
            'variants': {
                'tree': {'training': {'collective': {'algorithm': 'tree'}}},
                'all': {'training': {'collective': {'algorithm': 'round_robin'}}},
            },
            'vary': {'training.collective.algorithm.tree.segments': [1, 2]},
        },
        out=tmp_path,
        progress=False,
    )
    ax = found.heat_map(
        'variant', 'training.collective.algorithm.tree.segments', by='time_per_call'
    )
    assert [label.get_text() for label in ax.get_yticklabels()] == ['tree']


def test_a_heat_map_marks_missed_targets(tmp_path):
    found = run(
        {
            **ALONE,
            'stop': {'rounds': 10},
            'evaluate': {'every': '10 rounds', 'target': 0.2, 'check_target': False},
            'learning': {'data': 'digits', 'model': 'linear', 'optimizer': {'sgd': {'lr': 1}}},
            'vary': {'learning.optimizer.sgd.lr': [0.2, 1e-6], 'seed': [1, 2]},
        },
        out=tmp_path,
        progress=False,
    )
    texts = [
        [text.get_text() for text in found.heat_map(*keys, by='rounds_to_target').texts]
        for keys in [('variant', 'learning.optimizer.sgd.lr'), ('variant', 'seed')]
    ]
    assert texts == [['10', 'never'], ['1 of 2 runs', '1 of 2 runs']]


def wrong(vectors):
    return vectors.maen(axis=0)


ALONE = {key: value for key, value in SCENARIO.items() if key not in {'variants', 'vary'}}
WITH_WRONG = {'plugins': [wrong], 'sets': ['training.parameter_server.aggregation=wrong']}


@pytest.mark.slow
@pytest.mark.parametrize('progress', [True, False])
def test_an_error_ends_with_its_message_and_shows_the_line_once(tmp_path, capsys, progress):
    with pytest.raises(RunFolderError) as failed:
        run(ALONE, **WITH_WRONG, out=tmp_path, progress=progress)
    said = f'{failed.value}\n{capsys.readouterr().err}'
    assert "'maen'. Did you mean 'mean'? (in round 1, called with vectors =" in said
    assert said.count('return vectors.maen') == 1
    assert len(failed.traceback) == 2  # this test, and one line of ours
    assert failed.value.__suppress_context__


def test_functions_unknown_to_worker_processes_run_in_this_process(tmp_path):
    def local(vectors):
        return vectors[0]

    assert known_elsewhere([wrong])
    keys = ['training.parameter_server.aggregation=local']
    with pytest.warns(UserWarning, match='All runs will execute in this process, because'):
        run(ALONE, plugins=[local], sets=keys, jobs=2, out=tmp_path, progress=False)


def not_finite(task):
    from bosphorus.plugin import Network, dense, fixed, flatten, head

    logarithm = fixed('log', (2,), lambda x: (np.log(-abs(x)), lambda slope: slope / x), flops=2)
    return Network(
        [flatten(task.inputs), logarithm, dense(2, 2, 'he_normal')], head(None, task).loss
    )


def unsafe():
    def encode(vector, rng):
        return (vector / np.abs(vector).max()).astype('<f4').tobytes()

    return coded(encode, lambda data, d: np.frombuffer(data, '<f4', d))


@pytest.mark.parametrize(
    ('own', 'keys', 'said'),
    [
        (
            plugin('model')(not_finite),
            ['learning.model=not_finite'],
            'loss has non-finite values (1 of 1 are NaN',
        ),
        (
            plugin('compressor')(unsafe),
            ['training.parameter_server.compression=[unsafe]'],
            'decoding a vector of zeros produced non-finite values (6 of 6',
        ),
    ],
)
def test_a_component_that_returns_nan_for_finite_input_fails_immediately(tmp_path, own, keys, said):
    with pytest.raises(RunFolderError, match=re.escape(said)):
        run(ALONE, plugins=[own], sets=keys, out=tmp_path, progress=False)


def test_diverged_runs_are_reported(tmp_path, capsys):
    def unlucky(view):
        return view.mean / 0

    keys = ['adversary.workers={count: 1, attack: unlucky}']
    found = run(ALONE, plugins=[unlucky], sets=keys, out=tmp_path)
    said = capsys.readouterr().err
    assert 'the model diverged (NaN or infinite values by round 1)' in said
    assert (
        'unlucky (attack) returned values of which 6 of 6 are NaN or infinite. This first' in said
    )
    report = found.report(tmp_path / 'r.md').read_text()
    assert 'Training diverged' in report
    assert 'unlucky (attack) returned values' in report
