"""Ordinary modules, losses and optimizers give the results of a plain PyTorch loop."""

import gc
import weakref
from copy import deepcopy
from functools import partial

import numpy as np
import pytest

import bosphorus
from bosphorus.simulator.diagnostics.errors import BosphorusError, DataError
from bosphorus.simulator.diagnostics.notices import collect_warnings
from bosphorus.simulator.learning import Task
from bosphorus.simulator.learning.torch_backend.detection import optimizer_for
from bosphorus.simulator.learning.torch_backend.model import build_plugin_model
from bosphorus.simulator.learning.torch_backend.optimizers.update import TorchUpdate

torch = pytest.importorskip('torch', reason='for `make test-torch`')

from tests.simulator.learning.torch_backend.test_module_runs import (  # noqa: E402 - it needs torch
    assert_same_state,
    exported,
    scenario,
    total,
)

pytestmark = pytest.mark.torch
nn, functional = torch.nn, torch.nn.functional
TensorDataset = torch.utils.data.TensorDataset
STEPS = 4


@pytest.fixture
def run(tmp_path):
    """Take four full-batch steps: as local steps, or as rounds of another algorithm."""
    torch.manual_seed(0)

    def run(model, samples, training='all_reduce', *, clients=1, servers=1, more=None, **learning):
        rounds = 1 if training == 'fedavg' else STEPS
        training = {'fedavg': {'local_steps': STEPS}} if training == 'fedavg' else training
        learning = {'data': ([samples] * clients, samples), 'batch_size': 'full'} | learning
        content = scenario(model, training, rounds=rounds, clients=clients, **learning)
        if servers > 1:
            content['cluster']['topology']['star']['servers'] = servers
        return bosphorus.run(content | (more or {}), out=tmp_path, progress=False)

    return run


def plain_loop(module, step, optimizer=lambda module: torch.optim.SGD(module.parameters(), 0.1)):
    optimizer = optimizer(module)
    for _ in range(STEPS):
        optimizer.zero_grad()
        step(module).backward()
        optimizer.step()
    return module


def on(samples, loss=functional.cross_entropy):
    return lambda module: loss(module(samples.tensors[0]), samples.tensors[1])


def assert_trained_like(results, module):
    assert_same_state(exported(results.folders[0]), module)


def points(count=12, classes=3):
    inputs = torch.randn(count, 4)
    return TensorDataset(inputs, inputs[:, :classes].argmax(1))


def evaluation(model, task, samples, batch_size):
    """Return the test scores of a module's own weights, the loss name and the warnings."""
    with collect_warnings() as messages:
        wrapped = build_plugin_model(lambda: model, task)
        wrapped.scorer.eval_batch_size = batch_size
        parameters = wrapped.reset(np.random.default_rng(0))
        scores = wrapped.evaluate(parameters, *(tensor.numpy() for tensor in samples.tensors))
    return scores, wrapped.loss_name, messages


def hardest_three(outputs, targets):
    return functional.cross_entropy(outputs, targets, reduction='none').topk(3).values.mean()


def test_a_loss_may_need_more_than_two_samples(run):
    module, samples = nn.Linear(4, 3), points()
    results = run((module, hardest_three), samples)
    assert_trained_like(results, plain_loop(module, on(samples, hardest_three)))
    hits = module(samples.tensors[0]).argmax(1) == samples.tensors[1]
    assert total(results, 'test_accuracy') == pytest.approx(hits.float().mean().item())


@pytest.mark.filterwarnings('ignore:Using a target size')
def test_several_heads_may_regress_one_target(run):
    module, samples = nn.Linear(4, 3), TensorDataset(torch.randn(9, 4), torch.randn(9, 1))
    results = run((module, functional.mse_loss), samples)
    assert_trained_like(results, plain_loop(module, on(samples, functional.mse_loss)))


LATEST = None


