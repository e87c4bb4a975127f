"""A run that skips equal rounds gives the results of the run that simulates them all."""

import os

import pytest

from bosphorus.analysis.metrics.activity import activity_seconds, timeline
from bosphorus.analysis.player.scene import end_of, scene, start_of
from bosphorus.analysis.player.waits import waits
from bosphorus.plugin import algorithm
from bosphorus.simulator.diagnostics.errors import RunFolderError
from bosphorus.simulator.scenario.load import load_text
from bosphorus.simulator.scenario.spec import to_yaml
from tests.simulator.training.skipped_rounds import MODEL, compare, generate, simulate

pytestmark = [
    pytest.mark.slow,
    pytest.mark.filterwarnings('ignore::UserWarning'),
    pytest.mark.usefixtures('no_figures'),
]

PLANS = int(os.environ.get('BOSPHORUS_TEST_PLANS', '27'))
CLUSTER = {
    'topology': {'gpu_nodes': {'workers': 4, 'gpus_per_node': 2, 'nic': 1}},
    'link': {'bandwidth': '10 Gb/s', 'latency': '200 us'},
    'device': 'A100',
}
DDP = {
    'stop': {'rounds': 150},
    'cluster': CLUSTER,
    'learning': {'simulate_as': {'transformer': MODEL}},
    'training': 'ddp',
}
PLAN = DDP | {'parallelism': {'data': 2, 'global_batch_size': 32}, 'training': 'all_reduce'}
STRAGGLERS = {'stragglers': {'lognormal': {'sigma': 0.1}}}


@pytest.mark.parametrize('seed', range(PLANS))
def test_generated_runs_equal_their_full_runs(tmp_path, seed):
    assert compare(generate(seed, tmp_path), tmp_path)[1] == []


@pytest.mark.parametrize('scenario', [DDP, PLAN], ids=['ddp', 'plan'])
def test_most_rounds_are_skipped_and_the_report_says_so(tmp_path, scenario):
    skipped, differences = compare(scenario, tmp_path)
    assert skipped > 120
    assert differences == []
    report = simulate(scenario, tmp_path).report(tmp_path / 'report.html')
    assert f'The run skipped {skipped} rounds' in report.read_text('utf-8')


@pytest.mark.parametrize('every', ['1 steps', '30 steps', '0.7 s'])
def test_a_rollback_after_a_skip_returns_to_the_last_checkpoint(tmp_path, every):
    crash = {'crash': {'devices': [0, 1, 2, 3], 'at': '130 rounds', 'until': '1 h'}}
    sections = {
        'cluster': CLUSTER | {'faults': [crash]},
        'checkpoint': {'every': every, 'save': '1 s'},
    }
    skipped, differences = compare(PLAN | sections, tmp_path)
    assert skipped > 50
    assert differences == []


def test_equal_rounds_before_the_first_losses_are_not_skipped(tmp_path):
    link = {'bandwidth': '10 Gb/s', 'latency': '2 ms', 'packet_loss': 4e-5}
    scenario = PLAN | {'cluster': CLUSTER | {'link': link}, 'stop': {'rounds': 300}}
    rounds = simulate(scenario, tmp_path, record={'all_rounds': True}).table('rounds')
    seconds = (rounds['end_ns'] - rounds['start_ns']).to_numpy()
    assert seconds[6] == pytest.approx(seconds[10], rel=0.01)
    assert seconds[-1] > 1.5 * seconds[10]
    assert compare(scenario, tmp_path)[1] == []


def test_a_million_steps_take_the_sum_of_their_steps_and_checkpoints(tmp_path):
    def seconds(steps, **sections):
        [run] = simulate(PLAN, tmp_path, stop={'steps': steps}, **sections).runs
        assert run.summary['rounds'] - run.summary.get('skipped_rounds', 0) < 100
        return run.summary['simulated_seconds']

    expected = seconds(10) + (10**6 - 10) * (seconds(10) - seconds(9)) + 1000 * 0.01
    checkpoint = {'every': '1000 steps', 'save': '10 ms'}
    assert seconds(10**6, checkpoint=checkpoint) == pytest.approx(expected, rel=1e-6)


def test_a_longer_stop_in_the_same_folder_gives_the_longer_run(tmp_path):
    simulate(PLAN, tmp_path)
    assert compare(PLAN | {'stop': {'rounds': 200}}, tmp_path)[1] == []


