"""Validate the shared algorithm options against the cluster and the model."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from math import inf
from typing import Any

from bosphorus.simulator.diagnostics.errors import as_sentence
from bosphorus.simulator.diagnostics.messages import TooFewVectors
from bosphorus.simulator.registry import RULES
from bosphorus.simulator.robust.aggregation import inputs_of, problems
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training.basics.run_info import RunInfo

NEEDS_LAYERS = (
    'requires the layers of the simulated model, but `learning.simulate_as` specifies only '
    'its size. Use a named model such as resnet50, or specify the architecture.'
)
NEEDS_GRADIENTS = (
    '`clip_grad_norm` clips an aggregate of whole gradients before the optimizer step, and this '
    'training has no such step. To clip the gradient of each local step, set '
    '`learning.regularization.max_grad_norm` instead.'
)
NEEDS_SERVER = (
    'requires a server with a root dataset. Use an algorithm such as parameter_server or fedavg.'
)
NEEDS_ROOT_DATA = (
    'requires a root dataset at the server. Set `learning.server_samples`, for example to 100.'
)
NEEDS_WHOLE_MODEL = (
    'computes an update at the server, which requires the whole model. Set `shards: 1`.'
)


def rule_errors(rule: Choice, n: int, remedy: str, explanation: str = '') -> Iterator[str]:
    """Yield an error message for each reason why *rule* cannot aggregate *n* vectors.

    Rules suggest adding workers, which does not help if n is, for example, a buffer size. *remedy*
    replaces that suggestion, and the sentence *explanation* precedes it.

    Examples
    --------
    >>> from bosphorus.simulator.registry import RULES
    >>> print(*rule_errors(RULES.read({'krum': {'f': 1}}), 4, 'Increase `group`.'))
    krum requires n >= 2f + 3, found n=4 and f=1. Reduce `f` or increase `group`.
    """
    clause = as_sentence(remedy[0].lower() + remedy[1:])
    for problem in problems(rule, n):
        requirement, advice = as_sentence(problem), clause[0].upper() + clause[1:]
        if isinstance(problem, TooFewVectors):
            requirement = problem.requirement
            advice = f'{problem.remedy} or {clause}' if problem.remedy else advice
        elif not rule.is_custom:  # the error is not about n
            yield requirement
            continue
        yield ' '.join(filter(None, (requirement, explanation, advice)))


def check_common(info: RunInfo, options: Mapping[str, Any], *, sharded: bool) -> Iterator[str]:
    """Yield an error message for each shared option that is invalid for this run."""
    rule = options.get('aggregation')
    if rule and options.get('weighted'):
        promises = getattr(rule.properties, 'promises', None)  # gossip aggregations have none
        if promises is not None and not promises.weighted_by_samples:
            yield (
                f'weighted: {rule.name} does not support weights. Use `aggregation: mean`, or '
                'remove `weighted`.'
            )
    replicas = options.get('replicas', 0)
    if replicas and replicas >= info.servers:
        yield (
            f'`replicas: {replicas}` requires at least {replicas + 1} servers, but the '
            f'topology has {info.servers}. Add servers or reduce `replicas`.'
        )
    shards = (options.get('shards') or info.servers or 1) if sharded else 1
    yield from _server_update_problems(rule, info, shards)
    yield from _clipping_problems(options, shards)
    yield from _warmup_problems(options)
    buckets = options.get('buckets', 1)
    parameters = info.parameters or inf
    for name, count in {'shards': shards, 'buckets': buckets}.items():
        if isinstance(count, int) and count > parameters:
            yield (
                f'`{name}` must be at most the number of model parameters ({parameters}), '
                f'found {count}.'
            )
    large = info.scale.large
    lacks_layers = large is not None and not large.layers
    yield from _bucket_problems(buckets, options.get('bucket_cap_mb'), lacks_layers=lacks_layers)
    if name := uses_low_rank(options):
        if lacks_layers:
            yield f'{name} {NEEDS_LAYERS}'
        if shards > 1:
            yield (
                f'{name} requires whole layers, but sharding splits them across servers. Set '
                '`shards: 1`, or use `training: all_reduce`.'
            )


def _clipping_problems(options: Mapping[str, Any], shards: int) -> Iterator[str]:
    if options.get('clip_grad_norm') is None:
        return
    if options.get('local_steps', 1) != 1 or options.get('local_growth', 1) != 1:
        yield f'With local steps, workers send model changes. {NEEDS_GRADIENTS}'
    elif shards > 1:
        yield (
            '`clip_grad_norm` requires the norm of the whole gradient, but the model is split '
            f'into {shards} shards. Set `shards: 1`.'
        )


def _warmup_problems(options: Mapping[str, Any]) -> Iterator[str]:
    """Yield an error if uncompressed rounds would also change the optimizer or the aggregation."""
    if not options.get('start_compression_iter'):
        return
    for stage in options.get('compression', ()):
        if stage.properties.applies_momentum:
            yield (
                f'`start_compression_iter` would run the first rounds without the momentum that '
                f'{stage.name} applies. Remove it, or use `top_k` with `error_feedback`.'
            )
    if options.get('compression') and options.get('sparse_average') == 'senders':
        yield (
            '`start_compression_iter` sends dense vectors first, but `sparse_average: senders` '
            'requires sparse ones. Remove it, or set `sparse_average: all`.'
        )


def _bucket_problems(
    buckets: int | str, cap_mb: float | None, *, lacks_layers: bool
) -> Iterator[str]:
    if cap_mb is not None and buckets not in (1, 'auto'):
        yield f'`bucket_cap_mb` and `buckets: {buckets}` both set the buckets. Remove one of them.'
    if lacks_layers and buckets == 'layers':
        yield f'`buckets: layers` {NEEDS_LAYERS}'


def _server_update_problems(rule: Choice | None, info: RunInfo, shards: int) -> Iterator[str]:
    """Yield an error message if *rule* requires a server update that no server can compute.

    Computing that update on the root dataset requires a server that holds the whole model.
    """
    if rule is None or rule.catalogue is not RULES or 'server_update' not in inputs_of(rule):
        return
    if not info.servers:
        yield f'{rule.name} {NEEDS_SERVER}'
    elif shards > 1:
        yield f'{rule.name} {NEEDS_WHOLE_MODEL}'


def uses_low_rank(options: Mapping[str, Any]) -> str:
    """Return the name of the low-rank compressor in *options*, or '' if there is none."""
    stages = [*options.get('compression', ()), *options.get('compression_down', ())]
    return next((stage.name for stage in stages if stage.properties.needs_whole_layers), '')
