"""Laws that change a study and run it again. The seed selects among the costly ones."""

import copy
import html
import json
import random
import re
from collections import Counter
from dataclasses import replace

import numpy as np
from ruamel.yaml import YAML

from bosphorus.analysis.causes.attribution import CAUSES
from bosphorus.analysis.causes.split import split_rounds
from bosphorus.analysis.player.waits import waits
from tests.analysis.report.sweep_laws import NAME
from tests.analysis.report_laws.screen import Screen, simulate
from tests.analysis.report_laws.studies import COSTS, Variant

FORWARD_FLOPS = 2 * 640  # per sample, for the weights of the linear model


def zero_attackers_change_nothing(screen, _):
    settings = screen.settings
    if not settings.attack or settings.has_crash:
        return
    name = max(screen.runs, key=lambda name: settings.variants[name].rule)
    variants = {name: settings.variants[name]}
    alone = replace(settings, variants=variants, seeds=1, swept=None, has_baseline=False)
    unattacked = replace(alone, attack=None)
    if variants[name].rule == 'trimmed_mean':  # without an adversary, its `f` must be written
        written = replace(variants[name], rule={'trimmed_mean': {'f': 0}})
        unattacked = replace(unattacked, variants={name: written})
    zero, none = (
        simulate(changed.scenario(), screen.folder).runs[0].summary
        for changed in (replace(alone, attackers=0), unattacked)
    )
    assert all(zero[key] == none[key] for key in ('test_loss', 'bytes', 'simulated_seconds'))


def shrink_cause(cause, settings, factor):
    """Return the overrides that shrink a named cause, or {} if a part of it has none."""
    known = {
        'slow worker': ('cluster.stragglers', 'none'),
        'latency': ('cluster.link.latency', f'{settings.latency / factor:g} ms'),
        'link|bandwidth': ('cluster.link.bandwidth', f'{settings.bandwidth * factor} Mb/s'),
        'outage|timeout|waiting': ('cluster.faults', []),
        '^computing|aggregation|compression': (
            'cluster.device.speed',
            f'{settings.speed * factor} Mflop/s',
        ),
    }
    parts = [
        next((override for words, override in known.items() if re.search(words, part)), None)
        for part in re.split(r' and (?!\d)', cause)
    ]
    overrides = dict(parts) if all(parts) and not settings.swept else {}
    if 'cluster.device.speed' in overrides and 'computing' not in cause:
        # Steps keep their time. Shorter ones would expose the transfers that they overlap.
        overrides['learning.simulate_as'] = {'flops': f'{factor * FORWARD_FLOPS} flop'}
    # In a faster run, the crash would hit another round.
    return overrides if not settings.has_crash or 'cluster.faults' in overrides else {}


def round_times(screen, name, overrides):
    """Return a round's time before and after *overrides*, over the rounds on the screen."""
    runs, pairs = screen.runs[name], []
    is_cut = screen.by.endswith('_to_target') and all(run.summary['time_to_target'] for run in runs)
    for run in runs[: 2 if 'lognormal' in str(screen.settings.stragglers) else 1]:
        rounds = max(1, run.summary['rounds_to_target' if is_cut else 'rounds'])
        scenario = screen.scenario | {
            'variants': {name: screen.scenario['variants'][name]},
            'vary': {'seed': [run.seed]},
            'stop': {'rounds': rounds},
            'evaluate': {'every': '99 rounds'},
            'compare': {},
        }
        before = run.table('rounds').end_ns[:rounds].max() / 1e9
        if screen.settings.has_crash:
            before = run.summary['time_to_target' if is_cut else 'simulated_seconds']
        [rerun] = simulate(scenario, screen.folder, overrides=overrides).runs
        pairs.append([before / rounds, rerun.summary['simulated_seconds'] / rounds])
    return np.mean(pairs, axis=0)


