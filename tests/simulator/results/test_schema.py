"""Everything that a built-in component reports has one entry, from which reports work."""

import ast
import subprocess
import sys
from collections import Counter
from pathlib import Path

import pytest

import bosphorus
from bosphorus.simulator.registry import KINDS
from bosphorus.simulator.results.measures import CURVES, METRICS, SUMMARY_KEYS, SYNONYMS, curve_name
from bosphorus.simulator.results.schema import clients, costs, learning, primary, robustness
from bosphorus.simulator.results.schema.other_keys import OTHER_CURVES, OTHER_KEYS
from bosphorus.simulator.results.traces import MANIFEST, NOTES
from tests.algorithms import limit_inner_steps, read_properties
from tests.declared_keys import is_declared_curve, undeclared_keys

pytestmark = pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning')

ROOT = Path(__file__).parents[3]
BASE = {
    'stop': {'rounds': 2},
    'cluster': {'topology': {'star': {'workers': 4, 'servers': 1}}},
    'learning': {
        'data': 'digits',
        'model': {'mlp': {'hidden': [8, 8, 8, 8]}},
        'batch_size': 8,
        'optimizer': 'sgd',
    },
    'evaluate': {'also': ['gradient_norms', 'dead_units', 'train_set_loss', 'macro_f1']},
}
SERVERS = {'cluster': {'topology': {'star': {'workers': 4, 'servers': 3}}}}
REQUIRED = {
    'hierarchical_fedavg': SERVERS,
    'guanyu': SERVERS,
    'pipeline': {'training': {'pipeline': {'stages': 2}}},
    'model_parallel': {'training': {'model_parallel': {'placement': 'single'}}},
}
# The recomputations of the metrics check plans, and the workloads that do not train.
ALGORITHMS = [
    name
    for name in KINDS
    if read_properties(name).learns and name not in ('single_worker', 'resilience')
]

RECORDERS_AND_MIGRATIONS = (
    'simulator/results/',
    'simulator/training/',
    'simulator/learning/',
    'simulator/registry/',
    'analysis/reading/format1_results.py',
    'analysis/reading/migration.py',
)
ALLOWED_LISTS = {
    # Released names and the order of released columns
    'simulator/cli/plan.py': 1,
    'simulator/keys/sections/search.py': 1,
    'simulator/sweep/table.py': 2,
    # The x-axes of curves, some of which are also metrics
    'analysis/figures/curves.py': 2,
    'analysis/metrics/curves.py': 1,
    # The computation of values
    'simulator/contracts/runs.py': 1,
    'analysis/ranking/chosen_target.py': 2,
    'analysis/ranking/identical.py': 1,
    'analysis/ranking/targets.py': 1,
    'analysis/values/round_values.py': 2,
    'analysis/values/run_values.py': 3,
    # What one table, figure or sentence shows
    'simulator/sweep/progress.py': 2,
    'analysis/player/scene.py': 1,
    'analysis/report/figures/details.py': 1,
    'analysis/report/figures/requested.py': 1,
    'analysis/report/sections/clients.py': 2,
    'analysis/report/sections/unfinished.py': 1,
    'analysis/report/sections/workers.py': 1,
    'analysis/report/summary/caveats/relevance.py': 1,
    'analysis/report/tables/columns.py': 2,
    'analysis/report/tables/results.py': 1,
}
"""The number of literal collections of three or more metric names that each file may have."""


def source_nodes(*packages, excluded=()):
    for package in packages:
        for path in sorted((ROOT / package).rglob('*.py')):
            name = path.relative_to(ROOT).as_posix()
            if name.startswith(excluded):
                continue
            for node in ast.walk(ast.parse(path.read_text('utf-8'))):
                yield name, node


def test_each_name_has_one_entry_with_a_meaning():
    tables = primary.PRIMARY, learning.LEARNING, costs.COSTS, robustness.ROBUSTNESS, clients.CLIENTS
    assert sum(map(len, tables)) == len(METRICS)
    assert not OTHER_KEYS.keys() & {*METRICS, *SYNONYMS}
    assert not OTHER_CURVES.keys() & {*map(curve_name, METRICS)}
    assert all(entry.meaning for entry in (*METRICS.values(), *CURVES.values()))


@pytest.mark.parametrize('field', ['on_clients', 'substitute', 'grows_as', 'beside'])
def test_entries_refer_to_declared_metrics(field):
    assert {getattr(measure, field) for measure in METRICS.values()} <= {'', *METRICS, *SYNONYMS}


