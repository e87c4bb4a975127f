"""The options of FedAvg, including the two kinds of privacy, and their validation."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from typing import Annotated, Any

from annotated_types import MinLen

from bosphorus.simulator.learning.layout import head_layers, normalization_slices
from bosphorus.simulator.registry import SAMPLERS
from bosphorus.simulator.robust.aggregation import inputs_of
from bosphorus.simulator.training.algorithms.federated.layers import (
    SharedLayers,
    resolve_local_layers,
)
from bosphorus.simulator.training.algorithms.federated.options import RoundOptions
from bosphorus.simulator.training.algorithms.federated.privacy import Privacy
from bosphorus.simulator.training.algorithms.federated.secure_aggregation import answer_key_requests
from bosphorus.simulator.training.algorithms.federated.secure_settings import SecureAggregation
from bosphorus.simulator.training.basics.option_checks import uses_low_rank
from bosphorus.simulator.training.basics.run_info import RunInfo
from bosphorus.simulator.training.runtime import Message, Node, Steps, Vector


@dataclass(frozen=True, kw_only=True)
class PrivateOptions(RoundOptions):
    """Options shared by FedAvg, FedProx and Ditto, including the two kinds of privacy.

    Parameters
    ----------
    privacy : mapping, optional
        Client-level differential privacy (DP-FedAvg), such as {clip: 1.0, noise_multiplier: 1.1,
        delta: 1e-5}. The run reports epsilon. It trains without an epsilon if sampling is not
        poisson, over_selection is set, the rule is not the mean, batch-norm statistics are shared,
        an attack reads honest updates, or the noise is 0. The same holds if the initial model or
        the teacher was trained on this dataset without an epsilon or with another partition.
    secure_aggregation : mapping, optional
        Simulate the time, traffic, rounding and failed rounds of secure aggregation (SecAgg+).
        `{}` selects the defaults. It uses no cryptography, and proves nothing about security.
        A round has four stages, each with its own deadline: public keys, encrypted shares, masked
        updates and unmasking. A client that misses one of the first two does not train. If it
        misses the third, the server spends time to remove its masks. If it misses the last, its
        update remains in the sum. The clients form a shuffled ring, on which each has shares - 1
        neighbors. For the protocol of Bonawitz et al., set shares to 100% and threshold above 50%.
        Byzantine clients do not clip, and can make the sum wrap around. Batch-norm statistics are
        averaged without rounding, and reported losses are not masked.
    """

    privacy: Privacy | None = None
    secure_aggregation: SecureAggregation | None = None

    def defaults(self, shared: Mapping[str, Any]) -> dict[str, Any]:
        """Return the option defaults: Poisson sampling and equal weights if `privacy` is set."""
        defaults = super().defaults(shared)
        if self.privacy is not None:
            defaults['sampling'] = self.sampling or SAMPLERS.choice('poisson')
            defaults['weighting'] = self.weighting or 'uniform'
        return defaults

    def validate(self, shared: Mapping[str, Any]) -> None:
        """Reject options that conflict with `privacy` or `secure_aggregation`."""
        super().validate(shared)
        if self.secure_aggregation is not None:
            self._validate_secure_aggregation(shared)
        if self.privacy is not None:
            self._validate_privacy(shared)

    def problems(self, info: RunInfo) -> Iterator[str]:
        """Yield an error if `secure_aggregation` does not fit the size of a round."""
        yield from super().problems(info)
        if self.secure_aggregation is not None:
            cohort = min(info.workers, self.cohort_size(info.workers))
            selected = min(info.workers, self.selection_size(info.workers))
            for problem in self.secure_aggregation.problems(selected, cohort, self.over_selection):
                yield f'secure_aggregation: {problem}'

    def tolerates_withheld(self, info: RunInfo) -> int | None:
        """Return 0 if secure aggregation waits for the keys of all clients without a deadline."""
        tolerated = super().tolerates_withheld(info)
        return 0 if tolerated and self.secure_aggregation is not None else tolerated

    def if_withheld(self) -> str:
        """Return a hint for rounds that stall because clients withhold their messages."""
        if self.secure_aggregation is None or self.deadline is not None:
            return super().if_withheld()
        return 'Secure aggregation waits for the keys of every selected client. Set `deadline`.'

    def background_programs(self) -> list[Callable[..., Steps]]:
        """Return the programs that a client runs beside its main program."""
        programs = super().background_programs()
        return programs if self.secure_aggregation is None else [*programs, answer_key_requests]

    def _validate_secure_aggregation(self, shared: Mapping[str, Any]) -> None:
        """Reject options that need a single client's update."""
        hidden = '`secure_aggregation` reveals only the sum of the updates'
        if not (rule := shared['aggregation']).properties.is_mean:
            raise ValueError(f'{hidden}, but {rule.name} needs each one. Use `aggregation: mean`.')
        if self.privacy is not None:
            raise ValueError(f'{hidden}, but with `privacy` the server clips each one. Remove one.')
        if shared['sparse_average'] == 'senders':
            raise ValueError(
                f'{hidden}, but `sparse_average: senders` needs the entries of each one. Set '
                '`sparse_average: all`.'
            )
        if shared['compression']:
            raise ValueError(
                f"{hidden}, so the server cannot decode a client's own indices, scales or "
                'exponents. Remove `compression`, and reduce `secure_aggregation.levels` instead.'
            )

    def _validate_privacy(self, shared: Mapping[str, Any]) -> None:
        """Reject options that would break the sensitivity bound of differential privacy."""
        if self.weighting == 'samples':
            raise ValueError(
                '`privacy` requires equal client weights. Remove `weighting: samples`.'
            )
        if self.min_clients > 1:
            raise ValueError(
                '`privacy` does not support `min_clients`, because one client could then decide '
                'whether all other updates are used. Remove `min_clients`.'
            )
        if shared['sparse_average'] == 'senders':
            raise ValueError(
                '`privacy` requires equal client weights, but `sparse_average: senders` gives more '
                'weight to entries that few clients send. Set `sparse_average: all`.'
            )


