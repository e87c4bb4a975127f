"""Replay the training of a run that differs only in its cluster."""

import errno
import json
import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path
from pkgutil import resolve_name

import pytest
import yaml
from click.testing import CliRunner

import bosphorus
from bosphorus.simulator.cli import main
from bosphorus.simulator.recording.folder import note
from bosphorus.simulator.recording.store import STORE
from bosphorus.simulator.results.traces import read_manifest
from bosphorus.simulator.resume import snapshots
from bosphorus.simulator.resume.sharing import FOLDER, MAX_FAILURES
from bosphorus.simulator.sweep import Watcher
from bosphorus.simulator.sweep.shared_training import lending
from bosphorus.simulator.training.basics.journal.journal import Journal
from bosphorus.simulator.training.basics.journal.trusted import TRUSTED
from tests.random_runs.clock_plugins import PATHS
from tests.random_runs.test_other_clusters import PLUGINS
from tests.simulator.resume.conftest import Attempt, assert_same_results, counting_trainings, digits

pytestmark = pytest.mark.filterwarnings('error:.*(round 1|snapshot):bosphorus.BosphorusWarning')
slow = pytest.mark.slow

WORKERS, ROUNDS = 4, 8
WHOLE = WORKERS * ROUNDS  # trainings
REPLAY = 2 * WORKERS  # at most: the last round, and one in which user code is tested
BANDWIDTHS = ['10 Mb/s', '100 Mb/s', '1 Gb/s']


def scenario(training='parameter_server', bandwidth='100 Mb/s', **sections):
    cluster = {'link': {'bandwidth': bandwidth}} | sections.pop('cluster', {})
    return digits(training, ROUNDS, workers=WORKERS, cluster=cluster, resume=True) | sections


def run(document, out, **options):
    """Return the folders of a scenario's runs, and the number of trainings that they computed."""
    counted = Attempt(out)
    with counting_trainings(counted):
        results = bosphorus.run(document, out=out, **{'jobs': 1, 'progress': False} | options)
    return results.folders, counted.trainings


def assert_as_trained(folders, document, tmp_path, **options):
    trained, _ = run(document | {'resume': False}, tmp_path / 'trained', **options)
    for folder, expected in zip(folders, trained, strict=True):
        assert_same_results(folder, expected)


def lent_stores(out):
    return [*Path(out).glob(f'**/{FOLDER}/*/*.db')]


def stores(out):
    return [*Path(out).rglob(STORE), *lent_stores(out)]


@pytest.fixture
def long_runs(monkeypatch):
    """Let every run keep its snapshot."""
    monkeypatch.setattr(snapshots, 'MIN_CPU_SECONDS', 0.0)


@pytest.fixture
def attempts(monkeypatch):
    """List the journals that have tried to replay a run on another cluster."""
    tried = []
    create = Journal.__init__

    def watched(journal, *arguments, **options):
        create(journal, *arguments, **options)
        tried.extend([journal] * options['has_other_cluster'])

    monkeypatch.setattr(Journal, '__init__', watched)
    return tried


@slow
@pytest.mark.parametrize('training', ['parameter_server', 'all_reduce', 'gossip', 'fedavg'])
def test_a_sweep_of_short_runs_trains_once_and_keeps_no_snapshot(training, tmp_path, monkeypatch):
    monkeypatch.setattr(snapshots, 'MIN_CPU_SECONDS', float('inf'))
    _, once = run(scenario(training), tmp_path / 'one')
    swept = scenario(training, vary={'cluster.link.bandwidth': BANDWIDTHS})
    folders, trainings = run(swept, tmp_path / 'runs')
    assert trainings <= once + 2 * REPLAY < 3 * once
    assert_as_trained(folders, swept, tmp_path)
    assert not [*(tmp_path / 'runs').rglob('.[st]*'), *stores(tmp_path)]