class WeightedByGlobal:
    def __call__(self, outputs, targets):
        return functional.cross_entropy(outputs, targets, weight=LATEST.class_weights)


def with_global_buffer():
    global LATEST
    LATEST = nn.Linear(4, 3)
    nn.init.eye_(LATEST.weight)
    nn.init.zeros_(LATEST.bias)
    LATEST.register_buffer('class_weights', torch.tensor([1, 1.5, 4]))
    return LATEST, WeightedByGlobal()


@pytest.mark.filterwarnings('ignore:.*changed a global:bosphorus.BosphorusWarning')
@pytest.mark.parametrize('is_instance', [False, True])
def test_a_loss_may_read_a_constant_buffer_through_a_global(run, is_instance):
    samples = points()
    results = run(with_global_buffer() if is_instance else with_global_buffer, samples)
    module, loss = with_global_buffer()
    assert_trained_like(results, plain_loop(module, on(samples, loss)))


def with_gradient_hook():
    module = nn.Linear(4, 3)
    nn.init.eye_(module.weight)
    nn.init.zeros_(module.bias)
    module.weight.register_hook(lambda gradient: gradient.tril())
    return module


def test_a_gradient_hook_runs_on_the_copies(run):
    module, samples = with_gradient_hook(), points()
    assert_trained_like(run(module, samples, clients=5), plain_loop(module, on(samples)))


def with_clipping_hook(first=None):
    module = nn.Sequential(first or nn.Identity(), nn.Linear(4, 3))
    module.limit = 10
    module[1].weight.register_hook(lambda gradient: gradient.clamp(-module.limit, module.limit))
    return module


@pytest.mark.parametrize('is_lazy', [False, True])
def test_a_gradient_hook_that_reads_its_module_needs_a_factory(is_lazy):
    def build():
        return with_clipping_hook(nn.LazyLinear(4) if is_lazy else None)

    instance, task = build(), Task((4,), 3)
    with pytest.raises(DataError, match=r'hook on `1\.weight` would not run'):
        build_plugin_model(lambda: instance, task)
    with collect_warnings() as messages:
        model = build_plugin_model(build, task)
    assert not messages
    parameters = model.init(np.random.default_rng(0))[None]
    inputs, labels = np.full((1, 3, 4), 1e4, np.float32), np.arange(3)[None]
    gradients = model.losses_and_gradients(parameters, inputs, labels).gradients
    assert np.abs(gradients[0, -15:-3]).max() == 10


def test_parameter_groups_may_follow_flags_on_parameters(run):
    def optimizer(module):
        groups = [
            {'params': [p], 'weight_decay': 0 if getattr(p, 'no_decay', False) else 1}
            for p in module.parameters()
        ]
        return torch.optim.SGD(groups, 0.1)

    module, samples = nn.Linear(4, 3), points()
    module.bias.no_decay = True
    results = run(module, samples, optimizer=optimizer)
    assert_trained_like(results, plain_loop(module, on(samples), optimizer))


def test_a_pytorch_optimizer_runs_on_the_server(run):
    module, samples, adam = nn.Linear(4, 3), points(), partial(torch.optim.RAdam, lr=0.05)
    training = {'fedavg': {'local_steps': 1, 'server_optimizer': adam}}
    results = run(module, samples, training, clients=2, optimizer={'sgd': {'lr': 1.0}})
    plain_loop(module, on(samples), lambda module: adam(module.parameters()))
    assert_trained_like(results, module)


def test_a_cached_optimizer_does_not_keep_its_model_in_memory():
    model = build_plugin_model(lambda: nn.Linear(4, 3), Task((4,), 3))
    update = TorchUpdate(lambda module: torch.optim.Adam(module.parameters()))
    optimizer, reference = optimizer_for(model, update.optimizer), weakref.ref(model)
    del model
    gc.collect()
    assert (reference(), optimizer.update.moments) == (None, 2)


