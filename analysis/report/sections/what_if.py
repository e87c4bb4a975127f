"""Report a what-if analysis: which change helps most, and whether the winner stays."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import partial
from math import isfinite, isnan, nan
from typing import Final

from markupsafe import Markup

from bosphorus.analysis.arrangement import grammar
from bosphorus.analysis.arrangement.design import Design
from bosphorus.analysis.controls.what_if import Effect
from bosphorus.analysis.figures.what_if import Bar, change_bars
from bosphorus.analysis.groups import Group
from bosphorus.analysis.metrics.statistics import estimate
from bosphorus.analysis.ranking.significance import adjust_p_values
from bosphorus.analysis.ranking.verdict import Verdict, verdicts
from bosphorus.analysis.report.figures.panels import Figure, Panel
from bosphorus.analysis.report.phrases import bold, capital, say, shortlist
from bosphorus.analysis.report.study import SHOWN, Study
from bosphorus.analysis.report.summary.headline import says_untested
from bosphorus.analysis.report.tables.results import Cell, Row, Table
from bosphorus.simulator.results.measures import SEEDS
from bosphorus.simulator.results.metric_names import builtin_results
from bosphorus.simulator.results.what_if import CHANGES

NEGLIGIBLE: Final = 0.01
"""The fraction of the original result below which a difference is not mentioned."""

_LISTED: Final = 2  # changes that a sentence gives one by one


def what_if_sentences(study: Study) -> list[Markup]:
    """Return the sentence on the what-if analysis of *study*, if it has one."""
    return [capital(_Analysis(study).describe())] if study.what_if else []


def what_if_table(study: Study) -> Table | None:
    """Return each group's result under each change, or None if no change was run."""
    return _Analysis(study).table() if study.what_if else None


def what_if_figure(study: Study) -> Figure | None:
    """Return a figure of the metric under each change, or None if no change was run."""
    return _Analysis(study).figure() if study.what_if else None


def _ranked_design(study: Study) -> Design:
    """Return the design with the groups that the headline ranks."""
    design = study.design
    if not design.worst:
        return design
    cells = {(group.index, 0): group for group in study.compared}
    return replace(design, cells=cells, conditions=design.conditions[:1], worst=False)


