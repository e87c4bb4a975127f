"""Warn if a run meets a limitation of the simulator that changes its results."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from math import isfinite

from bosphorus.simulator.assembly.predictions import memory_requirements
from bosphorus.simulator.assembly.setup import LearningSetup, RunSetup
from bosphorus.simulator.assembly.speeds import presets_of_decoder
from bosphorus.simulator.cluster.devices.presets import DEFAULT_STACK, depends_on_stack
from bosphorus.simulator.compression import Compressor, Factors, compose_stages, is_sparse
from bosphorus.simulator.compression.coded import Code
from bosphorus.simulator.compression.masks import SharedMask
from bosphorus.simulator.compression.shaped import ShapedCode
from bosphorus.simulator.diagnostics.messages import Diagnostic
from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.keys.schema import Learning, Scenario
from bosphorus.simulator.learning.models.gradient_cost import PASSES_PER_GRADIENT
from bosphorus.simulator.learning.torch_backend.detection import is_torch_model
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training import RunInfo
from bosphorus.simulator.training.basics.footprint.scale import HUGE_DIMENSION
from bosphorus.simulator.training.basics.options import MAX_LOCAL_STEPS, Settings

LOW_RANK_GAP = 10.0
"""Factor between the proxy's and the large model's compression ratios that is worth a warning."""

WEAK_COMPRESSION = 0.25
"""Fraction of its values above which the proxy counts as hardly compressed."""

MEMORY_MARGIN = 4.0
"""An incomplete memory estimate is trusted if the device holds this many times as much."""

ADAM_MOMENTS = 2
MAX_SIZE_ERROR = 0.1  # of a packet


def preset_assumptions(scenario: Scenario, info: RunInfo) -> Iterator[str]:
    """Yield a warning if the run's compute times rest on an assumption that the user can remove."""
    device = scenario.cluster.device
    uses_stack = scenario.parallelism is not None or device.preset in presets_of_decoder(scenario)
    if info.devices is None or not uses_stack:
        return
    if device.preset and device.stack is None and depends_on_stack(device.preset):
        yield Diagnostic(
            f'The software stack {DEFAULT_STACK} is assumed, and others can be much slower. Name '
            f'yours, as in `device: {{preset: {device.preset}, stack: {DEFAULT_STACK}}}`.',
            'assumed_value',
        )


def warn_of_limitations(setup: RunSetup, info: RunInfo) -> None:
    """Warn about each limitation that the run is known to meet before it starts."""
    scenario, section = setup.scenario, setup.scenario.learning
    if section is None or setup.learning is None:
        return
    for message in (
        *_partial_size(info),
        *preset_assumptions(scenario, info),
        *_incomplete_memory(scenario, info),
        *_compression(scenario, setup.learning, info),
        *_unattacked_statistics(scenario, setup.learning),
        *_frozen_parameters(scenario, setup.learning, info),
        *_optimizer_of_plan(scenario, info),
        *_capped_steps(scenario),
        *_partition(scenario.training, section, setup.learning),
        *_targets_without_test_split(scenario, setup.learning),
    ):
        warn(message)


def _partial_size(info: RunInfo) -> Iterator[str]:
    large = info.scale.large
    if large is None:
        return
    measured = info.devices.measured if info.devices else None
    if large.flops is None and (measured is None or not measured[info.hosts].all()):
        yield Diagnostic(
            '`learning.simulate_as` has no `flops`, so compute times are those of the small '
            'trained model. Add `flops`, the forward FLOPs per sample.',
            'approximate_costs',
        )
    if large.parameters is None:
        yield Diagnostic(
            '`learning.simulate_as` has no `parameters`, so traffic and memory are those of the '
            'small trained model. Add `parameters`.',
            'approximate_costs',
        )


def _incomplete_memory(scenario: Scenario, info: RunInfo) -> Iterator[str]:
    """Yield a warning if a device may be too small although the memory estimate fits it."""
    training, large = scenario.training, info.scale.large
    omissions = []
    if large is not None and not large.layers and not training.properties.splits_model:
        omissions.append(
            'activations, because `learning.simulate_as` specifies only a size. Specify a known '
            'model or an architecture'
        )
    if training.properties.accepts_all_options:
        omissions.append(
            f'received vectors, because {training.name} does not declare its calls. Declare them '
            'with `@algorithm(uses=...)`'
        )
    if not omissions or info.devices is None or not isfinite(info.devices.memory.min()):
        return
    if any(
        MEMORY_MARGIN * holding.total > info.devices.memory[device]
        for holding in memory_requirements(scenario, info)
        for device in holding.devices
    ):
        for omission in omissions:
            yield Diagnostic(
                f'The run may not fit in device memory: the estimate omits {omission}.',
                'approximate_costs',
            )


