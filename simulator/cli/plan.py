"""`bosphorus plan`: rank the parallelism configurations of a scenario by throughput."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from bosphorus.simulator.cli.completion import complete_scenario
from bosphorus.simulator.cli.options import with_plugins, with_sets

if TYPE_CHECKING:
    from bosphorus.simulator.keys.schema import Scenario
    from bosphorus.simulator.training.plans.search import Ranked, SearchResult


COLUMNS = {
    'tensor': 'TP',
    'pipeline': 'PP',
    'data': 'DP',
    'context': 'CP',
    'expert': 'EP',
    'micro_batch_size': 'micro',
    'virtual_stages': 'virtual',
    'zero': 'ZeRO',
    'recompute': 'recompute',
    'order': 'order',
}


@click.command()
@click.argument(
    'file', metavar='SCENARIO', type=click.Path(path_type=Path), shell_complete=complete_scenario
)
@with_sets
@with_plugins
@click.option(
    '--top',
    type=click.IntRange(min=1),
    default=10,
    show_default=True,
    metavar='N',
    help='Number of plans to show.',
)
@click.option('--json', 'as_json', is_flag=True, help='Print the ranking as JSON.')
def plan(
    file: Path, sets: tuple[str, ...], plugins: tuple[Path, ...], top: int, as_json: bool
) -> None:
    """Find the fastest parallelism plans that fit in GPU memory.

    Any `parallelism` keys that are set in the scenario stay fixed, and the command searches over
    the remaining keys. Plans are ranked by throughput in tokens per second. The ranking includes
    communication among the GPUs that share a plan. It excludes stragglers, faults and the
    synchronization between separate GPU groups, as in DiLoCo. The `variants` and `vary` sections
    are ignored. All plans are timed with one software stack, which the printed settings include.

    A plan that uses more than 70% of the memory is marginal. The fastest plan that is not marginal
    is shown as well.
    """
    import json
    from textwrap import fill

    from bosphorus.simulator.assembly.cluster import reuse_clusters
    from bosphorus.simulator.registry.plugins import use_plugins
    from bosphorus.simulator.scenario.tools.planning import best_plans, load_open_scenario

    with use_plugins(plugins), reuse_clusters():
        scenario = load_open_scenario(file, sets)
        result, workers = best_plans(scenario, top)
    rows = [_as_data(ranked, scenario, workers, result) for ranked in result.ranking]
    safe = _as_data(result.safe, scenario, workers, result) if result.safe else None
    counts = {key: getattr(result, key) for key in ('possible', 'fitting', 'simulated')}
    if as_json:
        margins = {
            'best_not_marginal': safe,
            'outside_fit': result.outside_fit,
            'margins': result.margins,
        }
        click.echo(json.dumps({'plans': rows, 'workers': workers, **counts, **margins}))
        return
    gpus = result.ranking[0].plan.gpus
    cluster = f'{gpus} GPUs' if workers == 1 else f'{workers} workers of {gpus} GPUs'
    title = f'{file}: {result.fitting:,} of {result.possible:,} plans for {cluster} fit in memory'
    _show_ranking(rows if safe is None or safe in rows else [*rows, safe], title)
    click.echo(fill(' '.join(result.margins), 100, break_on_hyphens=False) + '\n')
    _show_choice(rows[0], safe)


def _as_data(
    ranked: Ranked, scenario: Scenario, workers: int, result: SearchResult
) -> dict[str, Any]:
    from bosphorus.simulator.scenario.tools.planning import assumed_device

    step, verdict = ranked.step, result.verdicts[ranked.plan]
    settings, device = ranked.plan.settings(workers), assumed_device(scenario)
    if scenario.parallelism and not scenario.parallelism.check_memory:
        settings['check_memory'] = False
    return {
        'cluster': {'device': device} if device else {},
        'parallelism': {key: value for key, value in settings.items() if value not in ((), None)},
        'step_seconds': step.seconds,
        'tokens_per_second': workers * step.tokens_per_second,
        'mfu': step.mfu,
        'peak_memory_bytes': step.memory.total + result.algorithm_state,
        'fits': verdict != 'does not fit',
        'memory_verdict': verdict,
        'step': step.breakdown._asdict(),
        'memory': {**step.memory._asdict(), 'algorithm state': result.algorithm_state},
    }


def _show_ranking(rows: list[dict[str, Any]], title: str) -> None:
    from bosphorus.simulator.cli.tables import show_table
    from bosphorus.simulator.units import format_bytes

    unused = {
        key for key in ('context', 'expert') if all(row['parallelism'][key] == 1 for row in rows)
    }
    columns = {key: title for key, title in COLUMNS.items() if key not in unused}
    cells = [
        [
            *(str(row['parallelism'][key]) for key in columns),
            f'{row["step_seconds"]:.4g} s',
            f'{row["tokens_per_second"]:,.0f}',
            f'{row["mfu"]:.1%}',
            format_bytes(row['peak_memory_bytes']),
            row['memory_verdict'],
        ]
        for row in rows
    ]
    headings = [*columns.values(), 'step', 'tokens/s', 'MFU', 'memory', 'verdict']
    show_table(headings, cells, title=title)


def _show_choice(fastest: dict[str, Any], safe: dict[str, Any] | None) -> None:
    """Print the fastest plan as YAML, after the fastest one that is not marginal if they differ."""
    if safe is None:
        click.echo('No plan fits with a margin. Use more GPUs, or leave more settings unset.\n')
    elif safe != fastest:
        slower = safe['step_seconds'] / fastest['step_seconds'] - 1
        click.echo(f'The fastest plan that is not marginal takes {slower:.1%} longer per step:\n')
        click.echo(_as_yaml(safe))
    click.echo('The fastest plan:\n')
    click.echo(_as_yaml(fastest), nl=False)


def _as_yaml(row: dict[str, Any]) -> str:
    from bosphorus.simulator.scenario.spec import to_yaml

    return to_yaml({key: row[key] for key in ('cluster', 'parallelism') if row[key]})
