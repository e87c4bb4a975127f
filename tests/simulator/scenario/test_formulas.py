"""Formulas stand only beside the figures they come to."""

import pytest

from bosphorus.simulator.assembly.formulas import formulas
from bosphorus.simulator.assembly.setup import build_run_info
from bosphorus.simulator.registry import COLLECTIVES
from bosphorus.simulator.scenario import load_text

ALL_REDUCES = {
    'all_to_all': 'm (m − 1) N', 'master_worker': '2 (m − 1) N', 'tree': '2 (m − 1) N',
    'round_robin': 'm (m − 1) N', 'direct': '2 (m − 1) N', 'butterfly': 'm log₂(m) N',
    'halving_doubling': '2 (m − 1) N', 'ring': '2 (m − 1) N', 'double_binary_tree': '2 (m − 1) N',
    'hierarchical': '2 (m − 1) N', 'torus_2d': '2 (m − 1) N',
}  # fmt: skip


def predicted(algorithm, workers=8, repeat=1):
    text = (
        f'cluster: {{topology: {{star: {{workers: {workers}}}}}}}\n'
        f'training: {{collective: {{algorithm: {algorithm}, bytes: 1 MB, repeat: {repeat}}}}}'
    )
    scenario = load_text(text)[0].scenario
    info = build_run_info(scenario)
    figures = scenario.training.properties.predict(info, **scenario.training.options)
    return scenario, info, figures


@pytest.mark.slow
@pytest.mark.parametrize('algorithm', ALL_REDUCES)
def test_all_reduce_traffic_formulas_match_the_predictions(algorithm):
    scenario, info, figures = predicted(algorithm)

    found = formulas(scenario.training, info, figures)

    assert COLLECTIVES.entry(algorithm).properties.predict
    assert found['bytes']['formula'] == ALL_REDUCES[algorithm]
    assert found['bytes']['values'] == {'m': 8, 'N': 1e6}
    assert ('note' in found['bytes']) is (
        algorithm in ('ring', 'direct', 'halving_doubling', 'torus_2d')
    )
    assert not formulas(scenario.training, info, {'bytes': figures['bytes'] * 1.01})


def test_a_formula_for_powers_of_two_is_given_for_no_other_number():
    scenario, info, figures = predicted('butterfly', workers=3)
    assert figures['bytes'] == 4e6  # 2 (m - 1) N, by chance
    assert 'bytes' not in formulas(scenario.training, info, figures)


@pytest.mark.slow
@pytest.mark.parametrize('algorithm', ALL_REDUCES)
@pytest.mark.parametrize(('workers', 'repeat'), [(2, 1), (8, 4)])
def test_formulas_that_match_only_by_coincidence_are_omitted(algorithm, workers, repeat):
    """Four calls among eight ranks send 2 R (m - 1) N bytes, which is m (m - 1) N too."""
    scenario, info, figures = predicted(algorithm, workers, repeat)

    found = formulas(scenario.training, info, figures)['bytes']['formula']

    assert found.replace('R ', '') == ALL_REDUCES[algorithm]
    assert ('R' in found) is (repeat > 1)
