"""A run reports state that does not train as in a plain loop, and nothing else."""

import itertools
from copy import deepcopy

import pytest

import bosphorus
from bosphorus import Trainable
from bosphorus.simulator.diagnostics.errors import BosphorusError
from tests.recorded_warnings import recorded_warnings

torch = pytest.importorskip('torch', reason='for `make test-torch`')

from tests.simulator.learning.torch_backend.test_plain_loop import (  # noqa: E402
    STEPS,
    assert_trained_like,
    on,
    plain_loop,
    points,
    run,  # noqa: F401 - a fixture
    total,
)

# ruff: noqa: F811 - the fixture
pytestmark = pytest.mark.torch
nn, functional = torch.nn, torch.nn.functional
TensorDataset = torch.utils.data.TensorDataset


@pytest.fixture
def warned(run):
    """Return the warnings of a run with two workers."""

    def warned(model, training='all_reduce', samples=None, **options):
        with recorded_warnings() as caught:
            run(model, samples or points(), training, **{'clients': 2} | options)
        return [str(w.message) for w in caught if w.category is bosphorus.BosphorusWarning]

    return warned


def step(module, batch):
    return functional.cross_entropy(module(batch[0]), batch[1])


def in_closure():
    calls = 0

    def counting(module, batch):
        nonlocal calls
        calls += module.training
        return step(module, batch) * (2 if calls > 5 else 1)

    return Trainable(nn.Linear(4, 3), step=counting), 'calls'


def in_dictionary():
    state = {'temperature': 1.0}

    def annealing(module, batch):
        state['temperature'] *= 0.99
        return step(module, batch) / state['temperature']

    return Trainable(nn.Linear(4, 3), step=annealing), 'temperature'


def in_iterator():
    counter = itertools.count()

    def counting(module, batch):
        return step(module, batch) * (2 if next(counter) > 5 else 1)

    return Trainable(nn.Linear(4, 3), step=counting), 'counter'


def in_index():
    state, temperatures = {'position': 0}, [1.0] * 6 + [0.5] * 200

    def scheduled(module, batch):
        state['position'] += module.training
        return step(module, batch) / temperatures[state['position']]

    return Trainable(nn.Linear(4, 3), step=scheduled), 'position'


def in_gradient_only():
    class Reversing(nn.Linear):
        seen = 0

        def forward(self, inputs):
            Reversing.seen += 1
            outputs = super().forward(inputs)
            return 2 * outputs.detach() - outputs if self.seen > 5 else outputs

    return Reversing(4, 3), 'seen'


@pytest.mark.slow
@pytest.mark.parametrize(
    'build', [in_closure, in_dictionary, in_iterator, in_index, in_gradient_only]
)
def test_a_shared_counter_that_acts_late_is_reported_by_name(warned, build):
    model, name = build()
    [message] = [message for message in warned(model) if 'workers share' in message]
    assert f'Training changes `{name}`' in message


def test_a_counter_in_a_buffer_needs_no_warning(warned):
    def counting(module, batch):
        module.calls += module.training
        return step(module, batch) * (module.calls / 10).clamp(max=1)

    module = nn.Linear(4, 3)
    module.register_buffer('calls', torch.tensor(1))
    assert not warned(Trainable(module, step=counting), 'fedavg')


def test_state_that_only_logs_needs_no_warning_and_sees_only_the_run(warned):
    log = {'steps': 0, 'sizes': []}

    def logging(module, batch):
        if module.training:
            log['steps'] += 1
            log['sizes'].append(len(batch[0]))
        return step(module, batch)

    messages = warned(Trainable(nn.Linear(4, 3), step=logging), batch_size=6)
    assert not [message for message in messages if message.startswith('model')]
    assert log == {'steps': 2 * STEPS, 'sizes': [6] * 2 * STEPS}


def test_a_metric_that_accumulates_in_a_closure_is_reported(warned):
    values = []

    def running_mean(outputs, targets):
        values.append(float(outputs.square().mean()))
        return sum(values)

    messages = warned(Trainable(nn.Linear(4, 3), metrics={'running': running_mean}))
    assert any('metric `running`' in message for message in messages)


def test_a_run_leaves_the_instance_and_the_generator_unchanged(run):
    module, samples = nn.Sequential(nn.Linear(4, 3), nn.BatchNorm1d(3), nn.Dropout()), points()
    module.double()[0].weight.grad = torch.ones(3, 4, dtype=torch.float64)
    before, generator = deepcopy(module.state_dict()), torch.get_rng_state()
    run(module, samples, clients=2, optimizer=torch.optim.Adam)
    torch.testing.assert_close(module.state_dict(), before, rtol=0, atol=0)
    assert (module[0].weight.grad.sum(), module[0].bias.grad) == (12, None)
    assert torch.get_rng_state().equal(generator)


def test_a_step_that_reaches_the_instance_late_is_rejected(warned):
    original = nn.Linear(4, 3)

    def reaching(module, batch):
        return step(original if bosphorus.current_round() == 3 else module, batch)

    with pytest.raises(BosphorusError, match='`weight` of the original module'):
        warned(Trainable(original, step=reaching))


