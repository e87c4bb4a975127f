"""Reject a module that would not train as it is written, and warn of what its user may miss."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any

from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.learning.task import NONE
from bosphorus.simulator.learning.torch_backend.preparation.calls import Calls
from bosphorus.simulator.learning.torch_backend.preparation.inspection import Behavior
from bosphorus.simulator.learning.torch_backend.preparation.objective import Objective
from bosphorus.simulator.learning.torch_backend.preparation.step_padding import counts_padding
from bosphorus.simulator.learning.torch_backend.preparation.template import Template


def check_limits(
    template: Template, objective: Objective, behavior: Behavior, calls: Calls
) -> None:
    """Issue one warning per limit that applies to the module.

    Raises
    ------
    DataError
        If the run would ignore a parameter of the loss, or the exchange in a `SyncBatchNorm`.
    """
    if names := behavior.outside_parameters:
        raise DataError(
            f'torch: The parameter `{names[0]}` of the loss would not be trained, because it is '
            f'not a parameter of `{type(template.module).__name__}`. Make its owner a submodule, '
            'or call `requires_grad_(False)` on it.'
        )
    for message in _messages(template, objective):
        warn_about_model(message)
    if template.inputs.data.plan.workers == 1:
        return
    if name := _synchronized_norm(template):
        raise DataError(
            f'torch: The `SyncBatchNorm` layer `{name}` would normalize the batch of each worker '
            'separately, because a step cannot communicate. To normalize the global batch, use one '
            'worker with that batch size. Otherwise, use `BatchNorm` or `GroupNorm`.'
        )
    calls.warn_of_communication()


def reject_shared_memory(original: Any) -> None:
    """Reject a module that ties two parameters through `data`, which copying undoes."""
    import torch

    names: dict[int, str] = {}
    for name, parameter in original.named_parameters():
        is_trained = type(parameter) is torch.nn.Parameter and parameter.requires_grad
        address = parameter.data_ptr() if is_trained else 0  # 0 also for an empty tensor
        if address and names.setdefault(address, name) != name:
            raise DataError(
                f'torch: The parameters `{names[address]}` and `{name}` share their memory, but '
                'the run would train them separately. To tie them, use one `Parameter` in both '
                'places. Otherwise, call `clone()` on the values.'
            )


def warn_about_model(message: str) -> None:
    """Issue a warning about the user's module."""
    warn(f'model: {message}', kind='assumption_violated')


def _synchronized_norm(template: Template) -> str:
    """Return the name of a `SyncBatchNorm` layer that uses the statistics of its batch."""
    import torch

    for name, part in template.module.named_modules():
        if isinstance(part, torch.nn.SyncBatchNorm) and name not in template.in_eval:
            return str(name)
    return ''


def _messages(template: Template, objective: Objective) -> Iterator[str]:
    root = type(template.module).__name__
    if name := _pretrained_without_dropout(template):
        yield (
            f'The pretrained model `{name}` trains in evaluation mode, without dropout, as '
            '`from_pretrained` returned it. Call `train()` on the module before the run, or freeze '
            'the pretrained weights.'
        )
    if source := _pretrained_with_other_vocabulary(template):
        option = 'path' if Path(source).is_dir() else 'name'
        yield (
            f"The pretrained model {source} gets token ids from the dataset's own vocabulary "
            'instead of its tokenizer. Use the dataset `csv`, `huggingface`, `text` or '
            f'`shakespeare` with `tokenizer: {{{option}: {source}}}`.'
        )
    if _lacks_token_types(template):
        yield (
            f'The samples are sentence pairs, but `{root}` gets no token types. Give its `forward` '
            'the arguments `attention_mask` and `token_type_ids`, and use no `step`.'
        )
    if (token := _unmasked_padding(template)) is not None:
        yield (
            f'Samples end with the padding token {token}, but `{root}` gets no attention mask for '
            'it. Pad with -1, which is masked, or pass the mask in a `step`.'
        )
    if _step_counts_padding(template):
        task = template.inputs.task
        targets = f', and ignore the targets that are {task.ignore_index}' if task.steps else ''
        yield (
            f'Short samples are padded with {template.inputs.padding}, and this changes the loss '
            f'of the step. Mask the inputs that are -1, which it gets if it accepts them{targets}.'
        )
    if objective.is_sum:
        yield (
            'The loss sums over the batch, so the reported losses depend on the batch sizes of '
            'training and evaluation. Return the mean.'
        )


def _pretrained_without_dropout(template: Template) -> str:
    """Return the class of a trainable `transformers` model whose dropout is switched off."""
    import torch

    for name, part in template.module.named_modules():
        if name in template.in_eval and hasattr(type(part), 'save_pretrained'):
            base = getattr(part, 'base_model', part)
            dropouts = [layer for layer in base.modules() if isinstance(layer, torch.nn.Dropout)]
            if any(layer.p for layer in dropouts) and any(
                p.requires_grad for p in base.parameters()
            ):
                return type(part).__name__
    return ''


def _pretrained_with_other_vocabulary(template: Template) -> str:
    """Return the name or folder of a loaded text model that gets the dataset's own token ids."""
    dataset = template.inputs.data.dataset
    if dataset is None or not dataset.vocabulary:
        return ''
    for part in template.module.modules():
        source = str(getattr(part, 'name_or_path', '') or '')
        if source and (size := getattr(getattr(part, 'config', None), 'vocab_size', None)):
            # It may have been trained on this vocabulary, or resized to it.
            has_tokenizer = Path(source, 'tokenizer_config.json').is_file()
            if has_tokenizer or size != len(dataset.vocabulary):
                return source
    return ''


def _lacks_token_types(template: Template) -> bool:
    inputs, dataset = template.inputs, template.inputs.data.dataset
    if dataset is None or dataset.pair_separator == NONE or inputs.data.is_builtin:
        return False
    configs = (getattr(part, 'config', None) for part in template.module.modules())
    has_types = any(getattr(config, 'type_vocab_size', 0) > 1 for config in configs)
    return has_types and not (inputs.masks_padding and inputs.text.pair_separator != NONE)


def _step_counts_padding(template: Template) -> bool:
    if template.inputs.step is None:
        return False
    with template.scratch() as module:
        return counts_padding(module, template.inputs)


def _unmasked_padding(template: Template) -> int | None:
    """Return the model's padding token if samples end with a run of it that other tokens see."""
    inputs, module = template.inputs, template.module
    token = getattr(getattr(module, 'config', None), 'pad_token_id', None)
    if token is None or not inputs.data.dataset or not inputs.masks_padding or inputs.task.causal:
        return None
    is_padded = (inputs.real_trial(64).inputs[..., -3:] == token).all(axis=-1)
    return int(token) if is_padded.mean() > 1 / 8 else None
