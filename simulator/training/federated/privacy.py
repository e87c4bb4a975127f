"""DP-FedAvg: update clipping, Gaussian noise and privacy accounting."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from importlib.util import find_spec
from typing import Annotated

import numpy as np
from annotated_types import Ge, Gt, Lt
from pydantic import ConfigDict, Field

from simulator.catalogue.options import AliasedModel
from simulator.learning.arrays import Floats
from simulator.notices import warn
from simulator.training.federated.options import RoundOptions
from simulator.training.federated.server import Server
from simulator.training.runtime import Message, Node, Steps, Vector

__all__ = ['Privacy', 'PrivateMean', 'epsilon_by_round']


class Privacy(AliasedModel):
    """Settings for client-level differential privacy."""

    model_config = ConfigDict(extra='forbid', strict=True, frozen=True, allow_inf_nan=False)

    clip: Annotated[float, Gt(0), Field(description='Clip each update to this L2 norm.')]
    noise_multiplier: Annotated[
        float,
        Ge(0),
        Field(
            description=(
                'Standard deviation of the noise added to the sum of the updates, as a multiple '
                'of `clip`.'
            )
        ),
    ]
    delta: Annotated[
        float, Gt(0), Lt(1), Field(description='The delta at which epsilon is reported.')
    ] = 1e-5


class PrivateMean:
    """The DP-FedAvg aggregator, which also reports epsilon after each round.

    The server clips updates after decoding them, so the bound also holds under compression and
    attacks.

    Parameters
    ----------
    like : Vector
        A template vector with the dimension of an update. It has running statistics if updates
        carry them.
    """

    def __init__(
        self, node: Node, server: Server, options: RoundOptions, privacy: Privacy, like: Vector
    ):
        self._node = node
        self._server = server
        self._privacy = privacy
        self._zero = like * 0.0
        self._epsilon_after = None
        reasons = [*_reasons_for_no_epsilon(node, options, privacy, like)]
        for reason in reasons:
            warn(
                f'privacy: Epsilon is not reported, because {reason}.', kind='epsilon_not_reported'
            )
        if not reasons:
            rate = server.cohort_size / len(server.pool.ids)
            self._epsilon_after = epsilon_by_round(rate, privacy.noise_multiplier, privacy.delta)

    def __call__(self, updates: Sequence[Message]) -> Steps:
        """Return the mean of the clipped updates plus Gaussian noise.

        Noise is added even in a round without updates.
        """
        node = self._node
        privacy = self._privacy
        expected = self._server.cohort_size
        length = len(self._zero)
        clipped = []
        for update in updates:
            clip = partial(_clip, privacy.clip)
            change = yield node.compute(clip, update.change, flops=3.0 * length, pure=True)
            clipped.append(update.replace(change=change))
        mean = self._zero
        if clipped:
            mean = yield self._server.average(clipped)
            if node.rule.properties.is_mean:
                mean = mean * (len(clipped) / expected)
        noise = node.rng('privacy noise').standard_normal(length, np.float32)
        noisy = mean + noise * (privacy.noise_multiplier * privacy.clip / expected)
        yield node.busy(2.0 * length, 'noise')
        if self._epsilon_after is not None:
            node.report('epsilon', self._epsilon_after(node.round))
        return noisy


def epsilon_by_round(rate: float, noise_multiplier: float, delta: float) -> Callable[[int], float]:
    """Return a function that maps a number of rounds to the privacy loss epsilon.

    It applies Renyi DP accounting to the Poisson-sampled Gaussian mechanism.
    """
    import dp_accounting

    accountant = dp_accounting.rdp.RdpAccountant()
    gaussian = dp_accounting.GaussianDpEvent(noise_multiplier)
    logger = logging.getLogger('absl')  # it logs each order that it skips; the bound stays valid
    level = logger.level
    logger.setLevel(logging.ERROR)
    placeholder = logging.NullHandler()  # absl configures the root logger if that has no handler
    logging.root.addHandler(placeholder)
    try:
        accountant.compose(dp_accounting.PoissonSampledDpEvent(rate, gaussian))
    finally:
        logging.root.removeHandler(placeholder)
        logger.setLevel(level)
    orders = accountant.orders
    per_round = accountant.rdp  # Renyi divergences add up over rounds
    convert = dp_accounting.rdp.compute_epsilon
    return lambda rounds: float(convert(orders, rounds * per_round, delta)[0])


def _reasons_for_no_epsilon(
    node: Node, options: RoundOptions, privacy: Privacy, like: Vector
) -> Iterator[str]:
    if not privacy.noise_multiplier:
        yield '`noise_multiplier` is 0, so updates are only clipped'
    if not options.sampling.properties.independent:
        yield f'the privacy accountant assumes `sampling: poisson`, not {options.sampling.name}'
    if options.over_selection > 1:
        yield 'with `over_selection`, whether an update is used depends on the other clients'
    if not node.rule.properties.is_mean:
        yield f'the noise is calibrated to the mean, not to {node.rule.name}'
    if like.has_statistics:
        yield (
            'batch-norm statistics are shared without clipping or noise. Set `local_layers: '
            '[normalization]` or use a model without batch normalization'
        )
    if find_spec('dp_accounting') is None:
        yield 'dp-accounting is not installed. Install it with `pip install dp-accounting`'


def _clip(limit: float, change: Floats) -> Floats:
    norm = float(np.linalg.norm(change.astype(np.float64)))
    if not np.isfinite(norm):
        return np.zeros_like(change)
    return change if norm <= limit else change * np.float32(limit / norm)
