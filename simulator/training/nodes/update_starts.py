"""The models from which a node's updates have started."""

from __future__ import annotations

from typing import Literal

from bosphorus.simulator.training.lazy.vectors import Vector

Call = Literal['train', 'mix', 'apply']


class UpdateStarts:
    """Finds the model that a node had before its latest update, for attacks on updates.

    That is the model to which `Node.apply` has added the update. A program that adds it with its
    own arithmetic does so to the input of its training, or to the result of a later `Node.mix`.
    """

    def __init__(self) -> None:
        self._by_call: dict[Call, tuple[int | None, Vector]] = {}  # the latest is last

    def record(self, call: Call, model: Vector, round_: int | None = None) -> None:
        """Record the model of a call. All steps of one *round_* count as one update."""
        if round_ is not None and call in self._by_call and self._by_call[call][0] == round_:
            return
        model.graph.bind((model,))  # an adopted attack vector must not become its own reference
        self._by_call.pop(call, None)
        self._by_call[call] = round_, model

    def before(self, model: Vector, *, in_rounds: bool) -> Vector | None:
        """Return the start of the latest update in *model*, or None if there was no call."""
        if not in_rounds and 'apply' in self._by_call:  # its next training may be in progress
            return self._by_call['apply'][1]
        starts = (start for _, start in reversed(self._by_call.values()) if start is not model)
        return next(starts, model) if self._by_call else None
