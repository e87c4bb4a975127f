import itertools
import math

import pytest

from tests.pairwise import pairwise, parametrize_pairwise


def pairs_in(cases):
    return {pair for case in cases for pair in itertools.combinations(enumerate(case), 2)}


@pytest.mark.parametrize('sizes', [(3, 4), (2, 2, 2), (20, 3, 2), (2, 5, 1, 7), (3, 3, 3, 3, 3)])
def test_pairwise_covers_each_pair_with_few_cases(sizes):
    axes = [range(size) for size in sizes]
    cases = pairwise(*axes)
    assert pairs_in(cases) == pairs_in(itertools.product(*axes))
    lower_bound = math.prod(sorted(sizes)[-2:])
    assert len(cases) < 2 * lower_bound


def test_pairwise_covers_each_valid_pair_with_valid_cases():
    def valid(a, b, c):
        return a != b and a + c < 5

    axes = [range(4)] * 3
    allowed = [case for case in itertools.product(*axes) if valid(*case)]
    cases = pairwise(*axes, valid=valid)
    assert set(cases) < set(allowed)
    assert pairs_in(cases) == pairs_in(allowed)


def test_pairwise_keeps_every_value_of_a_single_axis():
    assert pairwise([{'a': 1}, None]) == [({'a': 1},), (None,)]


def test_parametrize_pairwise_names_the_arguments_after_its_keywords():
    mark = parametrize_pairwise(size=[1, 2], name='ab')
    assert mark.args == (('size', 'name'), [(1, 'a'), (1, 'b'), (2, 'a'), (2, 'b')])
