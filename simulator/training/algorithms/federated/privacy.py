"""DP-FedAvg: update clipping, Gaussian noise and privacy accounting."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from functools import lru_cache, partial
from hashlib import sha256
from importlib.util import find_spec
from typing import Annotated, Any

import numpy as np
from annotated_types import Ge, Gt, Lt
from pydantic import ConfigDict, Field

from bosphorus.simulator.diagnostics.errors import DataError
from bosphorus.simulator.diagnostics.notices import warn
from bosphorus.simulator.learning.arrays import Floats
from bosphorus.simulator.learning.virtual_arrays import virtual_indices
from bosphorus.simulator.registry.training import NOT_PRIVATE
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.signatures.options import AliasedModel
from bosphorus.simulator.training.algorithms.federated.options import RoundOptions
from bosphorus.simulator.training.algorithms.federated.server import Server
from bosphorus.simulator.training.basics.journal import marks
from bosphorus.simulator.training.basics.privacy_ledger import PrivacyLedger, Stage
from bosphorus.simulator.training.basics.run_info import RunInfo
from bosphorus.simulator.training.experiment import Experiment
from bosphorus.simulator.training.runtime import Message, Node, Steps, Vector
from bosphorus.simulator.training.runtime.node import experiment_of

_NO_ACCOUNTANT = 'Epsilon requires dp-accounting. Install it with `pip install dp-accounting`.'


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
    attacks. Epsilon includes the private runs behind the initial checkpoint and the teacher.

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
        experiment = experiment_of(node)
        self._board = experiment.scoreboard
        self._ledger = ledger = experiment.privacy
        suffix = _open_ledger(experiment)
        self._noise_stream = f'privacy noise{suffix}'
        server.pool.stream += suffix
        self._rate = server.expected_size / len(server.pool.ids)
        reasons = [
            *_reasons_in_options(options, privacy, node.rule),
            *_reasons_in_model(like),
            *_reasons_in_attacks(experiment),
            *_reasons_in_earlier_runs(ledger),
        ]
        budget = self._board.stop.epsilon
        if budget is not None and reasons:
            raise DataError(f'stop.epsilon: {_describe_missing_epsilon(reasons[0])}')
        for reason in reasons:
            warn(
                f'privacy: Epsilon is not reported, because {reason}.', kind='epsilon_not_reported'
            )
        if not reasons:
            if find_spec('dp_accounting') is None:
                raise DataError(f'privacy: {_NO_ACCOUNTANT}')
            self._epsilon_after = epsilon_by_round(
                self._rate, privacy.noise_multiplier, privacy.delta, ledger.earlier
            )
            if budget is not None and (first := self._epsilon_after(1)) > budget:
                raise DataError(f'stop.epsilon: {_describe_small_budget(budget, first)}')
            _warn_of_scope(ledger)
            _warn_of_large_delta(privacy.delta, len(server.pool.ids))

    def __call__(self, updates: Sequence[Message]) -> Steps:
        """Return the mean of the clipped updates plus Gaussian noise.

        Noise is added even in a round without updates.
        """
        node = self._node
        privacy = self._privacy
        expected = self._server.expected_size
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
                mean = mean.blended() * (len(clipped) / expected)
        noise = node.rng(self._noise_stream).standard_normal(length, np.float32)
        noisy = mean + noise * (privacy.noise_multiplier * privacy.clip / expected)
        yield node.busy(2.0 * length, 'noise')
        if self._epsilon_after is not None:
            self._ledger.spend(self._rate, privacy.noise_multiplier)
            self._board.epsilon = self._epsilon_after(self._ledger.own.rounds)
            self._board.next_epsilon = self._epsilon_after(self._ledger.own.rounds + 1)
            node.report('epsilon', self._board.epsilon)
        return noisy


def budget_errors(info: RunInfo, budget: float, /, **options: Any) -> Iterator[str]:
    """Yield the reasons why an algorithm with *options* cannot stop at an epsilon *budget*."""
    privacy = options.get('privacy')
    if not isinstance(privacy, Privacy):
        yield NOT_PRIVATE
        return
    names = ('sampling', 'clients_per_round', 'over_selection')
    rounds = RoundOptions(**{name: options[name] for name in names})
    if reasons := [*_reasons_in_options(rounds, privacy, options['aggregation'])]:
        yield from map(_describe_missing_epsilon, reasons)
        return
    if find_spec('dp_accounting') is None:
        yield _NO_ACCOUNTANT
        return
    rate = min(1.0, rounds.expected_size(info.workers) / info.workers)
    if (first := epsilon_by_round(rate, privacy.noise_multiplier, privacy.delta)(1)) > budget:
        yield _describe_small_budget(budget, first)


def _describe_missing_epsilon(reason: str) -> str:
    return f'A privacy budget requires an epsilon, but this run has none, because {reason}.'


def _describe_small_budget(budget: float, first: float) -> str:
    return (
        f'Epsilon is already {first:.3g} after the first round, which exceeds the budget of '
        f'{budget:g}. Increase the budget or `noise_multiplier`, or reduce `clients_per_round`.'
    )


def epsilon_by_round(
    rate: float, noise_multiplier: float, delta: float, earlier: Sequence[Stage] = ()
) -> Callable[[int], float]:
    """Return a function that maps a number of rounds to the privacy loss epsilon.

    It applies Renyi DP accounting to the Poisson-sampled Gaussian mechanism, composed with the
    private runs in *earlier*.
    """
    import dp_accounting

    orders, per_round = _renyi_divergences(rate, noise_multiplier)
    spent = sum(  # Renyi divergences add up over rounds
        stage.rounds * _renyi_divergences(stage.rate, stage.noise_multiplier)[1]
        for stage in earlier
        if stage.rate is not None
    )
    convert = dp_accounting.rdp.compute_epsilon
    return lambda rounds: float(convert(orders, spent + rounds * per_round, delta)[0])


@lru_cache  # the runs of a sweep share it, and it takes longer than a short run
def _renyi_divergences(rate: float, noise_multiplier: float) -> tuple[Any, Any]:
    """Return the accountant's orders, and the divergence of one round at each."""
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
    return accountant.orders, accountant.rdp


