"""Pass padded token ids to a `transformers` model as its tokenizer would."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from inspect import signature
from typing import Any, NamedTuple

from bosphorus.simulator.learning.data.dataset import Dataset
from bosphorus.simulator.learning.task import NONE, Task
from bosphorus.simulator.learning.torch_backend.basics.device import Tensor


class TextFormat(NamedTuple):
    """The arguments that a module expects besides the tokens and their `attention_mask`.

    Attributes
    ----------
    pair_separator : int
        The token after which `token_type_ids` are 1, or `NONE` to pass no types.
    pads_left : bool
        Whether the padding must precede the text, because the module reads the last position.
    """

    pair_separator: int = NONE
    pads_left: bool = False

    def arguments(self, tokens: Tensor, padding: int) -> dict[str, Tensor]:
        """Return the keyword arguments for *tokens*, in which *padding* replaces `NONE`."""
        if self.pads_left:
            tokens = tokens.gather(1, (tokens != NONE).long().argsort(dim=1, stable=True))
        is_token = tokens != NONE
        arguments = {
            'input_ids': tokens.masked_fill(~is_token, padding),
            'attention_mask': is_token.long(),
        }
        if self.pair_separator != NONE:
            is_separator = (tokens == self.pair_separator).long()
            is_second = is_separator.cumsum(1) > is_separator
            arguments['token_type_ids'] = (is_token & is_second).long()
        return arguments


def text_format(module: Any, dataset: Dataset | None) -> TextFormat:
    """Return how a module that takes an attention mask gets the samples of *dataset*."""
    config = getattr(module, 'config', None)
    has_types = (
        takes_argument(module, 'token_type_ids') and getattr(config, 'type_vocab_size', 2) > 1
    )
    return TextFormat(
        dataset.pair_separator if dataset and has_types else NONE,
        _is_classifier(module) and getattr(config, 'summary_type', None) == 'last',  # XLNet
    )


def takes_argument(module: Any, name: str) -> bool:
    """Return whether `forward` has an argument of this *name*, also under `peft`."""
    return name in signature(without_adapters(module).forward).parameters


def without_adapters(module: Any) -> Any:
    """Return the model that a `PeftModel` wraps, or any other module itself."""
    return module.get_base_model() if hasattr(module, 'get_base_model') else module


def is_library_model(module: Any) -> bool:
    """Return whether the module is a text model that `transformers` itself defines."""
    base = without_adapters(module)
    is_text_model = getattr(base, 'main_input_name', None) == 'input_ids'
    return is_text_model and type(base).__module__.startswith('transformers.')


def can_skip_padding(module: Any, task: Task) -> bool:
    """Return whether columns that hold only padding affect no output that a loss can use."""
    if len(task.inputs) != 1 or not is_library_model(module):
        return False
    if module.config.output_hidden_states or module.config.output_attentions:
        return False
    if not task.steps:
        return _is_classifier(module)
    is_decoder = type(without_adapters(module)).__name__.endswith(('CausalLM', 'LMHeadModel'))
    return is_decoder and task.causal and task.inputs == (task.steps,)


def _is_classifier(module: Any) -> bool:
    return type(without_adapters(module)).__name__.endswith('ForSequenceClassification')


def trim_padding(tokens: Tensor) -> Tensor:
    """Drop the last columns, which hold only padding."""
    with suppress(RuntimeError):  # under `vmap`, a shape cannot depend on the values
        return tokens[:, : int((tokens != NONE).any(dim=0).cumsum(0).argmax()) + 1]
    return tokens


def restore_columns(outputs: Any, count: int) -> Any:
    """Append zeros for *count* trimmed columns to logits that have one row per position."""
    import torch

    if count and outputs['logits'].ndim == 3:
        outputs['logits'] = torch.nn.functional.pad(outputs['logits'], (0, 0, 0, count))
    return outputs


@contextmanager
def masking_padding(module: Any, text: TextFormat, padding: int) -> Iterator[None]:
    """Add the mask to each call of *module* in a `with` block that passes only padded tokens."""

    def convert(_: Any, arguments: tuple[Any, ...], options: dict[str, Any]) -> Any:
        if len(arguments) != 1 or 'attention_mask' in options:
            return None
        converted = text.arguments(arguments[0], padding)
        return (converted.pop('input_ids'),), converted | options

    with module.register_forward_pre_hook(convert, with_kwargs=True):
        yield
