"""An error offers a line to write, which is valid and means what the user wrote."""

import json
import re
from copy import deepcopy
from functools import reduce
from operator import getitem
from pathlib import Path

import pytest
from click.testing import CliRunner

from bosphorus.simulator.cli import main
from bosphorus.simulator.diagnostics.errors import ScenarioError
from bosphorus.simulator.keys.document import parse
from bosphorus.simulator.keys.spelling import shape_at, split_key
from bosphorus.simulator.scenario import load_text

pytestmark = pytest.mark.slow

SCENARIOS = Path(__file__).parents[3] / 'scenarios'
OFFER = re.compile('Write `([^`]*)` in place of ((?:`[^`]*`(?: and )?)+)')
SERVER = 'training.parameter_server'


def load(data, file='x.yaml', sets=()):
    return load_text(json.dumps(data), str(file), sets=sets, checks=lambda _: ())


def follow_advice(data, file='x.yaml'):
    """Apply the line that the only error offers, in the nearest mapping with the replaced keys."""
    with pytest.raises(ScenarioError) as caught:
        load(data, file)
    problem, *others = caught.value.problems
    assert not others, caught.value
    offer = OFFER.search(problem.message)
    assert offer, problem
    replaced = offer[2].split('`')[1::2]
    path = [int(key) if key.isdigit() else key for key in split_key(problem.path)]
    trail = parse(json.dumps(data)).trail(tuple(path))
    mappings = [k for k, node in enumerate(trail) if isinstance(node.value, dict)]
    depth = max(k for k in mappings if trail[k].value.keys() >= {*replaced})
    section = reduce(getitem, path[:depth], data)
    for key in replaced:
        del section[key]
    section.update(parse(offer[1]).plain())
    return data


def split(component):
    return (component, {}) if isinstance(component, str) else next(iter(component.items()))


def damages(section, path):
    """Yield the kind of a mistake, the path of a component's key, and what to write instead."""
    shape = shape_at(path)
    for key, value in section.items():
        inner = shape.at(key)
        if inner.is_list and inner.at(0).catalogue and len(value or ()) == 2:
            (first, options), (second, own) = map(split, value)
            if first != second and second not in inner.at(first).names:
                yield (
                    'item as option',
                    (*path, key),
                    {key: {first: {**options, second: own or True}}},
                )
                yield 'items in a mapping', (*path, key), {key: {first: options, second: own}}
        elif inner.catalogue and isinstance(value, dict) and split(value)[0] in inner.names:
            name, options = split(value)
            if 'type' not in options and not inner.catalogue.unnamed:
                yield 'name next to options', (*path, key), {key: {'type': name, **options}}
            if path[:1] == ('training',) and not options.keys() & {*shape.names}:
                yield 'name as value', (*path, key), {f'{key}_type': name, **options}
        if isinstance(value, dict):
            yield from damages(value, (*path, key))


def shipped_runs():
    """Yield the first run of each variant of the shipped scenarios that need no plug-in."""
    for file in sorted(SCENARIOS.rglob('*.yaml')):
        if 'own' in file.parts or '--plugin' in (text := file.read_text()):
            continue
        data = parse(text).plain()
        axes = data.pop('vary', {})
        first = {key: axes[key][:1] for key in axes if key != 'exclude'}
        for spec in load(data | {'vary': first or None, 'compare': None, 'search': None}, file):
            yield file, spec


def test_offered_lines_restore_damaged_shipped_scenarios():
    seen = set()
    for file, spec in shipped_runs():
        original = spec.tree.plain()
        for kind, (*path, key), mistake in damages(original, ()):
            value = reduce(getitem, path, original)[key]
            signature = kind, key, split(value[0] if isinstance(value, list) else value)[0]
            if signature in seen:
                continue
            seen.add(signature)
            data = deepcopy(original)
            section = reduce(getitem, path, data)
            del section[key]
            section.update(mistake)
            [repaired] = load(follow_advice(data, file), file)
            assert repaired.resolved == spec.resolved, (file, mistake)
    assert len({kind for kind, *_ in seen}) == 4


