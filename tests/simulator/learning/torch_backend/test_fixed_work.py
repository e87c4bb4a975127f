"""Work that does not grow with the batch takes the time of its FLOPs, counted by hand."""

import random

import pytest

import bosphorus

torch = pytest.importorskip('torch', reason='for `make test-torch`')

pytestmark = [pytest.mark.torch, pytest.mark.filterwarnings('error:model. :UserWarning')]
nn, functional, data = torch.nn, torch.nn.functional, torch.utils.data
NODES, FEATURES, CLASSES, SPEED, ROUNDS = 60, 20, 4, 1e6, 2
ADJACENCY, TABLE = torch.eye(NODES), torch.ones(NODES, FEATURES)
LAYER, MIXING = 2 * NODES * FEATURES * CLASSES, 2 * NODES * NODES * CLASSES
LABELED = data.StackDataset(node=torch.arange(40), label=torch.arange(40) % CLASSES)


def graph_step(net, batch):
    return functional.cross_entropy((ADJACENCY @ net(TABLE))[batch['node']], batch['label'])


GRAPH = bosphorus.Trainable(nn.Linear(FEATURES, CLASSES), step=graph_step)


@pytest.fixture
def seconds(tmp_path):
    """Return the time per round of one worker, which sends nothing."""

    def seconds(model, samples, training='all_reduce', device=None, **learning):
        learning = {'batch_size': 8, 'optimizer': 'sgd'} | learning
        device = device or {'speed': f'{SPEED} flop/s'}
        scenario = {
            'stop': {'rounds': ROUNDS},
            'cluster': {'topology': {'star': {'workers': 1}}, 'device': device},
            'learning': {'data': (samples, samples), 'model': model} | learning,
            'training': training,
        }
        totals = bosphorus.run(scenario, out=tmp_path, progress=False).totals()
        return totals['simulated_seconds'].item() / ROUNDS

    return seconds


@pytest.mark.parametrize(
    ('options', 'passes'),
    [
        ({}, 1),
        ({'batch_size': 'full'}, 1),
        ({'training': 'ddp'}, 1),
        ({'gradient_accumulation_steps': 2}, 2),
        ({'training': {'all_reduce': {'local_steps': 3}}}, 3),
    ],
)
def test_each_pass_over_a_whole_graph_takes_the_same_time(seconds, options, passes):
    expected = passes * 3 * (LAYER + MIXING) / SPEED
    assert seconds(GRAPH, LABELED, **options) == pytest.approx(expected, rel=0.01)


def test_a_measured_step_and_a_simulated_model_replace_the_fixed_work(seconds):
    assert seconds(GRAPH, LABELED, device={'step_time': '2 s'}) == pytest.approx(2, rel=0.01)
    large = {'size': {'parameters': 84, 'flops': '1 Mflop'}}
    assert seconds(GRAPH, LABELED, simulate_as=large) == pytest.approx(3 * 8, rel=0.01)


class Prompted(nn.Module):
    """Compares each sample with prompts, which a frozen layer encodes in every pass."""

    def __init__(self):
        super().__init__()
        self.encoder = nn.Linear(FEATURES, CLASSES).requires_grad_(False)
        self.head = nn.Linear(FEATURES, CLASSES)

    def forward(self, inputs):
        return self.head(inputs) + self.encoder(TABLE).mean(0)


@pytest.mark.parametrize('size', [2, 40])
def test_frozen_fixed_work_has_no_backward_pass(seconds, size):
    samples = data.TensorDataset(torch.ones(40, FEATURES), torch.arange(40) % CLASSES)
    per_sample = 2 * (2 * FEATURES * CLASSES)  # the outputs and the gradient of the weights
    expected = (LAYER + size * per_sample) / SPEED
    assert seconds(Prompted(), samples, batch_size=size) == pytest.approx(expected, rel=0.01)


def test_samples_of_different_sizes_are_not_fixed_work(seconds):
    sets = [{'points': torch.ones(1 + row, FEATURES)} for row in range(40)]
    model = bosphorus.Trainable(
        nn.Linear(FEATURES, CLASSES),
        step=lambda net, batch: net(batch).square().mean(),
        collate=lambda samples: torch.cat([sample['points'] for sample in samples]),
    )
    small, large = (seconds(model, data.ConcatDataset([sets]), batch_size=n) for n in (8, 16))
    assert large == pytest.approx(2 * small, rel=0.01)


class RandomSets:
    def __init__(self, sizes):
        self.sizes = sizes

    def __len__(self):
        return 40

    def __getitem__(self, _):
        return {'points': torch.ones(random.choice(self.sizes), FEATURES)}


@pytest.mark.parametrize('sizes', [range(5, 63), range(1, 20), range(30, 40), range(2, 99)])
def test_samples_of_random_sizes_are_not_fixed_work(seconds, tmp_path, sizes):
    model = bosphorus.Trainable(
        nn.Linear(FEATURES, CLASSES),
        step=lambda net, batch: net(batch).square().mean(),
        collate=lambda samples: torch.cat([sample['points'] for sample in samples]),
    )
    with pytest.warns(bosphorus.BosphorusWarning):  # that the FLOPs of a step vary
        seconds(model, RandomSets(sizes))
    assert 'fixed_flops' not in next(tmp_path.rglob('manifest.json')).read_text()


def test_an_algorithms_call_on_a_whole_graph_takes_the_time_of_its_flops(seconds):
    def step(net, batch):
        nodes = ADJACENCY @ net(TABLE)
        return functional.cross_entropy(nodes[batch['node']] @ nodes[:CLASSES].T, batch['label'])

    def embed(net, _):
        return (ADJACENCY @ net(TABLE)).sum()

    @bosphorus.plugin.algorithm
    def calling(node):
        for _ in node.rounds():
            yield node.call(embed, node.model)
            node.apply((yield node.gradient(node.model)))

    model = bosphorus.Trainable(nn.Linear(FEATURES, CLASSES), step=step)
    expected = (1 + 3) * (LAYER + MIXING) / SPEED
    assert seconds(model, LABELED, calling) == pytest.approx(expected, rel=0.03)
