"""Client samplers, which select the clients that train in a round."""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

import numpy as np
from numpy.typing import NDArray

from bosphorus.simulator.diagnostics.errors import PluginError
from bosphorus.simulator.learning.arrays import Floats, Integers, freeze_array
from bosphorus.simulator.registry.training import SamplerProperties
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.signatures.calls import defined_at, described_value

if TYPE_CHECKING:
    from bosphorus.simulator.training.algorithms.federated.history import ClientHistory
    from bosphorus.simulator.training.runtime import Steps

    Poll = Callable[[list[int], bool], Steps]

MIN_WEIGHT = 1e-100  # clients without weight fill the places that remain
DECLARE_POLLS = 'A sampler that polls needs the decorator `@SamplerProperties(polls=True)`.'


@dataclass(frozen=True, slots=True)
class Clients:
    """Per-client information that a server passes to its client sampler.

    There are N clients, indexed from 0. The arrays are read-only.

    Attributes
    ----------
    available : array of int
        The clients that are online and not working on an earlier task, in ascending order.
    sizes : array of int, shape (N,)
        The number of training samples that each client holds.
    times_selected : array of int, shape (N,)
        How often each client has been selected.
    response_times : array, shape (N,)
        Seconds from each client's latest answered task to its reply; NaN before the first reply.
    round : int
        The current round, from 1.
    """

    available: Integers
    sizes: Integers
    times_selected: Integers
    response_times: Floats
    round: int
    _history: ClientHistory = field(default=None, repr=False)  # type: ignore[assignment]
    _poll: Poll | None = field(default=None, repr=False)

    @property
    def state(self) -> dict[Any, Any]:
        """A dictionary that the sampler may change. It lasts for one run, and starts empty."""
        return self._history.state

    @property
    def losses(self) -> Floats:
        """The mean training loss of each client's latest answered task; NaN before the first."""
        return freeze_array(self._history.losses().view())

    @property
    def outcomes(self) -> NDArray[np.str_]:
        """The outcome of each client's latest task: 'used', 'late' or 'lost'; '' before that."""
        return freeze_array(self._history.outcomes.view())

    @property
    def last_selected(self) -> Integers:
        """The round in which each client was last selected; 0 before that."""
        return freeze_array(self._history.last_selected.view())

    @property
    def task_samples(self) -> Integers:
        """The samples that each client processes per task; one epoch if `local_epochs` varies."""
        return freeze_array(self._history.task_samples)

    @property
    def estimated_times(self) -> Floats:
        """Seconds per task from each client's speed and links, without compression or delays."""
        return freeze_array(self._history.estimated_times)

    @property
    def is_byzantine(self) -> NDArray[np.bool_]:
        """Whether `adversary` selects each client. It is for staging attacks, not for defenses."""
        return freeze_array(self._history.is_byzantine)

    @property
    def now(self) -> float:
        """The simulated time in seconds."""
        return self._history.now

    def stay_online(self, start: float, end: float) -> NDArray[np.bool_]:
        """Return whether each `available` client will be online from time *start* to *end*.

        This is a perfect forecast, read from the crashes that the scenario's faults have scheduled.
        It excludes random `node_failures`, and faults that begin after a number of rounds.
        """
        return self._history.stay_online(self.available, start, end)

    def poll(self, candidates: Iterable[int], *, batch: bool = False) -> Steps:
        """Send the global model to available clients, and wait for its loss on their data.

        Use it as ``losses = yield clients.poll(candidates)``, in a sampler that declares `polls`.
        The result has one loss per candidate, which is NaN if the candidate was late or dropped
        out. With *batch*, each candidate evaluates one random batch.
        """
        if self._poll is None:
            raise PluginError(f'clients.poll: {DECLARE_POLLS}')
        if problem := _problem(candidates, self):
            raise PluginError(
                f'clients.poll: Expected distinct indices from `clients.available`, but {problem}.'
            )
        return self._poll([*map(int, candidates)], batch)


def uniform(clients: Clients, count: int, rng: np.random.Generator) -> Integers:
    """Sample clients uniformly, without replacement.

    References
    ----------
    .. [1] McMahan et al., "Communication-Efficient Learning of Deep Networks from Decentralized
       Data", AISTATS 2017.

    Checked against
    ---------------
    paper
        Algorithm 1.
    """
    return rng.choice(clients.available, min(count, len(clients.available)), replace=False)


