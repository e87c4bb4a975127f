"""Warn if compression, sampling or weights move the optimum of training."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from bosphorus.simulator.diagnostics.messages import Diagnostic
from bosphorus.simulator.learning import Learning
from bosphorus.simulator.learning.samples.heterogeneity import is_heterogeneous
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training.basics.options import Settings
from bosphorus.simulator.training.measurement.counters import Counters

MAX_NEEDLESS_REJECTIONS = 0.15  # fraction of the aggregations, and so of a worker's weight
MIN_ACCEPTANCE = 1 / 3  # fraction of a peer's models that a rule accepts, relative to all peers
MIN_EXPECTED_MODELS = 20  # accepted ones per peer, below which rejections may be chance


def compression_bias(stages: Sequence[Choice]) -> Iterator[str]:
    """Yield a warning if a compressor is biased, in a run that adds weight decay after it.

    At the optimum, the updates balance the weight decay, so their compression errors persist.

    References
    ----------
    .. [1] Beznosikov et al., "On Biased Compression for Distributed Learning", JMLR 24, 2023.
    """
    biased = next((stage for stage in stages if stage.properties.biased), None)
    if biased is None or any(stage.properties.keeps_residual for stage in stages):
        return
    remedy, compressor = 'Add `error_feedback`', biased.name
    if biased.properties.unfit(**biased.options):
        remedy, compressor = 'Use `[top_k, error_feedback]`', 'top_k'
    yield Diagnostic(
        f'compression: {biased.name} is biased, and weight decay acts at full strength after '
        f'compression, so training can settle away from the optimum. {remedy} to remove the bias.',
        'biased_objective',
        alternative=(compressor, 'error_feedback'),
    )


def repeated_momentum(settings: Settings, optimizer: Choice | None) -> Iterator[str]:
    """Yield a warning if a compressor applies momentum, and the workers or *optimizer* do too."""
    if optimizer is not None and optimizer.options.get('momentum'):
        other = f'the optimizer ({optimizer.name})'
    elif settings.worker_momentum:
        other = '`worker_momentum`'
    else:
        return
    for stage in settings.compression:
        if stage.properties.applies_momentum and stage.options.get('momentum'):
            yield Diagnostic(
                f'Momentum was applied twice, by {stage.name} and by {other}, which multiplies the '
                f'step size and can make training diverge. Keep it only in {stage.name}.',
                'repeated_momentum',
            )


def feedback_bias(settings: Settings, learning: Learning, *, decays_late: bool) -> Iterator[str]:
    """Yield a warning if error feedback cannot make up for lost updates that never vanish."""
    feedback = next((item for item in settings.compression if item.properties.keeps_residual), None)
    if feedback is None:
        return
    remedies = {}  # by cause
    if is_leaky := feedback.options.get('decay', 1) < 1:
        remedies['`decay` discards a part of the residual'] = '`decay: 1`'
    if settings.averaged_over_senders is not None and settings.aggregation.properties.is_mean:
        remedies['each entry is averaged over its senders only'] = '`sparse_average: all`'
    if not (settings.aggregation.properties.is_mean or feedback.properties.sends_increments):
        cause = f'{settings.aggregation.name} can discard what the residual counts as sent'
        remedies[cause] = f'`ef21` instead of `{feedback.name}`'
    if remedies and is_heterogeneous(learning.data, learning.shards):
        yield Diagnostic(
            f'{feedback.name} does not remove the bias of compression, because '
            f'{" and ".join(remedies)}. The workers hold non-IID data, so training can settle away '
            f'from the optimum. Use {" and ".join(remedies.values())}.',
            'biased_objective',
        )
    elif is_leaky and decays_late:
        yield Diagnostic(
            f'The `decay` of {feedback.name} discards a part of the gradients, but weight decay '
            'acts at full strength, so training can settle away from the optimum. Use `decay: 1`.',
            'biased_objective',
        )


def rejection_bias(counters: Counters, learning: Learning, *, is_gossip: bool) -> Iterator[str]:
    """Yield a warning if a rule often rejected non-IID updates because no attacker took part."""
    remedy = 'Aggregate the updates of all workers at once.'
    if is_gossip:
        # A peer with fixed, honest neighbors misses no attacker. `selection_bias` judges its rule.
        if len(counters.sender_lists) <= len(learning.shards):
            return
        remedy = 'Compare with a rule that rejects no model, such as `self_centered_clipping`.'
    fraction = counters.needless_rejections / max(1, counters.selections)
    if fraction > MAX_NEEDLESS_REJECTIONS and is_heterogeneous(learning.data, learning.shards):
        yield Diagnostic(
            f'In {fraction:.0%} of the aggregations, no attacker took part, so the rule rejected '
            'honest updates instead. The workers hold non-IID data, so the model underweights the '
            f'unusual ones. {remedy}',
            'biased_objective',
        )


def selection_bias(counters: Counters, learning: Learning) -> Iterator[str]:
    """Yield a warning if a gossip rule mostly rejected the same honest non-IID peers."""
    offered = counters.offered_models
    accepted = counters.accepted_models
    acceptance = accepted.total() / max(1, offered.total())
    excluded = []
    for peer, count in offered.items():
        expected = acceptance * count
        if expected >= MIN_EXPECTED_MODELS and accepted[peer] < MIN_ACCEPTANCE * expected:
            excluded.append(peer)
    if excluded and is_heterogeneous(learning.data, learning.shards):
        yield Diagnostic(
            f'The gossip rule rejected most models of {len(excluded):,} of {len(offered):,} '
            'honest peers. The peers hold non-IID data, so training underweights theirs. Compare '
            'with an `aggregation` that rejects no model, such as `self_centered_clipping`.',
            'biased_objective',
        )


def algorithm_bias(reason: str, learning: Learning) -> Iterator[str]:
    """Yield a warning if an algorithm that assumes IID data, for this *reason*, has other data."""
    if reason and is_heterogeneous(learning.data, learning.shards):
        yield Diagnostic(
            f'The workers hold non-IID data, on which this algorithm can settle away from the '
            f'optimum, because {reason}. Use an IID partition, or compare with `all_reduce`.',
            'biased_objective',
        )
