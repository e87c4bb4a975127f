"""State which results come from a small proxy model, and which costs from a large one."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from typing import Any

from markupsafe import Markup

from bosphorus.analysis.arrangement.naming import component_name
from bosphorus.analysis.groups import Group
from bosphorus.analysis.metrics.scaling import simulated_model
from bosphorus.analysis.report.study import Study
from bosphorus.analysis.report.summary.notes import MAX_ITEMS, variant_names
from bosphorus.analysis.report.summary.sentence import (
    EMPTY,
    Phrase,
    as_name,
    compose,
    join_few,
    join_words,
    render,
)
from bosphorus.analysis.text import number


def proxy_notice(study: Study) -> Markup:
    """Return a notice that a large model's costs were simulated but the model was not trained.

    Returns '' if no run sets `learning.simulate_as`.
    """
    groups = [group for group in study.groups if simulated_model(group.first)]
    return render(_describe_models(study, groups) if groups else EMPTY)


def batch_notice(study: Study) -> Phrase:
    """State the sequences per step of the plans, if any of them has several workers."""
    by_batch = defaultdict[tuple[int, int], list[Group]](list)
    for group in study.groups:
        if details := group.first.summary.get('parallelism'):
            by_batch[details['plan']['global_batch_size'], details['workers']].append(group)
    if all(workers == 1 for _, workers in by_batch):
        return EMPTY
    clauses = []
    for (batch, workers), groups in [*by_batch.items()][:MAX_ITEMS]:
        split = f'{batch // workers:,} on each of {workers:,} workers'
        clause = compose('{} in total, {}', f'{batch:,}', split if workers > 1 else 'on one worker')
        is_common = len(groups) == len(study.groups)
        clauses.append(
            clause if is_common else compose('{} for {}', clause, variant_names(study, groups))
        )
    if len(by_batch) > MAX_ITEMS:
        clauses.append(compose('and {} more', len(by_batch) - MAX_ITEMS))
    return compose('Sequences per step: {}', join_words(*clauses, separator='; '))


def skipped_rounds_note(study: Study) -> Phrase:
    """State how many equal rounds the runs have skipped."""
    counts = [count for run in study.runs if (count := run.summary.get('skipped_rounds'))]
    if not counts:
        return EMPTY
    amount = ' to '.join(dict.fromkeys(f'{count:,}' for count in (min(counts), max(counts))))
    subject = 'The run' if len(study.runs) == 1 else f'{len(counts):,} of {len(study.runs):,} runs'
    return compose(
        '{} skipped {} rounds that equal simulated ones. All totals include them, but the traces '
        'do not',
        subject,
        amount,
    )


def _describe_models(study: Study, groups: Sequence[Group]) -> Phrase:
    if all('model' not in group.scenario['learning'] for group in groups):
        is_stated = any(_has_other_optimizer(group) for group in groups)
        return compose(
            'The runs are timing-only, for {}{}; nothing is trained',
            join_few([*dict.fromkeys(map(_simulated_model, groups))], MAX_ITEMS),
            '' if is_stated else ' and Adam',
        )
    groups = [group for group in groups if 'model' in group.scenario['learning']]
    trained = dict.fromkeys(map(_trained_model, groups))
    simulated = dict.fromkeys(map(_simulated_model, groups))
    names = dict.fromkeys(group.first.variant or group.label for group in groups)
    subset = compose('For {}, loss', join_few([*map(as_name, names)], MAX_ITEMS))
    return compose(
        '{} and accuracy come from {}; {} simulated for {}',
        'Loss' if len(groups) == len(study.groups) else subset,
        join_few([*trained], MAX_ITEMS),
        _simulated_costs(groups),
        join_few([*simulated], MAX_ITEMS),
    )


def _has_other_optimizer(group: Group) -> bool:
    return 'adam' not in group.scenario['learning'].get('optimizer', {'adam'})


def _simulated_costs(groups: Sequence[Group]) -> str:
    """Name the costs that are the large model's in all *groups*, with their verb.

    A size without a `profile` replaces only the costs for which it has a number.
    """
    models = filter(None, (simulated_model(group.first) for group in groups))
    sizes = [options for name, options in models if name == 'size' and not options.get('profile')]
    has_flops, has_parameters = (
        all(options.get(key) for options in sizes) for key in ('flops', 'parameters')
    )
    if has_flops and has_parameters:
        return 'compute time, traffic and memory are'
    if has_flops or has_parameters:
        return 'compute time is' if has_flops else 'traffic and memory are'
    return 'some costs are'


def _trained_model(group: Group) -> str:
    size = (group.first.manifest.get('model') or {}).get('parameters')
    return f'a proxy model with {_format_model_size(size)}' if size else 'a small proxy model'


def _simulated_model(group: Group) -> str:
    name, options = simulated_model(group.first) or ('', {})
    profile = group.first.manifest.get('stands_for') or {}
    size = profile.get('parameters') or options.get('parameters')
    if name == 'size' and (base := options.get('profile')):
        name = f'a model like {component_name(base) or base}'
    if name == 'size':
        return (
            f'a model with {_format_model_size(size)}'
            if size
            else 'a model with a different FLOP count'
        )
    if adapters := profile.get('adapter_parameters'):
        return (
            f'{name} with {_format_model_size(size)}, frozen under LoRA adapters with '
            f'{_format_model_size(adapters)}'
        )
    return f'{name} with {_format_model_size(size)}' if size else name


def _format_model_size(size: Any) -> str:
    """Format a model size as text, such as `1.3 billion parameters`."""
    if isinstance(size, str):
        return f'{size} parameters'
    for unit, name in ((1e12, 'trillion'), (1e9, 'billion'), (1e6, 'million')):
        if size >= unit:
            return f'{number(size / unit)} {name} parameters'
    return f'{number(size)} parameters'
