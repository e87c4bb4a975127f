"""Common options for federated algorithms, and their validation."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from math import ceil, isclose
from typing import Annotated, Any, Literal

from annotated_types import Ge, Gt, Le

from bosphorus.simulator.aliases import Alias
from bosphorus.simulator.cluster.distributions import Value, ValueOrLaw, sample_values
from bosphorus.simulator.diagnostics.messages import no_effect
from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.registry import LAWS, SAMPLERS
from bosphorus.simulator.signatures import Choice, Plain
from bosphorus.simulator.training.algorithms.federated.polling import answer_polls
from bosphorus.simulator.training.basics.options import client_count
from bosphorus.simulator.training.basics.run_info import RunInfo
from bosphorus.simulator.training.runtime import Message, Node, Steps, Vector
from bosphorus.simulator.units import Seconds, parse_percentage

MAX_LOCAL_EPOCHS = 1000
MIN_LOCAL_EPOCHS = 1e-9  # a sampled value of 0 means one step
UNIFORM = SAMPLERS.choice('uniform')

Epochs = Annotated[float, Gt(0), Le(MAX_LOCAL_EPOCHS)]
EpochsOrDistribution = Annotated[
    float | Choice, ValueOrLaw(Epochs, LAWS.typed('epoch distribution', {Value: Epochs}))
]


class _CountOrFraction(Plain):
    """Parser for a number of clients (int) or a fraction of all clients (float)."""

    def read(self, data: object) -> int | float:
        if isinstance(data, int) and not isinstance(data, bool) and data >= 1:
            return data
        fraction = parse_percentage(data) if isinstance(data, str) else data
        if isinstance(fraction, float) and 0 < fraction <= 1:
            return fraction
        raise ValueError(
            f'Expected a number of clients such as 10, or a percentage up to 100%, found {data!r}.'
        )

    def write(self, value: float) -> int | str:
        return value if isinstance(value, int) else f'{100 * value:.12g}%'

    def for_editors(self) -> dict[str, Any]:
        return {
            'anyOf': [
                {'type': 'integer', 'minimum': 1},
                {'type': 'number', 'exclusiveMinimum': 0, 'maximum': 1},
                {'type': 'string', 'pattern': '%$', 'examples': ['10%']},
            ]
        }


CountOrFraction = Annotated[int | float, _CountOrFraction()]


def polls_clients(sampler: Choice) -> bool:
    """Return whether a sampler, with its options, asks candidates for their loss."""
    polls = sampler.properties.polls
    return bool(polls(**sampler.options) if callable(polls) else polls)


@dataclass(frozen=True, kw_only=True)
class ClientOptions:
    """Base class for the options of federated algorithms.

    Subclasses add further options and their validation.

    Parameters
    ----------
    local_epochs : float or distribution, optional
        Number of shuffled passes that a client makes over its data per task. If a distribution is
        given, it is sampled for each task. The default is 1, unless `local_steps` is set.
    sampling : client sampler
        How the server selects among the clients that are online and idle. The default is
        `uniform`, or `poisson` with `privacy`.
    """

    local_epochs: EpochsOrDistribution | None = None
    sampling: Annotated[Choice, SAMPLERS] = None  # type: ignore[assignment]  # see `defaults`

    def defaults(self, shared: Mapping[str, Any]) -> dict[str, Any]:
        """Resolve the defaults that depend on other options.

        *shared* holds the options that are common to all algorithms.
        """
        has_length = self.local_epochs is not None or shared['local_steps'] is not None
        return {
            'local_epochs': self.local_epochs if has_length else 1.0,
            'sampling': self.sampling or UNIFORM,
        }

    def validate(self, shared: Mapping[str, Any]) -> None:
        """Raise a `ValueError` if options contradict each other."""
        if self.local_epochs is not None and shared['local_steps'] is not None:
            raise ValueError(
                '`local_epochs` and `local_steps` are mutually exclusive. Remove one of them.'
            )
        if self.local_epochs is not None and shared['local_growth'] != 1.0:
            raise ValueError(
                '`local_growth` applies only to `local_steps`. Set `local_steps` or remove '
                '`local_growth`.'
            )

    def problems(self, info: RunInfo) -> Iterator[str]:
        """Yield an error for each option that conflicts with the cluster, model or optimizer."""
        yield from ()

    def aggregated(self, info: RunInfo) -> int:
        """Return the number of updates per aggregation."""
        return info.workers

    def waits_for_all(self) -> bool:
        """Return whether each round uses the same clients' updates, however long they take."""
        return False

    def if_withheld(self) -> str:
        """Return a hint for runs that stall because clients withhold their updates."""
        return ''

    def tolerates_withheld(self, info: RunInfo) -> int | None:
        """Return how many clients can withhold their updates without a stall, or None for any."""
        return None

    def background_programs(self) -> list[Callable[..., Steps]]:
        """Return the programs that a client runs beside its main program."""
        return [answer_polls] if polls_clients(self.sampling) else []

    def starting_model(self, node: Node, task: Message) -> Vector:
        """Return the whole model that a client builds from a task or a poll."""
        return task.model  # type: ignore[no-any-return]

    def draw_epochs(self, node: Node) -> float | None:
        """Return how many epochs a client trains next, or None if `local_steps` is set."""
        if not isinstance(self.local_epochs, Choice):
            return self.local_epochs
        epochs = float(sample_values(self.local_epochs, node.rng('number of epochs'), 1)[0])
        if epochs > MAX_LOCAL_EPOCHS:
            warn(
                f'Sampled values of `local_epochs` were capped at {MAX_LOCAL_EPOCHS:,.0f}. Use a '
                'distribution with a lighter tail.',
                kind='limit_reached',
            )
        return min(max(epochs, MIN_LOCAL_EPOCHS), MAX_LOCAL_EPOCHS)


