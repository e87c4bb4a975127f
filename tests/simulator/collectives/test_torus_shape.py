"""`torus_2d` follows the grid of the torus that it runs on."""

from math import prod

import pytest

import bosphorus

pytestmark = pytest.mark.filterwarnings('ignore::bosphorus.BosphorusWarning')


@pytest.fixture
def run(tmp_path):
    def run(shape, servers=0, rows=None):
        torus = {'workers': prod(shape) - servers, 'servers': servers, 'shape': shape}
        algorithm = {'torus_2d': {'rows': rows}}
        scenario = {
            'cluster': {
                'topology': {'torus': torus},
                'link': {'bandwidth': '1 GB/s', 'latency': '5 us'},
                'transport': 'ideal',
            },
            'training': {'collective': {'algorithm': algorithm, 'bytes': '48 MB'}},
        }
        return bosphorus.run(scenario, out=tmp_path, progress=False).runs[0].summary

    return run


@pytest.mark.parametrize('shape', [[8, 4], [2, 8], [4, 8], [6, 3], [16], [8, 4, 1], [8, 1, 4]])
def test_the_default_grid_meets_the_closed_form(run, shape):
    steps = 2 * sum(side - 1 for side in shape)
    expected = steps * 5e-6 + 2 * (1 - 1 / prod(shape)) * 0.048
    assert run(shape)['simulated_seconds'] == pytest.approx(expected, rel=1e-4)


@pytest.mark.parametrize(('shape', 'servers'), [([7, 4], 4), ([25], 1)])
def test_no_other_grid_of_24_workers_is_faster(run, shape, servers):
    default = run(shape, servers)
    seconds = [run(shape, servers, rows)['simulated_seconds'] for rows in (1, 2, 3, 4, 6, 8, 12)]
    assert default['simulated_seconds'] == min(seconds)
    assert 'assumption_violated' not in default.get('warning_kinds', [])


def test_on_a_3d_torus_the_default_beats_the_squarest_grid_and_warns(run):
    default, squarest = (run([2, 3, 4], rows=rows) for rows in (None, 4))
    assert default['simulated_seconds'] < squarest['simulated_seconds']
    assert 'assumption_violated' in default['warning_kinds']


@pytest.mark.parametrize('rows', [None, 7])
def test_a_partly_filled_row_gives_a_warning_unless_rows_is_set(run, rows):
    warnings = ' '.join(run([4, 4], 2, rows).get('warnings', []))
    assert ('vary `rows` over [1, 2, 7]' in warnings) == (rows is None)
