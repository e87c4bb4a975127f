"""Find the places at which a misplaced key means the same as where it was written.

Many keys exist in several places with different meanings: `fraction` sizes a validation split, a
top-k compressor and a group of attackers. A place that accepts a key is therefore not enough. It
must be listed in `_HOMES`, be one level of indentation away within the same component, or be a
distinctive option of the selected algorithm.
"""

from __future__ import annotations

from collections.abc import Iterator
from fnmatch import fnmatchcase
from typing import NamedTuple

from bosphorus.simulator.keys.document import Node
from bosphorus.simulator.keys.spelling import shape_at
from bosphorus.simulator.scenario.reading.suggestions.outer_options import trains_locally
from bosphorus.simulator.signatures.hints import abbreviation, synonym

KeyPath = tuple[str, ...]

SECTION_SYNONYMS: dict[str, KeyPath] = {
    'byzantine': ('adversary', 'workers'),
    'attackers': ('adversary', 'workers'),
    'algorithm': ('training',),
    'strategy': ('training',),
    'network': ('cluster', 'link'),
}
"""Top-level keys that users often try, mapped to the section that holds those settings."""


class _Home(NamedTuple):
    """A section, and the keys that refer to it when they are written in one of the *sources*."""

    section: str
    keys: str
    sources: tuple[str, ...]


# In a source, `*` stands for one key, and '' is the top level.
_SECTIONS = ('', 'cluster', 'learning')
_GENERAL = (*_SECTIONS, 'training.*')
_LEARNING = (*_GENERAL, 'learning.data.*', 'learning.model.*', 'learning.optimizer.*')
_NETWORK = (*_GENERAL, 'cluster.topology.*', 'cluster.link')
_HARDWARE = (*_NETWORK, 'cluster.device')
_OUTSIDE_ALGORITHM = (*_SECTIONS, 'learning.optimizer.*')

_HOMES = (
    _Home('', 'seed stop cluster learning training adversary evaluate parallelism', _GENERAL),
    _Home('stop', 'rounds', _GENERAL),
    _Home('stop', 'epochs', _SECTIONS),  # in an algorithm, it may mean the epochs per round
    _Home('stop', 'steps', ('', 'learning')),
    _Home('evaluate', 'target_loss', (*_GENERAL, 'stop')),
    _Home('cluster', 'topology', (*_SECTIONS, 'cluster.link', 'cluster.device')),
    _Home('cluster', 'link device stragglers faults transport routing', _HARDWARE),
    _Home('cluster.topology', 'workers clients servers', _GENERAL),
    _Home('cluster.link', 'bandwidth latency jitter message_loss packet_loss', _NETWORK),
    _Home('cluster.link', 'loss upload', ('cluster',)),
    _Home('cluster.device', 'speed memory', ('cluster',)),
    _Home(
        'learning',
        'data dataset partition model optimizer batch batch_size lr_schedule lr_scheduler '
        'augmentation validation simulate_as',
        _LEARNING,
    ),
    _Home('learning.optimizer', 'lr learning_rate momentum weight_decay', _LEARNING),
    _Home(
        'learning.regularization', 'l1 l2 nonconvex max_grad_norm clip_norm clip_value', _LEARNING
    ),
    _Home('learning.validation', 'patience', (*_GENERAL, 'stop')),
    _Home('learning.simulate_as', 'parameters', ('learning', 'learning.model.*')),
    _Home('adversary.workers', 'attack', _GENERAL),
)

_AMBIGUOUS = {
    'clients': ('clients_per_round', 'concurrency'),
    'workers': ('clients_per_round', 'concurrency'),
    'clip_norm': ('privacy',),
    'max_grad_norm': ('privacy',),
}
"""Keys that, written in an algorithm, may also refer to one of these options of that algorithm."""

_MOVED_SYNONYMS = ('rounds', 'epochs', 'steps', 'workers', 'servers', 'max_grad_norm')
"""Keys whose synonyms, such as `num_server_rounds`, mean the same in every section."""
_LOCAL_SYNONYMS = ('peers', 'num_peers', 't_max')
"""Their synonyms that mean something else in an algorithm or an optimizer."""
_WORKER_PREFIXES = ('client_', 'local_', 'inner_')
_WORKER_KEYS = ('lr', 'learning_rate', 'momentum', 'optimizer', 'batch_size')
"""Keys of `learning` that papers qualify with one of the prefixes, as in `client_lr`."""


