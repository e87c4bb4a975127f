"""Benchmark loading the totals of many runs, and reporting on runs with many messages.

Results are in CPU seconds, which equal wall-clock seconds on an idle machine, and in bytes.
"""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path
from tempfile import mkdtemp

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from bosphorus.simulator.results import traces
from tests.benchmarks.timing import check_ratio, print_ratio

RUNS, MESSAGES = 20, 250_000
WORKERS, ROUNDS = 16, 500

MEASURED = """
import sys, time
from pathlib import Path
start = time.process_time(), time.perf_counter()
from bosphorus.analysis.report import write
write([Path(sys.argv[1])], Path(sys.argv[2]))
# `ru_maxrss` would include the memory of the parent process.
kilobytes = int(Path('/proc/self/status').read_text().partition('VmHWM:')[2].split()[0])
print(time.process_time() - start[0], time.perf_counter() - start[1], kilobytes * 1024)
"""


def manifest(folder, **content):
    fixed = {
        'format': traces.FORMAT, 'id': folder.name, 'status': 'finished', 'scenario': 'many',
        'variant': 'v', 'vary': {}, 'seed': 1, 'error': None, 'versions': {}, 'platform': 'x',
        'data': {}, 'started': '2000-01-01', 'ended': None, 'wall_seconds': 1.0, 'attempts': 1,
    }  # fmt: skip
    return json.dumps({**fixed, **content})


def write_run(folder: Path, *, seed, variant, tables, summary):
    folder.mkdir(parents=True)
    text = f'name: many\nseed: {seed}\ntraining: {{parameter_server: {{shards: {variant}}}}}\n'
    (folder / 'scenario.yaml').write_text(text)
    name = f'variant {variant}'
    (folder / 'manifest.json').write_text(manifest(folder, seed=seed, variant=name))
    (folder / 'summary.json').write_text(json.dumps({'status': 'finished', **summary}))
    for table, columns in tables.items():
        schema = traces.TABLES[table].schema
        rows = pa.table({f.name: pa.array(columns[f.name]) for f in schema})
        rows = pa.table([rows[f.name].cast(f.type) for f in schema], schema=schema)
        (folder / table).mkdir()
        pq.write_table(rows, folder / table / 'part-00000.parquet')


def traffic(seed):
    """A quarter of a million messages between workers and a server, round by round."""
    rng = np.random.default_rng(seed)
    step = np.sort(rng.integers(0, ROUNDS, MESSAGES))
    worker, up = rng.integers(0, WORKERS, MESSAGES), rng.random(MESSAGES) < 0.5
    sent = (step * 1e8 + rng.integers(0, 4e7, MESSAGES)).astype(np.int64)
    return {
        'message': np.arange(MESSAGES), 'kind': ['gradient'] * MESSAGES,
        'source': np.where(up, worker, WORKERS), 'target': np.where(up, WORKERS, worker),
        'bytes': np.full(MESSAGES, 1e4), 'step': step, 'collective': np.full(MESSAGES, -1),
        'attempt': np.zeros(MESSAGES), 'sent_ns': sent, 'started_ns': sent,
        'delivered_ns': sent + rng.integers(1e5, 5e7, MESSAGES), 'first_sent_ns': sent,
        'carried_bytes': np.full(MESSAGES, 1e4), 'departed_ns': np.full(MESSAGES, -1),
    }  # fmt: skip


