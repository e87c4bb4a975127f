"""`bosphorus check`: validate scenarios and plug-ins without running them."""

from __future__ import annotations

import sys
from collections.abc import Iterable, Mapping, Sequence
from math import isnan
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from bosphorus.simulator.cli.completion import complete_scenario
from bosphorus.simulator.cli.options import with_plugins, with_seed, with_sets

if TYPE_CHECKING:
    from bosphorus.simulator.results.measures import Default
    from bosphorus.simulator.scenario import RunSpec


MAX_SHOWN = 40
MIN_SEEDS = 3  # seeds that are described per row, even if that exceeds MAX_SHOWN runs
MAX_LAYERS = 4


@click.command()
@click.argument(
    'files',
    metavar='FILE...',
    nargs=-1,
    required=True,
    type=click.Path(path_type=Path),
    shell_complete=complete_scenario,
)
@with_sets
@with_seed
@with_plugins
@click.option('--json', 'as_json', is_flag=True, help='Print the summary as JSON.')
def check(
    files: tuple[Path, ...],
    sets: tuple[str, ...],
    seed: int | None,
    plugins: tuple[Path, ...],
    as_json: bool,
) -> None:
    """Validate and summarize scenarios, or test a plug-in.

    For a scenario, the command reports all errors at once, each with its file, line and column, and
    exits with code 2. If the scenario is valid, the command lists the variants with their predicted
    traffic and time. It also shows how the variants differ and summarizes the cluster, dataset and
    models, and estimates the memory and disk space needed on this machine. Datasets are never
    downloaded.

    For a plug-in (FILE.py), the command runs the contract tests and a few short simulations
    for each component. To test a component with different options, pass --set
    NAME.OPTION=VALUE, as in --set my_rule.f=2.
    """
    import json

    from bosphorus.simulator.assembly.cluster import reuse_clusters
    from bosphorus.simulator.cli.contracts import check_plugins
    from bosphorus.simulator.host.memory import rare_collections
    from bosphorus.simulator.learning.data.downloads import without_downloads
    from bosphorus.simulator.registry.plugins import use_plugins
    from bosphorus.simulator.scenario.tools.folders import sections
    from bosphorus.simulator.shipped import with_shipped_plugins

    plugin_files = [file for file in files if file.suffix == '.py']
    scenarios = [file for file in files if file not in plugin_files]
    if plugin_files:
        if scenarios:
            raise click.UsageError(
                'Scenarios and plug-ins cannot be checked together. Run `bosphorus check` '
                'separately for each.'
            )
        with use_plugins([*plugins, *plugin_files]) as installed, without_downloads():
            report = check_plugins(installed[-len(plugin_files) :], sets, show=not as_json)
        if as_json:
            click.echo(json.dumps(report, ensure_ascii=False))
        findings = [finding for entry in report.values() for finding in entry['findings']]
        if any(finding['outcome'] == 'failed' for finding in findings):
            sys.exit(2)
        return
    scenarios = [file for path in scenarios for part in sections(path) for file in part.files]
    plugins = with_shipped_plugins(scenarios, plugins)
    with use_plugins(plugins), without_downloads(), reuse_clusters(), rare_collections():
        loaded = _load_all(scenarios, sets, seed)
        if as_json:
            summaries = [_as_data(path, specs) for path, specs in loaded]
            click.echo(json.dumps({'scenarios': summaries}, ensure_ascii=False))
        else:
            for path, specs in loaded:
                _show(path, specs)


def _load_all(
    paths: Iterable[Path], sets: Sequence[str], seed: int | None
) -> list[tuple[Path, list[RunSpec]]]:
    """Load the scenarios in the given files.

    If any are invalid, raise a single `ScenarioError` that lists all problems.
    """
    from bosphorus.simulator.diagnostics.errors import Problem, ScenarioError
    from bosphorus.simulator.scenario import load

    problems: list[Problem] = []
    loaded = []
    for path in dict.fromkeys(paths):
        try:
            loaded.append((path, load(path, sets=sets, seed=seed)))
        except ScenarioError as error:
            problems.extend(error.problems)
    if problems:
        raise ScenarioError(problems)
    return loaded


