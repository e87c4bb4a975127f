"""The dataset cache."""

import os

import pytest

from simulator.registry.learning import DATA
from simulator.scenario.build.datasets import load_dataset


@pytest.mark.parametrize(('options', 'shared'), [({}, True), ({'shuffled': True}, False)])
def test_seeds_share_data_in_which_chance_has_no_part(options, shared):
    choice = DATA.choice('digits', **options)
    first = load_dataset(choice, 1)
    assert (load_dataset(choice, 2) is first) == shared
    assert load_dataset(choice, 1) is first


def edit_in_place(path, old, new):
    """Replace bytes in a file, keeping its size and modification time."""
    before = path.stat()
    path.write_bytes(path.read_bytes().replace(old, new))
    os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns))
    assert path.stat().st_size == before.st_size


def write_table(path):
    path.write_text('x,y\n' + ''.join(f'{row}.5,7.5\n' for row in range(20)))
    return path


def test_a_file_is_read_again_after_an_edit_that_keeps_its_size_and_time(tmp_path):
    path = write_table(tmp_path / 'data.csv')
    choice = DATA.choice('csv', path=str(path), target='y', standardize=False)
    first = load_dataset(choice, 0)
    assert load_dataset(choice, 0) is first
    edit_in_place(path, b',7.5', b',8.5')
    assert set(load_dataset(choice, 0).train.targets.flat) == {8.5}