def test_trial_passes_leave_the_original_unchanged():
    module = nn.Sequential(nn.Linear(4, 3), nn.BatchNorm1d(3)).eval()
    module.seen = []
    module.register_forward_hook(lambda own, *_: own.seen.append(1))
    before = deepcopy(module.state_dict())
    build_plugin_model(lambda: module, Task((4,), 3))
    torch.testing.assert_close(module.state_dict(), before, rtol=0, atol=0)
    assert (module.seen, module.training, module[0].weight.grad) == ([], False, None)


class Routed(nn.Module):
    """Has a layer that never runs, and one that runs in every other step."""

    def __init__(self):
        super().__init__()
        self.used, self.idle, self.sometimes = (nn.Linear(4, 3) for _ in range(3))
        self.register_buffer('calls', torch.tensor(0))

    def forward(self, inputs):
        self.calls += self.training
        return self.used(inputs) + (0 if self.calls % 2 else self.sometimes(inputs))


OPTIMIZERS = {
    'sgd': (torch.optim.SGD, {'lr': 0.1, 'momentum': 0.9, 'weight_decay': 0.1}),
    'adamw': (torch.optim.AdamW, {'lr': 0.05, 'weight_decay': 0.5}),
}


@pytest.mark.slow
@pytest.mark.parametrize('training', ['all_reduce', 'fedavg', 'parameter_server'])
@pytest.mark.parametrize('name', OPTIMIZERS)
@pytest.mark.parametrize('is_builtin', [True, False])
def test_a_parameter_without_a_gradient_is_left_alone(run, training, name, is_builtin):
    module, samples, (kind, options) = Routed(), points(), OPTIMIZERS[name]
    optimizer = {name: options} if is_builtin else partial(kind, **options)
    servers = 2 if is_builtin and training == 'parameter_server' else 1
    results = run(module, samples, training, servers=servers, optimizer=optimizer)
    plain_loop(module, on(samples), lambda module: kind(module.parameters(), **options))
    assert_trained_like(results, module)


def test_a_gradient_that_is_zero_still_gets_weight_decay(run):
    module, samples = nn.Sequential(nn.Linear(4, 2), nn.Linear(2, 3)), points()
    nn.init.zeros_(module[1].weight)  # as in LoRA
    kind, options = OPTIMIZERS['sgd']
    results = run(module, samples, optimizer={'sgd': options})
    plain_loop(module, on(samples), lambda module: kind(module.parameters(), **options))
    assert_trained_like(results, module)


def test_a_local_step_tells_a_zero_gradient_from_a_missing_one(run):
    module, samples, (kind, options) = Routed(), points(), OPTIMIZERS['adamw']
    module.sometimes = nn.Sequential(nn.Linear(4, 2), nn.Linear(2, 3))
    nn.init.zeros_(module.sometimes[1].weight)  # as in an expert with LoRA
    results = run(module, samples, 'fedavg', optimizer={'adamw': options})
    plain_loop(module, on(samples), lambda module: kind(module.parameters(), **options))
    assert_trained_like(results, module)


@pytest.mark.parametrize('mode', ['backbone in eval', 'head in training', 'all in eval'])
def test_submodules_keep_their_mode(run, mode):
    layers = [nn.Linear(4, 8), nn.BatchNorm1d(8), nn.Dropout(0.5 * (mode != 'all in eval'))]
    module = nn.Sequential(nn.Sequential(*layers).requires_grad_(False), nn.Linear(8, 3))
    (module[0] if mode == 'backbone in eval' else module).eval()
    module[1].train(mode != 'all in eval')
    samples = points()
    results = run(module, samples, 'fedavg')
    if mode == 'all in eval':
        module.train()
    assert_trained_like(results, plain_loop(module, on(samples)))