def _as_data(path: Path, specs: list[RunSpec]) -> dict[str, Any]:
    """Return a JSON-serializable summary of one scenario file."""
    from bosphorus.simulator.cli.readings import differing
    from bosphorus.simulator.results.assumed import describe_assumed
    from bosphorus.simulator.scenario.reading.run_order import to_run_before
    from bosphorus.simulator.sweep.fit import study_needs

    runs = [_describe_run(spec) for spec in specs]
    host = None
    if needs := study_needs(specs, described=runs):
        host = {'memory': needs.memory, 'disk': needs.disk, 'warnings': [*needs.warnings()]}
    return {
        'file': str(path),
        'compare': _comparison_metric(specs, runs)._asdict(),
        'runs': [{key: run[key] for key in run if key != 'resources'} for run in runs],
        'assumed_network': describe_assumed(spec.assumed for spec in specs),
        'host': host,
        'differences': differing(specs),
        'to_run_before': to_run_before(path, specs),
        'skipped': specs[0].compare.get('skipped', []),
    }


def _describe_run(spec: RunSpec) -> dict[str, Any]:
    from bosphorus.simulator.assembly.predictions import predict_metrics
    from bosphorus.simulator.assembly.run_info import samples_per_round
    from bosphorus.simulator.assembly.setup import build_setup
    from bosphorus.simulator.learning.data.downloads import NotDownloadedError
    from bosphorus.simulator.learning.models import account
    from bosphorus.simulator.scenario.tools.origins import origins
    from bosphorus.simulator.scenario.tools.readings import cluster_reading, data_reading
    from bosphorus.simulator.sweep.resources import run_resources
    from bosphorus.simulator.training.basics.prediction.approximate import approximate_names

    scenario = spec.scenario
    setup = build_setup(scenario)
    try:
        learning = setup.learning
    except NotDownloadedError:
        return _describe_run_without_data(spec)
    info = setup.info
    predictions = predict_metrics(scenario, info)
    resources = run_resources(setup, predictions)
    timeless = scenario.training.properties.timeless
    shown = None if scenario.timing_only else learning
    # With `parallelism`, show the links and devices as they are, GPU by GPU.
    hardware = setup.model_hardware
    world = setup.cluster._replace(network=hardware.network, devices=hardware.devices)
    return {
        'variant': spec.variant,
        'vary': dict(spec.vary),
        'seed': spec.seed,
        'predicted': {key: None if isnan(value) else value for key, value in predictions.items()},
        'approximate': approximate_names(predictions),
        'samples_a_round': samples_per_round(scenario, learning),
        'message_memory': resources.messages,
        'resources': resources,
        'cluster': None
        if timeless
        else cluster_reading(scenario.cluster, world, origins(spec), setup),
        'data': data_reading(shown, scenario.learning.data)
        if shown and scenario.learning
        else None,
        'model': account(shown.model) if shown else None,
        'module_path': _module_path(spec, shown.model) if shown else None,
        'warnings': list(spec.warnings),
    }


def _describe_run_without_data(spec: RunSpec) -> dict[str, Any]:
    """Return a partial summary of a run whose dataset has not been downloaded."""
    from bosphorus.simulator.assembly.cluster import build_cluster_setup
    from bosphorus.simulator.scenario.tools.origins import origins
    from bosphorus.simulator.scenario.tools.readings import cluster_reading

    cluster = spec.scenario.cluster
    return {
        'variant': spec.variant,
        'vary': dict(spec.vary),
        'seed': spec.seed,
        'predicted': {},
        'approximate': [],
        'samples_a_round': 0,
        'message_memory': 0.0,
        'resources': None,
        'cluster': cluster_reading(cluster, build_cluster_setup(cluster, spec.seed), origins(spec)),
        'data': None,
        'model': None,
        'module_path': None,
        'warnings': list(spec.warnings),
    }