def tables(seed):
    hosts = WORKERS + 1
    messages = traffic(seed)
    host, steps = np.arange(hosts), np.arange(1, ROUNDS + 1)
    worker = np.tile(np.arange(WORKERS), ROUNDS)
    begin = np.repeat(np.arange(ROUNDS) * 10**8, WORKERS)
    evaluations = np.arange(0, ROUNDS, 10)
    metrics = [('round_seconds', steps, np.full(ROUNDS, 0.1))]
    metrics += [('test_accuracy', evaluations, 1 - np.exp(-evaluations / 50) - 0.001 * seed)]
    metrics += [('bytes', evaluations, evaluations * 5e6)]
    names = [name for name, at, _ in metrics for _ in at]
    at = np.concatenate([at for _, at, _ in metrics])
    pairs = [(a, b) for a in range(hosts) for b in (WORKERS,) if a != b]
    pairs += [(b, a) for a, b in pairs]
    return {
        'messages': messages,
        'spans': {
            'device': worker, 'activity': ['compute'] * len(worker),
            'operation': ['x'] * len(worker), 'step': np.repeat(steps, WORKERS),
            'start_ns': begin, 'end_ns': begin + 30_000_000,
        },
        'metrics': {
            'time_ns': at * 10**8, 'step': at, 'epoch': at / 10, 'device': np.full(len(at), -1),
            'metric': names, 'value': np.concatenate([value for *_, value in metrics]),
        },
        'links': {
            'link': np.arange(2 * hosts), 'source': [*host, *[hosts] * hosts],
            'target': [*[hosts] * hosts, *host], 'bandwidth_bps': np.full(2 * hosts, 1e9),
            'latency_ns': np.full(2 * hosts, 50_000), 'bytes': np.full(2 * hosts, 1e8),
            'messages': np.full(2 * hosts, 10_000), 'busy_ns': np.full(2 * hosts, 10**10),
            'other_bytes': np.zeros(2 * hosts),
            'capacity_bytes': np.full(2 * hosts, 1e11), 'lowest_bps': np.full(2 * hosts, 1e9),
        },
        'nodes': {
            'node': np.arange(hosts + 1), 'kind': ['host'] * hosts + ['switch'],
            'role': ['worker'] * WORKERS + ['server', ''], 'x': np.cos(np.arange(hosts + 1.0)),
            'y': np.sin(np.arange(hosts + 1.0)), 'name': [''] * (hosts + 1),
        },
        'routes': {
            'source': np.repeat([a for a, _ in pairs], 2), 'hop': [0, 1] * len(pairs),
            'target': np.repeat([b for _, b in pairs], 2),
            'link': [link for a, b in pairs for link in (a, hosts + b)],
        },
    }  # fmt: skip


@pytest.fixture(scope='module')
def many(tmp_path_factory):
    """Twenty runs of five variants, five million messages in all."""
    home = tmp_path_factory.mktemp('many')
    for number in range(RUNS):
        variant, seed = divmod(number, 4)
        summary = {
            'simulated_seconds': ROUNDS / 10, 'messages': MESSAGES, 'bytes': MESSAGES * 1e4,
            'rounds': ROUNDS, 'epochs': 50.0, 'test_accuracy': 0.99,
        }  # fmt: skip
        folder = home / f'variant {variant}' / f'{number:012d}'
        write_run(folder, seed=seed, variant=variant, tables=tables(number), summary=summary)
    return home


@pytest.fixture(scope='module')
def thousand(tmp_path_factory):
    home = tmp_path_factory.mktemp('thousand')
    for number in range(1000):
        summary = {'simulated_seconds': 1.0, 'messages': 10**8, 'bytes': 1e12, 'rounds': 100}
        folder = home / f'v{number % 50}' / f'{number:012d}'
        write_run(folder, seed=number, variant=number % 50, tables={}, summary=summary)
    return home


def test_speed_of_totals_of_a_thousand_runs(guard, thousand):
    from bosphorus.analysis.reading.load import load
    from bosphorus.analysis.totals import totals

    frame = guard(lambda: totals(load(thousand).runs))

    assert len(frame) == 1000
    assert frame['messages'].sum() == 10**11


@pytest.mark.skipif(sys.platform != 'linux', reason='It reads the peak memory from /proc')
def test_speed_of_a_report_with_five_million_messages(benchmark, many, tmp_path):
    out = tmp_path / 'report.html'
    command = [sys.executable, '-c', MEASURED, str(many), str(out)]

    def report():
        done = subprocess.run(command, capture_output=True, text=True, check=True)
        return [float(figure) for figure in done.stdout.split()]

    seconds, wall, peak = benchmark.pedantic(report, rounds=1)

    benchmark.extra_info.update(
        seconds=seconds, wall=wall, peak_bytes=peak, page_bytes=out.stat().st_size
    )
    size = f'{peak / 2**30:.2f} GiB, page {out.stat().st_size / 1e6:.2f} MB'
    print(f'{seconds:.1f} s of {wall:.1f} (target at most 30 s), {size}')
    assert peak < 2 * 2**30
    assert out.stat().st_size < 3e6


SWEEP = """
import sys, time
from pathlib import Path
import io
start = time.process_time()
from matplotlib.figure import Figure
import pandas, pyarrow.dataset
imports = time.process_time() - start
begun = time.process_time()
for _ in range(5):
    figure = Figure()
    figure.add_subplot().plot(range(30))
    figure.savefig(io.StringIO(), format='svg')
plain = (time.process_time() - begun) / 5
from bosphorus.analysis.report import write
spent = []
for _ in range(2):
    begun = time.process_time()
    write([Path(sys.argv[1])], Path(sys.argv[2]))
    spent.append(time.process_time() - begun)
print(imports, plain, *spent)
"""


