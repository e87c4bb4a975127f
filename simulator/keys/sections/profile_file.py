"""Read and write device profiles as YAML files."""

from __future__ import annotations

import json
import math
from dataclasses import fields, replace
from functools import lru_cache
from pathlib import Path
from typing import Any

from bosphorus.simulator.cluster.devices.presets import GPUS, STACKS, preset_name, stack_profile
from bosphorus.simulator.cluster.devices.profile import DeviceProfile
from bosphorus.simulator.diagnostics.errors import (
    Problem,
    QuantityError,
    ScenarioError,
    did_you_mean,
)
from bosphorus.simulator.keys.document import Node, parse, read_text
from bosphorus.simulator.units import (
    Bytes,
    BytesPerSecond,
    FlopsPerSecond,
    Seconds,
    format_quantity,
    parse_quantity,
)

_TEXTS = ('name', 'calibration', 'stack')
_KEYS = tuple(field.name for field in fields(DeviceProfile))
# `bosphorus calibrate` wrote this into every profile, and stored runs record the file's hash.
_RETIRED = ('low_precision_activations',)
_DATA_SHEET = ('sustained_flops', 'peak_flops', 'memory', 'memory_bandwidth')
_MEASURED = ('node_bandwidth', 'node_bandwidth_is_assumed', 'achieved_pcie_bandwidth')
_UNITS: dict[str, Any] = {
    'sustained_flops': FlopsPerSecond,
    'peak_flops': FlopsPerSecond,
    'memory': Bytes,
    'memory_bandwidth': BytesPerSecond,
    'intra_node_bandwidth': BytesPerSecond,
    'node_bandwidth': BytesPerSecond,
    'achieved_pcie_bandwidth': BytesPerSecond,
    'reserved_bytes': Bytes,
    'tree_fill_bytes': Bytes,
    **{key: Seconds for key in _KEYS if key.endswith('_seconds')},
}


def read_profile(path: str) -> DeviceProfile:
    """Read a device profile from a YAML file.

    Omitted keys come from the preset that `name` and `stack` refer to.

    Raises
    ------
    ScenarioError
        If the file is not a valid profile.
    """
    return _parse_profile(read_text(Path(path)), path)


@lru_cache(maxsize=32)  # the checks of one run read a profile dozens of times
def _parse_profile(text: str, path: str) -> DeviceProfile:
    root = parse(text, path)
    if not isinstance(root.value, dict) or 'name' not in root.value:
        message = 'Expected a device profile with a `name`. Create one with `bosphorus calibrate`.'
        raise ScenarioError([Problem(message, file=path)])
    values, problems = {}, []
    for key, node in root.value.items():
        if key in _RETIRED:
            continue
        try:
            values[key] = _value(key, node)
        except (QuantityError, ValueError) as error:
            problems.append(Problem(str(error), key, path, node.mark.line, node.mark.column))
    base = GPUS.get(preset_name(values.get('name', '')) or '')
    missing = [key for key in _DATA_SHEET if key not in root.value]
    if base is None and missing and not problems:
        message = (
            f'{values["name"]!r} is not a preset, so the file must specify {", ".join(missing)}.'
        )
        problems.append(Problem(message, 'name', path, root.value['name'].mark.line))
    if problems:
        raise ScenarioError(problems)
    base = stack_profile(base.name if base else 'a100_80gb', values.get('stack', 'mixed'))
    return replace(base, **{'calibration': 'user-defined', **values})


def format_profile(profile: DeviceProfile) -> str:
    """Format a device profile as YAML that `read_profile` reads back exactly."""
    lines = ['# Device profile. In a scenario: cluster: {device: {profile: THIS_FILE}}']
    for key in _KEYS:
        value = getattr(profile, key)
        if key in _MEASURED and not value:
            continue
        text = format_quantity(value, _UNITS[key]) if key in _UNITS else json.dumps(value)
        lines.append(f'{key}: {text}')
    return '\n'.join(lines) + '\n'


def _value(key: str, node: Node) -> Any:
    value = node.plain()
    if key not in _KEYS:
        raise ValueError(f'Unknown key{did_you_mean(key, _KEYS)}')
    if key == 'stack' and value not in STACKS:
        raise ValueError(f'Expected one of {", ".join(STACKS)}, found {value!r:.40}.')
    if key in ('tensor_overlap', 'ideal_ddp', 'node_bandwidth_is_assumed'):
        if not isinstance(value, bool):
            raise ValueError(f'Expected true or false, found {value!r:.40}.')
        return value
    if key in _TEXTS:
        if not isinstance(value, str):
            raise ValueError(f'Expected a string, found {value!r:.40}.')
        return value
    return _number(key, value)


def _number(key: str, value: Any) -> float:
    if key in _UNITS:
        value = parse_quantity(value, _UNITS[key])
    if isinstance(value, bool) or not isinstance(value, int | float) or not 0 <= value < math.inf:
        raise ValueError(f'Expected a finite, non-negative number, found {value!r:.40}.')
    if key.endswith(('_efficiency', '_exposed', 'offloaded_activations')) and value > 1:
        raise ValueError(f'Expected a value no greater than 1, found {value}.')
    if value == 0 and (
        key in (*_DATA_SHEET, 'float32_speed', 'intra_node_bandwidth')
        or key.endswith(('_efficiency', '_gain', '_fill_bytes'))
    ):
        raise ValueError('Expected a positive value, found 0.')
    return float(value)
