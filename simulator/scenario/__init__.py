"""Scenarios: YAML files that fully describe a set of runs.

`load` expands a file into its runs, one `RunSpec` each. The stages are `keys` (the schema),
`reading` (overrides, variants and grids), `checks` (conflicts between sections) and `assembly` (the
objects of a run). `keys` and `assembly` are packages below this one.

Where to add something:

- A key: `keys/sections/`, or `keys/schema.py` if its section is there.
- The object made from a key: `assembly/`, as a part of `RunSetup`.
- A check of two sections against each other: `checks/errors/` or `checks/warnings/`.
- A warning about what can happen in a run of any algorithm: `training/diagnoses/`.
- Anything that is true of one component: its properties, such as `check` and `diagnose`.
"""

from bosphorus.simulator.keys.schema import Scenario
from bosphorus.simulator.scenario.load import load, load_text
from bosphorus.simulator.scenario.spec import RunSpec

__all__ = ['RunSpec', 'Scenario', 'load', 'load_text']
