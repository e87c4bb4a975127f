"""Fit device profile constants and estimate the prediction error by cross-validation.

The robust least-squares solver is vectorized over cross-validation folds and starting points,
because evaluating hundreds of candidate profiles costs little more than one. A solver that takes
one problem at a time, such as SciPy's, would be about 20 times slower.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Hashable, Mapping, Sequence
from dataclasses import replace
from typing import Any, NamedTuple

import numpy as np

from bosphorus.simulator.calibration.closed_form import estimate_step_seconds
from bosphorus.simulator.calibration.measurements import CollectiveRow, TrainingRow
from bosphorus.simulator.calibration.predict import LINK_LATENCY, Bandwidths, predict_training
from bosphorus.simulator.cluster.devices.link_rates import PCIE_5
from bosphorus.simulator.cluster.devices.profile import DeviceProfile
from bosphorus.simulator.collectives.tuning import (
    SWITCH_REDUCTION_GPUS,
    call_seconds,
    regular_links,
)
from bosphorus.simulator.learning.arrays import Floats, Integers
from bosphorus.simulator.training.basics.gpus.costs import overlaps_tensor
from bosphorus.simulator.training.basics.gpus.gpu_memory import stage_memory

Bounds = Mapping[str, tuple[float, float]]
Residuals = Callable[[DeviceProfile], Floats]
"""A function that maps a profile to its log errors, of shape (rows, candidates).