def _module_path(spec: RunSpec, model: object) -> str | None:
    """Say which engine trains a user's module, and why."""
    from bosphorus.simulator.learning.torch_backend.detection import is_torch_model

    section = spec.scenario.learning
    if not (section and section.model.is_custom and is_torch_model(model)):
        return None
    from bosphorus.simulator.learning.optimizers.optimizer import is_builtin_update
    from bosphorus.simulator.learning.torch_backend.engines.vmap import VMAP_WORKERS, VmapEngine

    engine, reason, eager_reason = model.engines.most_used()
    library = (
        'in PyTorch' if model.engines.proofs.twin is not engine else 'with the built-in kernels'
    )
    line = f'{model.root} trains {library}, because {reason}; its engine is `{engine.name}`'
    if eager_reason:
        return f'{line}, because {eager_reason}'
    if isinstance(engine, VmapEngine):
        line += (
            f'; `eager` takes over if fewer than {VMAP_WORKERS} workers compute together, or if '
            'they accumulate gradients'
        )
    if not is_builtin_update(section.optimizer().update):
        line += '; `eager` takes over if your optimizer makes local steps or uses the module'
    if spec.scenario.training.is_custom:
        line += '; `eager` takes over if the algorithm passes a `step`'
    return line


def _show_module_paths(runs: Sequence[Mapping[str, Any]]) -> None:
    variants: dict[str, dict[str, None]] = {}
    for run in runs:
        if run['module_path']:
            variants.setdefault(run['module_path'], {})[run['variant']] = None
    for line, names in variants.items():
        click.echo(f'{", ".join(names)}: {line}' if len(variants) > 1 else line)


def _show_skipped(specs: list[RunSpec]) -> None:
    from bosphorus.simulator.signatures.describe import flow

    for cell in specs[0].compare.get('skipped', ()):
        values = ''.join(f', {key} = {flow(value)}' for key, value in cell['vary'].items())
        click.echo(
            f'note: Skipped for too many attackers: {cell["variant"]}{values}. {cell["reason"]}'
        )


def _show(path: Path, specs: list[RunSpec]) -> None:
    from bosphorus.simulator.cli.readings import show_clusters, show_data, show_differences
    from bosphorus.simulator.cli.tables import show_table
    from bosphorus.simulator.results.assumed import describe_assumed
    from bosphorus.simulator.scenario.reading.run_order import to_run_before

    runs = _show_variants(path, specs)
    if len(specs) > 1:
        click.echo(_comparison(specs, runs))
    for note in to_run_before(path, specs):
        click.echo(f'note: {note}')
    if assumed := describe_assumed(spec.assumed for spec in specs):
        click.echo(f'note: Assumed network: {assumed}.')
    _show_skipped(specs)
    show_differences(specs)
    _show_exchanges(specs)
    _show_needs(specs, runs)
    show_clusters(runs)
    show_data(runs)
    models = _models(runs)
    if models:
        heads = ['variant', 'parameters', 'size', 'forward FLOPs per sample', 'trainable layers']
        show_table(heads, models, title='models')
    _show_module_paths(runs)
    _show_warnings(specs, runs)


def _show_needs(specs: Sequence[RunSpec], runs: Sequence[Mapping[str, Any]]) -> None:
    from bosphorus.simulator.sweep.fit import rough_bytes, study_needs

    if (needs := study_needs(specs, described=runs)) is None:
        return
    disk = f', and up to {rough_bytes(needs.disk)} on disk besides traces' if needs.disk else ''
    click.echo(
        f'the study needs about {rough_bytes(needs.memory)} of memory per job{disk}; this machine '
        f'has {needs.describe_machine()}'
    )
    has_torch = any('device_type' in (run['model'] or ()) for run in runs)
    if has_torch or any(spec.scenario.training.is_custom for spec in specs):
        click.echo("only `run --dry-run` counts a module's activations and a plug-in's own state")
    for message in needs.warnings():
        click.echo(f'warning: {message}')


