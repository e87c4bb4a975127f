"""The grid: products, include and exclude as in CI matrices, and what is wrong with one."""

from textwrap import dedent

import pytest
from hypothesis import given
from hypothesis import strategies as st

from bosphorus.simulator.keys.document import parse
from bosphorus.simulator.learning.data.downloads import without_downloads
from bosphorus.simulator.registry.plugins import use_plugins
from bosphorus.simulator.scenario import load, load_text
from bosphorus.simulator.scenario.reading.vary import Grid, overlaps, read_grid, read_variants
from bosphorus.simulator.shipped import home


def cells(text, variant='base'):
    problems = []
    grid = read_grid(parse(text), problems, ['x', 'y'])
    assert not problems
    return [{key: node.plain() for key, node in cell.items()} for cell in grid.cells(variant)]


def told(text, reader=read_grid):
    problems = []
    reader(parse(text, 'f'), problems)
    return [str(problem) for problem in problems]


def test_no_grid_is_one_empty_cell():
    assert list(Grid().cells('base')) == [{}]


@pytest.mark.parametrize(
    ('entry', 'kept'),
    [
        ('{a: 2, b: {not: y}}', '1x 1y 1z 2y'),
        ('{a: {not: 1}, b: {not: x}}', '1x 1y 1z 2x'),
        ('{b: {not: z}}', '1z 2z'),
        ('{b: {not: z}, variant: x}', '1x 1y 1z 2x 2y 2z'),
    ],
)
def test_not_excludes_all_other_values(entry, kept):
    grid = cells(f'{{a: [1, 2], b: [x, y, z], exclude: [{entry}]}}')
    assert [f'{cell["a"]}{cell["b"]}' for cell in grid] == kept.split()


@pytest.mark.parametrize(
    ('entry', 'message'),
    [
        ('{a: {not: 3}}', 'not among the varied values'),
        ('{b: {not: 1}}', 'is not varied'),
        ('{variant: {not: base}}', 'Unknown variant'),
    ],
)
def test_not_must_name_a_varied_value(entry, message):
    [problem] = told(f'{{a: [1, 2], exclude: [{entry}]}}')
    assert message in problem


def test_the_first_key_varies_slowest():
    assert cells('{a: [1, 2], b: [x, y]}') == [
        {'a': 1, 'b': 'x'},
        {'a': 1, 'b': 'y'},
        {'a': 2, 'b': 'x'},
        {'a': 2, 'b': 'y'},
    ]


@pytest.mark.slow
@given(st.lists(st.integers(1, 4), min_size=1, max_size=4))
def test_grid_size_is_the_product_of_its_axes(sizes):
    axes = ', '.join(f'k{n}: {list(range(size))}' for n, size in enumerate(sizes))
    found = cells(f'{{{axes}}}')
    product = 1
    for size in sizes:
        product *= size
    assert len(found) == product == read_grid(parse(f'{{{axes}}}'), []).size()
    assert len({tuple(cell.items()) for cell in found}) == product


def test_exclude_removes_all_matching_cells():
    text = '{a: [1, 2], b: [x, y], exclude: [{a: 1, b: x}, {a: 2}]}'
    assert cells(text) == [{'a': 1, 'b': 'y'}]


def test_include_extends_matching_cells_and_adds_others():
    text = '{a: [1, 2], include: [{a: 1, c: 5}, {d: 6}, {a: 3, c: 7}]}'
    assert cells(text) == [{'a': 1, 'c': 5, 'd': 6}, {'a': 2, 'd': 6}, {'a': 3, 'c': 7}]


@pytest.mark.parametrize(
    ('include', 'expected'),
    [
        ('{a: 1, b: 1}, {a: 2, b: 2}, {a: 3}', [{'a': 1, 'b': 1}, {'a': 2, 'b': 2}, {'a': 3}]),
        ('{a: 1}, {b: 2}', [{'a': 1, 'b': 2}]),
        ('{a: 1}, {b: 3}, {a: 2}', [{'a': 1, 'b': 3}, {'a': 2, 'b': 3}]),
        ('{a: 1}, {a: 2}, {b: 1}, {b: 2}', [{'a': a, 'b': b} for a in (1, 2) for b in (1, 2)]),
        ('{a: 1}, {b: 1}, {a: 2, b: 2}', [{'a': 1, 'b': 1}, {'a': 2, 'b': 2}]),
        ('{a: 1}, {a: 2, variant: x}, {a: 3, variant: y}', [{'a': 1}, {'a': 2}]),
    ],
)
def test_entries_that_share_a_key_each_run_with_the_grid(include, expected):
    text = f'{{s: [1, 2], include: [{include}]}}'
    assert cells(text, 'x') == [{'s': s, **cell} for s in (1, 2) for cell in expected]
    assert read_grid(parse(text), [], ['x', 'y']).size('x') == 2 * len(expected)


