"""Both pipeline systems against a plain loop and closed forms, with built-in and own schedules."""

import runpy
from pathlib import Path

import numpy as np
import pytest
from matplotlib.figure import Figure

import bosphorus
from bosphorus.analysis.export.timeline import events
from bosphorus.analysis.figures.activity import gantt
from bosphorus.analysis.reading.load import load
from bosphorus.analysis.report.render.player import write
from bosphorus.analysis.report.study import Study
from bosphorus.plugin import builtin
from bosphorus.simulator.diagnostics.errors import RunFolderError
from tests.simulator.training.pipeline import plain_loop

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning')]

TEMPLATE = Path(__file__).parents[4] / 'scenarios/own/my_pipeline_schedule.py'
ZB_H1 = runpy.run_path(str(TEMPLATE))['my_pipeline_schedule']
SCHEDULES = [
    ('gpipe', plain_loop.gpipe),
    ('1f1b', plain_loop.one_f_one_b),
    (ZB_H1, plain_loop.zb_h1),
]
WIDTH, SAMPLES, SPEED = 1024, 8, 1e10
UNIT = 2 * WIDTH * WIDTH * SAMPLES / SPEED  # the forward pass of a layer
HIDDEN, LENGTH = 512, 256
FREE = 1e18  # bytes per second


@pytest.fixture
def run(tmp_path):
    def simulate(scenario):
        [result] = bosphorus.run(scenario, out=tmp_path, progress=False).runs
        return result

    return simulate


def link(bandwidth, latency):
    return {'bandwidth': f'{bandwidth:f} B/s', 'latency': f'{latency:.12f} s'}


def pipeline(stages, micro_batches, schedule, widths=None, bandwidth=FREE, latency=0.0, **options):
    """Return a timing-only run of an MLP with one linear layer per stage."""
    inputs, *hidden, outputs = widths or [WIDTH] * (stages * options.get('virtual_stages', 1) + 1)
    options |= {'stages': stages, 'micro_batches': micro_batches, 'schedule': schedule}
    return {
        'stop': {'rounds': 1},
        'cluster': {
            'topology': {'complete': {'workers': stages}},
            'transport': 'ideal',
            'link': link(bandwidth, latency),
            'device': {'speed': f'{SPEED:f} flop/s'},
        },
        'learning': {
            'simulate_as': {'mlp': {'inputs': inputs, 'hidden': hidden, 'outputs': outputs}},
            'batch_size': micro_batches * SAMPLES,
        },
        'training': {'pipeline': {'devices': [*range(stages)], **options}},
    }


def plan(stages, micro_batches, schedule, layers=None, bandwidth=FREE, latency=0.0, **options):
    """Return a plan with one GPU per site, and a vocabulary so small that it costs little."""
    layers = layers or [4] * stages * options.get('virtual_stages', 1)
    shape = {'hidden_size': HIDDEN, 'num_heads': 8, 'vocab_size': 128, 'seq_length': LENGTH}
    wide_area = {f'wan_{key}': value for key, value in link(bandwidth, latency).items()}
    options |= {'pipeline': stages, 'data': 1, 'layers': layers, 'schedule': schedule}
    return {
        'stop': {'steps': 1},
        'cluster': {
            'topology': {'multi_site': {'sites': stages, 'gpus_per_site': 1, **wide_area}},
            'transport': 'ideal',
            'link': link(FREE, 0.0),
            'device': 'a100_80gb',
        },
        'learning': {'simulate_as': {'transformer': {'num_layers': sum(layers), **shape}}},
        'parallelism': {'global_batch_size': micro_batches, **options},
    }