@dataclass(frozen=True, kw_only=True)
class RoundOptions(ClientOptions):
    """Options for federated algorithms with synchronous rounds.

    The options include `local_epochs` and `sampling`. To add options, define a subclass with
    ``@dataclass(frozen=True, kw_only=True)``, and describe its fields in the Parameters section of
    its docstring. To reject values, override `validate` and raise a `ValueError`. A client calls
    `draw_epochs`; the other methods serve `federated` and `Server`.

    Parameters
    ----------
    clients_per_round : int or percentage
        Number of updates per round, such as 10 or 5%. The default is all clients. If fewer clients
        are available, the round uses those. A percentage is rounded to whole clients, except with
        Poisson sampling, where it is the exact rate.
    min_clients : int
        Minimum number of updates per round. The server waits until this many clients are available,
        and discards a round in which fewer updates arrive.
    over_selection : float
        Factor by which the server selects more clients than `clients_per_round`. It uses the first
        updates to arrive. With 1.3 and 100 clients per round, the server selects 130 clients.
    deadline : time, optional
        Time after which a round continues with the updates that have arrived. Late clients finish
        their task, and their updates are dropped. It applies separately to a poll and to each stage
        of secure aggregation. By default there is no limit.
    weighting : {'samples', 'uniform'}
        Whether an update is weighted by the number of samples that its client holds. The default
        is `samples`, but `uniform` in SCAFFOLD, with `privacy`, with sampling `by_size` or
        `power_of_choice`, and with an aggregation rule that does not support weights.
    """

    clients_per_round: Annotated[CountOrFraction, Alias('cohort_size')] = 1.0
    min_clients: Annotated[int, Ge(1)] = 1
    over_selection: Annotated[float, Ge(1), Le(100)] = 1.0
    deadline: Annotated[Seconds, Gt(0), Alias('timeout')] | None = None
    weighting: Literal['samples', 'uniform'] | None = None

    def defaults(self, shared: Mapping[str, Any]) -> dict[str, Any]:
        """Resolve the defaults that depend on other options, including `weighting`."""
        defaults = super().defaults(shared)
        supports_weights = shared['aggregation'].properties.promises.weighted_by_samples
        by_samples = supports_weights and not defaults['sampling'].properties.proportional_to_size
        return defaults | {'weighting': self.weighting or ('samples' if by_samples else 'uniform')}

    def validate(self, shared: Mapping[str, Any]) -> None:
        """Raise a `ValueError` if options contradict each other.

        *shared* holds the options that are common to all algorithms, such as `aggregation`.
        """
        super().validate(shared)
        rule = shared['aggregation']
        if self.weighting == 'samples' and not rule.properties.promises.weighted_by_samples:
            raise ValueError(
                f'weighting: {rule.name} does not support weights. Set `weighting: uniform`.'
            )
        if self.weighting == 'samples' and self.sampling.properties.proportional_to_size:
            warn(
                f'`sampling: {self.sampling.name}` and `weighting: samples` both favor large '
                "clients, so a client's size counts twice. Remove `weighting`.",
                kind='biased_objective',
            )

    def problems(self, info: RunInfo) -> Iterator[str]:
        """Yield an error if a round requires more clients than exist.

        If only the over-selection exceeds the number of clients, issue a warning instead.
        """
        yield from super().problems(info)
        yield from dict.fromkeys(self._sampler_problems(info))
        clients = self.clients_per_server(info)
        if (count := self.cohort_size(clients)) > clients:
            yield (
                '`clients_per_round` must be at most the number of clients per server '
                f'({clients}), found {count}. Reduce it or specify a percentage.'
            )
        elif self.min_clients > count:
            yield (
                f'`min_clients` must be at most `clients_per_round` ({count}), found '
                f'{self.min_clients}. Reduce it, or increase `clients_per_round`.'
            )
        elif self.over_selection > 1 and count == clients:
            yield (
                '`over_selection` has no effect, because every client is already selected. '
                'Set `clients_per_round` below the number of clients.'
            )
        elif (selected := self.selection_size(clients)) > clients:
            warn(
                f'`over_selection: {self.over_selection:g}` multiplies `clients_per_round` '
                f'({count:,}) and requests {selected:,} clients, but a server has only '
                f'{clients:,}, so it selects all of them. Use a factor of at most '
                f'{100 * clients // count / 100:g}.',
                kind='too_few_clients',
            )
        elif selected == clients and self.sampling.properties.favors:
            warn(
                no_effect(
                    f'`sampling: {self.sampling.name}` has no choice, because every round '
                    f'selects all {clients:,} clients. Reduce `clients_per_round`.',
                    'training.sampling',
                )
            )

    def waits_for_all(self) -> bool:
        """Return whether each round uses the same clients' updates, however long they take."""
        sampler = self.sampling
        may_select_by_time = sampler and (sampler.is_custom or sampler.properties.favors)
        return self.deadline is None and self.over_selection == 1 and not may_select_by_time

    def _sampler_problems(self, info: RunInfo) -> Iterator[str]:
        sampler = self.sampling
        for block in self.client_blocks(info):
            byzantine = sum(number in block for number in info.adversary_at)
            size = min(len(block), self.selection_size(len(block)))
            yield from sampler.properties.check_cohort(
                size, len(block) - byzantine, byzantine, **sampler.options
            )

    def if_withheld(self) -> str:
        """Return a hint for rounds that stall because clients withhold their updates."""
        if self.deadline is not None:
            return ''
        change = 'increase' if self.over_selection > 1 else 'set'
        return (
            'The server waits for their updates without a time limit. Set `deadline`, or '
            f'{change} `over_selection` to select more clients than a round requires.'
        )

    def tolerates_withheld(self, info: RunInfo) -> int | None:
        """Return the number of over-selected clients, or None if there is a deadline."""
        if self.deadline is not None:
            return None
        clients = self.clients_per_server(info)
        return min(clients, self.selection_size(clients)) - self.cohort_size(clients)

    def aggregated(self, info: RunInfo) -> int:
        """Return the number of clients per round."""
        return self.cohort_size(self.clients_per_server(info))

    def clients_per_server(self, info: RunInfo) -> int:
        """Return the minimum number of clients per server."""
        return min(map(len, self.client_blocks(info)))

    def client_blocks(self, info: RunInfo) -> Sequence[Collection[int]]:
        """Return the indices of the clients of each server that samples clients."""
        return [range(info.workers)]

    def cohort_size(self, clients: int) -> int:
        """Return the target number of updates per round, given the total number of clients."""
        return client_count(self.clients_per_round, clients)

    def expected_size(self, clients: int) -> float:
        """Return the mean number of updates per round.

        A sampler that selects each client independently takes a percentage as its exact rate, so
        the mean need not be whole.
        """
        if isinstance(self.clients_per_round, int) or not self.sampling.properties.independent:
            return self.cohort_size(clients)
        return self.clients_per_round * clients

    def sampled_size(self, clients: int) -> float:
        """Return the count to pass to the sampler, which is an integer if it is whole."""
        if not self.sampling.properties.independent:
            return self.selection_size(clients)
        size = self.expected_size(clients) * self.over_selection
        return round(size) if isclose(size, round(size)) else size

    def selection_size(self, clients: int) -> int:
        """Return the number of clients to select per round, including over-selection."""
        return ceil(round(self.cohort_size(clients) * self.over_selection, 9))
