"""From a file to runs, and back."""

import pickle

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from bosphorus.simulator.diagnostics.errors import ScenarioError
from bosphorus.simulator.keys.document import parse
from bosphorus.simulator.scenario import RunSpec, load, load_text


def unchecked(_):
    return ()


def test_a_file_without_variants_is_one_run(runs):
    [spec] = runs()
    assert (spec.variant, spec.vary, spec.seed) == ('base', {}, 7)
    assert spec.scenario.stop.rounds == 3
    assert spec.scenario.question == 'Is it right?'


def test_runs_are_the_ordered_product_of_variants_and_grid(runs):
    specs = runs('variants: {a: {}, b: {stop: {rounds: 9}}}\nvary: {seed: [1, 2]}')
    assert [(s.variant, s.vary, s.seed, s.scenario.stop.rounds) for s in specs] == [
        ('a', {'seed': 1}, 1, 3),
        ('a', {'seed': 2}, 2, 3),
        ('b', {'seed': 1}, 1, 9),
        ('b', {'seed': 2}, 2, 9),
    ]


def test_a_variant_that_names_a_second_algorithm_replaces_the_first(runs):
    specs = runs('variants: {ps: {}, ring: {training: {all_reduce: {algorithm: ring}}}}')
    assert [spec.scenario.training.name for spec in specs] == ['parameter_server', 'all_reduce']


def test_varied_keys_override_variants(runs):
    specs = runs('variants: {a: {seed: 5}}\nvary: {seed: [1], stop.rounds: [8]}')
    assert [(s.seed, s.scenario.stop.rounds) for s in specs] == [(1, 8)]


def test_the_command_line_overrides_everything(runs):
    more = 'variants: {a: {stop: {rounds: 5}}}\nvary: {seed: [1, 2], learning.batch: [1, 2]}'
    specs = runs(more, sets=['stop.rounds=6', 'learning.batch=3', 'cluster.sharing=fifo'], seed=4)
    assert [(s.seed, s.vary) for s in specs] == [(4, {})]
    scenario = specs[0].scenario
    assert (scenario.stop.rounds, scenario.learning.batch_size) == (6, 3)
    assert scenario.cluster.sharing == 'fifo'


def test_the_command_line_may_change_the_grid(runs):
    specs = runs('vary: {seed: [1, 2]}', sets=['vary.seed=[3, 4, 5]', 'vary.stop.rounds=[2]'])
    assert [(s.seed, s.scenario.stop.rounds) for s in specs] == [(3, 2), (4, 2), (5, 2)]
    assert len(runs('vary: {seed: [1, 2]}', sets=['vary=null'])) == 1


def test_null_removes_on_the_command_line(runs):
    assert runs(sets=['stop.time=1 s', 'stop.rounds='])[0].scenario.stop.rounds is None


@pytest.mark.parametrize(
    ('sets', 'message'),
    [
        (['rounds'], '--set rounds: error: Expected key=value, such as --set stop.rounds=10.'),
        (['=3'], '--set =3: error: Expected key=value, such as --set stop'),
        (['stop..rounds=3'], '--set stop..rounds=3: error: stop..rounds: Unknown key'),
        (['stop.round=3'], '--set stop.round=3: error: stop.round: Unknown key. Did you mean'),
        (['stop.time=3'], '--set stop.time=3: error: stop.time: 3 has no unit. Specify a'),
        (['seed=[1'], '--set seed=[1: error: Invalid YAML: expected'),
        (
            ['seed={a: 1, a: 2}'],
            '--set seed={a: 1, a: 2}: error: a: Duplicate key.',
        ),
    ],
)
def test_command_line_errors_are_attributed_to_the_command_line(small, wrong, sets, message):
    assert wrong(small, sets=sets)[0].startswith(message)


def test_an_invalid_seed_is_attributed_to_its_flag(small, wrong):
    assert wrong(small, seed=-1) == [
        '--seed: error: seed: Expected a value of at least 0, found -1.'
    ]


def test_errors_of_variants_and_varied_values_point_to_their_lines(small, wrong):
    text = small + (
        'variants:\n'
        '  a: {stop: {rounds: -1}}\n'
        '  b: {}\n'
        'vary:\n'
        '  cluster.link.latency: [1 us, 2]\n'
        '  lerning.batch: [3]\n'
    )
    assert [line.partition(' See ')[0] for line in wrong(text)] == [
        'x.yaml:13:22: error: stop.rounds: Expected a value greater than 0, found -1.',
        (
            "x.yaml:16:32: error: cluster.link.latency: 2 has no unit. Specify a time such as '50"
            " us'."
        ),
        "x.yaml:17:3: error: lerning: Unknown key. Did you mean 'learning'?",
    ]


