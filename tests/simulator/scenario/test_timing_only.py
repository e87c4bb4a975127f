"""Runs with `simulate_as` and no data have the costs of runs that train, and nothing else."""

import pytest

import bosphorus
from bosphorus.analysis.reading.load import load as load_runs
from bosphorus.analysis.report.render.page import brief
from bosphorus.analysis.report.study import Study
from bosphorus.simulator.diagnostics.errors import ScenarioError
from bosphorus.simulator.recording import Identity, RunFolder
from bosphorus.simulator.runner import execute
from bosphorus.simulator.scenario.load import load_text
from tests.docs.manual import DOCS, blocks

SCENARIO = """
cluster:
  topology: {star: {workers: 4, servers: 1}}
  link: {bandwidth: 10 Gb/s, latency: 0 s}
  device: {samples_per_second: 200}
  transport: ideal
learning: {simulate_as: vgg16, batch_size: 64}
training: all_reduce
"""
TRAINED = ('learning.data=digits', 'learning.model=mlp', 'learning.optimizer=adam')
GRADIENT_BYTES = 4 * 138_357_544


def summary_of(folder, *sets):
    [spec] = load_text(SCENARIO, sets=sets)
    with RunFolder(folder).writing(Identity('0' * 12, 'a', 'base', {}, 0, '')):
        return execute(spec, folder)


def test_a_ring_step_takes_the_measured_step_plus_the_closed_form(tmp_path):
    summary = summary_of(tmp_path)
    ring = 2 * 3 / 4 * GRADIENT_BYTES / 1.25e9
    assert summary['simulated_seconds'] == pytest.approx(2 * (64 / 200 + ring), rel=1e-3)
    assert summary['samples'] == 2 * 4 * 64
    assert not summary.get('warnings')
    assert {key for key, value in summary.items() if value is not None}.isdisjoint(
        {'test_loss', 'test_accuracy', 'train_loss', 'epochs', 'aggregate_angle'}
    )
    assert not (tmp_path / 'model.npz').exists()


@pytest.mark.slow
@pytest.mark.parametrize(
    'training',
    [
        'ddp',
        'parameter_server',
        '{parameter_server: {sync: asp}}',
        'gossip',
        '{all_reduce: {local_steps: 4}}',
        '{ddp: {compression: [float16]}}',
        '{ddp: {compression: [int8], bucket_cap_mb: 25}}',
        '{ddp: {compression: [{powersgd: {rank: 64}}]}}',
        '{parameter_server: {compression: [{top_k: {fraction: 0.001}}]}}',
    ],
)
def test_costs_equal_those_of_a_run_that_trains(tmp_path, training):
    sets = f'training={training}', 'stop.rounds=3'
    timed = summary_of(tmp_path / 'timed', *sets)
    trained = summary_of(tmp_path / 'trained', *sets, *TRAINED)
    assert set(timed.get('warning_kinds', ())) <= {'short_run'}
    for key in ('simulated_seconds', 'bytes', 'samples'):
        assert timed[key] == pytest.approx(trained[key], rel=0.01)


@pytest.mark.slow
@pytest.mark.parametrize(
    'training',
    [
        '{pipeline: {stages: 2, micro_batches: 4}}',
        'tensor_parallel',
        '{model_parallel: {placement: hash}}',
    ],
)
def test_a_split_model_has_the_same_costs_without_data_and_needs_two_rounds(tmp_path, training):
    model = 'learning.simulate_as={mlp: {inputs: 512, hidden: [512, 512, 512], outputs: 512}}'
    timed = summary_of(tmp_path / 'timed', f'training={training}', model)
    trained = summary_of(
        tmp_path / 'trained', f'training={training}', model, 'stop.rounds=10', *TRAINED
    )
    assert timed['rounds'] == 2
    assert not timed.get('warnings')
    assert timed.get('test_loss') is None
    assert timed['bytes'] > 0
    for key in ('simulated_seconds', 'bytes', 'samples'):
        assert timed[key] / 2 == pytest.approx(trained[key] / 10, rel=0.01)


