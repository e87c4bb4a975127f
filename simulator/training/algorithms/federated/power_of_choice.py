"""Power-of-choice: client selection by the highest loss among random candidates."""

from __future__ import annotations

from math import ceil
from typing import Annotated, Literal

import numpy as np
from annotated_types import Ge, Le

from bosphorus.simulator.learning.arrays import Floats, Integers
from bosphorus.simulator.registry.training import SamplerProperties
from bosphorus.simulator.training.algorithms.federated.sampling import Clients, draw_in_proportion
from bosphorus.simulator.training.runtime import Steps


@SamplerProperties(
    proportional_to_size=True,
    polls=lambda *, loss, **_: loss != 'last',
    favors='clients with a high loss',
)
def power_of_choice(
    clients: Clients,
    count: int,
    rng: np.random.Generator,
    *,
    candidate_factor: Annotated[float, Ge(1), Le(1e6)] = 2.0,
    loss: Literal['full', 'batch', 'last'] = 'full',
) -> Integers | Steps:
    """Power-of-choice: sample candidates by dataset size, and select those with the highest loss.

    On non-IID data, this preference can keep training away from the optimum.

    To poll the candidates, the server sends each the model and waits for its loss. The selected
    clients do not download the model again. Ties are broken at random, and `weighting` defaults
    to `uniform`. `deadline` and `over_selection` also limit the wait for the losses. Like Oort,
    this sampler needs `clients_per_round` below the number of clients.

    Parameters
    ----------
    candidate_factor : float
        Number of candidates per selected client, which is d / m in the paper.
    loss : {'full', 'batch', 'last'}
        The loss that ranks a candidate: that of the global model on all its samples (pow-d) or on
        one batch (cpow-d), or that of its last training (rpow-d). `last` needs no poll, and ranks
        untried clients first.

    References
    ----------
    .. [1] Cho, Wang & Joshi, "Towards Understanding Biased Client Selection in Federated
       Learning", AISTATS 2022.

    Checked against
    ---------------
    authors' code
        The paper's supplement, as copied in `peng-ju/Power-of-Choice` at 8c857a2: `util_v4.py` and
        `train_dnn.py`. The candidates, the ranking of pow-d and rpow-d, and the equal weights
        agree. It breaks ties by the order of sampling.
    """
    available = clients.available
    size = ceil(round(candidate_factor * count, 9))
    candidates = draw_in_proportion(available, clients.sizes[available], size, rng)
    candidates = rng.permutation(candidates)  # their order breaks ties
    if loss == 'last':
        return _highest(candidates, np.nan_to_num(clients.losses[candidates], nan=np.inf), count)
    return _highest_in_poll(clients, candidates, count, batch=loss == 'batch')


def _highest_in_poll(clients: Clients, candidates: Integers, count: int, *, batch: bool) -> Steps:
    losses = yield clients.poll(candidates, batch=batch)
    has_replied = ~np.isnan(losses)
    return _highest(candidates[has_replied], losses[has_replied], count)


def _highest(candidates: Integers, losses: Floats, count: int) -> Integers:
    return candidates[np.argsort(-losses, kind='stable')[:count]]
