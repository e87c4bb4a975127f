"""Every Python name of a release still imports, and accepts the same calls.

For the releases before 0.2.0, only the calls of public names are checked. The names that later
releases added outside `PUBLIC` are internal, and are not checked.
"""

import inspect
import json
import tomllib
from importlib import import_module
from importlib.util import find_spec
from pathlib import Path

from simulator import aliases
from simulator.compatibility.moved_names import MOVED
from tests.compatibility.conftest import (
    FORMAT1_RELEASES,
    FORMAT2_RELEASE,
    FORMAT3_RELEASE,
    RELEASES,
)

REMOVED = tomllib.loads(Path(__file__).with_name('removed.toml').read_text('utf-8'))
PUBLIC = {'bosphorus', 'bosphorus.plugin', 'simulator', 'simulator.plugin'}
DOCUMENTED = {
    'simulator.plugin',
    'simulator.api',
    'analysis.compare',
    'analysis.groups',
    'analysis.load',
    'analysis.totals',
}
ADVICE = 'Add what moved or was renamed to simulator/compatibility/moved_names.json:\n'


def modules_of(release):
    """Return the names of a release that must keep working, by module."""
    modules = json.loads((release / 'api.json').read_text('utf-8'))['python']
    if release.name in RELEASES[RELEASES.index(FORMAT3_RELEASE) :]:
        earlier = modules_of(release.with_name(FORMAT2_RELEASE))
        for module in modules.keys() - PUBLIC:
            promised = earlier.get(module, {}).get('names', ())
            names = modules[module]['names']
            modules[module]['names'] = {name: names[name] for name in names if name in promised}
    return modules


def removed_from(release):
    """Return the names removed since a release, by module."""
    removed = {}
    for later in RELEASES[RELEASES.index(release.name) :]:
        for module, names in REMOVED.get(later, {}).items():
            removed.setdefault(module, []).extend(names)
    return removed


def is_public(name, module):
    return module['package'] or name in DOCUMENTED


def find(module, name):
    """Return the object, or None. Modules that need a missing PyTorch are taken on trust."""
    try:
        return getattr(import_module(module), name, None)
    except ModuleNotFoundError as error:
        return ... if error.name in {'torch', 'safetensors'} else None


def has_submodule(package, name):
    return find(package, '__path__') not in (None, ...) and find_spec(f'{package}.{name}')


def old_arguments(function):
    """Return the old keywords that a function, a callable or a constructor translates."""
    renamed = {}
    for layer in (function, function.__init__, function.__new__, type(function).__call__):
        renamed |= getattr(layer, 'old_arguments', {})
        innermost = inspect.unwrap(layer, stop=is_alias_wrapper)
        if is_alias_wrapper(innermost):
            spellings = aliases._declarations(function)[0]
            for name, alias in spellings.aliases.items():
                renamed |= dict.fromkeys((*alias.names, *alias.parts), name)
    return renamed


def is_alias_wrapper(function):
    return inspect.isfunction(function) and function.__code__.co_filename == aliases.__file__


def call_problems(old, function):
    """Yield why a call that fit the *old* parameter list would not fit *function*."""
    if inspect.ismodule(function):  # a submodule that can be called like its function
        function = function.__wrapped__
    signature = inspect.signature(function)
    renamed = old_arguments(function)
    order = list(signature.parameters)
    # api.json does not mark positional-only parameters.
    unnamed = sum(p.kind is p.POSITIONAL_ONLY for p in signature.parameters.values())
    required = {}
    keyword_only = False
    for position, text in enumerate(old):
        keyword_only |= text.startswith('*')
        if text.startswith('*') or position < unnamed:
            continue
        old_name, has_default, _ = text.partition('=')
        name = renamed.get(old_name, old_name)
        if not has_default:
            required[name] = None
        if not binds(signature.bind_partial, **{name: None}):
            yield f'no longer takes {old_name}'
        elif not keyword_only and not (
            binds(signature.bind_partial, *range(position + 1))
            and (name not in order or order.index(name) == position)
        ):
            yield f'no longer takes {old_name} at position {position}'
    is_explicit = not any(text.startswith('**') for text in old)
    known = {name: None for name in required if binds(signature.bind_partial, **{name: None})}
    if is_explicit and not binds(signature.bind, *range(unnamed), **known):
        yield 'requires a new argument'


