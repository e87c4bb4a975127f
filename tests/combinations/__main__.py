"""Run the cells of the combination test, print those that fail, and count the outcomes."""

# ruff: noqa: T201

import argparse
import os
import re
import time
from collections import Counter
from concurrent.futures import ProcessPoolExecutor
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory

from simulator.contracts.optimum.lab import Lab
from tests.combinations.cells import list_cells
from tests.combinations.known_failures import is_known_failure


@cache
def all_cells(most_features):
    return {
        name: cell for size in range(most_features + 1) for name, cell in list_cells(size).items()
    }


@cache
def lab_of_process(folder, seed):
    own_folder = Path(folder, str(os.getpid()))
    own_folder.mkdir()
    return Lab(own_folder, seed)


def run_cell(job):
    name, most_features, folder, seed = job
    start = time.process_time()
    verdict = all_cells(most_features)[name](lab_of_process(folder, seed))
    return name, verdict, time.process_time() - start


def parse_arguments():
    parser = argparse.ArgumentParser(prog='python -m tests.combinations', description=__doc__)
    parser.add_argument('only', nargs='?', default='', help='regular expression for cell names')
    parser.add_argument(
        '--features', type=int, choices=(0, 1, 2), default=2, help='maximum features per cell'
    )
    parser.add_argument('--jobs', type=int, default=1, help='processes; 0 uses every core')
    parser.add_argument('--seed', type=int, default=0, help='seed of the runs')
    parser.add_argument('--verbose', action='store_true', help='also print the cells that pass')
    return parser.parse_args()


def run_cells(jobs, processes):
    if processes == 1:
        yield from map(run_cell, jobs)
        return
    with ProcessPoolExecutor(processes or None) as pool:
        yield from pool.map(run_cell, jobs, chunksize=8)


def main():
    arguments = parse_arguments()
    names = [name for name in all_cells(arguments.features) if re.search(arguments.only, name)]
    if not names:
        raise SystemExit(f'No cell matches {arguments.only!r}. Names look like optimum/bsp/qsgd.')
    counts = Counter()
    cpu_seconds = 0.0
    with TemporaryDirectory() as folder:
        jobs = [(name, arguments.features, folder, arguments.seed) for name in names]
        for name, (outcome, detail), seconds in run_cells(jobs, arguments.jobs):
            is_known = outcome == 'wrong' and is_known_failure(name)
            counts['known' if is_known else outcome] += 1
            cpu_seconds += seconds
            if outcome == 'wrong' or arguments.verbose:
                text = ' '.join(detail.split())
                print(f'{outcome} {name} ({seconds:.2f} s) {text}', flush=True)
    outcomes = ', '.join(f'{count:,} {outcome}' for outcome, count in counts.most_common())
    print(f'{len(names):,} cells in {cpu_seconds:.0f} CPU seconds: {outcomes}')
    return 1 if counts['wrong'] else 0


if __name__ == '__main__':
    raise SystemExit(main())
