"""Oort: client selection by training loss and speed."""

from __future__ import annotations

from dataclasses import dataclass, field
from math import log
from typing import Annotated

import numpy as np
from annotated_types import Ge, Gt, Le

from bosphorus.simulator.aliases import Alias
from bosphorus.simulator.learning.arrays import Floats, Integers
from bosphorus.simulator.registry.training import SamplerProperties
from bosphorus.simulator.training.algorithms.federated.sampling import Clients, draw_in_proportion

Fraction = Annotated[float, Ge(0), Le(1)]

UNCERTAINTY = 0.1  # weight of the bonus for clients that were selected long ago
MIN_UTILITY_RANGE = 1e-4
EXPLOITED_CANDIDATES = 10  # minimum number of candidates per place
EXPLORED_CANDIDATES = 5  # maximum number of candidates per place
FLAT_CHANGE = 0.1  # relative change of the utility up to which the pacer admits slower clients
SHARP_CHANGE = 5.0  # and from which it admits fewer


@dataclass
class OortState:
    """What Oort remembers between selections.

    Attributes
    ----------
    utilities : array, shape (N,)
        The statistical utility. For an untried client, it is the number of samples.
    selected_in : array of int, shape (N,)
        The number of the selection that last included each client, or 0.
    percentile : float
        The percentile of the durations that is the preferred duration.
    cohort, exploited : array of int
        The latest selection, and its clients that had been tried before.
    exploited_utilities : list of float
        The mean utility that the exploited clients reported, with one value per selection.
    """

    utilities: Floats
    selected_in: Integers
    percentile: float
    cohort: Integers = field(default_factory=lambda: np.empty(0, np.int64))
    exploited: Integers = field(default_factory=lambda: np.empty(0, np.int64))
    exploited_utilities: list[float] = field(default_factory=list)

    def record_feedback(self, clients: Clients) -> None:
        """Update the utilities of the latest cohort. Clients without a result get the mean."""
        cohort = self.cohort
        reported = _distinct_samples(clients)[cohort] * np.abs(clients.losses[cohort])
        is_valid = (clients.outcomes[cohort] == 'used') & np.isfinite(reported)
        self.utilities[cohort] = np.where(is_valid, reported, _mean(reported[is_valid]))
        self.exploited_utilities.append(_mean(self.utilities[self.exploited]))

    def pace(self, window: int, delta: float) -> None:
        """After each *window* selections, move the percentile if the utility is flat or jumps."""
        history = self.exploited_utilities
        if len(history) < 2 * window or len(history) % window:
            return
        earlier = sum(history[-2 * window : -window])
        change = abs(sum(history[-window:]) - earlier)
        if change <= FLAT_CHANGE * earlier:
            self.percentile = min(100.0, self.percentile + delta)
        elif change >= SHARP_CHANGE * earlier:
            self.percentile = max(delta, self.percentile - delta)


