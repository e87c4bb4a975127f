"""Plans count tokens, bytes and time like other runs, and their first screen shows them."""

import pytest
from click.testing import CliRunner

import bosphorus
from bosphorus.analysis.report.figures.parallelism import plan_figures
from bosphorus.analysis.report.tables.results import everything
from bosphorus.simulator.cli import main
from bosphorus.simulator.scenario.spec import to_yaml
from tests.analysis.causes.gpu_clusters import study_of

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings('ignore::UserWarning')]

LENGTH = 1024  # of GPT-2
PARAMETERS = 124.4e6
PROXY = {'data': 'text', 'model': 'ngram', 'optimizer': 'sgd'}
TWO_WORKERS = {'parallelism': {'data': 8, 'global_batch_size': 16}, 'training': 'all_reduce'}


@pytest.fixture(autouse=True)
def in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def scenario(stop, cluster=(), learning=(), **sections):
    return {
        'name': 'capacity',
        'stop': stop,
        'cluster': {
            'topology': {'gpu_nodes': {'workers': 16}},
            'link': {'bandwidth': '400 Gb/s'},
            'device': 'H100',
            **dict(cluster),
        },
        'learning': {'simulate_as': 'gpt2', **dict(learning)},
        'parallelism': {'global_batch_size': 16},
        **sections,
    }


def summary(content):
    content = {key: value for key, value in content.items() if value is not None}
    return bosphorus.run(content, progress=False).runs[0].summary


def printed(content, tmp_path):
    (tmp_path / 'study.yaml').write_text(to_yaml(content))
    result = CliRunner().invoke(main, ['run', 'study.yaml', '--jobs', '1'], env={'COLUMNS': '200'})
    assert result.exit_code == 0, result.output
    return ' '.join(result.output.split())


@pytest.mark.parametrize(
    ('changes', 'rounds'),
    [
        ({}, 6),
        ({'learning': PROXY}, 6),
        (TWO_WORKERS, 6),
        (TWO_WORKERS | {'training': {'diloco': {'inner_steps': 3}}}, 2),
        (TWO_WORKERS | {'learning': PROXY}, 6),
        ({'parallelism': None, 'training': 'ddp', 'learning': {'batch_size': 1}}, 6),
    ],
)
def test_a_budget_counts_the_tokens_of_the_simulated_model(changes, rounds):
    result = summary(scenario({'tokens': 5 * 16 * LENGTH + 1}, **changes))
    assert (result['rounds'], result['tokens']) == (rounds, 6 * 16 * LENGTH)


def test_a_model_without_tokens_has_no_budget():
    changes = {'parallelism': None, 'training': 'ddp', 'learning': {'simulate_as': 'resnet50'}}
    with pytest.raises(bosphorus.ScenarioError, match='counted for a decoder'):
        summary(scenario({'tokens': 1000}, **changes))


@pytest.mark.parametrize(
    ('changes', 'vectors'),
    [
        ({}, 2 * 15),
        ({'parallelism': {'zero': 3, 'global_batch_size': 16}}, 3 * 15),
        (TWO_WORKERS, 2 * 2 * 7 + 2),
    ],
)
def test_bytes_are_those_of_the_rings_between_all_gpus(changes, vectors):
    content = scenario({'steps': 3 if changes else 1000}, {'device': 'A100'}, **changes)
    content['parallelism'] = content['parallelism'] | {'algorithm': 'ring'}
    result = summary(content)
    assert result['bytes'] / result['rounds'] == pytest.approx(vectors * 4 * PARAMETERS, rel=0.02)


@pytest.mark.parametrize('workers', [8, 16])
def test_a_plan_sends_what_ddp_sends(workers):
    cluster = {'topology': {'gpu_nodes': {'workers': workers}}, 'device': 'A100'}
    plan = summary(scenario({'steps': 2}, cluster))
    ddp = scenario({'steps': 2}, cluster, {'batch_size': 1}, parallelism=None, training='ddp')
    ddp['training'] = {'ddp': {'buckets': 1}}
    assert plan['bytes'] == pytest.approx(summary(ddp)['bytes'], rel=0.02)


def test_a_stored_plan_without_counted_bytes_is_not_said_to_send_none():
    study = study_of(bosphorus.run(scenario({'steps': 2}), progress=False))
    assert 'bytes sent' in everything(study).head
    del study.groups[0].first.summary['bytes']  # as for some plans up to format 12
    assert 'bytes sent' not in everything(study).head


def test_a_study_of_one_and_two_workers_shows_only_what_was_measured():
    variants = {'one': {}, 'two': TWO_WORKERS}
    content = scenario({'steps': 4}, checkpoint={'every': '2 steps', 'save': '1 ms'})
    study = study_of(bosphorus.run(content | {'variants': variants}, progress=False))
    table = everything(study)
    column = table.head.index('traffic on the link with the most bytes')
    one, two = (row.cells[column].text for row in table.rows)
    assert one == '–'
    assert two.endswith('B')
    captions = {figure.title: figure.caption for figure in plan_figures(study)}
    assert captions['Breakdown of the run'].endswith('No such breakdown for two.')
    assert 'No such' not in captions['Breakdown of a step']