@pytest.mark.parametrize(
    ('key', 'written', 'meant'),
    [
        (SERVER, '{mode: ssp, staleness: 3}', '{sync: {ssp: {staleness: 3}}}'),
        (SERVER, '{staleness: 3, mode: ssp}', '{sync: {ssp: {staleness: 3}}}'),
        (SERVER, '{staleness: 3}', '{sync: {ssp: {staleness: 3}}}'),
        (SERVER, '{ssp: {staleness: 3}}', '{sync: {ssp: {staleness: 3}}}'),
        (SERVER, '{mode: sync}', '{sync: bsp}'),
        (SERVER, '{async: true}', '{sync: asp}'),
        (SERVER, '{synchronization: async}', '{sync: asp}'),
        (SERVER, '{defense: krum, f: 0}', '{aggregation: {krum: {f: 0}}}'),
        (
            SERVER,
            '{compression: sign, error_feedback: true}',
            '{compression: [sign, error_feedback]}',
        ),
        (SERVER, '{compression: sign, error_feedback: false}', '{compression: [sign]}'),
        (SERVER, '{compression: top_k, ratio: 0.5}', '{compression: {top_k: {ratio: 0.5}}}'),
        (SERVER, '{sync.ssp.staleness: 3}', '{sync: {ssp: {staleness: 3}}}'),
        ('learning', '{model: resnet50}', '{simulate_as: resnet50}'),
        ('learning.optimizer', '{type: adam}', 'adam'),
        ('cluster.link', '{latency_ms: 5}', '{latency: 5 ms}'),
        (
            'cluster.faults',
            '[churn: {devices: 1, round: 2}]',
            '[churn: {devices: 1, at: 2 rounds}]',
        ),
    ],
)
def test_an_offered_line_gives_the_intended_run(small, key, written, meant):
    def scenario(text):
        data = parse(small).plain()
        *path, last = key.split('.')
        reduce(getitem, path, data)[last] = parse(text).plain()
        return data

    [repaired] = load_text(json.dumps(follow_advice(scenario(written))))
    assert repaired.resolved == load(scenario(meant))[0].resolved


def test_a_line_that_would_be_invalid_is_not_offered(small, wrong):
    unknown, missing = wrong(small.replace('aggregation: mean', 'mode: ssp'))
    assert f'Move it to {SERVER}.sync.' in unknown
    assert 'ssp.staleness: Missing required key. Example: `{ssp: {staleness: ' in missing


@pytest.mark.parametrize(
    ('axis', 'advice'),
    [
        (f'{SERVER}.staleness: [1, 2]', f'Move it to {SERVER}.sync.ssp.staleness.'),
        (f'{SERVER}.mode: [bsp, asp]', f'Move it to {SERVER}.sync.'),
        (f'{SERVER}.backup_workers: [1, 2]', f'{SERVER}.sync.backup.wait_for: Number of gradients'),
        (f'{SERVER}.compression.qsgd.bits: [4]', 'Related: `levels` (Number of'),
        (
            'cluster.topology: {gpu_cluster: {nodes: 2, gpus_per_node: 2, servers: 1}}',
            "mean 'gpu_nodes'?",
        ),
        (f'{SERVER}.compression: [none, sign]', 'write the empty list `[]`'),
        ('cluster.faults[0].churn.at: [1 s]', 'Quote a key that has brackets'),
        ('cluster: {link: {latency: [1 s]}}', 'with dots: `cluster.link.latency`'),
    ],
)
def test_a_varied_key_gets_one_error_with_advice(small, wrong, axis, advice):
    [message] = wrong(f'{small}vary: {{{axis}}}')
    assert advice in message