def removing_the_cause_closes_the_gap(screen, _):
    match = re.search(rf'with {NAME}, versus .*? with {NAME}.*because of (.*)\.', screen.cause)
    if match and (overrides := shrink_cause(match[3], screen.settings, 30)):
        slower, faster = (round_times(screen, name, overrides) for name in match.group(1, 2))
        before, after = slower - faster
        assert after < 0.6 * before, after / before


def halving_the_limit_shortens_the_round(screen, seed):
    name = random.Random(seed).choice([*screen.runs])
    if overrides := shrink_cause(screen.cell(name, 'limited by'), screen.settings, 2):
        before, after = round_times(screen, name, overrides)
        assert after < 0.87 * before, (name, after / before)


def shrinking_a_fifth_of_the_bar_shortens_the_round(screen, seed):
    study = screen.results._study()
    group = random.Random(seed).choice(study.groups)
    if split := split_rounds(group, screen.by):
        large = [CAUSES[cause].label for cause, part in split.fractions.items() if part >= 0.2]
        for cause in large:
            assert_helps(screen, group.first.variant, cause)


def shrinking_what_holds_up_the_player_shortens_the_round(screen, seed):
    settings, name = screen.settings, random.Random(seed).choice([*screen.runs])
    run = screen.runs[name][0]
    duration = round(1e9 * run.summary.get('simulated_seconds', 0))
    blamed = Counter()
    for wait in waits(run, 0, duration):
        for start, end, holder, activity in wait.get('holders', ()):
            is_step = holder < settings.workers and activity == 'compute'
            cause = 'slow worker' if is_step else 'aggregation'
            blamed[wait['device'], 'outage' if activity == 'down' else cause] += end - start
    if settings.swept or settings.is_skewed:  # a shard that is smaller than a batch is faster
        return
    assert settings.stragglers or all(cause != 'slow worker' for _, cause in blamed)
    for cause in {cause for (_, cause), time in blamed.items() if time >= 0.2 * duration}:
        assert_helps(screen, name, cause)


def assert_helps(screen, name, cause):
    if overrides := shrink_cause(cause, screen.settings, 2):
        before, after = round_times(screen, name, overrides)
        assert after < 0.999 * before, (name, cause, after / before)


def attacks_are_blamed_only_with_a_control(screen, _):
    if screen.settings.swept != 'attackers':
        assert not re.search('attack|deviated', screen.cause, re.IGNORECASE)


def advised_overrides(screen):
    """Return the overrides that the caveat advises, and its words that they should remove."""
    codes = re.findall('<code>(.*?)</code>', screen.caveat)
    literals = [code for code in codes if re.match('(?!algorithm)[a-z_.]+: ', code)]
    if literals:
        return YAML(typ='safe').load(literals[-1]), literals[-1].split('{')[0]
    if 'stop.time' in codes and (time := re.search('after (.*?) each', screen.caveat)):
        return {'stop.time': time[1]}, 'Set <code>stop.time'
    if 'set <code>stop.accuracy' in screen.caveat:
        best = max(screen.mean(name, 'test_accuracy') for name in screen.runs)
        return {'stop.accuracy': round(0.9 * float(best), 2)}, 'set <code>stop.accuracy'
    if 'stop.epochs' in codes:
        epochs = min(run.summary['epochs'] for run in screen.results.runs)
        return {'stop.epochs': round(epochs, 2)}, 'set <code>stop.epochs'
    return {}, ''


def following_the_advice_removes_it(screen, seed):
    settings, scenario = screen.settings, copy.deepcopy(screen.scenario)
    overrides, words = advised_overrides(screen)
    if 'replace the target' in screen.caveat:
        scenario['stop'].pop('accuracy', None)
        scenario['evaluate'].pop('target', None)
    if 'search' in overrides and 'remove the learning rate from <code>vary' in screen.caveat:
        for key in overrides['search']['over']:
            del scenario['vary'][key]
    if '--tune' in screen.caveat:
        if seed % 3 == 0:
            tuned = Screen(replace(settings, seeds=1), screen.folder, tune=True)
            assert '--tune' not in tuned.caveat, tuned.text
    elif overrides:
        advised = Screen(settings, screen.folder, scenario, overrides=overrides)
        assert words not in advised.caveat, advised.text
    elif screen.fields['extension'] and len(screen.results.runs) <= 6:
        lines = '\n'.join(screen.fields['extension']).replace('=', ': ')
        extended = Screen(settings, screen.folder, overrides=YAML(typ='safe').load(lines))
        # The advice promises longer runs. No report can know that they will reach the target.
        longest = max(run.summary['rounds'] for run in screen.results.runs)
        is_longer = any(run.summary['rounds'] > longest for run in extended.results.runs)
        assert is_longer or not extended.fields['extension'], extended.text


