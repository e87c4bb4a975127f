"""Select a part of the test cases: those that CI runs, or one shard of all.

The choice follows from hashes of the cases' names. It is the same on every commit and machine, and
adding a case changes it only where that case becomes the representative of a value.
"""

import hashlib
import re
from argparse import ArgumentTypeError
from collections import defaultdict
from collections.abc import Hashable, Iterable, Mapping
from functools import cache
from pathlib import Path

Family = Mapping[str, Mapping[str, Hashable]]
"""The cases of a test function, or the cells of a check: the parameters of each case, by name."""

CI = 'ci'
SAMPLED = 8  # CI runs one in this many of the cases outside the core
# The core takes about one case per value. With fewer cases per value, it would save too little.
MIN_CASES_PER_VALUE = 3
COSTLY_MARKERS = frozenset({'slow', 'torch', 'trackers'})
# Far above the half second that makes a test `slow`, so that a busy machine reports few others.
MAX_UNMARKED_SECONDS = 4


@cache
def read_list(name: str) -> list[str]:
    """Return the test paths in the file *name* of this folder, without its comments."""
    lines = Path(__file__).with_name(name).read_text().splitlines()
    return [line for line in lines if line.startswith('tests')]


def runs_in_full(case: str) -> bool:
    return case.startswith(tuple(read_list('in_full.txt')))


def is_costly(case: str, markers: Iterable[str]) -> bool:
    """Return whether CI may leave out a case with these markers."""
    return not COSTLY_MARKERS.isdisjoint(markers) and not runs_in_full(case)


def is_deferred(function: str) -> bool:
    """Return whether CI leaves a test function to `make test-all`, apart from one of many cases."""
    return function in read_list('deferred.txt')


def overlong_families(seconds_by_case: Mapping[str, float]) -> list[tuple[str, float]]:
    """Return the functions whose several cases take too long together, with their seconds."""
    families = defaultdict(list)
    for case, seconds in sorted(seconds_by_case.items()):
        families[case.partition('[')[0]].append(seconds)
    return [
        (function, sum(times))
        for function, times in families.items()
        if len(times) > 1 and sum(times) > MAX_UNMARKED_SECONDS
    ]


def parse_part(text: str) -> str:
    """Validate the argument of ``--part``."""
    shard = re.fullmatch(r'(\d+)/(\d+)', text)
    if text not in ('', CI) and not (shard and 1 <= int(shard[1]) <= int(shard[2])):
        raise ArgumentTypeError(f'Expected `{CI}` or a shard such as 2/6, but found {text!r}.')
    return text


def hash_of(name: str) -> int:
    return int.from_bytes(hashlib.sha256(name.encode()).digest()[:8])


def select_core(family: Family) -> set[str]:
    """Return cases that have every value of each affordable parameter, and at least one case."""
    representatives = defaultdict(dict)
    ordered = sorted(family, key=hash_of)
    for name in ordered:
        for parameter, value in family[name].items():
            representatives[parameter].setdefault(value, name)
    core = set(ordered[:1])
    for by_value in representatives.values():
        if len(by_value) * MIN_CASES_PER_VALUE <= len(family):
            core.update(by_value.values())
    return core


def select_for_ci(family: Family) -> set[str]:
    """Return the core of a costly family, and an eighth of its other cases."""
    return select_core(family) | {name for name in family if hash_of(name) % SAMPLED == 0}


def select_deferred(family: Family) -> set[str]:
    """Return one case of a deferred family, or none if it has only one."""
    return {min(family, key=hash_of)} if len(family) > 1 else set()


def select_shard(names: Iterable[str], shard: str) -> set[str]:
    """Return the names in a shard such as ``2/6``."""
    number, count = map(int, shard.split('/'))
    return {name for name in names if hash_of(name) % count == number - 1}


def select(family: Family, part: str, *, costly: bool = True, deferred: bool = False) -> set[str]:
    """Return the names of a family's cases in *part*, which is ``ci``, a shard, or '' for all."""
    if part == CI and deferred:
        return select_deferred(family)
    if part == CI:
        return select_for_ci(family) if costly else set(family)
    return select_shard(family, part) if part else set(family)
