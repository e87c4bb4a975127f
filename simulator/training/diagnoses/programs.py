"""Warn about options that the programs did not use, and about likely mistakes in programs."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from math import inf

from bosphorus.simulator.compression import default_exchange
from bosphorus.simulator.diagnostics.messages import USER_CODE, Diagnostic, no_effect
from bosphorus.simulator.robust.aggregation.application import is_mean
from bosphorus.simulator.training.basics.options import (
    BUCKET_OPTIONS,
    COMPRESSION_TIMES,
    NEEDS,
    Settings,
    is_set,
)
from bosphorus.simulator.training.basics.traits import WEIGHTED
from bosphorus.simulator.training.basics.usage import Usage
from bosphorus.simulator.training.diagnoses.compressed_traffic import MAX_GROWTH
from bosphorus.simulator.training.measurement.counters import Counters
from bosphorus.simulator.training.nodes.state import Roster

OF_COMPRESSION = (*COMPRESSION_TIMES, 'start_compression_iter')
NO_EFFECT = 'had no effect'
MAX_LATE_EXCUSES = 0.01  # per `collect`; a few missed models hardly change what is learned
NO_ROUNDS = (
    'No round was completed, so no trained model was evaluated. Use `for _ in '
    'node.rounds():` in a program, or call `node.finish()` or `node.updated()`.'
)
WAIT_FOR_SENDERS = (
    'On both nodes, wait with `node.collect(kind, senders=...)`, which gives a waiting sender more '
    'time. In a hierarchy, you can instead give each level a longer timeout than the one below it.'
)

BYPASSED = {
    'aggregation': (
        'the programs call `node.aggregate` with an explicit `rule`, or with `weights` that '
        "the scenario's rule does not support. Remove those arguments to use the scenario's "
        'rule'
    ),
    'local_steps': 'the programs set the number of steps explicitly',
    'local_growth': 'the programs set the number of steps explicitly',
    'server_optimizer': 'the programs pass an explicit optimizer to `node.apply`',
    'compression': 'workers sent only vectors that were already encoded, or marked `exact`',
    'compression_down': 'servers sent only vectors that were already encoded, or marked `exact`',
}
"""For each shared option that programs can override, the reason to show in the warning."""


def ineffective_options(settings: Settings, usage: Usage, roster: Roster) -> Iterator[str]:
    """Yield a warning for each shared option that is set in the scenario but had no effect."""
    yield from _unused_times(settings, usage)
    if settings.start_compression_iter and not (settings.compression or settings.compression_down):
        message = f'`start_compression_iter` {NO_EFFECT}, because `compression` is not set.'
        yield no_effect(message, 'training.start_compression_iter')
    for option in (name for name in NEEDS if name not in OF_COMPRESSION):
        is_default = not is_set(option, getattr(settings, option))
        if option == 'exchange':  # `auto` has been resolved
            automatic = default_exchange(settings.compression)
            is_default = settings.exchange in ('auto', 'gather', automatic)
        if not is_default and (reason := _why_unused(option, settings, usage, roster)):
            yield no_effect(f'`{option}` {NO_EFFECT}, because {reason}.', f'training.{option}')
    yield from _replaced_feedback(settings, usage)
    computes = any(calls & {'gradient', 'train'} for calls in usage.calls.values())
    if settings.traits.local_epochs and computes and 'local_epochs' not in usage.applied:
        yield no_effect(
            f'`local_epochs` {NO_EFFECT}, because the programs choose their steps themselves. '
            'Call `node.train` without `steps`, or remove it.',
            'training.local_epochs',
        )
    if settings.traits.mixing == WEIGHTED:
        return
    if 'mix' not in usage.features:
        rule = settings.traits.mixing.properties.rule(**settings.traits.mixing.options)
        if not settings.traits.mixing_takes_rule and not is_mean(rule):
            yield no_effect(
                f'`aggregation` {NO_EFFECT}, because this rule applies only to `node.mix`, '
                'which was never called.',
                'training.aggregation',
            )
    elif 'mixing' in usage.bypassed:
        yield no_effect(
            f'`aggregation` {NO_EFFECT} outside `node.mix`. `node.aggregate` and '
            '`node.all_reduce` used the mean.',
            USER_CODE,
        )


def _unused_times(settings: Settings, usage: Usage) -> Iterator[str]:
    """Yield a warning for each measured time of compression in a run that compressed nothing."""
    if usage.applied.isdisjoint({'compression', 'compression_down'}):
        for option in COMPRESSION_TIMES:
            if getattr(settings, option) is not None:
                message = f'`{option}` {NO_EFFECT}, because no vector was compressed.'
                yield no_effect(message, f'training.{option}')


def _why_unused(option: str, settings: Settings, usage: Usage, roster: Roster) -> str:
    """Return the reason why an option had no effect, or '' if it may have been used."""
    tracked = 'local_steps' if option == 'local_growth' else option
    if tracked in usage.applied:
        return ''
    if option == 'clip_grad_norm':
        return 'no node that holds the model passed a gradient to `node.apply`'
    if option in ('compression', 'compression_down') and settings.start_compression_iter:
        return 'no vector was compressed after the rounds of `start_compression_iter`'
    if tracked in usage.bypassed:
        return BYPASSED[option]
    if usage.is_declared:  # options that it cannot use were rejected before the run
        return ''
    return _why_not_called(option, settings, usage, roster)


def _why_not_called(option: str, settings: Settings, usage: Usage, roster: Roster) -> str:
    """Return why an algorithm that declares no calls did not use an option, or ''."""
    model_hosts = {node.host for node in roster.nodes.values() if node.owns_model}
    if option in ('compression', 'compression_down'):
        return f'{"workers" if option == "compression" else "servers"} sent no vector to compress'
    if option in BUCKET_OPTIONS:
        return 'the programs never passed a gradient from `node.contribution` to `node.all_reduce`'
    if option == 'shards':
        return '' if settings.traits.sharded else 'the algorithm does not declare `sharded=True`'
    if option in ('replicas', 'failover'):
        copies = any(node.returns == 'copy' for node in roster.nodes.values())
        return '' if 'server' in model_hosts and copies else 'no server has a model to replicate'
    if option in ('start', 'measured_peers'):
        return '' if 'worker' in model_hosts else 'the workers do not keep local models'
    if any(calls.intersection(NEEDS[option]) for calls in usage.calls.values()):
        return ''
    calls = ' or '.join(f'`node.{call}`' for call in NEEDS[option])
    return f'the programs never called {calls}'


def _replaced_feedback(settings: Settings, usage: Usage) -> Iterator[str]:
    """Yield a warning for custom error feedback that a low-rank all-reduce did not call."""
    is_low_rank = any(stage.properties.needs_whole_layers for stage in settings.compression)
    all_reduces = any('all_reduce' in calls for calls in usage.calls.values())
    if not (is_low_rank and all_reduces and settings.exchange == 'merge'):
        return
    for stage in settings.compression:
        if stage.is_custom and stage.properties.keeps_residual:
            yield no_effect(
                f'The code of `{stage.name}` {NO_EFFECT} on the all-reduce, because it declares '
                '`keeps_residual`, and summing low-rank factors uses the built-in error feedback '
                'instead. Set `exchange: gather` to run it.',
                'training.compression',
            )


def feedback_on_models(settings: Settings, usage: Usage) -> Iterator[str]:
    """Yield a warning for each stage that carries over errors, if only models were compressed."""
    if 'compression' not in usage.applied:
        return
    for stage in settings.compression:
        if stage.properties.applies_momentum:
            yield Diagnostic(
                f'compression: {stage.name} accumulates gradients, but peers sent only models. It '
                'adds up their unsent differences again in every round, so training can diverge. '
                'Use `top_k`.',
                'assumption_violated',
            )
        elif stage.properties.keeps_residual:
            yield no_effect(
                f'compression: {stage.name} {NO_EFFECT}, because peers sent only models. A model '
                "is compressed as the difference from its receivers' copy, which already includes "
                f'earlier errors, or is only cast to a smaller type. Remove `{stage.name}`.',
                'training.compression',
            )


def clipping_per_shard(settings: Settings, servers: int) -> Iterator[str]:
    """Yield a warning for each stage that clips the shards of a gradient separately."""
    shards = (settings.shards or servers) if settings.traits.sharded else 1
    for stage in settings.compression:
        if shards > 1 and stage.properties.applies_momentum and stage.options.get('clip'):
            yield Diagnostic(
                f'compression: {stage.name} clipped each of the {shards} shards separately, so a '
                f'whole gradient can be {shards**0.5:.2g} times as large as `clip` allows. Use one '
                'server with one shard, or `all_reduce`.',
                'assumption_violated',
            )


def momentum_on_downloads(settings: Settings, usage: Usage) -> Iterator[str]:
    """Yield a warning for each stage that accumulates gradients, if servers sent no updates."""
    if 'compression_down' not in usage.applied:
        return
    for stage in settings.compression_down:
        if stage.properties.applies_momentum:
            yield Diagnostic(
                f'compression_down: {stage.name} accumulates gradients, but servers sent models. '
                'It adds their unsent differences again in every round, so training can diverge. '
                'Use `top_k`.',
                'assumption_violated',
            )


def bypassed_feedback(settings: Settings, hosts: Collection[str], vectors: str) -> Iterator[str]:
    """Yield a warning for each stage that carries over errors, if *hosts* compress *vectors*."""
    for host, option in (('worker', 'compression'), ('server', 'compression_down')):
        for stage in getattr(settings, option) if host in hosts else ():
            if stage.properties.keeps_residual:
                yield no_effect(
                    f'{option}: {stage.name} {NO_EFFECT}, because the algorithm compresses '
                    f'{vectors}, without error feedback. Remove `{stage.name}`.',
                    f'training.{option}',
                )


def behavior_warnings(
    settings: Settings,
    usage: Usage,
    counters: Counters,
    ratios: Mapping[str, float],
    *,
    is_custom: bool,
) -> Iterator[str]:
    """Yield warnings about behavior that is probably unintended."""
    timeout = counters.expired_timeout or settings.timeout
    # No timeout is long enough for a message that never arrives.
    is_loss = 2 * counters.lost_messages > counters.timed_out_senders > 0
    if counters.spread_timeouts > MAX_LATE_EXCUSES * counters.collects:
        remedy = WAIT_FOR_SENDERS if is_custom else 'Increase `timeout`.'
        yield Diagnostic(
            f'{counters.spread_timeouts:,} times, a message missed a timeout although its sender '
            f'was only waiting for its own timeout to end. {remedy}',
            'short_timeout',
        )
    elif timeout is not None and 2 * counters.empty_collects > counters.collects and not is_loss:
        yield Diagnostic(
            f'{counters.empty_collects:,} of {counters.collects:,} receive operations ended '
            f'without a message. The timeout ({timeout:g} s) may be too short.',
            'short_timeout',
        )
    elif counters.late_excuses > MAX_LATE_EXCUSES * counters.collects:
        yield Diagnostic(
            f'{counters.late_excuses:,} times, a node gave up on a sender that was only waiting '
            f'for another node, because the timeout ({timeout:g} s) ended before the sender could '
            'report that. Increase `timeout` to several times the duration of a transfer.',
            'short_timeout',
        )
    elif counters.futile_timeout is not None:
        yield Diagnostic(
            'A node repeated a request many times within one round, and every reply came after '
            f'the timeout ({counters.futile_timeout:g} s). Increase `timeout`.',
            'short_timeout',
        )
    aggregates = any('aggregate' in calls for calls in usage.calls.values())
    if settings.weighted and aggregates and not counters.weights_differed:
        yield no_effect(
            f'`weighted` {NO_EFFECT}, because every aggregation had a single update, or updates '
            'from equal numbers of samples. To weight updates by dataset size, use `training: '
            'fedavg`.',
            'training.weighted',
        )
    if counters.recreates_optimizers:
        yield Diagnostic(
            'The programs create a new optimizer in every iteration, so momentum never '
            'accumulates. Create the optimizer once, before the loop.',
            'optimizer_recreated',
        )
    if 1 / MAX_GROWTH <= ratios.get('compression_down_ratio', inf) < 1.1:
        warmup = 'in the first rounds, and ' if settings.start_compression_iter else ''
        yield Diagnostic(
            '`compression_down` saved almost no traffic, because servers send the full model '
            f'{warmup}to nodes that have no model or have missed many updates.',
            'ineffective_compression',
        )
