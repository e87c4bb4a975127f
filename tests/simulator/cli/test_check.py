"""`bosphorus check`: what would run; the broken scenarios have a test of their own."""

import json
import re
from pathlib import Path

import numpy as np
import pytest
from click.testing import CliRunner

from bosphorus.simulator.cli import main

STUDY = """\
cluster:
  topology: {star: {workers: 8}}
  link: {bandwidth: 10 Gb/s, latency: 50 us}
  transport: ideal
training: {collective: {algorithm: ring, bytes: 100 MB}}
vary: {training.collective.bytes: [1 kB, 100 MB]}
"""


@pytest.fixture
def study(tmp_path, monkeypatch):
    """A scenario in the current folder."""
    monkeypatch.chdir(tmp_path)
    Path('study.yaml').write_text(STUDY)
    return 'study.yaml'


def run(*arguments):
    return CliRunner().invoke(main, ['check', *arguments])


def test_check_lists_runs_with_closed_form_predictions(study):
    assert run(study).stdout.splitlines()[:2] == [
        'study.yaml: 2 runs of study',
        'variant  seed  training.collective.bytes  predicted bytes  predicted collective time',
    ]
    assert run(study).stdout.splitlines()[3].split() == (
        ['base', '0', '100', 'MB', '1.4', 'GB', '141.4', 'ms']
    )


def test_json_output_is_one_object(study):
    [file] = json.loads(run('--json', study).stdout)['scenarios']
    assert file['file'] == study
    assert file['runs'][1]['predicted']['collective_seconds'] == pytest.approx(0.1414)


def test_long_lists_are_cut(study):
    sizes = [f'{size} kB' for size in range(1, 43)]
    shown = run(study, '--set', f'vary.training.collective.bytes={sizes}').stdout
    assert '... and 2 more' in shown.splitlines()


SCENARIO = """\
stop: {rounds: 5}
cluster: {topology: {star: {workers: 2}}}
learning: {data: iris, model: {mlp: {hidden: [6]}}, optimizer: sgd}
training: all_reduce
variants: {shallow: {}, deep: {learning: {model: {mlp: {hidden: [6, 6, 6, 6, 6]}}}}}
vary: {seed: [1, 2]}
"""


def test_check_shows_model_size_and_cost(study):
    Path('learning.yaml').write_text(SCENARIO)
    table = run('learning.yaml').stdout.partition('models\n')[2].splitlines()
    assert [line.split()[0] for line in table] == ['variant', 'shallow', 'deep']
    assert table[1].split()[1:6] == ['51', '204', 'B', '90', 'flop']
    assert table[1].endswith('2-dense 30 (48 flop), 4-dense 21 (36 flop)')
    assert table[2].endswith(' and 2 more')


def test_json_output_lists_all_layers(study):
    Path('learning.yaml').write_text(SCENARIO)
    [file] = json.loads(run('--json', 'learning.yaml', study).stdout)['scenarios'][:1]
    model = file['runs'][0]['model']
    assert (model['parameters'], model['bytes'], model['flops']) == (51, 204, 90)
    assert sum(layer['bytes'] for layer in model['layers']) == 204


def test_check_writes_no_files(study, tmp_path):
    run(study)
    assert [path.name for path in tmp_path.iterdir()] == [study]


def test_check_reports_errors_of_all_files(study):
    Path('bad.yaml').write_text('stop: 3')
    result = run(study, 'bad.yaml', 'nothing.yaml')
    assert result.exit_code == 2
    assert result.stdout == ''
    assert [line.partition(' ')[0] for line in result.stderr.splitlines()] == [
        'bad.yaml:1:1:',
        'bad.yaml:1:1:',
        'bad.yaml:1:7:',
        'nothing.yaml:',
    ]


def test_check_accepts_plugin_components(study):
    Path('mine.py').write_text(
        'from bosphorus.topologies.switched import star\n'
        'def pair(*, servers: int = 0):\n'
        "    '''Two workers.'''\n"
        '    return star(workers=2, servers=servers)\n'
        "BOSPHORUS = {'topologies': {'pair': pair}}\n"
    )
    assert run(study, '--set', 'cluster.topology=pair', '--plugin', 'mine.py').exit_code == 0
    refused = run(study, '--set', 'cluster.topology=pair')
    assert "cluster.topology: Unknown topology 'pair'" in refused.stderr