@dataclass(frozen=True, kw_only=True)
class FedAvgOptions(PrivateOptions):
    """Options for FedAvg.

    Parameters
    ----------
    local_layers : list of str, optional
        Layers that stay on each client and are never sent: layer names, patterns such as
        `*lora_B*`, `head` for the last layer executed (FedPer) or `normalization` (FedBN). The
        clients' own models are then evaluated.
    """

    local_layers: Annotated[list[str], MinLen(1)] | None = None

    def validate(self, shared: Mapping[str, Any]) -> None:
        """Reject `local_layers` if the compressor or aggregation rule requires the whole model."""
        super().validate(shared)
        rule = shared['aggregation']
        needs_model = not inputs_of(rule).isdisjoint({'layers', 'model', 'server_update'})
        if self.local_layers and (name := rule.name if needs_model else uses_low_rank(shared)):
            raise ValueError(
                f'`{name}` requires the whole model, but `local_layers` keeps part of it on '
                f'the clients. Remove `{name}` or `local_layers`.'
            )

    def problems(self, info: RunInfo) -> Iterator[str]:
        """Yield an error if `local_layers` does not match the layers of the model."""
        yield from super().problems(info)
        if self.local_layers and info.model is not None:
            layers = [layer.name for layer in info.model.layers if layer.parameters]
            norms, head = [*normalization_slices(info.model)], head_layers(info.model)
            try:
                resolve_local_layers(self.local_layers, layers, norms, head)
            except ValueError as error:
                yield f'local_layers: {error}'

    def starting_model(self, node: Node, task: Message) -> Vector:
        """Return the server's model, with the client's own `local_layers`."""
        if not self.local_layers:
            return super().starting_model(node, task)
        own = node.personal_model or node.initial
        return SharedLayers(node, self.local_layers).merge(own, task)
