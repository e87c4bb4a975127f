"""The contract test of the declaration `no_hidden_state`."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import numpy as np

from bosphorus.simulator.contracts.check import ContractError, due
from bosphorus.simulator.recording.encoding import STORABLE, decode, encode
from bosphorus.simulator.training.basics.journal.state import copy_state, restore_state

STEPS = 12


def assert_no_hidden_state(call: Callable[[int, dict[Any, Any]], Any], place: str) -> None:
    """Check that each of a series of ``call(step, state)`` can be repeated from its stored state.

    *place* is the name under which the component gets its state.
    """
    state: dict[Any, Any] = {}
    calls = []
    for step in range(STEPS):
        try:
            stored = encode(copy_state(state))
        except TypeError as error:
            raise ContractError(
                f'A snapshot cannot save {place}: {error}. Keep only {STORABLE}, or remove '
                '`no_hidden_state=True`.'
            ) from error
        calls.append((step, stored, np.array(call(step, state))))
    for step, stored, result in reversed(calls):
        due(
            np.array_equal(call(step, restore_state(decode(*stored))), result, equal_nan=True),
            f'Call {step + 1} gave another result when it was repeated with the same inputs and a '
            f'copy of {place}. Keep all state in {place}, or remove `no_hidden_state=True`.',
        )