def test_check_names_the_primary_metric_and_its_reason(study):
    assert (
        'compared by time_per_call: time per call, lowest is best (the default for collective)'
    ) in (run(study).stdout)
    told = run(study, '--set', 'compare.by=bytes_sent').stdout
    assert 'compared by bytes_sent: bytes sent, lowest is best (set with --set)' in told


def test_check_describes_the_cluster_and_its_sources(study):
    Path('net.csv').write_text('source,target,bandwidth,delay\na,b,8 Mb/s,5 ms\nb,c,,\n')
    slow = 'overrides: {links: {0-1: {latency: 1 s}}}'
    sets = f'cluster={{topology: {{file: {{path: net.csv}}}}, link: null, {slow}}}'
    lines = run(study, '--set', sets).stdout.partition('clusters\n')[2].splitlines()
    assert re.split('  +', lines[1])[1:] == [
        '3 workers',
        '2',
        '8 Mb/s to 10 Gb/s (file: bandwidth 1, default: no attribute found 1)',
        '50 us to 1 s (overrides: --set 1, default: no attribute found 1)',
        '1 Tflop/s (default: no attribute found)',
    ]
    assert lines[2].startswith('note: These link attributes are not used: delay (5 ms). To use')


def test_check_lists_what_is_sampled_per_seed(study):
    graph = 'cluster.topology={erdos_renyi: {workers: 9, probability: 0.5}}'
    for seeds, notes in {
        '[3]': [],
        '[3, 4, 5]': ['note: shown for seed 3; other seeds differ in: links'],
    }.items():
        told = run(study, '--set', graph, '--set', f'vary.seed={seeds}').stdout
        assert [line for line in told.splitlines() if line.startswith('note')] == notes


def test_a_lone_worker_has_no_links(study):
    sets = 'cluster={topology: {ring: {workers: 1}}}'
    line = run(study, '--set', sets).stdout.partition('clusters\n')[2].splitlines()[1]
    assert re.split('  +', line)[1:] == ['1 worker', '0', '1 Tflop/s (default)']


def test_asymmetric_links_show_upload_and_download_rates(study):
    link = 'link: {bandwidth: 500 Mb/s, upload: 50 Mb/s}'
    fast = 'overrides: {links: {0-3: {bandwidth: 1 Gb/s}}}'
    sets = f'cluster={{topology: {{star: {{workers: 3}}}}, {link}, {fast}}}'
    heads, line = run(study, '--set', sets).stdout.partition('clusters\n')[2].splitlines()[:2]
    told = dict(zip(re.split('  +', heads), re.split('  +', line), strict=True))
    assert told['bandwidth'] == '500 Mb/s to 1 Gb/s (overrides: --set 1, --set 2)'
    assert told['upload'] == '50 Mb/s to 1 Gb/s (overrides: --set 1, --set 2)'


def test_check_describes_the_dataset(study):
    inputs = np.arange(80.0).reshape(20, 2, 2)
    np.savez('some.npz', inputs=inputs, targets=np.array(['cat', 'dog'] * 10))
    Path('learning.yaml').write_text(
        SCENARIO.replace('data: iris', 'data: {npz: {path: some.npz}}')
    )
    lines = run('learning.yaml').stdout.partition('\ndata\n')[2].splitlines()
    cells = ['shallow', 'some.npz', '2x2', '0 to 71', '2 classes (cat, dog)', '16', '4', '8']
    assert re.split('  +', lines[1]) == cells
    assert lines[2] == (
        'note: The inputs of some.npz reach a magnitude of 71. Scale them, or set `standardize`.'
    )


def test_large_targets_are_reported_like_large_inputs(study):
    np.savez('homes.npz', inputs=np.ones((20, 2)), targets=np.repeat([1e5, 952631.6], 10))
    Path('learning.yaml').write_text(
        SCENARIO.replace('data: iris', 'data: {npz: {path: homes.npz}}')
    )
    assert 'targets of homes.npz reach a magnitude of 952632.' in run('learning.yaml').stdout


