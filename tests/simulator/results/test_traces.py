"""The declaration of the trace columns."""

import json
import subprocess
import sys

import pytest

from bosphorus.simulator.diagnostics.errors import RunFolderError
from bosphorus.simulator.results import traces


@pytest.fixture
def manifest():
    return dict.fromkeys(traces.MANIFEST) | {'format': traces.FORMAT}


def test_column_names_do_not_import_pyarrow():
    code = (
        'import sys; from bosphorus.simulator.results import traces; traces.TABLES["nodes"].names; '
        'sys.exit("pyarrow" in sys.modules or "numpy" in sys.modules)'
    )
    assert subprocess.run([sys.executable, '-c', code], check=False).returncode == 0


def test_tables_have_the_documented_columns():
    assert {name: ' '.join(table.names) for name, table in traces.TABLES.items()} == {
        'metrics': 'time_ns step epoch device metric value',
        'messages': 'message kind source target bytes step collective attempt sent_ns '
        'started_ns delivered_ns first_sent_ns carried_bytes departed_ns',
        'spans': 'device activity operation step start_ns end_ns',
        'launches': 'collective start_ns end_ns bandwidth_ns software_ns',
        'quorums': 'time_ns step node kind source byzantine',
        'critical': 'step kind operation source target waited_for start_ns end_ns',
        'links': 'link source target bandwidth_bps latency_ns bytes messages busy_ns '
        'capacity_bytes other_bytes lowest_bps',
        'routes': 'source target hop link',
        'reroutes': 'time_ns source target hop link',
        'contacts': 'link source target start_ns end_ns bandwidth_bps latency_ns',
        'nodes': 'node kind role x y name',
        'updates': 'node first_round last_round received used attacking attacking_used',
        'confusion': 'label predicted samples',
        'traffic': 'link start_ns end_ns bytes other_bytes',
        'traffic_detail': 'link start_ns end_ns bytes other_bytes',
        'hosts': 'node bytes_sent bytes_received',
        'rounds': 'round start_ns end_ns samples bytes slow_node',
        'tasks': 'server client kind round start_ns end_ns outcome staleness samples bytes',
    }


@pytest.mark.parametrize('table', traces.TABLES.values(), ids=lambda table: table.name)
def test_every_column_has_a_description_and_unit(table):
    schema = table.schema
    assert schema.names == list(table.names)
    assert schema.metadata[b'bosphorus.format'] == str(traces.FORMAT).encode()
    for column in table.columns:
        assert column.meaning
        assert column.unit or column.type == 'text'
        assert column.name.endswith('_ns') == (column.unit == 'ns')
        assert schema.field(column.name).metadata[b'unit'] == column.unit.encode()


def test_an_unknown_column_is_named_in_the_error():
    with pytest.raises(
        KeyError, match=r"The table 'nodes' has no column 'z'\. Valid columns: node, kind"
    ):
        traces.TABLES['nodes']['z']


def test_parts_are_in_order_and_without_temporary_files(tmp_path):
    (tmp_path / 'spans').mkdir()
    for name in ('part-100000.parquet', 'part-99999.parquet', '.part-00000.parquet.tmp', 'x'):
        (tmp_path / 'spans' / name).touch()
    names = [path.name for path in traces.part_paths(tmp_path, 'spans')]
    assert names == ['part-99999.parquet', 'part-100000.parquet']
    assert traces.part_paths(tmp_path, 'nodes') == []


def test_a_manifest_reads_back(tmp_path, manifest):
    (tmp_path / 'manifest.json').write_text(json.dumps(manifest))
    assert traces.read_manifest(tmp_path) == manifest


@pytest.mark.parametrize(
    ('content', 'message'),
    [
        (None, 'manifest.json is missing. This is not a run folder'),
        ('{"format": 1', 'manifest.json cannot be read'),
        ('\udcff', 'manifest.json cannot be read'),
        ('[1]', 'Expected a JSON object, found list'),
        ('{}', 'has no `format` key'),
        ('{"format": 0}', 'integer for `format`, found 0.'),
        ('{"format": 99}', 'written in format 99 by a newer version of Bosphorus'),
        ('{"format": 1}', 'keys are missing: id, status'),
    ],
)
def test_a_foreign_or_damaged_folder_is_rejected_by_name(tmp_path, content, message):
    folder = tmp_path / 'some-run'
    folder.mkdir()
    if content is not None:
        (folder / 'manifest.json').write_text(content, errors='surrogateescape')
    with pytest.raises(RunFolderError, match='some-run: .*' + message):
        traces.read_manifest(folder)


def test_a_summary_has_every_key(tmp_path):
    (tmp_path / 'summary.json').write_text('{"rounds": 3, "own": 1}')
    summary = traces.read_summary(tmp_path)
    assert set(traces.SUMMARY) < set(summary)
    assert (summary['rounds'], summary['own'], summary['bytes']) == (3, 1, None)