def _compression(scenario: Scenario, learning: LearningSetup, info: RunInfo) -> Iterator[str]:
    training, dimension = scenario.training, learning.model.dimension
    for key in ('compression', 'compression_down'):
        if stages := training.options.get(key):
            compressor = info.scale.compressor(stages, learning.model, info.workers)
            yield from _flat_chunks(key, stages, info)
            yield from _unknown_shapes(key, compressor, info)
            if scenario.timing_only:
                is_merged = training.options.get('exchange') == 'merge'
                yield from _arbitrary_sizes(key, compressor, dimension, is_merged=is_merged)
            else:
                yield from _compressor(key, compressor, dimension, info)


def _flat_chunks(key: str, stages: Sequence[Choice], info: RunInfo) -> Iterator[str]:
    """Yield a warning if the simulated model's own arrays would give packets of another size."""
    large = info.scale.large
    if large is None or not large.layers or not any(s.options.get('per_array') for s in stages):
        return
    parameters = sum(layer.parameters for layer in large.layers)
    flat, per_array = (
        compose_stages(stages, shapes=large.shapes, is_proxy=is_proxy).size(parameters)
        for is_proxy in (True, False)
    )
    if flat and per_array and abs(flat / per_array - 1) > MAX_SIZE_ERROR:
        yield Diagnostic(
            f'With `simulate_as`, `{key}` cuts the flat vector into chunks. Cutting each array by '
            f'itself would send {per_array / flat:.2f} times as much. Scale the traffic by that '
            'factor, or set `per_array: false`.',
            'approximate_costs',
        )


def _unknown_shapes(key: str, compressor: Compressor, info: RunInfo) -> Iterator[str]:
    """Yield a warning if a declared size depends on shapes that the simulated model lacks."""
    large, form = info.scale.large, compressor.form
    if large is None or large.layers or not large.parameters or not isinstance(form, ShapedCode):
        return
    if compressor.size(large.parameters) is not None:
        yield Diagnostic(
            f'`{key}` takes `shapes`, but `learning.simulate_as` gives only a size, so its traffic '
            'is that of one flat tensor. Simulate a model with layers, such as `gpt2`.',
            'approximate_costs',
        )


def _arbitrary_sizes(
    key: str, compressor: Compressor, dimension: int, *, is_merged: bool
) -> Iterator[str]:
    """Yield a warning if the message sizes of a timing-only run depend on its placeholder model."""
    remedy = 'Add `learning.data` and `learning.model`'
    selects = is_sparse(compressor.form)
    is_fixed_count = compressor.kept(HUGE_DIMENSION, 0) == compressor.kept(2 * HUGE_DIMENSION, 0)
    has_known_overlap = compressor.promises.unbiased or isinstance(compressor.form, SharedMask)
    if compressor.size(dimension) is None:
        cause = 'depend on the values of the updates'
        if isinstance(compressor.form, Code | ShapedCode):
            remedy += ', or declare a fixed size with `coded(..., size=lambda d: ...)`'
    elif selects and is_fixed_count:
        cause, remedy = 'depend on the size of the trained model', 'Use `fraction` instead of `k`'
    elif selects and is_merged and not has_known_overlap:
        cause = "depend on how far the workers' selections overlap"
    else:
        return
    yield Diagnostic(
        f'The message sizes of `{key}` {cause}, but a timing-only run sends random placeholders, '
        f'so its traffic and communication times are arbitrary. {remedy}.',
        'approximate_costs',
    )


def _compressor(key: str, compressor: Compressor, dimension: int, info: RunInfo) -> Iterator[str]:
    form, large = compressor.form, info.scale.large
    is_low_rank = isinstance(form, Factors)
    late = 10**9  # a step after any warmup
    is_fixed_count = compressor.kept(HUGE_DIMENSION, late) != HUGE_DIMENSION  # not `fraction: 1`
    keeps_all = (compressor.kept(dimension, late) or 0) >= dimension
    if keeps_all and (is_low_rank or (is_sparse(form) and is_fixed_count)):
        option = 'rank' if is_low_rank else 'k'
        yield Diagnostic(
            f'`{key}` keeps all {dimension:,} values of the trained model, so training sees no '
            f'error from selecting them. Reduce `{option}`, or train a larger model.',
            'ineffective_compression',
        )
    elif isinstance(form, Factors) and large is not None and large.parameters and large.layers:
        small = form.kept / dimension
        simulated = info.scale.factors(form).kept / large.parameters
        if small > max(WEAK_COMPRESSION, LOW_RANK_GAP * simulated):
            yield Diagnostic(
                f'`{key}` keeps {simulated:.2%} of the values of the simulated model, but '
                f'{small:.0%} of those of the trained model, so the loss understates the cost of '
                'this rank. Train a model with wider layers.',
                'ineffective_compression',
            )


