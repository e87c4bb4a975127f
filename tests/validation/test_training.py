"""Real PyTorch training runs are predicted, and the manual says how well."""

from pathlib import Path

import pytest

from bosphorus.simulator.training.basics.footprint.overlap import capped_buckets
from tests.validation import training
from tests.validation.real_training.workloads import read_rows

ROWS = {row.setting: row for row in read_rows().itertuples()}
QUICK = {  # the tolerated error, which is today's, rounded up
    'balanced-ddp': 0.03,
    'comm-8-fp16': 0.06,
    'comm-powersgd': 0.05,
    'comm-powersgd-defaults': 0.10,
    'balanced-cnn-ddp': 0.05,
    'balanced-wide-small-buckets': 0.03,
    'balanced-transformer-ddp': 0.05,
    'comm-periodic': 0.05,
    'comm-slow-link-gossip': 0.05,
    'balanced-ps-sync': 0.06,
    'balanced-ps-async': 0.11,
    'large-ddp': 0.04,
    'comm-backup': 0.07,
    'comm-8-fedavg': 0.10,
}


@pytest.mark.parametrize('setting', QUICK)
def test_prediction_error_stays_within_its_bound(setting):
    row = ROWS[setting]
    assert training.predict(row, seeds=5) == pytest.approx(row.seconds, rel=QUICK[setting])


def test_buckets_are_those_that_ddp_reported():
    rows = [row for row in ROWS.values() if row.bucket_bytes and row.model != 'transformer']
    assert len(rows) > 30
    for row in rows:
        layers = training.profile(model=row.model).layers
        buckets = capped_buckets(layers, 4, row.bucket_cap_mb or None)
        # The emulated layers finish a weight before its bias, which moves one bias per bucket.
        reported = [size for size in map(int, row.bucket_bytes.split()) if size > 1024]
        assert [4 * bucket.elements for bucket in buckets] == pytest.approx(reported, abs=4096)


@pytest.mark.slow
def test_all_measurements_are_predicted_as_the_manual_says():
    rows = training.compared()
    modeled = training.modeled(rows)
    assert modeled['error'].abs().median() <= 0.05
    assert modeled['error'].abs().max() <= 0.2
    agrees = training.ranked_pairs(modeled)
    assert sum(agrees.values()) >= 0.95 * len(agrees)
    page = Path(__file__).with_name('README.md')
    assert training.table(rows) in page.read_text('utf-8')


@pytest.mark.torch
@pytest.mark.parametrize('setting', ['balanced-cnn-ddp', 'balanced-wide-small-buckets'])
def test_the_measured_module_takes_as_long_as_its_profile(setting):
    torch = pytest.importorskip('torch')
    from tests.validation.real_training.modules import batch_of, build_module

    row = ROWS[setting]._replace(warmup_rounds=1, rounds=1)
    shards = [torch.utils.data.TensorDataset(*batch_of(row.model, k)) for k in range(row.workers)]
    scenario = training.scenario_of(row)
    scenario['learning'] = {
        'data': (shards, shards[0]),
        'model': build_module(row.model),
        'batch_size': 'full',
        'optimizer': 'sgd',
    }
    assert training.seconds_per_round(row, scenario) == pytest.approx(
        training.predict(row), rel=0.01
    )
