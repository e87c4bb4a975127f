"""The controls of an attacked study have the scores of separate runs of the mean."""

from __future__ import annotations

import json
import re
from math import inf

import pytest
from click.testing import CliRunner

import bosphorus
from bosphorus.plugin import algorithm
from bosphorus.simulator.cli import main
from bosphorus.simulator.results.attack_controls import read_controls
from bosphorus.simulator.scenario import load_text
from bosphorus.simulator.scenario.tools.attack_controls import control_runs
from bosphorus.simulator.sweep import attack_controls

pytestmark = [
    pytest.mark.slow,
    pytest.mark.filterwarnings('ignore'),
    pytest.mark.usefixtures('no_figures'),
]

FLIP = {'sign_flip': {'factor': 10}}
OFFER = 'harms the plain mean, run with --what-if'
CAVEAT = 'say little about robustness'
LEARNING = {'data': 'digits', 'model': 'linear', 'optimizer': {'sgd': {'lr': 0.5}}}


def study(attack=FLIP, rules=('median', 'trimmed_mean'), training='parameter_server', **attackers):
    return {
        'name': 'study',
        'stop': {'rounds': 12},
        'cluster': {'topology': {'star': {'workers': 8, 'servers': 1}}},
        'learning': LEARNING,
        'adversary': {'workers': {'count': 2, 'attack': attack, **attackers}},
        'variants': {rule: {'training': {training: {'aggregation': rule}}} for rule in rules},
    }


def late_attack(attack, rule, **validation):
    return study(attack, [rule], 'fedavg', **{'from': '90%'}) | {
        'learning': LEARNING | {'validation': {'fraction': 0.1, **validation}},
        'evaluate': {'every': '2 rounds'},
    }


def run(scenario, **options):
    return bosphorus.run(scenario, jobs=1, progress=False, **options)


def screen(results):
    return ' '.join(repr(results).split())


def score(scenario, key='test_accuracy'):
    return f'{run(scenario, out="reference").runs[0].summary[key]:.3f}'


@pytest.fixture(autouse=True)
def command(tmp_path, monkeypatch):
    """Return a function that calls `bosphorus run`. Its *is_short* replaces the clock."""
    monkeypatch.chdir(tmp_path)

    def invoke(scenario, *flags, is_short=True):
        monkeypatch.setattr(attack_controls, 'SHORT_STUDY_SECONDS', inf if is_short else 0)
        (tmp_path / 'study.yaml').write_text(json.dumps(scenario))
        result = CliRunner().invoke(main, ['run', 'study.yaml', '--jobs', '1', *flags])
        assert result.exit_code == 0, result.output
        return ' '.join(result.output.split())

    return invoke


def extra_runs(text):
    return sum(map(int, re.findall(r'controls: (\d+) extra', text)))


def test_variants_share_two_controls_that_leave_no_run_folders(command, tmp_path):
    text = command(study())
    clean, attacked = (score(study(attack, ['mean'])) for attack in ('none', FLIP))
    line = f'accuracy {clean} without the attack, and under it {attacked}.'
    assert line in text
    assert line in (tmp_path / 'runs/study/report.html').read_text('utf-8')
    assert extra_runs(text) == 2
    assert CAVEAT not in text
    assert '--what-if' not in text
    assert len([*(tmp_path / 'runs').rglob('summary.json')]) == 2
    assert len(bosphorus.load('runs').totals()) == 2

    with_other_rule = command(study(rules=['krum']))
    assert line in with_other_rule
    assert extra_runs(with_other_rule) == 0


@pytest.mark.parametrize(('seeds', 'extra'), [(3, 0), (4, 2)])
def test_a_long_study_gets_at_most_a_quarter_more_runs(command, seeds, extra):
    text = command(study() | {'vary': {'seed': [*range(seeds)]}}, is_short=False)
    assert extra_runs(text) == extra
    assert (OFFER in text) == (not extra)


def test_what_if_adds_the_controls_that_the_command_has_left_out(command):
    assert extra_runs(command(study(), '--no-report')) == 0
    assert OFFER in command(study(), is_short=False)
    text = command(study(), '--what-if', is_short=False)
    assert 'undefended mean' in text
    assert OFFER not in text


def test_python_runs_controls_only_on_request_and_hides_them_from_callbacks():
    plain, with_controls = [], []
    assert OFFER in screen(run(study(), callbacks=[plain.append]))
    results = run(study(), out='other', what_if=True, callbacks=[with_controls.append])
    assert 'undefended mean' in screen(results)
    assert len(with_controls) == len(plain) > 0
    assert len(results.totals()) == 2


def test_runs_of_the_study_are_controls():
    scenario = study(rules=['mean', 'median']) | {'vary': {'adversary.workers.count': [0, 2]}}
    assert f'under it {score(study(rules=["mean"]))}' in screen(run(scenario))


def test_a_default_that_follows_from_the_rule_does_not_split_the_controls(command):
    assert extra_runs(command(study(rules=['mean', 'median'], training='fedavg'))) == 1


def test_a_default_that_is_written_out_gives_the_same_controls():
    scenario = study(rules=['median'], training='fedavg')
    controls = [
        [control.resolved for control in control_runs(*load_text(json.dumps(scenario | changes)))]
        for changes in ({}, {'training': {'fedavg': {'weighting': 'uniform'}}})
    ]
    assert controls[0] == controls[1] != []


