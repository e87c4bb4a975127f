"""Low-communication training algorithms: the DiLoCo family and DeMo."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from typing import Annotated, Any

import numpy as np
from annotated_types import Ge, Le, Lt

from bosphorus.simulator.aliases import Alias
from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.registry import COMPRESSORS, OPTIMIZERS
from bosphorus.simulator.training.algorithms.all_reduce import InnerSteps
from bosphorus.simulator.training.algorithms.all_reduce_checks import (
    check_worker_counts,
    predict_traffic,
)
from bosphorus.simulator.training.basics.exchange_rules import fits_exchange
from bosphorus.simulator.training.basics.footprint.memory import algorithm_state
from bosphorus.simulator.training.basics.option_checks import uses_low_rank
from bosphorus.simulator.training.basics.prediction.exchange_load import all_reduce_load
from bosphorus.simulator.training.basics.prediction.sizes import Sizes, declares_sizes
from bosphorus.simulator.training.declaration.algorithm import algorithm
from bosphorus.simulator.training.declaration.withholding import WAITS_UNTIL_TIMEOUT
from bosphorus.simulator.training.runtime import Node, Steps

Count = Annotated[int, Ge(1)]

SPARSE = [
    COMPRESSORS.choice('top_k', k=64, chunk_size=4096, per_array=True),
    COMPRESSORS.choice('two_bit'),
    COMPRESSORS.choice('error_feedback', decay=0.95),
]
"""SparseLoCo's compression: top-k sparsification, 2-bit quantization and error feedback."""

# NoLoCo's lagging statistics cost up to 1 point of accuracy on digits at 0.7, and 3 at 0.1.
MIN_BATCH_NORM_LR = 0.5

FAMILY: dict[str, Any] = {
    'steps_option': 'inner_steps',
    'option_names': {'server_optimizer': 'outer_optimizer'},
}
ALL_REDUCES_CHANGES: dict[str, Any] = FAMILY | {
    'uses': ('train', 'all_reduce', 'apply'),
    'vector_names': {'worker': ()},
    'message_load': all_reduce_load,
    'waits_for_all': lambda _, *, timeout, **__: timeout is None,
}


@algorithm(
    **ALL_REDUCES_CHANGES,
    predict=predict_traffic,
    defaults={'server_optimizer': OPTIMIZERS.choice('nesterov', lr=0.7, momentum=0.9)},
    model_copies='same',
    repeats_rounds=lambda **_: True,
    objective='uniform',
    departures={
        'defaults': (
            '`inner_steps` is 50. The paper uses 500, which sends a tenth as much per step, and '
            'costs 0.4 points of accuracy on the digits. Seeds differ by 0.4.'
        )
    },
)
def diloco(node: Node, *, inner_steps: InnerSteps = 50) -> Steps:
    """DiLoCo: train locally, then apply the mean update with an outer Nesterov optimizer.

    Each worker keeps the state of its inner optimizer, usually `adamw`. With ``outer_optimizer:
    {sgd: {lr: 1}}`` this is plain model averaging. To run the same method over a parameter server
    or gossip, set `local_steps` and `outer_optimizer` on those algorithms.

    Parameters
    ----------
    inner_steps : int
        Local steps per round (H).

    References
    ----------
    .. [1] Douillard et al., "DiLoCo: Distributed Low-Communication Training of Language Models",
       2023, arXiv:2311.08105.

    Checked against
    ---------------
    paper
        Algorithm 1.
    """
    for _ in node.rounds():
        trained = yield node.train(node.model, inner_steps)
        mean_change = yield node.all_reduce(trained - node.model)
        node.apply(mean_change)


@algorithm(
    **ALL_REDUCES_CHANGES,
    defaults={
        'server_optimizer': OPTIMIZERS.choice('sgd', lr=1.0),
        'compression': SPARSE,
        'sparse_average': 'senders',
    },
    model_copies='same',
    repeats_rounds=lambda **_: True,
    objective='uniform',
    departures={
        'update': (
            "`two_bit` sends a sign and one of two magnitudes, whereas the authors' code uses four "
            'bins per array. Accuracy differs by 0.1 points, and by 1.1 between seeds.'
        )
    },
)
def sparse_loco(node: Node, *, inner_steps: InnerSteps = 30) -> Steps:
    """SparseLoCo: train locally, then exchange top-k pseudo-gradients quantized to 2 bits.

    Error feedback with a slight decay replaces outer momentum. Every worker downloads the
    compressed updates of all other workers. With 12 bits per index and 2 bits per value, a large
    matrix takes 0.219 bits per parameter. Small arrays send a larger fraction of their entries.

    Parameters
    ----------
    inner_steps : int
        Local steps per round (H).

    References
    ----------
    .. [1] Sarfi et al., "Communication Efficient LLM Pre-training with SparseLoCo", 2025,
       arXiv:2508.15706.

    Checked against
    ---------------
    authors' code
        The repository `templar`.
    """
    for _ in node.rounds():
        trained = yield node.train(node.model, inner_steps)
        mean_change = yield node.all_reduce(trained - node.model)
        node.apply(mean_change)