def _show_variants(path: Path, specs: Sequence[RunSpec]) -> list[dict[str, Any]]:
    """Print one row per variant and combination of varied values, and return the runs described.

    A prediction that depends on the seed is shown as a range.
    """
    from bosphorus.simulator.cli.tables import show_table

    by_row: dict[str, list[RunSpec]] = {}
    for spec in specs:
        by_row.setdefault(repr((spec.variant, spec.cell)), []).append(spec)
    groups = [*by_row.values()][:MAX_SHOWN]
    limit = max(MIN_SEEDS, MAX_SHOWN // len(groups))
    described = [[_describe_run(spec) for spec in group[:limit]] for group in groups]
    runs = [run for group in described for run in group]
    varied = list(dict.fromkeys(key for group in groups for key in group[0].cell))
    predicted_keys = list(dict.fromkeys(key for run in runs for key in run['predicted']))
    rows = [
        [
            group[0].variant,
            _seeds([spec.seed for spec in group]),
            *(_text(group[0].cell.get(key, '')) for key in varied),
            *(_prediction(seed_runs, key) for key in predicted_keys),
        ]
        for group, seed_runs in zip(groups, described, strict=True)
    ]
    seeds = 'seeds' if len(specs) > len(by_row) else 'seed'
    heads = ['variant', seeds, *varied, *(f'predicted {_heading(key)}' for key in predicted_keys)]
    title = f'{path}: {len(specs)} run{"s" if len(specs) > 1 else ""} of {specs[0].scenario.name}'
    show_table(heads, rows, title=title)
    if len(by_row) > MAX_SHOWN:
        click.echo(f'... and {len(by_row) - MAX_SHOWN} more')
    if predicted_keys and any(len(group) > limit for group in groups):
        click.echo(f'predictions are for the first {limit} seeds')
    if any(run['approximate'] for run in runs):
        click.echo('~ marks an approximate prediction')
    if 'least_memory' in predicted_keys:
        click.echo(
            'least memory is a lower bound on the peak memory per device; the placement may '
            'need more'
        )
    return runs


def _seeds(seeds: Sequence[int]) -> str:
    """List the seeds, or give their range if more than three are consecutive."""
    if len(seeds) > 3 and list(seeds) == list(range(seeds[0], seeds[0] + len(seeds))):
        return f'{seeds[0]} to {seeds[-1]}'
    return ', '.join(map(str, seeds))


def _show_exchanges(specs: Sequence[RunSpec]) -> None:
    """Print the compressors and `exchange` mode of each variant that uses compressed all-reduce."""
    from bosphorus.simulator.cli.tables import show_table

    rows: dict[tuple[str, ...], None] = {}
    for spec in specs:
        options = spec.scenario.training.options
        if options.get('compression') and 'exchange' in options:
            stages = ' + '.join(stage.name for stage in options['compression'])
            rows[spec.variant, stages, options['exchange']] = None
    if rows:
        heads = ['variant', 'compression', 'exchange']
        show_table(heads, [list(row) for row in rows], title='compressed all-reduce')


def _show_warnings(specs: Sequence[RunSpec], runs: Sequence[Mapping[str, Any]]) -> None:
    """Print each distinct warning, except those already shown as notes below a table."""
    from bosphorus.simulator.diagnostics.study import StudyWarnings

    readings = [run[key] for run in runs for key in ('cluster', 'data') if run[key]]
    notes = {note for reading in readings for note in reading['notes']}
    selection = StudyWarnings((spec.variant, spec.resolved, spec.warnings) for spec in specs)
    for message in dict.fromkeys(
        text for spec in specs for text in selection.relevant(spec.warnings)
    ):
        if message not in notes:
            click.echo(f'warning: {selection.with_variants(message)}')


def _comparison_metric(specs: Sequence[RunSpec], runs: Sequence[Mapping[str, Any]]) -> Default:
    """Return the metric that the report will use to compare runs, and why it was chosen."""
    from bosphorus.simulator.assembly.setup import scored_by
    from bosphorus.simulator.results.measures import Default, default_measure, is_attack_key
    from bosphorus.simulator.scenario.reading.comparison import declared_metrics
    from bosphorus.simulator.scenario.tools.differences import differences
    from bosphorus.simulator.scenario.tools.origins import comparison_origin

    if by := specs[0].compare.get('by'):
        return Default(by, comparison_origin(specs[0]))
    varied = {spec.standard_keys.get(key, key) for spec in specs for key in spec.vary}
    by_variant = differences({spec.variant: spec.resolved for spec in specs})
    if all(map(is_attack_key, keys := by_variant[specs[0].variant])):
        varied.update(keys)
    scored = scored_by(specs[0].scenario)
    even = len({run['samples_a_round'] for run in runs}) == 1
    resolved = [spec.resolved for spec in specs]
    default = default_measure(resolved, scored, varied, even=even, declared=declared_metrics(specs))
    if default.by != f'final_{scored}':
        return default
    timed = 'time_per_round' if even else 'time_per_epoch'
    return default._replace(why=f'{default.why}; {timed} if only the times differ')


def _comparison(specs: Sequence[RunSpec], runs: Sequence[Mapping[str, Any]]) -> str:
    """Return a one-line description of the metric used to compare runs."""
    from bosphorus.simulator.results.measures import SEEDS, measure_of, target_of
    from bosphorus.simulator.scenario.reading.comparison import direction_of

    by, why = _comparison_metric(specs, runs)
    target = next(filter(None, (target_of(spec.resolved) for spec in specs)), None)
    title = measure_of(by).title.replace('{target}', str(target))
    if {run['data']['test'] for run in runs if run['data']} == {0}:  # there is no test split
        title = title.replace('test ', 'training ')
    directions = (direction_of(spec.scenario, by) for spec in specs)
    declared = (direction for direction in directions if direction != 'neither')
    best = specs[0].compare.get('best') or next(declared, 'neither')
    summary = f'compared by {by}: {title}, {best} is best ({why})'
    seeds = len({spec.seed for spec in specs})
    caveat = f'; a significance test requires {SEEDS} seeds unless the results are deterministic'
    return summary + caveat * (seeds < SEEDS)


def _models(runs: Sequence[dict[str, Any]]) -> list[list[str]]:
    """Return one table row per distinct model, with its parameter count, size, FLOPs and layers."""
    from bosphorus.simulator.cli.readings import distinct
    from bosphorus.simulator.units import FlopCount, format_bytes, format_quantity

    return [
        [
            variant,
            f'{model["parameters"]:,}',
            format_bytes(model['bytes']),
            format_quantity(model['flops'], FlopCount, digits=4),
            _layers(model['layers']),
        ]
        for variant, model in distinct(runs, 'model')
    ]


def _layers(layers: Sequence[dict[str, Any]]) -> str:
    from bosphorus.simulator.units import FlopCount, format_quantity

    labels = [
        f'{layer["name"]} {layer["parameters"]:,} '
        f'({format_quantity(layer["flops"], FlopCount, digits=3)})'
        for layer in layers
        if layer['parameters']
    ]
    more = len(labels) - MAX_LAYERS
    return ', '.join(labels[:MAX_LAYERS]) + (f' and {more} more' if more > 0 else '')


def _heading(key: str) -> str:
    if key == 'peak_memory':
        return 'peak memory per device'
    return key.removesuffix('_seconds').replace('_', ' ') + (' time' * key.endswith('_seconds'))


def _prediction(runs: Sequence[Mapping[str, Any]], key: str) -> str:
    """Format the prediction *key* of runs that differ only in their seed."""
    values = sorted(value for run in runs if (value := run['predicted'].get(key)) is not None)
    ends = dict.fromkeys(_format_metric(key, value) for value in values[:1] + values[-1:])
    return '~' * any(key in run['approximate'] for run in runs) + ' to '.join(ends)


def _format_metric(key: str, value: float) -> str:
    from bosphorus.simulator.units import Seconds, format_bytes, format_quantity

    if key.endswith('seconds'):
        return format_quantity(value, Seconds, digits=6)
    if 'bytes' in key or key.endswith('_memory'):
        return format_bytes(value)
    return f'{value:,.0f}' if value == round(value) else f'{value:.4g}'


def _text(value: object) -> str:
    import json

    from bosphorus.simulator.signatures.describe import shorten_tables

    value = shorten_tables(value)
    return value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)