def test_a_layer_that_is_unfrozen_late_stops_the_run_and_the_advice_works(run):
    def thawing(module, batch, number=None):
        module.bias.requires_grad_((number or bosphorus.current_round()) > 2)
        return step(module, batch)

    module, samples, numbers = nn.Linear(4, 3), points(), itertools.count(1)
    module.bias.requires_grad_(False)
    with pytest.raises(BosphorusError, match='unfrozen or added the parameter `bias`'):
        run(Trainable(module, step=thawing), samples)
    results = run(Trainable(module.requires_grad_(True), step=thawing), samples)
    plain_loop(module, lambda own: thawing(own, samples.tensors, next(numbers)))
    assert_trained_like(results, module)


def test_a_learning_rate_of_zero_in_most_steps_is_reported(warned):
    def decaying(module, steps=1):
        optimizer = torch.optim.SGD(module.parameters(), 0.1)
        return optimizer, torch.optim.lr_scheduler.LinearLR(optimizer, 1, 0, steps)

    [message] = warned(nn.Linear(4, 3), optimizer=decaying)
    assert 'learning rate was 0 in most steps' in message
    assert not warned(nn.Linear(4, 3), optimizer={decaying: {'steps': STEPS}})


def test_a_step_without_any_gradient_is_reported(warned):
    messages = warned(Trainable(nn.Linear(4, 3), step=lambda *pair: step(*pair).detach()))
    assert any('No step has computed a gradient' in message for message in messages)


@pytest.mark.parametrize(('start', 'phrase'), [(1, 'is averaged'), (3, 'does not exchange it')])
def test_a_buffer_that_differs_between_workers_is_reported(warned, start, phrase):
    def remembering(module, batch):
        if module.training and bosphorus.current_round() >= start:
            module.latest.copy_(batch[0][0])
        return step(module, batch)

    module = nn.Linear(4, 3)
    module.register_buffer('latest', torch.zeros(4))
    model, data = Trainable(module, step=remembering), ([points(), points()], points())
    [message] = warned(model, 'parameter_server', data=data)
    assert '`latest`' in message
    assert phrase in message


@pytest.mark.parametrize(
    'change',
    [
        lambda module: nn.utils.parametrize.register_parametrization(module, 'bias', nn.Tanh()),
        lambda module: setattr(module, 'bias', nn.Parameter(torch.ones(3), requires_grad=False)),
    ],
    ids=['parametrized', 'assigned'],
)
def test_a_parameter_that_is_replaced_late_is_scored_and_reported(run, change):
    def changing(module, batch):
        module.steps += module.training
        if module.training and module.steps == 3:
            change(module)
        return step(module, batch)

    module, samples = nn.Linear(4, 3), points()
    module.steps = 0
    with pytest.warns(bosphorus.BosphorusWarning, match='adds or replaces `.*bias'):
        results = run(Trainable(module, step=changing), samples)
    plain_loop(module, lambda own: changing(own, samples.tensors))
    assert total(results, 'test_loss') == pytest.approx(on(samples)(module).item(), rel=1e-4)


def test_a_tensor_that_the_export_lacks_is_reported_and_the_advice_works(warned):
    from torch.nn.utils import prune

    def pruning(module, batch):
        if module.training and bosphorus.current_round() == 3:
            prune.l1_unstructured(module, 'weight', 0.5)
        return step(module, batch)

    [message] = warned(Trainable(nn.Linear(4, 3), step=pruning))
    assert 'adds or replaces `weight_mask`' in message
    assert not warned(Trainable(prune.identity(nn.Linear(4, 3), 'weight'), step=pruning))


@pytest.mark.slow
@pytest.mark.parametrize('has_step', [False, True])
@pytest.mark.parametrize('accepts', [lambda size: size % 4 == 0, lambda size: size == 12])
def test_a_module_may_accept_only_the_batch_sizes_of_the_run(run, accepts, has_step):
    class Choosy(nn.Linear):
        def forward(self, inputs):
            assert accepts(len(inputs))
            return super().forward(inputs)

    module, samples = Choosy(4, 3), points()
    results = run(Trainable(module, step=step) if has_step else module, samples)
    assert_trained_like(results, plain_loop(module, on(samples)))
    assert total(results, 'simulated_seconds') == total(
        run(nn.Linear(4, 3), samples), 'simulated_seconds'
    )


def test_a_step_with_a_parameter_outside_the_module_is_rejected(warned):
    scale = nn.Parameter(torch.ones(()))
    model = Trainable(nn.Linear(4, 3), step=lambda module, batch: scale * step(module, batch))
    with pytest.raises(BosphorusError, match='`scale` of the loss would not be trained'):
        warned(model)
    scale.requires_grad_(False)
    assert not warned(model)


def clamping(module, batch):
    if module.training:
        module.weight.data.clamp_(-0.2, 0.2)
    return step(module, batch)


def clamping_late(module, batch):
    if bosphorus.current_round() == STEPS:
        with torch.no_grad():
            module.weight.clamp_(-0.2, 0.2)
    return step(module, batch)


