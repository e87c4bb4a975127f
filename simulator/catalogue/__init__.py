"""Registries of named components whose options are defined by their function signatures."""

from simulator.catalogue.catalogue import Catalogue, Choice
from simulator.catalogue.describe import described, example, typed
from simulator.catalogue.docs import Doc, read_doc
from simulator.catalogue.entry import Entry
from simulator.catalogue.plain import Plain, PlainText
from simulator.catalogue.plugins import Plugin, installed, load_plugin, packaged_plugins
from simulator.catalogue.problems import Violation, dotted, violations
from simulator.catalogue.properties import Properties, nothing
from simulator.catalogue.shape import Shape

__all__ = [
    'Catalogue',
    'Choice',
    'Doc',
    'Entry',
    'Plain',
    'PlainText',
    'Plugin',
    'Properties',
    'Shape',
    'Violation',
    'described',
    'dotted',
    'example',
    'installed',
    'load_plugin',
    'nothing',
    'packaged_plugins',
    'read_doc',
    'typed',
    'violations',
]
