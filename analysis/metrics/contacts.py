"""The contacts of a run, and the time for which its messages waited for them."""

from __future__ import annotations

from collections.abc import Hashable

import numpy as np
import pandas as pd
import pyarrow.compute as pc
from numpy.typing import NDArray

from bosphorus.analysis.metrics.cache import once
from bosphorus.analysis.metrics.routes import links_taken
from bosphorus.analysis.reading.load import Run


@once
def has_contacts(run: Run) -> bool:
    """Return whether a run has recorded the contacts of a plan."""
    return run.has('contacts') and run.rows('contacts') > 0


@once
def contacts(run: Run) -> pd.DataFrame:
    """Return the `link`, `source`, `target`, `start_ns` and `end_ns` of each contact.

    Rows that differ only by a change of rate or latency are merged.
    """
    rows = run.table('contacts').sort_values(['link', 'start_ns'])
    is_new = rows['start_ns'] != rows.groupby('link')['end_ns'].shift()
    firsts = dict.fromkeys(('link', 'source', 'target', 'start_ns'), 'first')
    return rows.groupby(is_new.cumsum()).agg(firsts | {'end_ns': 'last'}).astype(np.int64)


@once
def contact_fractions(run: Run) -> dict[Hashable, tuple[float, float]]:
    """Return two fractions of each resumed message's delay: earlier sending, and failures.

    It waited for contacts for the rest. The keys are those of `random_loss_fractions`.
    """
    keys = ['source', 'target', 'first_sent_ns', 'sent_ns']
    where = (pc.field('attempt') > 0) | (pc.field('delivered_ns') < 0)
    attempts = run.table('messages', ['message', *keys, 'carried_bytes'], where)
    attempts = attempts.sort_values('sent_ns', ignore_index=True)
    messages = attempts.groupby('message')
    following, ends = messages['sent_ns'].shift(-1), _contact_ends(run, attempts)
    in_contact = (following.clip(upper=ends) - attempts['sent_ns']).clip(lower=0)
    was_sending = (following >= ends) & (attempts['carried_bytes'] > 0)
    parts = pd.DataFrame(
        {'sending': in_contact * was_sending, 'failing': in_contact * ~was_sending}
    )
    last = messages[keys].last()
    parts = parts.groupby(attempts['message']).sum()
    fractions = parts.div(last['sent_ns'] - last['first_sent_ns'], axis=0).fillna(0.0)
    rows = zip(fractions['sending'], fractions['failing'], strict=True)
    return dict(zip(last.itertuples(index=False, name=None), rows, strict=True))


def _contact_ends(run: Run, attempts: pd.DataFrame) -> pd.Series[float]:
    """Return when the first contact on the route of each attempt ended. They are sorted by time."""
    columns: NDArray[np.int64] = attempts[['source', 'target', 'sent_ns']].to_numpy(np.int64).T
    rows, links = links_taken(run, *columns)
    hops = pd.DataFrame({'row': rows, 'link': links, 'start_ns': columns[2][rows]})
    hops = pd.merge_asof(hops, contacts(run).sort_values('start_ns'), on='start_ns', by='link')
    return hops.groupby('row')['end_ns'].min().reindex(attempts.index).fillna(np.inf)
