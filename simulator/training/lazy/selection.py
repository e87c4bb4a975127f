"""Make the senders that a rule selects a value of the lazy graph; see `selected_statistics`."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from weakref import ref

import numpy as np

from bosphorus.simulator.device_arrays import takes_device_arrays
from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.robust.arrays import Indices
from bosphorus.simulator.training.basics.journal.marks import warning
from bosphorus.simulator.training.lazy.vectors import Vector


class Selection:
    """Receives the rows that one call of a rule selects, and passes them on to a *listener*."""

    def __init__(self, listener: Callable[[Indices | None], None] | None = None):
        self._listener = listener
        self._rows: Indices | None = None
        self._has_run = False
        self._mask: ref[Vector] | None = None  # weak, because the mask refers to this object

    def __call__(self, rows: Indices | None) -> None:
        """Record the selected *rows*, or None if the rule reports no selection."""
        self._rows = rows
        self._has_run = True
        self._release_aggregate()
        if self._listener is not None:
            self._listener(rows)

    def __bound_values__(self) -> tuple[Indices | None]:
        return (self._rows,)  # the mask has released its operand, which would identify them

    def mask(self, aggregate: Vector, count: int) -> Vector:
        """Return a lazy vector with a 1 for each selected input, and a 0 for the others.

        All of its *count* entries are NaN if the rule reports no selection.
        """
        starts = aggregate.graph.aggregated_starts
        if len(starts) < 2:  # masks can change in every round
            starts.add(aggregate.start)
        read = warning(partial(self._read_mask, count, is_per_slice=len(starts) > 1))
        # The operand only makes the graph evaluate the rule first.
        mask: Vector = aggregate.graph.derive(read, aggregate, length=count, pure=False)
        self._mask = ref(mask)
        self._release_aggregate()
        return mask

    def _release_aggregate(self) -> None:
        """Drop the mask's operand once the rule has run.

        Statistics may be evaluated only before a test, and would keep a model per round until then.
        """
        if self._has_run and self._mask is not None and (mask := self._mask()) is not None:
            mask.operands = ()

    @takes_device_arrays
    def _read_mask(self, count: int, *_aggregate: Floats, is_per_slice: bool) -> Floats:
        if self._rows is None:
            return np.full(count, np.nan, np.float32)
        if is_per_slice and len(self._rows) < count:
            warn(
                'aggregation: The rule selects senders separately for each slice of the model, so '
                "a layer can get one sender's weights and another's batch-norm statistics. "
                'Aggregate whole updates, with one server and `buckets: 1`, or use a model without '
                'batch normalization.',
                kind='assumption_violated',
            )
        return np.isin(np.arange(count), self._rows).astype(np.float32)
