"""Check that an attack did harm somewhere."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from bosphorus.analysis.controls.attack_controls import ControlPair, Scores
from bosphorus.analysis.controls.controls import NO_ATTACK
from bosphorus.analysis.metrics.classes import has_backdoor, is_targeted
from bosphorus.analysis.metrics.robustness import attacking_roles, byzantine
from bosphorus.analysis.reading.load import Run, at
from bosphorus.analysis.report.study import Study
from bosphorus.analysis.report.summary.caveats.relevance import ignores_learning
from bosphorus.analysis.report.summary.outcomes import Comparison
from bosphorus.analysis.report.summary.sentence import Phrase, compose
from bosphorus.simulator.results.harm import is_worse, main_score

MIN_SUCCESS: Final = 0.5
# In points of accuracy, or relative for other metrics. Another batch order moves a score by less.
MIN_HARM: Final = 0.02


def attack_did_harm(study: Study, _: Sequence[Comparison]) -> Iterator[Phrase]:
    """Point out backdoors, or untargeted attacks, of which none works even against the mean."""
    controls = study.attack_controls
    if not controls.pairs or controls.is_incomplete or ignores_learning(study):
        return
    unknown = [*filter(_may_omit_harm, study.runs)]
    backdoors = [pair for pair in controls.pairs if has_backdoor(pair.runs[0])]
    if backdoors and not any(map(has_backdoor, unknown)):
        yield from _failed_backdoors(study, backdoors)
    untargeted = [pair for pair in controls.pairs if not is_targeted(pair.runs[0])]
    if untargeted and all(map(is_targeted, unknown)) and not _did_harm(study, untargeted):
        yield compose(
            '{} harms neither the undefended mean nor any variant in the first seed, so the '
            'results say little about robustness; use a stronger attack or more attackers',
            'untargeted poisoning' if len(untargeted) < len(controls.pairs) else 'the attack',
        )


def is_harm_in_doubt(study: Study) -> bool:
    """Return whether untargeted attacks leave the mean unharmed, while a variant scores worse.

    That may be the cost of the variant's own rule, as is usual for Krum.
    """
    pairs = [pair for pair in study.attack_controls.pairs if not is_targeted(pair.runs[0])]
    harms_mean = any(_is_harmed(study, pair.attacked, pair.clean) for pair in pairs)
    return bool(pairs) and not harms_mean and _did_harm(study, pairs)


def _may_omit_harm(run: Run) -> bool:
    """Return whether a run's scores may be from before an attack took effect, or after it ended."""
    keeps_best = at(run.scenario, 'learning.validation.keep') == 'best'
    return keeps_best or any(role.get('until') for role in attacking_roles(run))


def _failed_backdoors(study: Study, pairs: Sequence[ControlPair]) -> Iterator[Phrase]:
    summaries = [pair.attacked for pair in pairs]
    summaries += [run.summary for run in study.runs if has_backdoor(run)]
    success = max(summary.get('attack_success_rate') or 0 for summary in summaries)
    if success < MIN_SUCCESS:
        yield compose(
            "the backdoor's success rate is at most {}, even without a defense, so the results say "
            'little about robustness; use a stronger trigger, more attackers or more rounds',
            f'{success:.3f}',
        )


def _did_harm(study: Study, pairs: Sequence[ControlPair]) -> bool:
    """Return whether an untargeted attack may have harmed the mean or a variant.

    A variant that was not run without the attack is compared with the unattacked mean.
    """
    compared = [(pair.attacked, pair.clean) for pair in pairs]
    seed = pairs[0].runs[0].seed
    for group in study.groups:
        control = study.controls.find(group, NO_ATTACK)
        for position, run in enumerate(group.runs):
            if run.seed != seed or not byzantine(run) or is_targeted(run):
                continue
            if control:
                compared.append((run.summary, control.runs[position].summary))
            else:
                own = [pair for pair in pairs if run in pair.runs]
                compared += [(run.summary, pair.clean) for pair in own or pairs]
    return any(_is_harmed(study, attacked, clean) for attacked, clean in compared)


def _is_harmed(study: Study, attacked: Scores, clean: Scores) -> bool:
    """Compare the accuracy or loss, and the study's own metric, such as the time to a target."""
    key = main_score(clean)
    if is_worse(key, attacked.get(key), clean.get(key), MIN_HARM):
        return True
    criterion = study.criterion
    key = criterion.measure.column or criterion.by
    before, after = clean.get(key), attacked.get(key)
    if before is None or after is None:
        return before is not None
    scale = 1.0 if criterion.measure.kind == 'share' else abs(before)
    return criterion.key(after) - criterion.key(before) > MIN_HARM * scale