def test_background_traffic_points_to_a_valid_other_job(small, wrong, runs):
    [message] = wrong(small, sets=['cluster.background_traffic.load=0.5'])
    [spec] = runs(sets=[f'cluster={{{message.split("`")[1]}}}'])
    assert spec.scenario.cluster.faults[0].name == 'other_job'


def test_the_advice_for_fsdp_is_valid(wrong):
    text = 'cluster: {topology: {gpu_nodes: {nodes: 1}}, device: H100}\nstop: {steps: 1}\n'
    text += 'learning: {simulate_as: llama-7b}\n'
    [message] = wrong(text + 'training: fsdp')
    assert load_text(text + message.split('`')[1])[0].scenario.parallelism.zero == 3


@pytest.mark.parametrize(
    ('mistake', 'name'),
    [
        ('sede=1', 'seed'),
        ('cluster.link.latncy=1 s', 'latency'),
        ('learning.model=mpl', 'mlp'),
        (f'{SERVER}.compression={{top_k: {{fracton: 0.1}}}}', 'fraction'),
    ],
)
def test_a_suggestion_names_a_list_command_instead_of_all_names(small, wrong, mistake, name):
    [message] = wrong(small, sets=[mistake])
    assert 'Valid' not in message
    result = CliRunner().invoke(main, message.split('`')[-2].split()[1:])
    assert (result.exit_code, name in result.stdout) == (0, True)


def test_an_error_of_three_variants_is_reported_once(small, wrong):
    variants = ''.join(f'  {name}: {{stop: {{epocs: 1}}}}\n' for name in 'abc')
    [message] = wrong(f'{small}variants:\n{variants}')
    assert message.startswith('x.yaml:13:')
    assert message.endswith('Also on lines 14, 15.')


def test_an_unknown_section_is_also_found_in_vary(small, wrong):
    [message] = wrong(small + 'byzantine: {attack: zero}\nvary: {byzantine.count: [1]}')
    assert message.endswith('Also on line 13.')


@pytest.mark.parametrize('more', ['varaints: {a: {training: gossip}}', 'vary: {training: []}'])
def test_a_key_in_an_invalid_section_is_not_reported_as_missing(small, wrong, more):
    [message] = wrong(small.partition('training:')[0] + more)
    assert 'Missing' not in message


def test_the_first_attempt_shows_the_errors_of_the_second(small, wrong):
    first = wrong(small.replace('aggregation: mean', 'agregation: {krum: {f: 9}}'))
    [second] = wrong(small.replace('mean', '{krum: {f: 9}}'))
    assert len(first) == 2
    assert second.partition('error:')[2] in '\n'.join(first)


def test_a_missing_optimizer_does_not_hide_other_errors(small, wrong):
    text = re.sub('  optimizer.*\n', '', small).replace(', servers: 1', '')
    optimizer, server = wrong(text)
    assert 'learning.optimizer: Missing' in optimizer
    assert 'requires a server' in server


@pytest.mark.parametrize(
    ('key', 'paths'),
    [
        ('workers', ['cluster.topology.star.workers']),
        ('alpha', ['learning.partition.dirichlet.alpha']),
        ('learning.alpha', ['learning.partition.dirichlet.alpha']),
        (
            'factor',
            ['cluster.stragglers.slow_nodes.factor', 'cluster.faults[0].slow_device.factor'],
        ),
    ],
)
def test_a_varied_key_that_skips_levels_gets_its_full_paths(small, wrong, key, paths):
    data = parse(small).plain()
    data['learning']['partition'] = {'dirichlet': {'alpha': 1}}
    data['cluster']['stragglers'] = {'slow_nodes': {'nodes': [0], 'factor': 5}}
    data['cluster']['faults'] = {'slow_device': {'devices': 1, 'factor': 5, 'at': '1 s'}}
    [message] = wrong(json.dumps(data | {'vary': {key: [2, 3]}}))
    assert f'Move it to {" or ".join(paths)}.' in message
    for path in paths:
        first, second = load(data | {'vary': {path: [2, 3]}})
        assert first.resolved != second.resolved


