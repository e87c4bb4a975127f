"""Registries of named components whose options are defined by their function signatures."""

from simulator.catalogue.catalogue import Catalogue, Choice
from simulator.catalogue.describe import describe_component, describe_type, example
from simulator.catalogue.docs import Doc, read_doc
from simulator.catalogue.entry import Entry
from simulator.catalogue.plain import Plain, PlainText
from simulator.catalogue.plugins import Plugin, install_plugins, load_plugin, packaged_plugins
from simulator.catalogue.problems import Violation, format_path, violations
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
    'describe_component',
    'describe_type',
    'example',
    'format_path',
    'install_plugins',
    'load_plugin',
    'nothing',
    'packaged_plugins',
    'read_doc',
    'violations',
]