def pipeline_error(run, rng, schedule, order):
    """Return the relative error of a random `training.pipeline` against the plain loop."""
    stages, micro_batches = int(rng.integers(2, 9)), int(rng.integers(1, 25))
    widths = rng.integers(WIDTH // 2, 2 * WIDTH, stages + 1)
    bandwidth = 4 * WIDTH * SAMPLES / (UNIT * 10 ** rng.uniform(-2, 1))
    latency = UNIT * 10 ** rng.uniform(-2, 1)
    scenario = pipeline(stages, micro_batches, schedule, widths.tolist(), bandwidth, latency)
    flops = 2 * widths[:-1] * widths[1:] + np.append(widths[1:-1], 0)
    wire = 4 * widths[1:] * SAMPLES / bandwidth
    ends = plain_loop.finish_times(order, micro_batches, flops * SAMPLES / SPEED, wire, latency)
    return run(scenario).summary['simulated_seconds'] / max(ends) - 1


def plan_error(run, rng, schedule, order):
    """Return the relative error of a random plan, whose costs come from the cost model."""
    from bosphorus.simulator.assembly.setup import build_run_info
    from bosphorus.simulator.scenario import load_text
    from bosphorus.simulator.scenario.spec import to_yaml
    from bosphorus.simulator.training.basics.gpus.costs import pass_cost, update_cost

    stages, micro_batches = int(rng.integers(2, 9)), int(rng.integers(1, 25))
    layers = rng.integers(1, 7, stages).tolist()
    wire, latency = (10 ** rng.uniform(-5, -1.5, 2)).tolist()
    settings = layers, 2 * HIDDEN * LENGTH / wire, latency
    [spec] = load_text(to_yaml(plan(stages, micro_batches, '1f1b', *settings)))
    deployment = build_run_info(spec.scenario).deployment
    costs = deployment.model, deployment.plan, deployment.profile
    forward = [pass_cost(*costs, stage, False, None).seconds for stage in range(stages)]
    ends = plain_loop.finish_times(order, micro_batches, forward, [wire] * stages, latency)
    expected = max(end + update_cost(*costs, stage).seconds for stage, end in enumerate(ends))
    summary = run(plan(stages, micro_batches, schedule, *settings)).summary
    return summary['step_seconds'] / expected - 1


@pytest.mark.parametrize('error', [pipeline_error, plan_error])
@pytest.mark.parametrize('seed', range(6))
def test_a_random_pipeline_takes_as_long_as_the_plain_loop(run, error, seed):
    assert abs(error(run, np.random.default_rng(seed), *SCHEDULES[seed % 3])) < 1e-3


@pytest.mark.parametrize(('schedule', 'units'), [('gpipe', 33), ('1f1b', 33), (ZB_H1, 27)])
def test_the_bubble_and_the_memory_are_those_of_the_paper(run, schedule, units):
    """Qi et al. 2024, table 2: ZB-H1 idles (p - 1)(F + B - W), and stores as much as 1F1B."""
    summary = run(pipeline(4, 8, schedule)).summary
    assert summary['simulated_seconds'] == pytest.approx(units * UNIT, rel=1e-3)
    assert summary['pipeline']['held_micro_batches'] == (8 if schedule == 'gpipe' else 4)
    planned = run(plan(4, 8, schedule)).summary
    assert summary['bubble_share'] == planned['bubble_share'] == pytest.approx(1 - 24 / units)
    step = planned['parallelism']['step']
    assert step['bubble'] / step['compute'] == pytest.approx(units / 24 - 1, rel=0.01)


def test_the_memory_of_a_plan_follows_from_the_passes(run):
    def all_weights_last(stages, micro_batches, devices):
        orders = ZB_H1(stages, micro_batches, devices)
        return [sorted(order, key=lambda item: item[0] == 'W') for order in orders]

    gpipe, one_f_one_b, zb_h1, late = (
        run(plan(4, 8, schedule)).summary['parallelism']['memory']['activations']
        for schedule in ('gpipe', '1f1b', ZB_H1, all_weights_last)
    )
    assert gpipe == late == 2 * one_f_one_b == 2 * zb_h1


@pytest.mark.parametrize('system', [pipeline, plan])
def test_a_custom_schedule_can_interleave(run, system):
    def copy(stages, micro_batches, devices):
        return builtin('pipeline_schedules', '1f1b')(stages, micro_batches, devices)

    built_in, custom = (run(system(4, 8, s, virtual_stages=2)).summary for s in ('1f1b', copy))
    assert custom['simulated_seconds'] == built_in['simulated_seconds']
    # Narayanan et al. 2021: the bubble is (p - 1) / (v m) of the work.
    assert [custom['bubble_share'], built_in['bubble_share']] == pytest.approx([3 / 19] * 2)


def v_shaped(stages, micro_batches, devices):
    """Run one micro-batch at a time, down the devices and up again."""
    orders = [[] for _ in range(devices)]
    for k in range(micro_batches):
        for kind, sequence in (('F', range(stages)), ('B', reversed(range(stages)))):
            for stage in sequence:
                orders[min(stage, stages - 1 - stage)].append((kind, stage, k))
    return orders


def test_only_the_training_algorithm_lets_a_schedule_place_the_stages(run):
    summary = run(pipeline(2, 1, v_shaped, virtual_stages=2)).summary
    assert summary['simulated_seconds'] == pytest.approx(12 * UNIT, rel=1e-3)
    assert summary['messages'] == 4  # the two middle stages share a device
    with pytest.raises(bosphorus.ScenarioError, match='A plan has stage k on device k % 2'):
        run(plan(2, 1, v_shaped, virtual_stages=2))


FIRST, SECOND = [('F', 0, 0), ('B', 0, 0)], [('F', 1, 0), ('B', 1, 0)]


@pytest.mark.parametrize('system', [pipeline, plan])
@pytest.mark.parametrize(
    ('orders', 'message'),
    [
        ([FIRST[::-1], SECOND], "deadlocks: device 0 cannot start ('B', 0, 0)"),
        ([FIRST, [SECOND[0], ('W', 1, 0), ('I', 1, 0)]], "device 1 cannot start ('W', 1, 0)"),
        ([FIRST, SECOND[:1]], "omits the pass ('B', 1, 0)"),
        ([FIRST, [SECOND[0], ('I', 1, 0)]], "omits the pass ('W', 1, 0)"),
        ([FIRST, [*SECOND, ('W', 1, 0)]], "repeats work in ('W', 1, 0)"),
        ([[*FIRST, SECOND[0]], SECOND[1:]], 'stage 1 is on device 0'),
        ([FIRST, [('F', 1, 1)]], "invalid pass ('F', 1, 1)"),
        ([FIRST, ['F10']], "invalid pass 'F10'"),
        ([FIRST + SECOND, []], 'gives device 1 no pass'),
        (None, 'one list of passes for each of the 2 devices'),
    ],
)
def test_an_invalid_schedule_is_rejected_with_its_pass(run, system, orders, message):
    def mine(stages, micro_batches, devices):
        return orders

    with pytest.raises(bosphorus.ScenarioError) as raised:
        run(system(2, 1, mine))
    assert message in str(raised.value)


def test_a_micro_batch_runs_at_its_own_speed_on_a_gpu_preset(run):
    def seconds(training, **learning):
        cluster = {'topology': {'star': {'workers': 1}}, 'device': 'a100_80gb'}
        scenario = {'cluster': cluster, 'learning': {'simulate_as': 'gpt2', **learning}}
        return run(scenario | {'training': training}).summary['simulated_seconds']

    accumulated = seconds('all_reduce', batch_size=1, gradient_accumulation_steps=32)
    pipelined = seconds({'pipeline': {'stages': 1, 'micro_batches': 32}}, batch_size=32)
    assert pipelined == pytest.approx(accumulated, rel=1e-3)
    # 40 samples are 24 micro-batches of one sample and 8 of two.
    pairs = seconds('all_reduce', batch_size=2, gradient_accumulation_steps=32)
    mixed = seconds({'pipeline': {'stages': 1, 'micro_batches': 32}}, batch_size=40)
    assert mixed == pytest.approx((24 * accumulated + 8 * pairs) / 32, rel=1e-3)


@pytest.mark.parametrize(('micro_batches', 'size'), [(32, 1), (8, 4)])
def test_the_two_systems_agree_on_the_same_equal_stages(run, micro_batches, size):
    planned = plan(4, micro_batches * size, '1f1b', micro_batch_size=size)
    stages = {'stages': 4, 'micro_batches': micro_batches, 'layers': [5, 4, 4, 5]}
    split = {
        'stop': {'rounds': 1},
        'cluster': planned['cluster'],
        'learning': planned['learning'] | {'batch_size': micro_batches * size},
        'training': {'pipeline': stages},
    }
    seconds = run(planned).summary['step_seconds']
    assert run(split).summary['simulated_seconds'] == pytest.approx(seconds, rel=0.1)


@pytest.mark.parametrize(
    ('model', 'blocks', 'micro_batches', 'size'),
    [
        ('gpt2', [3, 3, 3, 3], 32, 1),  # kernel launches limit the blocks, but not the logits
        ('gpt2', [4, 4, 3, 1], 32, 1),
        ('gpt2', [3, 3, 3, 3], 8, 4),
        ('llama3_8b', [8, 8, 8, 8], 16, 1),
    ],
)
def test_the_two_systems_agree_on_the_same_stages(run, model, blocks, micro_batches, size):
    batch = micro_batches * size
    planned = plan(4, batch, '1f1b', blocks, micro_batch_size=size)
    planned['learning'] = {'simulate_as': model}
    layers = np.add(blocks, [1, 0, 0, 1]).tolist()  # with the embeddings and the output layer
    split = pipeline(4, micro_batches, '1f1b', layers=layers)
    split |= {
        'cluster': planned['cluster'],
        'learning': {'simulate_as': model, 'batch_size': batch},
    }
    seconds = run(planned).summary['step_seconds']
    assert run(split).summary['simulated_seconds'] == pytest.approx(seconds, rel=0.01)


@pytest.mark.parametrize('workers', [1, 3])
def test_a_run_simulates_each_distinct_step_of_a_plan_once(run, monkeypatch, workers):
    from bosphorus.simulator.training.basics.gpus.deployment import Deployment

    deployments, simulate = [], Deployment.simulate

    def record(deployment, *args, **options):
        deployments.append(deployment)
        return simulate(deployment, *args, **options)

    monkeypatch.setattr(Deployment, 'simulate', record)
    scenario = plan(2, 4 * workers, '1f1b', [1, 3])
    scenario['cluster']['topology'] = {'gpu_nodes': {'workers': 2 * workers, 'gpus_per_node': 2}}
    run(scenario | ({'training': 'all_reduce'} if workers > 1 else {}))
    # The checks have deployments of their own. All workers share the step on free links.
    assert deployments.count(deployments[-1]) == workers + 1


@pytest.mark.parametrize('width', [WIDTH, 4 * WIDTH])  # steps below and above 2**24 ns
def test_the_timeline_labels_each_pass(run, width):
    result = run(pipeline(2, 2, ZB_H1, [width] * 3))
    [stored] = load([result.folder]).runs
    ax = gantt(Figure().subplots(), stored, until=result.summary['simulated_seconds'])
    lanes = [
        ' '.join(text.get_text() for text in ax.texts if text.get_position()[1] == lane)
        for lane in (0, 1)
    ]
    assert lanes == ['F0 F1 I0 W0 I1 W1', 'F0 I0 F1 I1 W0 W1']
    exported = [event['name'] for event in events(stored) if event.get('cat') == 'compute']
    assert ' '.join(exported) == ' '.join(lanes)


def test_watch_says_that_a_plan_has_no_timeline(run, tmp_path):
    groups = Study.of(load([run(plan(2, 2, '1f1b')).folder])).groups
    with pytest.raises(RunFolderError, match='A parallel plan has no timeline'):
        write(groups, tmp_path / 'watch.html')