def _open_ledger(experiment: Experiment) -> str:
    """Mark the run as private, and return a suffix for the names of its random streams.

    The suffix keeps a run from repeating the noise and cohorts of the runs that it continues.
    """
    ledger = experiment.privacy
    learning = experiment.learning
    suffix = ''
    if ledger.earlier:
        start = sha256(learning.initial.tobytes()).hexdigest()[:16]
        suffix = f' after {len(ledger.earlier)} runs from {start}'
    clients = sha256()
    for shard in learning.shards:
        # The start and the length identify a virtual shard, which may not fit in memory.
        rows = np.append(shard[:1024], len(shard)) if virtual_indices(shard) else np.sort(shard)
        clients.update(np.append(rows, -1).astype('<i8').tobytes())
    noise = f'seed {experiment.cluster.seeds.seed}{suffix}'
    ledger.own = replace(ledger.own, clients=clients.hexdigest(), noise=noise)
    ledger.is_private = True
    return suffix


def _warn_of_scope(ledger: PrivacyLedger) -> None:
    """Warn about the uses of data that the reported epsilon does not cover."""
    uses = [*ledger.unprotected]
    if any(stage.rate is None for stage in ledger.earlier):
        uses.append('the data behind the initial checkpoint or the teacher')
    if uses:
        warn(
            f'privacy: Epsilon treats the following as public: {"; ".join(uses)}. It is valid '
            "only if they do not depend on the clients' private data.",
            kind='epsilon_scope',
        )


def _warn_of_large_delta(delta: float, clients: int) -> None:
    if delta >= 1 / clients:
        warn(
            f'privacy: `delta` ({delta:g}) is not below one over the number of clients '
            f'({clients:,}), so epsilon guarantees little: even publishing the data of a random '
            f'client has an epsilon of 0 at this delta. Set it to {0.1 / clients:.1g} or less.',
            kind='large_delta',
        )


def _reasons_in_attacks(experiment: Experiment) -> Iterator[str]:
    for attackers in experiment.adversary.by_role.values():
        for attack in attackers.on('values'):
            if attackers.knowledge != 'own' and attack.properties.knows != 'own':
                yield (
                    f'the attack {attack.name} reads the updates of honest clients, so one client '
                    'can affect several updates. Set `knowledge: own` in `adversary`'
                )


def _reasons_in_earlier_runs(ledger: PrivacyLedger) -> Iterator[str]:
    source = 'the initial checkpoint or the teacher comes from'
    for stage in filter(ledger.on_same_data, ledger.earlier):
        if stage.rate is None:
            yield f'{source} a run on the same dataset that recorded no privacy guarantee'
        elif stage.clients != ledger.own.clients:
            yield (
                f'{source} a run that divided the data among the clients differently. Use the '
                'same partition, seed and number of clients'
            )
    streams = [stage.noise for stage in ledger.earlier if stage.rate is not None]
    if len(set(streams)) < len(streams):
        yield 'the initial checkpoint and the teacher come from two runs with the same noise'


def _reasons_in_options(options: RoundOptions, privacy: Privacy, rule: Choice) -> Iterator[str]:
    if not privacy.noise_multiplier:
        yield '`noise_multiplier` is 0, so updates are only clipped'
    if not options.sampling.properties.independent:
        yield f'the privacy accountant assumes `sampling: poisson`, not {options.sampling.name}'
    if options.over_selection > 1:
        yield 'with `over_selection`, whether an update is used depends on the other clients'
    if not rule.properties.is_mean:
        yield f'the noise is calibrated to the mean, not to {rule.name}'


def _reasons_in_model(like: Vector) -> Iterator[str]:
    if like.has_statistics:
        yield (
            'batch-norm statistics are shared without clipping or noise. Set `local_layers: '
            '[normalization]` or use a model without batch normalization'
        )


@marks.pure
def _clip(limit: float, change: Floats) -> Floats:
    norm = float(np.linalg.norm(change.astype(np.float64)))
    if not np.isfinite(norm):
        return np.zeros_like(change)
    return change if norm <= limit else change * np.float32(limit / norm)
