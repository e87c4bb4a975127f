"""Extract the data for animating a run: node positions, messages and device activities.

A scene is plain data, with times in nanoseconds. To keep it small, messages are sorted by send time
and stored as three durations: since the previous message, in the queue, and in flight.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

import numpy as np
import pandas as pd
import pyarrow.compute as pc

from bosphorus.analysis.metrics import curve, round_ends, simulated_seconds
from bosphorus.analysis.metrics.activity import has_simulated_messages
from bosphorus.analysis.metrics.node_names import given_names
from bosphorus.analysis.metrics.routes import has_reroutes, promises, routes
from bosphorus.analysis.player.waits import slowdowns, waits
from bosphorus.analysis.reading.load import Run
from bosphorus.analysis.text import join_items
from bosphorus.simulator.diagnostics.errors import RunFolderError
from bosphorus.simulator.diagnostics.notices import plural

NODES: Final = 64
"""Maximum number of nodes that the player can draw."""

ROUNDS: Final = 20
"""Maximum number of rounds that the player shows."""

SIZE: Final = (600, 400)
"""Width and height of the drawing."""

_MARGIN: Final = 40
_MIN_DISTANCE: Final = 26  # minimum distance between nodes, if there is room
_BUSY: Final = 0.65  # minimum fraction of the playback with messages in flight
_SHORTEST: Final = 0.4  # minimum fraction of the playback for the shortest scene

_SHOWN: Final = ('train_loss', 'test_accuracy', 'consensus')


def can_be_watched(run: Run) -> bool:
    """Return whether *run* recorded its messages and has few enough nodes to be animated."""
    return 0 < run.rows('nodes') <= NODES and run.rows('messages') > 0


def start_of(runs: Sequence[Run], rounds: int) -> float:
    """Return the simulated seconds after which the first of *runs* has completed *rounds*.

    Raises
    ------
    RunFolderError
        If no run has a later round, or a run has skipped this one.
    """
    if not rounds:
        return 0.0
    if rounds >= (most := max(map(_count_rounds, runs))):
        raise RunFolderError(
            f'{runs[0].folder}: The player cannot start after round {rounds:,}, because the runs '
            f'have at most {plural(most, "round")}. Choose an earlier round.'
        )
    starts = []
    for run in runs:
        numbers = _round_numbers(run)
        if rounds < _count_rounds(run):
            if rounds not in numbers:
                raise _skipped_error(run)
            starts.append(int(_round_ends(run)[numbers == rounds][0]))
    return min(starts) / 1e9


def end_of(run: Run, rows: int, since: int = 0, rounds: int = ROUNDS) -> int:
    """Return the simulated time at which an animation of *run* ends that starts at *since*.

    Times are in nanoseconds. At most *rounds* rounds are shown, and fewer if they have more than
    *rows* messages or activities. If a single round has more, only its beginning is shown.
    The animation ends before any rounds that the run has skipped.

    Raises
    ------
    RunFolderError
        If the run has skipped the round at *since*.
    """
    ends = _round_ends(run)
    follows_skip = (np.diff(_round_numbers(run), prepend=0) > 1)[ends > since]
    if follows_skip[:1].any():
        raise _skipped_error(run)
    ends = ends[ends > since][follows_skip.cumsum() == 0][:rounds]
    last = int(ends[-1]) if len(ends) else round(simulated_seconds(run) * 1e9)
    enough = min(
        _time_of_nth_event(run, 'messages', 'sent_ns', (since, last), rows),
        _time_of_nth_event(run, 'spans', 'start_ns', (since, last), rows),
    )
    whole_rounds = ends[ends <= enough]
    return int(whole_rounds[-1]) if len(whole_rounds) else min(last, enough)


def scene(run: Run, until: int, name: str, since: int = 0) -> dict[str, Any]:
    """Return the animation data of *run* from *since* to *until*, in nanoseconds.

    Raises
    ------
    RunFolderError
        If the cluster is too large to draw, or the required tables were not recorded.
    """
    nodes = run.table('nodes').sort_values('node').astype({'kind': str, 'role': str})
    _check(run, nodes)
    messages, spans, ends = _messages(run, until), _spans(run, since, until), _round_ends(run)
    earlier = int((ends <= since).sum()) if since else 0
    rounds_before = int(_round_numbers(run)[:earlier].max(initial=0))
    chunks = _chunks(messages)  # a chunk is followed from the first step of its call
    is_shown = (messages['started_ns'] + messages['travel'] >= since).to_numpy()
    sent_before, messages = messages['bytes'][~is_shown].sum(), messages[is_shown]
    if chunks:
        chunks['chunk'] = np.array(chunks['chunk'])[is_shown].tolist()
    places = _separate_positions(_fit_positions(nodes[['x', 'y']].to_numpy(float)))
    roles = [role or kind for role, kind in zip(nodes['role'], nodes['kind'], strict=True)]
    return {
        'name': name,
        'since': since,
        'until': until,
        'rounds': ends[ends <= until][earlier:].tolist(),
        'total_rounds': _count_rounds(run),
        'before': {
            'rounds': int(_round_numbers(run)[:earlier].max(initial=0)),
            'bytes': float(sent_before),
        },
        'all_messages': has_simulated_messages(run) and rounds_before == earlier,
        'nodes': {
            'x': _short(places[:, 0]),
            'y': _short(places[:, 1]),
            'role': roles,
            'name': [*map(given_names(run).get, nodes['node'])],
            'attack': _attacks(run, len(nodes)),
            'slowdown': slowdowns(spans, roles),
            'last_active': _last_active(run, len(nodes)),
        },
        'links': _links(run),
        'routes': _paths(run, messages),
        'reroutes': _later_paths(run, until),
        'messages': _columns(
            kind=messages['kind'].astype(str),
            source=messages['source'],
            target=messages['target'],
            bytes=messages['bytes'],
            step=messages['step'],
            sent=np.diff(messages['sent_ns'], prepend=0),
            queued=messages['started_ns'] - messages['sent_ns'],
            travel=messages['travel'],
            lost=messages['lost'].astype(int),
        ),
        'chunks': chunks,
        'spans': _columns(
            device=spans['device'],
            activity=spans['activity'].astype(str),
            operation=spans['operation'].astype(str),
            step=spans['step'],
            start=np.diff(spans['start_ns'], prepend=0),
            lasting=spans['end_ns'] - spans['start_ns'],
        ),
        'waits': waits(run, since, until),
        'figures': _status_series(run, until),
        'accuracy': _by_node(run, until, 'test_accuracy'),
        'distance': _by_node(run, until, 'consensus'),
    }


def on_their_way(shown: Mapping[str, Any]) -> tuple[np.ndarray, np.ndarray, np.ndarray]:
    """Return each message's send, transmission start and arrival times, in nanoseconds."""
    sent = np.cumsum(shown['messages']['sent'])
    started = sent + np.array(shown['messages']['queued'])
    return sent, started, started + np.array(shown['messages']['travel'])


