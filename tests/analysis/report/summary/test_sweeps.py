"""A sweep is answered along its key, hides no loss of accuracy, and credits no idle setting."""

import re

import pytest

import bosphorus
from analysis.report.render.page import brief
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


def test_the_default_is_the_change_from_the_first_value_and_the_leader(make_study, tmp_path):
    results = sweep((2, 4, 8), ring=(1, 2, 3), star=(2, 3, 5), tree=(3, 5, 9))
    compare = {'by': 'time_to_target', 'baseline': 2}
    explicit = text_of(make_study(results, vary=WORKERS, compare=compare, folder=tmp_path / 'set'))
    assert explicit.endswith(
        'rose from 1 s to 3 s with ring, from 2 s to 5 s with star and from 3 s to 9 s with tree.'
    )
    default = text_of(make_study(results, vary=WORKERS))
    assert default == explicit
    assert default.startswith('Ring led at every number of workers. ')


def test_the_ends_of_a_sweep_do_not_hide_an_optimum(make_study):
    results = sweep((2, 4, 8), ring=(3, 1, 3), tree=(6, 2, 6))
    text = text_of(make_study(results, by='time_per_call', vary=WORKERS))
    assert re.search(r'ring \(minimum: 1 s at 4\).* tree \(minimum: 2 s at 4\)', text)


@pytest.mark.parametrize('lone', [0.5, 0.7])
def test_a_variant_at_a_single_value_stands_beside_the_trend(make_study, lone):
    results = {('FedAvg', 1): [0.6], ('FedAvg', 4): [0.9], ('FedSGD', 1): [lone]}
    study = make_study(results, by='final_accuracy', vary='training.all_reduce.local_steps')
    assert f'0.900 at 4 with FedAvg and was {lone}00 at 1 local step with FedSGD' in text_of(study)


@pytest.mark.parametrize('values', [(0, 1, 2), ('none', 'alie', 'mimic')])
@pytest.mark.parametrize('krum', [(0.8, 0.8, 0.3), (0.8, 0.3, 0.8), (0.99, 0.8, 0.3)])
@pytest.mark.parametrize(
    'rival', [(0.9, 0.9, 0.9), (0.7, 0.7, 0.7), (0.95, 0.8, 0.8), (0.8, 0.2, 0.2), (0.9, 0.9, None)]
)
def test_no_answer_omits_a_variant_that_loses_most_of_its_accuracy(make_study, values, krum, rival):
    results = sweep(values, median=(0.9, 0.9, 0.9), mean=rival, krum=krum)
    key = f'adversary.workers.{"attack" if values[0] else "count"}'
    text = text_of(make_study(results, by='final_accuracy', vary=key))
    assert 'krum' in text.lower()
    assert '0.300' in text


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
    assert re.search('Krum reached only 0.300|0.300 (for|with) krum', text)


def test_a_loss_is_named_without_a_sweep(make_study):
    study = make_study({'median': [0.9], 'mean': [0.8], 'krum': [0.3]}, by='final_accuracy')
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
    lowest = min(run.summary['test_accuracy'] for run in results.runs)
    assert f'reached an accuracy of only {lowest:.3f}' in results.headline


def test_a_small_loss_gets_no_clause_of_its_own(make_study):
    results = sweep((2, 8), median=(0.9, 0.8), mean=(0.8, 0.9), krum=(0.7, 0.5))
    assert 'reached only' not in text_of(make_study(results, by='final_accuracy', vary=WORKERS))


def test_an_optimum_gets_a_caveat_on_its_runner_up_and_a_trend_does_not(make_study, tmp_path):
    for line, is_optimum in (((9, 1, 1.01, 3), True), ((9, 3, 1.01, 1), False)):
        results = sweep((1, 2, 4, 8), **{'': line})
        text = text_of(make_study(results, vary=WORKERS, folder=tmp_path / str(is_optimum)))
        assert ('The lead of 2 over 4' in text) == ('is close' in text) == is_optimum


@pytest.mark.parametrize('order', [1, -1])
def test_a_grid_credits_the_servers_if_workers_alone_do_not_help(tmp_path, order):
    vary = dict([(WORKERS, [2, 8]), (SERVERS, [1, 4])][::order])
    screen = screen_of(SERVER_BOUND | {'vary': vary}, tmp_path)
    assert screen.startswith('At 2 and 8 workers' if order == 1 else 'At 1 and 4 servers')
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
