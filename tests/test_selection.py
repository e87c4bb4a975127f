"""The selection of cases for CI and for shards."""

import re
import subprocess
import sys
from argparse import ArgumentTypeError
from itertools import product
from pathlib import Path

import pytest

from tests.mutants import listed
from tests.selection import is_costly, overlong_families, parse_part, read_list, select

ROOT = Path(__file__).parents[1]


def make_family(**sizes):
    """Return the cases of a product of parameters with these numbers of values."""
    cases = product(*map(range, sizes.values()))
    return {f'test{list(values)}': dict(zip(sizes, values, strict=True)) for values in cases}


def test_ci_runs_every_value_of_each_parameter():
    family = make_family(rule=40, attack=3)
    selected = select(family, 'ci')
    assert {family[name]['rule'] for name in selected} == set(range(40))
    assert {family[name]['attack'] for name in selected} == set(range(3))
    assert len(selected) < len(family) / 2


def test_ci_runs_an_eighth_where_every_case_has_a_value_of_its_own():
    # Four standard deviations of the binomial distribution.
    assert len(select(make_family(seed=8000), 'ci')) == pytest.approx(1000, abs=120)


@pytest.mark.parametrize('size', range(1, 8))
def test_ci_runs_a_case_of_every_function(size):
    assert select(make_family(seed=size), 'ci')


def test_ci_runs_all_cases_of_a_cheap_function():
    family = make_family(seed=100)
    assert select(family, 'ci', costly=False) == set(family)


def test_the_selection_does_not_depend_on_the_order_of_the_cases():
    family = make_family(rule=10, attack=10)
    assert select(dict(reversed(family.items())), 'ci') == select(family, 'ci')


def test_a_new_value_displaces_at_most_the_representatives_of_the_other_parameters():
    before = select(make_family(rule=40, attack=3), 'ci')
    assert len(before - select(make_family(rule=41, attack=3), 'ci')) <= 3


def test_every_case_is_in_exactly_one_shard():
    family = make_family(seed=600)
    shards = [select(family, f'{number}/6') for number in range(1, 7)]
    assert sorted(name for shard in shards for name in shard) == sorted(family)
    assert max(map(len, shards)) < 140


@pytest.mark.parametrize('text', ['0/4', '5/4', '4', 'all', '1/0'])
def test_an_invalid_part_is_rejected(text):
    with pytest.raises(ArgumentTypeError, match='a shard such as'):
        parse_part(text)


@pytest.mark.parametrize(('size', 'in_ci'), [(1, 0), (2, 1), (100, 1)])
def test_only_ci_leaves_out_the_cases_of_a_deferred_function(size, in_ci):
    family = make_family(seed=size)
    assert len(select(family, 'ci', deferred=True)) == in_ci
    assert select(family, '', deferred=True) == select(family, '1/1', deferred=True) == set(family)


def test_no_promise_and_no_test_of_a_mutant_is_deferred():
    needed = *read_list('in_full.txt'), *(path for mutant in listed(()) for path in mutant.tests)
    assert [path for path in read_list('deferred.txt') if path.startswith(needed)] == []


@pytest.mark.parametrize('name', ['in_full.txt', 'deferred.txt'])
def test_every_listed_path_exists(name):
    def exists(path):
        file, *names = path.partition('[')[0].split('::')
        return (ROOT / file).exists() and all(name in (ROOT / file).read_text() for name in names)

    assert [path for path in read_list(name) if not exists(path)] == []


def test_only_marked_cases_outside_the_promises_are_costly():
    assert is_costly('tests/docs/test_a.py::test_b[1]', ['parametrize', 'slow'])
    assert not is_costly('tests/docs/test_a.py::test_b[1]', ['parametrize'])
    assert not is_costly('tests/compatibility/test_a.py::test_b[1]', ['slow'])


def test_a_function_is_reported_if_its_cases_are_slow_together():
    seconds = {'slow[1]': 3, 'slow[2]': 2, 'cheap[1]': 1, 'cheap[2]': 1, 'single': 9}
    assert overlong_families(seconds) == [('slow', 5)]


@pytest.mark.slow
def test_pytest_selects_a_part_of_a_slow_function_and_all_of_the_others():
    def collect(*options):
        file = 'tests/combinations/test_pairs.py'
        command = [sys.executable, '-m', 'pytest', '--collect-only', file, *options]
        output = subprocess.check_output([*command, '--verbosity=-1'], cwd=ROOT, text=True)
        return set(re.findall(r'::(\S+)', output))

    everything, selected = collect(), collect('--part=ci')
    assert selected < everything
    assert collect('-m', 'not slow') <= selected
    functions = [{name.partition('[')[0] for name in names} for names in (everything, selected)]
    assert functions[0] == functions[1]
    subjects = [{*re.findall(r'/(\w+)/', ' '.join(names))} for names in (everything, selected)]
    assert subjects[0] == subjects[1]
