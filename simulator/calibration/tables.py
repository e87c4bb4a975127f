"""Parsers for tables of training run measurements and collective benchmarks."""

from __future__ import annotations

import math
import re
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from bosphorus.simulator.calibration.measurements import CollectiveRow, TrainingRow
from bosphorus.simulator.cluster.devices.presets import (
    GPUS,
    INTRA_NODE_BANDWIDTH,
    STACKS,
    domain_gpus,
    preset_name,
)
from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.diagnostics.notices import preview, warn
from bosphorus.simulator.files import (
    Table,
    column_key,
    is_missing,
    number_of,
    read_table,
    read_text,
)
from bosphorus.simulator.learning.profiles.architecture import Architecture, LatentAttention
from bosphorus.simulator.training.basics.gpus.plan import ParallelPlan
from bosphorus.simulator.training.plans.validity import plan_errors, precision_errors

MAX_GPUS = 131_072
MAX_ROWS = 10_000
MAX_LAYERS = 10_000
GIB = 2.0**30

_TRAINING: dict[str, tuple[str, ...]] = {
    'network_gbps_per_node': (),
    'num_layers': ('num_hidden_layers',),
    'hidden_size': (),
    'num_heads': ('num_attention_heads',),
    'vocab_size': (),
    'seq_length': ('seq_len', 'sequence_length'),
    'global_batch_size': ('gbs',),
}
_TRAINING_OPTIONAL = (
    *('device', 'gpus', 'gpus_per_node', 'num_kv_heads', 'ffn_size', 'gated', 'tied_embeddings'),
    *('micro_batch_size', 'micro_batches', 'tp', 'pp', 'dp', 'tensor', 'pipeline', 'data'),
    *('virtual_stages', 'schedule', 'zero', 'recompute', 'sequence_parallel', 'flash_attention'),
    *('step_seconds', 'reserved_gib', 'out_of_memory', 'stack', 'nvlink_domain', 'precision'),
    *('cp', 'ep', 'context', 'expert', 'expert_tp', 'tp_overlap', 'shard_group', 'lora'),
    *('head_dim', 'experts', 'top_k', 'expert_ffn_size', 'shared_experts', 'dense_layers'),
    *('q_lora_rank', 'kv_lora_rank', 'rope_head_dim', 'window', 'window_layers', 'mtp_layers'),
    *('model', 'release', 'reported_tflops', 'note'),  # comments, which are not used
)
_PRECISIONS = {
    **dict.fromkeys(('bf16', 'fp16'), 'bf16'),
    **dict.fromkeys(('fp8', 'mxfp8'), 'fp8'),
    **dict.fromkeys(('fp4', 'nvfp4', 'mxfp4'), 'fp4'),
}
# Other limits depend on the framework.
_CHECKED_KEYS = ('global_batch_size', 'virtual_stages', 'expert', 'expert_tensor', 'precision')
_COLLECTIVE: dict[str, tuple[str, ...]] = {'gpus': (), 'gpus_per_node': (), 'bytes': ()}
_COLLECTIVE_OPTIONAL = ('operation', 'system', 'device', 'time_us', 'busbw_gb_s')
_COMMENT = re.compile(r'^"?#[^\r\n]*', re.MULTILINE)
_FLAGS = dict.fromkeys(('1', 'true', 'yes'), True) | dict.fromkeys(('0', 'false', 'no'), False)


class Overrides(NamedTuple):
    """Command-line settings that override the cluster description in a measurement file.

    Bandwidths are in bytes per second per GPU.
    """

    device: str | None = None
    gpus: int | None = None
    gpus_per_node: int | None = None
    intra_node_bandwidth: float | None = None
    network_bandwidth: float | None = None
    stack: str | None = None


def read_rows(path: str, overrides: Overrides) -> Sequence[TrainingRow] | Sequence[CollectiveRow]:
    """Read a table of training runs or collective calls.

    A table with a `bytes` column is read as collective calls. A missing column or an invalid cell
    raises a `DataError`.
    """
    raw = _COMMENT.sub('', read_text(path, DataError)).encode()
    table = read_table(path, DataError, raw=raw, header=True, expected=(*_TRAINING, *_COLLECTIVE))
    if not 0 < len(table) <= MAX_ROWS:
        raise DataError(f'{path}: Expected 1 to {MAX_ROWS:,} rows, found {len(table):,}.')
    if table.find('bytes') is not None and table.find('hidden_size') is None:
        rows = _cells(table, _COLLECTIVE, _COLLECTIVE_OPTIONAL)
        return [_collective_row(cells) for cells in rows]
    required = dict(_TRAINING)
    if overrides.network_bandwidth:
        del required['network_gbps_per_node']
    rows = _cells(table, required, (*_TRAINING_OPTIONAL, 'network_gbps_per_node'))
    return [_training_row(cells, overrides) for cells in rows]


