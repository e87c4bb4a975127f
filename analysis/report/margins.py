"""Generate the report sentences that give the size of a lead across several conditions."""

from __future__ import annotations

from typing import NamedTuple

import numpy as np
from markupsafe import Markup

from analysis.groups import Group
from analysis.report.study import Study
from analysis.report.words import bold, say
from analysis.statistics import SAME, Contrast
from analysis.text import number, times
from analysis.verdict import verdicts

__all__ = ['largest_lead', 'winning_leads']


class _Lead(NamedTuple):
    """The lead of one group over the next under one condition."""

    place: int
    ahead: Group
    behind: Group
    contrast: Contrast


def winning_leads(study: Study) -> list[Markup]:
    """Describe how far the winners are ahead of the next variant, and how certain that is."""
    leads = _leads(study, winners=True)
    if not leads:
        return []
    relative = any(lead.contrast.relative for lead in leads)
    sizes = sorted(round(_size(study, lead, relative=relative), 9) for lead in leads)
    ends = [times(size) if relative else number(size, 2) for size in (sizes[0], sizes[-1])]
    amount = 'a factor of ' * relative + ' to '.join(dict.fromkeys(ends))
    seeds = min((lead.contrast.seeds for lead in leads if lead.contrast.drawn), default=0)
    remark = f' (significant, {seeds} seeds)' if seeds else ''
    return [say('The lead over the next variant was {}{}.', amount, remark)]


def largest_lead(study: Study) -> list[Markup]:
    """Describe the largest lead of a variant over the next, without claiming significance."""
    leads = _leads(study, winners=False)
    if not leads:
        return []
    relative = any(lead.contrast.relative for lead in leads)
    lead = max(leads, key=lambda one: _size(study, one, relative=relative))
    design, criterion = study.design, study.criterion
    parts = [
        say('{} for {}', criterion.format_mean(group), bold(design.variants[group.index]))
        for group in (lead.ahead, lead.behind)
    ]
    return [say('The largest lead was {}: {}, versus {}.', design.where(lead.place), *parts)]


def _size(study: Study, lead: _Lead, *, relative: bool) -> float:
    """Return a lead as a ratio above 1 if *relative*, and otherwise as an absolute difference."""
    value = lead.contrast.value
    if not relative:
        return abs(value)
    if not lead.contrast.relative:  # losses are compared by ratio only where they differ widely
        low, high = sorted(map(study.criterion.mean, (lead.ahead, lead.behind)))
        return high / low if low > 0 else np.inf
    return max(value, 1 / value)


def _leads(study: Study, *, winners: bool) -> list[_Lead]:
    """Return the finite leads: of the significant winners, or else of the best mean."""
    criterion, leads = study.criterion, []
    for place, verdict in enumerate(verdicts(criterion, study.design)):
        count = len(verdict.leaders) if winners else 1
        if not 0 < count < len(verdict.order):
            continue
        ahead = verdict.leaders[-1] if winners else verdict.order[0]
        behind = next(group for group in verdict.order[1:] if group not in verdict.leaders[:count])
        contrast = criterion.contrast(behind, ahead)
        gap = abs(criterion.mean(behind) - criterion.mean(ahead))
        has_size = contrast.finite and np.isfinite(gap) and not criterion.diverged(behind)
        if has_size and (winners or gap > SAME):
            leads.append(_Lead(place, ahead, behind, contrast))
    return leads
