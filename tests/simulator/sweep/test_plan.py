"""From runs to jobs: same inputs, same folder."""

import hashlib
from pathlib import Path

import pytest

from bosphorus.simulator.diagnostics.errors import PluginError
from bosphorus.simulator.files import digests
from bosphorus.simulator.recording import identity
from bosphorus.simulator.registry import CATALOGUES
from bosphorus.simulator.registry.plugins import use_plugins
from bosphorus.simulator.scenario import load, load_text
from bosphorus.simulator.sweep.plan import plan

SCENARIO = """\
# How long does a ring take?
name: demo
cluster: {topology: {star: {workers: 4}}}
training: {collective: {algorithm: ring, bytes: 1 MB}}
"""
VARIED = SCENARIO + 'variants: {a: {}, b: {cluster: {sharing: fifo}}}\nvary: {seed: [1, 2]}\n'


def test_each_run_has_its_folder_below_scenario_and_variant():
    jobs = plan(load_text(VARIED), Path('out'))
    ids = [job.identity.id for job in jobs]
    assert len(set(ids)) == 4
    assert [job.folder for job in jobs] == [
        Path('out', 'demo', variant, number) for variant, number in zip('aabb', ids, strict=True)
    ]
    first = jobs[0].identity
    assert (first.scenario, first.variant, first.vary, first.seed) == ('demo', 'a', {'seed': 1}, 1)
    told = {'order': 0, 'question': 'How long does a ring take?', 'compare': {}}
    assert first.notes.pop('chosen')['training'] == {
        'collective': {'algorithm': 'ring', 'bytes': '1 MB'}
    }
    assert first.notes.pop('resume_key') != jobs[1].identity.notes['resume_key']
    assert first.notes.pop('request') == jobs[-1].identity.notes['request']
    assert 'training.collective.algorithm.ring' in first.notes.pop('components')
    assert [*first.notes.pop('assumed')] == ['cluster.transport', 'cluster.messaging']
    assert 'cluster.topology.star.workers' in first.notes.pop('written_keys')
    assert first.notes == told
    assert load_text(first.resolved)[0].resolved == jobs[0].spec.resolved


def test_runs_without_variants_have_no_variant_name():
    [job] = plan(load_text(SCENARIO), Path('out'))
    assert (job.identity.variant, job.folder.parent.name) == ('', 'base')


def number(text=SCENARIO, plugins=(), **options):
    """Return the id of the only run of a scenario."""
    [job] = plan(load_text(text, **options), Path('out'), plugins)
    return job.identity.id


def test_the_id_depends_on_every_input_that_affects_the_result(monkeypatch):
    same = {number(), number(), number(seed=0)}
    others = {number(seed=1), number(sets=['cluster.sharing=none'])}
    installed = dict(identity.versions())
    for library in ('numpy', 'numba', 'python'):
        monkeypatch.setattr(identity, 'versions', lambda other=library: {**installed, other: '0'})
        others.add(number())
    assert len(same) == 1
    assert len(others - same) == 5


def test_the_torch_version_affects_the_id_only_if_torch_is_used(monkeypatch):
    text = SCENARIO.replace('collective: {algorithm: ring, bytes: 1 MB}', 'all_reduce')
    text += 'learning: {data: digits, model: linear, optimizer: sgd, backend: numpy}\n'
    found = []
    for version in ('2.12', '2.13'):
        monkeypatch.setattr(identity, 'version', lambda _, now=version: now)
        for backend in ('numpy', 'torch'):
            mine = text.replace('backend: numpy', f'backend: {backend}')
            found.append(number(mine, checks=lambda _: ()))
    assert found[0] == found[2]
    assert len(set(found)) == 3


def test_the_id_ignores_inputs_that_do_not_affect_the_result(monkeypatch):
    corrected = SCENARIO.replace('How long', 'For how long')
    commented = corrected.replace('name: demo', 'name: demo  # of a ring')
    installed = dict(identity.versions())
    monkeypatch.setattr(identity, 'versions', lambda: {**installed, 'pandas': '0'})
    assert number() == number(corrected) == number(commented)


