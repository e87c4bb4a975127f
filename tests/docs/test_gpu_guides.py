"""The times that the guides give for GPU nodes are the results of their examples."""

import pytest

import bosphorus
from tests.docs.manual import DOCS, blocks


@pytest.mark.slow
@pytest.mark.parametrize('name', ['data-parallel', 'parameter-servers'])
def test_the_table_has_the_times_of_the_example(tmp_path, name):
    guide = DOCS / 'guides' / f'{name}.md'
    [example] = [block.code for block in blocks(guide) if 'gpu_nodes' in block.code]
    file = tmp_path / 'gpus.yaml'
    file.write_text(example, encoding='utf-8')
    runs = bosphorus.run(file, out=tmp_path / 'runs', progress=False).runs
    assert runs
    for run in runs:
        steady = run.summary['steady_state']  # as in the report of a timing-only run
        seconds = steady['seconds'] / steady['rounds']
        time = f'{seconds:.3g} s' if seconds >= 1 else f'{1e3 * seconds:.3g} ms'
        assert f'| {run.variant} | {time} |' in guide.read_text('utf-8')