def test_a_plugin_skips_nothing_unless_it_declares_equal_rounds(tmp_path):
    @algorithm(uses=('contribution', 'all_reduce', 'apply'), model_copies='same')
    def slower_later(node):
        for round_ in node.rounds():
            for _ in range(1 + (round_ > 50)):
                gradient = yield node.contribution(node.model)
            node.apply((yield node.all_reduce(gradient)))

    [run] = simulate(PLAN, tmp_path, training=slower_later).runs
    assert 'skipped_rounds' not in run.summary


@pytest.mark.parametrize(
    ('sections', 'reason'),
    [
        ({}, ''),
        ({'cluster': CLUSTER | STRAGGLERS}, 'its stragglers change'),
        ({'training': {'all_reduce': {'compression': [{'dgc': {'warmup': 50}}]}}}, '`dgc` can'),
        ({'training': {'all_reduce': {'wait_for': 1}}}, 'can overlap or differ'),
        ({'record': {'all_rounds': True}}, '`record.all_rounds` is set'),
    ],
)
def test_a_long_run_that_cannot_skip_says_why(sections, reason):
    [spec] = load_text(to_yaml(PLAN | {'stop': {'tokens': '160B'}} | sections))
    warnings = [warning for warning in spec.warnings if 'cannot skip equal rounds' in warning]
    assert [reason in warning for warning in warnings] == [True] * bool(reason)


def test_a_late_episode_of_message_loss_loses_the_messages_of_the_full_run(tmp_path):
    loss = {'links': '0-4', 'probability': 0.2, 'at': '60 rounds', 'until': '80 rounds'}
    cluster = CLUSTER | {'topology': {'star': {'workers': 4}}, 'faults': [{'loss': loss}]}
    scenario = DDP | {'cluster': cluster, 'record': {'messages': False}}
    assert compare(scenario, tmp_path)[1] == []


def test_a_slow_run_that_is_too_short_to_skip_has_its_warning():
    cluster = CLUSTER | {'topology': {'star': {'workers': 2048}}}
    scenario = DDP | {'cluster': cluster, 'training': 'all_reduce', 'stop': {'rounds': 100}}
    [spec] = load_text(to_yaml(scenario))
    [warning] = [warning for warning in spec.warnings if 'minutes to simulate' in warning]
    assert f'{100 * 2 * 2047 * 2048:,} messages' in warning


def test_the_simulated_rounds_show_their_communication(tmp_path):
    results = simulate(DDP, tmp_path)
    [run], [full] = results.runs, simulate(DDP, tmp_path, record={'all_rounds': True}).runs
    end = int(full.table('rounds')['end_ns'][2])
    assert 'transfer' in set(timeline(run, end / 1e9)['activity'])
    assert timeline(run, end / 1e9).equals(timeline(full, end / 1e9))
    assert waits(run, 0, end) == waits(full, 0, end)


@pytest.mark.parametrize('scenario', [DDP, PLAN], ids=['ddp', 'plan'])
def test_the_time_breakdown_includes_the_skipped_rounds(tmp_path, scenario):
    [run] = simulate(scenario, tmp_path).runs
    [full] = simulate(scenario, tmp_path, record={'all_rounds': True}).runs
    actual = activity_seconds(run).drop(columns='role')
    expected = activity_seconds(full).drop(columns='role')
    assert run.summary['skipped_rounds']
    assert expected['transfer'].any()
    assert actual.to_numpy() == pytest.approx(expected.to_numpy(), rel=1e-4, abs=1e-6)


def test_the_player_has_the_round_numbers_of_the_full_run(tmp_path):
    [run] = simulate(DDP, tmp_path).runs
    [full] = simulate(DDP, tmp_path, record={'all_rounds': True}).runs

    def play(run, rounds):
        since = round(1e9 * start_of([run], rounds))
        return scene(run, end_of(run, 10**6, since), '', since)

    for rounds in (0, 17):
        assert start_of([run], rounds) == pytest.approx(start_of([full], rounds))
        shown, expected = play(run, rounds), play(full, rounds)
        assert shown['all_messages'] == (rounds == 0)  # the earlier bytes lack a skip
        assert (shown['before']['rounds'], shown['total_rounds']) == (rounds, 150)
        assert shown['rounds'] == pytest.approx(expected['rounds'][: len(shown['rounds'])])
    with pytest.raises(RunFolderError, match='skipped these equal rounds'):
        start_of([run], 100)
    with pytest.raises(RunFolderError, match='skipped these equal rounds'):
        end_of(run, 10**6, round(1e9 * start_of([full], 100)))
