"""The premise that an attack replaces the same kind of vector in all variants."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from bosphorus.analysis.groups import Group, differences
from bosphorus.analysis.metrics.robustness import attacked_vectors
from bosphorus.analysis.report.study import Study
from bosphorus.analysis.report.summary.caveats.relevance import depends_on_learning
from bosphorus.analysis.report.summary.outcomes import Comparison, name_beside
from bosphorus.analysis.report.summary.sentence import Phrase, as_code, compose, join_few

_VECTORS: Final = {
    'models': 'its whole model',
    'updates': 'only its own update',
}
"""What an attacker can replace, in the order in which a sentence names two of them."""


class _Exposure(NamedTuple):
    """A group whose attackers in a `role` replaced one kind of `vectors`."""

    group: Group
    role: str
    vectors: str


def attack_equally_strong(study: Study, _: Sequence[Comparison]) -> Iterator[Phrase]:
    """Point out attacks that replace whole models in only some of the variants."""
    by_variants = defaultdict[object, dict[str, tuple[_Exposure, _Exposure]]](dict)
    for attack, first, second in _unequal_exposures(study):
        key = first.group.index, second.group.index, first.vectors, second.vectors
        by_variants[key].setdefault(attack, (first, second))
    for by_attack in by_variants.values():
        first, second = next(iter(by_attack.values()))
        yield compose(
            '{} {} in strength: with {}, an attacker replaces {}, but with {} {}; set {}',
            join_few([*map(as_code, by_attack)], 2),
            'differs' if len(by_attack) == 1 else 'differ',
            name_beside(study, first.group, second.group),
            _VECTORS[first.vectors],
            name_beside(study, second.group, first.group),
            _VECTORS[second.vectors],
            as_code(f'adversary.{first.role}.applied_to: updates'),
        ).about(first.vectors, second.vectors)


def _unequal_exposures(study: Study) -> Iterator[tuple[str, _Exposure, _Exposure]]:
    """Yield an attack's name with each pair of groups in which it replaced different vectors."""
    order = [*_VECTORS]
    for attack, exposures in _exposures_by_attack(study).items():
        for exposure in exposures:
            later = order[order.index(exposure.vectors) + 1 :]
            rivals = [rival for rival in exposures if rival.vectors in later]
            for rival in _unintended_rivals(exposure, rivals):
                yield attack, exposure, rival


def _exposures_by_attack(study: Study) -> dict[str, list[_Exposure]]:
    by_attack = defaultdict[str, list[_Exposure]](list)
    for group in study.design.groups:
        attacked = dict.fromkeys(
            (attack, role, vectors)
            for run in group.runs  # a group that is ranked by its worst attack has several
            for role, attacks in attacked_vectors(run).items()
            for attack, vectors in attacks.items()
            # Byzantine servers, and ranks that attack partial sums, are different threats.
            if vectors in _VECTORS and role != 'servers'
        )
        if attacked and depends_on_learning(study, group):
            for attack, role, vectors in attacked:
                by_attack[attack].append(_Exposure(group, role, vectors))
    return by_attack


def _unintended_rivals(exposure: _Exposure, rivals: Sequence[_Exposure]) -> list[_Exposure]:
    """Omit the *rivals* with the same algorithm, if the difference is what the study compares.

    That is so if it varies `applied_to` alone.
    """
    scenario = exposure.group.scenario
    alike = [
        rival for rival in rivals if {*rival.group.scenario['training']} == {*scenario['training']}
    ]
    is_intended = any(
        [*differences([scenario, rival.group.scenario])]
        == [f'adversary.{exposure.role}.applied_to']
        for rival in alike
    )
    return [
        rival
        for rival in rivals
        if rival.group is not exposure.group and not (is_intended and rival in alike)
    ]
