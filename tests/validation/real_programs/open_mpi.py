"""Time the all-reduce algorithms of Open MPI 4 on an emulated network."""

import os
import subprocess

import numpy as np

from tests.validation.real_programs.emulator import INTERFACE, build, emulate
from tests.validation.real_programs.tables import MPI_CALLS, SEGMENT_BYTES
from tests.validation.real_training.delay_line import address

ALGORITHMS = {  # `coll_tuned_allreduce_algorithm` and its segment size
    'ping_pong': '-1:0',
    'linear': '1:0',
    'tree': '2:0',
    'recursive_doubling': '3:0',
    'ring': '4:0',
    'segmented_ring': f'5:{SEGMENT_BYTES}',
    'rabenseifner': '6:0',
}
PARAMETERS = {
    'pml': 'ob1',
    'btl': 'tcp,self',
    'btl_tcp_if_include': INTERFACE,
    'oob_tcp_if_include': INTERFACE,
    'osc': 'pt2pt',
    'plm': 'rsh',
    'plm_rsh_no_tree_spawn': 1,
    'routed': 'direct',
    'opal_event_include': 'poll',
    'mca_base_component_show_load_errors': 0,
    'hwloc_base_binding_policy': 'none',
    'coll': 'tuned,basic,libnbc,self',
    'coll_tuned_use_dynamic_rules': 1,
    'coll_tuned_reduce_algorithm': 5,  # `tree` is binomial in both directions
    'coll_tuned_bcast_algorithm': 6,
}
ALL_EAGER = dict.fromkeys(
    ('btl_tcp_eager_limit', 'btl_tcp_rndv_eager_limit', 'btl_tcp_max_send_size'), 4_200_000
)
AGENT = """#!/bin/sh
host=$1
shift
exec nsenter --net={folder}/$host unshare -u sh -c "hostname $host; $*"
"""


def write_launch_files(network):
    """Write the files with which MPI starts a rank in each namespace, and return the host names."""
    folder = network.folder
    names = [f'h{host}' for host in range(len(network.namespaces))]
    for name, namespace in zip(names, network.namespaces, strict=True):
        (folder / name).symlink_to(f'/proc/{os.getpid()}/fd/{namespace}')
    hosts = ''.join(f'{address(host)} {name}\n' for host, name in enumerate(names))
    (folder / 'hosts').write_text(f'127.0.0.1 localhost\n{hosts}')
    (folder / 'nss').write_text('passwd: files\ngroup: files\nhosts: files\n')
    (folder / 'barrier').write_bytes(bytes(4096))
    (folder / 'agent').write_text(AGENT.format(folder=folder))
    (folder / 'agent').chmod(0o755)
    return names


def launch(network, rows):
    """Run `allreduce.c` for the *rows*, in turn and on the same connections."""
    folder = network.folder
    names = ','.join(write_launch_files(network))
    idle = build('idle', folder, '-shared', '-fPIC')
    program = build('allreduce', folder, '-fPIC', compiler='mpicc')
    cases = ' '.join(f'{ALGORITHMS[row.algorithm]}:{row.bytes}' for row in rows)
    parameters = PARAMETERS | {'plm_rsh_agent': folder / 'agent', 'orte_tmpdir_base': folder}
    if 'all_eager' in rows[0].change:
        parameters |= ALL_EAGER
    script = (  # the mounts are private, and replace DNS
        f'mount --bind {folder}/hosts /etc/hosts && '
        f'mount --bind {folder}/nss /etc/nsswitch.conf && '
        f'exec {folder}/agent h0 orterun --allow-run-as-root --timeout 300 -H {names} '
        f'-x LD_PRELOAD={idle} {program} {folder} {MPI_CALLS} {cases}'
    )
    subprocess.run(
        ['nice', '-n', '5', 'unshare', '-m', '--propagation', 'private', 'sh', '-c', script],
        check=True,
        stdin=subprocess.DEVNULL,
        env=os.environ | {f'OMPI_MCA_{key}': str(value) for key, value in parameters.items()},
    )


def measure_all_reduces(rows):
    """Yield the results of *rows* that differ only in `algorithm` and `bytes`."""
    ranks = rows[0].ranks
    with emulate(rows[0], ranks) as network:
        launch(network, rows)
        logs = np.array([np.loadtxt(network.folder / f'rank{rank}') for rank in range(ranks)])
    logs = logs.reshape(ranks, len(rows), MPI_CALLS, -1)
    for case in range(len(rows)):
        *_, starts, ends, sent, late = np.moveaxis(logs[:, case, 1:], -1, 0)  # by rank and call
        seconds = ends.max(axis=0) - starts.min(axis=0)
        yield {
            'measured': np.median(seconds),
            'low': seconds.min(),
            'high': seconds.max(),
            'stalled': np.median(late[0] / seconds),
            'sent': ' '.join(str(int(size)) for size in np.median(sent, axis=1)),
        }
