"""For each kind of warning, something that raises it and the same with its advice followed.

A case is a function of `followed`. It runs in an empty working directory. Most kinds need only a
line with `changed(scenario, advice)`, where both map dotted keys to values that override `BASE`.
"""

import json
import random
from collections import defaultdict
from dataclasses import replace
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from unittest import mock

import numpy as np
import pytest
import yaml

import bosphorus
from bosphorus.plugin import Schedule, algorithm, nesterov
from bosphorus.simulator.calibration.calibrate import Calibration, Overrides, calibrate, read_file
from bosphorus.simulator.cli import calibrate as calibrate_command
from bosphorus.simulator.cluster.devices.presets import stack_profile
from bosphorus.simulator.host import numba_internals
from bosphorus.simulator.learning.data import downloads, huggingface_columns
from bosphorus.simulator.learning.torch_backend.workers.gpu_tasks import GpuTasks
from bosphorus.simulator.recording.folder import note
from bosphorus.simulator.recording.store import STORE
from bosphorus.simulator.registry import DATA
from bosphorus.simulator.scenario.load import load_text
from tests.simulator.resume.conftest import attempt, digits
from tests.simulator.training.workloads import test_chakra as chakra

CASES = defaultdict(list)

BASE = {
    'stop': {'rounds': 2},
    'cluster': {'topology': {'star': {'workers': 4, 'servers': 1}}},
    'learning': {
        'data': {'blobs': {'samples': 200, 'dimensions': 4, 'classes': 4}},
        'model': 'linear',
        'batch_size': 8,
        'optimizer': {'sgd': {'lr': 0.1}},
    },
    'training': 'parameter_server',
}


def scenario(changes):
    content = json.loads(json.dumps(BASE))
    for path, value in changes.items():
        *sections, key = path.split('.')
        section = content
        for name in sections:
            section = section.setdefault(name, {})
        section[key] = value
    return content


def run(changes, **options):
    return bosphorus.run(scenario(changes), **{'jobs': 1, 'progress': False, **options})


def check(changes):
    return load_text(yaml.safe_dump(scenario(changes)))[0].warnings


def case(kind):
    """Register a function of `followed`. It may return further warnings."""
    return lambda function: CASES[kind].append(function) or function


def changed(kind, changes, advice, action=run):
    """Register a scenario that warns, and the changes that follow the advice."""

    @case(kind)
    def apply(followed):
        result = action(changes | advice if followed else changes)
        return result if action is check else None


def server(**options):
    return {'training': {'parameter_server': options}}


def fedavg(**options):
    return {'training': {'fedavg': {'local_steps': 1, **options}}}


def workers(count, topology='star', **options):
    servers = {'servers': 1} if topology == 'star' else {}
    return {'cluster.topology': {topology: {'workers': count, **servers, **options}}}


def attack(name, count=1):
    return {'adversary.workers': {'count': count, 'attack': name}}


def slow(devices):
    return {'cluster.overrides': {'devices': {devices: {'speed': '1 kflop/s'}}}}


def offline(devices, at='0 s', until='50 s'):
    return {'cluster.faults': [{'churn': {'devices': devices, 'at': at, 'until': until}}]}


def rate(lr):
    return {'learning.optimizer': {'sgd': {'lr': lr}}}


TOP_K = {'top_k': {'fraction': 0.2}}
BY_CLASS = {'learning.partition': {'shards': {'per_worker': 1}}}
NORMALIZED = {'learning.model': {'mlp': {'hidden': [4], 'batch_norm': True}}}
LINEAR = {'learning.model': 'linear'}
PRIVATE = {'clients_per_round': 2, 'privacy': {'clip': 1, 'noise_multiplier': 1}}
DECAYED = {'learning.optimizer': {'sgd': {'lr': 0.1, 'weight_decay': 0.01}}}
LONG = {'stop.rounds': 15}

# A setting did not act as written