class _RowParser:
    """A table row that reports parse errors with their file, line and column."""

    def __init__(self, table: Table, line: int, cells: Mapping[str, str]):
        self._table, self._line, self._cells = table, line, cells

    def error(self, message: str) -> DataError:
        return DataError(f'{self._table.path}:{self._line}: {message}')

    def text(self, column: str) -> str:
        return self._cells.get(column, '')

    def measured(self, column: str, unit: float = 1.0) -> float | None:
        """Parse *column* as a positive number and scale it by *unit*, or return None if empty."""
        if is_missing(self.text(column)):
            return None
        if not 0 < (value := self._number(column)) < 1e15:
            raise self.error(
                f'`{column}` must be a positive number, found {self.text(column)!r:.40}.'
            )
        return value * unit

    def count(self, column: str, default: int | None = None, maximum: int = 10**8) -> int:
        if default is not None and not self.text(column):
            return default
        value = self._number(column)
        if not 1 <= value <= maximum or value != int(value):
            found = self.text(column)
            raise self.error(
                f'`{column}` must be an integer from 1 to {maximum:,}, found {found!r:.40}.'
            )
        return int(value)

    def optional_count(self, column: str, maximum: int = 10**8) -> int:
        """Parse a count for which 0 or an empty cell means that the feature is absent."""
        return 0 if self._number(column) == 0 else self.count(column, 0, maximum)

    def one_of(self, column: str, values: Mapping[str, Any], default: Any) -> Any:
        text = self.text(column).lower()
        if not text:
            return default
        text = text if math.isnan(number := self._number(column)) else f'{number:g}'
        if text not in values:
            raise self.error(f'`{column}` must be one of {", ".join(values)}, found {text!r:.40}.')
        return values[text]

    def _number(self, column: str) -> float:
        try:
            return number_of(self.text(column), self._table.decimal)
        except ValueError:
            return math.nan


def _cells(
    table: Table, required: Mapping[str, Sequence[str]], optional: Sequence[str]
) -> list[_RowParser]:
    records = table.records(required, optional)
    if unused := [name for name in records[0] if name not in required and name not in optional]:
        warn(f'{table.name}: Ignored the columns {preview(unused)}.', kind='skipped_input')
    return [_RowParser(table, *row) for row in zip(table.lines, records, strict=True)]


def _collective_row(cells: _RowParser) -> CollectiveRow:
    gpus = cells.count('gpus', maximum=MAX_GPUS)
    per_node = min(cells.count('gpus_per_node', maximum=1024), gpus)
    if gpus % per_node:
        raise cells.error(
            f'`gpus` must be a multiple of `gpus_per_node` ({per_node}), found {gpus}.'
        )
    written = cells.text('operation') or 'all_reduce'
    names = {column_key(name): name for name in ('all_reduce', 'all_gather', 'reduce_scatter')}
    return CollectiveRow(
        operation=names.get(column_key(written), written),
        gpus=gpus,
        gpus_per_node=per_node,
        size=cells.count('bytes', maximum=10**15),
        seconds=cells.measured('time_us', 1e-6),
        system=cells.text('system'),
        device=cells.text('device'),
    )


def _training_row(cells: _RowParser, overrides: Overrides) -> TrainingRow:
    written = overrides.device or cells.text('device')
    device = preset_name(written)
    if device is None or device not in GPUS:
        raise cells.error(
            f'`device` must be one of {", ".join(GPUS)}, found {written!r:.40}. Use --device '
            'to select the closest preset.'
        )
    model = _model(cells)
    plan = _plan(cells)
    for key, reason in (*plan_errors(model, plan), *precision_errors(model, plan, GPUS[device])):
        if key in _CHECKED_KEYS:
            raise cells.error(f'{key}: {reason}')
    per_node = overrides.gpus_per_node or cells.count('gpus_per_node', 8, maximum=1024)
    per_gpu = cells.measured('network_gbps_per_node', 1e9 / 8 / per_node)
    if (network := overrides.network_bandwidth or per_gpu) is None:
        raise cells.error(
            '`network_gbps_per_node` is empty. Fill it in or pass --network-bandwidth.'
        )
    if cells.count('shard_group', plan.replicas) != plan.replicas:
        warn(
            'Hybrid sharding is not modeled. Rows whose `shard_group` is below `dp` x `cp` are '
            'sharded over all replicas.',
            kind='approximate_costs',
        )
    domain = cells.count('nvlink_domain', per_node, maximum=1024)
    seconds, memory = cells.measured('step_seconds'), cells.measured('reserved_gib', GIB)
    failed = cells.one_of('out_of_memory', _FLAGS, False if seconds or memory else None)
    return TrainingRow(
        model,
        plan,
        device,
        domain_gpus(domain, plan.gpus) if domain > per_node else domain,
        network,
        overrides.intra_node_bandwidth or INTRA_NODE_BANDWIDTH[device],
        step_seconds=None if failed else seconds,
        memory_bytes=None if failed else memory,
        fits=None if failed is None else not failed,
        stack=overrides.stack or cells.one_of('stack', {name: name for name in STACKS}, ''),
    )


