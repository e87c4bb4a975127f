"""Predict a run's time, traffic and memory in closed form, without simulating it."""

from __future__ import annotations

from bosphorus.simulator.assembly.setup import build_run_info
from bosphorus.simulator.keys.schema import Scenario
from bosphorus.simulator.robust.attacks import HONEST
from bosphorus.simulator.training import RunInfo
from bosphorus.simulator.training.basics.footprint.memory import Holding
from bosphorus.simulator.training.basics.prediction.approximate import Approximate

_TRAFFIC = ('bytes', 'messages')
_TIMES = ('collective_seconds', 'step_seconds', 'idle_share')


def closed_forms(scenario: Scenario, info: RunInfo) -> dict[str, float]:
    """Return the closed-form predictions for a run, assuming that all nodes are honest."""
    training = scenario.training
    closed_form = training.properties.predict
    return dict(closed_form(info, **training.options)) if closed_form else {}


def predict_metrics(scenario: Scenario, info: RunInfo | None = None) -> dict[str, float]:
    """Return a run's predicted metrics, keyed by name.

    Inexact predictions have the type `Approximate`.
    """
    info = info or build_run_info(scenario)
    predictions = closed_forms(scenario, info)
    if scenario.cluster.worker_per_node:  # the closed forms omit the sums within nodes
        omitted = {*_TRAFFIC, *_TIMES, 'busy_seconds'}
        predictions = {name: value for name, value in predictions.items() if name not in omitted}
    if info.network is not None and info.network.contacts is not None:  # they omit its waits
        predictions = {name: value for name, value in predictions.items() if name not in _TIMES}
    if scenario.parallelism:  # the closed forms omit the traffic within workers
        predictions.pop('bytes', None)
    if _attack_changes_traffic(scenario):
        predictions = {name: value for name, value in predictions.items() if name not in _TRAFFIC}
    if held := memory_requirements(scenario, info):
        name = 'least_memory' if any(holding.least for holding in held) else 'peak_memory'
        predictions[name] = Approximate(max(holding.total for holding in held))
    for name in predictions.keys() & _inexact_predictions(scenario, info):
        predictions[name] = Approximate(predictions[name])
    return predictions


def _inexact_predictions(scenario: Scenario, info: RunInfo) -> set[str]:
    """Return the names of the metrics whose closed-form predictions are only approximate.

    Faults, message loss, TCP, stragglers, checkpoints and jitter make predictions approximate.
    """
    cluster = scenario.cluster
    if cluster.faults or (info.network is not None and info.network.loss.any()):
        return {*_TRAFFIC, *_TIMES, 'busy_seconds'}
    if not cluster.stragglers.properties.is_nominal:
        return {*_TIMES, 'busy_seconds'}
    is_sharing_inexact = cluster.sharing_tolerance or cluster.sharing_spread
    is_inexact = (
        scenario.checkpoint or cluster.link.jitter is not None or is_sharing_inexact or cluster.tcp
    )
    return set(_TIMES) if is_inexact else set()


def _attack_changes_traffic(scenario: Scenario) -> bool:
    """Return whether any attack sends extra messages or drops messages."""
    timing = HONEST
    for _, nodes in scenario.adversary or ():
        for attack in nodes.attacks if nodes and nodes.count != 0 else ():
            if attack.properties.acts_on == 'time':
                timing = attack(timing)
    return bool(timing.copies or timing.silence)


def memory_requirements(scenario: Scenario, info: RunInfo) -> list[Holding]:
    """Return the peak memory required per device, or [] if no model is trained."""
    holdings = scenario.training.properties.memory(info, **scenario.training.options)
    if info.deployment is not None:
        from bosphorus.simulator.training.plans.holdings import gpu_holdings

        holdings = gpu_holdings(info.deployment, info, holdings)
    return list(holdings)