@SamplerProperties(
    proportional_to_size=True,
    departures={
        'weights': (
            "The authors' code samples with replacement, so its rounds can have fewer distinct "
            'clients and less traffic. The expected update is the same.'
        ),
    },
)
def by_size(clients: Clients, count: int, rng: np.random.Generator) -> Integers:
    """Sample clients without replacement, with probability proportional to their dataset size.

    A client whose probability would exceed 1 is always selected, and the server gives it a larger
    weight than the others. The expected update is therefore the mean over all samples, as in
    sampling with replacement [1]_. The method is systematic sampling in a random order.

    References
    ----------
    .. [1] Li et al., "On the Convergence of FedAvg on Non-IID Data", ICLR 2020.

    Checked against
    ---------------
    authors' code
        `lx10077/fedavgpy` at 4a2e171, `src/trainers/fedavg4.py`. It samples with replacement, and
        takes a plain mean.
    """
    order = rng.permutation(clients.available)
    if count >= len(order):
        return order
    sizes = clients.sizes[order]
    is_certain = sizes >= certain_size(sizes, count)
    remaining = count - int(is_certain.sum())
    ends = np.cumsum(sizes[~is_certain])
    points = (rng.integers(ends[-1]) + ends[-1] * np.arange(remaining)) // remaining
    sampled = order[~is_certain][np.searchsorted(ends, points, side='right')]
    return np.concatenate([order[is_certain], sampled])


def certain_size(sizes: Integers, count: int) -> float:
    """Return the dataset size from which sampling *count* clients by size always selects a client.

    A smaller client is selected with a probability of its size divided by this value.

    Examples
    --------
    >>> certain_size(np.array([1, 2, 3, 4]), 2), certain_size(np.array([1, 1, 1, 40]), 2)
    (5.0, 3.0)
    """
    descending = np.sort(sizes)[::-1]
    count = min(count, len(sizes))
    # Entry k is the threshold if exactly the k largest clients are always selected.
    thresholds = np.cumsum(descending[::-1])[::-1][:count] / np.arange(count, 0, -1)
    return float(thresholds[np.argmax(descending[:count] <= thresholds)])


@SamplerProperties(independent=True)
def poisson(clients: Clients, count: float, rng: np.random.Generator) -> Integers:
    """Poisson sampling: select each available client independently with the same probability.

    The probability is `clients_per_round` if that is a percentage, and otherwise its ratio to the
    number of clients. The number of selected clients varies from round to round, and may be 0.

    References
    ----------
    .. [1] McMahan et al., "Learning Differentially Private Recurrent Language Models", ICLR 2018.

    Checked against
    ---------------
    third party
        A summary of the paper in a copy of FedML's `DP_Clip`, for the independent selection.
        Neither the paper's text nor a Poisson sampler of its authors was found.
    """
    selected = rng.binomial(len(clients.available), min(1.0, count / len(clients.sizes)))
    return rng.choice(clients.available, selected, replace=False)


def draw_in_proportion(
    clients: Integers, weights: Floats | Integers, count: int, rng: np.random.Generator
) -> Integers:
    """Sample up to *count* of *clients* one by one, each in proportion to its weight."""
    if count >= len(clients):
        return clients
    positive = np.maximum(weights, MIN_WEIGHT)
    return rng.choice(clients, count, replace=False, p=positive / positive.sum())


def sample(sampler: Choice, clients: Clients, count: float, rng: np.random.Generator) -> list[int]:
    """Call a sampler that does not poll, and return its selection in ascending order."""
    return checked_selection(sampler, sampler(clients, count, rng), clients)


def checked_selection(sampler: Choice, selection: Any, clients: Clients) -> list[int]:
    """Return a sampler's selection in ascending order.

    Raises
    ------
    PluginError
        If a custom sampler returns anything but distinct available clients.
    """
    if isinstance(selection, Generator):
        raise PluginError(
            f'{defined_at(sampler.function)}{sampler.name} (client sampler): Expected client '
            f'indices, found a generator. {DECLARE_POLLS}'
        )
    if sampler.is_custom and (problem := _problem(selection, clients)):
        raise PluginError(
            f'{defined_at(sampler.function)}{sampler.name} (client sampler): Expected '
            f'distinct indices from `clients.available`, but {problem}.'
        )
    return sorted(map(int, selection))


def _problem(selection: Any, clients: Clients) -> str:
    is_sequence = isinstance(selection, list | tuple | set | range | np.ndarray)
    numbers = np.array([*selection]) if is_sequence else None
    if numbers is None or numbers.ndim != 1 or (numbers.size and numbers.dtype.kind not in 'iu'):
        return f'the sampler returned {described_value(selection)}'
    if len(unavailable := np.setdiff1d(numbers, clients.available)):
        return f'client {unavailable[0]} is not available'
    values, counts = np.unique(numbers, return_counts=True)
    return f'client {values[counts.argmax()]} was selected twice' if (counts > 1).any() else ''
