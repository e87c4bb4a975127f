"""How much memory there is, and what is refused for want of it."""

import os
import subprocess
import sys

import pytest

from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.files import read_bytes
from bosphorus.simulator.host import memory
from bosphorus.simulator.learning.data.files import archive
from bosphorus.simulator.recording.folder import reason


@pytest.mark.skipif(not sys.platform.startswith('linux'), reason='limits of Linux')
def test_the_process_memory_limit_is_detected():
    code = (
        'from bosphorus.simulator.host.memory import free_memory as f, '
        'total_memory as t; print(f() < t())'
    )
    command = f'ulimit -v 1000000; exec {sys.executable} -c "{code}; print(t())"'
    done = subprocess.run(['sh', '-c', command], capture_output=True, text=True, check=True)
    assert done.stdout.split() == ['True', str(1_000_000 * 1024)]


def test_the_peak_leaves_out_the_program_that_started_this_one():
    code = (
        'from bosphorus.simulator.host.memory import peak_memory; '
        'before = peak_memory(); b"x" * 10**8; print(peak_memory() - before)'
    )
    held = b'x' * (4 * 10**8)  # as in a notebook that starts the command
    growth = float(subprocess.check_output([sys.executable, '-c', code]))
    del held
    assert growth == pytest.approx(1e8, rel=0.1)


def test_a_file_larger_than_memory_is_rejected_unread(tmp_path):
    file = tmp_path / 'large.csv'
    file.touch()
    os.truncate(file, 2**42)  # without a byte on disk
    with pytest.raises(
        DataError, match=r'large\.csv: The file does not fit in memory\. .* 4\.398 TB'
    ):
        read_bytes(str(file), DataError)


def test_an_archive_that_unpacks_to_more_than_memory_is_rejected(monkeypatch, tmp_path):
    import numpy as np

    np.savez_compressed(tmp_path / 'zeros.npz', inputs=np.zeros(2 * 10**7))
    raw = (tmp_path / 'zeros.npz').read_bytes()
    assert len(raw) < 10**6
    monkeypatch.setattr(memory, 'free_memory', lambda: 1e8)
    monkeypatch.setattr('bosphorus.simulator.learning.data.files.check_expansion', lambda *_: None)
    with pytest.raises(DataError, match=r'zeros\.npz: .*160 MB .* Use a smaller file'):
        archive('zeros.npz', raw)


@pytest.mark.skipif(not sys.platform.startswith('linux'), reason='`sysconf` of Linux')
def test_memory_is_bounded_by_the_physical_memory():
    assert 0 < memory.total_memory() <= os.sysconf('SC_PHYS_PAGES') * os.sysconf('SC_PAGE_SIZE')
    assert 0 < memory.free_memory() < float('inf')
    with pytest.raises(MemoryError, match='Cannot allocate 1 EB for a model'):
        memory.refuse_above(1e18, 'a model')


def test_a_library_that_cannot_load_after_a_memory_error_is_reported_as_out_of_memory():
    error = ImportError('libarrow.so: failed to map segment from shared object')
    assert 'ImportError' in reason(error)
    error.__context__ = MemoryError()
    assert reason(error).startswith('Out of memory.')