@slow
@pytest.mark.parametrize(
    'training',
    [
        'all_reduce',
        {'all_reduce': {'compression': ['top_k', 'error_feedback']}},
        {'gossip': {'overlay': 'ring'}},
        {'fedavg': {'clients_per_round': 5, 'local_epochs': 1}},
        {'diloco': {'inner_steps': 2}},
    ],
    ids=str,
)
def test_the_order_in_which_nodes_finish_does_not_matter(training, tmp_path, attempts):
    stragglers = ['none', {'lognormal': {'sigma': 1}}, {'slow_nodes': {'nodes': [0], 'factor': 9}}]
    swept = scenario(training, vary={'cluster.stragglers': stragglers})
    swept['cluster'] |= {'topology': {'star': {'workers': 8, 'servers': 1}}}
    swept['cluster'] |= {'device': {'speed': '10 Mflop/s'}}
    swept['learning']['partition'] = {'dirichlet': {'alpha': 1}}
    folders, _ = run(swept, tmp_path / 'runs')
    assert [journal.failure for journal in attempts] == ['', '']
    assert_as_trained(folders, swept, tmp_path)


@slow
def test_variants_share_a_training_across_topologies(tmp_path):
    variants = {
        'star': {},
        'ring': {'cluster': {'topology': {'ring': {'workers': WORKERS}}}},
        'larger': {'cluster': {'topology': {'ring': {'workers': 2 * WORKERS}}}},
    }
    document = scenario({'all_reduce': {'algorithm': 'ring'}}, variants=variants)
    document['cluster']['topology'] = {'star': {'workers': WORKERS}}
    folders, trainings = run(document, tmp_path / 'runs')
    assert 3 * WHOLE <= trainings <= 3 * WHOLE + REPLAY
    assert_as_trained(folders, document, tmp_path)


@slow
def test_what_if_trains_once(tmp_path):
    document = scenario(evaluate={'every': '2 rounds', 'target': 0.2})
    _, trainings = run(document, tmp_path, what_if=True)
    changed = len([*tmp_path.rglob('manifest.json')]) - 1
    assert changed >= 3
    assert trainings <= WHOLE + changed * WORKERS
    assert not stores(tmp_path)


@slow
def test_a_module_with_a_pytorch_optimizer_is_replayed(tmp_path):
    torch = pytest.importorskip('torch')
    layers = torch.nn.Linear(64, 8), torch.nn.BatchNorm1d(8), torch.nn.Dropout()
    module = torch.nn.Sequential(torch.nn.Flatten(), *layers, torch.nn.Linear(8, 10))
    swept = scenario('all_reduce', vary={'cluster.link.bandwidth': BANDWIDTHS})
    swept['learning'] |= {'model': module, 'optimizer': torch.optim.Adam}
    folders, trainings = run(swept, tmp_path / 'runs')
    assert trainings <= WHOLE + 2 * REPLAY
    assert_as_trained(folders, swept, tmp_path)


@slow
def test_an_edited_run_is_whole_by_itself(tmp_path, long_runs, capsys):
    [source], _ = run(scenario(), tmp_path)
    edited = scenario(bandwidth='1 Gb/s', name='renamed')
    [folder], trainings = run(edited, tmp_path, progress=True)
    assert trainings <= REPLAY
    assert 'esumed' not in capsys.readouterr().err
    assert not {'resumed_from', 'restarted'} & read_manifest(folder).keys()
    shutil.rmtree(source.parent.parent)
    assert_as_trained([folder], edited, tmp_path)

    assert run(scenario(bandwidth='1 Mb/s'), tmp_path)[1] <= REPLAY
    longer = edited | {'stop': {'rounds': ROUNDS + 2}}
    [extended], _ = run(longer, tmp_path)
    assert read_manifest(extended)['resumed_from']['id'] == folder.name
    assert_as_trained([extended], longer, tmp_path)


@slow
def test_a_snapshot_that_is_too_large_to_keep_serves_within_the_command(
    tmp_path, long_runs, monkeypatch
):
    monkeypatch.setattr(snapshots, 'KEPT_FRACTION', 1e-9)
    swept = scenario(vary={'cluster.link.bandwidth': BANDWIDTHS})
    folders, trainings = run(swept, tmp_path / 'runs')
    assert trainings <= WHOLE + 2 * REPLAY
    assert_as_trained(folders, swept, tmp_path)
    assert not (tmp_path / 'runs' / FOLDER).exists()
    assert run(scenario(bandwidth='1 Mb/s'), tmp_path / 'runs')[1] == WHOLE


