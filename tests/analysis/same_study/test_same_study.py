"""A study means the same, however it is written.

Every registered component is swept with `vary` and in one further way, and compared with its single
run. Some sweeps over two keys are written in all ways. Set `BOSPHORUS_TEST_SEED` for other studies,
and `BOSPHORUS_TEST_ALL_WAYS=1` to write each of them in all ways.
"""

import json
import os
import re
import shutil
from itertools import product
from math import ceil
from random import Random

import pytest

import bosphorus
from bosphorus.analysis.arrangement import grammar
from bosphorus.analysis.reading.load import load
from bosphorus.analysis.report.study import Study
from bosphorus.analysis.report.summary.headline import headline
from bosphorus.analysis.report.tables.results import answers
from bosphorus.simulator.registry import CATALOGUES
from tests.analysis.same_study.component_sweeps import (
    ATTACKED,
    BASE,
    SERVER,
    edit,
    sweeps_of,
    write_inputs,
)

pytestmark = [
    pytest.mark.slow,
    pytest.mark.filterwarnings('ignore::bosphorus.simulator.diagnostics.notices.BosphorusWarning'),
]

SEED = int(os.environ.get('BOSPHORUS_TEST_SEED', '0'))
ALL_WAYS = bool(os.environ.get('BOSPHORUS_TEST_ALL_WAYS'))
WAYS = ('reversed', 'variants', 'commands', 'extended', 'edited', 'include', 'exclude')
MAX_VALUES = 6
NAMES = ('ant', 'bee', 'cow', 'doe', 'elk', 'fox')
RESULTS = ('test_loss', 'simulated_seconds', 'bytes')
PAPER_NAMES = {'nnm': 'nearest neighbor mixing', 'mda': 'brute'}

CHOICES = {
    f'{SERVER}.aggregation': ['trimmed_mean', 'krum'],
    f'{SERVER}.sync': ['bsp', {'backup': {'wait_for': 5}}],
    'training': ['parameter_server', 'fedavg'],
    'learning.optimizer': ['sgd', 'adam'],
    'learning.optimizer.sgd.lr': [0.01, 0.5],
}
CONDITIONS = {
    'adversary.workers.attack': ['sign_flip', 'gaussian'],
    'adversary.workers.count': [1, 2],
    'cluster.link.bandwidth': ['1 Mb/s', '2 Gb/s'],
    'cluster.stragglers': ['exponential', {'slow_nodes': {'factor': 4, 'count': 1}}],
    'learning.partition': [{'dirichlet': {'alpha': 0.5}}, {'dirichlet': {'alpha': 100}}],
}


@pytest.fixture(scope='module', autouse=True)
def _input_files(tmp_path_factory):
    folder = tmp_path_factory.mktemp('inputs')
    write_inputs(folder)
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(folder)
        patch.setenv('BOSPHORUS_OFFLINE', '1')
        yield


def words(value):
    text = str(value).lower()
    for short, name in PAPER_NAMES.items():
        text = text.replace(short, name)
    return set(re.findall(r'[a-z]+|\d+(?:\.\d*[1-9])?', text))


