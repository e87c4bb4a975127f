"""Run the hooks with which Lightning ends a training."""

from __future__ import annotations

from typing import Any

from bosphorus.simulator.diagnostics.tracebacks import described_error, place_of
from bosphorus.simulator.host.seeding import seeded
from bosphorus.simulator.learning.torch_backend.basics.tensors import are_equal
from bosphorus.simulator.learning.torch_backend.lightning.trainer import (
    END_HOOKS,
    Trainer,
    warn_about_hook,
)
from bosphorus.simulator.learning.torch_backend.state.modes import start_training
from bosphorus.simulator.learning.torch_backend.state.user_state import restoring
from bosphorus.simulator.signatures.guard import is_request


def end_training(trainer: Trainer) -> None:
    """Call the last hooks on a copy of the trained module, and warn if they change its weights."""
    import torch

    module = trainer.lightning_module
    with restoring([module]), seeded(0), torch.enable_grad():
        start_training(module)
        trainer.validating = False
        for name in filter(trainer.hooks.__contains__, END_HOOKS):
            before = {key: tensor.clone() for key, tensor in _weights(module).items()}
            try:
                trainer.call(name, *END_HOOKS[name])
            except Exception as error:  # a finished training must not be lost to its clean-up
                if is_request(error):
                    raise
                warn_about_hook(
                    f'{place_of(error)}`{name}` failed after the training, whose results are not '
                    f'affected: {described_error(error)}'
                )
                return
            after = _weights(module)
            if changed := [key for key in before | after if _differs(key, before, after)]:
                warn_about_hook(
                    f'`{name}` changes `{changed[0]}` of a copy, so the stored model and the '
                    'scores lack that change. Make it in the exported weights.'
                )


def _weights(module: Any) -> dict[str, Any]:
    tensors = (*module.named_parameters(), *module.named_buffers())
    return {name: tensor.detach() for name, tensor in tensors}


def _differs(key: str, before: dict[str, Any], after: dict[str, Any]) -> bool:
    return not (key in before and key in after and are_equal(before[key], after[key]))