def tiny_bert(**options):
    transformers = pytest.importorskip('transformers')
    sizes = {'hidden_size': 8, 'intermediate_size': 8, 'num_attention_heads': 2, 'vocab_size': 20}
    options = {'hidden_dropout_prob': 0, 'attention_probs_dropout_prob': 0} | options
    config = transformers.BertConfig(
        num_labels=3, num_hidden_layers=1, initializer_range=0.5, **sizes, **options
    )
    return transformers.BertForTokenClassification(config)


def padded_tokens(padding):
    rows = [torch.randint(1, 20, (length,)) for length in (3, 12, 4, 5) * 2]
    tokens = nn.utils.rnn.pad_sequence(rows, batch_first=True, padding_value=padding)
    return TensorDataset(tokens, torch.where(tokens == padding, -100, tokens % 3))


def test_a_hugging_face_module_gets_its_attention_mask(run):
    module, samples = tiny_bert(), padded_tokens(-1)
    tokens, labels = samples.tensors
    results = run(module, samples, clients=5)
    batch = {'input_ids': tokens.clamp(min=0), 'attention_mask': tokens >= 0, 'labels': labels}
    assert_trained_like(results, plain_loop(module, lambda module: module(**batch).loss))


def test_unmasked_padding_and_a_pretrained_model_in_eval_warn(run):
    module = tiny_bert(hidden_dropout_prob=0.1).eval()
    module.classifier = nn.Linear(8, 3)
    with pytest.warns(bosphorus.BosphorusWarning) as caught:
        run(module, padded_tokens(0))
    messages = ' '.join(str(warning.message) for warning in caught)
    assert 'gets no attention mask' in messages
    assert 'without dropout' in messages


def token_loss(outputs, targets, ignored=-100):
    return functional.cross_entropy(outputs.flatten(0, 1), targets.flatten(), ignore_index=ignored)


@pytest.mark.parametrize(
    ('loss', 'ignored', 'clients'), [(None, -100, 1), (None, -100, 5), (token_loss, 0, 1)]
)
def test_a_batch_without_targets_is_not_divergence(run, loss, ignored, clients):
    tokens = torch.randint(9, (4, 6))
    labels = (1 + tokens % 2).index_fill(0, torch.tensor(1), ignored)
    module, samples = nn.Embedding(9, 3), TensorDataset(tokens, labels)
    model = module if loss is None else (module, partial(loss, ignored=ignored))
    with pytest.warns(bosphorus.BosphorusWarning, match='A batch has no targets') as caught:
        results = run(model, samples, clients=clients, batch_size=1)
    assert len(caught) == 1
    assert np.isfinite(results.curves()['train_loss'][1:]).all()


def test_workers_with_unequal_token_counts_take_the_mean_of_means(run):
    tokens, labels = torch.randint(9, (2, 2, 20))
    labels[0, 2:] = -100
    module, clients = nn.Embedding(9, 9), [TensorDataset(tokens[[k]], labels[[k]]) for k in (0, 1)]
    results = run(module, None, clients=2, data=(clients, TensorDataset(tokens, labels)))
    plain_loop(module, lambda module: sum(on(own, token_loss)(module) for own in clients) / 2)
    assert_trained_like(results, module)


CLASS_WEIGHTS = torch.tensor([1.0, 1.0, 10.0])


def by_hand(outputs, targets):
    weights = CLASS_WEIGHTS[targets]
    losses = functional.cross_entropy(outputs, targets, reduction='none')
    return (weights * losses).sum() / weights.sum() / 4


MEANS = {
    'class weights': nn.CrossEntropyLoss(CLASS_WEIGHTS),
    'smoothed': nn.CrossEntropyLoss(CLASS_WEIGHTS, label_smoothing=0.1),
    'ignored class': nn.CrossEntropyLoss(ignore_index=0),
    'by hand': by_hand,
    'selection': lambda outputs, targets: outputs[targets > 0].square().mean(),
}