def validate_fragments(*, inner_steps: int, fragments: int, **options: Any) -> None:
    """Raise a `ValueError` if `fragments` conflicts with other options.

    It must divide `inner_steps`, and must be 1 with low-rank compression.
    """
    if inner_steps % fragments:
        raise ValueError(
            '`inner_steps` must be a multiple of `fragments`, found '
            f'inner_steps={inner_steps} and fragments={fragments}.'
        )
    if fragments > 1 and (name := uses_low_rank(options)):
        raise ValueError(
            f'`{name}` requires whole layers, but a fragment may contain only part of a '
            'layer. Set `fragments: 1`.'
        )


def validate_streaming(*, fragment_sync_delay: int, **options: Any) -> None:
    """Validate the options of Streaming DiLoCo.

    Raise a `ValueError` if fragment transfers would overlap, or if `exchange` conflicts with the
    compression or aggregation options.
    """
    validate_fragments(**options)
    if not options['compression'] or not options['aggregation'].properties.is_mean:
        options |= {'exchange': 'gather'}  # the default exchange applies to compressed means only
    fits_exchange(**options)
    interval = options['inner_steps'] // options['fragments']
    if fragment_sync_delay >= interval:
        raise ValueError(
            '`fragment_sync_delay` must be less than `inner_steps` / `fragments` = '
            f'{interval}, found {fragment_sync_delay}. Each fragment must finish '
            'synchronizing before the next one is sent.'
        )


