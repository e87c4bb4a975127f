"""How attack vectors pass through compression."""

from __future__ import annotations

import numpy as np

from bosphorus.simulator.compression import Floats as FloatFormat
from bosphorus.simulator.compression import Form
from bosphorus.simulator.device_arrays import takes_device_arrays
from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.training.basics.journal.marks import pure, warning

OVERFLOWED = (
    'An attack vector overflowed in compression, and robust rules treat it as zeros. Reduce the '
    'strength of the attack.'
)


@takes_device_arrays
@pure
def saturate(form: Form | None, vector: Floats) -> Floats:
    """Clip the finite entries of an attack vector to the largest value that *form* can carry.

    An attacker chooses the bits that it sends, so it does not let them overflow by accident.

    Examples
    --------
    >>> saturate(FloatFormat('float16'), np.array([-1e6, 1.0, np.inf])).tolist()
    [-65504.0, 1.0, inf]
    """
    numbers = getattr(form, 'numbers', form)
    if not isinstance(numbers, FloatFormat):
        return vector
    return np.where(np.isfinite(vector), vector.clip(-numbers.largest, numbers.largest), vector)


@takes_device_arrays
@warning
def warn_if_overflowed(sent: Floats, decoded: Floats) -> Floats:
    """Return a decoded attack vector, with a warning if compression has made it non-finite."""
    if not np.isfinite(decoded).all() and np.isfinite(sent).all():
        warn(OVERFLOWED, kind='ineffective_attack')
    return decoded


def warn_if_attack_lags(models: int, packets: int) -> None:
    """Warn if a receiver got *packets* for only a part of an attacker's compressed *models*."""
    if 3 * packets < 2 * models:  # a few missed rounds do not matter
        warn(
            'Attackers compress a separate model for each receiver, and only when they send to it. '
            "Their copies therefore lag more than honest peers' copies, which can weaken the "
            'attack. Compare with a run without `compression`, or use `dpsgd` on a fixed graph.',
            kind='ineffective_attack',
        )
