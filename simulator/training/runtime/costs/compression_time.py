"""The time that a device takes to encode and to decode compressed vectors.

The passes that the built-in compressors declare come from published times, mostly on V100s
(Espresso, vineeths96/Gradient-Compression and cuDF's top-k). Those of `threshold`, `dct`,
`powersgd` and error feedback are counted, not measured. A quantizer after a sparsifier passes only
over the kept entries.
"""

from __future__ import annotations

from collections.abc import Sequence
from math import isfinite

from bosphorus.simulator.compression import Compressor, Factors
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training.basics.options import Settings
from bosphorus.simulator.training.experiment import Experiment
from bosphorus.simulator.training.runtime.costs.costs import ComputeCosts


class CompressionTime:
    """The time of a *compressor* that was composed from *stages*, for the simulated model.

    `encode_time` and `decode_time` apply if they are set. Otherwise, a GPU is charged for the
    passes over memory that the stages declare, and any other device for the FLOPs of encoding.
    """

    def __init__(
        self,
        experiment: Experiment,
        settings: Settings,
        costs: ComputeCosts,
        stages: Sequence[Choice],
        compressor: Compressor,
    ):
        self._settings = settings
        self._costs = costs
        self._compressor = compressor
        self._parameters = experiment.parameters
        self._encode_passes = 0.0
        self._decode_passes = 0.0
        fraction = 1.0  # of the entries that reach a stage
        for stage in stages:
            properties = stage.properties
            weight = fraction if properties.stage == 'code' else 1.0
            self._encode_passes += weight * properties.encode_passes
            self._decode_passes += weight * properties.decode_passes
            if properties.stage == 'selection':
                fraction = _kept_fraction(experiment, compressor)
        self._launch_seconds = 0.0
        if isinstance(compressor.form, Factors):
            ranks = sum(piece.rank for piece in experiment.scale.factors(compressor.form).pieces)
            self._launch_seconds = ranks * sum(stage.properties.launch_seconds for stage in stages)

    def encode(self, device: int, length: int, flops: float | None = None) -> float:
        """Return the seconds to encode *length* entries of the trained model on *device*.

        *flops* replaces the FLOP count of the compressor.
        """
        share = length / self._parameters
        if self._settings.encode_time is not None:
            return share * self._settings.encode_time
        if flops is None:
            flops = self._compressor.flops(length)
        seconds = self._costs.vector_seconds(device, flops, self._encode_passes * length)
        is_gpu = isfinite(self._costs.memory_bandwidths[device])
        return seconds + is_gpu * share * self._launch_seconds

    def decode(self, device: int, length: int) -> float:
        """Return the seconds to decode one vector of *length* entries on *device*."""
        if self._settings.decode_time is not None:
            return length / self._parameters * self._settings.decode_time
        return self._costs.vector_seconds(device, 0.0, self._decode_passes * length)


def _kept_fraction(experiment: Experiment, compressor: Compressor) -> float:
    """Return the fraction of the simulated model's entries that are sent, or 1 if it varies."""
    scale, length = experiment.scale, experiment.parameters
    if isinstance(compressor.form, Factors):
        return scale.factors(compressor.form).kept / (length * scale.parameters)
    if (kept := compressor.kept(length, 0)) is None:
        return 1.0
    return kept * scale.kept(compressor, length) / (length * scale.parameters)