The constants of the profile are arrays with one element per candidate.
"""

PRIOR_WEIGHT = 0.03  # regularizes constants that the measurements do not determine
OUTLIER_SCALE = 0.05  # larger log errors count linearly
STEP = 1e-4


def with_constants(profile: DeviceProfile, bounds: Bounds, logarithms: Floats) -> DeviceProfile:
    """Return a copy of *profile* in which each fitted constant is an array of candidate values.

    *logarithms* has shape (candidates, constants).
    """
    return replace(profile, **dict(zip(bounds, np.exp(logarithms).T, strict=True)))


def solve(
    residuals: Residuals,
    prior: DeviceProfile,
    bounds: Bounds,
    weights: Floats,
    *,
    starts: int = 1,
    iterations: int = 30,
    initial: Floats | None = None,
) -> Floats:
    """Fit the profile constants by minimizing a soft L1 loss with Levenberg-Marquardt.

    Each row of *weights* defines a separate problem.

    Parameters
    ----------
    weights : float array, shape (problems, rows)
        The weight of each measurement in each problem; 0 holds it out.
    starts : int
        Number of starting points per problem: *initial* or the prior, then random ones around it.

    Returns
    -------
    float array, shape (problems, constants)
        The logarithms of the constants.
    """
    low, high = np.log(list(bounds.values())).T
    center = np.log([np.clip(getattr(prior, name), *bounds[name]) for name in bounds])
    problems, count = len(weights), len(bounds)
    offsets = np.random.default_rng(0).normal(size=(starts, count)) * (high - low) / 6
    offsets[0] = 0.0
    first = np.tile(center, (problems, 1)) if initial is None else initial
    point = np.clip(first[:, None] + offsets, low, high).reshape(-1, count)
    weights = np.repeat(weights, starts, axis=0)

    def linearized(point: Floats) -> tuple[Floats, Floats, Floats]:
        """Return the loss, its gradient and its Gauss-Newton Hessian."""
        probes = point[:, None] - STEP * np.eye(count + 1, count, k=-1)
        values = residuals(with_constants(prior, bounds, probes.reshape(-1, count)))
        values = values.T.reshape(len(point), count + 1, -1)
        errors, jacobian = values[:, 0], (values[:, :1] - values[:, 1:]) / STEP
        softness = np.sqrt(1 + (errors / OUTLIER_SCALE) ** 2)
        loss = OUTLIER_SCALE**2 * (weights * (softness - 1)).sum(axis=1)
        loss += PRIOR_WEIGHT**2 / 2 * ((point - center) ** 2).sum(axis=1)
        weighted = jacobian * (weights / softness)[:, None]
        gradient = np.einsum('pcr,pr->pc', weighted, errors) + PRIOR_WEIGHT**2 * (point - center)
        hessian = np.einsum('pcr,pdr->pcd', weighted, jacobian) + PRIOR_WEIGHT**2 * np.eye(count)
        return loss, gradient, hessian

    loss, gradient, hessian = linearized(point)
    damping = np.full(len(point), 1e-2)
    for _ in range(iterations):
        free = ~(((point <= low) & (gradient > 0)) | ((point >= high) & (gradient < 0)))
        system = hessian * free[:, None] * free[:, :, None] + damping[:, None, None] * np.eye(count)
        step = np.linalg.solve(system, -(gradient * free)[..., None])[..., 0]
        trial = np.clip(point + np.clip(step, -1, 1), low, high)
        new_loss, new_gradient, new_hessian = linearized(trial)
        better = new_loss < loss
        point[better], loss[better] = trial[better], new_loss[better]
        gradient[better], hessian[better] = new_gradient[better], new_hessian[better]
        damping *= np.where(better, 0.3, 6.0)
        if np.abs(step).max() < 1e-3:
            break
    best = loss.reshape(problems, starts).argmin(axis=1)
    solutions: Floats = point.reshape(problems, starts, count)[np.arange(problems), best]
    return solutions


FOLDS = 5
# message sizes in bytes: latency dominates up to the first, bandwidth from the second
SMALL, LARGE = 2**20, 2**28
CAPACITY_MARGIN = 0.02
BANDWIDTH_BOUND = 2**24  # the message size from which a time shows the bandwidth
NEGLIGIBLE = 1e-3  # a change of the log errors that does not justify changing a constant

LINKS: Bounds = {
    'intra_node_efficiency': (0.02, 1.0),
    'network_efficiency': (0.01, 1.0),
    'hop_seconds': (2 * LINK_LATENCY, 1e-2),
}
LATENCIES: Bounds = {
    'hop_seconds': LINKS['hop_seconds'],
    'call_seconds': (4e-6, 1e-3),
    'intra_node_hop_seconds': (1e-7, 1e-4),
    'tree_fill_bytes': (1e3, 1e8),
}
THROUGHPUTS: Bounds = {
    'intra_node_efficiency': LINKS['intra_node_efficiency'],
    'network_efficiency': LINKS['network_efficiency'],
    'tree_efficiency': (0.2, 1.0),
    'switch_reduction_gain': (1.0, 1.75),
    'switch_tree_gain': (1.0, 1.75),
    'intra_node_fill_seconds': (1e-7, 1e-3),
    'ring_step_seconds': (1e-8, 1e-3),
    'tree_fill_seconds': (1e-6, 1e-2),
}
COMPUTE: Bounds = {
    'gemm_efficiency': (0.05, 1.0),
    'gemm_knee': (1.0, 3000.0),
    'attention_efficiency': (0.03, 1.0),
    'softmax_efficiency': (0.03, 1.0),
    'elementwise_bytes': (1.0, 1000.0),
    'launch_seconds': (1e-5, 1e-2),
    'optimizer_bytes': (4.0, 2000.0),
    'gradient_exposed': (0.02, 1.0),
    'sharded_exposed': (0.005, 1.0),
}
# These are fitted only if some run uses the feature.
FEATURES: Bounds = {
    'fp8_speed': (1.0, 2.0),
    'fp4_speed': (1.0, 6.0),
    'tensor_exposed': (0.05, 1.0),
    'context_exposed': (0.05, 1.0),
    'permute_bytes': (2.0, 400.0),
    'routing_seconds': (1e-5, 1e-2),
}
MEMORY: Bounds = {
    'reserved_bytes': (2.0**26, 2.0**34),
    'state_factor': (0.25, 3.0),
    'gradient_factor': (0.5, 4.0),
    'activation_factor': (0.2, 5.0),
    'logits_factor': (0.1, 8.0),
    'gated_copies': (0.05, 10.0),
    'gathered_copies': (0.05, 4.0),
}


class Fit(NamedTuple):
    """A fitted device profile, with the predicted-to-measured ratio of each measurement.

    Attributes
    ----------
    before : float array, shape (rows,)
        Computed with the initial constants.
    held_out : float array, shape (rows,)
        Computed with constants fitted without the row's cross-validation fold.
    """

    profile: DeviceProfile
    before: Floats
    held_out: Floats


def fit_step_times(
    rows: Sequence[TrainingRow], prior: DeviceProfile, *, fixed: Collection[str] = ()
) -> Fit:
    """Fit the compute constants of a device profile to measured step times.

    The link constants are fitted too, except those in *fixed*. A first fit uses the closed-form
    estimate. A second fit corrects each row by the ratio of the simulated to the estimated time, so
    that the constants match the simulator.
    """
    bounds = {**COMPUTE, **_used_features(rows, prior), **LINKS}
    bounds = {name: bound for name, bound in bounds.items() if name not in fixed}
    targets = np.array([row.step_seconds for row in rows], float)

    def residuals(profile: DeviceProfile) -> Floats:
        estimates = np.array([estimate_step_seconds(row, profile) for row in rows])
        errors: Floats = np.log(estimates.reshape(len(rows), -1) / targets[:, None])
        return errors

    folds = _folds_by_model(rows)
    weights = _fold_weights(folds)
    start = replace(prior, ideal_ddp=False) if _determine_ddp_overlap(rows) else prior
    solutions = solve(residuals, start, bounds, weights, starts=3, iterations=20)
    first = _round_profile(start, bounds, solutions[-1])
    for number, row in enumerate(rows):
        simulated = predict_training(row, first).step_seconds
        targets[number] *= estimate_step_seconds(row, first) / simulated
    solutions = solve(residuals, start, bounds, weights, iterations=10, initial=solutions)
    fit, before = _fit(residuals, start, bounds, solutions, folds), residuals(prior)[:, 0]
    if np.abs(before).max() <= NEGLIGIBLE:
        return Fit(prior, np.exp(before), np.exp(before))
    return fit._replace(before=np.exp(before))


def _determine_ddp_overlap(rows: Sequence[TrainingRow]) -> bool:
    """Return whether the `gradient_exposed` of these runs describes their stack's DDP too.

    Without ZeRO, a stack reduces gradients with the same code, however the model is split. ZeRO 1
    can use other code: nanotron then overlaps nothing.
    """
    plans = [row.plan for row in rows if row.plan.replicas > 1 and not row.plan.lora]
    stages = {plan.zero for plan in plans if not plan.is_ddp}
    return 0 in stages or (1 not in stages and any(plan.is_ddp for plan in plans))


def fit_memory(rows: Sequence[TrainingRow], prior: DeviceProfile) -> Fit:
    """Fit a device profile's memory constants to measured peak memory and out-of-memory errors.

    For a row without a measured peak, the returned ratios are relative to the GPU's capacity.
    """
    # Memory is linear in the factors, so substituting unit vectors yields its coefficients.
    unit = replace(prior, **dict[str, Any](zip(MEMORY, np.eye(len(MEMORY)), strict=True)))
    stages = [_stage_components(row, unit) for row in rows]
    capacity = np.array([row.profile(prior).memory for row in rows])
    measured = np.array([row.memory_bytes or np.nan for row in rows])
    targets = np.where(np.isnan(measured), capacity, measured)[:, None]
    sides = np.array([0 if row.memory_bytes else 1 if row.fits else -1 for row in rows])[:, None]

    def log_ratios(profile: DeviceProfile) -> Floats:
        matrix = np.vstack([getattr(profile, name) for name in MEMORY])
        ratios: Floats = np.log([(components @ matrix).max(axis=0) for components in stages])
        return ratios - np.log(targets)

    def residuals(profile: DeviceProfile) -> Floats:
        ratios = log_ratios(profile)
        return np.where(sides == 0, ratios, np.maximum(sides * ratios + CAPACITY_MARGIN, 0.0))

    folds = _folds_by_model(rows)
    solutions = solve(residuals, prior, MEMORY, _fold_weights(folds), starts=3)
    return _fit(residuals, prior, MEMORY, solutions, folds, log_ratios)


def fit_collectives(
    rows: Sequence[CollectiveRow], prior: DeviceProfile, bandwidths: Bandwidths
) -> Fit:
    """Fit link efficiencies and latencies to measured collective times.

    Only the constants of `link_constants` are fitted.
    """
    columns = [(row.gpus, row.gpus_per_node, row.size, row.seconds) for row in rows]
    gpus, per_node, size, seconds = np.array(columns, float).T[:, :, None]
    is_all_reduce = np.array([[row.operation == 'all_reduce'] for row in rows])

    def residuals(profile: DeviceProfile) -> Floats:
        links = regular_links(gpus, per_node, *bandwidths, profile)
        errors: Floats = np.log(call_seconds(is_all_reduce, size, links, profile) / seconds)
        return errors

    # NCCL switches protocols at medium sizes, where measured curves are erratic.
    importance = np.where(size >= LARGE, 6.0, np.where(size <= SMALL, 1.0, 0.25))[:, 0]
    folds = _folds(range(len(rows)))
    weights = _fold_weights(folds) * importance
    bounds = dict(link_constants(rows))
    inside = max((row.bus_bandwidth for row in rows if row.gpus <= row.gpus_per_node), default=0)
    observed = {
        'intra_node_efficiency': inside / bandwidths.intra_node,
        'network_efficiency': max(row.network_rate for row in rows) / bandwidths.network,
    }
    for name in observed.keys() & bounds.keys():  # a nominal rate may be far too high
        bounds[name] = min(bounds[name][0], observed[name] / 2), bounds[name][1]
    before = residuals(prior)[:, 0]
    if 'intra_node_efficiency' in bounds and inside <= PCIE_5:  # so there is no NVSwitch
        gains: dict[str, Any] = {'switch_reduction_gain': 1.0, 'switch_tree_gain': 1.0}
        prior = replace(prior, **gains)
        bounds = {name: bound for name, bound in bounds.items() if name not in gains}
    solutions = solve(residuals, prior, bounds, weights, starts=12, iterations=40)
    return _fit(residuals, prior, bounds, solutions, folds)._replace(before=np.exp(before))


def link_constants(rows: Sequence[CollectiveRow]) -> Bounds:
    """Return the bounds of the constants that the measured collectives determine.

    Calls across nodes cannot separate the links within a node from the network, and calls of one
    size cannot separate latency from bandwidth.
    """
    inside = [row for row in rows if row.gpus <= row.gpus_per_node]
    across = [row for row in rows if row.gpus > row.gpus_per_node]

    def has_size(calls: Sequence[CollectiveRow], low: float = 0.0, high: float = np.inf) -> bool:
        return any(low <= row.size <= high for row in calls)

    def in_switch(row: CollectiveRow) -> bool:
        gpus = min(row.gpus, row.gpus_per_node)
        return row.operation == 'all_reduce' and gpus >= SWITCH_REDUCTION_GPUS

    large_inside = {in_switch(row) for row in inside if row.size >= BANDWIDTH_BOUND}
    small_counts = {row.gpus for row in across if row.size <= SMALL}
    is_determined = {
        'intra_node_efficiency': bool(large_inside),
        'switch_reduction_gain': len(large_inside) == 2,
        'intra_node_fill_seconds': has_size(inside, SMALL / 16, LARGE - 1),
        'intra_node_hop_seconds': has_size(inside, high=SMALL),
        'call_seconds': has_size(inside, high=SMALL) or len(small_counts) > 1,
        'hop_seconds': bool(small_counts),
        'tree_fill_bytes': bool(small_counts),
        'switch_tree_gain': has_size([row for row in across if in_switch(row)], BANDWIDTH_BOUND),
        'network_efficiency': has_size(across, BANDWIDTH_BOUND),
        **dict.fromkeys(
            ('ring_step_seconds', 'tree_fill_seconds', 'tree_efficiency'),
            has_size(across, SMALL / 16, LARGE - 1),
        ),
    }
    return {
        name: bound for name, bound in {**THROUGHPUTS, **LATENCIES}.items() if is_determined[name]
    }


def _without_needless_changes(
    residuals: Residuals, prior: DeviceProfile, fitted: DeviceProfile, bounds: Bounds
) -> DeviceProfile:
    """Restore each constant of *prior* whose fitted value explains no measurement better."""
    if np.abs(residuals(prior)).max() <= NEGLIGIBLE:
        return prior
    allowed = np.abs(residuals(fitted)) + NEGLIGIBLE
    for name in bounds:
        restored = replace(fitted, **{name: getattr(prior, name)})
        if (np.abs(residuals(restored)) <= allowed).all():
            fitted = restored
    return fitted


def _stage_components(row: TrainingRow, unit: DeviceProfile) -> Floats:
    stages = range(row.plan.pipeline)
    return np.array([sum(stage_memory(row.model, row.plan, unit, stage)) for stage in stages])


def count_models(rows: Sequence[TrainingRow]) -> int:
    """Return the number of distinct models among the runs."""
    return len(set(map(_model_key, rows)))


def _used_features(rows: Sequence[TrainingRow], prior: DeviceProfile) -> Bounds:
    used = set()
    for row in rows:
        used.add(f'{row.plan.precision}_speed')
        if row.plan.tensor > 1 and overlaps_tensor(row.plan, prior):
            used.add('tensor_exposed')
        if row.plan.context > 1:
            used.add('context_exposed')
        if row.model.experts:
            used |= {'permute_bytes', 'routing_seconds'}
    return {name: bounds for name, bounds in FEATURES.items() if name in used}


def _model_key(row: TrainingRow) -> Hashable:
    """Return the shape of a layer, which variants of a model with another depth or length share."""
    return row.model.hidden_size, row.model.ffn_size, row.model.experts


def _folds_by_model(rows: Sequence[TrainingRow]) -> Integers:
    """Assign each run to a fold, so that near-identical runs never test each other.

    The runs of one model share a fold. If there is only one model, those of one weak-scaling
    series do.
    """
    if count_models(rows) > 1:
        return _folds([_model_key(row) for row in rows])
    return _folds([replace(row.plan, data=1, global_batch_size=1) for row in rows])


def _folds(keys: Sequence[Hashable]) -> Integers:
    numbers = {key: number for number, key in enumerate(dict.fromkeys(keys))}
    folds = np.random.default_rng(0).permutation(len(numbers)) % FOLDS
    return folds[[numbers[key] for key in keys]]


def _fold_weights(folds: Integers) -> Floats:
    """Return a 0/1 mask of the training rows for each cross-validation fold.

    A final mask includes all rows.
    """
    weights: Floats = (folds != np.arange(FOLDS + 1)[:, None]).astype(float)
    return weights


def _round_profile(prior: DeviceProfile, bounds: Bounds, logarithms: Floats) -> DeviceProfile:
    values: list[Any] = [float(f'{value:.4g}') for value in np.exp(logarithms)]
    return replace(prior, **dict(zip(bounds, values, strict=True)))


def _fit(
    residuals: Residuals,
    prior: DeviceProfile,
    bounds: Bounds,
    solutions: Floats,
    folds: Integers,
    log_ratios: Residuals | None = None,
) -> Fit:
    log_ratios = log_ratios or residuals
    by_fold = log_ratios(with_constants(prior, bounds, solutions))
    held_out = by_fold[np.arange(len(by_fold)), folds]
    before = log_ratios(prior)[:, 0]
    profile = _round_profile(prior, bounds, solutions[-1])
    profile = _without_needless_changes(residuals, prior, profile, bounds)
    return Fit(profile, np.exp(before), np.exp(held_out))
