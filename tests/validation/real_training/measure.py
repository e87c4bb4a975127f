"""Measure the settings of `gloo.csv` on real processes. See README.md."""

from __future__ import annotations

import json
import multiprocessing
import os
import random
import re
import shutil
import signal
import sys
import tempfile
import time
from datetime import timedelta
from pathlib import Path

import click
import numpy as np
import torch
import torch._dynamo  # optimizers import it; do so once, before forking
import torch.distributed as dist

from tests.validation.real_training import namespaces
from tests.validation.real_training.algorithms import ALGORITHMS, Rank
from tests.validation.real_training.workloads import (
    MEASURED,
    WITH_SERVER,
    WITHOUT_BARRIER,
    read_rows,
)

LIMIT_SECONDS = 240  # per run


def run_rank(row, number, hosts, folder):
    """Run one rank, write its records, and keep serving its peers until it is killed."""
    signal.signal(signal.SIGTERM, signal.SIG_DFL)
    signal.alarm(LIMIT_SECONDS)  # ends the process even if its parent is gone
    namespaces.enter(hosts[number])
    os.environ['GLOO_SOCKET_IFNAME'] = namespaces.INTERFACE
    random.seed()
    rank = Rank(row, number)
    store = dist.FileStore(str(folder / 'store'), len(hosts))
    timeout = timedelta(seconds=LIMIT_SECONDS)
    dist.init_process_group(
        'gloo', store=store, rank=number, world_size=len(hosts), timeout=timeout
    )
    dist.barrier()
    ALGORITHMS[row.algorithm](rank)
    unfinished = folder / f'{number}.tmp'
    unfinished.write_text(json.dumps({'stamps': rank.stamps, 'bucket_bytes': rank.bucket_bytes}))
    unfinished.rename(folder / f'{number}.json')
    signal.pause()


def run_once(row):
    """Run a setting, and return the records of its server, or else of all its workers."""
    has_server = row.algorithm in WITH_SERVER
    rates = [row.link_mbps] * (row.workers + has_server)
    rates[0] = row.slow_link_mbps or rates[0]
    fork = multiprocessing.get_context('fork')
    with (
        namespaces.star(rates, row.queue_ms, row.congestion) as hosts,
        tempfile.TemporaryDirectory() as folder,
    ):
        shared = hosts, Path(folder)
        ranks = [fork.Process(target=run_rank, args=(row, k, *shared)) for k in range(len(hosts))]
        reporters = [row.workers] if has_server else range(row.workers)
        files = [Path(folder, f'{number}.json') for number in reporters]
        try:
            for rank in ranks:
                rank.start()
            while not all(file.exists() for file in files):
                if not all(rank.is_alive() for rank in ranks):
                    raise click.ClickException(
                        f'{row.setting}: A rank failed, or took over {LIMIT_SECONDS} s.'
                    )
                time.sleep(0.2)
        finally:
            stop_ranks([rank for rank in ranks if rank.is_alive()])
        return [json.loads(file.read_text()) for file in files]


def stop_ranks(ranks):
    for rank in ranks:  # all first, so that none reports a closed connection
        os.kill(rank.pid, signal.SIGSTOP)
    for rank in ranks:
        rank.kill()
        rank.join()


def round_seconds(row, records):
    """Return the duration of each round after the warm-up."""
    stamps = [record['stamps'] for record in records]
    ends = np.max(stamps, axis=0)
    return np.diff(ends[row.warmup_rounds - 1 : row.warmup_rounds + row.rounds])


def measure(row, repeats):
    """Return the result columns of a setting.

    Load only slows a run, so the fastest repeat counts. Without a barrier, the median does.
    """
    runs, notes = [], []
    for _ in range(repeats):
        records = run_once(row)
        runs.append(round_seconds(row, records))
        notes.append(f'{runs[-1].mean():.3f}@{os.getloadavg()[0]:.1f}')
    runs.sort(key=np.mean)
    seconds = runs[repeats // 2 if row.algorithm in WITHOUT_BARRIER else 0]
    return {
        'seconds': round(float(seconds.mean()), 4),
        'deviation': round(float(seconds.std()), 4),
        'bucket_bytes': records[0]['bucket_bytes'],
        'repeats': ' '.join(notes),
    }


def store(file, setting, results):
    """Replace the results of one setting in *file*."""
    comments = [line for line in file.read_text().splitlines(keepends=True) if line[0] == '#']
    rows = read_rows(file)
    rows.loc[rows['setting'] == setting, list(results)] = list(results.values())
    unfinished = file.with_suffix('.tmp')
    unfinished.write_text(''.join(comments) + rows.to_csv(index=False, lineterminator='\n'))
    unfinished.replace(file)


@click.command()
@click.argument('pattern')
@click.option('--file', type=click.Path(exists=True, path_type=Path), default=MEASURED)
@click.option('--repeats', type=click.IntRange(1), default=3, show_default=True)
@click.option('--store', 'stores', is_flag=True, help='Write the results to the file.')
def main(pattern, file, repeats, stores):
    """Measure the settings whose names match the regular expression PATTERN."""
    if os.geteuid() != 0 or not (shutil.which('ip') and shutil.which('tc')):
        raise click.UsageError('Measuring requires root, and `ip` and `tc` from iproute2.')
    rows = read_rows(file)
    rows = rows[[bool(re.search(pattern, setting)) for setting in rows['setting']]]
    if rows.empty:
        raise click.UsageError(f'No setting in {file} matches {pattern!r}.')
    for ending in signal.SIGTERM, signal.SIGHUP:  # unwind, so that the namespaces are deleted
        signal.signal(ending, lambda number, _: sys.exit(128 + number))
    torch.set_num_threads(1)
    for row in rows.itertuples():
        results = measure(row, repeats)
        before = '' if np.isnan(row.seconds) else f', stored {row.seconds} s'
        click.echo(f'{row.setting}: {results["seconds"]} s ({results["repeats"]}){before}')
        if stores:
            store(file, row.setting, results)


if __name__ == '__main__':
    main()