@SamplerProperties(
    needs_rounds=True,
    favors='fast clients with a high loss',
    departures={
        'update': (
            'As in FedScale, the number of exploited clients is rounded up, and they are sampled '
            "among a minimum number of candidates. The authors' original code rounds down, which "
            'moves at most one client per round, and has no such minimum.'
        ),
        'weights': (
            "A client's utility uses its mean training loss, not the root mean square of its "
            'per-sample losses. The time to accuracy differed by at most 11%, in both directions, '
            'which is less than between seeds.'
        ),
        'defaults': (
            "The defaults are FedScale's, which do not limit how often a client takes part. "
            'FedScale also sets `over_selection: 1.3`.'
        ),
    },
)
def oort(
    clients: Clients,
    count: int,
    rng: np.random.Generator,
    *,
    exploration: Annotated[Fraction, Alias('exploration_factor')] = 0.9,
    exploration_decay: Fraction = 0.98,
    min_exploration: Annotated[Fraction, Alias('exploration_min')] = 0.3,
    duration_percentile: Annotated[float, Gt(0), Le(100), Alias('round_threshold')] = 30.0,
    straggler_penalty: Annotated[float, Ge(0), Le(10), Alias('round_penalty')] = 2.0,
    pacer_step: Annotated[int, Ge(1)] = 20,
    pacer_delta: Annotated[float, Ge(0), Le(100)] = 5.0,
    clip_quantile: Annotated[Fraction, Alias('clip_bound')] = 0.9,
    cutoff: Annotated[Fraction, Alias('cut_off_util')] = 0.05,
) -> Integers:
    """Oort: prefer clients that have a high training loss and reply quickly.

    On non-IID data, this preference can keep training away from the optimum.

    A client's utility is its loss times the number of distinct samples in a task. Its score is the
    normalized utility, plus a bonus if it was selected long ago, times a penalty if it is slow.
    Clients are sampled in proportion to their scores. Some places go to untried clients, among
    which large and fast ones are preferred. A client's duration is its latest response time, or an
    estimate from its device and links.

    Parameters
    ----------
    exploration : float
        Initial fraction of the places that go to untried clients.
    exploration_decay : float
        Factor by which that fraction is multiplied each round.
    min_exploration : float
        Lower limit of that fraction.
    duration_percentile : float
        Initial percentile of all clients' durations that is the preferred duration T.
    straggler_penalty : float
        The score of a client with a duration t above T is multiplied by T / t to this power.
    pacer_step : int
        Number of rounds between two adjustments of the percentile.
    pacer_delta : float
        Points by which the percentile rises if the utility of the selected clients has changed by
        at most 10% between two such periods. It falls after a change of five times the utility.
    clip_quantile : float
        Utilities are capped at this quantile, which limits the influence of outliers.
    cutoff : float
        Beyond ten candidates per place, a client needs this fraction of the highest score that
        would not get a place.

    References
    ----------
    .. [1] Lai et al., "Oort: Efficient Federated Learning via Guided Participant Selection", OSDI
       2021.

    Checked against
    ---------------
    authors' code
        FedScale, which we follow, and `SymbioticLab/Oort` at 05a3aa1, `oort/oort.py`.
    """
    if not clients.state:
        samples = _distinct_samples(clients)
        initial = OortState(samples.astype(float), np.zeros_like(samples), duration_percentile)
        clients.state['oort'] = initial
    state: OortState = clients.state['oort']
    state.record_feedback(clients)
    state.pace(pacer_step, pacer_delta)
    selection = len(state.exploited_utilities)

    is_tried = state.selected_in[clients.available] > 0
    tried = clients.available[is_tried]
    untried = clients.available[~is_tried]
    fraction = max(exploration * exploration_decay**selection, min_exploration)
    places = min(count - min(int(count * fraction), len(untried)), len(tried))
    penalties = _speed_ratios(clients, state.percentile) ** straggler_penalty

    utilities = _normalized(state.utilities[clients.available], clip_quantile)[is_tried]
    bonuses = np.sqrt(UNCERTAINTY * log(selection) / state.selected_in[tried])
    scores = (utilities + bonuses) * penalties[tried]
    state.exploited = tried[_exploit(scores, places, cutoff, rng)]
    explored = untried[_explore((state.utilities * penalties)[untried], count - places, rng)]

    state.cohort = np.concatenate([state.exploited, explored])
    state.selected_in[state.cohort] = selection
    return state.cohort


def _exploit(scores: Floats, places: int, cutoff: float, rng: np.random.Generator) -> Integers:
    """Return the indices of *places* scores, sampled among those that pass the cutoff."""
    ranking = np.argsort(-scores, kind='stable')
    if places < len(scores):
        passing = int((scores >= cutoff * scores[ranking[places]]).sum())
        ranking = ranking[: max(passing, EXPLOITED_CANDIDATES * places + 1)]
    return draw_in_proportion(ranking, scores[ranking], places, rng)


def _explore(scores: Floats, places: int, rng: np.random.Generator) -> Integers:
    """Return the indices of up to *places* scores, sampled among the highest ones."""
    best = np.argsort(-scores, kind='stable')[: EXPLORED_CANDIDATES * places]
    return draw_in_proportion(best, scores[best], places, rng)


def _speed_ratios(clients: Clients, percentile: float) -> Floats:
    """Return the preferred duration divided by each client's duration, at most 1."""
    measured = clients.response_times
    durations = np.where(np.isnan(measured), clients.estimated_times, measured)
    preferred = _quantile(durations, percentile / 100)
    return np.asarray(preferred / np.maximum(durations, preferred))


def _normalized(utilities: Floats, clip_quantile: float) -> Floats:
    capped = np.minimum(utilities, _quantile(utilities, clip_quantile))
    return np.asarray((capped - utilities.min()) / max(np.ptp(utilities), MIN_UTILITY_RANGE))


def _distinct_samples(clients: Clients) -> Integers:
    return np.minimum(clients.sizes, clients.task_samples)


def _quantile(values: Floats, fraction: float) -> float:
    return float(np.sort(values)[min(int(fraction * len(values)), len(values) - 1)])


def _mean(values: Floats) -> float:
    return float(values.mean()) if len(values) else 0.0
