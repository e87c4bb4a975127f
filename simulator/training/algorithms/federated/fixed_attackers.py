"""A client sampler that puts a fixed number of attackers into the cohort."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Annotated

import numpy as np
from annotated_types import Ge

from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.learning.arrays import Integers
from bosphorus.simulator.registry.training import SamplerProperties
from bosphorus.simulator.training.algorithms.federated.sampling import Clients


def check_cohort(
    size: int, honest: int, byzantine: int, /, *, count: int | None, every: int
) -> Iterator[str]:
    """Yield an error if a server's clients cannot fill cohorts of *size* as the options require."""
    count = attacker_count(byzantine, count=count)
    if count > byzantine:
        yield (
            f'fixed_attackers: `count` must be at most the number of Byzantine clients per server '
            f'({byzantine}), found {count}. Reduce it, or add attackers in `adversary.workers`.'
        )
    elif count > size:
        yield (
            f'fixed_attackers: `count` must be at most the number of clients per round ({size}), '
            f'found {count}. Reduce it, or increase `clients_per_round`.'
        )
    elif (required := size if every > 1 else size - count) > honest:
        yield (
            f'fixed_attackers: A round requires {required} honest clients, but a server has only '
            f'{honest}. Reduce `clients_per_round`.'
        )


def attacker_count(byzantine: int, /, *, count: int | None, **_: int) -> int:
    """Return the number of attackers in an attacked round, if there are *byzantine* in all."""
    return min(1, byzantine) if count is None else count


@SamplerProperties(needs_rounds=True, check_cohort=check_cohort, max_byzantine=attacker_count)
def fixed_attackers(
    clients: Clients,
    size: int,
    rng: np.random.Generator,
    *,
    count: Annotated[int, Ge(0)] | None = None,
    every: Annotated[int, Ge(1)] = 1,
) -> Integers:
    """Select a fixed number of attackers in regular rounds, and only honest clients in the others.

    This is the fixed-frequency attack of backdoor studies. Both groups are sampled uniformly. If
    too few attackers are available, honest clients take their places, and the run warns.

    Parameters
    ----------
    count : int, optional
        Number of Byzantine clients in an attacked round, per server that samples clients. It is
        also the default `f`. The default is 1, or 0 if the server has no Byzantine client.
    every : int
        Number of rounds between attacks. With 10, rounds 10, 20, 30 and so on are attacked.
    """
    is_byzantine = clients.is_byzantine[clients.available]
    byzantine = clients.available[is_byzantine]
    honest = clients.available[~is_byzantine]
    wanted = 0
    if clients.round % every == 0:
        wanted = attacker_count(int(clients.is_byzantine.sum()), count=count)
    if wanted > len(byzantine):
        warn(
            f'fixed_attackers: Some attacked rounds had fewer Byzantine clients than `count: '
            f'{wanted}`, because they were offline or still training. Add attackers in '
            '`adversary.workers`, or reduce `count`.',
            kind='too_few_clients',
        )
    attackers = rng.choice(byzantine, min(wanted, len(byzantine)), replace=False)
    others = rng.choice(honest, min(size - len(attackers), len(honest)), replace=False)
    return np.concatenate([attackers, others])