@pytest.mark.parametrize('loss', MEANS.values(), ids=MEANS)
@pytest.mark.parametrize('batch_size', [1, 7, 25])
def test_a_weighted_mean_is_its_value_on_the_whole_test_set(loss, batch_size):
    inputs, labels = points(40).tensors
    module, samples = nn.Linear(4, 3), TensorDataset(inputs[labels.argsort()], labels.sort().values)
    scores, name, messages = evaluation((module, loss), Task((4,), 3), samples, batch_size)
    assert scores.loss == pytest.approx(on(samples, loss)(module).item(), rel=1e-5)
    assert 'batches' not in name
    assert not messages


def test_another_loss_is_labeled_a_mean_over_batches():
    module, samples = nn.Linear(4, 3), points(20)
    scores, name, [message] = evaluation((module, hardest_three), Task((4,), 3), samples, 10)
    halves = [on(TensorDataset(*samples[k : k + 10]), hardest_three)(module) for k in (0, 10)]
    assert scores.loss == pytest.approx(sum(halves).item() / 2)
    assert name == 'hardest_three (mean over batches)'
    assert 'eval_batch_size' in message
    assert not evaluation((module, hardest_three), Task((4,), 3), samples, 20)[2]


def test_a_loss_of_differently_weighted_means_is_averaged_over_batches_with_a_warning():
    def two_terms(outputs, targets):
        weights = torch.tensor([1.0] * 9 + [20.0])  # no sample of the probe has the last class
        return functional.cross_entropy(outputs, targets, weights) + outputs.square().mean()

    torch.manual_seed(0)
    labels = torch.arange(40) % 9
    labels[[1, 2, 3]] = 9
    module, samples = nn.Linear(4, 10), TensorDataset(torch.randn(40, 4), labels)
    scores, _, [message] = evaluation((module, two_terms), Task((4,), 10), samples, 20)
    halves = [on(TensorDataset(*samples[k : k + 20]), two_terms)(module) for k in (0, 20)]
    assert scores.loss == pytest.approx(sum(halves).item() / 2)
    assert 'mean over batches' in message


def binary(loss):
    return lambda outputs, targets: loss(outputs[:, 0], targets.float())


@pytest.mark.parametrize(
    ('last', 'units', 'loss', 'predict'),
    [
        (nn.Sigmoid(), 1, binary(functional.binary_cross_entropy), lambda o: o[:, 0] > 0.5),
        (nn.Sigmoid(), 1, binary(functional.mse_loss), lambda o: o[:, 0] > 0.5),
        (nn.Identity(), 1, binary(nn.BCEWithLogitsLoss()), lambda o: o[:, 0] > 0),
        (nn.LogSoftmax(1), 2, functional.nll_loss, lambda o: o.argmax(1)),
        (nn.Identity(), 1, binary(functional.mse_loss), None),
        (nn.Identity(), 2, lambda o, t: functional.cross_entropy(-o, t), None),  # distances
        (nn.Identity(), 5, lambda o, t: functional.cross_entropy(o[:, 3:], t), None),  # two tasks
    ],
)
def test_accuracy_is_reported_only_where_the_loss_confirms_it(last, units, loss, predict):
    torch.manual_seed(0)
    module, samples = nn.Sequential(nn.Linear(4, units), last), points(50, 2)
    accuracy = evaluation((module, loss), Task((4,), 2), samples, 50)[0].accuracy
    if predict is None:
        assert np.isnan(accuracy)
    else:
        hits = predict(module(samples.tensors[0])) == samples.tensors[1]
        assert accuracy == pytest.approx(hits.float().mean().item())


