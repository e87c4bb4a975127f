"""Show the runs that have not finished, without comparing or ranking them."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from textwrap import shorten
from typing import Final

from markupsafe import Markup

from bosphorus.analysis.figures import learning
from bosphorus.analysis.groups import Group, group
from bosphorus.analysis.metrics import AXES, curve
from bosphorus.analysis.reading.load import Run
from bosphorus.analysis.report.figures.panels import FULL, Figure, Mark, Panel, sample
from bosphorus.analysis.report.phrases import bold, capitalize, message, say, shortlist
from bosphorus.analysis.report.study import Study, has_stalled
from bosphorus.analysis.report.tables.results import Cell, Row, Table
from bosphorus.analysis.text import kind_of, quantity
from bosphorus.simulator.diagnostics.errors import as_sentence
from bosphorus.simulator.diagnostics.notices import plural
from bosphorus.simulator.results.measures import curve_label

MAX_LINES: Final = 12
MAX_ROWS: Final = 200
MAX_ERROR_LENGTH: Final = 240  # characters; the list of runs has the whole message
_METRICS: Final = ('test_accuracy', 'test_loss', 'train_loss')


def single_runs(study: Study) -> list[Group]:
    """Return one group per unfinished run, because a mean would end with the shortest seed."""
    if not (study.aside or study.unfinished):
        return []
    groups = group([*study.runs, *study.aside])
    has_seeds = any(len(variant.runs) > 1 for variant in groups)
    labeled = [
        (f'{variant.label}, seed {run.seed}' if has_seeds else variant.label, run)
        for variant in groups
        for run in variant.runs
        if not run.finished
    ]
    return [Group(label, (run,), index) for index, (label, run) in enumerate(labeled)]


def partial_headline(runs: Sequence[Group]) -> list[Markup]:
    """Return the headline of a report in which no run has finished."""
    sentences = [say('No run has finished, so the results are partial and are not ranked.')]
    if all(has_stalled(run.first) for run in runs):
        sentences.insert(0, say('{} stalled.', 'Training' if len(runs) == 1 else 'Every run'))
    furthest = max(_last_round(run.first) for run in runs)
    if furthest:
        subject = 'The run' if len(runs) == 1 else f'The furthest of {len(runs)} runs'
        sentences.append(say('{} has recorded {}.', subject, plural(furthest, 'round')))
    return sentences


def partial_notice(study: Study) -> Markup:
    """Return the notice of a report that lacks some of its runs, or ''."""
    sentences = [say('{}', sentence) for sentence in study.missing]
    if study.aside and not study.unfinished:
        count = len(study.aside)
        subject = 'unfinished run is' if count == 1 else 'unfinished runs are'
        sentences.insert(0, say('The results are partial: {} {} excluded.', count, subject))
        groups = group([*study.runs, *study.aside])
        if absent := [bold(g) for g in groups if not any(run.finished for run in g.runs)]:
            sentences.insert(1, say('No run of {} has finished.', shortlist(absent)))
    return Markup(' ').join([*sentences, *_first_error(study)])


def _first_error(study: Study) -> list[Markup]:
    """Return a sentence with the start of the error of the first run that failed, if one did."""
    failed = [run for run in (*study.runs, *study.aside) if run.manifest.get('error')]
    if not failed:
        return []
    reason = str(failed[0].manifest['error']).partition('\n')[0]
    reason = shorten(as_sentence(reason), MAX_ERROR_LENGTH, placeholder=' ...')
    return [
        say(
            'The first failure was in {}: {}',
            bold(failed[0].variant or failed[0].name),
            message(reason),
        )
    ]


def partial_curves(runs: Sequence[Group]) -> Figure | None:
    """Plot the curves so far, or return None if no run has recorded one."""
    metric = next((name for name in _METRICS if any(name in curve(g.first) for g in runs)), None)
    if metric is None:
        return None
    recorded = [run for run in runs if metric in curve(run.first)]
    shown = recorded[:MAX_LINES]
    panels = [
        Panel(
            f'partial-{x}',
            partial(learning, groups=shown, x=x, y=metric, legend=False),
            FULL,
            f'by {AXES[x]}',
            x,
        )
        for x in AXES
    ]
    caption = 'Partial curves of unfinished runs, one line per run.'
    if len(recorded) > len(shown):
        caption += f' The first {len(shown)} of {len(recorded)} are shown.'
    legend = [Mark(sample(run.index), run.label) for run in shown]
    return Figure('partial', f'{capitalize(curve_label(metric))} so far', caption, panels, legend)


def progress_table(runs: Sequence[Group]) -> Table:
    """List how far each unfinished run has come, in the order of the scenario."""
    runs = runs[:MAX_ROWS]
    metrics = [name for name in _METRICS if any(name in curve(run.first) for run in runs)]
    rows = [
        Row(
            None,
            run.label,
            [
                Cell(run.first.status),
                Cell(f'{_last_round(run.first):,}'),
                *(Cell(_latest(run.first, name)) for name in metrics),
            ],
        )
        for run in runs
    ]
    head = ['status', 'rounds so far', *(f'latest {curve_label(name)}' for name in metrics)]
    note = (
        'These values are partial, and come from different rounds. A run that was killed keeps '
        'the status running.'
    )
    return Table(title='Unfinished runs', first='run', head=head, rows=rows, note=note)


def _last_round(run: Run) -> int:
    rounds = run.table('metrics', ['step'])['step']
    if 'train_loss' in (records := curve(run)):  # other metrics may belong to the next round
        rounds = records.dropna(subset='train_loss')['rounds']
    return int(rounds.max()) if len(rounds) else 0


def _latest(run: Run, metric: str) -> str:
    records = curve(run)
    if metric not in records:
        return '–'
    return quantity(float(records[metric].dropna().iloc[-1]), kind_of(metric))
