"""The studies of the compressed and robust methods show their papers' main claims."""

import pytest

import bosphorus

pytestmark = pytest.mark.slow


@pytest.mark.parametrize(
    ('name', 'variant', 'baseline', 'metric', 'factor'),
    [
        ('byz_vr_marina', 'Byz-VR-MARINA', 'compressed SGD', 'squared_gradient_norm', 3),
        ('byz_dasha_page', 'Byz-DASHA-PAGE', 'compressed SGD', 'squared_gradient_norm', 100),
        ('diana', 'DIANA', 'compressed gradients', 'squared_gradient_norm', 1000),
        ('ef21_sgdm', 'EF21-SGDM', 'EF21-SGD', 'test_loss', 1),
        ('beer', 'BEER', 'CHOCO-SGD', 'squared_gradient_norm', 30),
        ('ios', 'IOS', 'trimmed mean', 'test_loss', 1),
        ('fldetector', 'FLDetector', 'median', 'test_loss', 1.5),
        ('weight_for_robustness', 'weighted', 'equal weights', 'test_loss', 1),
    ],
)
def test_a_method_ends_lower_than_its_baseline(name, variant, baseline, metric, factor, tmp_path):
    results = bosphorus.run(f'methods/{name}', sets=['vary.seed=[1]'], out=tmp_path, progress=False)
    assert not any(run.summary.get('warnings') for run in results.runs)
    values = {run.variant: run.summary[metric] for run in results.runs}
    assert factor * values[variant] < values[baseline]


def test_on_slow_links_divshare_is_the_most_accurate(tmp_path):
    results = bosphorus.run(
        'methods/divshare', sets=['vary.seed=[1]'], out=tmp_path, progress=False
    )
    accuracy = {run.variant: run.summary['test_accuracy'] for run in results.runs}
    assert accuracy['DivShare'] > 0.1 + max(accuracy['AD-PSGD'], accuracy['SWIFT'])
    warned = {run.variant for run in results.runs if run.summary.get('warnings')}
    assert warned == {'AD-PSGD', 'SWIFT'}


def test_without_training_only_the_base_2_graph_reaches_consensus_in_nine_rounds(tmp_path):
    averaging = ['learning.optimizer.sgd.lr=0', 'training.gossip.start=own', 'stop.rounds=9']
    sets = ['vary.seed=[1]', *averaging]
    results = bosphorus.run('methods/base_2_graph', sets=sets, out=tmp_path, progress=False)
    consensus = {run.variant: run.summary['consensus'] for run in results.runs}
    assert 1000 * consensus['Base-2'] < min(consensus['one-peer exponential'], consensus['ring'])