class Sweep:
    """A study, the ways to write it, and the single runs that its reports must agree with."""

    def __init__(self, scenario, axes, folder):
        self.scenario = scenario
        self.axes = axes
        self.folder = folder
        self.key, self.values = next(iter(axes.items()))
        self.cells = [dict(zip(axes, cell, strict=True)) for cell in product(*axes.values())]
        self.singles = [self.run('singles', cell).runs[0] for cell in self.cells]
        if len(axes) == 1:  # to save time, the sweep reuses the runs whose IDs it requests
            shutil.copytree(folder / 'singles', folder / 'sweep')

    def run(self, out, changes, sets=()):
        scenario = edit(self.scenario, changes)
        return bosphorus.run(scenario, sets=sets, out=self.folder / out, progress=False)

    def write(self, way):
        """Run the study in one way, and return its folder. Some ways reuse stored runs."""
        out = way if way == 'variants' else 'sweep'
        if way == 'vary':
            assert len(self.run(out, {'vary': self.axes}).runs) == len(self.cells)
        elif way == 'reversed':
            self.run(out, {'vary': {key: self.axes[key][::-1] for key in reversed(self.axes)}})
        elif way == 'variants':
            pairs = zip(NAMES, self.values, strict=False)
            variants = {name: edit({}, {self.key: value}) for name, value in pairs}
            self.run(out, {'variants': variants, 'vary': dict([*self.axes.items()][1:]) or None})
        elif way == 'include':  # the first key as alternatives, beside the rest or the seed
            grid = dict([*self.axes.items()][1:]) or {'seed': [self.singles[0].seed]}
            include = [{self.key: value} for value in self.values]
            assert len(self.run(out, {'vary': grid | {'include': include}}).runs) == len(self.cells)
        elif way == 'exclude':
            seed = self.singles[0].seed
            vary = self.axes | {'seed': [seed, seed + 1], 'exclude': [{'seed': seed + 1}]}
            assert len(self.run(out, {'vary': vary}).runs) == len(self.cells)
        elif way == 'commands':
            for cell in self.cells:
                self.run(out, {}, [f'{key}={json.dumps(value)}' for key, value in cell.items()])
        else:
            for values in filter(None, (self.values[:1], self.values[1:])):
                self.run(out, {'vary': self.axes | {self.key: values}})
        return self.folder / out

    def check(self, way):
        """Check the runs, values and labels of a report. Return its metric and its rankings."""
        folder = self.write(way)
        ids = [run.id for run in self.singles]
        assert sorted(bosphorus.load(folder).totals()['id']) == sorted(ids), way
        study = Study.of(load(folder))
        design, criterion, table = study.design, study.criterion, answers(study)
        assert sorted(group.first.id for group in design.cells.values()) == sorted(ids), way
        for (row, column), group in design.cells.items():
            index = ids.index(group.first.id)
            single = self.singles[index]
            assert [*map(group.first.summary.get, RESULTS)] == [*map(single.summary.get, RESULTS)]
            shown = table.rows[row].cells[column + design.worst]
            if not criterion.failed(single):
                assert shown.value.mean == pytest.approx(criterion.figure(single), nan_ok=True)
            label = f'{table.rows[row].name} {table.head[column + design.worst]}'
            self.check_label(label, self.cells[index], way)
        assert headline(study)
        contests = set()
        for groups in study.cases:
            ranked = criterion.ranked(groups)
            best = [g for g in ranked if criterion.score(g) == criterion.score(ranked[0])]
            contests.add(tuple(frozenset(g.first.id for g in part) for part in (groups, best)))
        return criterion.by, contests

    def check_label(self, label, cell, way):
        """A label has a word of its own value against each rival value that lacks some."""
        for key, value in cell.items():
            rivals = [other for other in self.axes[key] if other != value]
            if rivals and way == 'variants' and key == self.key:
                assert words(label) & set(NAMES) == {NAMES[self.values.index(value)]}
            elif rivals and value == 'none':
                assert {'no', 'none'} & words(label)
            else:
                for rival in rivals:
                    own = distinctive_words(value, rival)
                    assert not own or own & words(label), (way, label, value)

    def check_edit(self):
        """Runs from before and after an edit stay apart, even if the swept values changed too."""
        ids = []
        for latency, values in (('3 ms', self.values[:1]), ('7 ms', self.values[-1:])):
            changes = {'cluster.link.latency': latency, 'vary': self.axes | {self.key: values}}
            ids += [run.id for run in self.run('edited', changes).runs]
        study = Study.of(load(self.folder / 'edited'))
        design = study.design
        assert sorted(group.first.id for group in design.cells.values()) == sorted(ids)
        for (row, column), group in design.cells.items():
            latency = group.scenario['cluster']['link']['latency']
            assert latency in f'{design.variants[row]} {grammar.heading(design, column)}'
            assert latency in group.label

    def check_ways(self, ways):
        expected = self.check('vary')
        for way in ways:
            if way != 'edited':
                assert self.check(way) == expected, way
            elif len(self.values) > 1:
                self.check_edit()
        return expected[1]


def distinctive_words(value, rival):
    """Return the words that set a component apart from a rival: its name, or else its options."""
    if name_of(value) != name_of(rival):
        return words(name_of(value)) - words(name_of(rival))
    return words(value) - words(rival)


def name_of(value):
    if isinstance(value, list):
        return [*map(name_of, value)]
    return next(iter(value)) if isinstance(value, dict) else value


@pytest.mark.parametrize('category', CATALOGUES)
def test_a_sweep_of_components_means_the_same_in_every_form(category, tmp_path_factory):
    random = Random(f'{SEED} {category}')
    for scenario, key, by_name in sweeps_of(category):
        values = random.sample([*by_name.values()], len(by_name))
        parts = ceil(len(values) / MAX_VALUES)
        for part in range(parts):
            sweep = Sweep(scenario, {key: values[part::parts]}, tmp_path_factory.mktemp(category))
            sweep.check_ways(WAYS if ALL_WAYS else [random.choice(WAYS)])


@pytest.mark.parametrize('index', range(len(CHOICES)))
def test_choices_are_compared_under_each_condition_in_every_form(index, tmp_path):
    choice = [*CHOICES][index]
    condition = Random(SEED).sample([*CONDITIONS], len(CONDITIONS))[index]
    axes = [(choice, CHOICES[choice]), (condition, CONDITIONS[condition])]
    sweep = Sweep(edit(BASE, ATTACKED), dict(axes[::-1] if (index + SEED) % 2 else axes), tmp_path)
    contests = sweep.check_ways([way for way in WAYS if way != 'variants'])
    pairs = [*zip(sweep.singles, sweep.cells, strict=True)]
    # Variants are compared under the swept key, whichever of the two is the choice.
    _, of_variants = sweep.check('variants')
    for rankings, key in ((contests, condition), (of_variants, [*sweep.axes][1])):
        assert {rivals for rivals, _ in rankings} == {
            frozenset(run.id for run, cell in pairs if cell[key] == value)
            for value in sweep.axes[key]
        }
