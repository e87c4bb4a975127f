"""Order scenarios so that each checkpoint is trained before another scenario loads it."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from pathlib import Path

import networkx as nx

from bosphorus.simulator.assembly.inputs import files_named
from bosphorus.simulator.scenario import RunSpec


def in_order(loaded: Sequence[list[RunSpec]], out: Path) -> Iterator[list[list[RunSpec]]]:
    """Yield the scenarios in groups, so that each group depends only on earlier groups.

    Parameters
    ----------
    loaded : sequence of list of RunSpec
        The runs of each scenario.
    out : Path
        The results folder.
    """
    homes = {(out / specs[0].scenario.name).resolve(): k for k, specs in enumerate(loaded)}
    needs: nx.DiGraph[int] = nx.DiGraph()
    needs.add_nodes_from(range(len(loaded)))
    for k, specs in enumerate(loaded):
        named = {path for spec in specs for path in files_named(spec.resolved)}
        above = {folder for path in named for folder in (path, *path.parents)}
        needs.add_edges_from((homes[folder], k) for folder in above & homes.keys())
    components = nx.condensation(needs)  # mutually dependent scenarios form one node
    for group in nx.topological_generations(components):
        members = sorted(k for node in group for k in components.nodes[node]['members'])
        yield [loaded[k] for k in members]
