"""Assemble the evaluated model from the nodes that hold its submodules."""

from __future__ import annotations

from collections.abc import Container

from bosphorus.simulator.diagnostics.errors import ScenarioError
from bosphorus.simulator.learning import Learning
from bosphorus.simulator.learning.models.submodules import LayerSlices
from bosphorus.simulator.training.lazy.vectors import Vector
from bosphorus.simulator.training.nodes.state import NodeState, Roster


class Holders(dict[NodeState, list[slice]]):
    """The slices that each node holds. It is empty if the evaluated role has the whole model."""

    def __init__(self, learning: Learning, roster: Roster, crashable: Container[int]):
        layers = LayerSlices(learning.model.layers)
        for node in roster.nodes.values():
            if node.is_holder and node.device in crashable:
                raise ScenarioError(
                    f'cluster.faults: A crash of device {node.device} would lose the submodule '
                    f'{node.holds[0]!r}, which the algorithm cannot recover. Use a fault that '
                    'keeps its memory, such as `pause`.'
                )
            if node.is_holder:
                self[node] = [layers[name] for name in node.holds]
        self._latest: tuple[list[int], Vector] | None = None

    def assembled(self) -> Vector:
        """Return the model, with each submodule from the last of its holders to change."""
        nodes = sorted(self, key=lambda node: node.scored_model.number)
        versions = [node.scored_model.number for node in nodes]
        if self._latest is None or self._latest[0] != versions:
            newest = {(part.start, part.stop): node for node in nodes for part in self[node]}
            model = nodes[-1].scored_model
            for bounds, node in sorted(
                newest.items(), key=lambda item: item[1].scored_model.number
            ):
                model = model.put(slice(*bounds), node.scored_model[slice(*bounds)])
            self._latest = versions, model
        return self._latest[1]
