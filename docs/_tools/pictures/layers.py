"""A diagram of the main packages, with arrows from the real import graph."""

import grimp
import networkx as nx
from matplotlib.figure import Figure

from bosphorus.analysis.figures.style import INK, MUTED

GROUPS = {
    'running and reporting': (
        '#eceff3',
        {
            'cli': (3, 9.8),
            'api': (4.6, 9.8),
            'contracts': (2.2, 8.5),
            'launch': (3.8, 8.5),
            'runner': (2.2, 7.3),
            'sweep': (3.8, 7.3),
            'resume': (3, 6.4),
            'scenario': (3, 5.55),
            'assembly': (3, 4.7),
            'keys': (3, 3.85),
            'analysis': (6.2, 7.3),
        },
    ),
    'the math: no clock': (
        '#d6e8f5',
        {'learning': (0, 1.3), 'compression': (1.05, 1.3), 'robust': (2.1, 1.3)},
    ),
    'the network: no gradients': (
        '#d5efe4',
        {'collectives': (3.1, 1.9), 'placement': (4.3, 1.9), 'cluster': (3.7, 0.9)},
    ),
    'where they meet': ('#fbe3c9', {'training': (3, 3)}),
    'components and stored runs': (
        '#ece3f3',
        {
            'registry': (1.6, -0.1),
            'signatures': (1.6, -1),
            'recording': (5.1, -0.1),
            'results': (5.6, -1),
        },
    ),
}


def architecture(_runs):
    """Draw the packages and their imports, except those that follow from a chain of imports."""
    positions = {name: xy for _, members in GROUPS.values() for name, xy in members.items()}
    figure = Figure(figsize=(8.5, 8), layout='constrained')
    ax = figure.subplots()
    boxes = {}
    for label, (color, members) in GROUPS.items():
        style = {'boxstyle': 'round,pad=0.45', 'facecolor': color, 'edgecolor': MUTED}
        for name, (x, y) in members.items():
            boxes[name] = ax.text(x, y, name, ha='center', va='center', color=INK, bbox=style)
        ax.plot([], [], 's', markersize=11, color=color, markeredgecolor=MUTED, label=label)
    for source, target in sorted(nx.transitive_reduction(_imports(positions)).edges):
        ends = {'patchA': boxes[source].get_bbox_patch(), 'patchB': boxes[target].get_bbox_patch()}
        arrow = {'arrowstyle': '-|>', 'color': MUTED, **ends}
        ax.annotate('', positions[target], positions[source], arrowprops=arrow)
    ax.set(xlim=(-0.6, 6.8), ylim=(-1.4, 10.4))
    ax.set_axis_off()
    ax.legend(loc='upper left')
    return figure


def _imports(names):
    modules = grimp.build_graph('bosphorus', exclude_type_checking_imports=True, cache_dir=None)
    packages = {
        name: 'bosphorus.analysis' if name == 'analysis' else f'bosphorus.simulator.{name}'
        for name in names
    }
    return nx.DiGraph(
        (source, target)
        for source in names
        for target in names
        if source != target
        and modules.direct_import_exists(
            importer=packages[source], imported=packages[target], as_packages=True
        )
    )
