"""Run training jobs on an emulated network, and measure their rounds."""

import mmap
import multiprocessing
import os
import signal
import time
from contextlib import ExitStack
from types import SimpleNamespace

import numpy as np

from tests.validation.real_programs import emulator, tables
from tests.validation.real_programs.ranks import run_rank

FORK = multiprocessing.get_context('fork')
MAX_UPDATES = 4000
PATIENCE = 60  # seconds


class Job:
    """A context in which one process per host runs the program of a row."""

    def __init__(self, row, network, hosts, port):
        self.row = row
        self.network = network
        self.hosts = hosts
        self.port = port
        self.barrier = FORK.Barrier(len(hosts))
        shared = mmap.mmap(-1, len(hosts) * MAX_UPDATES * 16)
        self.log = np.frombuffer(shared).reshape(len(hosts), MAX_UPDATES, 2)  # time and staleness
        self._processes = [
            FORK.Process(target=run_rank, args=(self, rank)) for rank in range(len(hosts))
        ]

    def __enter__(self):
        for process in self._processes:
            process.start()
        return self

    def __exit__(self, *_):
        for process in self._processes:  # stop all first, so that none reports a lost peer
            if process.is_alive():
                os.kill(process.pid, signal.SIGSTOP)
        for process in self._processes:
            process.kill()
            process.join()

    def round_ends(self):
        """Return the ends of the rounds so far. An asynchronous round is one update per worker."""
        logs = self.log[-1:] if self.row.program in tables.WITH_SERVER else self.log
        times = logs[..., 0]
        ends = times.max(axis=0)[times.min(axis=0) > 0]
        updates = self.row.workers if self.row.program == 'asp' else 1
        return ends[updates - 1 :: updates]

    def wait_for(self, rounds):
        """Return the `round_ends` once there are at least *rounds*."""
        deadline = time.monotonic() + PATIENCE
        while len(ends := self.round_ends()) < rounds:
            if time.monotonic() > deadline:
                raise TimeoutError(f'Expected {rounds} rounds, found {len(ends)}.')
            time.sleep(0.01)
        return ends


def sleep_until(moment):
    time.sleep(max(0, moment - time.monotonic()))


def summarize(values):
    return {'measured': np.mean(values), 'low': min(values), 'high': max(values)}


def measure_rounds(job):
    """Yield the seconds per round after the third."""
    has_neighbor = getattr(job.row, 'other_bytes', 0) > 0
    job.wait_for(3)
    time.sleep(6 if has_neighbor else 1)
    yield summarize(np.diff(job.wait_for(11 if has_neighbor else 7)[2:]))


def measure_faults(job):
    """Yield the seconds that are lost per fault of worker 0's link."""
    row = job.row
    links = job.network.links
    usual = np.median(np.diff(job.wait_for(7)[2:]))
    lost = []
    for phase in tables.fault_phases(row):
        before = job.wait_for(len(job.round_ends()) + 1)
        start = before[-1] + phase * usual
        if row.fault == 'slow':
            links[emulator.SLOW_WINDOW, :2] = start, start + row.fault_seconds
        sleep_until(start)
        links[:2, emulator.DOWN] = row.fault == 'down'
        time.sleep(row.fault_seconds)
        links[:2, emulator.DOWN] = 0
        after = job.wait_for(len(job.round_ends()) + 3)
        lost.append(after[-1] - before[-1] - usual * (len(after) - len(before)))
    yield summarize(lost) | {'round_seconds': usual}


def measure_stragglers(job):
    """Yield statistics over 400 rounds, and their range over the two halves."""
    start = job.wait_for(10)[-1]
    last_link = job.network.links[2 * len(job.hosts) - 1]
    counters = []
    while len(job.round_ends()) < 410 and len(counters) < 2000:
        sleep_until(start + (len(counters) + 1) * tables.BIN_NS / 1e9)
        counters.append((time.monotonic(), last_link[emulator.PAYLOAD]))
    seconds, payload = np.diff(counters, axis=0).T
    series = {'round': np.diff(job.round_ends()[9:]), 'rate': 8e-6 * payload / seconds}
    if job.row.program == 'asp':
        times, staleness = job.log[-1].T
        series['staleness'] = staleness[times > start]
    for key, values in series.items():
        for name, statistic in tables.STATISTICS.items():
            halves = summarize([statistic(half) for half in np.array_split(values, 2)])
            yield {'metric': f'{name}_{key}', **halves, 'measured': statistic(values)}


def measure_training(row):
    """Return the results of one launch of a row's program."""
    count = tables.host_count(row)
    spare = int(row.layout == 'racks')  # each rack has one more host, for the other job
    measure = measure_rounds
    if hasattr(row, 'fault'):
        measure = measure_faults
    elif hasattr(row, 'straggle'):
        measure = measure_stragglers
    with emulator.emulate(row, count + 2 * spare) as network, ExitStack() as jobs:
        start = time.monotonic()
        if getattr(row, 'other_bytes', 0):
            other = SimpleNamespace(
                program='gloo', workers=2, bytes=row.other_bytes, compute=row.other_pause
            )
            jobs.enter_context(Job(other, network, [0, count + 1 if spare else 1], 7001))
        job = jobs.enter_context(Job(row, network, range(spare, count + spare), 7000))
        results = [*measure(job)]
        stalled = network.links[0, emulator.LATE] / (time.monotonic() - start)
    return [result | {'stalled': stalled} for result in results]
