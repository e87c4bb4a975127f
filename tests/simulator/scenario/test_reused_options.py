"""A plug-in of any kind may reuse the names of a built-in component's options."""

import inspect

import pytest
import yaml

from bosphorus.simulator.assembly.setup import build_setup
from bosphorus.simulator.registry import CATALOGUES, KINDS
from bosphorus.simulator.registry.interactive import Component
from bosphorus.simulator.registry.plugins import use_plugins
from bosphorus.simulator.scenario import load_text
from bosphorus.simulator.scenario.tools.readings import cluster_reading
from bosphorus.simulator.training.basics.prediction.sizes import Sizes, sizes_of
from tests.simulator.training.conftest import run

NAMES = (
    *('bytes', 'repeat', 'work', 'stream', 'stages', 'micro_batches', 'fragments'),
    *('shards', 'replicas', 'trace', 'profile', 'per_array'),
    *('nic', 'pcie_efficiency', 'tcp_bandwidth', 'input_samples_per_second'),
)
BENCHMARK = {'algorithm': 'ring', 'bytes': '1 MB'}
GPUS = {'workers': 4, 'servers': 1, 'gpus_per_node': 2}
PLACEMENT = {'graph': 'layered', 'method': 'heft'}

# The category, the built-in component that the plug-in calls, and the key and value that select it.
CASES = [
    ('topologies', {'gpu_nodes': GPUS}, 'cluster.topology', 'mine'),
    ('stragglers', {'lognormal': {'sigma': 0.1}}, 'cluster.stragglers', 'mine'),
    ('faults', {'churn': {'devices': 1, 'at': '1 h'}}, 'cluster.faults', ['mine']),
    ('data', {'blobs': {'samples': 200}}, 'learning.data', 'mine'),
    ('partitions', 'iid', 'learning.partition', 'mine'),
    ('models', 'linear', 'learning.model', 'mine'),
    ('optimizers', 'sgd', 'learning.optimizer', 'mine'),
    ('schedules', 'constant', 'learning.schedule', 'mine'),
    ('profiles', 'resnet50', 'learning.simulate_as', 'mine'),
    ('metrics', 'objective', 'evaluate', {'also': ['mine']}),
    ('training', 'all_reduce', 'training', 'mine'),
    ('training', {'collective': BENCHMARK}, 'training', 'mine'),
    ('sync', 'bsp', 'training', {'parameter_server': {'sync': 'mine'}}),
    ('sampling', 'uniform', 'training', {'fedavg': {'sampling': 'mine', 'clients_per_round': 2}}),
    ('collectives', 'ring', 'training', {'collective': BENCHMARK | {'algorithm': 'mine'}}),
    ('all_reduces', 'ring', 'training', {'all_reduce': {'algorithm': 'mine'}}),
    ('compressors', 'float16', 'training', {'all_reduce': {'compression': ['mine']}}),
    ('aggregation', 'median', 'training', {'parameter_server': {'aggregation': 'mine'}}),
    ('attacks', 'sign_flip', 'adversary', {'workers': {'count': 1, 'attack': 'mine'}}),
    ('protocols', 'dpsgd', 'training', {'gossip': {'protocol': 'mine'}}),
    ('overlays', 'ring', 'training', {'gossip': {'overlay': 'mine'}}),
    ('gossip_aggregation', 'weighted', 'training', {'gossip': {'aggregation': 'mine'}}),
    ('operation_graphs', 'layered', 'training', {'placement': PLACEMENT | {'graph': 'mine'}}),
    ('placements', 'heft', 'training', {'placement': PLACEMENT | {'method': 'mine'}}),
    ('schedulers', 'fifo', 'training', {'placement': PLACEMENT | {'scheduler': 'mine'}}),
    ('pipeline_schedules', 'gpipe', 'training', {'pipeline': {'stages': 1, 'schedule': 'mine'}}),
    (
        'distributions',
        {'uniform': {'low': 1, 'high': 2}},
        'cluster.link',
        {'latency': {'mine': {}}},
    ),
]


def plugin_calling(builtin, names):
    """Return a plug-in that calls *builtin*, and has an unrelated string option for each name."""

    def call(*context, **_options):
        return builtin(*context)

    def program(*context, **_options):
        yield from builtin(*context)

    mine = program if inspect.isgeneratorfunction(builtin.function) else call
    parameter = inspect.Parameter
    context = [parameter(name, parameter.POSITIONAL_OR_KEYWORD) for name in builtin.context]
    options = [
        parameter(name, parameter.KEYWORD_ONLY, default='own', annotation=str)
        for name in names
        if name not in builtin.context
    ]
    if builtin.name == 'gpu_nodes':
        mine.properties = builtin.properties
        options.append(
            parameter('intra_node_bandwidth', parameter.KEYWORD_ONLY, default='', annotation=str)
        )
    elif builtin.name == 'collective':
        mine.properties = {'learns': False, 'predict': lambda info, **_: {'bytes': 6e6}}
    mine.__signature__ = inspect.Signature([*context, *options])
    return mine


def scenario_with(key, value, *, learns):
    content = {'cluster': {'topology': {'gpu_nodes': GPUS}, 'device': 'A100'}}
    if learns:
        content |= {
            'stop': {'rounds': 2},
            'learning': {
                'data': {'blobs': {'samples': 200}},
                'model': 'linear',
                'optimizer': 'sgd',
            },
            'training': 'all_reduce',
        }
    section, _, name = key.rpartition('.')
    (content[section] if section else content)[name] = value
    return yaml.safe_dump(content)


def test_every_kind_of_component_has_a_case():
    assert {category for category, *_ in CASES} == set(CATALOGUES)


@pytest.mark.parametrize(
    ('category', 'called', 'key', 'value'), CASES, ids=[case[0] for case in CASES]
)
def test_reused_names_change_no_result_or_warning(category, called, key, value, tmp_path):
    builtin = CATALOGUES[category].read(called)
    learns = not any(name in called or name in value for name in ('collective', 'placement'))

    def outcome(names, folder):
        with use_plugins([], [Component(category, 'mine', plugin_calling(builtin, names))]):
            [spec] = load_text(scenario_with(key, value, learns=learns))
            reading = cluster_reading(spec.scenario.cluster, build_setup(spec.scenario).cluster)
            summary = run(spec.scenario, folder)
        results = {name: result for name, result in summary.items() if 'wall' not in name}
        return results | {'checked': spec.warnings, 'reading': reading}

    assert outcome(NAMES, tmp_path / 'reused') == outcome((), tmp_path / 'plain')


@pytest.mark.parametrize(
    ('training', 'expected'),
    [
        ('all_reduce', Sizes()),
        ({'streaming_diloco': {'fragments': 3}}, Sizes(pieces=3)),
        ({'decoupled_diloco': {'fragments': 3}}, Sizes(pieces=3)),
        ({'placement': PLACEMENT | {'repeat': 5}}, Sizes(calls=5)),
        ({'collective': BENCHMARK}, Sizes(vector_bytes=1e6, calls=1, may_stream=True)),
        (
            {'collective': BENCHMARK | {'repeat': 2, 'work': '1 Gflop', 'stream': False}},
            Sizes(vector_bytes=1e6, calls=2, flops_per_call=1e9),
        ),
    ],
)
def test_an_algorithm_derives_its_sizes_from_its_options(training, expected):
    assert sizes_of(KINDS.read(training)) == expected
