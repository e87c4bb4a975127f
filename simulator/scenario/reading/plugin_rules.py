"""Repeat a variant for each rule of the plug-ins, and report the plug-ins that this leaves out."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

from bosphorus.simulator.diagnostics.messages import USER_CODE, no_effect
from bosphorus.simulator.keys.document import Node
from bosphorus.simulator.keys.spelling import shape_at, split_key
from bosphorus.simulator.registry import ATTACKS, CATALOGUES, MIXES, RULES
from bosphorus.simulator.results.traces import IN_MEMORY
from bosphorus.simulator.scenario.spec import RunSpec
from bosphorus.simulator.signatures.hooks import selected_components

PLUGIN_RULE = '$plugin_rule'
"""A variant whose name contains this placeholder is repeated per plug-in aggregation rule."""

_ADVICE = {
    MIXES: 'To test a gossip rule, run `byzantine/gossip_stress_test`.',
    ATTACKS: 'To use it, add `--set adversary.workers.attack={name}`.',
}


def with_plugin_rules(variants: Mapping[str, Node]) -> dict[str, Node]:
    """Expand the `$plugin_rule` placeholder into one variant per plug-in rule that fits there."""
    expanded = {}
    for name, node in variants.items():
        if PLUGIN_RULE not in name:
            expanded[name] = node
            continue
        rules = RULES.plugin_sources
        if {shape_at(path).catalogue for path in _find_placeholders(node)} == {MIXES}:
            rules |= MIXES.plugin_sources
        for rule in rules:
            label = name.replace(PLUGIN_RULE, rule)
            if label.lower() in map(str.lower, variants):  # folder names may ignore case
                label += ' (plug-in)'
            expanded[label] = _substitute_rule(node, rule)
    return expanded


def _find_placeholders(node: Node, path: tuple[str, ...] = ()) -> Iterator[tuple[str, ...]]:
    """Yield the path of each key whose component is the placeholder."""
    children = node.value if isinstance(node.value, dict) else {}
    if node.value == PLUGIN_RULE or PLUGIN_RULE in children:
        yield path
        return
    for key, child in children.items():
        yield from _find_placeholders(child, (*path, *split_key(key)))


def _substitute_rule(node: Node, rule: str) -> Node:
    """Return *node* with every `PLUGIN_RULE` placeholder replaced by *rule*."""
    if isinstance(node.value, list):
        return replace(node, value=[_substitute_rule(item, rule) for item in node.value])
    if isinstance(node.value, dict):
        children = {
            rule if key == PLUGIN_RULE else key: _substitute_rule(child, rule)
            for key, child in node.value.items()
        }
        return replace(node, value=children)
    return replace(node, value=rule) if node.value == PLUGIN_RULE else node


def with_unused_plugin_warnings(specs: list[RunSpec], root: Node) -> list[RunSpec]:
    """Warn about unused plug-ins, if the file *root* uses the placeholder.

    Users expect such a scenario to pick up their plug-in without naming it.
    """
    variants = root.value.get('variants')
    names = variants.value if variants is not None and isinstance(variants.value, dict) else ()
    if not any(PLUGIN_RULE in name for name in names):
        return specs
    warnings = [no_effect(message, USER_CODE) for message in _describe_unused(specs)]
    return [replace(spec, warnings=(*spec.warnings, *warnings)) for spec in specs]


def _describe_unused(specs: Sequence[RunSpec]) -> Iterator[str]:
    """Yield a message per unused gossip rule or attack, and per plug-in that is entirely unused."""
    provided = [
        (registry, name, source)
        for registry in CATALOGUES.values()
        for name, source in registry.plugin_sources.items()
        if source.endswith('.py') or source == IN_MEMORY  # packages are loaded for every scenario
    ]
    if not provided:
        return
    used = {
        (choice.entry.source, choice.name)
        for spec in specs
        for choice in selected_components(spec.scenario)
    }
    covered = {source for source, _ in used}
    for registry, name, source in provided:
        if (source, name) not in used and (registry in _ADVICE or source not in covered):
            covered.add(source)
            advice = _ADVICE.get(registry, 'Select it with `--set`, or in a copy of the scenario.')
            yield (
                f'No run uses the {registry.kind} `{name}` from {source}, because '
                f'`{PLUGIN_RULE}` stands only for rules that fit the algorithm. '
                + advice.format(name=name)
            )
