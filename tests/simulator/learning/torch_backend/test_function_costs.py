"""The simulated time of a program's functions, against FLOPs that are counted by hand."""

from functools import partial

import numpy as np
import pytest

import bosphorus
from bosphorus.simulator.learning.torch_backend.preparation.flops.counter import FlopCounter

torch = pytest.importorskip('torch', reason='for `make test-torch`')

from tests.simulator.learning.torch_backend.programs import (  # noqa: E402 - it needs torch
    BATCH,
    BODY,
    HEAD,
    SPEED,
    Net,
    cross_entropy,
    play,
    points,
    run,
    scenario,
    timed,
    with_step,
)

pytestmark = [pytest.mark.torch, pytest.mark.usefixtures('empty_results_folder')]
nn, functional = torch.nn, torch.nn.functional
FORWARD = BATCH * (BODY + HEAD)


class Recurrent(nn.Module):
    def __init__(self, layer):
        super().__init__()
        self.layer, self.head = layer(6, 4, batch_first=True), nn.Linear(4, 3)

    def forward(self, inputs):
        return self.head(self.layer(inputs)[0][:, -1])


def attention():
    layer = nn.TransformerEncoderLayer(6, 2, 10, batch_first=True)
    return nn.Sequential(layer, nn.Flatten(), nn.Linear(24, 3))


def convolution():
    layers = nn.Conv1d(4, 4, 3), nn.BatchNorm1d(4), nn.Conv1d(4, 4, 3, groups=4)
    return nn.Sequential(*layers, nn.Flatten(), nn.Linear(8, 3))


def frozen_body():
    module = Net()
    module.body.requires_grad_(False)
    return module


def spectral():
    return nn.Sequential(nn.Flatten(), nn.utils.spectral_norm(nn.Linear(24, 3)))


MODELS = {
    'mlp': Net,
    'frozen': frozen_body,
    'lstm': partial(Recurrent, nn.LSTM),
    'gru': partial(Recurrent, nn.GRU),
    'attention': attention,
    'convolution': convolution,
    'spectral': spectral,
}


def data_for(name, count):
    return points(count, (6,) if name in ('mlp', 'frozen') else (4, 6))


@pytest.mark.parametrize('name', MODELS)
def test_the_standard_loss_as_a_step_equals_fedavg_in_time_and_loss(name):
    options = {'workers': 2, 'servers': 1, 'rounds': 3, 'data': data_for(name, 39)}
    plain, custom = (
        run({training: {'local_epochs': 1}}, partial(MODELS[name]), **options)
        for training in ('fedavg', with_step(cross_entropy))
    )
    assert custom.seconds == plain.seconds
    for total in ('test_loss', 'train_loss', 'samples'):
        assert custom.totals[total] == pytest.approx(plain.totals[total], rel=1e-5)
    assert custom.warnings == plain.warnings


@pytest.mark.parametrize('name', ['lstm', 'attention', 'convolution'])
def test_a_call_in_evaluation_mode_costs_one_forward_pass(name):
    def forward(module, batch):
        with torch.inference_mode():
            return module(batch[0])

    def program(node):
        batch = node.next_batch()
        expected = yield from timed(node, node.loss(node.model, batch))
        flops = yield from timed(node, node.call(forward, node.model, batch))
        assert flops == pytest.approx(expected)
        node.model = yield node.train(node.model, 1)

    assert not play(program, partial(MODELS[name]), data=data_for(name, BATCH)).warnings


def with_teacher(module, batch, *, teacher):
    return cross_entropy(module, batch) + teacher.body(batch[0]).sum()


def twice(module, batch):
    torch.autograd.grad(cross_entropy(module, batch), [*module.parameters()])
    return cross_entropy(module, batch)


def narrow(module, batch, *, width):
    hidden = functional.linear(batch[0], module.body[0].weight[:width])
    return functional.cross_entropy(hidden @ module.head.weight[:, :width].T, batch[1])


def test_time_follows_the_work_of_each_function():
    def program(node):
        model = node.model
        requests = [
            (3 * FORWARD + BATCH * BODY, with_teacher, {'teacher': model}),
            (6 * FORWARD, twice, {}),
            (3 * FORWARD / 5, narrow, {'width': 1}),
            (3 * FORWARD * 4 / 5, narrow, {'width': 4}),
        ]
        for flops, step, given in requests:
            work = node.train(model, 10, step=step, given=given)
            assert (yield from timed(node, work)) == pytest.approx(10 * flops)
        for size in (1, 5):
            work = node.gradient(model, np.arange(size), step=twice)
            assert (yield from timed(node, work)) == pytest.approx(6 * size * (BODY + HEAD))
        work = node.call(cross_entropy, model, node.next_batch())
        assert (yield from timed(node, work)) == pytest.approx(FORWARD)
        work = node.call(cross_entropy, model, node.next_batch(), flops=12)
        assert (yield from timed(node, work)) == pytest.approx(12)

    assert not play(program, rounds=2).warnings