@pytest.mark.parametrize('include', ['{a: 1}, {s: 2, a: 5}', '{s: 2, a: 5}, {a: 1}'])
def test_an_entry_that_names_a_grid_value_overrides_in_any_order(include):
    assert cells(f'{{s: [1, 2], include: [{include}]}}') == [{'s': 1, 'a': 1}, {'s': 2, 'a': 5}]


def test_an_exclusion_applies_to_every_alternative():
    text = '{s: [1, 2], include: [{a: 1}, {a: 2}], exclude: [{s: 1}]}'
    assert cells(text) == [{'s': 2, 'a': 1}, {'s': 2, 'a': 2}]


@pytest.mark.parametrize('entry', ['{learning.batch: 4}', '{learning: {batch: 4}}'])
def test_alternatives_may_spell_their_key_differently(runs, entry):
    specs = runs(f'vary: {{seed: [1, 2], include: [{entry}, {{learning.batch_size: 8}}]}}')
    settings = [(spec.seed, spec.scenario.learning.batch_size) for spec in specs]
    assert settings == [(1, 4), (1, 8), (2, 4), (2, 8)]


@pytest.mark.parametrize('axes', ['seed: [1, 2]', 'seed: [1, 2], stop.rounds: [3, 4]'])
@pytest.mark.parametrize(
    'include',
    [
        '{learning.batch_size: 4}, {learning.batch_size: 8}',
        '{learning.batch_size: 4}, {seed: 2, learning.batch_size: 8}',
        '{seed: 1, learning.batch_size: 4}, {seed: 2, learning.batch_size: 8}',
        '{learning.batch_size: 4}, {learning.optimizer.sgd.lr: 0.5}',
        '{learning.batch_size: 4}, {seed: 3, learning.batch_size: 8}',
    ],
)
def test_fixing_an_axis_to_one_of_its_values_selects_those_runs(runs, axes, include):
    text = f'vary: {{{axes}, include: [{include}]}}'
    for seed in (1, 2):
        expected = [spec.resolved for spec in runs(text) if spec.seed == seed]
        assert [spec.resolved for spec in runs(text, seed=seed)] == expected


@pytest.mark.parametrize(
    ('include', 'expected'),
    [
        ('{a: 1, b: 1}, {a: 2, c: 2}', [{'b': 1}, {'c': 2}]),
        ('{a: 1}, {a: 2, c: 2}', [{}, {'c': 2}]),
        ('{a: 1}, {c: 2}', [{'c': 2}]),
    ],
)
def test_entries_stay_alternatives_if_an_override_fixes_their_shared_key(include, expected):
    grid = read_grid(parse(f'{{s: [1], include: [{include}]}}'), []).without('a')
    found = [{key: node.plain() for key, node in cell.items()} for cell in grid.cells('base')]
    assert found == [{'s': 1, **cell} for cell in expected]
    assert 'a' not in grid.keys


def test_alternatives_that_an_override_makes_equal_run_once(runs):
    text = 'vary: {seed: [1, 2], include: [{learning.batch_size: 4}, {learning.batch_size: 8}]}'
    specs = runs(text, sets=['learning.batch_size=2'])
    assert [(spec.seed, spec.scenario.learning.batch_size) for spec in specs] == [(1, 2), (2, 2)]


def test_entries_for_the_same_grid_value_warn_that_only_the_last_one_counts(runs):
    entries = '{seed: 1, stop.rounds: 4}, {seed: SEED, stop.rounds: 5}'
    text = f'vary: {{seed: [1, 2], include: [{entries}]}}'
    first, _ = runs(text.replace('SEED', '1'))
    assert first.scenario.stop.rounds == 5
    assert 'only the last one has an effect' in ' '.join(first.warnings)
    assert not any(spec.warnings for spec in runs(text.replace('SEED', '2')))


def test_an_exclusion_cannot_name_a_key_that_only_include_sets(small, wrong):
    entries = '[{stop.rounds: 4}]'
    [message] = wrong(f'{small}vary: {{seed: [1, 2], include: {entries}, exclude: {entries}}}')
    assert 'only `include` sets this one' in message


def test_alternatives_count_toward_the_limit_of_runs(small, wrong):
    include = [{key: value} for key in ('seed', 'learning.batch_size') for value in range(1, 81)]
    [message] = wrong(f'{small}vary: {{stop.rounds: [1, 2], include: {include}}}')
    assert 'expands to 12800 runs' in message


@pytest.mark.slow
def test_seeds_multiply_the_runs_of_a_shipped_scenario():
    with use_plugins([home() / 'papers' / 'foolsgold.py']), without_downloads():
        specs = load('papers/foolsgold', sets=['vary.seed=[1, 2]'])
    runs = [(s.variant, s.seed, s.vary['cluster.topology.star.workers']) for s in specs]
    assert len(runs) == len(set(runs)) == 4 * 2 * 3


def test_include_alone_lists_the_cells():
    assert cells('{include: [{a: 1}, {a: 2, b: 3}]}') == [{'a': 1}, {'a': 2, 'b': 3}]


