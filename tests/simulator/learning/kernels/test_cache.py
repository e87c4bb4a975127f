"""The cache of compiled kernels across changes to their source."""

import ast
import sys
from importlib import import_module
from pathlib import Path

from bosphorus.simulator.learning.models.kernels import jit

SOURCE = """
from collections import namedtuple
from bosphorus.simulator.learning.models.kernels.jit import kernel
{name} = namedtuple('{name}', 'value')
@kernel
def scale(operand):
    return {factor} * operand.value
def call():
    return scale({name}(3))
"""


def test_a_cache_is_used_until_the_source_changes_even_if_its_types_are_gone(tmp_path, monkeypatch):
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr(sys, 'dont_write_bytecode', True)
    for name, factor, hits in [('Old', 2, 0), ('Old', 2, 1), ('Renamed', 5, 0)]:
        (tmp_path / 'cached_kernel.py').write_text(SOURCE.format(name=name, factor=factor))
        monkeypatch.setattr(jit, '_source_hash', name.lower)
        try:
            module = import_module('cached_kernel')
            assert module.call() == 3 * factor
            assert module.scale.stats.cache_hits.total() == hits
        finally:
            sys.modules.pop('cached_kernel', None)


def test_the_hash_covers_every_module_whose_constants_the_kernels_import(monkeypatch):
    sources = {
        Path(import_module(node.module).__file__)
        for file in Path(jit.__file__).parent.glob('*.py')
        for node in ast.parse(file.read_bytes()).body
        if isinstance(node, ast.ImportFrom)
        and node.module.startswith('bosphorus.simulator.')
        and not node.module.startswith('bosphorus.simulator.learning.models.kernels')
        and any(alias.name.isupper() for alias in node.names)
    }
    hashed = set()
    monkeypatch.setattr(Path, 'read_bytes', lambda file: hashed.add(file) or b'')
    jit._source_hash.__wrapped__()
    assert sources
    assert sources <= hashed