def tempo(scenes: Sequence[Mapping[str, Any]]) -> tuple[np.ndarray, np.ndarray]:
    """Return the playback schedule, which maps simulated time to playback progress.

    The result is an array of simulated times in nanoseconds, and the fraction of the playback that
    has elapsed at each. The playback slows down while messages are in flight, if those periods are
    short, and before the first scene ends, if that is much shorter than the others.
    """
    since, until = scenes[0]['since'], max(shown['until'] for shown in scenes)
    sent, _, arrived = np.concatenate([on_their_way(shown) for shown in scenes], axis=1)
    order = np.argsort(sent, kind='stable')
    sent, reached = (
        sent[order].clip(min=since),
        np.maximum.accumulate(np.minimum(arrived[order], until)),
    )
    first = np.flatnonzero(np.r_[True, sent[1:] > reached[:-1]][: len(sent)])  # after a pause
    last = np.r_[first[1:] - 1, len(sent) - 1][: len(first)]
    instants = np.r_[since, np.column_stack([sent[first], reached[last]]).ravel(), until]
    lengths = np.diff(instants).astype(float)
    quiet, busy = lengths[::2].sum(), lengths[1::2].sum()
    if 0 < busy < _BUSY * (until - since):
        lengths[1::2] *= _BUSY / (1 - _BUSY) * quiet / busy
    shares = np.r_[0.0, np.cumsum(lengths)]
    shares /= shares[-1] or 1.0
    shortest = min((shown['until'] for shown in scenes if shown['until'] > since), default=until)
    if 0 < (share := np.interp(shortest, instants, shares)) < _SHORTEST:
        place = instants.searchsorted(shortest)
        instants, shares = np.insert(instants, place, shortest), np.insert(shares, place, share)
        shares = np.interp(shares, [0, share, 1], [0, _SHORTEST, 1])
    return instants, shares