def test_a_stored_scenario_gets_the_controls_of_its_run(tmp_path):
    skewed = LEARNING | {'partition': {'dirichlet': {'alpha': 0.1}}}
    scenario = study(rules=['median'], training='fedavg') | {'learning': skewed}
    [folder] = run(scenario, what_if=True, out=tmp_path / 'first').folders
    run(folder / 'scenario.yaml', what_if=True, out=tmp_path / 'again')
    first, again = (read_controls(tmp_path / out / 'study').scores for out in ('first', 'again'))
    assert len(first) == 2
    assert {key: scores['test_loss'] for key, scores in again.items()} == {
        key: scores['test_loss'] for key, scores in first.items()
    }


def test_attacks_share_the_unattacked_mean_and_get_a_table(command, tmp_path):
    attacks = [FLIP, {'alie': {'z': 1.0}}, 'gaussian', 'zero']
    text = command(study(rules=['median']) | {'vary': {'adversary.workers.attack': attacks}})
    assert extra_runs(text) == 5
    scores = sorted(score(study(attack, ['mean'])) for attack in attacks)
    assert re.search(rf'under it from {scores[0]} \(.+\) to {scores[-1]} \(', text)
    assert CAVEAT not in text
    page = (tmp_path / 'runs/study/report.html').read_text('utf-8')
    table = page.partition('Accuracy under the attack')[2].partition('</table>')[0]
    assert all(value in table for value in scores)


@pytest.mark.parametrize(
    ('training', 'mean', 'attackers'),
    [('gossip', 'weighted', {}), ('all_reduce', 'mean', {'applied_to': 'updates'})],
)
def test_the_control_has_the_same_attack_without_a_server(training, mean, attackers):
    results = run(study('sign_flip', ['median'], training), what_if=True)
    assert f'under it {score(study("sign_flip", [mean], training, **attackers))}' in screen(results)


@pytest.mark.parametrize(('value', 'is_dud'), [(0.05, True), (3, False)])
def test_a_backdoor_that_fails_against_the_mean_is_the_caveat(value, is_dud):
    attack = {'backdoor': {'value': value}}
    text = screen(run(study(attack, training='fedavg'), what_if=True))
    rate = score(study(attack, ['mean'], 'fedavg'), 'attack_success_rate')
    assert f'success rate against it is {rate}' in text
    assert (CAVEAT in text) == is_dud


def test_a_harmless_attack_is_the_caveat():
    assert CAVEAT in screen(run(study({'scaled': {'factor': 1.01}}), what_if=True))


def test_harm_to_a_rule_counts_although_the_mean_is_unharmed():
    """Krum selects the zero vectors, which only scale the mean, and Adam ignores the scale."""
    adam = {'learning': LEARNING | {'optimizer': {'adam': {'lr': 0.05}}}, 'stop': {'rounds': 60}}
    assert CAVEAT in screen(run(study('zero', ['mean']) | adam, what_if=True))
    assert CAVEAT not in screen(run(study('zero', ['krum']) | adam, what_if=True))


@algorithm
def own_gossip(node):
    """Mix with the neighbors, in code that could as well hold a defense."""
    for _ in node.rounds():
        trained = yield node.train(node.model)
        node.send(node.neighbors, model=trained)
        messages = yield node.collect('model', senders=node.in_neighbors)
        node.model = yield node.aggregate(messages, own=trained)


@pytest.mark.parametrize(
    'changes',
    [
        {'training': 'btard'},
        {'training': 'guanyu', 'cluster': {'topology': {'star': {'workers': 9, 'servers': 3}}}},
        {'training': {'fedavg': {'privacy': {'clip': 1, 'noise_multiplier': 0.1}}}},
        {'training': own_gossip},
        {'training': 'fedavg', 'adversary': {'workers': {'attack': {'delay': {'by': '1 ms'}}}}},
    ],
    ids=['no rule', 'fixed rules', 'clipping', 'plug-in', 'attack on time'],
)
def test_a_study_without_a_possible_control_mentions_none(changes):
    scenario = study() | {'variants': {'only': changes}, 'stop': {'rounds': 3}}
    assert not re.search('plain mean|undefended', screen(run(scenario)))


def test_a_damaged_file_is_named_and_the_next_run_replaces_it(command, tmp_path):
    command(study())
    (tmp_path / 'runs/study/.controls.json').write_text('{"runs": {"a": ["b"]}, "scores": {}}')
    result = CliRunner().invoke(main, ['report', 'runs/study'])
    assert result.exit_code == 2
    assert '.controls.json' in result.output
    assert '.controls.json' in CliRunner().invoke(main, ['verify', 'runs/study']).output
    assert 'undefended mean' in command(study())


def test_a_best_checkpoint_does_not_pass_for_a_harmless_attack():
    assert CAVEAT not in screen(run(late_attack(FLIP, 'mean', keep='best'), what_if=True))


def test_the_cost_of_krum_does_not_pass_for_the_harm_of_an_attack(command):
    scenario = study({'boost': {'factor': 1}}, ['krum'])
    assert 'what the attack changed, run with --what-if' in command(scenario)
    assert CAVEAT in command(scenario, '--what-if')
