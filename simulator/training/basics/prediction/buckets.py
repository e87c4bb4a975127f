"""The gradient buckets that the shared options select, for predictions and for the run itself."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from bosphorus.simulator.compression import Factors, Floats, compose_stages
from bosphorus.simulator.compression.masks import SharedMask
from bosphorus.simulator.learning import Model
from bosphorus.simulator.learning.profiles import Profile
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training.basics.footprint.overlap import (
    TensorBucket,
    capped_buckets,
    counted_buckets,
    even_buckets,
)
from bosphorus.simulator.training.basics.option_checks import uses_low_rank
from bosphorus.simulator.training.basics.run_info import ELEMENT


def sums_tensors(
    *, aggregation: Choice, compression: Sequence[Choice], exchange: str, **_: Any
) -> bool:
    """Return whether an all-reduce sums each tensor by itself, whatever the buckets are."""
    if not aggregation.properties.is_mean:
        return False
    if not compression:
        return True
    form = compose_stages(compression, shapes=[(1, 1)]).form
    return exchange == 'merge' and isinstance(form, Floats | Factors | SharedMask)


def timed_buckets(model: Model, large: Profile | None, **options: Any) -> list[TensorBucket]:
    """Return the buckets of whole tensors that the shared *options* select, in sending order.

    The list is empty if the gradient is sent whole or in slices.
    """
    buckets, cap_mb = options.get('buckets', 1), options.get('bucket_cap_mb')
    is_capped = buckets == 'auto' or cap_mb is not None
    is_factored = buckets != 1 and uses_low_rank(options)
    one_step = (options.get('local_steps', 1), options.get('local_growth', 1)) == (1, 1)
    if not (one_step and (is_capped or is_factored) and sums_tensors(**options)):
        return []
    if is_capped:
        return ddp_buckets(model, large, cap_mb)
    return counted_buckets(large.layers if large else model.layers, buckets)


def ddp_buckets(model: Model, large: Profile | None, cap_mb: float | None) -> list[TensorBucket]:
    """Return the buckets that DDP builds for *model*, or for the simulated model *large*."""
    if large is None:
        return capped_buckets(model.layers, ELEMENT, cap_mb)
    if large.layers:
        return capped_buckets(large.layers, large.element, cap_mb)
    return even_buckets(large.parameters or model.dimension, large.element, cap_mb)