def _round_ends(run: Run) -> np.ndarray:
    return np.sort(np.rint(round_ends(run).to_numpy() * 1e9).astype(np.int64))


def _round_numbers(run: Run) -> np.ndarray:
    """Return the number of each round in `_round_ends`. Skipped rounds leave gaps."""
    ends = round_ends(run)
    return ends.index.to_numpy() if run.summary.get('skipped_rounds') else np.arange(len(ends)) + 1


def _count_rounds(run: Run) -> int:
    return int(_round_numbers(run).max(initial=0))


def _skipped_error(run: Run) -> RunFolderError:
    return RunFolderError(
        f'{run.folder}: The player cannot start there, because the run skipped these equal rounds. '
        'Start earlier, or run it again with `--set record.all_rounds=true`.'
    )


def _time_of_nth_event(
    run: Run, table: str, column: str, period: tuple[int, int], rows: int
) -> int:
    """Return the time of the first event after the first *rows* in a *period*, or else its end."""
    since, last = period
    where = (pc.field(column) >= since) & (pc.field(column) < last)
    begins = run.table(table, [column], where=where)[column].to_numpy()
    return int(np.partition(begins, rows)[rows]) if len(begins) > rows else last


def _check(run: Run, nodes: pd.DataFrame) -> None:
    if len(nodes) > NODES:
        raise RunFolderError(
            f'{run.folder}: The cluster has {len(nodes)} nodes, but at most {NODES} can be '
            'animated. Run the scenario with fewer nodes.'
        )
    missing = [table for table in ('nodes', 'messages') if not run.rows(table)]
    if missing and (run.summary.get('parallelism') or {}).get('workers') == 1:
        raise RunFolderError(
            f'{run.folder}: A parallel plan has no timeline, because it records no messages within '
            'a worker. To see the passes of a pipeline, use `training.pipeline` instead.'
        )
    if missing:
        raise RunFolderError(
            f'{run.folder}: Cannot animate the run because it recorded no '
            f'{join_items(missing, "or")}. Check the `record` section of the scenario.'
        )


def _fit_positions(coordinates: np.ndarray) -> np.ndarray:
    """Scale node coordinates to fill the drawing area.

    The aspect ratio is distorted by a factor of at most 1.6.
    """
    low, high = coordinates.min(axis=0), coordinates.max(axis=0)
    wide = high - low > 1e-9
    scales = (np.array(SIZE) - 2 * _MARGIN) / np.where(wide, high - low, 1)
    scales = np.minimum(scales, 1.6 * scales[wide].min(initial=np.inf))
    placed: np.ndarray = np.array(SIZE) / 2 + (coordinates - (low + high) / 2) * scales
    return placed


