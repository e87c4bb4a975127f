"""`--tune` and `tune=True` on real runs, and what reports say with and without them."""

import json
import re
from functools import partial
from typing import Annotated

import numpy as np
import pandas as pd
import pytest
from annotated_types import Le
from click.testing import CliRunner
from ruamel.yaml import YAML

import bosphorus
from bosphorus.simulator.cli import main
from bosphorus.simulator.learning.optimizers.descent import sgd as builtin_sgd
from bosphorus.simulator.sweep.rates.walk import RateSearch
from tests.simulator.sweep.test_rate_walk import BASE, LR, merged, sgd

pytestmark = pytest.mark.slow

STUDY = merged(BASE, {'name': 'study', 'stop': {'rounds': 12}})
SYNC = {name: {'training': {'parameter_server': {'sync': name.lower()}}} for name in ('BSP', 'ASP')}
HINT = 'run with --tune'


@pytest.fixture
def run(tmp_path):
    def run_study(changes, **options):
        return bosphorus.run(merged(STUDY, changes), out=tmp_path, **options)

    return run_study


@pytest.fixture
def few_seeds(monkeypatch):
    """Shorten the search, for tests that do not depend on the quality of its choice."""
    monkeypatch.setattr(
        'bosphorus.simulator.sweep.rates.setup.RateSearch', partial(RateSearch, seeds=1)
    )
    monkeypatch.setattr('bosphorus.simulator.sweep.search.EXTRA_SEEDS', 1)


def text_of(results):
    return ' '.join(repr(results).split())


def trials_in(folder):
    trials = pd.read_csv(folder / 'study' / 'search.csv')
    return trials.rename(columns=lambda name: 'lr' if name.startswith('set.') else name)


def chosen_in(folder):
    return trials_in(folder).query('kept').set_index('variant')['lr'].to_dict()


@pytest.mark.parametrize('start', [1 / 32, 16])
def test_least_squares_gets_the_inverse_of_its_curvature(start, run, tmp_path, rng):
    """White inputs give half the squared error the identity as its Hessian."""
    inputs = rng.normal(size=(4000, 3))
    learning = {'data': (inputs, inputs @ np.array([1.5, -2, 3])), 'batch_size': 512}
    run(merged(sgd(start), {'learning': learning, 'stop': {'rounds': 2}}), tune=True)
    assert chosen_in(tmp_path) == {'base': 1}


def test_distant_starts_agree_with_a_full_grid_for_a_network_with_a_schedule(run, tmp_path):
    changes = {
        'learning': {'model': 'mlp', 'lr_schedule': {'cosine': {'rounds': 12}}},
        'compare': {'by': 'test_accuracy'},
    }
    run({**changes, 'search': {'over': {LR: [0.025 * 2**k for k in range(10)]}, 'rungs': 1}})
    best = chosen_in(tmp_path)
    for factor in (1 / 32, 16):
        run(merged(changes, sgd(factor * best['base'])), tune=True)
        assert chosen_in(tmp_path) == best


def test_a_good_rate_stays_although_its_double_wins_two_of_three_seeds(run, tmp_path):
    """On 16 other seeds, a learning rate of 1 takes 1.2 times as long."""
    changes = {
        'stop': {'rounds': 80, 'accuracy': 0.9},
        'cluster': {
            'link': {'bandwidth': '1 Gb/s', 'latency': '50 us'},
            'device': {'speed': '100 Mflop/s'},
            'stragglers': {'lognormal': {'sigma': 0.7}},
        },
    }
    run(changes | SYNC['ASP'] | sgd(0.5), tune=True)
    assert chosen_in(tmp_path) == {'base': 0.5}


def test_the_command_shows_the_rates_and_their_trials(tmp_path):
    file = tmp_path / 'study.yaml'
    file.write_text(
        json.dumps({**merged(STUDY, sgd(0.4)), 'variants': SYNC, 'evaluate': {'target': 0.7}})
    )
    command = ['run', str(file), '--out', str(tmp_path), '--jobs', '1']
    assert CliRunner().invoke(main, [*command, '--no-report']).exit_code == 0
    output = CliRunner().invoke(main, [*command, '--tune']).output
    rates = chosen_in(tmp_path)
    assert rates['ASP'] < rates['BSP']  # it takes four steps per round
    for variant, rate in rates.items():
        assert f'{variant}: {{learning: {{optimizer: {{sgd: {{lr: {rate}}}}}}}}}' in output
        assert any({variant, str(rate)} <= {*line.split()} for line in output.splitlines())
    page = (tmp_path / 'study' / 'report.html').read_text(encoding='utf-8')
    assert all(f'{variant}: chose {rate}' in page for variant, rate in rates.items())
    assert '<code>--tune' not in page
    assert 'random search' not in page
    assert '3 to 6 separate seeds' in page
    assert 'Confidence intervals hold for the chosen learning rates' in page


