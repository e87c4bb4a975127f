"""The cost of runs that differ only in their cluster, relative to `resume: false`."""

from time import process_time

import pytest

import bosphorus

BANDWIDTHS = [f'{rate} Mb/s' for rate in (10, 20, 50, 100, 200, 500, 1000, 2000)]
SHORT, LONG = 80, 400  # rounds; only a long run keeps its snapshot for a later command

pytestmark = [
    pytest.mark.usefixtures('one_thread'),
    pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning'),
]


def scenario(rounds, model=None, bandwidth='100 Mb/s', **sections):
    return {
        'stop': {'rounds': rounds},
        'cluster': {
            'topology': {'star': {'workers': 4, 'servers': 1}},
            'link': {'bandwidth': bandwidth, 'latency': '100 us'},
            'stragglers': {'slow_nodes': {'nodes': [0], 'factor': 3}},
        },
        'learning': {
            'data': 'digits',
            'model': model or {'mlp': {'hidden': [768, 768]}},
            'batch_size': 256,
            'optimizer': {'sgd': {'lr': 0.05}},
        },
        'evaluate': {'target': 0.9},
        'training': 'all_reduce',
        **sections,
    }


def module():
    nn = pytest.importorskip('torch').nn
    layers = nn.Linear(64, 768), nn.ReLU(), nn.Linear(768, 768), nn.ReLU(), nn.Linear(768, 10)
    return nn.Sequential(nn.Flatten(), *layers)


def seconds(document, out, **options):
    began = process_time()
    bosphorus.run(document, out=out, jobs=1, progress=False, **options)
    return process_time() - began


def check_gain(name, document, out, target, **options):
    """Time one command in `out/shared`, and again with `resume: false`, which trains every run."""
    seconds(document | {'stop': {'rounds': 2}}, out / 'warm-up', **options)
    trained = seconds(document | {'resume': False}, out / 'trained', **options)
    shared = seconds(document, out / 'shared', **options)
    ratio = shared / trained
    print(f'\n{name}: {ratio:.2f} of {trained:.1f} s with `resume: false` (at most {target})')
    assert ratio <= target


def test_rerun_after_editing_the_hardware(tmp_path):
    seconds(scenario(LONG), tmp_path / 'shared')
    check_gain('edit', scenario(LONG, bandwidth='1 Gb/s'), tmp_path, 0.1)


@pytest.mark.parametrize('build', [lambda: None, module], ids=['builtin', 'module'])
def test_eight_bandwidths(build, tmp_path):
    swept = scenario(SHORT, build(), vary={'cluster.link.bandwidth': BANDWIDTHS})
    check_gain('eight bandwidths', swept, tmp_path, 0.25)


def test_what_if(tmp_path):
    check_gain('what-if', scenario(SHORT), tmp_path, 0.4, what_if=True)