def test_problems_shared_by_many_runs_are_reported_once(small, wrong):
    text = small.replace('digits', 'digts') + 'vary: {seed: [1, 2, 3]}'
    [line] = wrong(text)
    assert line.startswith("x.yaml:8:9: error: learning.data: Unknown dataset 'digts'. Did you")


def test_only_variants_that_have_chosen_an_algorithm_vary_its_options(runs):
    more = """
variants: {ps: {}, ring: {training: all_reduce}}
vary:
  seed: [1, 2]
  training.parameter_server.shards: [1]
"""
    shards = {'training.parameter_server.shards': 1}
    found = [(s.variant, s.vary) for s in runs(more)]
    assert found == [
        ('ps', {'seed': 1, **shards}),
        ('ps', {'seed': 2, **shards}),
        ('ring', {'seed': 1}),
        ('ring', {'seed': 2}),
    ]
    less = [s.variant for s in runs(more + '  exclude: [{variant: ring}]')]
    assert less == ['ps', 'ps']


def test_an_option_on_the_command_line_replaces_no_other_choice(runs):
    more = 'variants: {ps: {}, ring: {training: all_reduce}}'
    found = {
        s.variant: s.scenario.training for s in runs(more, sets=['training.all_reduce.buckets=2'])
    }
    assert (found['ps'].name, found['ring'].options['buckets']) == ('parameter_server', 2)
    [only] = runs(sets=['training.all_reduce.buckets=2'])  # only one variant can match
    assert only.scenario.training.name == 'all_reduce'


@pytest.mark.parametrize(
    ('more', 'where'),
    [
        ('vary: {training.all_reduce.buckets: [1]}', 'x.yaml:12:8'),
        (
            'vary: {training: [gossip], training.all_reduce.buckets: [1]}',
            'x.yaml:12:28',
        ),
    ],
)
def test_varying_an_option_of_an_unselected_component_is_rejected(small, wrong, more, where):
    [line] = wrong(small + more)
    assert line.startswith(f'{where}: error: vary.training.all_reduce.buckets: ')
    assert line.endswith(
        'Select the component in one of the `variants`, so that the key applies only there.'
    )


def test_a_plugin_file_is_rejected_as_a_scenario(tmp_path):
    file = tmp_path / 'mine.py'
    file.write_text('BOSPHORUS = {}')
    with pytest.raises(ScenarioError, match=r'mine\.py: error: .* found a Python file.* --plugin'):
        load(file)


def test_too_many_runs_are_rejected_before_expansion(small, wrong):
    axes = ', '.join(f'k{n}: {list(range(10))}' for n in range(9))
    [message] = wrong(small + f'vary: {{{axes}}}')
    assert message.endswith(
        'error: vary: The grid expands to 1000000000 runs, which exceeds the limit of 10000. '
        'Reduce the number of varied values or variants.'
    )


def test_a_grid_that_excludes_everything_is_rejected(small, wrong):
    text = small + 'vary: {seed: [1], exclude: [{seed: 1}]}'
    assert wrong(text) == [
        (
            'x.yaml:12:28: error: vary.exclude: All runs are excluded. Remove an entry from '
            '`exclude`.'
        )
    ]


@pytest.mark.parametrize(
    ('text', 'message'),
    [
        ('', 'x.yaml: error: The file is empty. A scenario requires `cluster` and `training`.'),
        ('# only a question', 'x.yaml: error: The file is empty'),
        ('- a\n- b', 'x.yaml:1:1: error: A scenario must be a mapping with keys such as'),
        ('hello', 'x.yaml:1:1: error: A scenario must be a mapping with keys such as'),
        ('{}', 'x.yaml:1:1: error: cluster: Missing required key.'),
        ('cluster: null\ntraining: 3', 'x.yaml:1:1: error: cluster: Missing required key.'),
        ('name: a/b', "x.yaml:1:7: error: name: 'a/b' is not a valid folder name. Use at most"),
        ('name: 3', 'x.yaml:1:7: error: name: Expected a string, found 3.'),
    ],
)
def test_files_that_are_not_scenarios_are_rejected(wrong, text, message):
    assert any(line.startswith(message) for line in wrong(text))


