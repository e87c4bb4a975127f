"""Report the result of `--tune`: its warnings, and the YAML that fixes the chosen rates."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from io import StringIO
from typing import Any

from bosphorus.simulator.diagnostics.messages import Diagnostic
from bosphorus.simulator.keys.spelling import scenario_shape, standardize_names
from bosphorus.simulator.results.measures import measure_of
from bosphorus.simulator.scenario import RunSpec
from bosphorus.simulator.scenario.reading.vary import BASE, VARIANT
from bosphorus.simulator.sweep.rates.walk import MAX_FACTOR, RateSearch


def walk_warnings(search: RateSearch, subject: str) -> list[str]:
    """Return a warning unless the metric chose the rate of *subject*, a variant and condition."""
    if search.outcome == 'limit':
        message = (
            f'--tune found no best learning rate for {subject} within a factor of {MAX_FACTOR} of '
            f'{search.given:g}, so it keeps that rate. Training may fail at every rate. If '
            '`search.csv` shows a better one, start from it.'
        )
    elif search.outcome == 'no_effect':
        message = (
            f'--tune keeps the learning rate of {subject}, because changing `{search.key}` had no '
            'effect. If another key sets the step size, tune it with `search`.'
        )
    elif search.outcome == 'by_loss' and measure_of(str(search.by)).to_target:
        message = (
            f'--tune chose the learning rate of {subject} by the validation loss, because no trial '
            'reached the target. Train for longer, or set an easier target.'
        )
    elif search.outcome == 'by_loss':
        message = (
            f'--tune chose the learning rate of {subject} by the validation loss, because no trial '
            f'measured `{search.by}`. Set `compare.by` to a metric that all variants have.'
        )
    else:
        return []
    return [Diagnostic(message, 'assumption_violated')]


def describe_fixed_rates(given: Sequence[RunSpec], tuned: Sequence[RunSpec]) -> str:
    """Return the simplest YAML with which the *given* runs become the *tuned* ones."""
    rates = [
        {_written_optimizer(before): {'lr': rate} for rate in after.tuned.values()}
        for before, after in zip(given, tuned, strict=True)
    ]
    runs = [*zip(given, rates, strict=True)]
    by_variant = {spec.variant: rate for spec, rate in runs}
    layers = {label for spec in given for label in _layers_with_optimizer(spec)}
    heading = 'To fix these learning rates without --tune,'
    if 'vary' in layers or any(rate != by_variant[spec.variant] for spec, rate in runs):
        return f"{heading} replace the scenario's `vary` with:\n{_vary_section(runs)}"
    if 'variant' not in layers and all(rate == rates[0] for rate in rates):
        lines = ['learning:', f'  optimizer: {_flow(rates[0])}']
    else:
        settings = (
            {name: {'learning': {'optimizer': rate}}} for name, rate in by_variant.items() if rate
        )
        lines = ['variants:', *(f'  {_flow(setting)[1:-1]}' for setting in settings)]
    return '\n'.join([f'{heading} merge this into the scenario:', *lines])


def _vary_section(runs: Sequence[tuple[RunSpec, Mapping[str, Any]]]) -> str:
    """List every cell in `include`, which also reproduces a grid with added or excluded cells."""
    entries: dict[str, None] = {}
    has_variants = any(spec.variant != BASE for spec, _ in runs)
    for spec, rate in runs:
        variant = {VARIANT: spec.variant} if has_variants else {}
        setting = {f'learning.optimizer.{name}.lr': options['lr'] for name, options in rate.items()}
        entries[f'    - {_flow({**variant, **spec.cell, **setting})}'] = None
    seeds = [*dict.fromkeys(spec.seed for spec, _ in runs)]
    return '\n'.join(['vary:', f'  seed: {seeds}', '  include:', *entries])


def _layers_with_optimizer(spec: RunSpec) -> list[str]:
    trees = ((label, standardize_names(tree, scenario_shape())) for label, tree in spec.layers)
    return [label for label, tree in trees if _optimizer_in(tree.plain())]


def _written_optimizer(spec: RunSpec) -> str:
    """Return the optimizer's name as written: `sgd` would replace the shorthand `momentum`."""
    optimizer = _optimizer_in(spec.tree and spec.tree.plain()) or _optimizer_in(spec.resolved)
    return optimizer if isinstance(optimizer, str) else str(next(iter(optimizer)))


def _optimizer_in(settings: Any) -> Any:
    return ((settings or {}).get('learning') or {}).get('optimizer')


def _flow(data: Mapping[str, Any]) -> str:
    """Format a mapping as one line of YAML, with quotes where a name needs them."""
    from ruamel.yaml import YAML

    yaml, stream = YAML(), StringIO()
    yaml.default_flow_style = True
    yaml.width = 2**20
    yaml.dump(data, stream)
    return stream.getvalue().strip()
