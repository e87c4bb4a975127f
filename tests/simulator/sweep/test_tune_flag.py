"""`--tune` and `tune=True` on real runs, and what reports say with and without them."""

import json
import re
from typing import Annotated

import numpy as np
import pandas as pd
import pytest
from annotated_types import Le
from click.testing import CliRunner
from ruamel.yaml import YAML

import bosphorus
from simulator.cli import main
from simulator.learning.optimizers.descent import sgd as builtin_sgd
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


def test_the_command_shows_the_rates_and_their_trials(tmp_path):
    file = tmp_path / 'study.yaml'
    file.write_text(json.dumps({**STUDY, 'variants': SYNC, 'evaluate': {'target': 0.7}}))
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


@pytest.mark.parametrize(
    ('variants', 'vary'),
    [
        (SYNC, {'learning.batch_size': [1, 64]}),
        (None, {'learning.batch_size': [1, 64]}),
        (SYNC, {'learning.batch_size': [1, 64], 'adversary.workers.attack': ['none', 'sign_flip']}),
    ],
)
def test_rates_that_are_fixed_per_condition_give_the_same_answer(variants, vary, run, capsys):
    changes = {**sgd(0.4), 'variants': variants, 'stop': {'rounds': 4}}
    if len(vary) > 1:
        changes['adversary'] = {'workers': {'count': 1}}
    headline = run({**changes, 'vary': vary}, tune=True).headline
    [printed] = re.findall(r'^vary:\n(?: .*\n)+', capsys.readouterr().err, re.MULTILINE)
    assert run(changes | YAML(typ='safe').load(printed)).headline == headline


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


def test_only_the_compared_runs_print_their_warnings(run, capsys):
    run({**sgd(1), 'adversary': {'workers': {'count': 1, 'attack': 'alie'}}}, tune=True)
    assert capsys.readouterr().err.count('The default `z` of ALIE') == 1


def test_a_mean_that_every_rate_fails_keeps_its_rate(run, tmp_path):
    changes = {'adversary': {'workers': {'count': 1, 'attack': {'sign_flip': {'factor': 10}}}}}
    with pytest.warns(bosphorus.BosphorusWarning, match='found no best learning rate'):
        results = run(changes, tune=True, progress=False)
    assert chosen_in(tmp_path) == {'base': 0.1}
    assert 'kept the given one' in text_of(results)
    assert 'kept the given one' not in text_of(run(changes))  # although it reuses that run


def test_a_plugin_optimizer_is_tuned_within_its_range(run, tmp_path):
    def bounded(*, lr: Annotated[float, Le(0.5)] = 0.1):
        return builtin_sgd(lr=lr)

    run({'learning': {'optimizer': bounded}}, tune=True)
    assert chosen_in(tmp_path) == {'base': 0.4}


@pytest.mark.torch
def test_a_pytorch_optimizer_is_tuned_for_a_metric_of_the_module(run, tmp_path):
    import torch

    torch.manual_seed(0)
    model = bosphorus.Trainable(
        torch.nn.Sequential(torch.nn.Flatten(), torch.nn.Linear(64, 10)),
        metrics={'hits': lambda outputs, labels: (outputs.argmax(1) == labels).float().mean()},
    )
    overrides = {'learning.model': model, 'learning.optimizer': {torch.optim.Adam: {'lr': 0.02}}}
    run({'compare': {'by': 'hits'}, 'stop': {'rounds': 5}}, overrides=overrides, tune=True)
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
    followed = run(study | YAML(typ='safe').load(advice[1]))
    assert len(followed.runs) == 2
    assert 'step size' not in text_of(followed)