def binds(bind, /, *args, **kwargs):
    try:
        bind(*args, **kwargs)
    except TypeError:
        return False
    return True


def interface_problems(name, old, current):
    """Yield `(name or Class.member, problem)` for one exported function or class."""
    if old.get('signature') is not None:
        label = f'{name}()' if old['kind'] == 'class' else name
        yield from ((label, problem) for problem in call_problems(old['signature'], current))
    for member, signature in old.get('members', {}).items():
        is_field = any(member in inspect.get_annotations(base) for base in current.__mro__)
        # A descriptor such as `Message.size` has a value only on instances.
        if not (hasattr(current, member) or member in dir(current) or is_field):
            yield f'{name}.{member}', 'is gone'
        elif signature is not None and callable(method := getattr(current, member, None)):
            if inspect.ismethod(method) and signature[:1] == ['cls']:
                method = method.__func__
            for problem in call_problems(signature, method):
                yield f'{name}.{member}', problem


def test_every_name_imports(release):
    removed = removed_from(release)
    missing = [
        f'{module}:{name}'
        for module, exports in modules_of(release).items()
        for name in exports['names']
        if name not in removed.get(module, ()) and find(module, name) is None
    ]
    assert not missing, ADVICE + '\n'.join(missing)


def test_a_star_import_gives_every_name(release):
    removed = removed_from(release)
    missing = []
    for module, exports in modules_of(release).items():
        names = exports['names'].keys() - removed.get(module, ())
        if not names or find(module, '__name__') is ...:
            continue
        imported = {}
        exec(f'from {module} import *', imported)  # noqa: S102
        missing += [f'{module}:{name}' for name in sorted(names - imported.keys())]
    assert not missing


def test_functions_and_classes_accept_the_same_calls(release):
    problems = []
    for module, exports in modules_of(release).items():
        removed = removed_from(release).get(module, ())
        is_covered = release.name not in FORMAT1_RELEASES or is_public(module, exports)
        for name, old in exports['names'].items() if is_covered else ():
            current = find(module, name)
            if name in removed or current is None or current is ...:
                continue
            problems += [
                f'{module}:{member} {problem}'
                for member, problem in interface_problems(name, old, current)
                if member not in removed
            ]
    assert not problems, ADVICE + '\n'.join(problems)


def test_a_function_stays_callable_after_a_submodule_of_its_name_is_imported(release):
    """An import binds the submodule in its package, where it hides a forwarded name."""
    removed = removed_from(release)
    shared_names = [
        (package, name)
        for package, exports in modules_of(release).items()
        for name, old in exports['names'].items()
        if old['kind'] != 'value' and name not in removed.get(package, ())
        if has_submodule(package, name)
    ]
    assert shared_names
    for package, name in shared_names:
        import_module(f'{package}.{name}')
        assert callable(find(package, name)), f'{package}:{name}'


def test_only_the_promised_names_of_0_3_0_are_checked(releases):
    modules = modules_of(releases / FORMAT3_RELEASE)
    assert 'run' in modules['bosphorus']['names']
    assert 'federated' in modules['bosphorus.plugin']['names']
    assert 'compare' in modules['analysis.compare']['names']  # exported by 0.2.0
    assert not modules['simulator.shards']['names']


def test_no_public_name_of_871748b_is_listed_as_removed(releases):
    modules = modules_of(releases / '871748b')
    public = [module for module in REMOVED['871748b'] if is_public(module, modules[module])]
    assert public == ['simulator.training.runtime']  # the next test limits what is gone there


def test_no_documented_member_of_the_released_node_is_listed_as_removed():
    removed = set(REMOVED['871748b']['simulator.training.runtime'])
    documented = (
        'id device number role returns initial model memory disk round life members gradient train '
        'contribution compute loss samples recompute sleep apply send reply receive latest arrived '
        'ask collect all_reduce reduce_scatter broadcast all_gather aggregate mix start rounds '
        'running now updated workers servers neighbours in_neighbours exclude leave parts rng '
        'common_rng metric'
    )
    assert removed.isdisjoint(['Node', *(f'Node.{name}' for name in documented.split())])


def test_every_moved_name_imports():
    broken = []
    for old in MOVED:
        module, _, name = old.partition(':')
        if find(module, name or '__all__') is None:
            broken.append(old)
    assert not broken
