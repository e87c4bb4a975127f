"""Read each attempt's carried bytes and first sending, which runs store from format 6 on."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

import numpy as np
import pandas as pd
import pyarrow.compute as pc

from bosphorus.analysis.reading.load import Run


def with_carried_bytes(run: Run, columns: Sequence[str]) -> Iterator[pd.DataFrame]:
    """Yield batches of the table `messages`, with *columns* and `carried_bytes`.

    Before format 6, an attempt that was lost at random looks like one that an outage stopped. All
    lost attempts of such a run share the bytes that its summary has beyond the delivered ones.
    """
    if 'carried_bytes' in run.columns('messages'):
        yield from run.batches('messages', [*columns, 'carried_bytes'])
        return
    lost_fraction = _carried_fraction_of_lost(run)
    for batch in run.batches('messages', sorted({*columns, 'bytes', 'delivered_ns'})):
        fraction = np.where(batch['delivered_ns'] < 0, lost_fraction, 1.0)
        yield batch.assign(carried_bytes=batch['bytes'] * fraction)


def with_first_sent(run: Run, columns: Sequence[str]) -> Iterator[pd.DataFrame]:
    """Yield batches of the table `messages`, with *columns* and `first_sent_ns`."""
    if 'first_sent_ns' in run.columns('messages'):
        yield from run.batches('messages', [*columns, 'first_sent_ns'])
        return
    lost = read_lost_first_attempts(run)
    for batch in run.batches('messages', sorted({*columns, 'message', 'sent_ns'})):
        first = lost.reindex(batch['message'], fill_value=-1).to_numpy()
        yield batch.assign(first_sent_ns=np.where(first < 0, batch['sent_ns'], first))


def read_lost_first_attempts(run: Run) -> pd.Series[int]:
    """Return the time of each first attempt that was lost, by message ID."""
    lost = (pc.field('attempt') == 0) & (pc.field('delivered_ns') < 0)
    attempts = run.table('messages', ['message', 'sent_ns'], where=lost)
    return attempts.groupby('message')['sent_ns'].min()


def _carried_fraction_of_lost(run: Run) -> float:
    attempted = lost = 0.0
    for batch in run.batches('messages', ['bytes', 'delivered_ns']):
        attempted += batch['bytes'].sum()
        lost += batch['bytes'][batch['delivered_ns'] < 0].sum()
    carried = run.summary.get('bytes')
    if carried is None or not lost:
        return 1.0
    return float(np.clip(1 - (attempted - carried) / lost, 0.0, 1.0))
