"""List every scenario option with its default and its fixed values.

`python tests/compatibility/options.py` prints the `options.json` of a release.
"""

import json
from typing import Literal, get_args, get_origin

from pydantic import BaseModel

from bosphorus.simulator.aliases import ValueAliases
from bosphorus.simulator.keys.schema import Scenario
from bosphorus.simulator.keys.sections.transport import TRANSPORTS
from bosphorus.simulator.registry import CATALOGUES
from bosphorus.simulator.signatures import Catalogue

# The first category of each pair draws on the same components as the second, under the same name.
SAME_COMPONENTS = {'all_reduces': 'collectives'}
FIRST_NAMES = {'distributions': 'laws', 'gossip_aggregation': 'mixes', 'sync': 'clocks'}


def all_options():
    """Return `{owner: {option: description}}`; an owner is a section or `category:component`."""
    owners = {}
    _describe(Scenario, '', owners)
    for category, catalogue in categories().items():
        for name in catalogue:
            _describe(catalogue.entry(name).model, f'{category}:{name}', owners)
    return owners


def categories():
    """Return the registries by the category names that the migration uses."""
    return {
        FIRST_NAMES.get(category, category): catalogue
        for category, catalogue in {**CATALOGUES, 'transport': TRANSPORTS}.items()
        if category not in SAME_COMPONENTS
    }


def _describe(model, owner, owners):
    options = owners[owner] = {}
    defaults = model.model_construct().model_dump(by_alias=True, warnings=False, mode='json')
    for name, field in model.model_fields.items():
        key = field.serialization_alias or field.alias or name
        description = options[key] = {}
        parts = list(_type_parts([field.annotation, *field.metadata]))
        sections = [part for part in parts if _is_model(part)]
        for section in sections:
            _describe(section, f'{owner}.{key}'.lstrip('.'), owners)
        if not field.is_required():
            default = defaults[key]
            description['default'] = {} if sections and isinstance(default, dict) else default
        literals = [part for part in parts if get_origin(part) is Literal]
        if literals:
            description['values'] = [value for part in literals for value in get_args(part)]
        for part in parts:
            if isinstance(part, ValueAliases):
                description['value_aliases'] = part.spellings
        if category := _category(parts):
            description['category'] = category


def _type_parts(annotations):
    for annotation in annotations:
        yield annotation
        if get_origin(annotation) is not Literal:
            yield from _type_parts(get_args(annotation))


def _is_model(annotation):
    is_class = isinstance(annotation, type) and get_origin(annotation) is None
    return is_class and issubclass(annotation, BaseModel)


def _category(parts):
    for part in parts:
        catalogue = part if isinstance(part, Catalogue) else getattr(part, 'catalogue', None)
        if isinstance(catalogue, Catalogue):
            matches = [name for name, known in CATALOGUES.items() if known is catalogue]
            name = matches[0] if matches else catalogue.kind
            return SAME_COMPONENTS.get(name, FIRST_NAMES.get(name, name))
    return None


if __name__ == '__main__':
    print(json.dumps(all_options(), indent=1))  # noqa: T201