def test_data_sampled_per_seed_is_described_once(study):
    learning = 'data: {copy: {symbols: 4}}, model: gru, optimizer: sgd'
    base = SCENARIO.partition('learning:')[0]
    Path('learning.yaml').write_text(
        f'{base}learning: {{{learning}}}\ntraining: all_reduce\nvary: {{seed: [1, 2, 3]}}\n'
    )
    lines = run('learning.yaml').stdout.partition('\ndata\n')[2].partition('\nmodels')[0]
    [_, row] = lines.splitlines()
    assert 'tokens of' in row
    assert ' to ' not in row  # tokens are numbered, and have no range


VARIANTS = """\
training: {parameter_server: {sync: {bsp: {timeout: 1 s}}}}
variants:
  patient: {training: {parameter_server: {sync: bsp}}}
  as it is: {}
  SSP: {training: {parameter_server: {sync: {ssp: {staleness: 2}}}}}
"""


def test_check_lists_options_kept_by_merging(study):
    base = SCENARIO.partition('training:')[0].replace('workers: 2', 'workers: 2, servers: 1')
    Path('learning.yaml').write_text(base + VARIANTS)
    lines = run('learning.yaml').stdout.partition('differences between variants\n')[2].splitlines()
    assert [line.split(maxsplit=2) for line in lines[1:4]] == [
        ['patient', 'training.parameter_server.sync', '{bsp: {timeout: 1 s}}'],
        ['as', 'it', 'is                                  same as patient'],
        ['SSP', 'training.parameter_server.sync', '{ssp: {staleness: 2}}'],
    ]
    [file] = json.loads(run('--json', 'learning.yaml').stdout)['scenarios']
    assert file['differences']['SSP'] == {
        'training.parameter_server.sync': {'ssp': {'staleness': 2}}
    }


def test_an_option_varied_within_a_variant_is_shown_as_varied(study):
    base = SCENARIO.partition('training:')[0]
    more = 'variants: {ring: {training: all_reduce}, DiLoCo: {training: diloco}}\n'
    vary = 'vary: {training.diloco.steps: [5, 20], learning.batch: [8, 16]}\n'
    Path('learning.yaml').write_text(base + more + vary)
    [file] = json.loads(run('--json', 'learning.yaml').stdout)['scenarios']
    assert file['differences'] == {
        'ring': {'training': 'all_reduce'},
        'DiLoCo': {'training': {'diloco': {'inner_steps': 'varied'}}},
    }


def test_a_missing_model_names_the_run_that_produces_it(study):
    Path('first.yaml').write_text('name: "pre-training"  # the first\n' + SCENARIO)
    learning = 'start: runs/pre-training, distillation: {teacher: runs/other}, data'
    Path('second.yaml').write_text(SCENARIO.replace('data', learning))
    notes = [line for line in run('second.yaml').stdout.splitlines() if line.startswith('note')]
    missing, remedy = 'does not contain a model yet', 'Run the scenario that produces it first.'
    assert [note.replace(f'{Path.cwd()}/', '') for note in notes] == [
        f'note: learning.start: runs/pre-training {missing}. Run first.yaml first.',
        f'note: learning.distillation.teacher: runs/other {missing}. {remedy}',
        'note: Assumed network: TCP, as with MPI or sockets.',
    ]


def test_seeds_share_a_row(study):
    lines = run(study, '--set', 'vary.seed=[1, 2, 3]').stdout.splitlines()
    assert lines[0] == 'study.yaml: 6 runs of study'
    assert [re.split('  +', line)[:3] for line in lines[1:4]] == [
        ['variant', 'seeds', 'training.collective.bytes'],
        ['base', '1, 2, 3', '1 kB'],
        ['base', '1, 2, 3', '100 MB'],
    ]
    assert not lines[4].startswith('base')


def test_a_prediction_that_depends_on_the_seed_is_a_range(study):
    sets = ['--set', 'vary.seed=[1, 2]', '--set', 'training.collective.bytes=1 MB']
    sets += ['--set', 'cluster.link.latency={uniform: {low: 1 ms, high: 9 ms}}']
    sets += ['--set', 'cluster.transport=ideal']
    [file] = json.loads(run('--json', study, *sets).stdout)['scenarios']
    times = sorted(1e3 * result['predicted']['collective_seconds'] for result in file['runs'])
    ends = re.search(r'([\d.]+) ms to ([\d.]+) ms', run(study, *sets).stdout.splitlines()[2])
    assert [float(end) for end in ends.groups()] == pytest.approx(times, rel=1e-5)