class _Analysis:
    """The effects of all changes on all groups of a study, with their paired tests."""

    def __init__(self, study: Study):
        ranked = study.worst_case or study
        self.criterion = ranked.criterion
        self.design = _ranked_design(ranked)
        self.is_comparable = not ranked.unlike
        groups = self.design.groups
        self.says_untested = says_untested(study)
        self.is_partial = any(study.what_if.covered(group).runs != group.runs for group in groups)
        self.effects = {group: study.what_if.effects(group) for group in groups}
        self.all = [effect for effects in self.effects.values() for effect in effects.values()]
        self.tests = adjust_p_values(
            {
                effect: self.criterion.test(effect.after, effect.before)
                for effect in self.all
                if effect.after
            }
        )

    def _name(self, group: Group) -> Markup:
        """Return the variant and the condition of a group, as far as the study has several."""
        design = self.design
        conditions = [condition for (_, condition), cell in design.cells.items() if cell is group]
        variant = bold(design.variants[group.index]) if len(design.variants) > 1 else ''
        where = grammar.where(design, conditions[0]) if len(conditions) == 1 else ''
        return Markup(' ').join(filter(None, [variant, where]))

    def _gain(self, effect: Effect) -> float:
        """Return the `_observed_gain`, or 0 if there are too few seeds to test it."""
        return 0.0 if self._is_untested(effect) else self._observed_gain(effect)

    def _is_untested(self, effect: Effect) -> bool:
        return effect in self.tests and self.tests[effect].too_few_seeds

    def _observed_gain(self, effect: Effect) -> float:
        """Return the relative improvement from -1 to 1, or 0 if negligible or not significant.

        If the number of seeds that miss the target or diverge changes, it decides instead.
        """
        criterion, (_, before, after) = self.criterion, effect
        if after is None or criterion.unlike((before, after)):
            return 0.0
        test = self.tests[effect]
        if not (test.significant or test.too_few_seeds or test.limit == 'stop'):
            return 0.0
        if rescued := len(criterion.failed_seeds(before)) - len(criterion.failed_seeds(after)):
            fraction = rescued / len(criterion.values(before))
            return fraction if test.significant or abs(fraction) == 1 else 0.0
        old, new = (criterion.key(criterion.score(group)) for group in (before, after))
        gain = (old - new) / (max(abs(old), abs(new)) or 1.0)
        return gain if abs(gain) >= NEGLIGIBLE else 0.0

    def _format(self, group: Group | None) -> str:
        if group is None or isnan(self.criterion.score(group)):
            return 'no result'
        return self.criterion.format.mean(group)

    def table(self) -> Table | None:
        """Return one row per group and one column per change."""
        if not self.tests:
            return None
        changes = [change for change in CHANGES if any(e.change == change for e in self.all)]
        groups = [*self.effects]
        if len(self.design.conditions) == 1 and self.is_comparable:
            groups = [*dict.fromkeys([*self.criterion.ranked(groups), *groups])]
        rows = [self._row(group, changes) for group in groups]
        head = ['unchanged', *(CHANGES[change].label for change in changes)]
        return Table(
            'What if',
            'variant',
            head,
            rows,
            self._note(),
            is_sweep=True,
            bold='helps most',
            result_columns=len(head),
        )

    def _row(self, group: Group, changes: Sequence[str]) -> Row:
        effects = self.effects[group]
        before = next((effect.before for effect in effects.values()), group)
        largest = max(map(self._gain, effects.values()), default=0.0)
        cells = [Cell(self._format(before), estimate([self.criterion.mean(before)]))]
        cells += [self._cell(effects[c], largest) if c in effects else Cell('–') for c in changes]
        return Row(group.index, self._name(group).striptags() or group.label, cells)

    def _cell(self, effect: Effect, largest_gain: float) -> Cell:
        change, before, after = effect
        if after is None:
            return Cell('no result')
        if self.criterion.unlike((before, after)):
            return Cell(self._format(after), detail='not comparable')
        gain, mean = self._gain(effect), self.criterion.mean(after)
        text = '~ ' * (not self._observed_gain(effect) and isfinite(mean)) + self._format(after)
        detail = 'worse' * (gain < 0 and CHANGES[change].should_help)
        return Cell(text, estimate([mean]), best=0 < gain == largest_gain, detail=detail)

    def _note(self) -> str:
        sentences = [f'{self.criterion.names.heading}.']
        if not self.says_untested and any(test.too_few_seeds for test in self.tests.values()):
            sentences.append(f'Significance was not tested with fewer than {SEEDS} seeds.')
        sentences += dict.fromkeys(
            remark
            for change, before, _ in self.all
            for key, remark in CHANGES[change].remarks
            if key in builtin_results(before.first.summary)
        )
        if not all(map(self._observed_gain, self.tests)):
            sentences.append(f'~: changed by under {100 * NEGLIGIBLE:g} %, or not significantly.')
        return ' '.join(sentences)

    def describe(self) -> Markup:
        """State whether the winner stays, or else which change helps most."""
        subject = self.criterion.names.subject
        if not self.all:
            return say('No what-if change can affect {}.', subject)
        if not self.tests:
            return say('The what-if runs have not finished.')
        if self.is_partial:
            return say('Some runs were not repeated; run them with <code>--what-if</code>.')
        if winner := self._describe_winner():
            return winner
        group, best = max(
            ((group, e) for group, effects in self.effects.items() for e in effects.values()),
            key=lambda pair: (max(0.0, self._gain(pair[1])), self._observed_gain(pair[1])),
        )
        if self._observed_gain(best) <= 0:
            return say('No change clearly improves {}.', subject)
        where = say(' ({})', name) if (name := self._name(group)) else ''
        condition = CHANGES[best.change].condition
        if self._is_untested(best):
            after, before = self._format(best.after), self._format(best.before)
            return say(
                '{}{}: {} {}, versus {} unchanged.', subject, where, after, condition, before
            )
        return say('{} improves most {}{}.', subject, condition, where)

    def _describe_winner(self) -> Markup:
        """State under which changes another variant wins, or none does, given enough seeds."""
        if len(self.design.variants) == 1 or not self.is_comparable:
            return Markup('')
        original = verdicts(self.criterion, self.design)
        if any(test.too_few_seeds for verdict in original for test in verdict.tests.values()):
            return Markup('')
        before = [*map(self._winner, original)]
        changes = dict.fromkeys(effect.change for effect in self.all)
        designs = {change: design for change in changes if (design := self._design_after(change))}
        if not designs:
            return Markup('')
        upsets: dict[str | None, list[str]] = {}
        for change, design in designs.items():
            after = [*map(self._winner, verdicts(self.criterion, design))]
            for winner, where in _new_winners(design, before, after).items():
                upsets.setdefault(winner, []).append(f'{CHANGES[change].condition} {where}'.strip())
        if upsets:
            return _describe_upsets(upsets)
        noun = 'change' if len(designs) == len(changes) else 'change that has results'
        if len(set(before)) > 1:
            return say('No {} alters which variant wins.', noun)
        if before[0] is None:
            return say('No {} produces a clear winner.', noun)
        return say('{} still wins after every {}.', bold(before[0]), noun)

    def _winner(self, verdict: Verdict) -> str | None:
        """Return the winner's name, or None if no variant clearly wins."""
        winner = verdict.winner
        if winner is None or not self.criterion.arrived(winner):
            return None
        if self.criterion.format.look_equal(*verdict.order[:2]):
            return None
        return self.design.variants[winner.index]

    def _design_after(self, change: str) -> Design | None:
        """Return the design with the changed runs, or None if some are missing."""
        cells = {}
        for cell, group in self.design.cells.items():
            effect = self.effects[group].get(change)
            if (after := effect.after if effect else group) is None:
                return None
            cells[cell] = after
        return replace(self.design, cells=cells)

    def figure(self) -> Figure | None:
        """Return one panel per group. Of many groups, those with the largest gains are shown."""
        groups = [group for group, effects in self.effects.items() if effects]
        if not groups:
            return None
        gains = {
            group: max(map(self._observed_gain, self.effects[group].values())) for group in groups
        }
        largest = sorted(groups, key=lambda group: -gains[group])[:SHOWN]
        panels = [self._panel(k, group) for k, group in enumerate(groups) if group in largest]
        caption = 'One change at a time, on the same seeds. Pale: no clear difference.'
        if len(groups) > SHOWN:
            caption += f' Shown: the {SHOWN} of {len(groups)} cases that gain most.'
        title = f'{self.criterion.names.heading} after each change'
        return Figure('what-if', title, caption, panels)

    def _panel(self, number: int, group: Group) -> Panel:
        criterion, effects = self.criterion, [*self.effects[group].values()]
        before = effects[0].before
        bars = [Bar('unchanged', criterion.mean(before), self._format(before))]
        for effect in effects:
            name, text = CHANGES[effect.change].label, self._format(effect.after)
            value = criterion.mean(effect.after) if effect.after else nan
            bars.append(Bar(name, value, text, is_pale=not self._gain(effect)))
        # The axis has the unit, which would not fit beside a bar.
        unit = criterion.names.unit
        bars = [bar._replace(text=bar.text.removesuffix(f' {unit}')) for bar in bars]
        kind, label = criterion.measure.kind, unit or 'mean over seeds'
        draw = partial(change_bars, bars=bars, variant=group.index, kind=kind, label=label)
        size = 300.0, 40.0 + 22 * len(bars)
        title = self._name(group).striptags()
        return Panel(f'what-if-{number}', draw, size, title, variant=group.index)


def _new_winners(
    design: Design, before: Sequence[str | None], after: Sequence[str | None]
) -> dict[str | None, str]:
    """Return where each variant newly wins, given the winner per condition before and after."""
    places: dict[str | None, list[str]] = {}
    for condition, winner in enumerate(after):
        if winner != before[condition]:
            places.setdefault(winner, []).append(grammar.where(design, condition))
    return {
        winner: f'in {len(where)} further settings' if len(where) > 1 else where[0]
        for winner, where in places.items()
    }


def _describe_upsets(upsets: Mapping[str | None, Sequence[str]]) -> Markup:
    """List the changes under which the winner differs, by new winner. None stands for a tie."""
    clauses = [
        say(
            '{} wins {}',
            'no variant clearly' if winner is None else bold(winner),
            shortlist(upsets[winner], _LISTED),
        )
        for winner in sorted(upsets, key=lambda winner: winner is None)
    ]
    return say('The outcome changes: {}.', Markup('; ').join(clauses))
