"""Find the lost attempts of messages, and their causes."""

from __future__ import annotations

from collections.abc import Hashable

import numpy as np
import pandas as pd
import pyarrow.compute as pc

from bosphorus.analysis.metrics.cache import once
from bosphorus.analysis.reading.attempts import read_lost_first_attempts
from bosphorus.analysis.reading.load import Run

lost_first_attempts = once(read_lost_first_attempts)


@once
def random_loss_fractions(run: Run) -> dict[Hashable, tuple[float, float]]:
    """Return two fractions of each resent message's delay: random losses, and unknown causes.

    Outages caused the rest. The key is the source, the target, and the times of the first and the
    last attempt. The result is empty before format 6, whose traces do not tell the causes apart.
    """
    if 'carried_bytes' not in run.columns('messages'):
        return {}
    keys = ['source', 'target', 'first_sent_ns', 'sent_ns']
    columns = ['message', *keys, 'bytes', 'carried_bytes', 'departed_ns']
    where = (pc.field('attempt') > 0) | (pc.field('delivered_ns') < 0)
    attempts = run.table('messages', columns, where).sort_values('sent_ns')
    messages = attempts.groupby('message')
    # A random loss wastes a complete copy. After an outage, the next attempt continues the copy.
    copies = messages['carried_bytes'].cumsum() / attempts['bytes']
    is_complete = np.isclose(copies, copies.round(), rtol=1e-9, atol=0)
    has_carried = attempts['carried_bytes'] > 0
    # An `eager` or `rendezvous` copy is complete before it arrives, so an outage can waste it too.
    has_departed = attempts['departed_ns'] >= 0
    is_random = has_carried & is_complete & ~has_departed
    is_unknown = has_carried & has_departed
    delays = messages['sent_ns'].shift(-1) - attempts['sent_ns']
    parts = pd.DataFrame({'random': delays * is_random, 'unknown': delays * is_unknown})
    parts = parts.groupby(attempts['message']).sum()
    last = messages[keys].last()
    fractions = parts.div(last['sent_ns'] - last['first_sent_ns'], axis=0).fillna(0.0)
    rows = zip(fractions['random'], fractions['unknown'], strict=True)
    return dict(zip(last.itertuples(index=False, name=None), rows, strict=True))
