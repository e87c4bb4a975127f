"""Recognize the weights of format 12 and earlier that read color images with channels last."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

_CIFAR_VALUES = 3 * 32 * 32


def has_former_layout(
    scenario: Mapping[str, Any], arrays: Mapping[str, Any], color_values: Callable[[], int]
) -> bool:
    """Return whether a stored PyTorch module begins with a matrix over the pixels of such images.

    An export has no module to try, and the run's dataset may be on another machine. So
    *color_values*, which loads it for the size of a color image, is called only in doubt.
    """
    data = (scenario.get('learning') or {}).get('data')
    if 'root' not in arrays or 'input_shape' in arrays or not isinstance(data, Mapping | str):
        return False
    [(name, options)] = data.items() if isinstance(data, Mapping) else [(data, {})]
    shapes = (text.rpartition(' ')[2].split('x') for text in arrays['layout'].tolist())
    first: list[str] = next((shape for shape in shapes if len(shape) > 1), [])
    if len(first) != 2:
        return False
    columns = int(first[1])
    if name == 'npz':
        return bool((options or {}).get('layout')) and columns % 3 == 0
    if name == 'huggingface':
        is_text = 'vocabulary' in arrays or (options or {}).get('tokenizer')
        return not is_text and columns % 3 == 0 and columns == color_values()
    return name in ('cifar', 'cifar10', 'cifar100') and columns == _CIFAR_VALUES