changed(
    'unsummed_vectors',
    {
        **workers(8, 'gpu_nodes', gpus_per_node=4, nic='per_node'),
        'learning.simulate_as': {'parameters': '25M'},
        'training': {'all_reduce': {'compression': ['int8']}},
    },
    {'cluster.worker_per_node': True},
)
changed('no_effect', server(weighted=True), server())
changed('ineffective_attack', attack(['label_flip', 'gaussian']), attack('gaussian'), check)
changed('assumption_violated', attack('sign_flip') | NORMALIZED, LINEAR, check)
changed(
    'ineffective_compression',
    server(compression=[{'top_k': {'k': 99}}]),
    server(compression=[{'top_k': {'k': 5}}]),
    check,
)
changed('rule_bypassed', server(aggregation='sign_majority') | NORMALIZED, LINEAR)
changed(
    'ambiguous_key',
    {'cluster.stragglers': {'slow_nodes': {'nodes': [0], 'factor': 0.5}}},
    {'cluster.stragglers': {'slow_nodes': {'nodes': [0], 'factor': 2}}},
)
changed(
    'too_few_clients',
    fedavg(clients_per_round=2, over_selection=3),
    fedavg(clients_per_round=2, over_selection=2),
    check,
)
changed(
    'tolerance_exceeded',
    workers(20) | attack('sign_flip', 4) | fedavg(clients_per_round=3, aggregation='trimmed_mean'),
    fedavg(clients_per_round=10, aggregation='trimmed_mean'),
    check,
)


# Training did not go as intended

changed(
    'no_updates',
    {'training': {'gauntlet': {'steps': 1, 'timeout': '1 us'}}},
    {'training': {'gauntlet': {'steps': 1, 'timeout': '1 h'}}},
)
changed('empty_rounds', slow('0..3') | fedavg(deadline='50 ms'), fedavg(deadline='1 h'))
changed(
    'empty_rounds',
    slow('0') | offline(0, at='10 ms', until='20 ms') | fedavg(min_clients=4),
    fedavg(min_clients=3),
)
changed(
    'empty_rounds',
    offline(0, at='5 ms', until='20 ms') | fedavg(secure_aggregation={'threshold': 4}),
    fedavg(secure_aggregation={'threshold': 3}),
)
changed(
    'limit_reached',
    fedavg(secure_aggregation={'clipping_range': 0.001}),
    fedavg(secure_aggregation={'clipping_range': 8}),
)
changed(
    'biased_objective',
    DECAYED | server(compression=[TOP_K]),
    server(compression=[TOP_K, 'error_feedback']),
)
changed('small_rounds', offline('1..3') | fedavg(), fedavg(min_clients=3))
changed('small_rounds', offline('1..3') | fedavg(), fedavg(clients_per_round=2))
changed('small_rounds', slow('1..3') | fedavg(deadline='50 ms'), fedavg(deadline='1 h'))
changed(
    'biased_objective',
    fedavg(clients_per_round=2, sampling='by_size', weighting='samples'),
    fedavg(clients_per_round=2, sampling='by_size'),
    check,
)
changed(
    'biased_objective',
    BY_CLASS | server(compression=[TOP_K, {'error_feedback': {'decay': 0.9}}]),
    server(compression=[TOP_K, 'error_feedback']),
)
changed(
    'biased_objective',
    BY_CLASS | server(compression=[TOP_K, 'error_feedback'], sparse_average='senders'),
    server(compression=[TOP_K, 'error_feedback']),
)
changed(
    'biased_objective',
    BY_CLASS | server(compression=[TOP_K, 'error_feedback'], aggregation='median'),
    server(compression=[TOP_K, 'ef21'], aggregation='median'),
)
changed('biased_objective', BY_CLASS | {'training': 'demo'}, {'learning.partition': 'iid'})
changed(
    'biased_objective',
    BY_CLASS | {'training': {'gauntlet': {'inner_steps': 1}}},
    {'learning.partition': 'iid'},
)
changed(
    'repeated_momentum',
    server(compression=['dgc']) | {'learning.optimizer': {'sgd': {'lr': 0.1, 'momentum': 0.9}}},
    {'learning.optimizer': {'sgd': {'lr': 0.1}}},
)
changed(
    'repeated_momentum',
    server(compression=['dgc'], worker_momentum=0.9),
    server(compression=['dgc']),
)
changed(
    'biased_objective',
    {
        'training': {'decoupled_diloco': {'steps': 2, 'fragments': 1, 'quorum': 4}},
        'training.decoupled_diloco.aggregation': 'median',
        'learning.batch_size': [8, 8, 2, 2],
        'cluster.device': {'speed': '1 kflop/s'},
    },
    {'training.decoupled_diloco.aggregation': 'mean'},
)
changed(
    'biased_objective',
    BY_CLASS
    | server(sync='asp')
    | {
        'stop.rounds': 40,
        'cluster.device': {'speed': '10 kflop/s'},
        'cluster.overrides': {'devices': {'0..1': {'speed': '2 kflop/s'}}},
    },
    server(),
)


