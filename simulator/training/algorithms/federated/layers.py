"""Local layers (FedPer, FedBN): split a model into shared and client-local layers."""

from __future__ import annotations

from collections.abc import Sequence
from fnmatch import fnmatchcase

from bosphorus.simulator.diagnostics.errors import resembling
from bosphorus.simulator.training.runtime import Message, Node, Vector, joined


def resolve_local_layers(
    names: Sequence[str], layers: Sequence[str], norms: Sequence[str], head: Sequence[str] = ()
) -> list[str]:
    """Resolve the names in `local_layers` to a list of model layers.

    *layers* lists all layers of the model, *norms* its normalizations, which may be parts of
    layers, and *head* the layers that `head` stands for (by default the last one). A name also
    selects the layers inside that submodule, and may be a shell-style pattern.

    Raises
    ------
    ValueError
        If a name matches no layer, or if no layer remains to be shared.

    Examples
    --------
    >>> resolve_local_layers(
    ...     ['head', 'normalization'], ['1-dense', '2-norm', '4-dense'], ['2-norm']
    ... )
    ['2-norm', '4-dense']
    >>> resolve_local_layers(['*lora_B*'], ['q.lora_A.default', 'q.lora_B.default'], [])
    ['q.lora_B.default']
    """
    groups = {'head': head or layers[-1:], 'normalization': norms}
    local = set[str]()
    for name in names:
        matches = [layer for layer in layers if _selects(name, layer)]
        if not matches and name == 'normalization' and not norms:
            raise ValueError(
                'The model has no normalization layers with trainable parameters. Remove '
                '`normalization` from `local_layers`, or use a model that has them.'
            )
        if not matches and name not in groups:
            valid_names = [*groups, *layers]
            raise ValueError(
                f'Unknown layer {name!r}{resembling(name, valid_names) or "."} '
                f'Valid names: {", ".join(valid_names)}.'
            )
        local.update(matches or groups[name])
    if local.issuperset(layers):
        raise ValueError(
            'All layers are local, so nothing would be shared. Remove at least one layer '
            'from `local_layers`.'
        )
    return [layer for layer in dict.fromkeys((*layers, *norms)) if layer in local]


def _selects(name: str, layer: str) -> bool:
    return name == layer or fnmatchcase(layer, name) or fnmatchcase(layer, f'{name}.*')


class SharedLayers:
    """The layers that clients share with the server, as opposed to those that stay local.

    Running statistics stay on the client if any normalization layer is local.

    Attributes
    ----------
    local : list of str
        The layers that stay on the client.
    """

    def __init__(self, node: Node, names: Sequence[str]):
        norms = node.normalization_slices
        slices = {**node.layers, **norms}
        self.local = resolve_local_layers(names, [*node.layers], [*norms], node.head_layers)
        self._shares_statistics = set(self.local).isdisjoint(node.normalization_layers)
        self._parts: list[slice] = []
        start = 0
        bounds = sorted((slices[name].start, slices[name].stop) for name in self.local)
        end = len(node.initial)
        for local_start, local_stop in [*bounds, (end, end)]:
            if start < local_start:
                self._parts.append(slice(start, local_start))
            start = max(start, local_stop)  # a local layer may contain a local normalization

    def task(self, model: Vector) -> dict[str, Vector]:
        """Build the message payload that sends the shared layers of *model* to a client.

        There is one vector per contiguous block of shared layers.
        """
        model = self._to_send(model)
        return {_name(index): model[part] for index, part in enumerate(self._parts)}

    def merge(self, own: Vector, task: Message) -> Vector:
        """Return the client's model with its shared layers replaced by those from the server."""
        model = own
        for index, part in enumerate(self._parts):
            model = model.put(part, getattr(task, _name(index)))
        return model.with_statistics(task.model if self._shares_statistics else own)

    def extract(self, vector: Vector) -> Vector:
        """Return the concatenated shared layers of a model or update."""
        vector = self._to_send(vector)
        return joined([vector[part] for part in self._parts])

    def expand(self, change: Vector, model: Vector) -> Vector:
        """Pad an update of the shared layers with zeros to the size of the whole *model*."""
        whole = model * 0.0
        offset = 0
        for part in self._parts:
            length = part.stop - part.start
            whole = whole.put(part, change[offset : offset + length])
            offset += length
        whole.steps = change.steps  # also if the first layer is local
        return whole.with_statistics(change)

    def _to_send(self, vector: Vector) -> Vector:
        return vector if self._shares_statistics else vector.with_statistics(None)


def _name(index: int) -> str:
    return f'model_{index}' if index else 'model'
