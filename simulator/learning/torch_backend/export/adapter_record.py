"""Describe the adapter of a `PeftModel`, so that exporting it needs neither module nor data."""

from __future__ import annotations

import json
import sys
from collections.abc import Collection
from enum import Enum
from typing import Any

from bosphorus.simulator.learning.torch_backend.basics.tensors import parameters_of


def describe_adapter(module: Any, changed: Collection[str]) -> str | None:
    """Return the adapter's `config` and `tensors` as JSON, or None if it cannot be exported.

    `tensors` maps each name in the adapter's file to that in the module's `state_dict`. It includes
    the weights of the base model that are trained, *changed* by the run, or from its folder.
    """
    peft = sys.modules.get('peft')
    if peft is None or not isinstance(module, peft.PeftModel) or len(module.peft_config) != 1:
        return None
    [(adapter, config)] = module.peft_config.items()
    if config.is_prompt_learning:  # its file holds computed embeddings, and not its parameters
        return None
    state = module.state_dict(keep_vars=True)
    names = {id(tensor): name for name, tensor in state.items()}
    try:
        saved = peft.get_peft_model_state_dict(module, state, adapter, save_embedding_layers=False)
        tensors = {key: names[id(tensor)] for key, tensor in saved.items()}
    except Exception:  # noqa: BLE001 - a method that `peft` saves differently must not fail the run
        return None
    changed = {*changed, *getattr(module, 'saved_weight_names', ())}
    others = {*parameters_of(module, trainable=True), *changed}.difference(tensors.values())
    # `peft` keeps the untrained original of a head, which no pass uses.
    used = (name for name in sorted(others) if name in state and '.original_module.' not in name)
    settings = config.to_dict() | {'inference_mode': True}
    if source := getattr(module.get_base_model(), 'name_or_path', None):
        settings['base_model_name_or_path'] = source
    record = {'config': settings, 'tensors': tensors | {name: name for name in used}}
    return json.dumps(record, default=_plain)


def _plain(value: object) -> object:
    if isinstance(value, set):
        return sorted(value)
    return value.value if isinstance(value, Enum) else str(value)