def winner_survives_an_irrelevant_change(screen, seed):
    settings, winner = screen.settings, screen.winner
    if not winner or settings.has_baseline:
        return
    variants = settings.variants
    names = {name: f'{"ZYXW"[index]}ed' for index, name in enumerate(sorted(variants))}
    hopeless = Variant('Bsp', has_timeout=settings.has_crash, lr_factor=1e-4)
    is_tested = 'not tested' not in screen.headline
    twins = [
        (
            {'variants': {names[name]: variants[name] for name in reversed(variants)}},
            [names[winner]],
        ),
        ({'variants': variants | {'Copy': variants[winner]}}, [None]),
        (
            {'variants': variants | {'Hopeless': hopeless}},
            [winner, 'Hopeless' if screen.by in COSTS else winner],
        ),
        ({'time_scale': 10}, [winner]),
        ({'every': '1 round'}, [winner]),
        ({'length': 2}, [winner, None] if is_tested else [*variants, None]),
    ]
    changes, allowed = twins[seed % len(twins)]
    twin = screen.twin(**changes)
    is_survivor = bool(re.match('[^.]*(stalled|diverged|ended at chance)', twin.headline)) and (
        re.findall(NAME, twin.headline.partition('. ')[2])[:1] == allowed[:1]
    )
    # A total has no winner if only some runs stop at the target, and the hopeless one never does.
    is_total = settings.stop == 'target' and screen.by in ('simulated_seconds', 'bytes_sent')
    is_refused = is_total and 'Hopeless' in twin.runs and 'not comparable' in twin.headline
    assert twin.winner in allowed or is_survivor or is_refused, twin.text


def variants_that_compute_the_same_model_tie(screen, seed):
    if seed % 4 == 0:
        twin = screen.twin(
            variants={kind: Variant(kind) for kind in ('Ring', 'Tree', 'Bsp')},
            by=['final_loss', 'final_accuracy', 'rounds_to_target'][seed % 3],
            attack=None,
            has_crash=False,
            stop='rounds',
            swept=None,
            seeds=1,
            target=0.6,
        )
        assert twin.winner is None, twin.text


def all_formats_have_the_same_screen(screen, seed):
    def letters(text):
        return re.sub(r'[\s*`\\()]', '', html.unescape(re.sub('<[^>\n]*>', '', text)))

    if seed % 16:
        return
    cells = [cell for row in screen.table['rows'] for cell in row]
    for suffix in ('html', 'md'):
        file = screen.folder / f'report.{suffix}'
        screen.results.report(file)
        page = letters(file.read_text('utf-8'))
        for part in (screen.headline, screen.cause, screen.caveat, *cells):
            assert letters(part) in page, (suffix, part)
    stored = json.loads((screen.folder / 'report-data/answer.json').read_text('utf-8'))
    assert {key: stored[key] for key in screen.fields} == screen.fields
    assert screen.text == repr(screen.results)


RERUN_LAWS = (
    all_formats_have_the_same_screen,
    zero_attackers_change_nothing,
    removing_the_cause_closes_the_gap,
    halving_the_limit_shortens_the_round,
    shrinking_a_fifth_of_the_bar_shortens_the_round,
    shrinking_what_holds_up_the_player_shortens_the_round,
    attacks_are_blamed_only_with_a_control,
    following_the_advice_removes_it,
    winner_survives_an_irrelevant_change,
    variants_that_compute_the_same_model_tie,
)
