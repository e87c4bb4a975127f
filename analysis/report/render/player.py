"""Generate an HTML page that animates some rounds of a run.

Like a report, the page is self-contained. It shows the recorded nodes and links, the messages in
flight, and the activity of each device.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

from markupsafe import Markup

from bosphorus.analysis.arrangement import grammar
from bosphorus.analysis.files import HTML_MARK
from bosphorus.analysis.groups import Group
from bosphorus.analysis.player.scene import can_be_watched, end_of, scene, tempo
from bosphorus.analysis.report.render.template import script, template
from bosphorus.analysis.report.study import Study
from bosphorus.analysis.text import quantity
from bosphorus.simulator.diagnostics.errors import RunFolderError
from bosphorus.simulator.host.atomic import prepare_output, replacing
from bosphorus.simulator.results.traces import SWITCH_SUM

STAGES: Final = 4
"""Maximum number of runs on one page."""

_ROWS: Final = 6000  # maximum number of messages, and of activities, on one page


def choose(study: Study, condition: int) -> tuple[list[Group], list[Group]]:
    """Split the variants under a condition into those to play and the others.

    The best variant is played if it can be drawn. The labels of those played name the condition.
    """
    groups = study.named(study.design.under(condition))
    drawable = [group for group in groups if can_be_watched(group.first)]
    shown = study.with_best(drawable[:STAGES], drawable)
    left_out = [group for group in groups if group not in shown]
    # Without a variant's name, the label already consists of the varied values.
    where = grammar.where(study.design, condition) if any(study.design.variants) else ''
    return with_condition(shown, where), left_out


def with_condition(groups: Sequence[Group], condition: str) -> list[Group]:
    """Add the *condition* under which all *groups* ran to their labels, which title the panels."""
    return [replace(g, label=f'{g.label} ({condition})') if condition else g for g in groups]


def write(
    groups: Sequence[Group],
    out: Path,
    *,
    since: float = 0,
    left_out: Sequence[Group] = (),
    report: str = '',
) -> Path:
    """Write an HTML page that animates the first run of each group, side by side and in sync.

    Parameters
    ----------
    groups : sequence of Group
        The groups to show; must not be empty.
    out : Path
        The HTML file to write.
    since : float
        The simulated seconds at which the animation starts.
    left_out : sequence of Group
        The other variants of the study, which the page names.
    report : str
        The path of the report that the page links to, relative to the folder of *out*.

    Raises
    ------
    RunFolderError
        If a cluster is too large to be drawn, messages were not recorded, all runs have ended by
        *since*, or *out* can't be written.
    """
    runs = [g.first for g in groups]
    start = round(since * 1e9)
    firsts = [end_of(run, _ROWS, start, rounds=1) for run in runs]
    ends = [
        max(first, end_of(run, _ROWS // len(runs), start))
        for run, first in zip(runs, firsts, strict=True)
    ]
    if start and max(ends) <= start:
        raise RunFolderError(
            f'{runs[0].folder}: The runs end by {quantity(max(ends) / 1e9, "seconds")}, so the '
            f'player cannot start at {quantity(since, "seconds")}. Choose an earlier start time.'
        )
    shortest = min((end for end in ends if end > start), default=start)  # some runs may have ended
    until = max(shortest, *firsts)  # so that the slowest run finishes a round
    scenes = [
        scene(g.first, max(start, min(until, end)), g.label, start)
        for g, end in zip(groups, ends, strict=True)
    ]
    instants, shares = tempo(scenes)
    show = {'instants': instants.tolist(), 'shares': shares.round(6).tolist()}
    text = template('player.html.j2').render(
        title=runs[0].question or runs[0].name,
        name=runs[0].name,
        scenes=scenes,
        notes=_notes(scenes, left_out),
        report=report,
        data=_serialize_for_script({'scenes': scenes, **show}),
        script=script('quantities.js', 'player.js'),
    )
    prepare_output(out, HTML_MARK)
    with replacing(out) as temporary:
        temporary.write_text(text, encoding='utf-8', newline='\n')
    return out


def _notes(scenes: Sequence[dict[str, Any]], left_out: Sequence[Group]) -> list[str]:
    incomplete = [shown['name'] for shown in scenes if not shown['all_messages']]
    notes = []
    if left_out:
        notes.append(
            f'Not shown: {"; ".join(group.label for group in left_out)}. '
            'To play other runs, pass their folders to bosphorus watch.'
        )
    if incomplete:
        notes.append(f'Only some messages were recorded for {", ".join(incomplete)}.')
    if any(SWITCH_SUM in shown['messages']['names'].get('kind', ()) for shown in scenes):
        notes.append(
            'A switch sum is not a message between two hosts. On its way up it is the data of '
            'a host, and on its way down it is the sum from the switches.'
        )
    return notes


def _serialize_for_script(content: Any) -> Markup:
    """Serialize *content* as JSON that is safe to embed in a `<script>` element."""
    text = json.dumps(content, ensure_ascii=False, separators=(',', ':'))
    return Markup(text.replace('<', '\\u003c'))  # noqa: S704 (JSON without a tag in it)