@slow
@pytest.mark.parametrize('path', PATHS)
def test_the_clock_of_a_program_reaches_no_replayed_value(path, tmp_path):
    metric = 'latest_time' if path == 'variable' else 'norm'
    swept = scenario({'clocked': {'path': path}}, vary={'cluster.scale.latency': [1, 1.37, 1.9]})
    swept['evaluate']['also'] = [metric]
    folders, trainings = run(swept, tmp_path / 'runs', plugins=[PLUGINS])
    assert_as_trained(folders, swept, tmp_path, plugins=[PLUGINS])
    # A program may read the clock, so two runs must agree before one lends its snapshot.
    assert trainings <= 2 * WHOLE + REPLAY or path not in ('nothing', 'record')


@slow
def test_a_metric_that_reads_the_time_is_computed_again(tmp_path):
    swept = scenario(vary={'cluster.link.bandwidth': BANDWIDTHS})
    swept['evaluate']['also'] = ['norm_per_second']
    folders, _ = run(swept, tmp_path / 'runs', plugins=[PLUGINS])
    assert_as_trained(folders, swept, tmp_path, plugins=[PLUGINS])


RESETTING = '''
from bosphorus.plugin import algorithm

LATEST = {'time': 0.0}

@algorithm
def timed(node):
    """All-reduce SGD that keeps the time of its latest gradient."""
    for _ in node.rounds():
        gradient = yield node.gradient(node.model)
        LATEST['time'] = max(LATEST['time'], node.now)
        node.model = node.model - 0.1 * (yield node.all_reduce(gradient))

def latest(view):
    """The time of the latest gradient since the previous evaluation."""
    time, LATEST['time'] = LATEST['time'], 0.0
    return time

BOSPHORUS = {'training': {'timed': timed}, 'metrics': {'latest': latest}}
'''
LATE_ROUNDS = "LATEST['time'] + (node.now > 1)"


@slow
def test_a_metric_that_resets_a_variable_of_the_program_is_computed_again(tmp_path, long_runs):
    plugin = tmp_path / 'resetting.py'
    plugin.write_text(RESETTING)
    swept = scenario('timed', vary={'cluster.link.bandwidth': BANDWIDTHS[:2]})
    swept['evaluate']['also'] = ['latest']
    folders, _ = run(swept, tmp_path / 'runs', plugins=[plugin])
    assert_as_trained(folders, swept, tmp_path, plugins=[plugin])


@slow
def test_a_failed_replay_leaves_nothing_in_the_variables_of_a_plug_in(tmp_path, attempts):
    plugin = tmp_path / 'late.py'
    # Only the slow cluster writes to the variable. Two runs must agree before one is replayed.
    plugin.write_text(RESETTING.replace("max(LATEST['time'], node.now)", LATE_ROUNDS))
    swept = scenario('timed', vary={'cluster.link.bandwidth': ['1 Gb/s', '2 Gb/s', '1 kb/s']})
    swept['evaluate']['also'] = ['latest']
    folders, _ = run(swept, tmp_path / 'runs', plugins=[plugin])
    assert attempts
    assert_as_trained(folders, swept, tmp_path, plugins=[plugin])
    assert not stores(tmp_path)


@slow
def test_a_metric_that_draws_from_a_cached_generator_is_computed_again(tmp_path, long_runs):
    plugin = tmp_path / 'drawing.py'
    plugin.write_text(
        'from functools import cache\nimport numpy as np\n\n'
        '@cache\ndef generator():\n    return np.random.default_rng(0)\n\n'
        'def draw(view):\n    """A number."""\n    return generator().random()\n\n'
        "BOSPHORUS = {'metrics': {'draw': draw}}\n"
    )
    swept = scenario('all_reduce', vary={'cluster.link.bandwidth': BANDWIDTHS[:2]})
    swept['evaluate']['also'] = ['draw']
    folders, _ = run(swept, tmp_path / 'runs', plugins=[plugin])
    assert_as_trained(folders, swept, tmp_path, plugins=[plugin])


@slow
def test_the_runs_of_another_user_may_be_unreadable(tmp_path, long_runs, monkeypatch):
    [source], _ = run(scenario(), tmp_path)
    stat = os.stat

    def guarded(path, *arguments, **options):
        if str(path) == str(source / STORE):
            raise PermissionError(errno.EACCES, 'Permission denied')
        return stat(path, *arguments, **options)

    monkeypatch.setattr(os, 'stat', guarded)
    assert run(scenario(bandwidth='1 Gb/s', name='other'), tmp_path)[1] == WHOLE