def _separate_positions(places: np.ndarray) -> np.ndarray:
    """Move overlapping positions apart, such as those of hosts in the same city."""
    count = np.arange(len(places))
    min_distance = min(_MIN_DISTANCE, 0.5 * np.sqrt(np.prod(SIZE) / len(places)))
    angles = np.add.outer(count, count)
    fallback_directions = np.stack([np.cos(angles), np.sin(angles)], axis=-1)
    fallback_directions *= np.sign(np.subtract.outer(count, count))[:, :, None]
    for _ in range(80):
        gaps = places[:, None] - places
        distances = np.hypot(*gaps.T).T
        push = np.maximum(0, min_distance - distances) / 2
        np.fill_diagonal(push, 0)
        if not push.any():
            break
        directions = np.where(
            distances[:, :, None] > 1e-3,
            gaps / np.maximum(distances, 1e-3)[:, :, None],
            fallback_directions,
        )
        places = places + (push[:, :, None] * directions).sum(axis=1)
        places = places.clip(_MARGIN, np.array(SIZE) - _MARGIN)
    return places


def _messages(run: Run, until: int) -> pd.DataFrame:
    """Return the messages sent before *until*, with estimated travel times for lost messages."""
    messages = run.table('messages', where=pc.field('sent_ns') < until)
    messages = messages.sort_values(['sent_ns', 'message', 'attempt'], kind='stable')
    messages['lost'] = messages['delivered_ns'] < 0
    messages['started_ns'] = messages[['sent_ns', 'started_ns']].max(axis=1)
    latency, rate = promises(
        routes(run), messages['source'].to_numpy(np.int64), messages['target'].to_numpy(np.int64)
    )
    promised = np.nan_to_num(latency + messages['bytes'].to_numpy() / rate).round().astype(np.int64)
    messages['travel'] = np.where(
        messages['lost'], promised, messages['delivered_ns'] - messages['started_ns']
    )
    return messages


def _chunks(messages: pd.DataFrame) -> dict[str, Any]:
    """Return the chunk that each ring all-reduce message carries, or {} if there are none.

    A rank first sends the chunk with its own index, then the chunk it received in the previous
    step. A ring is recognized by all ranks starting together with one receiver each, and an
    all-reduce by continuing after step m - 1.
    """
    calls = messages[messages['collective'] >= 0]
    ways = calls.drop_duplicates(['collective', 'source', 'target']).groupby('collective').size()
    ranks = calls.groupby('collective')['source'].nunique()
    begin = calls[calls['step'] == 0].groupby('collective')['source'].nunique()
    steps = calls.groupby('collective')['step'].max() + 1
    closed = (ways == ranks) & (begin.reindex(ranks.index) == ranks)
    rings = ranks[closed & (ranks > 2) & (steps >= ranks)]
    held: dict[tuple[int, int, int], int] = {}  # by call, step and receiver
    chunks = []
    columns = (messages[name].tolist() for name in ('collective', 'step', 'source', 'target'))
    for call, step, source, target in zip(*columns, strict=True):
        chunk = -1
        if call in rings.index:
            chunk = held.get((call, step - 1, source), -1) if step else source
            held[call, step, target] = chunk
        chunks.append(chunk)
    return {'ranks': int(rings.max()), 'chunk': chunks} if len(rings) else {}


def _spans(run: Run, since: int, until: int) -> pd.DataFrame:
    # The last frame shows the activities that begin at *until*, which is often the end of a round.
    where = (pc.field('start_ns') <= until) & (pc.field('end_ns') >= since)
    spans = run.table('spans', where=where)
    return spans.sort_values(['start_ns', 'device', 'end_ns'], kind='stable')


def _last_active(run: Run, nodes: int) -> list[int]:
    """Return the end of each node's last span. A step that the run's end cut short has none."""
    ends = np.zeros(nodes, np.int64)
    for spans in run.batches('spans', ['device', 'end_ns']):
        np.maximum.at(ends, spans['device'].to_numpy(), spans['end_ns'].to_numpy())
    return ends.tolist()


def _columns(**columns: Iterable[Any]) -> dict[str, Any]:
    """Convert table columns to JSON-serializable lists.

    String columns are dictionary-encoded, with their distinct values stored under `names`.
    """
    result: dict[str, Any] = {'names': {}}
    for name, column in columns.items():
        values = pd.Series(column)
        if pd.api.types.is_string_dtype(values.dtype):
            codes, names = pd.factorize(values)
            result['names'][name] = names.tolist()
            result[name] = codes.tolist()
        else:
            result[name] = _compact_numbers(values)
    return result


