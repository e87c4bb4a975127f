"""Registries of collectives and compressors."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Literal

from bosphorus.simulator.aliases import Alias
from bosphorus.simulator.registry.formula import Formula
from bosphorus.simulator.signatures import Catalogue, Properties
from bosphorus.simulator.signatures.properties import not_inherited

if TYPE_CHECKING:
    from bosphorus.simulator.collectives.prediction import Prediction
    from bosphorus.simulator.collectives.verified import Postcondition


ExchangeKind = Literal['gather', 'merge', 'scatter']


@dataclass(frozen=True, kw_only=True)
class CollectiveProperties(Properties):
    """Properties that a collective can declare.

    Attributes
    ----------
    predict : callable, optional
        ``(ranks, n, alpha, beta, gamma, **options) -> Prediction``: the closed form, see
        `bosphorus.simulator.collectives.prediction`.
    postcondition : str
        The result that each rank must end up with; see `bosphorus.plugin.verify`.
    supports_ranks : callable, optional
        ``(count, **options) -> bool``: whether it works for this number of ranks. Other counts are
        rejected in a run, and skipped by `bosphorus check`. By default it must work for all.
    time_formula : Formula, optional
        The duration of one call if the ranks' network ports are the only bottleneck.
    bytes_formula : Formula, optional
        The bytes that all ranks send in one call. By default, the common formulas are tried.
    balanced : bool
        Whether all ranks send the same number of bytes.
    simulated_as_flows : bool
        Whether it returns the schedule of `auto`, which is timed as a few calibrated flows per rank
        instead of message by message.
    ambiguity : str
        A warning for the `collective` workload, if the name suggests another operation.
    all_gather : str
        The `algorithm` of the `all_gather` that has the pattern of this all-reduce and takes its
        options. It runs if vectors cannot be summed in transit.
    sums_slices : bool
        Whether each rank receives one slice of every input directly, as `exchange: scatter` needs.
    levels : callable, optional
        ``(ranks, **options) -> Levels``, if it sums within groups and then among their leaders.
        Compression then applies only among the leaders.
    """

    predict: Callable[..., Prediction] | None = None
    postcondition: Postcondition = 'all_reduce'
    supports_ranks: Callable[..., bool] | None = None
    time_formula: Formula | None = None
    bytes_formula: Formula | None = None
    balanced: bool = False
    simulated_as_flows: bool = not_inherited(default=False)
    ambiguity: str = not_inherited(default='')
    all_gather: str = not_inherited(default='')
    sums_slices: bool = not_inherited(default=False)
    levels: Callable[..., Any] | None = not_inherited(default=None)  # noqa: RUF009 - a field


_ALL_REDUCES = {
    'all_to_all': 'bosphorus.simulator.collectives.shifts:all_to_all',
    'master_worker': 'bosphorus.simulator.collectives.central:master_worker',
    'tree': 'bosphorus.simulator.collectives.single_tree:tree',
    'round_robin': 'bosphorus.simulator.collectives.shifts:round_robin',
    'direct': 'bosphorus.simulator.collectives.shifts:direct',
    'butterfly': 'bosphorus.simulator.collectives.recursive:butterfly',
    'halving_doubling': 'bosphorus.simulator.collectives.recursive:halving_doubling',
    'ring': 'bosphorus.simulator.collectives.rings:ring',
    'double_binary_tree': 'bosphorus.simulator.collectives.double_tree:double_binary_tree',
    'hierarchical': 'bosphorus.simulator.collectives.hierarchy:hierarchical',
    'torus_2d': 'bosphorus.simulator.collectives.torus:torus_2d',
    'auto': 'bosphorus.simulator.collectives.auto:auto',
}

ALL_REDUCES = Catalogue(
    'all-reduce',
    _ALL_REDUCES,
    CollectiveProperties,
    returns='bosphorus.simulator.collectives.verified:an_all_reduce',
)
"""The all-reduce algorithms, which are the collectives that training can use."""

COLLECTIVES = Catalogue(
    'collective',
    {
        **_ALL_REDUCES,
        'reduce': 'bosphorus.simulator.collectives.single_tree:reduce',
        'broadcast': 'bosphorus.simulator.collectives.single_tree:broadcast',
        'reduce_scatter': 'bosphorus.simulator.collectives.scattered:reduce_scatter',
        'all_gather': 'bosphorus.simulator.collectives.scattered:all_gather',
        'alltoall': 'bosphorus.simulator.collectives.personalized:alltoall',
        'all_to_all_reduce': 'bosphorus.simulator.collectives.shifts:all_to_all_reduce',
    },
    CollectiveProperties,
    returns='bosphorus.simulator.collectives.schedule:Schedule',
)
"""``(ranks, **options) -> Schedule``."""


@dataclass(frozen=True, kw_only=True)
class CompressorProperties(Properties):
    """Properties that a compressor can declare.

    Attributes
    ----------
    stage : {'selection', 'code', 'wrapper'}
        Whether it selects entries, quantizes values, or wraps the others (error feedback).
    unfit : callable
        ``(**options)``: the reason and the suggested fix if it cannot be combined with error
        feedback, for example because its error can exceed the vector's norm; otherwise ''.
    exchange : {'gather', 'merge', 'scatter'}
        How its paper combines compressed vectors in an all-reduce; the default for `exchange`.
    exchange_with_feedback : {'gather', 'merge', 'scatter'}, optional
        The default when error feedback follows it, if that differs.
    merge_option : str
        The name of a Boolean option that makes `merge` the default, such as that of a shared mask.
    keeps_residual : bool
        Whether it is error feedback: it keeps one residual per vector, multiplied by its option
        `decay` if it has one. It is left out where nodes send differences, which already contain
        the residual.
    sends_increments : bool
        Whether its packets are increments of an estimate that each receiver keeps, as in EF21. A
        receiver then needs every packet, and packets cannot be summed in transit.
    applies_momentum : bool
        Whether it applies its option `momentum`. A run warns if an optimizer applies it again.
        Workers add the weight decay of SGD to their gradients before such a compressor.
    needs_whole_layers : bool
        Whether it compresses weight matrices, and so cannot work on shards or fragments.
    repeats_packets : callable
        ``(**options) -> bool``: whether it has no warm-up or other schedule for the size of its
        packets. A long timing-only run may then skip equal rounds.
    biased : bool
        Whether it distorts each worker's update in its own way, so that without error feedback
        training on non-IID data settles away from the optimum. A run warns if weight decay, added
        after compression, has that effect on any data.
    encode_passes, decode_passes : float
        Its cost on a GPU: the passes over memory, of 4 bytes per entry, to encode a vector and to
        decode one. The defaults were measured for a quantizer that is written in PyTorch.
    launch_seconds : float
        For a low-rank method, the fixed time on a GPU per matrix and unit of rank.
    """

    stage: Literal['selection', 'code', 'wrapper'] = 'code'
    unfit: Callable[..., str] = lambda **_: ''
    exchange: ExchangeKind = 'gather'
    exchange_with_feedback: ExchangeKind | None = None
    merge_option: str = ''
    keeps_residual: bool = False
    sends_increments: bool = False
    applies_momentum: bool = False
    needs_whole_layers: bool = False
    repeats_packets: Callable[..., bool] = not_inherited(default=lambda **_: False)  # noqa: RUF009 - a field
    biased: bool = False
    encode_passes: float = 32.0
    decode_passes: float = 3.0
    launch_seconds: float = 0.0


COMPRESSORS = Catalogue(
    'compressor',
    {
        'identity': 'bosphorus.simulator.compression.floats:identity',
        'float16': ('bosphorus.simulator.compression.floats:float16', Alias('fp16')),
        'bfloat16': ('bosphorus.simulator.compression.floats:bfloat16', Alias('bf16')),
        'float4': 'bosphorus.simulator.compression.codebook:float4',
        'two_bit': 'bosphorus.simulator.compression.codebook:two_bit',
        'int8': 'bosphorus.simulator.compression.quantizers:int8',
        'qsgd': 'bosphorus.simulator.compression.quantizers:qsgd',
        'terngrad': 'bosphorus.simulator.compression.quantizers:terngrad',
        'sign': 'bosphorus.simulator.compression.signs:sign',
        'top_k': ('bosphorus.simulator.compression.selection:top_k', Alias('topk')),
        'random_k': 'bosphorus.simulator.compression.selection:random_k',
        'threshold': 'bosphorus.simulator.compression.selection:threshold',
        'dgc': 'bosphorus.simulator.compression.dgc:dgc',
        'dct': 'bosphorus.simulator.compression.frequencies:dct',
        'powersgd': ('bosphorus.simulator.compression.low_rank:powersgd', Alias('low_rank')),
        'error_feedback': 'bosphorus.simulator.compression.feedback:error_feedback',
        'ef21': 'bosphorus.simulator.compression.feedback:ef21',
    },
    CompressorProperties,
    returns='bosphorus.simulator.compression.compressor:Compressor',
)
"""``(**options) -> Compressor``; it may also take the context `inner`, `shapes` or `workers`."""
