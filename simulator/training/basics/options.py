"""Options that are shared by all training algorithms.

Each key has the same meaning in every algorithm.
"""

from __future__ import annotations

import inspect
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Annotated, Any, Literal, get_args

import numpy as np
from annotated_types import Ge, Gt, Le, Lt

from bosphorus.simulator.aliases import Alias
from bosphorus.simulator.compression import Compression, Form, compose_stages, is_sparse
from bosphorus.simulator.compression import Floats as Cast
from bosphorus.simulator.registry import (
    ALL_REDUCES,
    MIXES,
    OPTIMIZERS,
    OVERLAYS,
    RULES,
    TrainingProperties,
)
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.signatures.docs import read_doc
from bosphorus.simulator.training.basics.traits import WEIGHTED, Traits
from bosphorus.simulator.training.basics.usage import Calls
from bosphorus.simulator.units import Seconds

MAX_LOCAL_STEPS = 10_000
MEAN = RULES.choice('mean')
RING = ALL_REDUCES.choice('ring')


@dataclass(frozen=True, kw_only=True)
class Settings:
    """The values of the shared algorithm options for one run.

    Parameters
    ----------
    aggregation : aggregation rule
        Rule that combines the vectors of several nodes; by default the mean. In an all-reduce,
        any other rule makes every member gather all vectors and aggregate them.
    weighted : bool
        Weight each update by the number of samples its worker processed, and not, as FedAvg does,
        by those that it holds. Requires a rule that supports weights.
    worker_momentum : float
        Momentum b at the workers: each sends m <- b m + (1 - b) g instead of its gradient g.
    local_steps : int
        Optimizer steps (H) that a worker takes between two synchronizations.
    local_growth : float
        Factor by which `local_steps` is multiplied each round.
    server_optimizer : optimizer
        Outer optimizer that applies each aggregate, also in algorithms without a server. Without
        one, a gradient is passed to the scenario's optimizer, and the model change from local steps
        is added to the model directly. If it receives gradients, it replaces the scenario's
        optimizer and its learning rate. In gossip, each peer applies it to its own update. An SGD
        without `lr` takes the algorithm's default settings, or else a learning rate of 1. On
        gradients, it takes that of the scenario's SGD.
    clip_grad_norm : float, optional
        Clip the aggregated gradient to this L2 norm before the optimizer step, as PyTorch's
        `clip_grad_norm_` does under DDP. By default it is not clipped.
        `learning.regularization.max_grad_norm` clips each worker's gradient instead.
    algorithm : all-reduce
        All-reduce algorithm. On GPU nodes, `ddp` defaults to `auto`, as NCCL does, if the vectors
        are summed in transit. With `compression`, `hierarchical` compresses only between nodes.
        Otherwise, `exchange: scatter` follows only `direct`, and `gather` or a robust rule only
        `ring`, `direct`, `all_to_all` and `round_robin`.
    buckets : int, 'layers' or 'auto'
        Number of equal gradient buckets, or one per layer (of the simulated model, if its layers
        are known). Each bucket is sent as soon as the backward pass has produced it, so that
        communication overlaps with computation. `auto`, the default of `ddp`, builds PyTorch's
        default buckets (1 MiB, then 25 MiB). It keeps one bucket with local steps, `wait_for`, a
        robust rule, or a compressor other than 16-bit floats, PowerSGD and a shared `random_k`. A
        synchronous parameter server gets PyTorch's buckets with any rule, and with any compressor
        that supports buckets.
    bucket_cap_mb : float, optional
        Size in MiB at which a gradient bucket is closed, as in PyTorch's DDP. It also applies to
        the first bucket. By default, `buckets` determines the buckets.
    compression : list of compressors
        Compressors applied to the vectors that workers send, with separate state per worker. For a
        model, the difference from the receivers' copy is compressed, so the compression error is
        sent later. In an all-reduce, this requires error_feedback.
    compression_down : list of compressors
        Compressors applied to the vectors that servers send.
    start_compression_iter : int, optional
        Number of uncompressed rounds before `compression` and `compression_down` start, like
        PyTorch's `start_powerSGD_iter`. These rounds keep the run's `buckets` and `algorithm`, and
        the default consensus step size is 1 in them. By default, all rounds are compressed.
    encode_time : time, optional
        Measured time to compress one whole gradient of the simulated model. By default, it follows
        from the memory bandwidth of a GPU preset, or from the speed of any other device.
    decode_time : time, optional
        Measured time to decode each whole gradient that a node receives. By default, it follows
        from the memory bandwidth of a GPU preset, and is zero on any other device.
    exchange : {'auto', 'gather', 'merge', 'scatter'}
        How an all-reduce handles compressed vectors. With `gather`, every member receives all
        packets. With `merge`, packets are summed at each hop. With `scatter`, each member decodes
        and sums one slice of all packets, compresses it again and sends it to all members (always
        two steps). `auto` follows the compressor's paper: `merge` for PowerSGD, 16-bit floats and
        a shared `random_k`, `scatter` for int8, float4 and sign (without error feedback), and
        `gather` for all other compressors or with a robust rule.
    sparse_average : {'all', 'senders'}
        How the mean treats sparse vectors: divide each entry by the total number of workers
        (`all`), or by the number of workers that sent that entry (`senders`). `senders` results in
        larger steps, and in an all-reduce it requires ``exchange: gather``.
    timeout : time, optional
        Time to wait for a peer before marking it unreachable. Its next message clears the mark. By
        default there is no limit. An all-reduce applies the timeout only to crashed members, and
        waits indefinitely for slow members.
    shards : int
        Number of slices that the model is split into. They are assigned to the servers round-robin.
        By default there is one slice per server.
    replicas : int
        Number of other servers that receive a copy of each slice and its optimizer state after
        every update.
    failover : time
        Time until a server's crash is detected and a replica takes over.
    overlay : overlay
        Graph that defines each peer's neighbors. By default, peers are neighbors if they are linked
        directly or only through switches, so a star gives the complete graph.
    redraw_every : int
        Number of rounds after which the overlay is rebuilt: a random graph is resampled, and in any
        other graph the peers are shuffled. By default the overlay never changes.
    start : {'same', 'own'}
        Whether all peers start from the same model (`same`) or initialize their models
        independently (`own`).
    measured_peers : int, optional
        Number of evenly spaced honest peers whose models are evaluated separately, for their mean
        and lowest accuracy. By default, the final scores cover all peers, and earlier tests 32.
    traits : Traits
        What the algorithm itself determines.
    """

    aggregation: Annotated[Choice, RULES] = MEAN
    weighted: bool = False
    worker_momentum: Annotated[float, Ge(0), Lt(1)] = 0.0
    local_steps: Annotated[int, Ge(1), Le(MAX_LOCAL_STEPS)] = 1
    local_growth: Annotated[float, Gt(0), Le(10)] = 1.0
    server_optimizer: Annotated[Choice, OPTIMIZERS] | None = None
    algorithm: Annotated[Choice, ALL_REDUCES] = RING
    buckets: Annotated[int, Ge(1), Le(10_000)] | Literal['layers', 'auto'] = 1
    bucket_cap_mb: Annotated[float, Gt(0)] | None = None
    compression: Compression = field(default_factory=list)
    compression_down: Compression = field(default_factory=list)
    encode_time: Annotated[Seconds, Ge(0)] | None = None
    decode_time: Annotated[Seconds, Ge(0)] | None = None
    exchange: Literal['auto', 'gather', 'merge', 'scatter'] = 'auto'
    sparse_average: Literal['all', 'senders'] = 'all'
    timeout: Annotated[Seconds, Gt(0)] | None = None
    shards: Annotated[int, Ge(1)] | None = None
    replicas: Annotated[int, Ge(0)] = 0
    failover: Annotated[Seconds, Gt(0)] = 1.0
    overlay: Annotated[Choice, OVERLAYS] | None = None
    redraw_every: Annotated[int, Ge(1)] | None = None
    start: Literal['same', 'own'] = 'same'
    measured_peers: Annotated[int, Ge(1)] | None = None
    traits: Traits = field(default_factory=Traits)
    clip_grad_norm: Annotated[float, Gt(0)] | None = None
    start_compression_iter: Annotated[int, Ge(0)] | None = None

    @property
    def one_step(self) -> bool:
        """Whether each round has a single local step, in which case workers send gradients."""
        return (
            self.local_steps == 1 and self.local_growth == 1.0 and self.traits.local_epochs is None
        )

    @property
    def sums_within_machines(self) -> bool:
        """Whether the GPUs of a machine send one sum to a parameter server, and share its reply."""
        return self._averages_all_workers and not (self.compression or self.compression_down)

    @property
    def updates_by_bucket(self) -> bool:
        """Whether a parameter server can reply to a bucket before the later ones have arrived."""
        if self.clip_grad_norm is not None:  # the norm needs all buckets
            return False
        has_timeout = self.traits.barrier is not None and self.traits.barrier.has_timeout
        return self._averages_all_workers and not has_timeout and is_cast(self.compression_down)

    @property
    def _averages_all_workers(self) -> bool:
        barrier = self.traits.barrier
        return barrier is not None and barrier.waits_for_all and self.aggregation.properties.is_mean

    @property
    def averaged_over_senders(self) -> Form | None:
        """The sparse format of the workers' vectors under ``sparse_average: senders``.

        It is None unless `sparse_average` is ``'senders'`` and the compression is sparse.
        """
        if self.sparse_average == 'all':
            return None
        compressor = compose_stages(self.compression, shapes=[(1, 1)])
        is_dense = compressor.promises.incremental or not is_sparse(compressor.form)
        return None if is_dense else compressor.form

    def steps(self, round_: int) -> int:
        """Return the number of local steps in round *round_* (1-based), capped at 10,000.

        References
        ----------
        .. [1] Stich, "Local SGD Converges Fast and Communicates Little", ICLR 2019.
        .. [2] Wang & Joshi, "Adaptive Communication Strategies to Achieve the Best Error-Runtime
           Trade-off in Local-Update SGD", MLSys 2019 (decaying H).

        Examples
        --------
        >>> settings = Settings(local_steps=8, local_growth=0.5)
        >>> [settings.steps(round_) for round_ in (1, 2, 3, 4, 5)]
        [8, 4, 2, 1, 1]
        """
        if self.local_growth == 1.0:
            return self.local_steps
        with np.errstate(all='ignore'):  # the power may overflow
            steps = self.local_steps * np.float64(self.local_growth) ** (round_ - 1)
        return max(1, round(min(MAX_LOCAL_STEPS, steps)))