@pytest.mark.parametrize(
    ('mistake', 'related'),
    [
        ('cluster.dropout=0.1', []),
        ('cluster.topology={multi_site: {wan: 1}}', ['wan_bandwidth', 'wan_latency']),
        ('cluster.link.mean_latency=1 s', ['latency']),
    ],
)
def test_related_keys_share_a_name_or_a_section(small, wrong, mistake, related):
    assert re.findall(r'`(\S+)` \(', ''.join(wrong(small, sets=[mistake]))) == related


@pytest.mark.parametrize(
    ('options', 'advice'),
    [
        ('at: 1 s', '"*"'),
        ('devices: all, at: 1 s', '"*"'),
        ('devices: *, at: 1 s', '"*"'),
        ('devices: 1, at: 1 s, down: 1 s', '`until`'),
    ],
)
def test_the_advice_for_a_fault_leads_to_no_other_error(small, wrong, options, advice):
    [message] = wrong(small.replace('cluster:', f'cluster:\n  faults: {{crash: {{{options}}}}}'))
    assert advice in message


def test_an_unknown_key_that_vary_overrides_is_reported_in_both_places(small, wrong):
    [message] = wrong(small.replace('model:', 'modle:') + 'vary: {learning.modle: [mlp, linear]}')
    assert message.startswith('x.yaml:9:')
    assert message.endswith('Also on line 12.')


@pytest.mark.parametrize('section', ['learning', 'learning.simulate_as.llama_7b'])
def test_a_key_that_is_spelled_out_leads_to_its_abbreviation(small, wrong, section):
    sets = ['learning.simulate_as=llama_7b', f'{section}.sequence_length=4096']
    [message] = wrong(small, sets=sets, checks=lambda _: ())
    assert re.search(r"(Move it to \S+llama_7b\.|Did you mean ')seq_length", message)


def on_long_links(**sections):
    return {
        'stop': {'rounds': 1},
        'cluster': {'topology': {'star': {'workers': 2}}, 'link': {'latency': '5 ms'}},
        'learning': {'data': 'digits', 'model': 'linear', 'optimizer': 'sgd'},
        **sections,
    }


@pytest.mark.parametrize(
    'mistake',
    [
        {'training': 'ddp', 'training.ddp.timeout': '1 s'},
        {'training': 'ddp', 'training.all_reduce.timeout': '1 s'},
        {'training': 'ddp', 'ddp': {'timeout': '1 s'}},
        {'training': 'ddp', 'all_reduce': {'timeout': '1 s'}},
        {'ddp': {'timeout': '1 s'}},
    ],
)
def test_an_offered_line_keeps_what_ddp_implies(mistake):
    [meant] = load(on_long_links(training={'ddp': {'timeout': '1 s'}}))
    [repaired] = load(follow_advice(on_long_links(**mistake)))
    assert repaired.resolved == meant.resolved
    assert repaired.resolved['cluster']['messaging'] == 'rendezvous'


def test_an_offered_line_keeps_a_null_option_of_ddp():
    variants = {'reset': {'training.ddp.buckets': None}}
    with pytest.raises(ScenarioError, match=re.escape('`training: {ddp: {buckets: null}}`')):
        load(on_long_links(training={'ddp': {'buckets': 3}}, variants=variants))


@pytest.mark.parametrize('mistake', [{'trainer': 'all_reduce'}, {'all_reduce': True}])
def test_an_offered_line_keeps_a_choice_of_all_reduce_over_ddp(mistake):
    with pytest.raises(ScenarioError, match='Write `training: all_reduce`'):
        load(on_long_links(training='ddp', variants={'plain': mistake}))


@pytest.mark.parametrize('typo', ['dddp', {'dpp': {}}, 'DistributedDataParallel'])
def test_a_typo_of_ddp_is_corrected_to_ddp(typo):
    with pytest.raises(ScenarioError, match="Did you mean 'ddp'"):
        load(on_long_links(training=typo))
