"""Simulate the quickstart as it was trained over real TCP, and print the errors: `make validate`.

The simulation gets the goodput and the latency of a ping-pong. Nothing is fitted to the runs.
"""

from pathlib import Path

import click
import pandas as pd

from tests.validation.programs import simulated
from tests.validation.real_quickstart import settings

FOLDER = Path(__file__).with_name('real_quickstart')
MEASURED = FOLDER / 'measured.csv'
SEEDS = range(1, 21)
KEY = ['setting', 'variant']
METRICS = ['seconds_per_round', 'bytes_per_round', 'time_to_target']
LABELS = {
    'server': 'parameter server',
    'ring': 'ring all-reduce',
    'gossip': 'gossip',
    'async_server': 'asynchronous server',
    'multi_krum': 'Multi-Krum under attack',
}
STRAGGLERS = {
    'none': 'none',
    'slow_worker': {'slow_nodes': {'nodes': [0], 'factor': settings.SLOW_FACTOR}},
    'exponential': {'exponential': {'mean': 1.0}},
}
ROBUST = {'sync': {'backup': {'wait_for': settings.QUORUM}}, 'aggregation': 'multi_krum'}
ATTACK = {'sign_flip': {'factor': settings.FLIP_FACTOR}}
VARIANTS = {
    'server': {'training': {'parameter_server': {'sync': 'bsp', 'aggregation': 'mean'}}},
    'ring': {'training': {'all_reduce': {'algorithm': 'ring'}}},
    'gossip': {'training': {'gossip': {'protocol': 'pairwise'}}},
    'async_server': {'training': {'parameter_server': {'sync': {'asp': {'damped': True}}}}},
    'multi_krum': {
        'training': {'parameter_server': ROBUST},
        'adversary': {'workers': {'nodes': settings.ATTACKERS, 'attack': ATTACK}},
    },
}


def scenario_of(name, variant, *, stated=True):
    """Return the scenario of a variant in the setting *name*, on the links of `control.csv`.

    A *stated* network has the measured goodput and the ideal transport. Otherwise it has the
    nominal rate and the default, which is TCP.
    """
    setting = settings.SETTINGS[name]
    [control] = pd.read_csv(FOLDER / 'control.csv').itertuples()
    mbps = control.goodput_mbps if stated else settings.LINK_MBPS / settings.DILATION
    link = {'bandwidth': f'{mbps} Mb/s', 'latency': f'{control.latency_ms / 2} ms'}
    return {
        'stop': {'rounds': setting.rounds[variant]},
        'cluster': {
            'topology': {'star': {'workers': settings.WORKERS, 'servers': 1}},
            'link': link,
            **({'transport': 'ideal'} if stated else {}),
            'device': {'speed': f'{setting.gflops / settings.DILATION} Gflop/s'},
            'stragglers': STRAGGLERS[setting.stragglers],
        },
        'learning': {
            'data': 'digits',
            'partition': {'shards': {'per_worker': setting.shards}} if setting.shards else 'iid',
            'model': {'mlp': {'hidden': [64]}},
            'batch_size': settings.BATCH_SIZE,
            'optimizer': {'sgd': {'lr': setting.lr}},
        },
        'evaluate': {'every': '1 rounds', 'target': settings.TARGET},
        **VARIANTS[variant],
    }


def predict(name, variant, seeds=SEEDS, **options):
    """Return one simulated row per seed."""
    with simulated(scenario_of(name, variant, **options) | {'vary': {'seed': seeds}}) as results:
        totals = results.totals()
    rows = totals.assign(
        setting=name,
        variant=variant,
        seconds_per_round=totals['simulated_seconds'] / totals['rounds'],
        bytes_per_round=totals['bytes'] / totals['rounds'],
    )
    return rows.reindex(columns=[*KEY, 'seed', *METRICS])


def read_measured(table=MEASURED):
    """Return the runs of a table that are neither discarded nor controls."""
    runs = pd.read_csv(table).query(f'discarded == 0 and dilation == {settings.DILATION}')
    return runs[runs['change'].isna()]


def read_predicted():
    """Return the predictions that were stored before the measurement."""
    return pd.read_csv(FOLDER / 'predicted.csv')


def read_mean_curves():
    """Return the mean time and accuracy per round: as measured, and as predicted beforehand."""
    kept = read_measured()[[*KEY, 'seed', 'attempt']]
    measured = pd.read_csv(FOLDER / 'measured_points.csv').merge(kept)
    predicted = pd.read_csv(FOLDER / 'predicted_points.csv')
    return [
        points.groupby([*KEY, 'round'])[['seconds', 'accuracy']].mean()
        for points in (measured, predicted)
    ]


def compare(measured, predicted):
    """Return the `measured` and `predicted` means of each metric, and the `error` in percent."""
    real = measured.groupby(KEY)[METRICS].mean()
    real = real.sort_values(['setting', 'time_to_target'], ascending=[False, True])
    means = predicted.groupby(KEY)[METRICS].mean().loc[real.index]
    columns = {'measured': real, 'predicted': means, 'error': 100 * (means / real - 1)}
    return pd.concat(columns, axis=1)


def format_table(rows):
    lines = [
        '| Setting | Variant | Round time | Predicted | Error | Time to 90 % | Predicted | Error |',
        '|---|---|--:|--:|--:|--:|--:|--:|',
    ]
    for (setting, variant), row in rows.iterrows():
        cells = [setting.replace('_', '-'), LABELS[variant]]
        for metric, digits in ('seconds_per_round', 3), ('time_to_target', 2):
            cells += [f'{row[source, metric]:.{digits}f} s' for source in ('measured', 'predicted')]
            cells.append(f'{row["error", metric]:+.1f} %')
        lines.append(f'| {" | ".join(cells)} |')
    return '\n'.join(lines)


def summarize(rows):
    """Return a sentence on the winners, and one on the errors of each metric."""
    times = rows.xs('time_to_target', axis=1, level=1).dropna()
    winners = times.groupby('setting').idxmin()
    right = (winners['measured'] == winners['predicted']).sum()
    sentences = [f'The predicted winner is right in {right} of {len(winners)} settings.']
    names = 'time per round', 'traffic per round', 'time to 90 % accuracy'
    for metric, name in zip(METRICS, names, strict=True):
        median, worst = rows['error', metric].abs().quantile([0.5, 1])
        sentences.append(f'The {name} has a median error of {median:.1f} % (worst {worst:.1f} %).')
    return sentences


@click.command()
@click.argument('table', type=click.Path(exists=True, dir_okay=False), default=MEASURED)
def main(table):
    """Compare the simulation with the runs in TABLE, by default the shipped ones."""
    measured = read_measured(table)
    if measured.empty:
        raise click.BadParameter(f'{table} has only discarded runs and controls.')
    for title, stated in ('At the defaults', False), ('With the measured goodput', True):
        predicted = pd.concat(predict(*key, stated=stated) for key, _ in measured.groupby(KEY))
        rows = compare(measured, predicted)
        click.echo('\n'.join([f'{title}:', format_table(rows), *summarize(rows)]))
        for source, runs in ('real', measured), ('simulated', predicted):
            if missed := runs['time_to_target'].isna().sum():
                click.echo(f'The times leave out {missed} {source} runs that missed the target.')


if __name__ == '__main__':
    main()