DEFAULTS = Settings()
COMPRESSION_TIMES = ('encode_time', 'decode_time')
BUCKET_OPTIONS = ('buckets', 'bucket_cap_mb')

NEEDS: dict[str, tuple[str, ...]] = {
    'aggregation': ('aggregate', 'all_reduce', 'mix'),
    'weighted': ('aggregate',),
    'sparse_average': ('aggregate', 'all_reduce'),
    'worker_momentum': ('contribution', 'gradient', 'train'),
    'server_optimizer': ('apply',),
    'clip_grad_norm': ('apply',),
    **dict.fromkeys(
        ('compression', 'start_compression_iter', *COMPRESSION_TIMES),
        ('send', 'ask', 'all_reduce', 'all_gather', 'broadcast'),
    ),
    'compression_down': ('servers',),
    'timeout': ('collect', 'ask', 'all_reduce', 'all_gather', 'reduce_scatter', 'broadcast'),
    **dict.fromkeys(('local_steps', 'local_growth'), ('contribution', 'train')),
    **dict.fromkeys(('algorithm', 'exchange'), ('all_reduce',)),
    **dict.fromkeys(BUCKET_OPTIONS, ('all_reduce', 'server_policy')),
    **dict.fromkeys(('shards', 'replicas', 'failover'), ('sharded',)),
    **dict.fromkeys(('overlay', 'redraw_every', 'start', 'measured_peers'), ('neighbors',)),
}
"""Maps each shared option to the `Node` calls that use it. Any one of them is sufficient.

`servers` stands for having a server program, and `sharded` and `server_policy` for declaring these
properties.
"""