def plain_mean(vectors):
    """Average the vectors."""
    return vectors.mean(axis=0)


changed('rule_bypassed', server(aggregation=plain_mean) | attack('nan'), attack('sign_flip'))
changed(
    'rule_bypassed',
    server(sync='asp', aggregation='median') | attack('sign_flip'),
    server(sync='asp', aggregation='median', buffer=3),
)
changed(
    'rule_bypassed',
    {'training': {'all_reduce': {'wait_for': 'solo', 'late': 'apply', 'aggregation': 'median'}}}
    | attack('sign_flip'),
    {'training.all_reduce.wait_for': 3},
)
changed('excluded_workers', LONG | slow('0') | fedavg(deadline='50 ms'), fedavg(deadline='1 h'))
changed(
    'excluded_workers',
    LONG | slow('0') | fedavg(clients_per_round=2, over_selection=2),
    fedavg(clients_per_round=2),
)
changed(
    'excluded_workers',
    LONG | slow('0') | BY_CLASS | server(sync={'backup': {'wait_for': 3}}),
    server(),
)
changed(
    'lost_messages',
    LONG
    | server(sync='asp')
    | {
        'cluster.faults': [{'loss': {'links': '0-*', 'probability': 0.5, 'at': '0 s'}}],
        'cluster.retransmit': {'attempts': 1},
    },
    {'cluster.retransmit': {'attempts': 16}},
)
changed('cannot_finish', fedavg(deadline='1 ns'), fedavg(deadline='1 h'), check)
changed(
    'short_timeout',
    workers(4, 'ring') | {'training': {'gossip': {'timeout': '1 ns'}}},
    {'training': {'gossip': {'timeout': '1 s'}}},
)
changed(
    'split_overlay',
    workers(9)
    | {
        'training': {'gossip': {'overlay': 'tree', 'timeout': '1 s'}},
        'cluster.faults': [{'crash': {'devices': 0, 'at': '1 round'}}],
        'stop.rounds': 6,
    },
    {'training': {'gossip': {'overlay': 'torus', 'timeout': '1 s'}}},
)
TRIMMED = {'trimmed_mean': {'f': 1}}
changed(
    'skipped_mixing',
    workers(4, 'ring')
    | slow('0..1')
    | {'training': {'gossip': {'timeout': '10 ms', 'aggregation': TRIMMED}}, 'stop.rounds': 25},
    {'training': {'gossip': {'timeout': '10 ms', 'aggregation': {'trimmed_mean': {'f': 0}}}}},
)
changed(
    'lagging_copies',
    {'training': {'moshpit': {'inner_steps': 1, 'compression': [TOP_K]}}},
    {'training': {'moshpit': {'inner_steps': 1, 'compression': [TOP_K, 'error_feedback']}}},
)
changed(
    'zero_learning_rate',
    LONG | {'learning.lr_schedule': {'cosine': {'rounds': 5}}},
    {'learning.lr_schedule': {'cosine': {'rounds': 15}}},
)
changed('diverged_updates', rate(1e20) | fedavg(local_steps=3, **PRIVATE), rate(0.1))
changed(
    'stale_gradients',
    {'stop.rounds': 80}
    | workers(3)
    | {'cluster.faults': [{'slow_device': {'devices': 0, 'factor': 1e9, 'at': '1 ms'}}]}
    | server(sync='asp', buffer=2),
    server(sync='asp', buffer=2, buffer_staleness=5),
)
TEXT = {
    'learning.data': {'text': {'samples': 40, 'length': 8}},
    'learning.model': 'ngram',
    'stop': {'epochs': 1},
    'learning.batch_size': 'full',
}
changed('ngram_counts', TEXT, rate(4))


@case('optimizer_recreated')
def optimizer_in_the_loop(followed):
    @algorithm
    def program(node):
        """Apply the mean gradient with momentum."""
        optimizer = nesterov(lr=0.1)
        for _ in node.rounds():
            if not followed:
                optimizer = nesterov(lr=0.1)
            node.apply((yield node.all_reduce((yield node.gradient(node.model)))), optimizer)

    run({'training': program, 'stop.rounds': 6})