def _compact_numbers(values: Iterable[Any]) -> list[Any]:
    """Convert integral values to int and the rest to float, to keep the JSON short."""
    return [int(v) if float(v).is_integer() else float(v) for v in values]


def _short(values: Iterable[float]) -> list[float]:
    return [round(float(value), 4) for value in values]


def _attacks(run: Run, nodes: int) -> list[str]:
    """Return the name of each node's attack, or '' for an honest node."""
    by_node = [''] * nodes
    by_role = run.manifest.get('byzantine') or {}
    for role in by_role.values() if isinstance(by_role, Mapping) else ():
        named = role.get('attack') or []
        words = [
            str(attack if isinstance(attack, str) else next(iter(attack))).replace('_', ' ')
            for attack in (named if isinstance(named, list) else [named])
        ]
        for node in role['nodes']:
            by_node[int(node)] = ', '.join(words) or 'Byzantine'
    return by_node


def _links(run: Run) -> list[list[int]]:
    """Return the pairs of nodes that are linked in either direction."""
    links = run.table('links', ['source', 'target'])
    pairs = np.unique(np.sort(links.to_numpy(), axis=1), axis=0)
    return pairs.tolist()  # type: ignore[no-any-return]


def _paths(run: Run, messages: pd.DataFrame) -> dict[str, list[int]]:
    """Return the node sequence of each multi-hop route that *messages* use."""
    hops = run.table('routes').merge(run.table('links', ['link', 'target']), on='link')
    hops = hops.sort_values(['source', 'target_x', 'hop'], kind='stable')
    sending = set(zip(messages['source'].tolist(), messages['target'].tolist(), strict=True))
    return {
        f'{source}>{target}': [int(str(source)), *route['target_y'].tolist()]
        for (source, target), route in hops.groupby(['source', 'target_x'])
        if len(route) > 1 and (source, target) in sending
    }


def _later_paths(run: Run, until: int) -> dict[str, list[tuple[int, list[int]]]]:
    """Return the time and the node sequence of each change of a route, in order of time."""
    if not has_reroutes(run):
        return {}
    moves = run.table('reroutes').sort_values('hop', kind='stable')
    moves['node'] = moves['link'].map(run.table('links').set_index('link')['target'])
    paths: dict[str, list[tuple[int, list[int]]]] = {}
    for _, route in moves[moves['time_ns'] <= until].groupby(['time_ns', 'source', 'target']):
        time, source, target = route[['time_ns', 'source', 'target']].iloc[0].tolist()
        nodes = route.drop_duplicates('hop', keep='last')['node'].tolist()
        paths.setdefault(f'{source}>{target}', []).append((time, [source, *nodes]))
    return paths


def _status_series(run: Run, until: int) -> dict[str, list[list[Any]]]:
    """Return the time series of loss, accuracy and consensus distance for the status line."""
    records = curve(run)
    records = records[records['seconds'] * 1e9 <= until + 1]
    series = {}
    for metric in _SHOWN:
        if metric in records and len(points := records[['seconds', metric]].dropna()):
            times = np.rint(points['seconds'] * 1e9).astype(np.int64)
            series[metric] = [times.tolist(), _significant(points[metric])]
    return series


def _by_node(run: Run, until: int, metric: str) -> dict[str, Any]:
    """Return the time, device and value columns of a per-node metric, up to time *until*."""
    where = (pc.field('metric') == metric) & (pc.field('device') >= 0)
    rows = run.table('metrics', ['time_ns', 'device', 'value'], where=where)
    rows = rows[rows['time_ns'] <= until]
    columns = _columns(time=rows['time_ns'], device=rows['device'])
    return columns | {'value': _significant(rows['value'])}


def _significant(values: Iterable[float]) -> list[float | None]:
    """Round to four digits. JSON has no NaN or infinity, so those of a diverged run are None."""
    return [float(f'{value:.4g}') if np.isfinite(value) else None for value in values]
