"""Find the layers and the parameters of a submodule, such as ``'body'`` or ``'bottoms.0'``."""

from __future__ import annotations

from collections.abc import Iterable

from bosphorus.simulator.diagnostics.errors import AlgorithmError
from bosphorus.simulator.learning.models.model import Part


def is_within(layer: str, submodule: str) -> bool:
    """Return whether *layer* is the *submodule*, or a part of it.

    Examples
    --------
    >>> is_within('body.1', 'body'), is_within('body.10', 'body.1')
    (True, False)
    """
    return f'{layer}.'.startswith(f'{submodule}.')


class LayerSlices(dict[str, slice]):
    """The slice of each layer with trainable parameters. A submodule's name gives all of its."""

    def __init__(self, layers: Iterable[Part]):
        super().__init__({layer.name: layer.place for layer in layers if layer.parameters})

    def __missing__(self, name: str) -> slice:
        places = [place for layer, place in self.items() if is_within(layer, name)]
        if not places:
            raise AlgorithmError(
                f'Expected a layer or a submodule with trainable parameters, found {name!r}. '
                f'Layers: {", ".join(self)}.'
            )
        return slice(min(place.start for place in places), max(place.stop for place in places))