PLUGIN = """\
from pair_sizes import SIZE
from bosphorus.topologies.switched import star

def pair(*, servers: int = 0):
    '''Two workers.'''
    return star(workers=SIZE, servers=servers)

def trio(*, servers: int = 0):
    '''Three workers.'''
    return star(workers=3, servers=servers)

BOSPHORUS = {'topologies': {'pair': pair, 'trio': trio}}
"""


@pytest.mark.slow
def test_the_id_covers_only_plugin_components_that_the_run_uses(tmp_path):
    own, sizes = tmp_path / 'own.py', tmp_path / 'pair_sizes.py'

    def ids(text, size='SIZE = 2'):
        """Return the ids of a run that uses built-in parts alone, and of one with a pair."""
        own.write_text(text)
        sizes.write_text(size)
        with use_plugins([own]) as plugins:
            return number(plugins=plugins), number(plugins=plugins, sets=['cluster.topology=pair'])

    built_in, pair = ids(PLUGIN)
    assert built_in == number()
    assert ids(PLUGIN + '# a comment\n') == (built_in, pair)
    assert ids(PLUGIN.replace('workers=3', 'workers=4')) == (built_in, pair)  # of another entry
    edited = {ids(PLUGIN.replace('workers=SIZE', 'workers=SIZE + 1')), ids(PLUGIN, 'SIZE = 3')}
    assert {each for each, _ in edited} == {built_in}
    assert len({pair, *(each for _, each in edited)}) == 3


def test_identical_runs_are_deduplicated():
    text = SCENARIO + 'vary: {seed: [1], include: [{seed: 1, cluster.sharing: fair}]}\n'
    specs = load_text(text)
    assert len(plan([*specs, *specs], Path('out'))) == len({spec.yaml for spec in specs})


FILES = """\
cluster: {topology: {file: {path: net.csv, workers: 2}}}
training: {collective: {algorithm: ring, bytes: 1 kB}}
"""


def test_the_id_depends_on_file_contents_and_not_paths(tmp_path):
    ids = []
    for folder, latency in (('a', '1 ms'), ('b', '1 ms'), ('c', '2 ms')):
        home = tmp_path / folder
        home.mkdir()
        (home / 'net.csv').write_text(f'source,target,latency\n0,1,{latency}\n')
        (home / 'x.yaml').write_text(FILES)
        [job] = plan(load(home / 'x.yaml'), Path('out'))
        ids.append(job.identity.id)
        told = hashlib.sha256((home / 'net.csv').read_bytes()).hexdigest()
        assert job.identity.notes['files'] == {str(home / 'net.csv'): told}
        again = load_text(job.identity.resolved, str(job.folder / 'scenario.yaml'))
        assert plan(again, Path('out'))[0].identity.id == job.identity.id
    assert ids[0] == ids[1] != ids[2]


def test_each_plan_hashes_a_shared_file_once(tmp_path, monkeypatch):
    (tmp_path / 'net.csv').write_text('source,target,latency\n0,1,1 ms\n')
    (tmp_path / 'x.yaml').write_text(FILES + 'vary: {seed: [1, 2, 3]}\n')
    specs = load(tmp_path / 'x.yaml')
    hashed = []

    def file_digest(file, algorithm):
        hashed.append(Path(file.name).name)
        return hashlib.file_digest(file, algorithm)

    monkeypatch.setattr(digests, 'file_digest', file_digest)
    for plans in 1, 2:
        jobs = plan(specs, tmp_path / 'out')
        assert [len(job.identity.notes['files']) for job in jobs] == [1, 1, 1]
        assert hashed == ['net.csv'] * plans


def test_plugins_are_installed_only_within_their_context(tmp_path):
    file = tmp_path / 'own.py'
    file.write_text(
        "def never(*, after: int = 3):\n    '''Do nothing.'''\n\n\n"
        "BOSPHORUS = {'aggregation': {'never': never}}\n"
    )
    with use_plugins([file]) as plugins:
        assert [plugin.source for plugin in plugins][-1:] == [str(file)]
        assert 'never' in CATALOGUES['aggregation']
    assert 'never' not in CATALOGUES['aggregation']
    with pytest.raises(PluginError, match=r'absent\.py'), use_plugins([tmp_path / 'absent.py']):
        pass