@pytest.mark.slow
@pytest.mark.parametrize('options', ['{buckets: 8}', '{sync: asp}'])
def test_a_run_that_its_first_round_distorts_warns_but_the_default_does_not(tmp_path, options):
    training = f'training={{parameter_server: {options}}}'
    short = summary_of(tmp_path / 'short', training, 'stop.rounds=2')
    default = summary_of(tmp_path / 'default', training)
    assert short['simulated_seconds'] / 2 > 1.1 * default['simulated_seconds'] / 20
    assert short['warning_kinds'] == ['short_run']
    assert not default.get('warnings')


@pytest.mark.parametrize('rounds', [1.5, 2.5])
def test_a_round_that_the_time_limit_cuts_off_does_not_count(tmp_path, rounds):
    step = 64 / 200 + 2 * 3 / 4 * GRADIENT_BYTES / 1.25e9
    summary = summary_of(tmp_path, f'stop.time={rounds * step} s')
    assert summary['samples_per_second'] == pytest.approx(4 * 64 / step, rel=1e-3)
    assert not summary.get('warnings')


@pytest.mark.parametrize(
    'setting',
    [
        'cluster.link.jitter={exponential: {mean: 1 ms}}',
        'cluster.overrides.links={0-5: {message_loss: 0.02}}',
    ],
)
def test_random_links_are_averaged_over_more_rounds(setting):
    [spec] = load_text(SCENARIO, sets=[setting])
    assert spec.scenario.stop.rounds == 20


@pytest.mark.slow
def test_the_time_of_a_rule_on_a_preset_does_not_depend_on_the_batch_size(tmp_path):
    def seconds(rule, batch_size):
        scenario = SCENARIO.replace('{samples_per_second: 200}', 'A100')
        sets = f'training.all_reduce.aggregation={rule}', f'learning.batch_size={batch_size}'
        [spec] = load_text(scenario, sets=[*sets, 'learning.simulate_as=resnet50'])
        folder = tmp_path / f'{len(rule)}-{batch_size}'
        with RunFolder(folder).writing(Identity('0' * 12, 'a', 'base', {}, 0, '')):
            return execute(spec, folder)['simulated_seconds']

    small, large = (seconds('{krum: {f: 0}}', size) - seconds('median', size) for size in (1, 64))
    assert small == pytest.approx(large, rel=1e-3)


def test_compression_without_a_preset_states_that_its_time_is_not_that_of_a_gpu(tmp_path):
    [margin] = summary_of(tmp_path, 'training.all_reduce.compression=[float16]')['margins']
    assert 'Without a GPU preset' in margin


def test_each_worker_has_its_own_batch_size(tmp_path):
    assert summary_of(tmp_path, 'learning.batch_size=[1, 2, 3, 9000]')['samples'] == 2 * 9006


@pytest.mark.parametrize(
    ('sets', 'message'),
    [
        (['stop.accuracy=0.9'], 'requires a trained model'),
        (['stop.epochs=1'], 'requires a trained model'),
        (['evaluate.target=0.9'], 'requires a trained model'),
        (['compare.by=final_accuracy'], 'requires a trained model'),
        (['compare.by=time_per_epoch'], 'requires a trained model'),
        (['learning.batch_size=full'], 'requires a dataset'),
        (['training=fedavg'], "clients' data"),
        (
            [
                'training={pipeline: {stages: 2}}',
                'learning.simulate_as={parameters: 1M, flops: 1 Gflop}',
            ],
            'needs a model with layers',
        ),
        (['learning.simulate_as={flops: 1 Gflop}'], 'Add `parameters`'),
        (['learning.simulate_as={parameters: 1M}', 'cluster.device=V100'], 'Add `flops`'),
        (['cluster.stragglers={lognormal: {sigma: 0.3}}'], 'Set `rounds` or `time`'),
    ],
)
def test_settings_that_need_training_or_a_missing_cost_are_rejected(sets, message):
    with pytest.raises(ScenarioError, match=message):
        load_text(SCENARIO, sets=sets)