def destinations(tree: Node, parent: KeyPath, key: str) -> list[KeyPath]:
    """Return the paths at which *key*, which is unknown in *parent*, has the intended meaning.

    Examples
    --------
    >>> from bosphorus.simulator.keys.document import parse
    >>> tree = parse('{training: fedavg, learning: {optimizer: adam}}')
    >>> destinations(tree, ('training', 'fedavg'), 'client_lr')
    [('learning', 'optimizer', 'adam', 'lr')]
    >>> destinations(tree, ('training', 'fedavg'), 'patch')
    []
    """
    if key in ('client_momentum', 'local_momentum') and _sends_gradients(tree):
        # The optimizer's momentum would be applied after the aggregation.
        return [*paths_in(tree, ('training',), 'worker_momentum')]
    key = _plain_key(key, parent)
    if parent[:1] == ('training',) and len(parent) == 2:
        options = shape_at(parent).names
        if any(option in options for option in _AMBIGUOUS.get(key, ())):
            return []
        if key == 'noise_multiplier' and 'privacy' in options:
            return [(*parent, 'privacy', key)]
    if key == 'epochs' and [*paths_in(tree, ('training',), 'local_epochs')]:
        return []  # in federated learning, it may mean the epochs per round
    for home in _HOMES:
        if key in home.keys.split() and any(_matches(parent, source) for source in home.sources):
            return [*paths_in(tree, tuple(filter(None, home.section.split('.'))), key)]
    if parent and (neighbors := [*_neighboring_paths(tree, parent, key)]):
        return neighbors
    if key in SECTION_SYNONYMS or not any(_matches(parent, place) for place in _OUTSIDE_ALGORITHM):
        return []
    return [path for path in paths_in(tree, ('training',), key) if _is_distinctive(key, path)]


def _is_distinctive(key: str, path: KeyPath) -> bool:
    """Return whether *key* has several words, or its option takes components or a section.

    A single word for a plain value, such as `timeout`, could mean anything in another section.
    """
    shape = shape_at(path)
    return '_' in key or bool(shape.names or shape.at(0).names)


def _plain_key(key: str, parent: KeyPath) -> str:
    """Return the key that a qualified or borrowed word stands for: `lr` for `client_lr`."""
    if key.startswith(_WORKER_PREFIXES) and key.partition('_')[2] in _WORKER_KEYS:
        return key.partition('_')[2]
    if key == 'num_workers' and parent != ('learning',):  # there, it is the data loader's
        return 'workers'
    if key.lower() in _LOCAL_SYNONYMS:
        return key
    return synonym(key, {name: name for name in _MOVED_SYNONYMS}) or key


def _sends_gradients(tree: Node) -> bool:
    """Return whether the algorithm aggregates gradients before the optimizer sees them."""
    algorithm = ('training', selected(tree, ('training',)))
    if 'protocol' in shape_at(algorithm).names:  # peers step their own models
        return False
    options = tree.trail(algorithm)[-1].plain() if _children(tree, algorithm) else {}
    return not trains_locally(shape_at(algorithm), options if isinstance(options, dict) else {})


def _matches(path: KeyPath, pattern: str) -> bool:
    parts = pattern.split('.') if pattern else []
    return len(parts) == len(path) and all(map(fnmatchcase, path, parts))


def _neighboring_paths(tree: Node, parent: KeyPath, key: str) -> Iterator[KeyPath]:
    """Yield the paths that a mistake in indentation would explain."""
    children = _children(tree, parent)
    if parent == ('adversary',) and not set(children) & set(shape_at(parent).names):
        children = ['workers']
    for child in children:
        # `learning.validation.fraction` and the like need the name of their section to make sense
        if parent == ('adversary',) or shape_at((*parent, child)).catalogue is not None:
            yield from paths_in(tree, (*parent, child), key)
    # an option of an algorithm or an adversary, written inside one of its components
    if len(parent) == 4 and parent[0] in ('training', 'adversary'):
        yield from paths_in(tree, parent[:2], key)


def paths_in(tree: Node, section: KeyPath, key: str) -> Iterator[KeyPath]:
    """Yield the path of *key* in *section*, or in the component that *section* selects."""
    shape = shape_at(section)
    if shape.catalogue is not None:
        name = selected(tree, section)
        if shape.catalogue.resolve(name):
            section, shape = (*section, name), shape.at(name)
    standard = shape.spellings.standard(key)
    if standard in shape.spellings.aliases:
        yield (*section, standard)
    elif short := abbreviation(key, shape.spellings.aliases):
        yield (*section, short)


def selected(tree: Node, path: KeyPath) -> str:
    """Return the name of the component that is selected at *path*, or ''."""
    return next(iter(_children(tree, path)), '')


def _children(tree: Node, path: KeyPath) -> list[str]:
    """Return the keys that are written at *path*, or the name of the component there."""
    trail = tree.trail(path)
    value = trail[-1].value if len(trail) > len(path) else None
    return [value] if isinstance(value, str) else [*value] if isinstance(value, dict) else []