@pytest.mark.parametrize(
    ('variants', 'vary'),
    [
        (SYNC, {'learning.batch_size': [1, 64]}),
        (None, {'learning.batch_size': [1, 64]}),
        (SYNC, {'learning.batch_size': [1, 64], 'adversary.workers.attack': ['none', 'sign_flip']}),
    ],
)
@pytest.mark.usefixtures('few_seeds')
def test_rates_that_are_fixed_per_condition_give_the_same_answer(variants, vary, run, capsys):
    changes = {**sgd(0.4), 'variants': variants, 'stop': {'rounds': 4}}
    if len(vary) > 1:
        changes['adversary'] = {'workers': {'count': 1}}
    headline = run({**changes, 'vary': vary}, tune=True).headline
    [printed] = re.findall(r'^vary:\n(?: .*\n)+', capsys.readouterr().err, re.MULTILINE)
    assert run(changes | YAML(typ='safe').load(printed)).headline == headline


@pytest.mark.usefixtures('few_seeds', 'no_figures')
def test_the_command_without_shards_reuses_their_runs_and_prints_the_yaml(tmp_path):
    file = tmp_path / 'study.yaml'
    file.write_text(
        json.dumps(merged(STUDY, {**sgd(0.4), 'variants': SYNC, 'stop': {'rounds': 4}}))
    )
    command = ['run', str(file), '--out', str(tmp_path), '--jobs', '1', '--tune']

    def summaries():
        return {path: path.stat().st_mtime_ns for path in tmp_path.rglob('summary.json')}

    for shard in ('1/2', '2/2'):
        assert 'without --shard' in CliRunner().invoke(main, [*command, '--shard', shard]).output
    stored = summaries()
    output = CliRunner().invoke(main, [*command, '--no-report']).output
    assert summaries() == stored
    assert f'optimizer: {{sgd: {{lr: {chosen_in(tmp_path)["ASP"]}}}}}' in output


@pytest.mark.usefixtures('few_seeds')
def test_the_table_states_that_its_intervals_hold_for_the_chosen_rates(run):
    changes = {**sgd(0.8), 'variants': SYNC, 'stop': {'rounds': 2}}
    sentence = 'Intervals hold for the chosen learning rates.'
    assert sentence not in text_of(run(changes, tune=True))  # one seed gives no interval
    assert sentence in text_of(run(changes | {'vary': {'seed': [1, 2, 3, 4, 5]}}, tune=True))


@pytest.mark.usefixtures('few_seeds')
def test_a_control_has_the_tuned_rate_of_its_variant(run):
    """The study's own run without attackers is tuned to another rate, so it is no control."""
    changes = {
        **sgd(0.4),
        'stop': {'rounds': 3},
        'adversary': {'workers': {'attack': {'sign_flip': {'factor': 10}}}},
        'vary': {'adversary.workers.count': [0, 1]},
    }
    assert '--what-if' in text_of(run(changes, tune=True))
    # In this order, because the untuned study stores a control at the attacked variant's rate.
    assert '--what-if' not in text_of(run(changes))


@pytest.mark.usefixtures('few_seeds')
def test_a_what_if_run_has_the_tuned_rate_of_its_variant(run, tmp_path):
    changes = {**sgd(0.2), 'adversary': {'workers': {'count': 1, 'attack': 'zero'}}}
    control = run(changes, tune=True, what_if=True).what_if()['value'].item()
    rate = chosen_in(tmp_path)['base']
    assert rate != 0.2
    assert control == run(sgd(rate)).totals()['test_accuracy'].item()


@pytest.mark.usefixtures('few_seeds')
def test_only_the_compared_runs_print_their_warnings(run, capsys):
    run(
        {
            **sgd(1),
            'adversary': {'workers': {'count': 1, 'attack': {'ipm_optimized': {'evaluations': 9}}}},
        },
        tune=True,
    )
    assert capsys.readouterr().err.count('powers of 2') == 1