@pytest.mark.parametrize(
    ('training', 'function'), [('parameter_server', clamping), ('all_reduce', clamping_late)]
)
def test_a_step_that_changes_weights_is_rejected_if_workers_send_gradients(
    warned, training, function
):
    with pytest.raises(BosphorusError, match='the change would be lost'):
        warned(Trainable(nn.Linear(4, 3), step=function), training)


def test_an_embedding_with_max_norm_is_rejected_for_many_workers(run):
    tokens = torch.randint(3, (8, 2))
    module, samples = nn.Embedding(3, 3, max_norm=0.5), TensorDataset(tokens, tokens)
    with pytest.raises(BosphorusError, match='the change would be lost'):
        run(module, samples, 'parameter_server', clients=6)


@pytest.mark.filterwarnings('error::bosphorus.BosphorusWarning')
def test_local_steps_keep_the_weights_that_a_step_changes(run):
    module, samples = nn.Linear(4, 3), points()
    training, stop = {'all_reduce': {'local_steps': 2}}, {'rounds': STEPS // 2}
    model = Trainable(module, step=clamping)
    results = run(model, samples, clients=2, more={'training': training, 'stop': stop})
    assert_trained_like(results, plain_loop(module, lambda own: clamping(own, samples.tensors)))


def test_sync_batch_norm_is_rejected_for_several_workers(warned):
    module = nn.Sequential(nn.SyncBatchNorm(4), nn.Linear(4, 3))
    with pytest.raises(BosphorusError, match='The `SyncBatchNorm` layer `0`'):
        warned(module)
    assert not warned(module, clients=1)


def gathering(outputs, targets):
    if torch.distributed.is_available() and torch.distributed.is_initialized():
        outputs = torch.cat(torch.distributed.nn.all_gather(outputs))
    return functional.cross_entropy(outputs, targets)


class KnowsItsWorld(nn.Linear):
    def __init__(self):
        super().__init__(4, 3)
        self.world = torch.distributed.get_world_size() if torch.distributed.is_initialized() else 1


def test_code_that_asks_for_other_workers_is_reported(warned):
    [message] = warned((nn.Linear(4, 3), gathering))
    assert '`gathering` calls `torch.distributed.is_initialized`' in message
    assert not warned((nn.Linear(4, 3), gathering), clients=1)
    [message] = warned(KnowsItsWorld())
    assert '`KnowsItsWorld.__init__` calls' in message


def test_an_optimizer_that_asks_for_other_workers_is_reported(warned):
    def scaled(module):
        world = torch.distributed.get_world_size() if torch.distributed.is_initialized() else 1
        return torch.optim.SGD(module.parameters(), 0.1 * world)

    [message] = warned(nn.Linear(4, 3), optimizer=scaled)
    assert 'scaled` calls `torch.distributed.is_initialized`' in message


def test_a_scheduler_cannot_read_the_round(run):
    def scheduled(module):
        optimizer = torch.optim.SGD(module.parameters(), 0.1)
        factor = lambda step: 1 / bosphorus.current_round() if step > 1 else 1
        return optimizer, torch.optim.lr_scheduler.LambdaLR(optimizer, factor)

    with pytest.raises(BosphorusError, match='not available in an optimizer or scheduler'):
        run(nn.Linear(4, 3), points(), optimizer=scheduled)


def scaled_by_round(outputs, targets):
    return functional.cross_entropy(outputs, targets) / bosphorus.current_round()


@pytest.mark.filterwarnings('error::bosphorus.BosphorusWarning')
@pytest.mark.parametrize('training', ['all_reduce', 'parameter_server', 'local steps'])
def test_a_loss_reads_the_round_in_training_and_evaluation(run, training):
    module, samples, rounds = nn.Linear(4, 3), points(), [1, 2, 3, 4]
    more = {}
    if training == 'local steps':
        training, rounds = 'all_reduce', [1, 1, 2, 2]
        more = {'training': {'all_reduce': {'local_steps': 2}}, 'stop': {'rounds': 2}}
    results = run((module, scaled_by_round), samples, training, clients=6, more=more)
    factors = iter(rounds)
    assert_trained_like(results, plain_loop(module, lambda own: on(samples)(own) / next(factors)))
    expected = on(samples)(module).item() / rounds[-1]
    assert total(results, 'test_loss') == pytest.approx(expected, rel=1e-4)


class Branching(nn.Module):
    """Calls, only in training, a lambda that a copy leaves pointing at the original."""

    def __init__(self):
        super().__init__()
        self.main, self.side = nn.Linear(4, 3), nn.Linear(4, 3)
        self.branch = lambda inputs: self.side(inputs.flatten(1))

    def forward(self, inputs):
        return self.main(inputs) + (self.branch(inputs) if self.training else 0)


def test_a_copy_that_differs_only_in_training_is_rejected_and_a_class_works(run, warned):
    module = Branching()
    with pytest.raises(BosphorusError, match='still uses the original `side'):
        run(module, points())
    assert module.side.weight.grad is None
    assert not warned(Branching, 'fedavg')
