"""The FLOP counter, against counts by hand and against PyTorch's unfused operators."""

import pytest
from click.testing import CliRunner

import bosphorus
from bosphorus.simulator.cli.export import export
from bosphorus.simulator.learning.torch_backend.preparation.flops import formulas
from bosphorus.simulator.learning.torch_backend.preparation.flops.counter import FlopCounter

torch = pytest.importorskip('torch', reason='for `make test-torch`')

from tests.simulator.learning.torch_backend.programs import (  # noqa: E402 - it needs torch
    BATCH,
    SPEED,
    points,
    run,
)

pytestmark = [
    pytest.mark.torch,
    pytest.mark.usefixtures('empty_results_folder', 'on_cpu'),
    pytest.mark.filterwarnings('ignore:Sparse'),
]
nn, functional, ones = torch.nn, torch.nn.functional, torch.ones


def count(function, *, rounds_up=False):
    with FlopCounter(rounds_up=rounds_up) as counter:
        function()
    assert not counter.uncounted
    return counter.flops


def count_kernel(name, *, rounds_up=False, **values):
    """Count an operator of a device that is absent, with *values* placed by its schema."""
    declared = getattr(torch.ops.aten, name).default._schema.arguments
    arguments = [values.get(argument.name) for argument in declared]
    return FlopCounter(rounds_up=rounds_up)._count(name, arguments, None)


def test_a_frozen_depthwise_body_costs_only_its_forward_pass():
    body = nn.Conv1d(4, 4, 3, groups=4).requires_grad_(False)
    module = nn.Sequential(body, nn.Conv1d(4, 4, 3, groups=4), nn.Flatten(), nn.Linear(8, 3))
    frozen, trained, head = 4 * 4 * 3, 2 * 4 * 3, 8 * 3  # multiply-adds
    result = run('all_reduce', module, data=points(shape=(4, 6)))
    assert result.seconds * SPEED == pytest.approx(2 * BATCH * (frozen + 2 * trained + 3 * head))


PRODUCTS = {
    'addmm_': (lambda: ones(2, 5).addmm_(ones(2, 3), ones(3, 5)), 30),
    'out': (lambda: torch.mm(ones(2, 3), ones(3, 5), out=ones(2, 5)), 30),
    'baddbmm_': (lambda: ones(4, 2, 5).baddbmm_(ones(4, 2, 3), ones(4, 3, 5)), 120),
    'addbmm_': (lambda: ones(2, 5).addbmm_(ones(4, 2, 3), ones(4, 3, 5)), 120),
    'addmv_': (lambda: ones(2).addmv_(ones(2, 3), ones(3), alpha=2), 6),
    'linear': (lambda: functional.linear(ones(4, 2, 3), ones(5, 3)), 120),
    'bilinear': (lambda: functional.bilinear(ones(2, 3), ones(2, 4), ones(5, 3, 4)), 120 + 40),
    'transposed': (lambda: functional.conv_transpose1d(ones(2, 3, 4), ones(3, 5, 2)), 240),
    'sparse.mm': (lambda: torch.sparse.mm(torch.eye(3).to_sparse(), ones(3, 5)), 15),
    'csr': (lambda: torch.eye(3).to_sparse_csr() @ ones(3, 5), 15),
    'sparse right': (lambda: ones(5, 3) @ torch.eye(3).to_sparse(), 15),
    'sparse vector': (lambda: torch.eye(3).to_sparse() @ ones(3), 3),
}


@pytest.mark.parametrize('mode', [torch.enable_grad, torch.inference_mode])
@pytest.mark.parametrize('name', PRODUCTS)
def test_a_product_counts_two_flops_per_multiply_add(name, mode):
    product, multiply_adds = PRODUCTS[name]
    with mode():
        assert count(product) == 2 * multiply_adds


def test_a_product_of_two_sparse_matrices_is_reported_as_uncounted():
    matrix = torch.eye(3).to_sparse()
    with FlopCounter(rounds_up=False) as counter:
        torch.sparse.mm(matrix, matrix)
    assert counter.uncounted


