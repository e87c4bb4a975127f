"""Recognize a test in bytecode that only decides whether to raise an exception."""

from __future__ import annotations

import dis
from collections.abc import Sequence
from types import FrameType

_BEFORE_JUMP = 'COMPARE_OP', 'TO_BOOL', 'UNARY_NOT', 'EXTENDED_ARG'
_LEAVING = 'JUMP', 'RETURN', 'YIELD', 'FOR_ITER'


def is_in_guard(frame: FrameType) -> bool:
    """Return whether *frame* tests a condition, as in `assert`, that raises in one of its branches.

    Every call that returns has then taken the other branch.

    Examples
    --------
    >>> import sys
    >>> class Condition:
    ...     def __bool__(self):
    ...         print(is_in_guard(sys._getframe(1)))
    ...         return True
    >>> assert Condition()
    True
    >>> number = 1 if Condition() else 2
    False
    """
    steps = [*dis.get_instructions(frame.f_code)]
    index = max(k for k, step in enumerate(steps) if step.offset <= frame.f_lasti)
    while steps[index].opname in _BEFORE_JUMP:
        index += 1
    if not steps[index].opname.startswith('POP_JUMP_'):
        return False
    return _raises(steps, steps[index + 1].offset) or _raises(steps, steps[index].argval)


def _raises(steps: Sequence[dis.Instruction], offset: int) -> bool:
    """Return whether the code from *offset* reaches a `raise` without a further branch."""
    for step in (step for step in steps if step.offset >= offset):
        if step.opname == 'JUMP_FORWARD':
            return _raises(steps, step.argval)
        if step.opname == 'RAISE_VARARGS' or any(word in step.opname for word in _LEAVING):
            return step.opname == 'RAISE_VARARGS'
    return False