@pytest.mark.parametrize(
    ('sets', 'message'),
    [
        (['learning.lr_schedule={cosine: {rounds: 3}}'], '`learning.lr_schedule` has no effect'),
        (['adversary.workers={count: 1, attack: sign_flip}'], 'trains no model that the attack'),
        (['training.all_reduce.compression=[{top_k: {k: 10}}]'], 'Use `fraction`'),
    ],
)
def test_a_setting_without_a_reliable_effect_warns(sets, message):
    [spec] = load_text(SCENARIO, sets=sets)
    assert any(message in warning for warning in spec.warnings)


@pytest.mark.slow
def test_a_sweep_is_compared_by_throughput_and_its_stored_scenario_reruns(tmp_path):
    file = tmp_path / 'sweep.yaml'
    variants = (f'  b{size}: {{learning: {{batch_size: {size}}}}}\n' for size in (128, 64, 256))
    vary = 'vary: {cluster.topology.star.workers: [1, 4]}'
    file.write_text(f'{SCENARIO}variants:\n{"".join(variants)}{vary}')
    results = bosphorus.run(file, out=tmp_path, progress=False, jobs=1)
    ring = 1.5 * GRADIENT_BYTES / 1.25e9
    folded = {table.title: table for table in brief(Study.of(load_runs(tmp_path))).table.folded}
    efficiencies = [row.cells[1].text for row in folded['scaling efficiency'].rows]
    assert efficiencies == [f'{100 * step / (step + ring):.0f} %' for step in (0.64, 0.32, 1.28)]
    run = results.runs[0]
    assert list(run.scenario['learning']) == ['batch_size', 'optimizer', 'simulate_as']
    [again] = load_text(run.text)
    assert again.scenario.timing_only
    assert not again.warnings


@pytest.mark.slow
def test_the_guide_finds_that_a_second_machine_slows_down_vgg16(tmp_path):
    """A Horovod user reported 1,532 images/s on one machine, and 547 on two."""
    file = tmp_path / 'guide.yaml'
    file.write_text(blocks(DOCS / 'guides' / 'data-parallel.md')[0].code)
    totals = bosphorus.run(file, out=tmp_path, progress=False, jobs=1).totals()
    totals = totals.sort_values('samples')
    one, two, _ = totals['samples'] / totals['simulated_seconds']
    assert one == pytest.approx(1532, rel=0.05)
    assert 500 < two < 1000


@pytest.mark.slow
@pytest.mark.usefixtures('no_figures')
def test_the_report_does_not_recommend_links_faster_than_tcp_can_use(tmp_path):
    cluster = {
        'topology': {'gpu_nodes': {'workers': 4, 'gpus_per_node': 2, 'nic': 1}},
        'link': {'bandwidth': '100 Gb/s'},
        'transport': 'tcp',
        'device': 'V100',
    }
    scenario = {'cluster': cluster, 'learning': {'simulate_as': 'vgg16'}, 'training': 'ddp'}
    results = bosphorus.run(scenario, out=tmp_path, progress=False, jobs=1)
    page = ' '.join(results.report(tmp_path / 'report.html').read_text('utf-8').split())
    assert 'faster links would not' in page
    assert 'TCP achieves 18 Gb/s (<code>tcp_bandwidth</code>)' in page


@pytest.mark.slow
@pytest.mark.parametrize('by', ['detection_recall', 'detection_precision'])
def test_a_comparison_by_detection_is_rejected(tmp_path, by):
    file = tmp_path / 'study.yaml'
    file.write_text(SCENARIO)
    overrides = {
        'cluster.topology.star.workers': 6,
        'training': {'parameter_server': {'aggregation': 'krum'}},
        'adversary.workers': {'count': 1, 'attack': 'sign_flip'},
        'compare.by': by,
    }
    with pytest.raises(bosphorus.ScenarioError, match=f'`{by}` requires a trained model'):
        bosphorus.run(file, overrides=overrides, out=tmp_path, progress=False)
