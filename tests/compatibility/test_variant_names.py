"""The released variant names of shipped studies select the variants that replace them."""

import re
from pathlib import Path

import pytest

import simulator
from analysis.arrangement.groups import Group, unique_labels
from analysis.compare import Comparing
from analysis.reading.load import Run
from simulator.compatibility.variant_names import SWEPT_VARIANTS, current_variants
from simulator.registry.plugins import use_plugins
from simulator.scenario import load
from simulator.shipped import locate_scenario
from tests.compatibility.conftest import FORMAT3_RELEASE, no_checks, parsed

WITHOUT_SUCCESSOR = {'bottleneck': {'nearest neighbours', 'plain mixing, liars elsewhere'}}
"""The variants of 5acbe13 whose experiment is not shipped, as docs/corrections/0.5.0.md says."""


def name_and_variants(file):
    """Read only the two keys, because parsing hundreds of whole files is slow."""
    text = file.read_text('utf-8')
    name = parsed(''.join(re.findall(r'^name:.*', text, re.MULTILINE))) or {}
    block = ''.join(re.findall(r'^variants:\n((?:[ #].*\n|\n)+)', text, re.MULTILINE))
    variants = re.findall(r"""^  ['"]?([^ #].*?)['"]?:(?: |$)""", block, re.MULTILINE)
    if not block and re.search('^variants:', text, re.MULTILINE):
        variants = list(parsed(text)['variants'])
    return {'name': name.get('name'), 'variants': variants}


def renamed_variants(release):
    """Yield the current file, its contents, and a released variant name that it lacks."""
    folder = release / 'scenarios'
    for file in sorted(folder.rglob('*.yaml')):
        current = locate_scenario(file.relative_to(folder).with_suffix(''))
        old, new = (name_and_variants(path) for path in (file, current))
        for name in old['variants']:
            if name not in {*new['variants'], *WITHOUT_SUCCESSOR.get(new['name'], ())}:
                yield current, new, name


def planned_run(spec):
    """Return a run without a folder or results."""
    names = {'scenario': spec.scenario.name, 'variant': spec.variant, 'request': 'one'}
    run = Run(Path(), {**names, 'vary': spec.vary, 'standard_keys': spec.standard_keys}, {})
    vars(run)['scenario'] = spec.resolved
    return run


def comparison_of(specs):
    """Return a comparison with the labels that the runs of *specs* would get."""
    runs = [*map(planned_run, specs)]
    labeled = enumerate(zip(unique_labels(runs), runs, strict=True))
    return Comparing(tuple(Group(label, (run,), index) for index, (label, run) in labeled), ())


@pytest.mark.slow
def test_every_released_variant_name_has_a_successor(release):
    unknown = [
        (file.stem, name)
        for file, scenario, name in renamed_variants(release)
        if current_variants(scenario['name']).get(name) not in scenario['variants']
    ]
    assert not unknown, f'Restore the released names of these variants: {unknown}'


@pytest.mark.slow
@pytest.mark.parametrize('commit', ['5acbe13', FORMAT3_RELEASE])
def test_an_override_drops_a_variant_by_its_released_name(releases, commit):
    for file, scenario, name in renamed_variants(releases / commit):
        with use_plugins(list(file.parent.glob(f'{file.stem}.py'))):
            sets = [f'variants.{name}=null', 'compare=null']
            specs = load(file, sets=sets, seed=1, checks=no_checks)
        assert len({spec.variant for spec in specs}) == len(scenario['variants']) - 1, name


def test_the_29_renamed_variants_of_0_3_0_are_found(releases):
    assert len(list(renamed_variants(releases / FORMAT3_RELEASE))) == 29


@pytest.mark.slow
def test_a_comparison_accepts_the_released_name_of_a_variant(tmp_path):
    dropped = 'dropout', 'max-norm', 'early stopping', 'augmentation'
    sets = ['stop.rounds=1', *(f'variants.{name}=null' for name in dropped)]
    results = simulator.run('models/overfitting', sets=sets, seed=1, out=tmp_path, progress=False)
    comparison = results.compare()
    assert comparison['no cure'].label == 'no regularization'
    for method in (comparison.difference, comparison.improvement):
        old, new = (method('final_loss', name, 'l2') for name in ('no cure', 'no regularization'))
        assert repr(old) == repr(new)
    with pytest.raises(KeyError, match='Unknown variant'):
        comparison['nobody lies']  # a released name of another study


def test_a_released_name_is_accepted_within_the_label_of_a_sweep():
    sets = ['vary.learning.batch_size=[4, 8]']
    comparison = comparison_of(load('models/overfitting', sets=sets, seed=1, checks=no_checks))
    assert comparison['no cure, batch size 8'] is comparison['no regularization, batch size 8']


@pytest.mark.parametrize(
    'study', ['models/batch_norm', 'byzantine/bottleneck', 'byzantine/one_byzantine_worker']
)
def test_a_variant_that_became_a_point_of_a_sweep_selects_that_point(study):
    specs = load(study, seed=1, checks=no_checks)
    comparison = comparison_of(specs)
    for name, expected in SWEPT_VARIANTS[specs[0].scenario.name].items():
        run = comparison[name].first
        assert (run.variant, run.vary) == expected


@pytest.mark.parametrize(
    'sets',
    [
        ['variants.no cure.stop.rounds=7', 'compare.baseline=no cure'],
        ['variants={no cure: {stop: {rounds: 7}}}', 'compare={baseline: no cure}'],
    ],
)
def test_overrides_accept_the_released_name_of_a_variant(sets):
    specs = load('models/overfitting', sets=sets, seed=1, checks=no_checks)
    rounds = {spec.variant: spec.scenario.stop.rounds for spec in specs}
    assert (rounds['no regularization'], rounds['dropout'], len(rounds)) == (7, 450, 6)


def test_copy_of_a_released_scenario_keeps_its_variant_names(releases):
    file = releases / FORMAT3_RELEASE / 'scenarios/models/overfitting.yaml'
    specs = load(file, sets=['variants.no cure.stop.rounds=7'], seed=1, checks=no_checks)
    assert (specs[0].variant, specs[0].scenario.stop.rounds, len(specs)) == ('no cure', 7, 6)
