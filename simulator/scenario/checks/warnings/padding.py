"""Warn if most of the simulated compute time is spent on padding tokens."""

from __future__ import annotations

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.assembly.setup import LearningSetup
from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.keys.schema import Learning
from bosphorus.simulator.learning.samples.padding import row_lengths
from bosphorus.simulator.learning.torch_backend.detection import is_torch_model

_TOLERANCE = 1.25  # by which a test text may lengthen the simulated samples


def warn_of_padding(section: Learning, learning: LearningSetup) -> None:
    """Warn if the simulated samples are mostly padding, or longer than every training sample."""
    data, model = learning.data, learning.model
    if section.simulate_as is not None or not data.task.tokens or len(data.task.inputs) != 1:
        return
    per_batch = model.behavior.simulated_length if is_torch_model(model) else None
    # The user has chosen the padding of other datasets.
    is_padded_here = section.data.properties.accepts_tokenizer
    if not (per_batch or (is_padded_here and isinstance(data.train.inputs, np.ndarray))):
        return
    lengths = row_lengths(data.train.inputs)
    simulated, mean, longest = per_batch or data.task.inputs[0], lengths.mean(), lengths.max()
    if simulated <= min(2 * mean, _TOLERANCE * longest):
        return
    cause = 'the mean length of the longest row in a batch' if per_batch else 'the padded length'
    remedy = 'Shorten the longest texts'
    if data.tokenizer:
        remedy = f"Set the dataset's `length` to at most {_half_filled_length(lengths):,}"
    warn(
        f'{data.name}: {1 - mean / simulated:.0%} of the simulated training tokens are padding. '
        f'Every sample is simulated with {simulated:,} tokens, {cause}, but has {mean:,.0f} on '
        f'average. {remedy}{", or use smaller batches" * bool(per_batch)}.',
        kind='approximate_costs',
    )


def _half_filled_length(lengths: NDArray[np.intp]) -> int:
    """Return the largest length at which truncated rows are at most half padding."""
    length = int(lengths.max())
    while (limit := int(2 * np.minimum(lengths, length).mean())) < length:
        length = limit
    return length
