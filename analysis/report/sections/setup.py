"""The line above a report's title, which says what the results were measured on."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from pathlib import PureWindowsPath
from typing import Any, Final

from bosphorus.analysis.metrics.scaling import simulated_model, workers
from bosphorus.analysis.reading.load import Run, at
from bosphorus.analysis.report.study import Study
from bosphorus.analysis.text import count, format_range, join_items
from bosphorus.simulator.results.assumed import describe_assumed

_MAX_NAMES: Final = 3
_MAX_COLUMNS: Final = 20  # about two lines above the title
_DESCRIPTIONS: Final = {'digits': '8×8 digits'}  # otherwise it would be taken for MNIST


def describe_setup(study: Study) -> str:
    """Name the dataset, the model, the workers, their graph, the assumed network and the seeds."""
    runs = [group.first for group in study.groups]
    trained = [run for run in runs if at(run.scenario, 'learning.model')]
    data = _list_names(_component(at(run.scenario, 'learning.data')) for run in trained)
    model = _list_names(_component(at(run.scenario, 'learning.model')) for run in trained)
    simulated = _list_names(_simulated_name(run) for run in runs)
    graph = _list_names(map(_default_graph, runs))
    sizes = [workers(run) for run in runs if run.rows('nodes')]
    parts = [
        data and f'data: {data}',
        model and f'model: {model}{_trained_parameters(trained)}',
        simulated and f'timed as {simulated}',
        _count_range(sizes, 'workers'),
        graph and f'default graph: {graph}',
        describe_assumed(run.assumed for run in runs),
        _count_range([len({run.seed for run in group.runs}) for group in study.groups], 'seeds'),
        _input_columns(trained),
    ]
    return ' · '.join(filter(None, parts))


def _component(choice: Any) -> str:
    """Name a dataset or model by its source, if it has one. A path gives only its last part."""
    name, options = next(iter(choice.items())) if isinstance(choice, Mapping) else (choice, None)
    options = options if isinstance(options, Mapping) else {}
    source = options.get('name') or options.get('path')
    if not isinstance(source, str):
        return _DESCRIPTIONS.get(name, name) or ''
    return PureWindowsPath(source).name  # it splits at both kinds of slash


def _input_columns(runs: Sequence[Run]) -> str:
    """List the columns of a table that any of the models learns from."""
    lists = dict.fromkeys(tuple(run.manifest.get('input_columns', ())) for run in runs)
    names = [*dict.fromkeys(name for columns in lists for name in columns)]
    if len(names) > _MAX_COLUMNS:
        others = f'{len(names) - _MAX_COLUMNS + 1:,} others that bosphorus check lists'
        names[_MAX_COLUMNS - 1 :] = [others]
    scope = ' of any variant' * (len(lists) > 1)
    return f'input columns{scope}: {join_items(names)}' if names else ''


def _default_graph(run: Run) -> str:
    """Describe the peers' graph if the scenario has no `overlay`. Only small graphs are stored."""
    targets = [peers.split() for peers in at(run.manifest, 'overlay.targets') or ()]
    training = run.scenario.get('training')
    options = next(iter(training.values())) if isinstance(training, Mapping) else None
    if not targets or at(options, 'overlay'):
        return ''
    degrees = [*map(len, targets)]
    if min(degrees) == len(targets) - 1:
        return 'complete (all peers are neighbors)'
    return f'{_count_range(degrees, "neighbors")} per peer'


def _simulated_name(run: Run) -> str:
    name, options = simulated_model(run) or ('', {})
    if name != 'size':
        return name
    return _component(options.get('profile')) or 'a model of another size'


def _trained_parameters(runs: Sequence[Run]) -> str:
    """Count the trained parameters of pretrained models, whose names suggest more."""
    pretrained = (
        run
        for run in runs
        if at(run.scenario, 'learning.model.huggingface') or at(run.scenario, 'learning.start')
    )
    sizes = [at(run.manifest, 'model.parameters') or 0 for run in pretrained]
    return f' ({_count_range(sizes, "trained parameters")})' if any(sizes) else ''


def _list_names(names: Iterable[str]) -> str:
    distinct = [*dict.fromkeys(filter(None, names))]
    if len(distinct) > _MAX_NAMES:
        distinct[_MAX_NAMES - 1 :] = [f'{len(distinct) - _MAX_NAMES + 1} others']
    return join_items(distinct) if distinct else ''


def _count_range(amounts: Sequence[int], things: str) -> str:
    known = [*filter(None, amounts)]
    return count(format_range(f'{min(known):,}', f'{max(known):,}'), things) if known else ''