RESERVED = frozenset(
    [
        'aggregation',
        'weighted',
        'worker_momentum',
        'server_optimizer',
        'compression',
        'compression_down',
        'local_steps',
        'local_growth',
        'algorithm',
        'buckets',
        'exchange',
        'shards',
        'replicas',
        'failover',
        'overlay',
        'redraw_every',
        'start',
        'measured_peers',
    ]
)
"""Shared options that checks and reports look up by name, so no algorithm may redefine them."""

SYNONYMS = {
    'aggregation': ('aggregator',),
    'overlay': ('topology',),
    'server_optimizer': ('outer_optimizer',),
}

ANY_AGGREGATION = (
    'Rule that combines the vectors of several nodes. If the algorithm calls node.mix, the '
    'rule applies to that call, and by default models are mixed with the weights of the '
    'graph. Otherwise it applies to node.aggregate and node.all_reduce, and the default is '
    'the mean.'
)


def common_options(
    calls: Calls | None, own: Collection[str], properties: TrainingProperties
) -> dict[str, inspect.Parameter]:
    """Return the shared options that an algorithm accepts, keyed by `Settings` field name.

    An algorithm that declares its *calls* gets the options that apply to those calls. Any other
    algorithm gets all options. The algorithm-specific options in *own* take precedence over shared
    options whose names are not reserved.
    """
    if reserved := RESERVED.intersection(own):
        raise TypeError(
            f'The option name `{min(reserved)}` is reserved for an option that all algorithms '
            'share. Rename your option.'
        )
    omitted = {*own, *properties.without}
    if 'compression' in properties.without:
        omitted.update(('start_compression_iter', *COMPRESSION_TIMES))
    if properties.steps_option:
        omitted |= {'local_steps', 'local_growth'}
    declared = None if calls is None else set[str]().union(*calls.values())
    if calls is not None and declared is not None:
        declared |= {'servers'} if 'server' in calls else set()
        declared |= {'sharded'} if properties.sharded else set()
        declared |= {'server_policy'} if properties.server_policy else set()
        if not applies_aggregated_gradients(calls):
            omitted.add('clip_grad_norm')
        if 'contribution' not in declared:  # buckets need its backward pass
            omitted.update(BUCKET_OPTIONS)
        omitted.update(name for name, needs in NEEDS.items() if declared.isdisjoint(needs))
    parameters = inspect.signature(Settings, eval_str=True).parameters
    return {
        name: _adapt_option(parameter, declared, properties)
        for name, parameter in parameters.items()
        if name in NEEDS and name not in omitted
    }


