"""Hugging Face datasets and PyG graphs train as with the `DataLoader` of their library."""

import numpy as np
import pytest

from bosphorus import Trainable
from bosphorus.simulator.diagnostics.errors import BosphorusError, DataError
from bosphorus.simulator.identity.torch_state import torch_state
from bosphorus.simulator.learning.data.user_datasets import UserDataset

torch = pytest.importorskip('torch', reason='for `make test-torch`')
datasets = pytest.importorskip('datasets', reason='for `make test-torch`')

from tests.simulator.learning.torch_backend.test_plain_loop import (  # noqa: E402 - it needs torch
    assert_trained_like,
    on,
    plain_loop,
    points,
    run,  # noqa: F401 - a fixture
    total,
)

# ruff: noqa: F811 - the fixture
pytestmark = [pytest.mark.torch, pytest.mark.slow]
nn, functional = torch.nn, torch.nn.functional


def table(samples):
    inputs, labels = samples.tensors
    return datasets.Dataset.from_dict({'x': inputs.tolist(), 'label': labels.tolist()})


def row_step(module, batch):
    return functional.cross_entropy(module(batch['x']), batch['label'])


def transposed_step(module, batch):
    """Take the list of columns that `DataLoader` makes of unformatted rows."""
    return row_step(module, batch | {'x': torch.stack(batch['x'], dim=1)})


def to_tensors(rows):
    return rows | {'x': [torch.tensor(row) for row in rows['x']]}


@pytest.mark.parametrize(
    ('prepare', 'step'),
    [
        (lambda rows: rows, row_step),
        (lambda rows: rows, transposed_step),
        (lambda rows: torch.utils.data.Subset(rows, range(len(rows))), row_step),
        (lambda rows: rows.with_format('torch'), row_step),
        (lambda rows: rows.with_format('numpy'), row_step),
        (lambda rows: rows.with_transform(to_tensors), row_step),
    ],
    ids=['plain', 'transposed', 'subset', 'torch', 'numpy', 'transform'],
)
def test_a_huggingface_dataset_trains_like_a_plain_loop(run, prepare, step):
    module, samples = nn.Linear(4, 3), points()
    results = run(Trainable(module, step=step), prepare(table(samples)), clients=2)
    assert_trained_like(results, plain_loop(module, on(samples)))
    assert total(results, 'test_loss') == pytest.approx(on(samples)(module).item(), rel=1e-5)


def test_flower_partitions_on_disk_train_and_are_reused(run, tmp_path):
    module, samples = nn.Linear(4, 3), points(24)
    table(samples).save_to_disk(tmp_path / 'table')

    def train():
        rows = datasets.load_from_disk(tmp_path / 'table')
        shards = [rows.shard(2, index, contiguous=True) for index in range(2)]
        splits = [shard.train_test_split(test_size=4, shuffle=False) for shard in shards]
        data = [split.with_transform(to_tensors) for split in splits]
        return run(Trainable(module, step=row_step), None, clients=2, data=data)

    first, second = train(), train()
    assert first.folders == second.folders
    used = torch.utils.data.TensorDataset(*samples[[*range(8), *range(12, 20)]])
    assert_trained_like(first, plain_loop(module, on(used)))


def test_a_huggingface_transform_gets_the_whole_batch(run):
    def pad(rows):
        tokens = [torch.tensor(row) for row in rows['x']]
        padded = nn.utils.rnn.pad_sequence(tokens, batch_first=True)
        return {'x': padded, 'label': torch.tensor(rows['label'])}

    columns = {'x': [[1 + k % 5] * (1 + k % 3) for k in range(8)], 'label': [0, 1] * 4}
    rows = datasets.Dataset.from_dict(columns).with_transform(pad)
    module = nn.EmbeddingBag(6, 2, padding_idx=0)
    results = run(Trainable(module, step=row_step), rows)
    assert_trained_like(results, plain_loop(module, lambda module: row_step(module, rows[:])))


def test_unusable_huggingface_data_is_explained(run):
    from PIL import Image

    rows = table(points())
    with pytest.raises(DataError, match='streaming=True'):
        UserDataset(rows.to_iterable_dataset())
    with pytest.raises(DataError, match=r"found \['train', 'dev'\]"):
        UserDataset(datasets.DatasetDict(train=rows, dev=rows))
    with pytest.raises(BosphorusError, match=r"keys \['x', 'label'\].*step="):
        run(nn.Linear(4, 3), rows)
    images = datasets.Dataset.from_dict({'x': [Image.new('L', (2, 2))] * 4, 'label': [0, 1] * 2})
    with pytest.raises(BosphorusError, match='Convert them to tensors'):
        run(Trainable(nn.Linear(4, 3), step=row_step), images)


@pytest.fixture(scope='module')
def geometric():
    return pytest.importorskip('torch_geometric', reason='for `make test-torch`')


@pytest.fixture
def graphs(geometric):
    """Rings of different sizes, with float64 features."""
    rings = []
    for index in range(8):
        nodes = torch.arange(3 + index % 3)
        rings.append(
            geometric.data.Data(
                x=torch.randn(len(nodes), 4, dtype=torch.float64),
                edge_index=torch.stack([nodes, nodes.roll(1)]),
                y=torch.tensor([index % 2]),
            )
        )
    return rings


def graph_step(module, batch):
    from torch_geometric.nn import global_mean_pool

    logits = global_mean_pool(module(batch.x, batch.edge_index), batch.batch)
    return functional.cross_entropy(logits, batch.y)


@pytest.mark.parametrize('is_list', [True, False])
def test_graphs_train_like_a_plain_loop(run, geometric, graphs, is_list):
    module, collate = geometric.nn.GCNConv(4, 2), geometric.data.Batch.from_data_list
    samples = graphs
    if not is_list:
        samples = geometric.data.InMemoryDataset()
        samples.data, samples.slices = samples.collate(graphs)
    model = Trainable(module, step=graph_step, collate=None if is_list else collate)
    first, second = (run(model, samples, clients=2) for _ in range(2))
    assert first.folders == second.folders
    assert graphs[0].x.dtype == torch.float64
    batch = collate(graphs)
    batch.x = batch.x.float()
    assert_trained_like(first, plain_loop(module, lambda module: graph_step(module, batch)))


def test_the_methods_that_a_library_generates_are_not_patches(geometric, monkeypatch):
    layer = geometric.nn.GCNConv(4, 2)
    assert torch_state() == ''
    monkeypatch.setattr(type(layer), 'propagate', lambda *_, x, **__: x)
    assert torch_state() != ''


def test_the_label_of_a_graph_can_be_partitioned_and_attacked(graphs):
    data = UserDataset((graphs, graphs))(None)
    assert data.train.targets.tolist() == [0, 1] * 4
    flipped = data.raw.read(data.train.inputs[:2], np.array([1, 0]))
    assert [graph.y.tolist() for graph in flipped] == [[1], [0]]
    assert graphs[0].y.tolist() == [0]


def test_a_sample_with_a_detach_method_need_not_be_a_tensor():
    class Node:
        def __init__(self, value):
            self.value = torch.tensor(value)

        def detach(self):
            return self

    class Nodes:
        def __init__(self, offset):
            self.offset = offset

        def __len__(self):
            return 5

        def __getitem__(self, index):
            return Node(index + self.offset), index % 2

    assert len({UserDataset(Nodes(offset))(None).sha256 for offset in (0, 0, 1)}) == 2
