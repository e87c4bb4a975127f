"""General code reads a component's declared properties, and never compares its name."""

import ast
import re
from pathlib import Path

import pytest

from bosphorus import simulator
from bosphorus.simulator.registry import CATALOGUES

ROOT = Path(simulator.__file__).parent
NAMES = {name for catalogue in CATALOGUES.values() for name in catalogue}
NAME_ATTRIBUTES = {'name', 'key', 'builtin'}
NAME_ACCESS = re.compile(r"[.'](name|key)\b")
QUOTED_NAME = re.compile(f"'({'|'.join(NAMES)})'")

EXEMPT_PACKAGES = {'signatures', 'identity', 'compatibility'}
"""The code that resolves names, and the code that translates old ones."""

NOT_COMPONENTS = {
    ('collectives/schedule.py', "field.name == 'reduce'"),
    ('training/basics/options.py', 'name in NEEDS'),
}
"""Comparisons of other things that happen to be named like a component."""


def assignments(nodes):
    """Yield (variable, value) for each assignment to a plain variable."""
    for node in nodes:
        if isinstance(node, ast.Assign | ast.AnnAssign | ast.NamedExpr) and node.value is not None:
            targets = node.targets if isinstance(node, ast.Assign) else [node.target]
            yield from ((item.id, node.value) for item in targets if isinstance(item, ast.Name))


def holds_component_name(node):
    return any(isinstance(item, ast.Constant) and item.value in NAMES for item in ast.walk(node))


def is_name(node, aliases):
    """Return whether an expression reads a name, directly or through a variable in *aliases*."""
    if isinstance(node, ast.Attribute):
        return node.attr in NAME_ATTRIBUTES
    if isinstance(node, ast.Call) and ast.unparse(node.func) == 'getattr':
        return getattr(node.args[1], 'value', None) in NAME_ATTRIBUTES
    return isinstance(node, ast.Name) and node.id in aliases


def name_comparisons(source):
    """Return the expressions that compare a name with those of built-in components."""
    if '.builtin' not in source and not (QUOTED_NAME.search(source) and NAME_ACCESS.search(source)):
        return []  # parsing is slow
    nodes = list(ast.walk(ast.parse(source)))
    tables = {
        variable
        for variable, value in assignments(nodes)
        if variable.isupper() and holds_component_name(value)
    }
    aliases = {
        variable
        for variable, value in assignments(nodes)
        if isinstance(value, ast.Attribute) and value.attr in NAME_ATTRIBUTES
    }

    def is_builtin_name(node):
        return node.id in tables if isinstance(node, ast.Name) else holds_component_name(node)

    def compares(*operands):
        has_name = any(is_name(operand, aliases) for operand in operands)
        return has_name and any(map(is_builtin_name, operands))

    expressions = []
    for node in nodes:
        match node:
            case ast.Attribute(attr='builtin'):
                expressions.append(node)
            case ast.Compare(left, _, others) if compares(left, *others):
                expressions.append(node)
            case ast.Subscript(ast.Name() as table, key) if compares(table, key):
                expressions.append(node)
            case ast.Call(ast.Attribute(table, 'get'), [key, *_]) if compares(table, key):
                expressions.append(node)
            case ast.Match(subject, cases) if compares(subject, *(case.pattern for case in cases)):
                expressions.append(subject)
    return [ast.unparse(expression) for expression in expressions]


@pytest.mark.parametrize(
    'source',
    [
        "rule.name == 'mean'",
        "stage.name not in ('powersgd', 'dct')",
        'if rule.builtin: ...',
        "getattr(partition, 'name', None) == 'column'",
        "name = attack.name\nname == 'delay'",
        "SPLIT = ('pipeline',)\ntraining.name in SPLIT",
        "TIMES = {'ring': 1}\nTIMES[algorithm.name]",
        "TIMES = {'ring': 1}\nTIMES.get(algorithm.key)",
        "match rule.name:\n    case 'krum': ...",
    ],
)
def test_each_form_of_comparison_is_found(source):
    assert name_comparisons(source)


def test_general_code_compares_no_component_names():
    comparisons = {
        (file.relative_to(ROOT).as_posix(), expression)
        for file in ROOT.rglob('*.py')
        if file.relative_to(ROOT).parts[0] not in EXEMPT_PACKAGES
        for expression in name_comparisons(file.read_text(encoding='utf-8'))
    }
    assert comparisons == NOT_COMPONENTS, 'Declare a property in simulator/registry instead.'