@case('non_finite_value')
def division_by_zero(followed):
    @algorithm
    def program(node):
        """Divide each gradient by the size of the previous one."""
        previous = 0 * node.model.value
        for _ in node.rounds():
            gradient = yield node.gradient(node.model)
            node.apply((yield node.all_reduce(gradient / (previous + followed))))
            previous = abs(gradient.value)

    run({'training': program})


@case('detached_statistics')
def model_from_arrays(followed):
    @algorithm
    def program(node):
        """Average the trained models."""
        for _ in node.rounds():
            model = yield node.all_reduce((yield node.train(node.model, 1)))
            node.model = model if followed else np.array(model.value)

    run({'training': program} | NORMALIZED)


@case('suspicious_result')
def attack_that_returns_nan(followed):
    def constant(view):
        """Send one value."""
        return np.full(20, 0 if followed else np.nan, np.float32)

    run(attack(constant))


# A result is missing or approximate

changed(
    'epsilon_not_reported',
    fedavg(**PRIVATE, sampling='uniform'),
    fedavg(**PRIVATE, sampling='poisson'),
)
changed(
    'epsilon_scope',
    fedavg(**PRIVATE) | {'learning.validation': {'fraction': 0.2, 'keep': 'best'}},
    {'learning.validation': None},
)
changed(
    'large_delta',
    fedavg(clients_per_round=2, privacy=PRIVATE['privacy'] | {'delta': 0.25}),
    {'training.fedavg.privacy.delta': 0.03},
)
changed(
    'approximate_costs',
    {'learning.simulate_as': {'parameters': '1M'}},
    {'learning.simulate_as': {'parameters': '1M', 'flops': '1 Mflop'}},
    check,
)
changed(
    'assumption_violated',
    server(sync={'ssp': {'staleness': 3, 'cache': True}}) | {'learning.optimizer': 'adam'},
    {'learning.optimizer': {'sgd': {'lr': 0.1}}},
)
changed(
    'assumption_violated',
    {
        'training': {'decoupled_diloco': {'inner_steps': 1, 'fragments': 1}},
        'cluster.device': {'step_time': '10 ms'},
        'cluster.link': {'latency': '20 ms'},
    },
    {'training.decoupled_diloco.inner_steps': 12},
)
changed(
    'approximate_costs',
    server(compression=['dct']) | {'learning.simulate_as': 'resnet50'},
    server(compression=[{'dct': {'per_array': False}}]),
    check,
)
changed(
    'long_outage',
    {
        'cluster.transport': 'tcp',
        'cluster.faults': [{'device_down': {'devices': 3, 'at': '0 s', 'until': '1 h'}}],
    },
    {'cluster.faults': [{'crash': {'devices': 3, 'at': '0 s', 'until': '1 h'}}]},
)
changed(
    'overbooked_link',
    {
        'cluster.transport': 'ideal',
        'cluster.topology': {'dumbbell': {'workers': 4, 'bottleneck': 100}},
        'cluster.link': {'bandwidth': '8 kB/s'},
        'cluster.overrides': {
            'links': {'4-5': {'latency': '30 ms'}, '5>3': {'bandwidth': '7.9 kB/s'}}
        },
        'training': {'all_reduce': {'algorithm': 'all_to_all'}},
    },
    {'cluster.sharing': 'fifo'},
)
changed(
    'limit_reached',
    LONG | server(local_steps=1, local_growth=2),
    server(local_steps=1, local_growth=1.5),
    check,
)
changed(
    'peers_ahead',
    {
        'training': {'gossip': {'timeout': '1 ms'}},
        'cluster.device.step_time': '10 ms',
        'cluster.stragglers': {'slow_nodes': {'nodes': [0], 'factor': 5}},
        'stop': {'time': '200 ms'},
    },
    {'training': {'gossip': {'protocol': 'pairwise'}}},
)


