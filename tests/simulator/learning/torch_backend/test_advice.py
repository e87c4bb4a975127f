"""Following the advice of a warning about PyTorch objects removes it."""

import pytest

from bosphorus import BosphorusError, Trainable
from bosphorus.simulator.learning.torch_backend.scoring import metrics

torch = pytest.importorskip('torch', reason='for `make test-torch`')

from tests.simulator.learning.torch_backend import test_torch_optimizers as optimizers  # noqa: E402
from tests.simulator.learning.torch_backend.test_invariants import step, warned  # noqa: E402, F401
from tests.simulator.learning.torch_backend.test_plain_loop import run  # noqa: E402, F401

# ruff: noqa: F811 - the fixtures
pytestmark = [pytest.mark.torch, pytest.mark.slow]


def largest_logit(module, batch):
    return module(batch[0]).max()


def with_local_steps(algorithm):
    return {'more': {'training': {algorithm: {'local_steps': 2}}}}


CASES = {  # the options that warn, and the changes that follow the advice
    'a mean over batches': ({'eval_batch_size': 5}, {'eval_batch_size': 12}),
    'never stepped': (
        {'optimizer': optimizers.with_attribute_scheduler},
        {'optimizer': optimizers.with_warm_up},
    ),
    'keeps state in the generator': (
        {'optimizer': optimizers.with_generator},
        {'optimizer': optimizers.with_hooked_scheduler},
    ),
}


@pytest.mark.parametrize('phrase', CASES)
def test_following_the_advice_removes_the_warning(warned, monkeypatch, phrase):
    if phrase == 'a mean over batches':
        monkeypatch.setattr(metrics, 'WHOLE_SET_BYTES', 1)
    model = Trainable(torch.nn.Linear(4, 3), step=step, metrics={'largest': largest_logit})
    options, advice = CASES[phrase]
    assert any(phrase in message for message in warned(model, 'parameter_server', **options))
    assert not warned(model, 'parameter_server', **options | advice)


def test_an_optimizer_whose_eval_cannot_be_called_is_rejected_and_the_advice_works(warned):
    model, optimizer = torch.nn.Linear(4, 3), optimizers.ScheduleFree
    with pytest.raises(BosphorusError, match="without the optimizer's `eval"):
        warned(
            model, 'parameter_server', optimizer=optimizer, **with_local_steps('parameter_server')
        )
    assert not warned(model, 'fedavg', optimizer=optimizer, **with_local_steps('fedavg'))
