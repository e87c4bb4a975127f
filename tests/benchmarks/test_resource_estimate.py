"""The memory and disk space that `check` predicts, against runs of a narrow ResNet-18."""

import json
import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path

import pytest

from bosphorus.simulator.remote.remote_task import _peak_memory

STUDIES = {  # workers, training, rounds
    'fedavg_sampled': (100, '{fedavg: {clients_per_round: 10}}', 15),
    'fedavg_all': (100, 'fedavg', 4),
    'scaffold_sampled': (100, '{scaffold: {clients_per_round: 10}}', 30),
    'scaffold_all': (100, 'scaffold', 4),
    'gossip': (32, 'gossip', 10),
}
COMMAND = [sys.executable, '-m', 'bosphorus']


def disk_bytes(folder, pid):
    """Return the space of the files in *folder*, and of the unnamed files of a process."""
    unnamed = [path for path in Path(f'/proc/{pid}/fd').iterdir() if not path.stat().st_nlink]
    files = [path.stat() for path in (*folder.rglob('*'), *unnamed)]
    return 512 * sum({file.st_ino: file.st_blocks for file in files}.values())


@pytest.mark.skipif(sys.platform != 'linux', reason='It reads the open files from /proc')
@pytest.mark.parametrize('name', STUDIES)
def test_the_estimates_are_within_a_factor_of_two(name, tmp_path):
    pytest.importorskip('torch')
    workers, training, rounds = STUDIES[name]
    file = tmp_path / 'study.yaml'
    file.write_text(f"""
stop: {{rounds: {rounds}}}
cluster: {{topology: {{star: {{workers: {workers}, servers: 1}}}}}}
learning:
  data: digits
  model: {{resnet18: {{width: 16}}}}
  batch_size: 16
  optimizer: {{sgd: {{lr: 0.01, momentum: 0.9}}}}
evaluate: {{every: 100 rounds}}
resume: {{every: 2 s}}
training: {training}
""")
    [checked] = json.loads(subprocess.check_output([*COMMAND, 'check', file, '--json']))[
        'scenarios'
    ]
    arguments = [*COMMAND, 'run', str(file), '--out', str(tmp_path), '--no-report', '--jobs', '1']
    process = subprocess.Popen(arguments)
    memory = disk = 0
    while process.poll() is None:
        memory = max(memory, _peak_memory(process.pid))  # `ru_maxrss` would include pytest's
        with suppress(OSError):  # a file has just been removed
            disk = max(disk, disk_bytes(tmp_path, process.pid))
        time.sleep(0.1)
    assert process.returncode == 0
    measured = {'memory': memory, 'disk': disk}
    for key, size in measured.items():
        print(f'{name}: {key} {size / 1e6:.0f} MB, predicted {checked["host"][key] / 1e6:.0f} MB')
    assert all(0.5 < checked['host'][key] / size < 2 for key, size in measured.items())