def write_mnist(folder, samples):
    Path(folder).mkdir(parents=True)
    for prefix, count in (('train', samples), ('t10k', 8)):
        images = np.array([2051, count, 28, 28], '>i4').tobytes() + bytes(784 * count)
        labels = np.array([2049, count], '>i4').tobytes() + bytes(n % 10 for n in range(count))
        Path(folder, f'{prefix}-images-idx3-ubyte').write_bytes(images)
        Path(folder, f'{prefix}-labels-idx1-ubyte').write_bytes(labels)


@case('not_checked')
def missing_dataset(followed):
    if followed:
        write_mnist('data', 40)
    Path('case.yaml').write_text(
        yaml.safe_dump(scenario({'learning.data': {'mnist': {'root': 'data'}}}))
    )
    with (
        mock.patch.object(downloads, '_default_folders', return_value=[]),
        downloads.without_downloads(),
    ):
        return load_text(Path('case.yaml').read_text())[0].warnings


# An input was read with assumptions


def table(kind, text, corrected=None, **advice):
    """Register a CSV dataset that warns, and its correction or the advised options."""

    @case(kind)
    def read(followed):
        Path('data.csv').write_text(corrected if followed and corrected else text)
        options = {'path': 'data.csv', 'target': 'label', 'missing': 'drop'} | (
            advice if followed else {}
        )
        run({'learning.data': {'csv': options}})


ROWS = ''.join(f'{n % 7 / 2},{n % 5 / 4},{"ab"[n % 2]}\n' for n in range(80))
TABLE = f'x,y,label\n{ROWS}'
table('skipped_input', f'My measurements\n{TABLE}', TABLE)
table('missing_values', f'{TABLE},1,a\n', f'{TABLE}1,1,a\n')
table('similar_names', TABLE + '1,1,A\n' * 9, TABLE + '1,1,a\n' * 9)


@case('no_client_tests')
def monthly_test_files(followed):
    sites = [f'site{number}.csv' for number in range(4)]
    months = ['may.csv', 'june.csv']
    for number, name in enumerate(sites + months):
        Path(name).write_text(f'{TABLE}{number},1,a\n')
    learning = {
        'learning.data': {'csv': {'path': sites, 'test_path': months, 'target': 'label'}},
        'learning.partition': {'column': {'name': 'file'}},
    }
    run(fedavg() | learning | {'learning.client_test_fraction': 0.2 if followed else 0})


@case('assumed_format')
def quote_between_tabs(followed):
    table = TABLE if followed else TABLE.replace(',', '\t')
    Path('data.csv').write_text(
        table.replace('a\n', '"a" grade\n' if not followed else 'a grade\n')
    )
    run({'learning.data': {'csv': {'path': 'data.csv', 'target': 'label'}}})


@case('assumed_value')
def long_context(followed):
    sizes = {'num_hidden_layers': 2, 'hidden_size': 64, 'num_attention_heads': 4}
    config = {'model_type': 'llama', 'vocab_size': 100, 'intermediate_size': 128, **sizes}
    Path('config.json').write_text(json.dumps(config | {'max_position_embeddings': 131_072}))
    model = {'path': 'config.json', **({'seq_length': 2048} if followed else {})}
    run({'learning.simulate_as': {'huggingface': model}})


@case('truncated_input')
def long_texts(followed):
    datasets = pytest.importorskip('datasets')
    split = datasets.Dataset.from_dict({'text': ['a' * (1000 if followed else 1001)]})
    huggingface_columns.read_column(split, 'text')


def replay(path, *ranks):
    for rank, nodes in enumerate(ranks):
        Path(f'step.{rank}.json').write_text(
            '\n'.join(map(json.dumps, [{'version': '0.0.4'}, *nodes]))
        )
    content = {
        'cluster': {'topology': {'star': {'workers': 2}}},
        'training': {'execution_trace': {'path': path}},
    }
    bosphorus.run(content, jobs=1, progress=False)


@case('replicated_trace')
def one_file_for_all_ranks(followed):
    replay('step' if followed else 'step.0.json', [chakra.all_reduce(1)], [chakra.all_reduce(1)])


@case('incomplete_trace')
def send_without_receive(followed):
    replay(
        'step', [chakra.send(1, 1)], [chakra.receive(1, 0) if followed else chakra.node(1, ms=1)]
    )


@case('unfinished_model')
def start_from_an_interrupted_run(followed):
    folder = attempt(digits(), Path('first').resolve(), ctrl_c=3).folder
    if followed:
        attempt(digits(), Path('first').resolve())
    content = digits(rounds=1, learning={'start': str(folder / 'model.npz')})
    bosphorus.run(content, jobs=1, progress=False)