@slow
def test_a_metric_collects_its_output_in_every_run(tmp_path):
    sums = []

    def collected(view):
        """Zero."""
        sums.append(float(view.model.sum()))
        return 0.0

    swept = scenario(vary={'cluster.link.bandwidth': BANDWIDTHS})
    swept['evaluate']['also'] = [collected]
    run(swept, tmp_path)
    assert len(sums) == len(BANDWIDTHS) * (1 + ROUNDS // 2)


@slow
@pytest.mark.parametrize(
    ('training', 'sections'),
    [
        ({'gossip': {'protocol': 'pairwise'}}, {}),
        ({'parameter_server': {'sync': 'asp'}}, {}),
        ('parameter_server', {'stop': {'time': '100 ms'}}),
        ({'clocked': {'path': 'scalar'}}, {}),
    ],
    ids=str,
)
def test_a_sweep_that_cannot_share_its_training_lends_nothing(
    training, sections, tmp_path, attempts
):
    cluster = {'stragglers': {'lognormal': {'sigma': 0.5}}, 'device': {'speed': '10 Mflop/s'}}
    swept = scenario(training, cluster=cluster, **sections)
    swept['vary'] = {'cluster.link.bandwidth': ['1 Mb/s', '4 Mb/s', '16 Mb/s']}
    lent = []
    run(swept, tmp_path, plugins=[PLUGINS], callbacks=[lambda _: lent.extend(stores(tmp_path))])
    assert not lent
    assert not attempts


@slow
def test_a_timeout_that_never_ends_a_wait_lets_the_third_run_replay(tmp_path, attempts):
    swept = scenario({'parameter_server': {'sync': {'bsp': {'timeout': '1 h'}}}})
    swept['vary'] = {'cluster.scale.bandwidth': [1, 2, 3, 4]}
    folders, trainings = run(swept, tmp_path / 'runs')
    assert trainings <= 2 * WHOLE + 2 * REPLAY
    assert_as_trained(folders, swept, tmp_path)


KILLED = """
import os, signal, sys
from pathlib import Path
import bosphorus

def kill(event):
    if [*Path('runs').glob('.trainings/*/*.db')]:
        os.kill(os.getpid(), signal.SIGKILL)

bosphorus.run('swept.yaml', callbacks=[kill], progress=False)
"""


@slow
@pytest.mark.skipif(not hasattr(signal, 'SIGKILL'), reason='needs kill -9')
def test_the_next_command_removes_what_a_killed_one_has_lent(tmp_path):
    swept = scenario(vary={'cluster.link.bandwidth': BANDWIDTHS[:2]})
    (tmp_path / 'swept.yaml').write_text(yaml.safe_dump(swept))
    subprocess.run([sys.executable, '-c', KILLED], cwd=tmp_path, check=False)
    assert lent_stores(tmp_path)
    run(scenario('fedavg', name='unrelated', resume=False), tmp_path / 'runs')
    assert not (tmp_path / 'runs' / FOLDER).exists()


@slow
def test_another_command_leaves_the_loans_of_a_running_one_alone(tmp_path):
    counts = []

    def start_another(event):
        if before := lent_stores(tmp_path):
            with lending(tmp_path):
                counts.append((len(before), len(lent_stores(tmp_path))))

    swept = scenario(vary={'cluster.link.bandwidth': BANDWIDTHS[:2]})
    run(swept, tmp_path, callbacks=[start_another])
    assert set(counts) == {(1, 1)}


POWER = """
import csv
from functools import cache
from pathlib import Path

def read():
    with open(Path(__file__).parent / ('devices' + SUFFIX)) as file:
        return sum(float(row['watts']) for row in csv.DictReader(file))

SUFFIX = '.csv'
cached = cache(read)

def watts(view):
    '''The power of all devices.'''
    return READ

BOSPHORUS = {'metrics': {'watts': watts}}
"""


@slow
@pytest.mark.parametrize(('read', 'replays'), [('read()', 0), ('cached()', 0), ('40.0', 1)])
def test_an_edited_file_of_the_cluster_prevents_a_replay_if_a_plug_in_reads_it(
    read, replays, tmp_path, long_runs
):
    table, plugin = tmp_path / 'devices.csv', tmp_path / 'power.py'
    plugin.write_text(POWER.replace('READ', read))
    document = scenario('fedavg', evaluate={'every': '2 rounds', 'also': ['watts']})
    document['cluster'] = {'topology': {'device_table': {'path': str(table)}}}
    counts = []
    for speed, watts in (1, 2), (4, 10):
        rows = ''.join(f'{device},{speed},10,{watts}\n' for device in range(WORKERS))
        table.write_text(f'device,speed (GFLOPS),bandwidth (Mb/s),watts\n{rows}')
        [folder], trainings = run(document, tmp_path / 'runs', plugins=[plugin])
        counts.append(trainings)
    metrics = bosphorus.load(folder).table('metrics')
    assert set(metrics.query('metric == "watts"').value) == {40.0}
    assert (counts[1] < counts[0]) == replays


def test_every_trusted_class_exists():
    for name in TRUSTED:
        kind = resolve_name(name)
        assert f'{kind.__module__}.{kind.__qualname__}' == name


@slow
def test_an_object_of_an_unlisted_class_prevents_a_replay(tmp_path, monkeypatch):
    others = {name for name in TRUSTED if not name.endswith('.Learning')}
    monkeypatch.setattr('bosphorus.simulator.training.basics.journal.bindings.TRUSTED', others)
    swept = scenario(vary={'cluster.link.bandwidth': BANDWIDTHS})
    assert run(swept, tmp_path)[1] == len(BANDWIDTHS) * WHOLE


@slow
def test_a_run_that_has_failed_at_its_end_is_not_replayed(tmp_path, long_runs):
    [source], _ = run(scenario(), tmp_path)
    note(source, status='failed')
    assert run(scenario(bandwidth='1 Gb/s', name='other'), tmp_path)[1] == WHOLE


@slow
def test_an_all_reduce_that_follows_the_topology_keeps_its_order_of_sums(tmp_path):
    swept = scenario({'all_reduce': {'algorithm': 'hierarchical'}})
    swept['cluster']['topology'] = {'gpu_nodes': {'workers': 8}}
    swept['vary'] = {'cluster.topology.gpu_nodes.gpus_per_node': [2, 4]}
    folders, _ = run(swept, tmp_path / 'runs')
    assert len({(folder / 'model.npz').read_bytes() for folder in folders}) == 2
    assert_as_trained(folders, swept, tmp_path)


@slow
def test_failed_replays_are_not_repeated_for_every_run(tmp_path, attempts, long_runs):
    swept = scenario({'clocked': {'path': 'scalar'}})
    swept['vary'] = {'cluster.scale.latency': [1, 2, 3, 4, 5, 6]}
    run(swept, tmp_path, plugins=[PLUGINS])
    assert len(attempts) == MAX_FAILURES
    assert all(journal.trainings <= 3 * WORKERS for journal in attempts)


@slow
@pytest.mark.parametrize('damage', ['store', 'index', 'processor'])
def test_an_unusable_source_is_ignored_silently(damage, tmp_path, long_runs, monkeypatch):
    [source], _ = run(scenario(), tmp_path)
    if damage == 'processor':
        monkeypatch.setattr('bosphorus.simulator.resume.resumption.describe_processor', repr)
    else:
        [file] = [source / STORE] if damage == 'store' else (tmp_path / FOLDER).iterdir()
        file.write_bytes(file.read_bytes()[: file.stat().st_size // 2])
    edited = scenario(bandwidth='1 Gb/s')
    folders, trainings = run(edited, tmp_path)
    assert trainings == WHOLE
    assert 'restarted' not in read_manifest(folders[0])
    assert_as_trained(folders, edited, tmp_path)


@slow
def test_a_file_that_a_plug_in_reads_must_be_unchanged(tmp_path, long_runs):
    factor, plugin = tmp_path / 'factor.txt', tmp_path / 'scaled.py'
    plugin.write_text(
        'from pathlib import Path\n\n'
        'def factor(view):\n    """A number."""\n'
        # A whole path in the code would make the file's content part of the run's key.
        f'    return float(Path({str(factor)[:-1]!r} + chr(116)).read_text())\n\n'
        "BOSPHORUS = {'metrics': {'factor': factor}}\n"
    )
    evaluate = {'every': '2 rounds', 'also': ['factor']}
    for bandwidth, text, limit in zip(BANDWIDTHS, '112', [WHOLE, REPLAY, WHOLE], strict=True):
        if not factor.exists() or factor.read_text() != text:
            factor.write_text(text)
        document = scenario(bandwidth=bandwidth, evaluate=evaluate)
        folders, trainings = run(document, tmp_path, plugins=[plugin])
        assert trainings <= limit
        assert_as_trained(folders, document, tmp_path, plugins=[plugin])


@slow
def test_an_interrupted_replay_is_repeated(tmp_path, long_runs):
    def interrupt(event):
        if event.round == 2:
            raise KeyboardInterrupt

    run(scenario(), tmp_path)
    edited = scenario(bandwidth='1 Gb/s')
    with pytest.raises(KeyboardInterrupt):
        run(edited, tmp_path, callbacks=[interrupt])
    rounds = []
    folders, trainings = run(edited, tmp_path, callbacks=[lambda event: rounds.append(event.round)])
    assert trainings <= REPLAY
    assert rounds == [0, 2, 4, 6, 8]
    assert_as_trained(folders, edited, tmp_path)


@slow
def test_parallel_jobs_start_one_run_per_training_first(tmp_path, monkeypatch):
    events = []
    monkeypatch.setattr(Watcher, 'started', lambda _, job, __: events.append(job.identity.vary))
    monkeypatch.setattr(Watcher, 'ended', lambda *_: events.append('ended'))
    monkeypatch.setattr('bosphorus.simulator.sweep.shared_training.MIN_SAVING', 0.0)
    swept = scenario(vary={'seed': [1, 2], 'cluster.link.bandwidth': BANDWIDTHS})
    folders, _ = run(swept, tmp_path / 'runs', jobs=3)
    assert [event['seed'] for event in events[:2]] == [1, 2]
    assert events[2] == 'ended'
    assert_as_trained(folders, swept, tmp_path)
    assert not stores(tmp_path)


@slow
def test_a_dry_run_counts_the_replays(tmp_path):
    swept = scenario(vary={'cluster.link.bandwidth': BANDWIDTHS[:2]}, stop={'rounds': 100_000})
    swept['learning'] |= {'model': {'mlp': {'hidden': [512, 512]}}, 'batch_size': 256}
    file = tmp_path / 'swept.yaml'
    file.write_text(yaml.safe_dump(swept))
    arguments = ['run', str(file), '--dry-run', '--json', '--out', str(tmp_path / 'runs')]
    first, second = json.loads(CliRunner().invoke(main, arguments).stdout)['runs']
    assert (first['replays'], second['replays']) == (False, True)
    assert second['seconds'] < first['seconds']


@slow
def test_a_dry_run_counts_the_lent_snapshot_and_its_copy(tmp_path, monkeypatch):
    monkeypatch.setattr('bosphorus.simulator.resume.borrowing.MIN_SAMPLE_SECONDS', 1e-9)
    monkeypatch.setattr('bosphorus.simulator.sweep.resources.MIN_CPU_SECONDS', float('inf'))
    monkeypatch.setattr(snapshots, 'MIN_CPU_SECONDS', float('inf'))
    swept = scenario(vary={'cluster.link.bandwidth': BANDWIDTHS}, resume={'every': '1 h'})
    swept['learning'] |= {'model': {'mlp': {'hidden': [512, 512]}}}
    file, out = tmp_path / 'swept.yaml', tmp_path / 'runs'
    file.write_text(yaml.safe_dump(swept))
    arguments = ['run', str(file), '--dry-run', '--json', '--out', str(out)]
    predicted = json.loads(CliRunner().invoke(main, arguments).stdout)['bytes']
    sizes = []

    def measure(_):
        sizes.append(sum(path.stat().st_size for path in out.rglob('*') if path.is_file()))

    run(swept, out, callbacks=[measure])
    assert max(sizes) / 1.5 < predicted < 2 * max(sizes)
