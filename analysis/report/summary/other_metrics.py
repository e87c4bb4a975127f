"""State the metric of a study that did not choose one, and how to rank by traffic or latency."""

from __future__ import annotations

from typing import Final

from markupsafe import Markup

from analysis.ranking.default_metric import latest_comparisons
from analysis.ranking.measures import applies
from analysis.report.study import Study
from analysis.report.summary.sentence import as_code, compose, join_list, render
from analysis.values.metered import depends_on_length, is_metered

_OFFERS: Final = (
    ('node_bytes_per_round', 'bytes_sent'),
    ('link_utilization',),
    ('p99_time_per_round', 'p99_message_latency', 'median_time_per_round', 'time_per_round'),
)
"""Of each list, the first metric that can rank all runs is offered."""


def offer_other_metrics(study: Study) -> Markup:
    """Return one line for under the table, or '' if `compare.by` was set or nothing was sent."""
    if study.has_reference or any(
        options.get('by') for options in latest_comparisons(study.groups)
    ):
        return Markup('')
    usable = ([name for name in names if _can_rank(name, study)] for names in _OFFERS)
    offers = [names[0] for names in usable if names]
    if not offers or not any(run.summary.get('bytes') for run in study.runs):
        return Markup('')
    done, verb = ('Ranked by', 'rank by') if len(study.groups) > 1 else ('This is the', 'see')
    # The runs of an earlier version would not be reused.
    is_reused = all(map(is_metered, study.runs))
    sentence = compose(
        '{} {}. To {} traffic or latency without simulating again, {} {}',
        done,
        study.sentence_criterion.title,
        verb,
        compose('set `compare.by` to' if is_reused else 'call `results.compare` with'),
        join_list([*map(as_code, offers)], 'or'),
    )
    return render(sentence)


def _can_rank(name: str, study: Study) -> bool:
    is_known = all(applies(name, [group]) for group in study.groups)
    return is_known and name != study.criterion.by and not depends_on_length(name, study.groups)
