"""Accept the names under which earlier releases shipped the variants of built-in scenarios."""

from __future__ import annotations

from dataclasses import replace

from simulator.compatibility.variant_names import current_variants
from simulator.scenario.document import Node


def variant_aliases(scenario: Node) -> dict[str, str]:
    """Map old variant names to current ones. A copy that still has an old name keeps it."""
    name = scenario.value['name'].value
    variants = scenario.value.get('variants', Node(None)).value
    if not isinstance(name, str) or not isinstance(variants, dict):
        return {}
    renamed = current_variants(name)
    return {old: new for old, new in renamed.items() if new in variants and old not in variants}


def with_current_variants(key: str, node: Node, aliases: dict[str, str]) -> Node:
    """Replace the old variant names in *node*, which is the value of an override of *key*."""
    value = node.value
    if key == 'compare.baseline' and isinstance(value, str):
        value = aliases.get(value, value)
    elif key == 'variants' and isinstance(value, dict):
        value = {aliases.get(name, name): variant for name, variant in value.items()}
    elif key == 'compare' and isinstance(value, dict) and 'baseline' in value:
        baseline = with_current_variants('compare.baseline', value['baseline'], aliases)
        value = {**value, 'baseline': baseline}
    return replace(node, value=value)
