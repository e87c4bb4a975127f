"""Code reads the fields of a message, whatever its text says."""

import pickle

import pytest
from pydantic import ValidationError

from bosphorus.simulator.diagnostics.errors import Problem, ScenarioError
from bosphorus.simulator.diagnostics.messages import mismatch
from bosphorus.simulator.keys.schema import Scenario
from bosphorus.simulator.keys.spelling import scenario_shape
from bosphorus.simulator.registry import RULES
from bosphorus.simulator.signatures.problems import violations
from bosphorus.simulator.training.basics.option_checks import rule_errors


@pytest.mark.parametrize(
    ('data', 'place', 'kind'),
    [
        ({'sead': 1}, ('sead',), 'unknown_key'),
        ({}, ('cluster',), 'missing_key'),
        ({'training': 'gosip'}, ('training',), 'unknown_name'),
        ({'stop': {'time': 'soon'}}, ('stop', 'time'), 'wrong_type'),
        ({'stop': {'time': '-1 s'}}, ('stop', 'time'), 'wrong_value'),
        ({'stop': {'time': '1 xs'}}, ('stop', 'time'), 'other'),  # it also starts with "Unknown"
    ],
)
def test_violation_has_a_kind_and_three_fields(data, place, kind):
    with pytest.raises(ValidationError) as raised:
        Scenario.model_validate(data)
    by_place = {found.place: found for found in violations(raised.value, scenario_shape())}
    assert by_place[place].kind == kind
    assert len(by_place[place]) == 3


@pytest.mark.parametrize(
    ('rule', 'ending'),
    [
        ({'krum': {'f': 0}}, 'f=0. Why. Use more.'),
        ({'krum': {'f': 1}}, 'f=1. Why. Reduce `f` or use more.'),
        ({'monna': {'f': 0, 'trusted': 2}}, 'trusted=2. Why. Reduce `trusted` or use more.'),
        ({'robust_lr': {'threshold': 3}}, 'negated. Why. Reduce `threshold` or use more.'),
        (
            {'bucketing': {'rule': {'krum': {'f': 1}}}},
            'f=1. Why. Reduce `f` or use more.',
        ),
    ],
)
def test_algorithm_replaces_the_remedy_of_a_rule(rule, ending):
    [message] = rule_errors(RULES.read(rule), 2, 'Use more.', 'Why.')
    assert message.endswith(ending)


def test_fields_reach_another_process():
    error = ScenarioError([Problem(mismatch('a number', 'x.', 'wrong_type'))])
    [problem] = pickle.loads(pickle.dumps(error)).problems  # noqa: S301
    message = problem.message
    assert message == 'Expected a number, found x.'
    assert (message.kind, message.expected, message.found) == ('wrong_type', 'a number', 'x.')
