"""A least-squares problem whose solution shows the weight that training gave to each worker.

Every sample of worker i has the same input and the target vector 1 + e_i. The model's prediction
minus 1 is therefore the list of the workers' weights: 1/6 each at the uniform optimum, and 24/60 to
4/60 at the sample-weighted one. The offset 1 exposes a missing model that is counted as zero.
"""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path
from typing import Any

import numpy as np
from numpy.typing import NDArray

Weights = NDArray[np.floating[Any]]

SIZES = np.array([24, 12, 8, 8, 4, 4])  # the `column` partition assigns the largest site first
WORKERS = len(SIZES)
INPUT = 0.5
CURVED_INPUTS = np.array([16.0, 32, 32, 32, 16, 16])  # so large that the bias hardly matters


@dataclass(frozen=True)
class Problem:
    """One version of the problem. By default, all workers have equal curvature and no noise.

    Attributes
    ----------
    curved : bool
        The workers' curvatures differ by a factor of 4, so local steps cause client drift.
    shared : bool
        All workers have the same target, so the optimum does not depend on their weights.
    matrix : bool
        A second input of +1 or -1 gives the gradients rank 2, and some noise.
    mirrored : bool
        Workers of equal size swap their numbers.
    identifying : bool
        Each worker's input is its target, so that statistics of the inputs show the weights too.
    """

    curved: bool = False
    shared: bool = False
    matrix: bool = False
    mirrored: bool = False
    identifying: bool = False

    @property
    def inputs(self) -> Weights:
        """The input of each worker."""
        return CURVED_INPUTS if self.curved else np.full(WORKERS, INPUT)

    @property
    def curvatures(self) -> Weights:
        """The second derivative of each worker's loss along its gradient."""
        return 1 + self.inputs**2

    @property
    def targets(self) -> Weights:
        """The prediction that minimizes each worker's loss, one row per worker."""
        return 1 + (np.full((WORKERS, WORKERS), 1 / WORKERS) if self.shared else np.eye(WORKERS))

    def optimum(self, weights: Weights, weight_decay: float = 0.0) -> Weights:
        """Return the prediction that minimizes the weighted mean of the workers' losses.

        Examples
        --------
        >>> Problem().optimum(SIZES).round(2).tolist()
        [1.4, 1.2, 1.13, 1.13, 1.07, 1.07]
        """
        pulls = weights / weights.sum() * self.curvatures
        return np.asarray(pulls @ self.targets / (pulls.sum() + weight_decay))

    def shrinkage(self, prediction: Weights, weight_decay: float) -> float:
        """Return the factor by which weight decay must shrink a prediction with these proportions.

        It depends on the weighted mean curvature, and so on the weights that *prediction* shows.
        A shared target shows none, so the result is the nearest factor that any weights give.

        Examples
        --------
        >>> problem = Problem(curved=True)
        >>> decayed = problem.optimum(SIZES, 100)
        >>> np.allclose(decayed / problem.optimum(SIZES), problem.shrinkage(decayed, 100))
        True
        """
        if self.shared:
            factors = self.curvatures / (self.curvatures + weight_decay)
            observed = prediction.mean() / self.targets.mean()
            return float(np.clip(observed, factors.min(), factors.max()))
        pulls = prediction * (WORKERS + 1) / prediction.sum() - 1
        return float(1 / (1 + weight_decay * (pulls / self.curvatures).sum()))

    def prediction(self, parameters: Weights) -> Weights:
        """Return the prediction of a linear model, on the scale of `targets`."""
        slope, *_, bias = parameters.astype(float).reshape(-1, WORKERS)
        return np.asarray(
            slope + bias / self.inputs.mean() if self.curved else INPUT * slope + bias
        )

    def save(self, folder: Path) -> Path:
        """Write the dataset to *folder* unless it is there, and return its path."""
        path = folder / (
            '-'.join(['data', *(key for key, on in vars(self).items() if on)]) + '.npz'
        )
        if path.exists():
            return path
        owners = np.repeat(np.arange(WORKERS), SIZES)
        inputs = self.inputs[owners, None]
        targets = self.targets[owners] * (inputs if self.curved else 1)
        if self.identifying:
            inputs = targets
        if self.matrix:
            second = np.resize([1.0, -1.0], inputs.shape) * (inputs if self.curved else 1)
            targets = targets + second * np.roll(self.targets - 1, 1, axis=1)[owners] / 3
            inputs = np.hstack([inputs, second])
        inputs, targets = inputs.astype(np.float32), targets.astype(np.float32)
        sites = WORKERS - 1 - owners if self.mirrored else owners
        np.savez(
            path,
            site=sites,
            test_site=sites,  # for personal models
            inputs=inputs,
            targets=targets,
            test_inputs=inputs,
            test_targets=targets,
        )
        return path