def failing(tmp_path, **changes):
    (tmp_path / 'down.csv').write_text('device,from,to\n1,1,4\n')
    faults = {'faults': [{'node_failures': {'trace': 'down.csv'}}]}
    return scenario(
        {'time': '6 s'}, faults, checkpoint={'every': '0.3 s', 'save': '1 ms'}, **changes
    )


@pytest.mark.parametrize('changes', [{}, TWO_WORKERS])
def test_an_outage_of_half_the_run_doubles_the_step_and_halves_the_traffic(tmp_path, changes):
    healthy = summary(scenario({'time': '6 s'}, **changes))
    result = summary(failing(tmp_path, **changes))
    assert result['step_seconds'] / healthy['step_seconds'] == pytest.approx(2, rel=0.12)
    assert result['bytes'] / healthy['bytes'] == pytest.approx(0.5, abs=0.02)


def test_a_slowed_worker_sends_less_in_an_unfinished_round():
    changes = TWO_WORKERS | {'training': {'diloco': {'inner_steps': 1000}}}
    slow = {'faults': [{'slow_device': {'devices': [*range(16)], 'factor': 10, 'at': '0 s'}}]}
    healthy, slowed = (summary(scenario({'time': '1 s'}, own, **changes)) for own in ({}, slow))
    assert 0.1 <= slowed['bytes'] / healthy['bytes'] < 0.2  # links keep their speed


def test_the_first_screen_gives_days_traffic_and_goodput(tmp_path):
    variants = {'fast': {}, 'sharded': {'parallelism': {'zero': 1}}}
    checkpoint = {'every': '1 h', 'save': '20 min'}
    text = printed(scenario({'tokens': '3T'}, checkpoint=checkpoint, variants=variants), tmp_path)
    assert all(word in text for word in ('days', 'bytes sent', 'a goodput of 75 %'))
    assert 'limited by: computing; goodput: 75 %' in text and ' 0 B' not in text


def test_zero_3_has_the_stack_fsdp_unless_another_is_named():
    plan = {'zero': 3, 'global_batch_size': 16}
    for device, stack in [('H100', 'fsdp'), ({'preset': 'H100', 'stack': 'megatron'}, 'megatron')]:
        result = summary(scenario({'steps': 1}, {'device': device}, parallelism=plan))
        assert result['parallelism']['stack'] == stack
    with pytest.raises(bosphorus.ScenarioError, match='Name the stack'):
        summary(scenario({'steps': 1}, vary={'parallelism.zero': [1, 3]}))
    variants = {'ddp': {'training': 'ddp'}, 'sharded': {'parallelism': plan}}
    with pytest.raises(bosphorus.ScenarioError, match='Name the stack'):
        summary(scenario({'steps': 1}, parallelism=None, variants=variants))


def zero_bubble(stages, micro_batches, devices):
    def passes(stage):
        lags = {'F': 0, 'I': stages - 1 - stage, 'W': stages - 1}
        turns = range(micro_batches + stages - 1)
        due = [(kind, stage, turn - lag) for turn in turns for kind, lag in lags.items()]
        return [item for item in due if 0 <= item[2] < micro_batches]

    return [passes(stage) for stage in range(devices)]


def pipeline_of(schedule, system, length, **plan):
    model = {'num_layers': 32, 'hidden_size': 4096, 'num_heads': 32, 'vocab_size': 256}
    learning = {'simulate_as': {'transformer': model | {'seq_length': length}}}
    nodes = {'gpu_nodes': {'workers': 8, 'intra_node_bandwidth': '1000 Tb/s'}}
    if system == 'plan':
        plan |= {'pipeline': 8, 'global_batch_size': 16, 'check_memory': False}
        sections = {'parallelism': plan | {'schedule': schedule}}
        return scenario({'steps': 1}, {'topology': nodes, 'device': 'A100'}, learning, **sections)
    training = {'pipeline': {'stages': 8, 'micro_batches': 16, 'schedule': schedule}}
    cluster = {'topology': nodes, 'device': {'speed': '100 Tflop/s'}}
    learning |= {'batch_size': 16}
    return scenario({'rounds': 1}, cluster, learning, parallelism=None, training=training)


@pytest.mark.parametrize('length', [1024, 32768])
@pytest.mark.parametrize('system', ['plan', 'pipeline'])
def test_zero_bubble_gains_what_its_paper_says(system, length):
    def speedup(attention):  # Tables 1 and 2 of Qi et al. 2024
        f, i, w = (24 * 4096 + factor * length * attention for factor in (4, 8, 0))
        return (16 + 7) * (f + i + w) / (16 * (f + i + w) + 7 * (f + i - w))

    plain, split = (
        summary(pipeline_of(schedule, system, length))['simulated_seconds']
        for schedule in ('1f1b', zero_bubble)
    )
    # A causal mask halves attention.
    assert speedup(1) - 0.02 < plain / split < speedup(0.5) + 0.02