# The dataset or the model

changed('oversized_batch', {'learning.batch_size': 128}, {'learning.batch_size': 'full'})
changed(
    'unknown_tokens',
    {
        'learning.model': 'ngram',
        'learning.data': {'text': {'samples': 40, 'length': 8, 'vocab_size': 10}},
    },
    {'learning.data': {'text': {'samples': 40, 'length': 8, 'vocab_size': 200}}},
)


@case('adjusted_model')
def checkpoint_with_other_labels(followed):
    pytest.importorskip('transformers')
    from bosphorus.simulator.learning.pretrained import model

    config = SimpleNamespace(id2label={0: 'bad', 1: 'good'}, label2id={})
    classes = ('bad', 'good') if followed else ('cat', 'dog')
    model._class_order(SimpleNamespace(title='tiny'), config, classes)


@case('dataset_size')
def partial_dataset(followed):
    write_mnist('data', 60_000 if followed else 40)
    DATA['mnist'](root='data')


@case('random_test_samples')
def augmented_test_set(followed):
    class Samples:
        def __init__(self, noise):
            self.noise = noise

        def __len__(self):
            return 80

        def __getitem__(self, index):
            return np.array([index % 2, random.random() if self.noise else 0.0]), index % 2

    run({'learning.data': (Samples(1), Samples(0 if followed else 1))})


@case('large_dataset')
def index_per_window(followed):
    class Windows:
        vocab_size = 4

        def __len__(self):
            return 3_000_000

        def __getitem__(self, index):
            window = np.arange(index, index + 3) % 4
            return window[:-1], window[1:]

    learning = {'data': Windows(), 'model': 'window_mlp'}
    learning['partition'] = 'iid' if followed else {'quantity': {'alpha': 1}}
    with mock.patch('bosphorus.simulator.learning.data.token_files.HELD_OUT_TOKENS', 100):
        run({'learning': BASE['learning'] | learning})


# Execution

changed(
    'unbounded_run', {'stop': {'accuracy': 0.9}}, {'stop': {'accuracy': 0.9, 'rounds': 9}}, check
)
changed(
    'many_messages',
    {**workers(64), 'stop.rounds': 50_000, 'training': 'all_reduce'},
    {'training': {'all_reduce': {'algorithm': 'auto'}}},
    check,
)
changed(
    'many_messages',
    {**workers(64), 'stop.rounds': 2000, 'training': 'gossip'},
    {'training': {'gossip': {'overlay': 'expander'}}},
    check,
)
changed(
    'many_messages',
    {**workers(65), 'training': 'gossip'},
    {'training': {'gossip': {'overlay': 'expander'}}},
    check,
)
changed(
    'many_messages',
    {**workers(160, servers=32), 'learning': {'simulate_as': 'resnet50'}, 'stop.rounds': 400}
    | server(sync='asp'),
    {'cluster.sharing_tolerance': '100 us'},
    check,
)
changed(
    'many_messages',
    {**workers(64), 'stop': {'time': '10 h'}, 'training': 'all_reduce'},
    {'training': {'all_reduce': {'algorithm': 'auto'}}},
    check,
)
changed(
    'many_messages',
    {**workers(64), 'stop.rounds': 50_000, 'training': 'gossip'},
    {'stop.time': '0.1 s'},  # ends the run long before its last round
    check,
)
changed('many_messages', {**workers(64, servers=16), 'stop.rounds': 4000}, workers(64), check)
changed(
    'many_messages',
    {**workers(64), 'stop.rounds': 50_000, 'training': {'all_reduce': {'compression': ['sign']}}},
    workers(8),
    check,
)
changed(
    'short_run',
    {'learning': {'simulate_as': 'vgg16'}, 'training': {'parameter_server': {'sync': 'asp'}}},
    {'stop.rounds': 20},
)


@case('single_process')
def nested_function(followed):
    def first(vectors):
        """Return the first vector."""
        return vectors[0]

    run(server(aggregation=first), jobs=1 if followed else 2)


@case('uncached_kernel')
def newer_numba(followed):
    run({}, out='compiled')
    index = numba_internals._INDEX if followed else '_renamed'
    with mock.patch.object(numba_internals, '_INDEX', index):
        assert not run({}).failed