def _model(cells: _RowParser) -> Architecture:
    hidden, heads = cells.count('hidden_size'), cells.count('num_heads')
    if heads > hidden:
        raise cells.error(f'`num_heads` must be at most `hidden_size` ({hidden}), found {heads}.')
    layers, window = cells.count('num_layers', maximum=MAX_LAYERS), cells.optional_count('window')
    latent = LatentAttention(
        *map(cells.optional_count, ('q_lora_rank', 'kv_lora_rank', 'rope_head_dim'))
    )
    if any(latent) and not latent.kv_rank:
        raise cells.error('`q_lora_rank` and `rope_head_dim` require `kv_lora_rank`. Fill it in.')
    model = Architecture(
        num_layers=layers,
        hidden_size=hidden,
        num_heads=heads,
        num_kv_heads=cells.count('num_kv_heads', heads),
        ffn_size=cells.count('ffn_size', 4 * hidden),
        vocab_size=cells.count('vocab_size'),
        seq_length=cells.count('seq_length'),
        gated=cells.one_of('gated', _FLAGS, False),
        tied_embeddings=cells.one_of('tied_embeddings', _FLAGS, False),
        head_dim=cells.count('head_dim', hidden // heads if hidden % heads else 0),
        experts=cells.optional_count('experts'),
        top_k=cells.optional_count('top_k'),
        expert_ffn_size=cells.optional_count('expert_ffn_size'),
        shared_experts=cells.optional_count('shared_experts'),
        dense_layers=cells.optional_count('dense_layers'),
        window=window,
        window_layers=cells.optional_count('window_layers') or (layers if window else 0),
        latent_attention=latent if latent.kv_rank else None,
        mtp_layers=cells.optional_count('mtp_layers', maximum=MAX_LAYERS),
    )
    try:
        model.validate()
    except ValueError as error:
        raise cells.error(str(error)) from None
    return model


def _plan(cells: _RowParser) -> ParallelPlan:
    tensor = cells.count('tp', cells.count('tensor', 1))
    pipeline = cells.count('pp', cells.count('pipeline', 1), maximum=MAX_LAYERS)
    context = cells.count('cp', cells.count('context', 1))
    remaining = max(cells.count('gpus', 1) // (tensor * pipeline * context), 1)
    data = cells.count('dp', cells.count('data', remaining))
    gpus = tensor * pipeline * context * data
    degrees = '`tp` x `pp` x `dp`' + ' x `cp`' * (context > 1)
    if cells.count('gpus', gpus) != gpus:
        raise cells.error(
            f'`gpus` must equal {degrees} = {gpus:,}, found {cells.text("gpus")!r:.40}.'
        )
    if gpus > MAX_GPUS:
        raise cells.error(f'{degrees} must be at most {MAX_GPUS:,}, found {gpus:,}.')
    batch = cells.count('global_batch_size')
    return ParallelPlan(
        tensor=tensor,
        pipeline=pipeline,
        data=data,
        global_batch_size=batch,
        micro_batch_size=_micro_batch_size(cells, batch, data),
        schedule=cells.one_of('schedule', {'1f1b': '1f1b', 'gpipe': 'gpipe'}, '1f1b'),
        virtual_stages=cells.count('virtual_stages', 1, maximum=MAX_LAYERS),
        zero=cells.one_of('zero', {str(level): level for level in range(4)}, 0),
        recompute=cells.one_of('recompute', {k: k for k in ('none', 'selective', 'full')}, 'none'),
        sequence_parallel=cells.one_of('sequence_parallel', _FLAGS, False),
        flash_attention=cells.one_of('flash_attention', _FLAGS, True),
        context=context,
        expert=cells.count('ep', cells.count('expert', 1)),
        expert_tensor=cells.count('expert_tp', 1),
        precision=cells.one_of('precision', _PRECISIONS, 'bf16'),
        tensor_overlap=cells.one_of('tp_overlap', _FLAGS, None),
        lora=cells.one_of('lora', _FLAGS, False),
    )


def _micro_batch_size(cells: _RowParser, batch: int, data: int) -> int:
    """Return the micro-batch size, derived from `micro_batches` if the row specifies it."""
    if not cells.text('micro_batches'):
        return cells.count('micro_batch_size')
    count = cells.count('micro_batches')
    size, leftover = divmod(batch, data * count)
    if leftover:
        raise cells.error(
            '`global_batch_size` must be a multiple of `dp` x `micro_batches` = '
            f'{data * count}, found {batch}.'
        )
    if (written := cells.count('micro_batch_size', size)) != size:
        raise cells.error(
            f'`micro_batches` implies a `micro_batch_size` of {size}, found {written}. Write '
            f'{size}, or leave one of the two cells empty.'
        )
    return size
