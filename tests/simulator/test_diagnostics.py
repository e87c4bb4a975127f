"""Code reads the fields of a message, whatever its text says."""

import pickle

import pytest
from pydantic import ValidationError

from simulator._diagnostics import mismatch
from simulator.catalogue.problems import violations
from simulator.errors import Problem, ScenarioError
from simulator.scenario.schema import Scenario
from simulator.scenario.spelling import scenario_shape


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


def test_fields_reach_another_process():
    error = ScenarioError([Problem(mismatch('a number', 'x.', 'wrong_type'))])
    [problem] = pickle.loads(pickle.dumps(error)).problems  # noqa: S301
    message = problem.message
    assert message == 'Expected a number, found x.'
    assert (message.kind, message.expected, message.found) == ('wrong_type', 'a number', 'x.')
