"""JSON Schema for scenario files, used by editors for completion and validation."""

from __future__ import annotations

import json
import re
from typing import Any

from bosphorus.simulator.keys.schema import Scenario, ScenarioFile
from bosphorus.simulator.registry.learning import MODULE_OPTIMIZER, OPTIMIZERS
from bosphorus.simulator.scenario.reading.expand import RUN_KEYS
from bosphorus.simulator.scenario.reading.plugin_rules import PLUGIN_RULE
from bosphorus.simulator.signatures.schema import json_schema, partial, with_nulls


def scenario_schema() -> dict[str, Any]:
    """Return the JSON Schema of scenario files, including all registered components.

    Keys are required only in a file that describes a single run. Otherwise any layer may set them.
    """
    strict = json_schema(ScenarioFile)
    schema = with_nulls(strict)
    definitions = schema.pop('$defs')
    part = partial(json_schema(Scenario))
    definitions |= {**part.pop('$defs'), 'variant': part}
    layers = {key: strict['properties'][key] for key in RUN_KEYS}
    layers['variants'] |= {
        'patternProperties': {re.escape(PLUGIN_RULE): {'type': 'object'}},
        'additionalProperties': {'anyOf': [{'$ref': '#/$defs/variant'}, {'type': 'null'}]},
    }
    entry = {'type': 'object', 'minProperties': 1}
    entries = {'anyOf': [{'type': 'array', 'items': entry, 'minItems': 1}, entry]}
    layers['vary'] |= {
        'properties': {'include': entries, 'exclude': entries},
        'additionalProperties': {'not': {'type': 'null'}, 'minItems': 1},
    }
    # With `parallelism`, the training algorithm, the data and the model are optional.
    required = {key: definitions['Learning'].pop(key) for key in ('required', 'allOf')}
    if MODULE_OPTIMIZER in OPTIMIZERS:
        required['required'].remove('optimizer')
    trains = {'anyOf': [{'required': [key]} for key in ('data', 'dataset', 'model')]}
    timing_only = {'required': ['simulate_as'], 'not': trains}
    learning = {'if': timing_only, 'else': required}
    single_run = {
        'properties': {k: v for k, v in schema['properties'].items() if k not in RUN_KEYS},
        'required': ['cluster'],
        'if': {'required': ['parallelism']},
        'else': {'required': ['training'], 'properties': {'learning': learning}},
    }
    layers = with_nulls({'type': 'object', 'properties': layers})['properties']
    return {
        # The draft with the best language server support.
        '$schema': 'http://json-schema.org/draft-07/schema#',
        **part,
        'title': 'Bosphorus scenario',
        'description': schema['description'],
        'properties': {**part['properties'], **layers},
        'if': {'anyOf': [{'required': [key]} for key in ('variants', 'vary', 'search')]},
        'else': single_run,
        '$defs': dict(sorted(definitions.items())),
    }


def as_text(data: Any, levels: int = 6, indent: int = 0) -> str:
    """Format *data* as JSON, indenting only the first *levels* levels of nesting.

    This keeps the schema file compact and its diffs readable.

    Examples
    --------
    >>> print(as_text({'a': {'b': [1, 2]}, 'c': {}}, levels=1))
    {
     "a": {"b": [1, 2]},
     "c": {}
    }
    """
    if not isinstance(data, dict) or not data or not levels:
        return json.dumps(data, ensure_ascii=False)
    margin = ' ' * (indent + 1)
    lines = (
        f'{margin}{json.dumps(key)}: {as_text(value, levels - 1, indent + 1)}'
        for key, value in data.items()
    )
    return '{\n' + ',\n'.join(lines) + f'\n{" " * indent}}}'
