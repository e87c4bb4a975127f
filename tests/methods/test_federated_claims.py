"""The studies of the methods that use the module or the optimizer show their papers' claims.

MOON, FedSAM, FedDF and Ringmaster ASGD are missing, because their studies show no clear difference.
"""

import pytest

import bosphorus
from tests.methods.folder import needs_torch

pytestmark = pytest.mark.slow
CLAIMS = [
    ('fedproto', 'FedProto', 'FedAvg', ['client_loss', 'bytes']),
    ('ifca', 'IFCA', 'FedAvg', ['client_loss']),
    ('heterofl', 'HeteroFL', 'all narrow', ['test_loss']),
    ('splitfed', 'SplitFed', 'FedAvg', ['time_to_target']),
    ('ef_vfl', 'EF-VFL', 'direct compression', ['test_loss']),
    ('ffa_lora', 'FFA-LoRA', 'LoRA', ['bytes']),
    ('fedex_lora', 'FedEx-LoRA', 'LoRA', ['test_loss']),
    ('flexlora', 'FlexLoRA', 'all rank 1', ['test_loss']),
    ('des_loc', 'DES-LOC', 'Local Adam', ['bytes_to_target']),
]


@pytest.mark.parametrize(
    ('name', 'variant', 'baseline', 'metrics'),
    [pytest.param(*claim, marks=[pytest.mark.torch] * needs_torch(claim[0])) for claim in CLAIMS],
)
def test_a_method_ends_lower_than_its_baseline(name, variant, baseline, metrics, tmp_path):
    if needs_torch(name):
        pytest.importorskip('torch')
    results = bosphorus.run(f'methods/{name}', sets=['vary.seed=[1]'], out=tmp_path, progress=False)
    assert not any(run.summary.get('warnings') for run in results.runs)
    summaries = {run.variant: run.summary for run in results.runs}
    for metric in metrics:
        assert summaries[variant][metric] < summaries[baseline][metric]
