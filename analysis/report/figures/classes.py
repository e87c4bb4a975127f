"""Build the figures of the samples per worker and class, and of the accuracy per class."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import partial
from typing import Final

import numpy as np
import pandas as pd

from bosphorus.analysis.controls.controls import has_iid_data
from bosphorus.analysis.figures.classes import (
    MAX_NAMED,
    fractions_by_class,
    names_height,
    samples_by_worker,
)
from bosphorus.analysis.groups import Group
from bosphorus.analysis.metrics.classes import (
    attacked_classes,
    class_accuracies,
    class_name,
    is_targeted,
    predictions_for,
)
from bosphorus.analysis.metrics.clients import label_counts
from bosphorus.analysis.metrics.usage import MAX_ROWS, usage
from bosphorus.analysis.reading.load import Run
from bosphorus.analysis.report.figures.panels import HALF, Figure, Panel
from bosphorus.analysis.report.figures.usage import is_about_workers, is_small, select_groups
from bosphorus.analysis.report.study import Study
from bosphorus.analysis.values.scored_data import mixed_scopes_note

_DIFFERENT: Final = 0.25  # the classes of a well-trained model are often 0.2 apart
_STORED: Final = 100  # workers whose labels a run stores at most
_LISTED: Final = 10  # classes that are named out of many


def samples_figure(study: Study, *, is_requested: bool = False) -> Figure | None:
    """Return one panel per partition of the training samples, or None if all are IID."""
    by_partition: dict[str, list[Group]] = {}
    for group in study.design.groups if is_small(study) else study.overlaid:
        labels = group.first.summary.get('client_labels')
        if labels and (is_requested or not has_iid_data(group.first)):
            by_partition.setdefault(str([*label_counts(group.first).itertuples()]), []).append(
                group
            )
    if not by_partition:
        return None
    panels = []
    for position, groups in enumerate(by_partition.values()):
        run = groups[0].first
        nodes, order = _order_workers(groups)
        names = [class_name(run, label) for label in range(label_counts(run).shape[1])]
        height = 50 + 11 * np.clip(len(nodes), 8, MAX_ROWS) + names_height(names)
        owners = groups[0].label + f' (and {len(groups) - 1} more)' * (len(groups) > 1)
        is_common = len(groups) == len(study.groups if is_small(study) else study.overlaid)
        title = '. '.join(filter(None, ['' if is_common else owners, order]))
        draw = partial(samples_by_worker, run=run, nodes=nodes)
        panels.append(Panel(f'labels-{position}', draw, (HALF[0], float(height)), title))
    scope = '' if is_small(study) else study.under_which
    is_sampled = any(len(label_counts(g.first)) == _STORED for g, *_ in by_partition.values())
    sentences = [
        'Training samples' + f' of {_STORED} evenly spaced workers' * is_sampled + '.',
        study.which_seed,
        scope,
    ]
    caption = ' '.join(filter(None, sentences))
    return Figure('labels', 'Samples per worker and class', caption, panels)


def _order_workers(groups: Sequence[Group]) -> tuple[list[int], str]:
    """Order workers as the most unequal panel of the updates does, and name it if it is sorted."""
    listed = label_counts(groups[0].first).index
    counts = {group: usage(group.first) for group in groups if group.first.rows('updates')}
    group = max(
        counts, key=lambda g: counts[g].totals.std() / (counts[g].totals.mean() or 1), default=None
    )
    if group is None:
        return listed.tolist(), ''
    nodes = counts[group].nodes[np.concatenate(counts[group].rows())]
    title = 'Most used workers first' + f', as with {group.label}' * (len(groups) > 1)
    is_sorted = counts[group].is_pooled and counts[group].inequality > 0
    return nodes[np.isin(nodes, listed)].tolist(), title * is_sorted


def class_figure(study: Study, *, is_requested: bool = False) -> Figure | None:
    """Return the accuracy by variant and class, if classes differ or an attack aims at one."""
    groups, scope = select_groups(study, 'confusion', lambda _: True)
    # Each seed gives the classes to other workers, so a mean would hide the lost ones.
    is_skewed = not all(has_iid_data(group.first) for group in groups)
    groups = [
        replace(
            g, runs=(g.first,) if is_skewed else tuple(r for r in g.runs if r.rows('confusion'))
        )
        for g in groups
    ]
    differ = is_about_workers(study) or is_skewed
    differ = differ and any(np.ptp(class_accuracies(g.runs)) > _DIFFERENT for g in groups)
    if not groups or not (is_requested or differ or any(is_targeted(g.first) for g in groups)):
        return None
    by_dataset: dict[str, list[Group]] = {}
    for group in groups:
        by_dataset.setdefault(str(group.scenario['learning']['data']), []).append(group)
    parts = (panel for members in by_dataset.values() for panel in _class_panels(members))
    panels = [panel._replace(key=f'class-accuracy-{k}') for k, panel in enumerate(parts)]
    seeds = study.which_seed and (study.which_seed if is_skewed else 'Mean over seeds.')
    sentences = ['Final test accuracy in percent; more orange is worse.', seeds, scope.strip()]
    sentences.append(mixed_scopes_note('test_accuracy', groups))
    return Figure('class-accuracy', 'Accuracy per class', ' '.join(filter(None, sentences)), panels)


def _class_panels(groups: Sequence[Group]) -> Iterator[Panel]:
    """Yield the accuracies of groups with one dataset, and where each attacked class went."""
    run, labels = groups[0].first, [group.label for group in groups]
    table = pd.DataFrame([class_accuracies(g.runs) for g in groups], labels).sort_index(axis=1)
    sources = sorted({label for group in groups for label in attacked_classes(group.first)})
    if (count := table.shape[1]) > MAX_NAMED:
        table = table[table.mean().sort_values(kind='stable').index]
        yield _class_panel(run, table, f'All {count:,} classes, worst first')
        yield _class_panel(run, table.iloc[:, :_LISTED], f'The {_LISTED} worst classes')
    else:
        yield _class_panel(run, table, 'All classes' * bool(sources))
    for source in filter(table.columns.__contains__, sources):
        went = pd.DataFrame([predictions_for(g.runs, source) for g in groups], labels).fillna(0)
        went = went.reindex(columns=went.columns.union(table.columns), fill_value=0)
        went = went[sorted({source, *went.max().nlargest(MAX_NAMED - 1).index})]
        title = f'Where the attacked class {class_name(run, source)} went (% of its samples)'
        yield _class_panel(run, went, title, is_accuracy=False)


def _class_panel(run: Run, table: pd.DataFrame, title: str, *, is_accuracy: bool = True) -> Panel:
    names = [class_name(run, int(label)) for label in table.columns]
    draw = partial(
        fractions_by_class,
        fractions=table.to_numpy().tolist(),
        rows=[*table.index],
        classes=names,
        label='class' if is_accuracy else 'predicted class',
        is_accuracy=is_accuracy,
    )
    return Panel('', draw, (HALF[0], 50.0 + 27 * len(table) + names_height(names)), title)