@pytest.mark.usefixtures('few_seeds')
def test_a_mean_that_every_rate_fails_keeps_its_rate(run, tmp_path):
    changes = {'adversary': {'workers': {'count': 1, 'attack': {'sign_flip': {'factor': 10}}}}}
    changes['stop'] = {'rounds': 3}
    with pytest.warns(bosphorus.BosphorusWarning, match='found no best learning rate'):
        results = run(changes, tune=True, progress=False)
    assert chosen_in(tmp_path) == {'base': 0.1}
    assert 'kept the given one' in text_of(results)
    assert 'kept the given one' not in text_of(run(changes))  # although it reuses that run


@pytest.mark.usefixtures('few_seeds')
def test_a_plugin_optimizer_is_tuned_within_its_range(run, tmp_path):
    def bounded(*, lr: Annotated[float, Le(0.5)] = 0.1):
        return builtin_sgd(lr=lr)

    run({'learning': {'optimizer': bounded}}, tune=True)
    assert chosen_in(tmp_path) == {'base': 0.4}


@pytest.mark.torch
@pytest.mark.usefixtures('few_seeds')
def test_a_pytorch_optimizer_is_tuned_for_a_metric_of_the_module(run, tmp_path):
    import torch

    torch.manual_seed(0)
    model = bosphorus.Trainable(
        torch.nn.Sequential(torch.nn.Flatten(), torch.nn.Linear(64, 10)),
        metrics={'hits': lambda outputs, labels: (outputs.argmax(1) == labels).float().mean()},
    )
    overrides = {'learning.model': model, 'learning.optimizer': {torch.optim.Adam: {'lr': 0.02}}}
    run(
        {'compare': {'by': 'hits', 'best': 'highest'}, 'stop': {'rounds': 5}},
        overrides=overrides,
        tune=True,
    )
    trials = trials_in(tmp_path)
    assert trials.query('kept')['hits'].item() == trials['hits'].max() > trials['hits'].min()


@pytest.mark.parametrize(
    ('changes', 'is_offered'),
    [
        ({}, True),
        ({'compare': {'by': 'test_loss'}}, True),
        ({'compare': {'by': 'time_per_round'}}, False),
        ({'variants': {'server': {}, 'ring': {'training': 'all_reduce'}}}, False),
        ({'variants': {'slow': {}, 'fast': sgd(0.4)}}, False),
        ({'variants': None}, False),
        ({'vary': {LR: [0.1, 0.2]}}, False),
        ({'search': {'over': {'learning.batch_size': [8, 32]}, 'seeds': 1}}, False),
    ],
)
def test_the_flag_is_offered_where_it_can_change_the_comparison(changes, is_offered, run):
    text = text_of(run({'variants': SYNC, 'evaluate': {'target': 0.2}, **changes}))
    assert (HINT in text) == ('--tune' in text) == is_offered
    assert not (is_offered and 'traffic or latency' in text)


def test_the_caveat_on_step_sizes_precedes_that_on_the_average_model(run):
    changes = {
        'stop': {'rounds': 70, 'accuracy': 0.85},
        'cluster': {
            'topology': {'star': {'workers': 8}},
            'link': {'latency': '10 us'},
            'device': {'speed': '1 Gflop/s'},
        },
        'learning': {'model': {'mlp': {'hidden': [64]}}, 'optimizer': {'sgd': {'lr': 0.2}}},
        'variants': {
            'SSP': {'training': {'parameter_server': {'sync': {'ssp': {'staleness': 3}}}}},
            'ASP': SYNC['ASP'],
            'gossip': {'training': {'gossip': {'protocol': 'pairwise'}}},
        },
        'vary': {'cluster.stragglers.lognormal.sigma': [0, 1.5], 'seed': [1]},
    }
    caveat = r'Caveat: ASP has \S+ times the step size of \w+; tune the learning rates with --tune'
    assert re.search(caveat, text_of(run(changes)))


def test_the_tuning_advice_works_for_a_learning_rate_sweep(run):
    modes = {'training.parameter_server.sync': ['bsp', 'asp']}
    study = {'training': 'parameter_server', 'vary': modes}
    text = text_of(run(study | {'vary': modes | {LR: [0.05, 0.1]}}))
    advice = re.search(r'rates with (search: .*}), and remove the learning rate from vary', text)
    search = merged(YAML(typ='safe').load(advice[1]), {'search': {'seeds': 1}})
    followed = run(study | search)
    assert len(followed.runs) == 2
    assert 'step size' not in text_of(followed)