def test_a_split_backward_pass_is_not_recomputed_for_free():
    with pytest.raises(bosphorus.ScenarioError, match='recompute: selective'):
        summary(pipeline_of(zero_bubble, 'plan', 1024, recompute='full'))


@pytest.mark.torch
@pytest.mark.parametrize(('devices', 'virtual'), [(2, 2), (4, 2), (4, 3)])
def test_interleaving_has_the_order_of_pytorch(devices, virtual):
    from bosphorus.simulator.training.basics.gpus.passes import interleaving_error
    from bosphorus.simulator.training.basics.gpus.plan import ParallelPlan
    from bosphorus.simulator.training.basics.gpus.schedules import one_f_one_b

    schedules = pytest.importorskip('torch.distributed.pipelining.schedules')
    for count in range(1, 20):
        theirs = object.__new__(schedules.ScheduleInterleaved1F1B)
        rounds = max(1, count // devices)
        vars(theirs).update(
            pp_group_size=devices, n_local_stages=virtual, _n_microbatches=count,
            microbatches_per_round=count // rounds,
        )  # fmt: skip
        plan = ParallelPlan(pipeline=devices, virtual_stages=virtual, global_batch_size=count)
        assert bool(interleaving_error(plan, '')) == bool(count % rounds)
        orders = [] if count % rounds else one_f_one_b(devices * virtual, count, devices)
        for device, order in enumerate(orders):
            actions = filter(None, theirs._calculate_single_rank_operations(device))
            expected = [
                (action.computation_type.value, action.stage_index, action.microbatch_index)
                for action in actions
            ]
            assert order.tolist() == expected


def test_check_passes_a_schedule_that_needs_two_stages_per_device(tmp_path):
    (tmp_path / 'folded.py').write_text("""
def folded(stages, micro_batches, devices):
    'GPipe on stages that are folded into a V.'
    if stages != 2 * devices:
        raise ValueError('This schedule needs virtual_stages: 2.')
    return [
        [(kind, stage, k) for kind, stage in zip('FFBB', (d, ~d % stages, ~d % stages, d))
         for k in range(micro_batches)]
        for d in range(devices)
    ]

BOSPHORUS = {'pipeline_schedules': {'folded': folded}}
""")
    result = CliRunner().invoke(main, ['check', 'folded.py'])
    assert result.exit_code == 0, result.output


@pytest.mark.parametrize(('only', 'vectors'), [('tree', 1), ('ring', 2 * 15 / 16)])
def test_the_ring_and_the_tree_of_nccl_can_be_selected(only, vectors):
    """Between two machines, a card sends this many vectors (NVIDIA/nccl, issue 946)."""
    cluster = {
        'topology': {'gpu_nodes': {'workers': 16, 'nic': 1}},
        'link': {'bandwidth': '100 Gb/s'},
    }
    training = {'collective': {'algorithm': {'auto': {'only': only}}, 'bytes': '256 MB'}}
    result = summary({'name': 'nccl', 'cluster': cluster, 'training': training})
    seconds = result['measured']['collective_seconds']
    assert seconds == pytest.approx(vectors * 256e6 / 12.5e9, rel=0.02)
    assert result['predicted']['collective_seconds'] == pytest.approx(seconds, rel=0.01)


def test_one_machine_has_no_tree_to_select():
    cluster = {'topology': {'gpu_nodes': {'workers': 8}}}
    training = {'collective': {'algorithm': {'auto': {'only': 'tree'}}, 'bytes': '1 MB'}}
    with pytest.warns(bosphorus.BosphorusWarning, match='one machine has no tree'):
        summary({'name': 'nccl', 'cluster': cluster, 'training': training})


@pytest.mark.parametrize('system', ['plan', 'pipeline'])
def test_the_ideal_bubble_is_shown_beside_the_measured_idle_time(system):
    """Eight stages have 16 micro-batches, and one stage may be at half speed."""
    content = pipeline_of('1f1b', system, 1024)
    slow = {'cluster': {'stragglers': {'slow_nodes': {'nodes': [3], 'factor': 2}}}}
    content = {key: value for key, value in content.items() if value is not None}
    results = bosphorus.run(content | {'variants': {'even': {}, 'slow': slow}}, progress=False)
    table = everything(study_of(results))
    column = table.head.index('ideal pipeline bubble')
    assert table.head[column + 1] == 'measured idle time'
    even, slowed = ([cell.value.mean for cell in row.cells[column:][:2]] for row in table.rows)
    assert even == pytest.approx([7 / 23, 7 / 23], abs=0.01)
    # The slow stage takes 2 x 16 units, and filling and draining take at most 7 more.
    assert slowed[0] == pytest.approx(7 / 23)
    assert 1 - 9 * 16 / 8 / 32 < slowed[1] < 1 - 9 * 16 / 8 / 39 + 0.01
