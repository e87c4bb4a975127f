"""Synchronization policies of a parameter server: BSP, backup workers, SSP and ASP."""

from __future__ import annotations

from dataclasses import replace
from typing import Annotated, Literal

from annotated_types import Ge, Gt

from bosphorus.simulator.diagnostics.errors import ScenarioError
from bosphorus.simulator.registry.training import ClockProperties
from bosphorus.simulator.signatures import Choice
from bosphorus.simulator.training.basics.clock_rule import ClockRule
from bosphorus.simulator.units import Seconds


@ClockProperties(synchronous=True)
def bsp(workers: int, *, timeout: Annotated[Seconds, Gt(0)] | None = None) -> ClockRule:
    """Bulk synchronous parallel (BSP): all workers synchronize at a barrier after every round.

    Parameters
    ----------
    timeout : time, optional
        Time that a server waits for all gradients after sending the model. It then proceeds with
        the gradients received so far, provided they are enough for the aggregation rule. Late
        gradients are dropped, and their workers continue from the current model. A worker that
        misses the timeout is probed. If it does not answer, it is skipped until its next message
        arrives. A worker whose model or gradient is lost gets the next model. By default there is
        no timeout.

    References
    ----------
    .. [1] Valiant, "A bridging model for parallel computation", CACM 33(8), 1990.

    Checked against
    ---------------
    third party
        A quotation of the paper's definition of a superstep, and synchronous SGD in `dmlc/ps-lite`
        at 22bee80, `docs/overview.md`. Neither the paper's full text nor its authors' code was
        found.

    Examples
    --------
    >>> from bosphorus.simulator.training.basics.clock_rule import Standing
    >>> rule = bsp(4)
    >>> rule.collects, rule.may_proceed(Standing(3, 2, 0)), rule.may_proceed(Standing(3, 3, 1))
    (4, False, True)
    """
    return ClockRule(
        workers,
        lambda standing: standing.lag > 0,
        lambda staleness: staleness == 0,
        timeout=timeout,
    )


def backup(
    workers: int,
    *,
    wait_for: Annotated[int, Ge(1)],
    late: Literal['drop', 'apply', 'cancel'] = 'drop',
) -> ClockRule:
    """Backup workers: each update uses the first k gradients of the round.

    A late worker continues from the newer model.

    Parameters
    ----------
    wait_for : int
        Number of gradients per update, k.
    late : {'drop', 'apply', 'cancel'}
        Whether a late worker finishes a gradient that is dropped, finishes one that counts toward
        the current round, or stops when the new model arrives. With `cancel` and exponential
        step times, a round takes H(n) - H(n - k) mean steps, where H is the harmonic number.

    References
    ----------
    .. [1] Chen et al., "Revisiting Distributed Synchronous SGD", ICLR workshop, 2016.

    Checked against
    ---------------
    authors' code
        `SyncReplicasOptimizer` in `tensorflow/tensorflow` at 01788c9, from the authors' group. It
        also averages the first k gradients and drops stale ones, but lets a fast worker take a slow
        one's turn.

    Examples
    --------
    >>> rule = backup(5, wait_for=4)
    >>> rule.collects, rule.counts(0), rule.counts(1)
    (4, True, False)
    """
    if wait_for > workers:
        raise ScenarioError(
            f'backup: `wait_for` must be at most the number of workers ({workers}), found '
            f'{wait_for}.'
        )
    rule = replace(bsp(workers), collects=wait_for)
    if late == 'cancel':
        return replace(rule, cancels=wait_for < workers)
    return rule if late == 'drop' else replace(rule, counts=None)


@ClockProperties(
    departures={
        'weights': (
            "The paper adds each worker's update in full. Here it has the factor 1/n, as in "
            '`bsp`, which is the same as dividing the learning rate by n.'
        ),
        'traffic': (
            "Without `cache: true`, a worker fetches the model in every round. The paper's cache "
            'saves 16 % of the traffic with 8 workers and `staleness: 3`, at the same accuracy '
            'with plain SGD. With momentum or a larger bound, its staler models can stop learning.'
        ),
    },
)
def ssp(workers: int, *, staleness: Annotated[int, Ge(0)], cache: bool = False) -> ClockRule:
    """Stale synchronous parallel (SSP): no worker runs more than s rounds ahead of the slowest.

    Each gradient is one optimizer step, taken on arrival with the factor 1/n. The optimizer's
    state, such as momentum, therefore advances n times per round.

    Parameters
    ----------
    staleness : int
        The bound s. With 0 and no `buffer`, training is BSP: one step per round on all n gradients.
    cache : bool
        Whether a worker adds its own updates to a cached model, and fetches a new one only when
        the bound requires it, as in the paper. By default, it fetches the model in every round.

    References
    ----------
    .. [1] Ho et al., "More Effective Distributed ML via a Stale Synchronous Parallel Parameter
       Server", NeurIPS 2013.

    Checked against
    ---------------
    authors' code
        `sailing-pmls/bosen`, for the bound and the cache.

    Examples
    --------
    >>> from bosphorus.simulator.training.basics.clock_rule import Standing
    >>> rule = ssp(4, staleness=2)
    >>> rule.factor(1), rule.may_proceed(Standing(3, 1, 0)), rule.may_proceed(Standing(4, 1, 0))
    (0.25, True, False)
    """
    return ClockRule(
        1,
        lambda standing: standing.finished - standing.slowest <= staleness,
        factor=lambda _: 1.0 / workers,
        synchronous=False,
        lockstep=staleness == 0,
        cache_staleness=staleness,
        cache=cache,
    )


@ClockProperties(
    departures={
        'weights': (
            '`damped` divides by 1 + the staleness. Zhang et al. divide by the staleness, if it '
            'is not 0. With 4 or 30 workers, the accuracy differs by at most 0.6 points.'
        ),
    },
)
def asp(workers: int, *, damped: bool = False) -> ClockRule:
    """Asynchronous parallel (ASP): each gradient is applied on arrival, and workers never wait.

    Parameters
    ----------
    damped : bool
        Divide the learning rate by 1 + the gradient's staleness. Otherwise n workers take n full
        steps where BSP takes one, so tune the learning rate separately when comparing them.

    References
    ----------
    .. [1] Dean et al., "Large Scale Distributed Deep Networks", NeurIPS 2012.
    .. [2] Zhang et al., "Staleness-aware Async-SGD for Distributed Deep Learning", IJCAI 2016.

    Checked against
    ---------------
    paper
        The description of Downpour SGD in [1]_, in a text conversion, for the order of steps. The
        text of [2]_ was not compared.

    Examples
    --------
    >>> asp(4, damped=True).factor(3)
    0.25
    """
    return ClockRule(
        1, factor=lambda staleness: 1.0 / (1 + staleness) if damped else 1.0, synchronous=False
    )


def clock_rule(sync: Choice, workers: int, buffer: int | None) -> ClockRule:
    """Return the synchronization policy that the servers follow."""
    rule: ClockRule = sync(workers)
    return bsp(workers) if rule.lockstep and buffer is None else rule