def test_include_and_exclude_may_name_a_variant():
    text = '{a: [1, 2], include: [{a: 3, variant: x}], exclude: [{variant: y, a: 1}]}'
    assert cells(text, 'x') == [{'a': 1}, {'a': 2}, {'a': 3}]
    assert cells(text, 'y') == [{'a': 2}]


def test_varied_values_may_have_any_type():
    assert cells('{a: [{krum: {f: 1}}, mean, [1]]}') == [
        {'a': {'krum': {'f': 1}}},
        {'a': 'mean'},
        {'a': [1]},
    ]


def test_keys_set_on_the_command_line_are_not_varied():
    grid = read_grid(
        parse('{a.b: [1], c: [2, 3], include: [{c: 9}], exclude: [{c: 2}]}'), ['x', 'y'], []
    )
    assert list(grid.without('a.b').axes) == list(grid.without('a').axes) == ['c']
    kept = grid.without('c')
    assert (list(kept.axes), kept.include, kept.exclude) == (['a.b'], [], [])
    assert overlaps('a.b', 'a')
    assert not overlaps('a.bc', 'a.b')


@pytest.mark.parametrize(
    ('text', 'message'),
    [
        ('[1]', 'f:1:1: error: vary: Expected a mapping from dotted keys to lists of values.'),
        ('{}', 'f:1:1: error: vary: Expected a mapping from dotted keys to lists of values.'),
        ('{a: {b: [1]}}', 'f:1:5: error: vary.a: Expected a list of values, such as [1, 2, 3].'),
        ('{a: []}', 'f:1:5: error: vary.a: Expected a list of values, such as [1, 2, 3].'),
        ('{a: [1, 2, 1]}', 'f:1:12: error: vary.a: The value 1 is listed twice'),
        ('{name: [x]}', 'f:1:2: error: vary.name: This key cannot be varied'),
        ('{vary.a: [x]}', 'f:1:2: error: vary.vary.a: This key cannot be varied'),
        ('{a: [1], include: 1}', 'f:1:19: error: vary.include: Expected a list of mappings,'),
        ('{a: [1], exclude: [1]}', 'f:1:19: error: vary.exclude: Expected a list of mappings,'),
        (
            '{ab: [1], exclude: [{a: 1}]}',
            "f:1:22: error: vary.exclude.a: This key is not varied. Did you mean 'ab'?",
        ),
        (
            '{a: [1 s, 2 s], exclude: [{a: 1000 ms}]}',
            "f:1:31: error: vary.exclude.a: '1000 ms' is not among the varied values: 1 s, 2 s",
        ),
        (
            '{a: [1], exclude: [{variant: yy}]}',
            "f:1:30: error: vary.exclude.variant: Unknown variant 'yy'. Valid names: base",
        ),
        (
            '{a: [1], include: [{variant: z, a: 2}]}',
            "f:1:30: error: vary.include.variant: Unknown variant 'z'. Valid names: base",
        ),
    ],
)
def test_invalid_grids_are_rejected(text, message):
    assert told(text)[0].startswith(message)


def test_one_and_true_differ():
    assert cells('{a: [1, true]}') == [{'a': 1}, {'a': True}]


@pytest.mark.parametrize(
    ('text', 'message'),
    [
        ('[a]', 'f:1:1: error: variants: Expected a mapping from variant names to overrides.'),
        ('{}', 'f:1:1: error: variants: Expected a mapping from variant names to overrides.'),
        (
            '{a: 1}',
            (
                'f:1:5: error: variants.a: Expected a mapping of overrides. Use {} for a variant '
                'without overrides.'
            ),
        ),
        ('{" ": {}}', 'f:1:2: error: variants: A variant name cannot be blank.'),
        ('{"a\\nb": {}}', 'f:1:2: error: variants: Expected a name on one line, found'),
        (
            '{a: {name: b}}',
            'f:1:6: error: variants.a.name: This key cannot differ between variants',
        ),
        (
            '{a: {vary: b}}',
            'f:1:6: error: variants.a.vary: This key cannot differ between variants',
        ),
    ],
)
def test_invalid_variants_are_rejected(text, message):
    assert told(text, read_variants)[0].startswith(message)


def test_an_empty_variant_equals_the_base_scenario():
    assert read_variants(parse('{a: , b: {}}'), [])['a'].value == {}
    assert list(read_variants(None, [])) == ['base']


def test_a_varied_zero_gets_the_unit_of_its_key():
    text = """
    cluster: {topology: {star: {workers: 2}}, stragglers: {per_step: {delay: 1 ms}}}
    training: {collective: {algorithm: ring, bytes: 1 MB}}
    vary: {cluster.stragglers.delay: [0, 2 ms], seed: [0]}
    """
    specs = load_text(dedent(text), checks=lambda scenario: ())
    assert [[*spec.vary.values()] for spec in specs] == [['0 s', 0], ['2 ms', 0]]
