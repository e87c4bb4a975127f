"""Extrapolate compute and communication costs from the trained model to a larger model."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace

from bosphorus.simulator.compression import Compressor, Factors, compose_stages
from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.learning.models import Model
from bosphorus.simulator.learning.profiles import Profile
from bosphorus.simulator.signatures import Choice

ELEMENT = 4  # bytes of a float32
HUGE_DIMENSION = 10**15  # larger than any `k` that a user would write
MAX_ROUNDING = 0.05  # by which the largest part may exceed the mean; it sets the time of a step


@dataclass(frozen=True)
class Scale:
    """Cost ratios between the simulated model and the model that is actually trained.

    Attributes
    ----------
    parameters : float
        Ratio of the numbers of parameters.
    bytes : float
        Ratio of the message size to that of the trained model's float32 vector.
    flops : float
        Ratio of the FLOP counts of a gradient.
    large : Profile, optional
        The simulated model. None if the trained model is simulated at its own size.
    statistics : float
        The number of running statistics per parameter. They are sent uncompressed with every
        vector, and `bytes` includes them.
    """

    parameters: float = 1.0
    bytes: float = 1.0
    flops: float = 1.0
    large: Profile | None = None
    statistics: float = 0.0

    @classmethod
    def own_size(cls, model: Model) -> Scale:
        """Return the scale factors for a run that does not simulate a larger model."""
        statistics = model.statistics.size / model.dimension
        return cls(bytes=1.0 + statistics, statistics=statistics)

    @classmethod
    def of(cls, large: Profile, model: Model) -> Scale:
        """Return the scale factors for training *model* while simulating the costs of *large*."""
        parameters = (large.parameters or model.dimension) / model.dimension
        flops = (large.flops or model.forward_flops) / (model.forward_flops or 1.0)
        return cls(parameters, parameters * large.element / ELEMENT, flops, large)

    @property
    def is_proxy(self) -> bool:
        """Whether a trained parameter stands for another number of simulated ones.

        Chunks of a vector are then equal. Rounding them to whole trained parameters would scale
        that error up to the simulated model.
        """
        return self.parameters != 1

    def check_parts(self, length: int, count: int, parts: str) -> None:
        """Warn if *count* equal *parts* of a vector are unequal only because the proxy is small."""
        if self.parameters <= 1 or not length:
            return
        excess = -(-length // count) * count / length - 1
        if excess > MAX_ROUNDING:
            warn(
                f'`learning.simulate_as`: {length:,} parameters of the trained model are split '
                f'into {count:,} {parts}, so the largest is charged {100 * excess:.0f} % more than '
                'an equal part of the simulated model. Train a `learning.model` with at least '
                f'{round(count / MAX_ROUNDING):,} parameters, or use fewer {parts}.',
                kind='approximate_costs',
            )

    def compressor(self, stages: Sequence[Choice], model: Model, workers: int) -> Compressor:
        """Return the compressor that applies *stages* to the vectors of the trained *model*."""
        arrays = [array for layer in model.layers for array in layer.arrays.values()]
        shapes = [array.shape for array in sorted(arrays, key=lambda array: array.place.start)]
        simulated = self.large.shapes if self.large and self.large.layers else ()
        return compose_stages(
            stages,
            shapes=shapes,
            workers=workers,
            is_proxy=self.is_proxy,
            simulated_shapes=simulated,
        )

    def packet(
        self, compressor: Compressor, length: int, size: float, kept: int | None, step: int = 0
    ) -> float:
        """Return a compressed vector's size in bytes, scaled up to the simulated model.

        Parameters
        ----------
        compressor : Compressor
        length : int
            Length of the trained model's vector.
        size : float
            Size in bytes of that vector's packet.
        kept : int or None
            Number of values in that packet, if known.
        step : int
            Number of packets sent before this one, for compressors with a warmup.
        """
        if self.large is None:
            return size + self.statistics_bytes(length)
        form, scaled = compressor.form, None
        if isinstance(form, Factors):
            if self.large.layers:
                factors = self.factors(form)
                scaled = factors.size(0, factors.kept)
        elif form is not None and kept is not None:
            values = round(kept * self.kept(compressor, length, step))
            scaled = form.size(round(length * self.parameters), values)
        return size * self.parameters if scaled is None else float(scaled)

    def statistics_bytes(self, length: int) -> float:
        """Return the size in bytes of the running statistics sent with *length* parameters."""
        return ELEMENT * self.statistics * length

    def kept(self, compressor: Compressor, length: int, step: int = 0) -> float:
        """Return the ratio of values kept by the compressor in the simulated and trained models.

        The number of kept values is computed for the simulated vector, so that rounding in the
        small vector has no effect. A fixed `k` refers to the trained model, and a threshold depends
        on that model's values, so both keep the same fraction of the simulated vector.
        """
        small = compressor.kept(length, step)
        is_fixed = compressor.kept(HUGE_DIMENSION, step) == compressor.kept(
            2 * HUGE_DIMENSION, step
        )
        if not small or is_fixed:
            return self.parameters
        return (compressor.kept(round(length * self.parameters), step) or 0) / small

    def factors(self, form: Factors) -> Factors:
        """Adapt a low-rank compression format to the simulated model's weight matrix shapes.

        If the shapes of those matrices are not known, *form* is returned unchanged.
        """
        if self.large is None or not self.large.layers:
            return form
        return replace(form, shapes=tuple(self.large.shapes))
