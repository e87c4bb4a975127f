"""The double binary tree warns where NCCL would build other trees."""

import pytest

import bosphorus


@pytest.mark.slow
@pytest.mark.filterwarnings('ignore')
@pytest.mark.parametrize(
    ('algorithm', 'gpus_per_node', 'warns'),
    [
        ('double_binary_tree', 4, True),
        ('double_binary_tree', 8, False),
        ('double_binary_tree', 1, False),
        ({'hierarchical': {'outer': 'double_binary_tree'}}, 4, False),
        ('auto', 4, False),
    ],
)
def test_trees_that_ignore_machines_point_to_auto(algorithm, gpus_per_node, warns, tmp_path):
    scenario = {
        'cluster': {'topology': {'gpu_nodes': {'workers': 8, 'gpus_per_node': gpus_per_node}}},
        'training': {'collective': {'algorithm': algorithm, 'bytes': '1 MB'}},
    }
    [run] = bosphorus.run(scenario, out=tmp_path, progress=False).runs
    warnings = ' '.join(run.summary.get('warnings') or ())
    assert ('`algorithm: {auto: {only: tree}}`' in warnings) == warns
