"""A whole run of one all-reduce, with its traces, against SimGrid in C++ without traces."""

import shutil
import subprocess
from pathlib import Path
from tempfile import mkdtemp
from time import process_time

import pytest

import bosphorus
from tests.benchmarks.timing import TURNS, print_ratio

BYTES = 102_400_000  # a multiple of the ranks, because SimGrid sends whole bytes
PLATFORM = """\
<?xml version='1.0'?>
<!DOCTYPE platform SYSTEM "https://simgrid.org/simgrid.dtd">
<platform version="4.1">
  <cluster id="star" prefix="host" suffix="" radical="0-{last}" speed="1Gf" bw="1.25GBps"
           lat="50us" sharing_policy="SPLITDUPLEX"/>
</platform>
"""
MAX_MIN_SHARING = ['--cfg=network/model:CM02', '--cfg=network/crosstraffic:0']


@pytest.fixture(scope='module')
def simgrid(tmp_path_factory):
    if not (shutil.which('g++') and Path('/usr/include/simgrid/s4u.hpp').exists()):
        pytest.skip("It needs Debian's g++, libsimgrid-dev and libboost-dev")
    program = tmp_path_factory.mktemp('simgrid') / 'peer'
    source = Path(__file__).with_name('simgrid_peer.cpp')
    command = ['g++', '-O2', '-std=c++17', source, '-lsimgrid', '-o', program]
    subprocess.run(command, check=True)
    return program


def child_seconds():
    import resource  # Windows lacks it

    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


@pytest.mark.parametrize(
    ('algorithm', 'ranks', 'target'),
    [('ring', 512, 5), ('butterfly', 1024, 2), ('all_to_all_reduce', 128, 3)],
)
def test_an_all_reduce_against_simgrid(guard, request, tmp_path, algorithm, ranks, target):
    link = {'bandwidth': '10 Gb/s', 'latency': '50 us'}
    scenario = {
        # SimGrid's max-min model has no headers and no slow start.
        'cluster': {'topology': {'star': {'workers': ranks}}, 'link': link, 'transport': 'ideal'},
        'training': {'collective': {'algorithm': algorithm, 'bytes': f'{BYTES} B'}},
    }
    simulate = lambda: bosphorus.run(scenario, out=mkdtemp(dir=tmp_path), progress=False)
    guard(simulate)  # also where SimGrid is missing
    platform = tmp_path / 'platform.xml'
    platform.write_text(PLATFORM.format(last=ranks - 1))
    simgrid = request.getfixturevalue('simgrid')
    command = [simgrid, platform, algorithm, str(BYTES), *MAX_MIN_SHARING]
    ours, theirs = [], []
    for _ in range(TURNS):
        start = process_time()
        results = simulate()
        ours.append(process_time() - start)
        start = child_seconds()
        output = subprocess.run(command, capture_output=True, check=True).stdout
        theirs.append(child_seconds() - start)
    assert results.totals()['simulated_seconds'][0] == pytest.approx(float(output), rel=1e-9)
    label = f'{algorithm}, {min(ours):.3f} s, speedup over SimGrid'
    print_ratio(label, min(theirs) / min(ours), at_least=target)