@pytest.mark.parametrize('runs', [60, 1000])
def test_speed_of_a_report_of_many_small_runs(benchmark, runs, tmp_path):
    """Beside what one plain figure costs; and once more, when nothing has changed."""
    steps = np.arange(0, 100, 5)
    for number in range(runs):
        variant, seed = divmod(number, 5)
        accuracy = 1 - np.exp(-steps / (20 + variant)) - 0.001 * seed
        metrics = {
            'time_ns': steps * 10**7, 'step': steps, 'epoch': steps / 10.0, 'value': accuracy,
            'device': np.full(20, -1), 'metric': ['test_accuracy'] * 20,
        }  # fmt: skip
        summary = {
            'simulated_seconds': 1.0, 'rounds': 100, 'bytes': 1e6, 'target': 0.8,
            'time_to_target': 0.3 + 0.01 * variant + 0.001 * seed, 'test_accuracy': 0.9,
        }  # fmt: skip
        folder = tmp_path / 'runs' / f'v{variant}' / f'{number:012d}'
        tables = {'metrics': metrics}
        write_run(folder, seed=seed, variant=variant, tables=tables, summary=summary)
    command = [sys.executable, '-c', SWEEP, str(tmp_path / 'runs'), str(tmp_path / 'r.html')]

    def report():
        done = subprocess.run(command, capture_output=True, text=True, check=True)
        return [float(figure) for figure in done.stdout.split()]

    imports, plain, first, again = benchmark.pedantic(report, rounds=1)

    benchmark.extra_info.update(imports=imports, figure=plain, first=first, again=again)
    label = f'{runs} runs, {first:.2f} s and then {again:.2f} s, in plain figures'
    check_ratio(label, first / plain, at_most=50 if runs == 60 else 300)
    assert again < 0.3 * first


SMALLEST = """
stop: {rounds: 2}
cluster: {topology: {star: {workers: 2, servers: 1}}}
learning: {data: digits, model: linear, optimizer: {sgd: {lr: 0.1}}}
training: parameter_server
"""

AFTER_A_RUN = """
import gc, io, sys, time
from pathlib import Path
import numpy, pyarrow.compute, pyarrow.parquet, ruamel.yaml  # as the run does
import bosphorus.simulator.results.traces
gc.set_threshold(200_000, 5, 50)  # as the command does
runs, out = map(Path, sys.argv[1:])
start = time.process_time()
"""

REPORT = """
from bosphorus.analysis.report import write
from bosphorus.analysis.report.render.files import warm_up
warm_up()
ready = time.process_time()
write([runs], out)
print(time.process_time() - start, time.process_time() - ready)
"""

PLAIN_FIGURES = """
import pandas
from matplotlib.figure import Figure
metrics = pandas.read_parquet(next(runs.rglob('metrics')))
for _ in range(10):
    figure = Figure()
    figure.add_subplot().plot(metrics['step'], metrics['value'])
    figure.savefig(io.StringIO(), format='svg')
print(time.process_time() - start)
"""


def test_speed_of_the_smallest_report(guard, tmp_path):
    """Compare with a script that saves as many plain figures with pandas and matplotlib.

    With a second core, `bosphorus run` waits only for the work that follows `warm_up`.
    """
    from bosphorus import run
    from bosphorus.analysis.report import write

    (tmp_path / 'smallest.yaml').write_text(SMALLEST)
    run(tmp_path / 'smallest.yaml', out=tmp_path / 'runs', progress=False)
    out = tmp_path / 'report.html'

    def seconds(script):
        command = [sys.executable, '-c', AFTER_A_RUN + script, str(tmp_path / 'runs'), str(out)]
        done = subprocess.run(command, capture_output=True, text=True, check=True)
        return [float(value) for value in done.stdout.split()]

    guard(lambda: write([tmp_path / 'runs'], Path(mkdtemp(dir=tmp_path), 'report.html')))
    turns = []
    for _ in range(3):
        out.unlink(missing_ok=True)
        turns.append([*seconds(PLAIN_FIGURES), *seconds(REPORT)])

    peer, total, wait = np.min(turns, axis=0)
    print_ratio(f'report, {total:.2f} s, relative to ten plain figures', total / peer, at_most=1.75)
    print_ratio(f'its part after the run, {wait:.2f} s', wait / peer, at_most=1)
    assert out.read_text().count('<svg role="img"') >= 10