def test_the_question_is_the_leading_comment(runs, small):
    comment = '# yaml-language-server: $schema=x.json\n#\n# Why\n#   so?\n#\n# not this\n'
    [spec] = load_text(small.replace('# Is it right?\n', comment))
    assert spec.scenario.question == 'Why\nso?'
    assert load_text(spec.yaml)[0].scenario.question == 'Why\nso?'
    [spec] = runs('question: Because.')
    assert spec.scenario.question == 'Because.'


def test_the_scenario_name_defaults_to_the_file_name(tmp_path, small):
    file = tmp_path / 'my study.yaml'
    file.write_text(small.replace('name: small\n', ''))
    assert load(file)[0].scenario.name == 'my study'
    file = tmp_path / '.hidden'
    file.write_text(small.replace('name: small\n', ''))
    assert load(file)[0].scenario.name == 'scenario'


def test_run_specs_can_be_pickled(runs):
    [spec] = runs('vary: {seed: [3]}')
    assert pickle.loads(pickle.dumps(spec)) == spec  # noqa: S301


times = st.floats(1e-9, 1e3).map(lambda x: f'{x!r} s')
rates = st.floats(1, 1e12).map(lambda x: f'{x!r} B/s')
chances = st.floats(0, 0.9)


def sections(required, **optional):
    return st.fixed_dictionaries(required, optional=optional)


def law_or(values):
    law = st.one_of(
        st.tuples(values, values).map(
            lambda v: {'choice': {'values': list(v), 'weights': [1.0, 2.0]}}
        ),
        values.map(lambda v: {'exponential': {'mean': v}}),
        st.tuples(values, chances).map(lambda v: {'lognormal': {'median': v[0], 'sigma': v[1]}}),
    )
    return values | law


SCENARIOS = sections(
    {
        'cluster': sections(
            {'topology': st.integers(1, 99).map(lambda n: {'star': {'workers': n, 'servers': 1}})},
            link=sections(
                {}, bandwidth=law_or(rates), latency=law_or(times), message_loss=law_or(chances)
            ),
            device=sections({}, reduce=law_or(rates)),
            stragglers=st.just('none') | chances.map(lambda s: {'lognormal': {'sigma': s}}),
            sharing=st.sampled_from(['fair', 'fifo', 'none']),
            overrides=st.just({'links': {'0..1-2': {'latency': '1 us'}}}),
        ),
        'learning': sections(
            {
                'data': st.sampled_from(['digits', 'xor']),
                'model': st.just('linear')
                | st.lists(st.integers(1, 9), max_size=2).map(lambda h: {'mlp': {'hidden': h}}),
                'optimizer': st.floats(1e-6, 1).map(lambda r: {'sgd': {'lr': r}}),
            },
            batch=st.integers(1, 99),
            simulate_as=st.just({'parameters': '25.6M', 'flops': '4.1 Gflop'}),
        ),
        'training': st.sampled_from(['parameter_server', {'all_reduce': {'algorithm': 'ring'}}]),
        'stop': sections({'rounds': st.integers(1, 99)}, time=times, accuracy=st.floats(0.1, 1)),
    },
    seed=st.integers(0, 2**63 - 1),
    question=st.text(st.characters(exclude_categories=['Cc', 'Cs', 'Zl', 'Zp']), max_size=9),
    evaluate=st.just({'every': '2 rounds'}),
    record=st.just({'messages': {'share': 0.5}}) | st.just({'spans': False}),
)


@pytest.mark.slow
@settings(max_examples=40)
@given(SCENARIOS)
def test_a_resolved_scenario_loads_unchanged(data):
    spec = RunSpec.of({'name': 'a', **data})
    [again] = load_text(spec.yaml, 'a.yaml', checks=unchecked)
    assert (again.scenario, again.seed) == (spec.scenario, spec.seed)
    assert again.resolved == spec.resolved
    assert again.yaml == spec.yaml


def test_a_resolved_run_holds_all_defaults_with_their_units(runs):
    resolved = runs()[0].resolved
    assert resolved['cluster']['link'] == {
        'bandwidth': '10 Gb/s',
        'latency': '50 us',
        'message_loss': 0.0,
    }
    assert resolved['cluster']['stragglers'] == 'none'
    assert resolved['learning']['batch_size'] == 32
    assert 'overrides' not in resolved['cluster']
    assert parse(runs()[0].yaml).plain() == resolved