@pytest.mark.parametrize('is_redirected', [False, True])
def test_a_run_may_stop_at_an_accuracy_that_the_loss_does_not_confirm(run, is_redirected):
    module, samples = nn.Linear(4, 3), points()

    def distillation(outputs, targets):
        teacher = torch.tensor([1.0, 0, 0]).expand_as(outputs)
        return sum(map(functional.cross_entropy, [outputs] * 3, [targets, teacher, teacher]))

    def penalized(outputs, targets):
        return distillation(outputs, targets) + module.weight.norm()

    loss, stop = penalized if is_redirected else distillation, {'rounds': STEPS, 'accuracy': 0.99}
    with pytest.warns(bosphorus.BosphorusWarning, match='read as logits'):
        results = run((module, loss), samples, more={'stop': stop})
    hits = plain_loop(module, on(samples, loss))(samples.tensors[0]).argmax(1) == samples.tensors[1]
    assert total(results, 'test_accuracy') == pytest.approx(hits.float().mean().item())


def test_accuracy_and_perplexity_leave_out_the_label_that_the_loss_ignores():
    tokens, labels = torch.randint(5, (2, 10, 6))
    module, task = nn.Embedding(5, 5), Task((6,), 5, tokens=5, steps=6)

    def doubled(outputs, targets):
        return 2 * token_loss(outputs, targets, 0)

    scores = evaluation((module, doubled), task, TensorDataset(tokens, labels), 4)[0]
    hits = (module(tokens).argmax(-1) == labels)[labels > 0]
    assert scores.accuracy == pytest.approx(hits.float().mean().item())
    assert scores.perplexity == pytest.approx(token_loss(module(tokens), labels, 0).exp().item())


def smoothed(amount):
    return lambda outputs, targets: functional.cross_entropy(
        outputs, targets, label_smoothing=amount
    )


@pytest.mark.slow
@pytest.mark.parametrize(
    'loss_with',
    [
        smoothed,
        lambda amount: nn.CrossEntropyLoss(label_smoothing=amount),
        lambda amount: nn.CrossEntropyLoss(torch.tensor([1, 1, 1 + amount])),
        lambda amount: partial(functional.cross_entropy, label_smoothing=amount),
    ],
)
@pytest.mark.parametrize('amount', [0.0, 0.2])
def test_losses_with_different_options_are_not_ranked(run, loss_with, amount):
    variants = {
        name: {'learning': {'model': (nn.Linear(4, 3), loss_with(own))}}
        for name, own in {'first': 0.0, 'second': amount}.items()
    }
    results = run(nn.Linear(4, 3), points(), more={'variants': variants})
    comparison = results.compare(by='final_loss')
    assert len(comparison.groups) == 2
    assert ('the loss functions differ' in repr(comparison)) == bool(amount)


def test_a_run_inside_autocast_is_refused(run):
    with torch.autocast('cpu', torch.bfloat16), pytest.raises(BosphorusError, match='autocast'):
        run(nn.Linear(4, 3), points())


class InBfloat16(nn.Linear):
    def forward(self, inputs):
        return super().forward(inputs).bfloat16()


def test_the_loss_of_bfloat16_outputs_is_computed_in_float32(run):
    module, samples = InBfloat16(4, 1200), points()
    results = run(module, samples, optimizer={'sgd': {'lr': 1e-30}})
    inputs, targets = samples.tensors
    expected = functional.cross_entropy(module(inputs).double(), targets).item()
    assert total(results, 'test_loss') == pytest.approx(expected, rel=1e-5)


@pytest.mark.parametrize('training', ['all_reduce', 'parameter_server', 'gossip'])
def test_the_initial_score_has_the_initial_running_statistics(run, training):
    """The first step of a module with state is computed early, to count its FLOPs."""

    class Counts(nn.Sequential):
        passes = 0

        def forward(self, inputs):
            self.passes += 1
            return super().forward(inputs)

    module = Counts(nn.BatchNorm1d(4), nn.Linear(4, 3))
    samples = TensorDataset(5 + torch.randn(12, 4), torch.arange(12) % 3)
    expected = on(samples)(deepcopy(module).eval()).item()
    curves = run(module, samples, training, clients=3).curves()
    assert curves['test_loss'].iloc[0] == pytest.approx(expected, rel=1e-5)
