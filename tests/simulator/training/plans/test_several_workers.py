"""The batch, the checkpoints and the rankings of plans with several workers."""

import json

import pytest
from click.testing import CliRunner
from ruamel.yaml import YAML

import bosphorus
from bosphorus.analysis.values.run_values import value_of
from bosphorus.simulator.cli import main
from bosphorus.simulator.results.formats.stored_scenarios import scenario_to_rerun

pytestmark = [
    pytest.mark.slow,
    pytest.mark.filterwarnings('ignore::UserWarning'),
    pytest.mark.usefixtures('no_figures'),
]

LENGTH = 1024  # of GPT-2
HYBRID = {
    'stop': {'steps': 4},
    'cluster': {
        'topology': {'gpu_nodes': {'workers': 8, 'gpus_per_node': 2, 'nic': 1}},
        'link': {'bandwidth': '10 Gb/s'},
        'transport': 'ideal',
        'device': 'A100',
    },
    'learning': {'simulate_as': 'gpt2'},
    'parallelism': {'data': 2, 'global_batch_size': 64},
    'training': 'all_reduce',
}
ONE_WORKER = {'parallelism': {'data': 8}, 'training': 'single_worker'}


@pytest.fixture
def run(tmp_path):
    def run(**overrides):
        return bosphorus.run(HYBRID, overrides=overrides, out=tmp_path, progress=False, jobs=1)

    return run


@pytest.fixture
def seconds(run):
    def seconds(steps, **overrides):
        return run(stop={'steps': steps}, **overrides).runs[0].summary['simulated_seconds']

    return seconds


def study(tmp_path, **sections):
    results = bosphorus.run(HYBRID | sections, out=tmp_path, progress=False, jobs=1)
    return results, ' '.join(str(results).split())


def test_the_global_batch_counts_the_whole_job(tmp_path):
    results, text = study(tmp_path, variants={'hybrid': {}, 'full': ONE_WORKER})
    assert [run.summary['tokens'] for run in results.runs] == [4 * 64 * LENGTH] * 2
    assert '64 in total, 16 on each of 4 workers for hybrid' in text
    for run in results.runs:
        throughput = value_of('throughput', run)
        assert throughput == pytest.approx(4 * 64 / run.summary['simulated_seconds'])


def test_a_batch_that_the_workers_cannot_divide_is_rejected(run):
    with pytest.raises(bosphorus.ScenarioError, match=r'4 x 2 x 1 = 8, found 18\. Use 24'):
        run(**{'parallelism.global_batch_size': 18})


@pytest.mark.parametrize('summary', [{}, {'parallelism': {'workers': 4}}])
def test_a_stored_scenario_keeps_the_batch_of_each_worker(summary):
    scenario = scenario_to_rerun(HYBRID, {'format': 13}, summary=summary)
    assert scenario['parallelism']['global_batch_size'] == 4 * 64


def test_workers_still_save_together_after_crashes(seconds):
    step = seconds(4) - seconds(3)
    crashes = [
        {'crash': {'devices': device, 'at': f'{at * step} s', 'until': f'{(at + 1) * step} s'}}
        for device, at in ((2, 2.5), (4, 8.3))
    ]
    settings = {'checkpoint': {'every': '10 steps', 'save': '9 s'}, 'cluster.faults': crashes}
    assert seconds(45, **settings) - seconds(25, **settings) == pytest.approx(20 * step + 2 * 9)


@pytest.mark.parametrize('training', ['all_reduce', 'ddp', {'diloco': {'inner_steps': 2}}], ids=str)
def test_the_interval_counts_the_communication_and_the_slowest_worker(seconds, training):
    slow = {'training': training, 'cluster.stragglers': {'slow_nodes': {'nodes': [0], 'factor': 3}}}
    total = seconds(60, **slow)
    checkpoint = {'every': f'{total / 5.5} s', 'save': '9 s'}
    assert seconds(60, checkpoint=checkpoint, **slow) == pytest.approx(total + 5 * 9)


def test_a_token_budget_is_ranked_by_the_time_per_token(tmp_path):
    variants = {f'H{steps}': {'training': {'diloco': {'inner_steps': steps}}} for steps in (2, 50)}
    _, text = study(tmp_path, stop={'tokens': 4 * 64 * LENGTH}, variants=variants)
    assert text.startswith('H50 had the highest throughput')
    assert 'simulated' in text  # the table still has the total time


@pytest.mark.parametrize('by', ['bytes_up', 'bytes_down', 'messages'])
def test_traffic_between_workers_does_not_compare_workers_of_different_sizes(tmp_path, by):
    variants = {'hybrid': {}, 'full': ONE_WORKER}
    _, text = study(tmp_path, variants=variants, compare={'by': by})
    assert 'leaves out the traffic between the GPUs of a worker' in text
    assert 'lowest' not in text


@pytest.mark.parametrize(
    ('device', 'by', 'is_rejected'),
    [('A100', 'mfu', False), ('A100', 'peak_memory_bytes', True), ('H100', 'mfu', True)],
)
def test_default_stacks_may_differ_if_they_give_the_same_result(tmp_path, device, by, is_rejected):
    sections = {
        'cluster': HYBRID['cluster'] | {'device': device},
        'vary': {'parallelism.zero': [1, 3]},
        'compare': {'by': by},
    }
    if is_rejected:
        with pytest.raises(bosphorus.ScenarioError, match='different software'):
            study(tmp_path, **sections)
    else:
        assert len(study(tmp_path, **sections)[0].runs) == 2


@pytest.mark.parametrize(
    ('topology', 'training'),
    [
        ({'gpu_nodes': {'workers': 4}}, 'single_worker'),
        ({'multi_site': {'sites': 2, 'gpus_per_site': 8}}, {'diloco': {'inner_steps': 2}}),
    ],
    ids=['one worker', 'two workers'],
)
def test_the_printed_plans_run_at_their_speed_and_memory(tmp_path, topology, training):
    scenario = {
        'stop': {'steps': 2},
        'cluster': {'topology': topology, 'transport': 'ideal', 'device': 'H100'},
        'learning': {'simulate_as': 'gpt3_7b'},
        'parallelism': {'global_batch_size': 16, 'tensor': 1, 'pipeline': 1},
        'training': training,
    }
    file = tmp_path / 'open.yaml'
    file.write_text(json.dumps(scenario))
    command = ['plan', str(file), '--top', '3']
    plans = json.loads(CliRunner().invoke(main, [*command, '--json']).stdout)['plans']
    printed = YAML(typ='safe').load(
        CliRunner().invoke(main, command).stdout.split('The fastest plan:')[1]
    )
    assert printed == {key: plans[0][key] for key in ('cluster', 'parallelism')}
    assert 3 in [plan['parallelism']['zero'] for plan in plans]  # its default stack differs
    for plan in plans:
        cluster = scenario['cluster'] | plan['cluster']
        chosen = scenario | {'cluster': cluster, 'parallelism': plan['parallelism']}
        summary = bosphorus.run(chosen, out=tmp_path, progress=False).runs[0].summary
        between_workers = summary['parallelism']['step']['outside']
        assert summary['step_seconds'] - between_workers == pytest.approx(plan['step_seconds'])
        assert summary['peak_memory_bytes'] == pytest.approx(plan['peak_memory_bytes'])