@case('other_device')
def result_from_a_gpu(followed):
    note(run({}).folders[0], model={'device_type': 'cuda'})
    run({}, device='cpu', out='other' if followed else 'runs')


@case('not_deterministic')
def operator_without_a_deterministic_kernel(followed):
    torch = pytest.importorskip('torch')
    write = torch.Tensor.index_add_ if followed else torch.Tensor.put_
    options = (0,) if followed else ()
    gpu = SimpleNamespace(is_gpu=True, torch=torch, retrying=lambda task: task())
    task = partial(write, torch.zeros(2), *options, torch.tensor([0]), torch.ones(1))
    tasks = GpuTasks(gpu, None, is_recurrent=False)
    tasks.run('training', task)
    tasks.warn_if_varying()


@case('restarted')
def damaged_snapshot(followed):
    folder = attempt(digits(), Path('runs').resolve(), ctrl_c=3).folder
    if not followed:
        (folder / STORE).write_text('damaged')
    bosphorus.run(digits(), out='runs', jobs=1, progress=False)


@case('missed_option')
def option_of_a_replaced_algorithm(followed):
    changes = {
        'training': {'fedavg': {'clients_per_round': 2}},
        'variants': {'fedprox': {'training': 'fedprox'}},
    }
    return check(changes | ({'vary': {'training.clients_per_round': [2]}} if followed else {}))


@case('failed_runs')
def rule_that_raises(followed):
    def average(vectors):
        return vectors.mean(axis=0 if followed else 2)

    run({'vary': {'training.aggregation': ['median', average]}})


@case('earlier_edit')
def edited_file(followed):
    for rounds in 1, 2:
        Path('study.yaml').write_text(yaml.safe_dump(scenario({'stop.rounds': rounds})))
        bosphorus.run('study.yaml', progress=False)
    bosphorus.load('runs/study', scenario='study.yaml' if followed else None)


@case('callback_failed')
def failing_callback(followed):
    run({}, callbacks=[lambda _: 1 / followed])


@case('unobserved')
def reused_run_without_metrics(followed):
    run({'record.metrics': followed})
    run({'record.metrics': followed}, callbacks=[lambda _: None])


@case('tracker_failed')
def unwritable_tracker(followed):
    pytest.importorskip('tensorboard')
    Path('runs').mkdir()
    if not followed:
        Path('runs/.tracking').touch()
    run({}, out='runs', track='tensorboard')


@case('diagnosis_failed')
def broken_prediction(followed):
    formulas = mock.Mock(return_value={}, side_effect=None if followed else ZeroDivisionError)
    with (
        mock.patch.dict('os.environ', BOSPHORUS_TEST_STRICT=''),
        mock.patch('bosphorus.simulator.runner.formulas', formulas),
    ):
        run({})


# Calibration

MEASUREMENTS = Path(__file__).parents[1] / 'calibration'


def training_rows():
    return read_file(str(MEASUREMENTS / 'megatron_a100.csv'), Overrides())[:2]


@case('few_measurements')
def few_rows(followed):
    rows = read_file(str(MEASUREMENTS / 'all_reduce_gh200.csv'), Overrides())
    calibrate(rows[: 12 if followed else 2], Overrides())


@case('mixed_devices')
def two_generations(followed):
    row = replace(training_rows()[0], step_seconds=None, fits=True)
    calibrate([row, row if followed else replace(row, device='h100_80gb')], Overrides())


@case('profile_mismatch')
def profile_of_another_gpu(followed):
    rows = training_rows()[:1]
    profile = stack_profile(rows[0].device if followed else 'h100_80gb', 'mixed')
    calibrate_command._predictions(rows, Calibration(profile))


@case('unverified_schedule')
def incomplete_schedule(followed):
    def exchanges(ranks):
        steps = range(2 if followed else 1)
        rows = [(step, rank, rank ^ 1 << step, 0, 1, 1) for step in steps for rank in range(4)]
        return Schedule(4, 1, *np.transpose(rows))

    training = {'collective': {'algorithm': exchanges, 'bytes': '1 kB'}}
    bosphorus.run({'cluster': BASE['cluster'], 'training': training}, jobs=1, progress=False)
