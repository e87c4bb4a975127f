"""A plug-in's schedule is verified wherever it is timed, for the rank counts that it supports."""

import numpy as np
import pytest

import bosphorus
from bosphorus.analysis.report import write
from bosphorus.plugin import CollectiveProperties, Schedule

pytestmark = pytest.mark.slow


def table(ranks, rows):
    return Schedule(ranks, 1, *np.reshape(rows, (-1, 6)).T)


def pairs(ranks):
    return table(ranks.count, [(0, r, r ^ 1, 0, 1, 1) for r in range(ranks.count)])


def through_a_switch(ranks):
    m = ranks.count
    up, down = [(0, r, m, 0, 1, 1) for r in range(m)], [(1, m, r, 0, 1, 0) for r in range(m)]
    return table(m + 1, up + down)


def from_last(ranks):
    last = ranks.count - 1
    return table(ranks.count, [(0, last, r, 0, 1, 0) for r in range(last)])


@CollectiveProperties(postcondition='broadcast')
def declared_from_last(ranks):
    return from_last(ranks)


@CollectiveProperties(supports_ranks=lambda count: count.bit_count() == 1)
def hypercube(ranks):
    m = ranks.count
    steps = range(m.bit_length() - 1)
    return table(m, [(s, r, r ^ 1 << s, 0, 1, 1) for s in steps for r in range(m)])


@pytest.fixture
def run(tmp_path):
    def run(algorithm, workers=4, *, trains=False):
        link = {'bandwidth': '1 MB/s', 'latency': '0 s'}
        scenario = {
            'name': 'declared',
            'cluster': {
                'topology': {'star': {'workers': workers}},
                'link': link,
                'transport': 'ideal',
            },
            'training': {'collective': {'algorithm': algorithm, 'bytes': '1 MB'}},
        }
        if trains:
            scenario['training'] = {'all_reduce': {'algorithm': algorithm}}
            scenario['learning'] = {'simulate_as': 'resnet50'}
        return bosphorus.run(scenario, out=tmp_path, jobs=1, progress=False).runs[0].summary

    return run


def test_a_schedule_of_another_rank_count_is_rejected(run):
    with pytest.raises(bosphorus.BosphorusError, match='Schedule of 4 ranks'):
        run(through_a_switch)


def test_an_incomplete_schedule_is_timed_with_a_warning_but_cannot_train(run):
    with pytest.warns(bosphorus.BosphorusWarning, match='does not implement `all_reduce`') as seen:
        assert run(pairs)['simulated_seconds'] == pytest.approx(1)
    assert len(seen) == 1
    with pytest.raises(bosphorus.BosphorusError, match='leaves the sum on every rank'):
        run(pairs, trains=True)


@pytest.mark.usefixtures('no_figures')
@pytest.mark.parametrize('algorithms', [[pairs], [pairs, 'ring']])
def test_an_incomplete_schedule_is_the_caveat_of_the_report(tmp_path, algorithms):
    scenario = {
        'cluster': {'topology': {'star': {'workers': 4}}},
        'training': {'collective': {'algorithm': 'ring', 'bytes': '1 MB'}},
        'vary': {'training.collective.algorithm': algorithms},
    }
    with pytest.warns(bosphorus.BosphorusWarning):
        bosphorus.run(scenario, out=tmp_path, jobs=1, progress=False)
    report = write([tmp_path], tmp_path / 'report.md', form='md').read_text('utf-8')
    subject = 'The schedule of **pairs**' if len(algorithms) > 1 else 'The schedule'
    [caveat] = [line for line in report.splitlines() if 'Caveat' in line]
    assert f'{subject} could not be verified' in caveat


def ring_phase(shift, adds):
    return [(s, r, (r + 1) % 4, (r - s + shift) % 4, 1, adds) for s in range(3) for r in range(4)]


OTHER_ASSIGNMENTS = {
    'reduce_scatter': ring_phase(0, 1),
    'all_gather': ring_phase(2, 0),
    'gather': [(0, r, 2, 3 - r, 1, 0) for r in (0, 1, 3)],
    'alltoall': [(0, r, r ^ chunk, chunk, 1, 0) for r in range(4) for chunk in (1, 2, 3)],
}


@pytest.mark.parametrize('operation', OTHER_ASSIGNMENTS)
def test_any_assignment_of_chunks_is_accepted_unless_a_transfer_is_missing(run, operation):
    @CollectiveProperties(postcondition=operation)
    def complete(ranks):
        return Schedule(4, 4, *np.transpose(OTHER_ASSIGNMENTS[operation]))

    @CollectiveProperties(postcondition=operation)
    def incomplete(ranks):
        return Schedule(4, 4, *np.transpose(OTHER_ASSIGNMENTS[operation][:-1]))

    summary = run(complete)
    assert summary['simulated_seconds'] == pytest.approx(0.75)
    assert not summary.get('warnings')
    with pytest.warns(bosphorus.BosphorusWarning, match=f'`{operation}`'):
        assert 'unverified_schedule' in run(incomplete)['warning_kinds']


def test_another_collective_is_timed_and_warns_unless_it_is_declared(run):
    with pytest.warns(bosphorus.BosphorusWarning, match="postcondition='broadcast'"):
        assert run(from_last)['simulated_seconds'] == pytest.approx(3)
    assert not run(declared_from_last).get('warnings')


@pytest.mark.parametrize('trains', [False, True])
def test_an_unsupported_rank_count_is_rejected_with_the_nearest_ones(run, trains):
    with pytest.raises(bosphorus.BosphorusError, match=r'support 6 ranks\. Use 4 or 8 ranks'):
        run(hypercube, 6, trains=trains)


def test_a_supported_rank_count_runs(run):
    assert run(hypercube, 8)['simulated_seconds'] == pytest.approx(3)