def _unattacked_statistics(scenario: Scenario, learning: LearningSetup) -> Iterator[str]:
    """Yield a warning if attackers send honest running statistics with their attack vectors."""
    parties = [nodes for _, nodes in scenario.adversary or () if nodes]
    attacks = [
        attack
        for nodes in parties
        if nodes.count != 0 and nodes.fraction != 0
        for attack in nodes.attacks
    ]
    names = [attack.name for attack in attacks if attack.properties.acts_on == 'values']
    training = scenario.training
    is_local = 'normalization' in training.properties.local_layers(**training.options)
    if names and learning.model.statistics.size and not is_local:
        yield Diagnostic(
            f'The attack {names[0]} does not alter the running statistics of batch normalization, '
            'so the run understates what the adversary could do. To attack everything that is '
            'sent, use a model without batch normalization.',
            'assumption_violated',
        )


def _frozen_parameters(scenario: Scenario, learning: LearningSetup, info: RunInfo) -> Iterator[str]:
    """Yield a warning if a model with frozen parameters is charged for whole gradients."""
    model, large = learning.model, info.scale.large
    if not is_torch_model(model) or model.gradient_passes >= PASSES_PER_GRADIENT:
        return
    if large is None or large.gradient_passes < PASSES_PER_GRADIENT:
        return
    if scenario.parallelism is None or not scenario.parallelism.lora:
        yield Diagnostic(
            'The trained model has frozen parameters, but the model of `learning.simulate_as` is '
            'charged as if all were trained, so its compute time, traffic and memory are too '
            'high. To simulate the costs of adapters, set `lora`.',
            'approximate_costs',
        )


def _optimizer_of_plan(scenario: Scenario, info: RunInfo) -> Iterator[str]:
    """Yield a warning if a parallel plan is timed with another optimizer than the one in use."""
    if scenario.parallelism is None or scenario.timing_only or info.optimizer is None:
        return
    if info.moments != ADAM_MOMENTS:
        yield Diagnostic(
            'With `parallelism`, the optimizer step takes as long as that of Adam, which keeps '
            f'{ADAM_MOMENTS} values per parameter, but {info.optimizer.name} keeps {info.moments}. '
            'To train with the optimizer that is timed, use `adam` or `adamw`.',
            'approximate_costs',
        )


def _capped_steps(scenario: Scenario) -> Iterator[str]:
    training, rounds = scenario.training, scenario.stop.rounds
    growth = training.options.get('local_growth', 1.0)
    first = training.options.get(training.properties.steps_option or 'local_steps')
    if growth <= 1 or not first or not rounds:
        return
    if Settings(local_steps=first, local_growth=growth).steps(rounds) == MAX_LOCAL_STEPS:
        yield Diagnostic(
            f'`local_growth: {growth:g}` reaches the limit of {MAX_LOCAL_STEPS:,} local steps per '
            f'round within {rounds:,} rounds, and the steps then stop growing. Reduce '
            '`local_growth` or `stop.rounds`.',
            'limit_reached',
        )


def _targets_without_test_split(scenario: Scenario, learning: LearningSetup) -> Iterator[str]:
    """Warn that a target for a test score is checked on the training set."""
    targets = {
        'stop.accuracy': scenario.stop.accuracy,
        'stop.loss': scenario.stop.loss,
        'evaluate.target': scenario.evaluate.target,
        'evaluate.target_loss': scenario.evaluate.target_loss,
    }
    # A mapping in `evaluate.target` names another metric.
    keys = [key for key, target in targets.items() if isinstance(target, int | float)]
    if keys and learning.data.tests_on_train:
        yield Diagnostic(
            f'The data has no test split, so `{keys[0]}` is checked on the training set. Remove '
            '`test_split: false`, or use a training metric instead, as in `stop.metric: '
            '{objective: 0.3}` with `evaluate.also: [objective]`.',
            'assumption_violated',
        )


def _partition(training: Choice, section: Learning, learning: LearningSetup) -> Iterator[str]:
    partition, properties = section.partition, training.properties
    is_default = partition == type(section).model_fields['partition'].default
    is_shared = all(len(shard) == len(learning.data.train.inputs) for shard in learning.shards)
    if properties.timeless and not is_default and not is_shared:
        yield Diagnostic(
            f'{training.name} compares with bounds that assume identically distributed '
            f'gradients, but with {partition.name} its measurements include the differences '
            "between the workers' data. Use `partition: shared`.",
            'assumption_violated',
        )