PHONES = """\
stop: {rounds: 1}
cluster: {topology: {phones: {clients: 4}}}
learning: {data: digits, model: linear, optimizer: sgd}
training: fedavg
"""
LATENCY = 'cluster: {link: {latency: 1 ms}}'
SLOW = 'variants: {slow: {cluster: {link: {latency: 2 ms}}}}'
FAST_DEVICE = 'cluster: {overrides: {devices: {0: H100}}}'


def test_the_default_latency_of_a_topology_is_credited_to_it(study):
    Path(study).write_text(PHONES)
    assert '20 ms (topology)' in run(study).stdout


@pytest.mark.slow
@pytest.mark.parametrize(
    ('text', 'sets', 'quantity', 'sources'),
    [
        ('', [], 'latency', ['default']),
        (LATENCY, [], 'latency', ['scenario']),
        (LATENCY, ['cluster.link.latency=1 ms'], 'latency', ['--set']),
        (LATENCY, ['cluster.link.latency=null'], 'latency', ['default']),
        (LATENCY, ['cluster.link.bandwidth=1 Mb/s'], 'latency', ['scenario']),
        (f'{LATENCY}\n{SLOW}', [], 'latency', ['variant']),
        (SLOW, ['variants.slow.cluster.link.latency=3 ms'], 'latency', ['--set']),
        (f'{SLOW}\nvary: {{cluster.link.latency: [5 ms]}}', [], 'latency', ['vary']),
        ('cluster: {device: A100}', [], 'speed', ['preset a100_80gb']),
        ('cluster: {device: A100}', ['cluster.device.speed=1 TFLOPS'], 'speed', ['--set']),
        ('cluster: {device: {preset: A100, speed: 1 TFLOPS}}', [], 'speed', ['scenario']),
        (FAST_DEVICE, [], 'speed', ['overrides: preset h100_80gb', 'default']),
        (FAST_DEVICE.replace('H100', '{speed: 2 TFLOPS}'), [], 'speed', ['overrides', 'default']),
    ],
)
def test_a_value_is_credited_to_its_source(study, text, sets, quantity, sources):
    Path(study).write_text(f'{text}\ntraining: {{collective: {{algorithm: ring, bytes: 1 kB}}}}')
    sets = ['cluster.topology={star: {workers: 2}}', *sets]
    result = run('--json', study, *(f'--set={override}' for override in sets))
    [file] = json.loads(result.stdout)['scenarios']
    assert list(file['runs'][0]['cluster'][quantity]['sources']) == sources


MACHINES = """\
stop: {steps: 2}
cluster:
  topology: {gpu_nodes: {workers: 4, gpus_per_node: 2}}
  device: a100_80gb
learning: {simulate_as: gpt2}
parallelism: {global_batch_size: 4}
variants:
  one machine: {cluster: {topology: {gpu_nodes: {workers: 2}}}}
  two machines: {}
  two workers: {parallelism: {data: 2}, training: all_reduce}
vary: {cluster.link.bandwidth: [25 Gb/s, 50 Gb/s]}
"""


@pytest.mark.slow
def test_notes_and_warnings_appear_once_and_name_their_variants(study):
    Path(study).write_text(MACHINES)
    lines = run(study).stdout.splitlines()
    [device] = [line for line in lines if 'Tflop/s sustained' in line]
    assert device.startswith('note: device a100_80gb')
    [card] = [line for line in lines if 'with 50 Gb/s in total' in line]
    assert card.startswith('note: two machines; two workers: ')
    unused = 'one machine: `cluster.link.bandwidth` has no effect'
    assert lines[-1].startswith(f'warning: {unused}')
    ran = CliRunner().invoke(main, ['run', study, '--no-report', '--jobs', '1'])
    assert f'study: {unused}' in ran.stderr


@pytest.mark.slow
def test_check_counts_all_gpus_of_a_plan(study):
    Path(study).write_text(MACHINES)
    counts = re.findall(r'(\d+) GPUs in (\d+) worker', run(study).stdout)
    assert [*dict.fromkeys(counts)] == [('2', '1'), ('4', '1'), ('4', '2')]