@pytest.mark.slow
@pytest.mark.parametrize('name', ALGORITHMS)
def test_an_algorithm_writes_only_declared_keys(name, tmp_path):
    scenario = BASE | {'training': {name: limit_inner_steps(name, 24)}} | REQUIRED.get(name, {})
    [run] = bosphorus.run(scenario, out=tmp_path, progress=False).runs
    assert undeclared_keys(run) == set()


@pytest.mark.slow
def test_names_that_the_source_records_are_declared():
    """This also finds names that only rare runs write."""
    undeclared = set()
    for path, node in source_nodes('simulator'):
        match node:
            case ast.Call(ast.Attribute(owner, method), [ast.Constant(str(name)), *_]):
                if not is_declared(ast.unparse(owner), method, name):
                    undeclared.add((path, name))
            case ast.Subscript(owner, ast.Constant(str(name)), ast.Store()):
                if not is_declared(ast.unparse(owner), '[]', name):
                    undeclared.add((path, name))
    assert undeclared == set(), 'Add an entry to simulator/results/schema/, or to `NOTES`.'


def is_declared(owner, method, name):
    """Return False if the statement stores a result under a name that has no entry."""
    if method == 'metric':
        return f'mean_{name}' in SUMMARY_KEYS if owner.endswith('node') else is_declared_curve(name)
    if owner.endswith(('node', 'evaluations')) and method in ('report', 'record'):
        return name in SUMMARY_KEYS and is_declared_curve(name)
    if owner.endswith(('node', 'summary')) and method in ('count', 'average', 'pool'):
        return name in SUMMARY_KEYS
    if owner.endswith(('summary.values', '.metrics', '.measured')) and method == '[]':
        return name in SUMMARY_KEYS
    if owner.endswith('notes') and method == '[]':
        return name in NOTES or name in MANIFEST
    return True


@pytest.mark.slow
def test_shared_code_has_no_new_list_of_metric_names():
    ordinary_words = {
        'rounds',
        'epochs',
        'samples',
        'messages',
        'bytes',
        'updates',
        'clients',
        'target',
        'epsilon',
        'diverged',
    }
    names = {*METRICS, *SYNONYMS} - ordinary_words
    lists = Counter()
    for path, node in source_nodes('simulator', 'analysis', excluded=RECORDERS_AND_MIGRATIONS):
        items = node.keys if isinstance(node, ast.Dict) else getattr(node, 'elts', ())
        listed = [item for item in items if isinstance(item, ast.Constant) and item.value in names]
        if len(listed) >= 3:
            lists[path] += 1
    assert not lists - Counter(ALLOWED_LISTS), 'Read a field of `Measure` instead.'


NEW_METRICS = """
from bosphorus.simulator.results.schema.entries import Curve, define_measure
from bosphorus.simulator.results.schema.learning import LEARNING

LEARNING['drift'] = define_measure('final drift', curve=Curve(title='Drift'))
LEARNING['mean_lag'] = define_measure('mean lag', curve=Curve(title='Lag', per_node=True))

import bosphorus
from bosphorus.plugin import algorithm


@algorithm
def drifting(node):
    for round_ in node.rounds():
        gradient = yield node.contribution(node.model)
        node.apply((yield node.all_reduce(gradient)))
        node.report('drift', 111 * round_)
        node.metric('lag', 222 * round_)


scenario = {
    'stop': {'rounds': 3},
    'cluster': {'topology': {'star': {'workers': 2}}},
    'learning': {'data': 'digits', 'model': 'linear', 'optimizer': 'sgd'},
    'training': drifting,
    'record': {'spans': False, 'messages': False, 'links': False},
}
bosphorus.run(scenario, progress=False).report('report.md')
"""


@pytest.mark.slow
def test_a_new_metric_needs_only_its_recording_and_one_entry(tmp_path):
    (tmp_path / 'study.py').write_text(NEW_METRICS)
    subprocess.run([sys.executable, 'study.py'], cwd=tmp_path, check=True)
    report = (tmp_path / 'report.md').read_text('utf-8')
    assert '![Drift' in report
    assert '![Lag' in report
    table = report.partition('All metrics')[2]
    assert all(text in table for text in ('final drift', ' 333 ', 'mean lag', ' 444 '))
