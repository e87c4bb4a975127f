"""A sweep is answered along its key, hides no loss of accuracy, and credits no idle setting."""

import re

import pytest

import bosphorus
from bosphorus.analysis.report.render.page import brief
from tests.analysis.report.sentences import text_of
from tests.analysis.report.summary.test_headline import LUCK, WORKERS, bold_rows, sweep, times

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning')]

SERVERS = 'cluster.topology.star.servers'
SERVER_BOUND = {
    'stop': {'rounds': 3},
    'cluster': {
        'topology': {'star': {'workers': 2, 'servers': 1}},
        'link': {'bandwidth': '1 Gb/s'},
        'device': {'samples_per_second': 500},
    },
    'learning': {'simulate_as': 'resnet50', 'batch_size': 32},
    'training': 'parameter_server',
}


def screen_of(scenario, folder):
    return ' '.join(repr(bosphorus.run(scenario, out=folder, progress=False, jobs=1)).split())


@pytest.mark.parametrize('lone', [0.5, 0.7])
def test_a_variant_at_a_single_value_is_compared_there(make_study, lone):
    results = {('FedAvg', 1): [0.6], ('FedAvg', 4): [0.9], ('FedSGD', 1): [lone]}
    study = make_study(results, by='final_accuracy', vary='training.all_reduce.local_steps')
    assert re.search(f'at 1 local step: .*{lone}00 for FedSGD', text_of(study))


@pytest.mark.parametrize('values', [(0, 1, 2), ('none', 'alie', 'mimic')])
@pytest.mark.parametrize('krum', [(0.8, 0.8, 0.3), (0.8, 0.3, 0.8), (0.99, 0.8, 0.3)])
@pytest.mark.parametrize(
    'rival', [(0.9, 0.9, 0.9), (0.7, 0.7, 0.7), (0.95, 0.8, 0.8), (0.8, 0.2, 0.2), (0.9, 0.9, None)]
)
def test_no_answer_omits_a_variant_that_loses_most_of_its_accuracy(make_study, values, krum, rival):
    results = sweep(values, median=(0.9, 0.9, 0.9), mean=rival, krum=krum)
    key = f'adversary.workers.{"attack" if values[0] else "count"}'
    text = text_of(make_study(results, by='final_accuracy', vary=key))
    assert re.search('0.300 for krum|for krum: .*0.300|[Kk]rum[^.]* fell far behind', text)


@pytest.mark.parametrize('by', ['final_accuracy', 'worst_accuracy'])
@pytest.mark.parametrize(
    'lines',
    [
        {'median': (0.9, 0.8), 'mean': (0.8, 0.9), 'krum': (0.35, 0.3)},
        {'median': (0.9, 0.9), 'mean': (0.9, 0.8), 'krum': (0.9, 0.3)},
        {'median': (0.9, 0.4), 'mean': (0.9, 0.2), 'krum': (0.9, 0.3)},
    ],
    ids=['low throughout', 'one collapses', 'all collapse'],
)
def test_a_loss_is_named_whatever_the_rivals_do(make_study, lines, by):
    results, key = sweep(('alie', 'mimic'), **lines), 'adversary.workers.attack'
    text = text_of(make_study(results, by='final_accuracy', vary=key, compare={'by': by}))
    assert re.search('Krum fell far behind|0.300 (for|with) krum|krum fell far behind', text)


def test_a_loss_is_named_without_a_sweep(make_study):
    results = {'median': [0.9], 'mean': [0.8], 'bulyan': [0.7], 'krum': [0.3]}
    study = make_study(results, by='final_accuracy')
    assert 'Krum reached only 0.300' in text_of(study)


def test_a_sweep_of_speed_gives_a_loss_of_accuracy(tmp_path):
    scenario = {
        'stop': {'epochs': 1},
        'cluster': {'topology': {'star': {'workers': 2}}},
        'learning': {'data': 'digits', 'model': 'linear', 'optimizer': {'sgd': {'lr': 0.3}}},
        'training': 'all_reduce',
        'vary': {'learning.batch_size': [16, 360]},
        'compare': {'by': 'throughput'},
    }
    results = bosphorus.run(scenario, out=tmp_path, progress=False, jobs=1)
    high, low = (run.summary['test_accuracy'] for run in results.runs)
    assert low < high - 0.3
    assert 'fell far behind in accuracy at a batch size of 360' in results.headline


def test_a_small_loss_gets_no_clause_of_its_own(make_study):
    results = sweep((2, 8), median=(0.9, 0.8), mean=(0.8, 0.9), krum=(0.7, 0.5))
    assert 'far behind' not in text_of(make_study(results, by='final_accuracy', vary=WORKERS))


def test_an_optimum_within_the_error_of_times_is_not_called_the_lowest(make_study):
    text = text_of(make_study(sweep((1, 2, 4, 8), **{'': (9, 1, 1.04, 3)}), vary=WORKERS))
    assert text == 'Time to 90 % accuracy was 1 s at 2 workers, versus 9 s at 1.'


@pytest.mark.parametrize('order', [1, -1])
def test_a_grid_credits_the_servers_if_workers_alone_do_not_help(tmp_path, order):
    vary = dict([(WORKERS, [2, 8]), (SERVERS, [1, 4])][::order])
    screen = screen_of(SERVER_BOUND | {'vary': vary}, tmp_path)
    assert re.match('[^.]*with 8 workers: [^,]* with 4 servers, versus [^,]* with 1 server', screen)
    assert re.search("Why: .* because of the bandwidth of the server's link", screen)
    assert 'times the samples' not in screen


def test_the_cause_is_not_about_a_third_variant_that_is_further_behind(tmp_path):
    """By its settings, "no interleaving" lies between the two plans that the answer compares."""
    screen = screen_of('parallelism/llama3_70b', tmp_path)
    assert re.match(r'Best plan .* for interleaved pipeline\.', screen)
    assert re.search('Why: [^.]* with interleaved pipeline than with best plan', screen)


def test_workers_that_only_lengthen_the_round_get_no_credit(tmp_path):
    screen = screen_of(SERVER_BOUND | {'vary': {WORKERS: [2, 8]}}, tmp_path)
    assert re.search(r"4 times the samples but takes (3\.9|4\.0) times as long.*'s link", screen)


@pytest.mark.parametrize('fast', [1.0, 1.0049])  # the second rounds down, and its rival up
@pytest.mark.parametrize(('ratio', 'has_winner'), [(1.0002, False), (1.002, True)])
def test_a_tiny_lead_has_no_winner(make_study, fast, ratio, has_winner):
    study = make_study({'ring': [fast], 'tree': [fast * ratio]}, by='time_per_call', drawn=False)
    assert bool(bold_rows(study)) == ('lead' in text_of(study)) == has_winner
    assert ('about the same' in text_of(study)) != has_winner


def test_a_screen_says_once_that_significance_was_not_tested(make_study):
    results = {(name, n): times(n * len(name), LUCK[:2]) for name in ('a', 'bb') for n in (2, 4)}
    assert (
        len(
            re.findall(
                'not tested|significance test', brief(make_study(results, vary=WORKERS)).text()
            )
        )
        == 1
    )
