"""The quickstart's real training over TCP is predicted."""

import re

import pandas as pd
import pytest
from ruamel.yaml import YAML

from tests.docs.manual import DOCS, ROOT
from tests.validation import quickstart
from tests.validation.programs import simulated
from tests.validation.real_quickstart import settings

pytestmark = pytest.mark.slow


@pytest.mark.parametrize(
    ('setting', 'variant', 'tolerance'),
    [  # the error of the stored predictions, rounded up
        ('quickstart', 'server', 0.03),
        ('quickstart', 'ring', 0.04),
        ('quickstart', 'multi_krum', 0.07),
        ('network_bound', 'ring', 0.06),
    ],
)
def test_synchronous_rounds_are_predicted(setting, variant, tolerance):
    real = quickstart.read_measured().groupby(quickstart.KEY).get_group((setting, variant))
    [row] = quickstart.predict(setting, variant, seeds=[1]).itertuples()
    assert row.seconds_per_round == pytest.approx(real['seconds_per_round'].mean(), rel=tolerance)
    assert row.bytes_per_round == pytest.approx(real['bytes_per_round'].mean(), rel=0.01)


def test_asynchronous_gossip_is_predicted():
    real = quickstart.read_measured().query('setting == "quickstart" and variant == "gossip"')
    predicted = quickstart.predict('quickstart', 'gossip', seeds=[1, 2, 3])
    errors = quickstart.compare(real, predicted)['error'].abs().squeeze()
    # In percent: about three standard errors of a mean over three seeds.
    assert errors['seconds_per_round'] < 5
    assert errors['bytes_per_round'] < 2.5
    assert errors['time_to_target'] < 18


def test_real_all_reduce_with_the_same_batches_has_the_simulated_accuracy_in_every_round():
    real = pd.read_csv(quickstart.FOLDER / 'causes_points.csv').query(
        'setting == "quickstart" and variant == "ring" and change == "same_draws" and seed == 1'
    )
    with simulated(quickstart.scenario_of('quickstart', 'ring') | {'seed': 1}) as results:
        curve = results.curves('test_accuracy').set_index('rounds')['test_accuracy']
    assert len(real) > 20
    # Another processor's rounding may change one of the 355 test samples.
    assert [*curve[real['round']]] == pytest.approx([*real['accuracy']], abs=0.003)


def test_the_measured_setting_is_the_shipped_quickstart():
    shipped = YAML(typ='safe').load(ROOT / 'scenarios/quickstart.yaml')
    measured = quickstart.scenario_of('quickstart', 'server')
    link = {
        'bandwidth': f'{settings.LINK_MBPS} Mb/s',
        'latency': f'{1e6 * settings.LINK_LATENCY:g} us',
    }
    device = {'speed': f'{settings.SETTINGS["quickstart"].gflops:g} Gflop/s'}
    del measured['cluster']['transport']  # it goes with the measured goodput
    assert shipped['cluster'] == measured['cluster'] | {'link': link, 'device': device}
    assert shipped['learning'] == measured['learning']
    for variant in 'server', 'ring', 'gossip':
        scenario = shipped | shipped['variants'][quickstart.LABELS[variant]]
        assert scenario['training'] == quickstart.VARIANTS[variant]['training']


def test_the_pages_quote_the_errors_of_the_stored_predictions():
    rows = quickstart.compare(quickstart.read_measured(), quickstart.read_predicted())
    assert quickstart.format_table(rows) in (quickstart.FOLDER / 'README.md').read_text('utf-8')
    winners, *errors = quickstart.summarize(rows)
    manual = (DOCS / 'validation.md').read_text('utf-8')
    assert winners in manual
    for sentence in errors:
        metric, median = re.match('The (.*) has a median error of (.*? %)', sentence).groups()
        stated = re.search(rf', {metric} \|[^|]*\|[^|]*\| (.*?) \|', manual)[1]
        assert stated == median


def test_the_readme_quotes_the_errors_at_the_defaults():
    manual = (DOCS / 'validation.md').read_text('utf-8')
    per_round, to_target = (
        re.search(rf', {metric} \|[^|]*\| (.*?) \|', manual)[1]
        for metric in ('time per round', 'time to 90 % accuracy')
    )
    assert f'error of {per_round}, and {to_target} in' in (ROOT / 'README.md').read_text('utf-8')
