"""The model, optimizer and other `learning` settings with which a component must be tested."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from bosphorus.simulator.contracts.check import due
from bosphorus.simulator.learning import Optimizer, Task
from bosphorus.simulator.learning.optimizers.optimizer import needs_module
from bosphorus.simulator.learning.torch_backend.detection import is_torch_schedule
from bosphorus.simulator.registry import CATALOGUES, KINDS, OPTIMIZERS, SCHEDULES
from bosphorus.simulator.registry.interactive import in_memory
from bosphorus.simulator.scenario.reading.python.values import Converter
from bosphorus.simulator.signatures import Choice, install_plugins

SOURCE = 'check_with'
HINT = (
    'If the algorithm needs other `learning` settings, declare them, as in '
    "`check_with={'model': MyNet}`."
)


def linear_module(task: Task) -> Any:
    """A linear PyTorch module."""  # noqa: D401 - the description of a component
    from torch import nn

    return nn.Sequential(nn.Flatten(), nn.LazyLinear(task.outputs))


@contextmanager
def required_learning(choice: Choice) -> Iterator[dict[str, Any]]:
    """Yield the settings that *choice* requires as plain data, with their classes registered."""
    required = _required(choice)
    due(
        isinstance(required, Mapping),
        f"Expected `check_with` to hold keys of `learning`, as in `{{'model': MyNet}}`, found "
        f'{required!r:.60}.',
    )
    with TemporaryDirectory() as folder, Converter(Path(folder)) as converter:
        learning = converter.convert(required, ('learning',))
        # Removing a plug-in removes all components from its source, so it has its own.
        plugin = in_memory(converter.components)._replace(source=SOURCE)
        with install_plugins([plugin], CATALOGUES):
            yield learning


def _required(choice: Choice) -> Any:
    if choice.catalogue is KINDS:
        return choice.properties.check_with
    if not choice.is_custom or choice.catalogue not in (OPTIMIZERS, SCHEDULES):
        return {}
    built = choice()
    if is_torch_schedule(built):
        from torch.optim import SGD

        return {'model': linear_module, 'optimizer': {SGD: {'lr': 0.2}}}
    is_torch = isinstance(built, Optimizer) and needs_module(built.update)
    return {'model': linear_module} if is_torch else {}
