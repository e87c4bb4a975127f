"""Word the conditions of a `Design` for sentences, captions and headings."""

from __future__ import annotations

from bosphorus.analysis.arrangement.design import Design
from bosphorus.analysis.text import PLURAL, count


def axis_noun(design: Design) -> str:
    """Return the swept parameter as a noun, such as `bandwidth` or `value of evaluate.every`."""
    return f'value of {design.axis}' if design.axis_is_key else design.axis


def phrase(design: Design, condition: int) -> str:
    """Return a condition's name as it is written inside a sentence."""
    return design.conditions[condition].phrase or design.label(condition)


def at(design: Design, condition: int) -> str:
    """Format a swept value as a noun phrase, such as `a bandwidth of 1 Gb/s`."""
    return on(design, design.label(condition))


def on(design: Design, value: str) -> str:
    """Combine a value or range with the swept parameter's name, as in `16 workers`."""
    axis = design.axis
    if design.axis_is_key:
        return f'{axis} = {value}'
    counted = axis.removeprefix('number of ')
    counted = counted.removeprefix('fraction of ') if value.endswith('%') else counted
    things, per, unit = counted.partition(' per ')
    amount = f'{value} of {things}' if value.endswith('%') else count(value, things)
    if per and PLURAL.search(things):
        return f'{amount} per {unit}'
    if counted == axis:
        return f'a{"n" * (axis[0] in "aeiou")} {axis} of {value}'
    return f'{amount}{per}{unit}'


def where(design: Design, condition: int) -> str:
    """Format a condition as a prepositional phrase, such as `at 16 workers` or `with krum`.

    Returns '' if the design has only one condition.
    """
    if len(design.conditions) == 1:
        return ''
    if not design.axis:
        return f'with {phrase(design, condition)}'
    return f'{"with" if design.axis_is_key else "at"} {at(design, condition)}'


def between(design: Design, low: float, high: float) -> str:
    """Format the range between two swept values that were run, as in `between 0 and 1`."""
    labels = {condition.value: condition.label for condition in design.conditions}
    return f'between {labels[low]} and {labels[high]}'


def heading(design: Design, condition: int) -> str:
    """Return a name for a condition that is clear out of context, such as `16 workers`."""
    label = design.label(condition)
    if not design.axis or design.kind != 'number':  # a name, or a quantity with its unit
        return label
    if design.axis_is_key:
        return f'{design.axis} = {label}'
    named = on(design, label)
    return f'{design.axis} {label}' if named.endswith(f'{design.axis} of {label}') else named


def csv_names(design: Design) -> dict[str, str]:
    """Return the name of each variant in CSV files."""
    return dict(zip(design.variants, design.csv_variants or design.variants, strict=True))