def applies_aggregated_gradients(calls: Calls) -> bool:
    """Return whether an algorithm with these declared calls can apply an aggregate of gradients."""
    declared = set[str]().union(*calls.values())
    computes = not declared.isdisjoint({'gradient', 'contribution'})
    aggregates = not declared.isdisjoint({'aggregate', 'all_reduce'})
    return computes and aggregates and 'apply' in declared


def _adapt_option(
    parameter: inspect.Parameter, declared: Collection[str] | None, properties: TrainingProperties
) -> inspect.Parameter:
    """Adapt the name, type and default of a shared option to a specific algorithm."""
    name = parameter.name
    default = getattr(DEFAULTS, name)
    annotation: Any = parameter.annotation
    # The gossip aggregations include every aggregation rule.
    if name == 'aggregation' and declared is None:
        default = None
        annotation = Annotated[Choice, MIXES] | None
    elif name == 'aggregation' and declared is not None and 'mix' in declared:
        default = WEIGHTED
        annotation = Annotated[Choice, MIXES]
    if name in properties.defaults:
        default = properties.defaults[name]
        alternatives = get_args(annotation)
        if default is None:  # the algorithm decides what to do without a value
            annotation = annotation | None
        elif type(None) in alternatives:  # so that null in a scenario means this default
            annotation = alternatives[0]
        if name == 'aggregation' and MIXES in get_args(annotation):
            default = default if default.catalogue is MIXES else MIXES.read(default.plain())
    standard = properties.option_names.get(name, name)
    synonyms = [synonym for synonym in SYNONYMS.get(name, ()) if synonym != standard]
    if standard != name:
        synonyms.append(name)
    if synonyms:
        annotation = Annotated[annotation, Alias(*synonyms)]
    return parameter.replace(name=standard, default=default, annotation=annotation)


def shared_option(training: Choice, name: str) -> Any:
    """Return a shared option, or None if the algorithm lacks it or has its own of that name."""
    return None if name in getattr(training.function, 'own', ()) else training.options.get(name)


def rule_of(aggregation: Choice | None) -> Choice:
    """Resolve the `aggregation` option to the rule for `Node.aggregate` and `Node.all_reduce`.

    The mean is returned if *aggregation* is None or applies only to gossip.
    """
    if aggregation is None:
        return MEAN
    if aggregation.catalogue is not MIXES:
        return aggregation
    if aggregation.properties.rule_is_general:
        return aggregation.properties.rule(**aggregation.options)  # type: ignore[no-any-return]
    return MEAN


def is_cast(compression: Sequence[Choice]) -> bool:
    """Return whether *compression* at most converts each value to another floating-point type."""
    return not compression or isinstance(compose_stages(compression, shapes=[(1, 1)]).form, Cast)


def is_set(name: str, value: Any) -> bool:
    """Return whether a shared option differs from its default in `Settings`."""
    return (value or None) not in (getattr(DEFAULTS, name) or None, WEIGHTED)


def document_options(doc: str, options: Mapping[str, inspect.Parameter]) -> str:
    """Append the descriptions of shared options to an algorithm's docstring."""
    descriptions = dict(read_doc(Settings).parameters)
    if 'aggregation' in options and options['aggregation'].default is None:
        descriptions['aggregation'] = ANY_AGGREGATION
    lines = [
        f'{option.name} : option\n    {descriptions[name]}' for name, option in options.items()
    ]
    return '\n'.join([inspect.cleandoc(doc), '', 'Other Parameters', '-' * 16, *lines])


def client_count(value: float, clients: int) -> int:
    """Convert a count or a fraction to a number of clients, at least 1.

    Examples
    --------
    >>> client_count(10, 200), client_count(0.1, 200), client_count(0.001, 200)
    (10, 20, 1)
    """
    return value if isinstance(value, int) else max(1, round(value * clients))