@declares_sizes(lambda *, fragments, **_: Sizes(pieces=fragments))
@algorithm(
    **ALL_REDUCES_CHANGES,
    valid=validate_streaming,
    predict=predict_traffic,
    defaults={
        'server_optimizer': OPTIMIZERS.choice('nesterov', lr=0.4, momentum=0.9),
        'compression': [COMPRESSORS.choice('float4')],
        'exchange': 'scatter',
    },
    objective='uniform',
    departures={
        'update': (
            'Fragments are slices of the flat vector. The paper uses groups of layers. Accuracy '
            'differs by 0.2 points, and by 0.9 between seeds.'
        ),
        'traffic': (
            'The mean is rounded to 4 bits again before it is shared. `exchange: gather` rounds '
            'only once. Accuracy differs by 0.3 points, and by 0.7 between seeds.'
        ),
        'defaults': (
            '`inner_steps` is 48. The paper uses 30 and 100. With 100, the traffic per step '
            'halves, at the same accuracy.'
        ),
        'bounds': (
            'The paper allows any delay below H. We reject one of H / P or more, for P fragments. '
            'This changes no result of a run that is accepted.'
        ),
    },
)
def streaming_diloco(
    node: Node,
    *,
    inner_steps: Annotated[int, Ge(1), Alias('local_steps', 'sync_every', 'steps')] = 48,
    fragments: Count = 4,
    fragment_sync_delay: Annotated[int, Ge(0)] = 1,
    fragment_update_alpha: Annotated[float, Ge(0), Le(1)] = 0.5,
) -> Steps:
    """Streaming DiLoCo: synchronize one fragment of the model at a time while training continues.

    Each fragment is exchanged once per round and applied a few steps later, which lowers the peak
    bandwidth. Values are sent in 4 bits and summed in float32. Evaluation uses the global model
    that all workers share.

    Parameters
    ----------
    inner_steps : int
        Local steps per round (H). Each fragment is sent once in that time.
    fragments : int
        Number of nearly equal slices of the model.
    fragment_sync_delay : int
        Steps that a worker takes while a fragment is in transit (tau).
    fragment_update_alpha : float
        Weight of a worker's own fragment when it is merged with the shared one (alpha).

    References
    ----------
    .. [1] Douillard et al., "Streaming DiLoCo with overlapping communication: Towards a
       Distributed Free Lunch", 2025, arXiv:2501.18512.

    Checked against
    ---------------
    paper
        Algorithm 2, in a text conversion.
    """
    delay = fragment_sync_delay
    alpha = fragment_update_alpha
    own = node.memory.get('own', node.model)
    for _ in node.rounds():
        for part in node.parts(fragments):
            own = yield node.train(own, inner_steps // fragments - delay, round_steps=inner_steps)
            exchange = node.start(node.all_reduce(own[part] - node.model[part]))
            if delay:
                own = yield node.train(own, delay, round_steps=inner_steps)
            mean_change = yield exchange
            node.apply(mean_change)
            merged = own[part] * alpha + node.model[part] * (1 - alpha)
            own = own.put(part, merged).with_statistics(merged)  # each fragment carries them all
        node.memory['own'] = own


def random_groups(
    workers: Sequence[int], size: int, rng: np.random.Generator
) -> dict[int, list[int]]:
    """Split the workers into random groups, and return the group of each worker."""
    groups = np.array_split(rng.permutation(workers), max(1, len(workers) // size))
    return {worker: group for group in map(np.ndarray.tolist, groups) for worker in group}


@algorithm(
    **FAMILY,
    uses=('train', 'send', 'collect', 'aggregate', 'apply'),
    vector_names={'worker': ('meeting', 'change', 'model')},
    check=check_worker_counts,
    aggregated=lambda _, *, group, **__: group,
    too_few='Increase `group`.',
    memory=algorithm_state(worker=1),  # the outer momentum
    **WAITS_UNTIL_TIMEOUT,
    objective='uniform',
    departures={
        'update': (
            'There is no random routing between pipeline stages, whose effect the paper calls '
            'minor.'
        ),
        'order': (
            "The model travels with the change, as in the authors' code. The paper suggests "
            'sending it during the local steps, which would hide half of the bytes at the same '
            'accuracy.'
        ),
        'defaults': (
            "`pull` stays at 0.7 if `lr` changes. The authors' code sets it equal to `lr`. With "
            '`lr: 0.35`, accuracy differs by 0.2 points, and by 0.6 between seeds.'
        ),
    },
)
def noloco(
    node: Node,
    *,
    inner_steps: InnerSteps = 50,
    group: Annotated[int, Ge(2)] = 2,
    momentum: Annotated[float, Ge(0), Lt(1)] = 0.5,
    lr: Annotated[float, Ge(0), Alias('learning_rate')] = 0.7,
    pull: Annotated[float, Ge(0)] = 0.7,
) -> Steps:
    """NoLoCo: train locally, then synchronize with a random partner instead of with all workers.

    Within each group, d <- momentum d + lr (mean change) - pull (model - mean model), and the model
    moves by d. The last term keeps the models close together.

    Parameters
    ----------
    inner_steps : int
        Local steps per round (H).
    group : int
        Workers per group. If they do not divide evenly, some groups are larger.
    momentum : float
        Outer momentum (alpha).
    lr : float
        Outer learning rate (beta).
    pull : float
        Strength of the pull toward the group's mean model (gamma).

    References
    ----------
    .. [1] Kolehmainen et al., "NoLoCo: No-all-reduce Low Communication Training Method for Large
       Models", 2025, arXiv:2506.10911.

    Checked against
    ---------------
    paper
        Section 3, in a text conversion.
    authors' code
        `gensyn-ai/noloco` at a1b4a42, `src/noloco/sparse_optimizer_c.py`. We follow it in when the
        model is sent.
    """
    if node.model.has_statistics and lr < MIN_BATCH_NORM_LR:
        warn(
            'noloco: `lr` also scales the step of the running statistics of batch normalization, '
            'so they lag behind the weights and test scores can be too low. Use an `lr` of at '
            f'least {MIN_BATCH_NORM_LR}, or a model without batch normalization.',
            kind='detached_statistics',
        )
    for _ in node.rounds():
        groups = node.common('groups', partial(random_groups, node.workers, group))
        partners = [worker for worker in groups[node.id] if worker != node.id]
        trained = yield node.train(node.model, inner_steps)
        change = trained - node.model
        node.send(partners, 'meeting', change=change, model=node.model)
        messages = yield node.collect('meeting', senders=partners)
        mean_change = yield node.aggregate(messages, 'change', own=change)
        mean_model = yield node.aggregate(messages, 'model', own=node.model)
        velocity = mean_change.blended() * lr - (node.model - mean_model) * pull
        if 'velocity' in node.memory:
            velocity = velocity + node.memory['velocity'] * momentum
        node.memory['velocity'] = velocity
        node.apply(velocity)


@algorithm(
    uses=('gradient', 'all_reduce', 'apply'),
    message_load=all_reduce_load,
    vector_names={'worker': ()},
    without={
        'local_steps': 'demo exchanges momentum at every step. For local steps, use `sparse_loco`.'
    },
    defaults={
        'sparse_average': 'senders',
        'compression': [
            COMPRESSORS.choice('dct', side=64, k=32),
            COMPRESSORS.choice('error_feedback', decay=0.999),
        ],
    },
    model_copies='same',
    repeats_rounds=lambda **_: True,
    objective='uniform',
    assumes_iid='it takes the sign of a sparse or noisy mean',
)
def demo(node: Node) -> Steps:
    """DeMo: exchange the largest DCT coefficients of the local momentum, and take sign steps.

    Each step, m <- 0.999 m + lr g. The largest coefficients of the DCT of m are sent and
    subtracted from m, so the momentum is the error-feedback buffer. Every worker sums what all
    have sent. The scenario's optimizer takes the sign of that sum as its gradient; the paper uses
    `sgd`, with a learning rate like that of `adam`.

    References
    ----------
    .. [1] Peng, Quesnelle & Kingma, "DeMo: Decoupled Momentum Optimization", 2024,
       arXiv:2411.19870.

    Checked against
    ---------------
    authors' code
        `bloc97/DeMo`.
    """
    for _ in node.rounds():
        gradient = yield node.gradient(node.model)
        mean = yield node.all_reduce(gradient)
        signs = yield node.compute(np.sign, mean)
        node.apply(signs)