def test_few_steps_of_a_long_run_are_counted(monkeypatch):
    counts = []
    enter = FlopCounter.__enter__
    monkeypatch.setattr(FlopCounter, '__enter__', lambda self: counts.append(1) or enter(self))

    def program(node):
        if node.round == 1:
            counts.clear()  # those of the trial passes
        yield node.train(node.model, 100, step=cross_entropy)

    play(program, rounds=3)
    assert 5 < len(counts) < 20


def later_term(module, batch):
    loss = cross_entropy(module, batch)
    return loss + module(batch[0]).square().mean() if bosphorus.current_round() > 2 else loss


def later_teacher(module, batch):
    if bosphorus.current_round() > 2:
        with torch.no_grad():
            module(batch[0])
    return cross_entropy(module, batch)


@pytest.mark.parametrize(('step', 'passes', 'late'), [(later_term, 6, 1), (later_teacher, 4, 10)])
def test_a_term_that_starts_later_is_charged_and_reported(step, passes, late):
    durations = []

    def program(node):
        durations.append((yield from timed(node, node.train(node.model, 10, step=step))))

    [warning] = play(program, rounds=5).warnings
    assert f'The FLOPs of `{step.__name__}` changed' in warning
    assert durations[1] == pytest.approx(30 * FORWARD)
    assert durations[2] >= (10 * passes - late * (passes - 3)) * FORWARD * (1 - 1e-9)
    assert durations[4] == pytest.approx(10 * passes * FORWARD)


def test_a_periodic_term_is_noticed_between_recounts():
    def periodic(module, batch):
        module.steps = getattr(module, 'steps', 0) + 1
        return (twice if module.steps % 25 == 0 else cross_entropy)(module, batch)

    durations = []

    def program(node):
        durations.append((yield from timed(node, node.train(node.model, 50, step=periodic))))

    assert len(play(program, rounds=2).warnings) == 1
    assert durations[1] == pytest.approx(52 * 3 * FORWARD)


def test_an_operator_without_a_formula_is_reported():
    def whiten(module, _):
        return torch.linalg.svdvals(module.head.weight)

    def program(flops, node):
        yield node.call(whiten, node.model, flops=flops)
        node.model = yield node.train(node.model, 1)

    [warning] = play(partial(program, None)).warnings
    assert '`whiten` runs `aten::_linalg_svd`' in warning
    assert not play(partial(program, 100)).warnings


def test_a_count_that_disagrees_with_the_standard_step_is_reported():
    def program(node):
        node.model = yield node.train(node.model, 1, step=cross_entropy)

    def teacher_step(module, batch):
        with torch.no_grad():
            module(batch[0])
        return cross_entropy(module, batch)

    [warning] = play(program, bosphorus.Trainable(Net(), step=teacher_step)).warnings
    assert f'gives {4 * (BODY + HEAD)} per sample' in warning


def with_term_from(first_round):
    def step(module, batch):
        loss = cross_entropy(module, batch)
        is_active = bosphorus.current_round() >= first_round
        return loss + module(batch[0]).square().mean() if is_active else loss

    return bosphorus.Trainable(Net(), step=step)


@pytest.mark.parametrize(
    ('training', 'steps'),
    [({'all_reduce': {'local_steps': 5}}, 5), ('all_reduce', 1), ('ddp', 1)],
    ids=['local steps', 'gradients', 'buckets'],
)
def test_the_step_of_a_trainable_is_recounted(training, steps):
    training = {'all_reduce': {'buckets': 2}} if training == 'ddp' else training
    result = run(training, with_term_from(3), workers=2, rounds=6)
    assert result.seconds * SPEED == pytest.approx(steps * (2 * 3 + 4 * 6) * FORWARD, rel=1e-4)
    assert [text for text in result.warnings if 'The FLOPs of a step changed during' in text]


@pytest.mark.parametrize(('first_round', 'count'), [(12, 1), (13, 0)])
def test_a_term_that_starts_after_the_last_recount_is_reported(first_round, count):
    warnings = run('all_reduce', with_term_from(first_round), rounds=12).warnings
    assert len(warnings) == count
    assert all('changed in the last rounds' in text for text in warnings)


def test_batches_of_varying_length_are_not_taken_for_a_changed_step():
    def collate(samples):
        inputs, labels = torch.utils.data.default_collate(samples)
        return inputs[: 1 + labels[0]], labels[: 1 + labels[0]]

    model = bosphorus.Trainable(Net(), step=cross_entropy, collate=collate)
    result = run({'all_reduce': {'local_steps': 4}}, model, rounds=6, data=points(60))
    assert not [text for text in result.warnings if 'FLOPs' in text]


@pytest.mark.filterwarnings('error::bosphorus.BosphorusWarning')
def test_an_operator_without_a_formula_is_reported_in_a_trainable():
    def step(module, batch):
        return cross_entropy(module, batch) + torch.linalg.svdvals(module.head.weight).sum()

    model = bosphorus.Trainable(Net(), step=step)
    [warning] = run('all_reduce', model).warnings
    assert 'A step runs `aten::_linalg_svd`' in warning
    content = scenario('all_reduce', model)
    content['cluster']['device'] = {'step_time': '1 ms'}
    assert bosphorus.run(content, progress=False).totals()['simulated_seconds'][0] == 1e-3