def test_a_failing_formula_gives_a_warning_even_for_stock_layers(monkeypatch):
    monkeypatch.setitem(formulas.FORWARD, 'addmm', lambda *_: 1 // 0)
    warnings = run('all_reduce', nn.Linear(6, 3)).warnings
    assert any('`aten::addmm`, whose FLOPs cannot be counted' in text for text in warnings)


@pytest.mark.parametrize(
    'formula',
    [lambda *_, out=None, **__: out.numel(), lambda *_, out_val=None, **__: out_val.numel()],
    ids=['PyTorch 2.3', 'later'],
)
def test_a_registered_formula_counts_only_where_there_is_no_own(monkeypatch, formula):
    from torch.utils.flop_counter import flop_registry

    for operator in (torch.ops.aten._pdist_forward, torch.ops.aten.mm):
        monkeypatch.setitem(flop_registry, operator, formula)
    assert count(lambda: torch.pdist(ones(4, 2))) == 6
    assert count(lambda: ones(2, 3) @ ones(3, 5)) == 60


@pytest.mark.parametrize('rounds_up', [False, True])
def test_the_linear_operator_of_mps_counts_like_the_products_on_the_cpu(rounds_up):
    layer, inputs = nn.Linear(3, 5), ones(4, 2, 3)
    expected = count(lambda: layer(inputs).sum().backward(), rounds_up=rounds_up)
    values = {'self': inputs, 'weight': layer.weight, 'output_mask': [False, True, True]}
    backward = count_kernel('linear_backward', **values, rounds_up=rounds_up)
    assert count_kernel('linear', input=inputs, weight=layer.weight) + backward == expected


@pytest.mark.parametrize('bias', [False, True])
@pytest.mark.parametrize(('frozen', 'has_gradient'), [('none', False), ('l0', False), ('', True)])
def test_fused_lstm_kernels_count_like_their_products(monkeypatch, frozen, has_gradient, bias):
    layer = nn.LSTM(5, 7, num_layers=2, bidirectional=True, bias=bias)
    for name, weight in layer.named_parameters():
        weight.requires_grad = frozen not in name
    inputs, state = ones(6, 3, 5, requires_grad=has_gradient), ones(4, 3, 7)
    counts = {'onednn': count(lambda: layer(inputs)[0].sum().backward())}
    values = {'input': inputs, 'bidirectional': True}
    values |= dict.fromkeys(['weight', 'params'], (*layer.parameters(),))
    for kernels, hx in {
        ('_cudnn_rnn', '_cudnn_rnn_backward'): state,
        ('miopen_rnn', 'miopen_rnn_backward'): state,
        ('_lstm_mps', 'lstm_mps_backward'): [state, state],
    }.items():
        counts[kernels] = sum(count_kernel(name, **values, hx=hx) for name in kernels)
    monkeypatch.setattr(torch.backends.mkldnn, 'enabled', False)
    assert counts == dict.fromkeys(counts, count(lambda: layer(inputs)[0].sum().backward()))


@pytest.mark.parametrize('trained', ['qkv', 'qv', 'k', 'v'])
def test_fused_attention_counts_like_its_products(trained):
    query, key, value = (ones(2, 3, 5, 8, requires_grad=name in trained) for name in 'qkv')
    attention = functional.scaled_dot_product_attention
    fused = count(lambda: attention(query, key, value).sum().backward())
    assert fused == count(lambda: ((query @ key.mT).softmax(-1) @ value).sum().backward())


class GraphConvolution(nn.Module):
    def __init__(self, convert, holder='attribute'):
        super().__init__()
        self.first, self.head = nn.Linear(6, 5), nn.Linear(5, 3)
        matrix = convert(torch.eye(5).roll(1, 0) + torch.eye(5))
        if holder == 'buffer':
            self.register_buffer('adjacency', matrix)
        else:
            self.adjacency = [matrix] if holder == 'list' else matrix

    def forward(self, inputs):
        matrix = self.adjacency[0] if isinstance(self.adjacency, list) else self.adjacency
        return self.head(torch.sparse.mm(matrix, self.first(inputs).T).T)


@pytest.mark.parametrize('holder', ['attribute', 'buffer', 'list'])
@pytest.mark.parametrize('layout', ['to_sparse', 'to_sparse_csr'])
def test_a_sparse_matrix_trains_like_a_dense_one_and_costs_its_entries(layout, holder):
    def train(conversion):
        torch.manual_seed(0)
        module = GraphConvolution(getattr(torch.Tensor, conversion), holder)
        return run('all_reduce', module, workers=2, rounds=2)

    sparse, dense = train(layout), train('clone')
    assert sparse.warnings == dense.warnings
    assert sparse.totals['test_loss'] == pytest.approx(dense.totals['test_loss'])
    assert sparse.seconds * SPEED == pytest.approx(2 * 3 * 2 * BATCH * (30 + 10 + 15), rel=1e-4)


def test_an_export_names_the_sparse_buffer_that_it_lacks(tmp_path):
    from safetensors.torch import load_file

    module, file = GraphConvolution(torch.Tensor.to_sparse, 'buffer'), tmp_path / 'w.safetensors'
    trained = run('all_reduce', module)
    result = CliRunner().invoke(export, [str(trained.results.folders[0]), '--weights', str(file)])
    assert 'lacks the sparse tensors (adjacency)' in result.stderr
    assert module.load_state_dict(load_file(file), strict=False).missing_keys == ['adjacency']


@pytest.mark.parametrize(('factor', 'layers'), [(1, 'all'), (2, 'all'), (2, 'fitting')])
def test_a_checkpoint_of_another_sparse_matrix_gives_a_warning(factor, layers):
    [folder] = run('all_reduce', GraphConvolution(torch.Tensor.to_sparse, 'buffer')).results.folders
    module = GraphConvolution(lambda matrix: (factor * matrix).to_sparse_csr(), 'buffer')
    warnings = run('all_reduce', module, start=str(folder), start_layers=layers).warnings
    assert any('sparse tensor `adjacency`' in text for text in warnings) == (factor != 1)


def test_a_sparse_parameter_is_rejected_with_a_remedy():
    module = GraphConvolution(lambda matrix: nn.Parameter(matrix.to_sparse()))
    with pytest.raises(bosphorus.BosphorusError, match='values in a dense parameter'):
        run('all_reduce', module)


def test_a_sparse_buffer_that_changes_is_rejected_with_a_remedy():
    class Decaying(GraphConvolution):
        def forward(self, inputs):
            self.adjacency.mul_(0.9)
            return super().forward(inputs)

    with pytest.raises(bosphorus.BosphorusError, match='values in a dense buffer'):
        run('all_reduce', Decaying(torch.Tensor.to_sparse, 'buffer'))
